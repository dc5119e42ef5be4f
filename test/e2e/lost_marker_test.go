package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
)

// The segment with an abort marker is removed with its indexes. Both remedies keep the transaction
// aborted, and the next one of its producer committed.
func TestATransactionStaysAbortedWithoutTheSegmentOfItsMarker(t *testing.T) {
	t.Parallel()
	for _, remedy := range []string{"accept-loss", "repair"} {
		t.Run(remedy, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			b := start(t, dir, 0, "log.segment.bytes=1048576", "transaction.state.log.num.partitions=1")
			producer := b.Client(kgo.AllowAutoTopicCreation(), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.TransactionalID("x"))
			for _, keys := range [][]string{{"first"}, {"aborted", "removed"}, {"last"}} { // each record begins a segment
				noError(t, producer.BeginTransaction())
				for _, key := range keys {
					brokertest.Produce(t, producer, &kgo.Record{Topic: "t", Key: []byte(key), Value: make([]byte, 600_000)})
				}
				noError(t, producer.EndTransaction(bounded(t), len(keys) == 1))
			}
			producer.Close()
			b.Stop()
			names, err := filepath.Glob(filepath.Join(dir, "t-0", "00000000000000000003.*"))
			noError(t, err)
			for _, name := range names {
				noError(t, os.Remove(name))
			}
			wantKeys := func(wantErr error, want ...string) {
				t.Helper()
				consumer := b.Client(kgo.ConsumeTopics("t"), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepRetryableFetchErrors())
				defer consumer.Close()
				var keys []string
				var err error
				for err == nil && !slices.Contains(keys, "last") {
					fetches := consumer.PollFetches(bounded(t))
					fetches.EachRecord(func(r *kgo.Record) { keys = append(keys, string(r.Key)) })
					err = fetches.Err()
				}
				if !errors.Is(err, wantErr) || !slices.Equal(keys, want) {
					t.Fatalf("the consumer gets %v and %v, want %v and %v", keys, err, want, wantErr)
				}
			}
			b = start(t, dir, 0)
			wantKeys(kerr.CorruptMessage, "first")
			if remedy == "repair" {
				b.Stop()
				commands(t).Must(0, "log repair --yes "+filepath.Join(dir, "t-0"))
				b = start(t, dir, 0)
			} else {
				commands(t, "-b", b.Kafka).Must(0, "cluster accept-loss --yes", "from offset 2, which will be aborted")
			}
			wantKeys(nil, "first", "last")
			commands(t, "-b", b.Kafka).Must(0, "cluster verify", "no damage")
			b.Stop()
			commands(t).Must(0, "log verify "+dir)
		})
	}
}
