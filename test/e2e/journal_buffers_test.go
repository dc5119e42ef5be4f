package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/storage/writepath"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/logtest"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/vfs"
)

// After kill -9 under a load of 16 KiB batches, the last acknowledged ones are only in the journal.
// The tools see them, and this build and the releases with a journal open the directory whole.
func TestBatchesThatOnlyTheJournalHas(t *testing.T) {
	t.Parallel()
	for _, release := range []string{"this build", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0", "0.8.0", "0.9.0", "0.10.0"} {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			program := millrace
			if release != "this build" {
				program = releaseBinary(t, release)
			}
			dir := t.TempDir()
			skipWithoutDirectWrites(t, dir)
			b := newBroker(t, "--port", "0", "--data-dir", dir)
			// The first start is that of the release, so the cluster level is one that it knows.
			b.Command[0] = program
			b.StartAndAwait()
			create(t, b, "t", mediumPartitions, nil)
			b.Stop()

			b.Command[0] = millrace
			sent := 0
			for lives := 0; lives == 0 || !logtest.OnlyInJournal(t, dir); lives++ {
				if lives == 5 {
					t.Fatal("the segment files have all batches after each kill")
				}
				b.StartAndAwait()
				wait.For(t, "a write to the journal", func() bool {
					sent = produceMedium(t, b, sent, 1)
					return b.Scrape("/metrics")["millrace_journal_flushes_total"] > 0
				})
				sent = produceMedium(t, b, sent, 40)
				if program == millrace {
					commands(t, dir).Expect(0, "log verify", "a broker is using")
					commands(t, dir).Expect(0, "log stat", "last minute")
					commands(t, filepath.Join(dir, "t-0")).Expect(0, "log dump", "last minute")
				}
				sent = produceMedium(t, b, sent, 7+lives)
				b.Kill()
			}
			commands(t, dir).Expect(0, "log verify")
			commands(t, dir).Expect(1, "log repair --yes", "start the broker once")
			for _, p := range []int{0, heavyPartitions - 1, heavyPartitions, mediumPartitions - 1} {
				var stat struct {
					Partitions []struct {
						End int `json:"end_offset"`
					} `json:"partitions"`
				}
				out := commands(t, filepath.Join(dir, fmt.Sprint("t-", p))).Must(0, "log stat -o json")
				if err := json.Unmarshal([]byte(out), &stat); err != nil || len(stat.Partitions) != 1 || stat.Partitions[0].End != sent {
					t.Errorf("%d records are acknowledged, but log stat prints %s: %v", sent, out, err)
				}
			}

			b.Command[0] = program
			b.StartAndAwait()
			consumeMedium(t, b, mediumPartitions, sent)
			b.Stop()
			commands(t, dir).Expect(0, "log verify")
		})
	}
}

// A fast disk has the batches of the four heavy partitions in its write buffers. A disk that counts as
// limited, as it may on a busy machine, has those of the many light ones there.
const (
	heavyPartitions  = 4
	mediumPartitions = heavyPartitions + writepath.Crowd
)

func mediumValue(partition int32, offset int) []byte {
	value := fmt.Appendf(nil, "%d/%07d ", partition, offset)
	if partition >= heavyPartitions {
		return value
	}
	return bytes.Repeat(value, 1600)
}

// produceMedium appends n times three batches to each partition, and returns the new end. So one
// entry of the journal may be larger than any that an earlier release wrote.
func produceMedium(t *testing.T, b *broker, from, n int) (end int) {
	t.Helper()
	client := b.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.ProducerBatchMaxBytes(16<<10),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer client.Close()
	for end = from; end < from+3*n; end += 3 {
		var records []*kgo.Record
		for i := range 3 * mediumPartitions {
			p := int32(i % mediumPartitions)
			records = append(records, &kgo.Record{Topic: "t", Partition: p, Value: mediumValue(p, end+i/mediumPartitions)})
		}
		brokertest.Produce(t, client, records...)
	}
	return end
}

func consumeMedium(t *testing.T, b *broker, partitions, end int) {
	t.Helper()
	consumer := b.Client(kgo.ConsumeTopics("t"))
	defer consumer.Close()
	var next [mediumPartitions]int
	for left, ctx := end*partitions, bounded(t); left > 0; {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("at offsets %v of %d: %v", next, end, err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if at := next[r.Partition]; r.Offset != int64(at) || !bytes.Equal(r.Value, mediumValue(r.Partition, at)) {
				t.Fatalf("partition %d has %.20q at offset %d, where %d is due", r.Partition, r.Value, r.Offset, at)
			}
			next[r.Partition]++
			left--
		})
	}
}

func skipWithoutDirectWrites(t *testing.T, dir string) {
	t.Helper()
	name := filepath.Join(dir, "probe")
	f, err := vfs.OS.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	mixes := vfs.MixesDirect(f)
	if err := errors.Join(f.Close(), os.Remove(name)); err != nil {
		t.Fatal(err)
	}
	if !mixes {
		t.Skip("the test needs ext4 or XFS")
	}
}
