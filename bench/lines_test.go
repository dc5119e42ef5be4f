package bench

import (
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/bench/host"
	"github.com/millrace/millrace/wire/record"
)

// The values are the lines themselves, also with compression, and the header verifies them.
func TestLinesOfAPayloadFileAreSentUnchanged(t *testing.T) {
	want := []string{"a", `{"id": 2}`, " ü ", strings.Repeat("x", 3000)}
	path := writeFile(t, "\ufeff"+strings.Join(want, "\r\n\r\n"))
	for _, codec := range []string{"none", "lz4"} {
		s := Spec{PayloadFile: path, BatchRecords: 2, Codec: codec, Consume: "after"}.WithDefaults()
		ts, tr := newTemplates(s, "topic", must(newWorkload(s, 0))(t)), newTracker(0, 0, 7, 1, 0)
		var got []string
		for first := int64(0); first < 4; first += 2 {
			one := ts.take()
			frame := must(one.ready(&batchFields{producerID: -1, stamp: stamp{run: 7, sequence: first}}, new(sealer)))(t)
			it := record.NewIterator(record.Batch(frame[one.at.batch:]), record.Limits{})
			for it.Next() {
				r := it.Record()
				got = append(got, string(r.Value))
				if _, ok := tr.verifyLine(first+r.Offset, r.Key, r.Value, r.Headers[0].Value); !ok {
					t.Errorf("%s: %v", codec, tr.found.Examples)
				}
				if _, ok := new(sealer).openFull(r.Headers[0].Value, r.Key, r.Value[1:]); ok {
					t.Errorf("%s: a shortened line is accepted", codec)
				}
			}
			it.Close()
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: %q", codec, got)
		}
	}
}

func TestNeedsNameEachLimit(t *testing.T) {
	room := host.Room{Files: 1000, Memory: 1 << 30, Disk: 1 << 30}
	for want, s := range map[string]Spec{
		"":                            {Topics: 400, Rate: 1000},
		"1,200 connections":           {Topics: 600},
		"of memory":                   {Partitions: 1 << 30},
		"need 28.0 GiB of disk":       {Rate: 1e6, Backlog: 1 << 25},
		"need 3.0 GiB of disk, and 1": {Rate: 1e6, Backlog: 1 << 30, TopicConfigs: map[string]string{"retention.bytes": "1"}},
	} {
		err := must(s.Needs(Shard{}))(t).Check(room, 3)
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: %v", want, err)
		}
	}
}
