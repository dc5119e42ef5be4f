package migrate

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/fetch"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func connect(t *testing.T, address string, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	c, err := kgo.NewClient(append(options, kgo.SeedBrokers(address), kgo.DefaultProduceTopic("t"), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0))...)
	must(t, err)
	t.Cleanup(c.Close)
	return c
}

// mirror copies a server once, and returns the notes. noted is called after each note.
func mirror(ctx context.Context, t *testing.T, address, dir string, noted func(), topics ...string) (notes string, err error) {
	t.Helper()
	m, err := OpenMirror(ctx, MirrorOptions{Source: connect(t, address, kgo.ClientID("millrace-cli")), Timeout: time.Minute, Dir: dir, Topics: topics, Log: slog.New(slog.DiscardHandler),
		Note: func(text string) { notes += text + "\n"; noted() }})
	must(t, err)
	err = m.Run(ctx, true)
	must(t, m.Close())
	return notes, err
}

// The stored value must wait, or a broker on the copy reports unflushed records as lost after a power cut.
// The value in memory must not wait, because each marker scans all finished transactions above it.
func TestOnlyTheStoredHighWatermarkOfAMirrorWaitsForAFlush(t *testing.T) {
	l := newLossy(t, map[string]*string{})
	stored := func() engine.Folder {
		folders, err := engine.Look(vfs.OS, filepath.Join(l.copied, "t-0"), broker.BootID())
		must(t, err)
		return folders[0]
	}
	l.run(func() {
		l.write("a")
		m, err := OpenMirror(l.ctx, MirrorOptions{Source: connect(t, l.address), Timeout: time.Minute, Dir: l.copied,
			Log: slog.New(slog.DiscardHandler), Note: func(string) {}})
		must(t, err)
		must(t, m.Run(l.ctx, true))
		must(t, m.store.dir.Tick(time.Now().UnixMilli()))
		log := m.copies["t-0"].log
		if log.HighWatermark() != 1 || log.FlushedTo() != 0 || stored().HighWatermark != 0 {
			t.Errorf("the high watermark is %d, the log is flushed to %d, and the table has %d", log.HighWatermark(), log.FlushedTo(), stored().HighWatermark)
		}
		must(t, m.Close())
		if got := stored().HighWatermark; got != 1 {
			t.Errorf("after a clean stop the stored high watermark is %d, want 1", got)
		}
	})
}

func newProducerID(ctx context.Context, t *testing.T, address string) int64 {
	t.Helper()
	id, _, err := connect(t, address).ProducerID(ctx)
	must(t, err)
	return id
}

// A copy gives out no id of its source: none that no batch names, none that the source gives out
// later, and none of a source that is a copy itself.
func TestACopyGivesOutNoProducerIDOfItsSource(t *testing.T) {
	root := t.TempDir()
	source := filepath.Join(root, "source")
	for _, way := range []string{"mirror", "mirror of a copy", "import"} {
		copied, largest := filepath.Join(root, way), int64(0)
		if way == "import" {
			must(t, apply(t, PlanExport, optionsFor(source, copied+" export")))
			must(t, apply(t, PlanImport, optionsFor(copied+" export", copied)))
		}
		servedAt(t, stoppedClock, source, 60_000, func(ctx context.Context, address string) {
			_, _, err := connect(t, address, kgo.TransactionalID("old")).ProducerID(ctx)
			must(t, err)
			if way != "import" {
				_, err = mirror(ctx, t, address, copied, func() {})
				must(t, err)
			}
			largest = newProducerID(ctx, t, address)
		})
		servedAt(t, stoppedClock, copied, 60_000, func(ctx context.Context, address string) {
			if id := newProducerID(ctx, t, address); id <= largest {
				t.Errorf("%s: the copy gives out producer id %d, and the source has given out %d", way, id, largest)
			}
		})
		source = copied
	}
}

// A mirror of an earlier release has reserved no id that its batches do not name.
func TestACopyOfAnEarlierReleaseSkipsProducerIDs(t *testing.T) {
	dir := t.TempDir()
	s, err := openStore(vfs.OS, dir, mirrorNode, "a-cluster", slog.New(slog.DiscardHandler))
	must(t, err)
	topic := &meta.Topic{Name: "t", ID: wire.UUID{1}, Partitions: make([]meta.Partition, 1)}
	must(t, s.decide(append(meta.Bootstrap("a-cluster"), topicRecords(topic, mirrorNode, wire.UUID{})...)))
	must(t, s.close())
	servedAt(t, stoppedClock, dir, 60_000, func(ctx context.Context, address string) {
		if id := newProducerID(ctx, t, address); id < producerIDDistance {
			t.Errorf("the copy gives out producer id %d", id)
		}
	})
}

// stoppedClock is a wall clock that does not raise the producer ids of a broker.
func stoppedClock() int64 { return 1 }

func apply(t *testing.T, plan func(context.Context, Options) (*Plan, error), o Options) error {
	p, err := plan(t.Context(), o)
	if err != nil {
		return err
	}
	defer p.Close()
	return p.Apply(t.Context())
}

