package inspect

import (
	"bufio"
	"bytes"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/testing/legacytest"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire/record"
)

// oldRecords returns n records from an offset on. Every third record has no key.
func oldRecords(from, n int64) (list []legacytest.Record) {
	for i := from; i < from+n; i++ {
		r := legacytest.Record{Offset: i, Timestamp: 1_600_000_000_000 + i, Value: fmt.Appendf(nil, "value %d", i)}
		if i%3 > 0 {
			r.Key = fmt.Appendf(nil, "key %d", i)
		}
		list = append(list, r)
	}
	return list
}

// oldLog writes a partition whose log has formats 0, 1 and 2, like that of an upgraded Kafka. It
// returns the positions of the entries.
func oldLog(t *testing.T, fs vfs.FS) (folder string, log []byte, positions []int) {
	t.Helper()
	var b record.Builder
	b.Reset(record.BuildOptions{BaseOffset: 30, LeaderEpoch: 6})
	for i := range int64(5) {
		b.Add(1_700_000_000_000+i, nil, []byte("new"))
	}
	_, batch, err := b.Build(nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, part := range [][]byte{
		legacytest.Append(nil, legacytest.Set{Magic: 0}, oldRecords(0, 1)...),
		legacytest.Append(nil, legacytest.Set{Magic: 0, Codec: legacytest.LZ4}, oldRecords(1, 9)...),
		legacytest.Append(nil, legacytest.Set{Magic: 1, Codec: legacytest.Gzip}, oldRecords(10, 10)...),
		legacytest.Append(nil, legacytest.Set{Magic: 1, Codec: legacytest.Snappy, AppendTime: 1_650_000_000_000}, oldRecords(20, 9)...),
		legacytest.Append(nil, legacytest.Set{Magic: 1}, oldRecords(29, 1)...),
		batch,
	} {
		positions = append(positions, len(log))
		log = append(log, part...)
	}
	folder = "/logs/old-0"
	if err := fs.MkdirAll(folder, 0o755); err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string][]byte{"00000000000000000000.log": log, "00000000000000000000.index": nil, "00000000000000000000.timeindex": nil, "leader-epoch-checkpoint": nil} {
		if err := write(fs, filepath.Join(folder, name), content); err != nil {
			t.Fatal(err)
		}
	}
	return folder, log, positions
}

func TestOldFormatsAreVerifiedAndCounted(t *testing.T) {
	m := vfs.NewMem()
	folder, log, positions := oldLog(t, m)
	c := check(t, m, folder)
	if len(c.Damages) > 0 || c.Next != 35 || c.Batches != int64(len(positions)) || c.Bytes != int64(len(log)) {
		t.Errorf("%d batches of %d bytes up to offset %d: %+v", c.Batches, c.Bytes, c.Next, c.Damages)
	}
	list, err := engine.Look(m, folder, "")
	if err != nil {
		t.Fatal(err)
	}
	s, err := ReadStat(t.Context(), m, &list[0], nobody)
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]int64{"none": 3, "lz4": 1, "gzip": 1, "snappy": 1}
	if diff := cmp.Diff(want, s.Codecs); diff != "" || s.Records != 35 || s.Next != 35 || s.Unread != 0 || s.Earliest != 1_600_000_000_010 || s.Latest != 1_700_000_000_004 {
		t.Errorf("%+v\n%s", s, diff)
	}
}

