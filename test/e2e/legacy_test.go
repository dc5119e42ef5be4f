package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/legacytest"
	"github.com/millrace/millrace/internal/testing/testfile"
)

// The directory of a partition from an old version of Kafka replaces that of a new topic. Clients
// can read every record from any offset and time, also after kill -9, and can append new records.
func TestPartitionOfAnOldKafka(t *testing.T) {
	t.Parallel()
	const topic, count = "old", 60
	dir := t.TempDir()
	b := start(t, dir, 0)
	create(t, b, topic, 1, map[string]string{"retention.ms": "-1"})
	b.Stop()
	var log []byte
	// first format 0, then format 1 with each codec
	for base := int64(0); base < count; base += 10 {
		var records []legacytest.Record
		for o := base; o < base+10; o++ {
			records = append(records, legacytest.Record{Offset: o, Timestamp: 1000 + o, Key: fmt.Append(nil, "k", o), Value: fmt.Append(nil, "v", o)})
		}
		set := legacytest.Set{Codec: int8(base / 10)}
		if base >= 20 {
			set = legacytest.Set{Magic: 1, Codec: int8(base/10 - 2)}
		}
		log = legacytest.Append(log, set, records...)
	}
	folder := filepath.Join(dir, topic+"-0")
	if err := os.MkdirAll(folder, 0o755); err != nil {
		t.Fatal(err)
	}
	testfile.Write(t, filepath.Join(folder, "00000000000000000000.log"), log)

	for life, end := range []func(*broker){(*broker).Kill, (*broker).Stop} {
		b = start(t, dir, 0)
		for _, c := range []struct {
			at   kgo.Offset
			from int64
		}{
			{kgo.NewOffset().At(0), 0},
			{kgo.NewOffset().At(15), 15}, // inside an entry of format 0
			{kgo.NewOffset().At(47), 47}, // and of format 1
			{kgo.NewOffset().AfterMilli(1033), 33},
		} {
			cl := b.Client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: c.at}}))
			next := c.from
			for ctx := bounded(t); next < int64(count+life); {
				fetches := cl.PollFetches(ctx)
				if err := fetches.Err(); err != nil {
					t.Fatalf("life %d, from %d, at %d: %v", life, c.from, next, err)
				}
				fetches.EachRecord(func(r *kgo.Record) {
					if r.Offset != next || string(r.Key) != fmt.Sprint("k", next) || string(r.Value) != fmt.Sprint("v", next) || (next >= 20 && r.Timestamp.UnixMilli() != 1000+next) {
						t.Fatalf("life %d: record %d is %+v", life, next, r)
					}
					next++
				})
			}
			cl.Close()
		}
		next := int64(count + life)
		r := &kgo.Record{Topic: topic, Key: fmt.Append(nil, "k", next), Value: fmt.Append(nil, "v", next), Timestamp: time.UnixMilli(1000 + next)}
		if err := b.Client().ProduceSync(bounded(t), r).FirstErr(); err != nil || r.Offset != next {
			t.Fatalf("produced at %d, want %d: %v", r.Offset, next, err)
		}
		end(b)
	}
}