func TestFirstProducerID(t *testing.T) {
	for _, known := range []int64{0, 1 << 40, 1 << 62} {
		if first := FirstProducerID(known, time.Unix(0, 0)); first-known < producerIDDistance {
			t.Errorf("without a clock, the ids after %d begin at %d", known, first)
		}
	}
	// Ids that are ahead of the clock would be the same for two restores of one backup.
	now := time.Now()
	for _, known := range []int64{0, producerIDAt(now) - 1} {
		if first := FirstProducerID(known, now); first != now.UnixMilli()*1000 {
			t.Errorf("at %d ms, the ids after %d begin at %d", now.UnixMilli(), known, first)
		}
	}
	if first := FirstProducerID(math.MaxInt64, time.Now()); first <= 0 || math.MaxInt64-first < producerIDDistance {
		t.Errorf("after the largest id, the ids begin at %d", first)
	}
}

// committed returns the keys of topic t that a reader of committed records gets before the key end.
func committed(ctx context.Context, t *testing.T, address string) (keys []string) {
	t.Helper()
	must(t, connect(t, address).ProduceSync(ctx, kgo.KeyStringRecord("end", "end")).FirstErr())
	c := connect(t, address, kgo.ConsumeTopics("t"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	for !slices.Contains(keys, "end") {
		fetches := c.PollFetches(ctx)
		must(t, fetches.Err0())
		fetches.EachRecord(func(r *kgo.Record) { keys = append(keys, string(r.Key)) })
	}
	return slices.DeleteFunc(keys, func(key string) bool { return key == "filler" || key == "end" })
}

// compactUntil fills segments of topic t until the source has no record at the offsets.
func compactUntil(ctx context.Context, t *testing.T, c *kgo.Client, offsets ...int64) {
	t.Helper()
	topics, err := kadm.NewClient(c).ListTopics(ctx, "t")
	must(t, err)
	for gone := false; !gone; {
		must(t, c.ProduceSync(ctx, kgo.KeyStringRecord("filler", "v")).FirstErr())
		gone = true
		for _, offset := range offsets {
			request := fetch.One(fetch.Position{Topic: "t", TopicID: topics["t"].ID, Offset: offset}, 1000, false)
			response, err := request.RequestWith(ctx, c.Broker(1))
			must(t, err)
			var b kmsg.RecordBatch
			must(t, b.ReadFrom(response.Topics[0].Partitions[0].RecordBatches))
			gone = gone && (b.FirstOffset > offset || b.NumRecords == 0)
		}
	}
}

// Between two calls the source removes a tombstone and an abort marker. The second call must not
// keep their records. It keeps the old copy until the new one is complete, and it copies nothing
// again if compaction has only removed records that the copy never had.
func TestMirrorAfterTombstonesAndMarkersWereRemoved(t *testing.T) {
	source, copied := filepath.Join(t.TempDir(), "source"), filepath.Join(t.TempDir(), "copy")
	served(t, source, 60_000, func(ctx context.Context, address string) {
		c, txn := connect(t, address, kgo.DisableIdempotentWrite()), connect(t, address, kgo.TransactionalID("x"))
		_, err := kadm.NewClient(c).CreateTopic(ctx, 1, 1, map[string]*string{"cleanup.policy": new("compact"), "segment.ms": new("5"),
			"delete.retention.ms": new("0"), "min.cleanable.dirty.ratio": new("0")}, "t")
		must(t, err)
		put := func(c *kgo.Client, r *kgo.Record) int64 {
			must(t, c.ProduceSync(ctx, r).FirstErr())
			return r.Offset
		}
		again := func() string {
			notes, err := mirror(ctx, t, address, copied, func() {}, "t")
			must(t, err)
			return notes
		}
		put(c, kgo.KeyStringRecord("kept", "v"))
		put(c, kgo.KeyStringRecord("deleted", "v"))
		again()
		put(c, kgo.KeyStringRecord("short-lived", "v"))
		compactUntil(ctx, t, c, put(c, &kgo.Record{Key: []byte("short-lived")}))
		must(t, txn.BeginTransaction())
		put(txn, kgo.KeyStringRecord("aborted", "v"))
		if notes := again(); strings.Contains(notes, "is copied again") {
			t.Errorf("the source has all records of the copy, and the notes are: %s", notes)
		}

		must(t, txn.EndTransaction(ctx, kgo.TryAbort))
		must(t, txn.BeginTransaction())
		next := put(txn, kgo.KeyStringRecord("committed", "v"))
		must(t, txn.EndTransaction(ctx, kgo.TryCommit))
		compactUntil(ctx, t, c, next-1, put(c, &kgo.Record{Key: []byte("deleted")}))

		first := filepath.Join(copied, "t-0", fmt.Sprintf("%020d.log", 0))
		old, err := os.ReadFile(first)
		must(t, err)
		interrupted, interrupt := context.WithCancel(ctx)
		defer interrupt()
		if notes, err := mirror(interrupted, t, address, copied, interrupt, "t"); !errors.Is(err, context.Canceled) {
			t.Errorf("the interrupted call returns %v, with the notes %q", err, notes)
		}
		if now, err := os.ReadFile(first); err != nil || !slices.Equal(now, old) {
			t.Errorf("the interrupted call has changed the old copy: %v", err)
		}
		if notes := again(); !strings.Contains(notes, "t-0: the source was compacted beyond the end of the copy") {
			t.Errorf("notes: %q", notes)
		}
		if left, _ := filepath.Glob(filepath.Join(copied, "*-delete")); len(left) > 0 {
			t.Errorf("%v remains", left)
		}
		if notes := again(); notes != "" {
			t.Errorf("notes of a further call: %q", notes)
		}
	})
	served(t, copied, 60_000, func(ctx context.Context, address string) {
		if keys := committed(ctx, t, address); !slices.Equal(keys, []string{"kept", "committed"}) {
			t.Errorf("the copy serves %q", keys)
		}
	})
}