// Damage costs only the damaged records: the old entries before and behind them stay.
func TestOldEntriesAroundDamageStay(t *testing.T) {
	m := vfs.NewMem()
	folder, log, positions := oldLog(t, m)
	log[positions[2]+40] ^= 0x55
	if err := write(m, filepath.Join(folder, "00000000000000000000.log"), log); err != nil {
		t.Fatal(err)
	}
	c := check(t, m, folder)
	if diff := cmp.Diff([]Span{{10, 20}}, c.Lost()); diff != "" || c.Counts[Checksum] != 1 {
		t.Errorf("%v %s", c.Counts, diff)
	}
	if err := c.Repair(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	if c = check(t, m, folder); len(c.Damages) > 0 || c.Next != 35 {
		t.Errorf("after the repair, up to offset %d: %+v", c.Next, c.Damages)
	}
}

// The expected lines are the output of kafka-dump-log.sh of Kafka 4.4.0 for the same bytes.
func TestOldFormatsAreDumpedAsKafkaDoes(t *testing.T) {
	m := vfs.NewMem()
	var log []byte
	log = legacytest.Append(log, legacytest.Set{Magic: 0}, legacytest.Record{Offset: 0, Key: []byte("k"), Value: []byte("hi")})
	log = legacytest.Append(log, legacytest.Set{Magic: 1, Codec: legacytest.Snappy, AppendTime: 1_650_000_000_000},
		legacytest.Record{Offset: 1, Timestamp: 1_600_000_000_000, Key: []byte("a\xff\xff")}, legacytest.Record{Offset: 2, Timestamp: 1_600_000_000_001, Value: []byte{}})
	const path = "/old-0/00000000000000000000.log"
	if err := m.MkdirAll("/old-0", 0o755); err != nil {
		t.Fatal(err)
	}
	if err := write(m, path, log); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	w := bufio.NewWriter(&out)
	if err := Compat(t.Context(), w, m, path); err != nil {
		t.Fatal(err)
	}
	_ = w.Flush() // a buffer takes everything
	want := strings.TrimPrefix(`
Dumping /old-0/00000000000000000000.log
Log starting offset: 0
offset: 0 position: 0 NoTimestampType: -1 size: 29 magic: 0 compresscodec: none crc: 3500257854 isvalid: true
| offset: 0 NoTimestampType: -1 keySize: 1 valueSize: 2 isValid: true crc: 3500257854 key: k payload: hi
offset: 2 position: 29 LogAppendTime: 1650000000000 size: 110 magic: 1 compresscodec: snappy crc: 1188782236 isvalid: true
| offset: 1 LogAppendTime: 1650000000000 keySize: 3 valueSize: -1 isValid: true crc: 869301958 key: a**
| offset: 2 LogAppendTime: 1650000000000 keySize: -1 valueSize: 0 isValid: true crc: 307595341 payload: 
`, "\n")
	if diff := cmp.Diff(strings.ReplaceAll(want, "*", "\uFFFD"), out.String()); diff != "" {
		t.Error(diff)
	}
}

// The values are written by Kafka 4.4.0, and the expected text is the output of its own tool.
func TestQuorumRecordsAreDumpedAsKafkaDoes(t *testing.T) {
	for _, c := range []struct {
		kind  byte
		value string
		want  string
	}{
		{1, "\x00\x00\x00\x00\x00\x07", " endTxnMarker: COMMIT coordinatorEpoch: 7"},
		{2, "\x00\x00\x00\x00\x00\x01\x02\x00\x00\x00\x01\x00\x02\x00\x00\x00\x01\x00\x00", ` LeaderChange: {"version":0,"leaderId":1,"voters":[{"voterId":1}],"grantingVoters":[{"voterId":1}]}`},
		{3, "\x00\x00\x00\x00\x01\xa2\x9f\xce\x61\xf6\x00", ` SnapshotHeader {"version":0,"lastContainedLogTimestamp":1797977432566}`},
		{4, "\x00\x00\x00", ` SnapshotFooter {"version":0}`},
		{5, "\x00\x00\x00\x01\x00", ` KRaftVersion {"version":0,"kRaftVersion":1}`},
		{6, "\x00\x00\x02\x00\x00\x00\x01\x7b\xa5\x09\x46\xae\x5f\x4c\x39\xb2\x4b\x54\xf7\x5a\x01\x33\xad\x02\x0bCONTROLLER\x0a127.0.0.1\x52\xdb\x00\x00\x00\x00\x01\x00\x00\x00",
			` KRaftVoters {"version":0,"voters":[{"voterId":1,"voterDirectoryId":"e6UJRq5fTDmyS1T3WgEzrQ","endpoints":[{"name":"CONTROLLER","host":"127.0.0.1","port":21211}],"kRaftVersionFeature":{"minSupportedVersion":0,"maxSupportedVersion":1}}]}`},
		{6, "\x00\x00\xff\xff\xff\xff\x0f", " controlType: KRAFT_VOTERS(6)"}, // cut off
		{9, "", " controlType: UNKNOWN(9)"},
	} {
		var out bytes.Buffer
		w := bufio.NewWriter(&out)
		compatControl(w, &record.Record{Key: []byte{0, 0, 0, c.kind}, Value: []byte(c.value)})
		_ = w.Flush() // a buffer takes everything
		if out.String() != c.want {
			t.Errorf("kind %d:\n%s, want\n%s", c.kind, out.String(), c.want)
		}
	}
}
