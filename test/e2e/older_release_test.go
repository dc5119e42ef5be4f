package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/tools/brokerproc"
)

// A data directory moves between release 0.1.0 and this one, after clean stops and after
// kill -9. Every acknowledged record and committed offset is there. Only after a kill of this
// release does the first one refuse the directory, because some records may be in the journal.
func TestDirectoryOfThePreviousRelease(t *testing.T) {
	t.Parallel()
	const partitions = 8
	dir, old := t.TempDir(), releaseBinary(t, "0.1.0")
	kill, stop := func(b *broker) { b.Kill() }, (*broker).Stop
	var sent [partitions]int64
	run := func(path string, end func(*broker)) {
		t.Helper()
		b := newBroker(t, "--port", "0", "--data-dir", dir)
		b.Command[0] = path
		b.StartAndAwait()
		client := b.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0))
		admin := kadm.NewClient(client)
		if sent[0] == 0 {
			create(t, b, "t", partitions, nil)
		}
		reader := b.Client(kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
		var next [partitions]int64
		for ctx := bounded(t); next != sent; {
			fetches := reader.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				t.Fatalf("read up to %v of %v: %v", next, sent, err)
			}
			fetches.EachRecord(func(r *kgo.Record) {
				if r.Offset != next[r.Partition] || string(r.Value) != fmt.Sprint(r.Partition, "/", r.Offset) {
					t.Fatalf("partition %d has %q at offset %d, where %d was due", r.Partition, r.Value, r.Offset, next[r.Partition])
				}
				next[r.Partition]++
			})
		}
		if committed, err := admin.FetchOffsets(bounded(t), "g"); err != nil {
			t.Fatal(err)
		} else if at, ok := committed.Lookup("t", 0); sent[0] > 0 && (!ok || at.At != sent[0]) {
			t.Errorf("the group has committed %v, want %d", at, sent[0])
		}
		for i := range 20 {
			if i == 10 && path == millrace {
				awaitJournal(t, dir)
			}
			var records []*kgo.Record
			for p := range sent {
				records = append(records, &kgo.Record{Topic: "t", Partition: int32(p), Value: fmt.Append(nil, p, "/", sent[p])})
				sent[p]++
			}
			brokertest.Produce(t, client, records...)
		}
		var offsets kadm.Offsets
		offsets.Add(kadm.Offset{Topic: "t", At: sent[0], LeaderEpoch: -1})
		if r, err := admin.CommitOffsets(bounded(t), "g", offsets); err != nil || r.Error() != nil {
			t.Fatal(err, r.Error())
		}
		end(b)
	}
	run(old, kill)
	run(millrace, stop)
	run(old, stop)
	run(millrace, kill)

	refused := newBroker(t, "--port", "0", "--data-dir", dir)
	refused.Command[0] = old
	if err := brokerproc.StartAll(t.Context(), wait.Limit, refused.Process); err == nil || !strings.Contains(err.Error(), `meta.properties: version "2"`) {
		t.Errorf("release 0.1.0 starts in a directory with a journal: %v", err)
	}

	run(millrace, kill)
	run(millrace, stop)
	run(old, stop)
	if slices.Min(sent[:]) != 7*20 {
		t.Errorf("sent %v", sent)
	}
}

// awaitJournal waits until durable records may be only in the journal of the directory. A broker
// makes the journal in the background.
func awaitJournal(t *testing.T, dir string) {
	t.Helper()
	wait.For(t, "the journal", func() bool {
		b, err := os.ReadFile(filepath.Join(dir, "meta.properties"))
		return err == nil && strings.Contains(string(b), "version=2")
	})
}
