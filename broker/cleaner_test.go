package broker

import (
	"fmt"
	"io"
	"maps"
	"math/bits"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire/record"
)

// produceKeyed writes rounds of records for the same keys. Their timestamps are a second apart, so
// segment.ms=1 starts a segment with each batch.
func produceKeyed(t *testing.T, cl *kgo.Client, topic string, from, rounds, keys int) {
	t.Helper()
	for i := range rounds {
		var rs []*kgo.Record
		for k := range keys {
			rs = append(rs, &kgo.Record{Topic: topic, Partition: 0, Key: fmt.Appendf(nil, "key-%d", k), Value: []byte(value(from + i)),
				Timestamp: time.UnixMilli(int64(1_700_000_000_000 + 1000*(from+i)))})
		}
		if err := cl.ProduceSync(testContext(t), rs...).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
}

// fullForCompaction refuses the files that compaction writes for the partition large-0.
type fullForCompaction struct {
	vfs.FS
	free, attempts atomic.Int64
}

func (f *fullForCompaction) FreeBytes(string) (int64, error)  { return f.free.Load(), nil }
func (f *fullForCompaction) TotalBytes(string) (int64, error) { return 10 << 30, nil }

func (f *fullForCompaction) OpenFile(name string, flag int, mode os.FileMode) (vfs.File, error) {
	if strings.Contains(name, "large-0") && strings.HasSuffix(name, ".log.cleaned") && f.free.Load() < 8<<30 {
		f.attempts.Add(1)
		return nil, vfs.ErrNoSpace
	}
	return f.FS.OpenFile(name, flag, mode)
}

func TestALogWithoutRoomForCompactionStarvesNoOther(t *testing.T) {
	t.Parallel()
	fs := &fullForCompaction{FS: vfs.OS}
	fs.free.Store(5 << 30)
	began := time.Now()
	n := tryStart(t, Options{DataDir: t.TempDir(), FS: fs}, "log.cleaner.backoff.ms=1")
	cl := newClient(t, n, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	isCompacted := func(topic string, most int) func() bool {
		return func() bool { return n.broker.table.Lookup(topic, 0).Log().Size() < int64(most) }
	}
	for _, topic := range []string{"large", "small"} {
		createTopic(t, n, topic, 1, "cleanup.policy", "compact", "segment.ms", "1", "min.cleanable.dirty.ratio", "0.01")
		produceKeyed(t, cl, topic, 0, 20, 1)
	}
	wait.For(t, "the compaction of the other log", isCompacted("small", 500))
	if got, most := fs.attempts.Load(), bits.Len64(uint64(time.Since(began).Milliseconds()))+1; got > int64(most) {
		t.Errorf("%d attempts have filled the disk, want at most %d", got, most)
	}
	fs.free.Store(9 << 30)
	wait.For(t, "the compaction of the large log", isCompacted("large", 500))
}

// smallDisk is full when compaction has written 4 MiB into one file.
type smallDisk struct {
	vfs.FS
	used, attempts, fills atomic.Int64
	// staleLooks is the number of looks at the free space that still find the disk full after the
	// first attempt, as they do while the unfinished file is freed in the background.
	staleLooks atomic.Int64
	// others is the space of other files, which are deleted during the first attempt.
	others atomic.Int64
}

const smallDiskFree = 4 << 20

func (d *smallDisk) FreeBytes(string) (int64, error) {
	if d.attempts.Load() > 0 && d.staleLooks.Add(-1) >= 0 {
		return 0, nil
	}
	return smallDiskFree - d.used.Load() - d.others.Load(), nil
}

func (d *smallDisk) TotalBytes(string) (int64, error) { return 40 << 20, nil }

func (d *smallDisk) OpenFile(name string, flag int, mode os.FileMode) (vfs.File, error) {
	f, err := d.FS.OpenFile(name, flag, mode)
	if err != nil || !strings.HasSuffix(name, ".log.cleaned") {
		return f, err
	}
	d.others.Store(0)
	return smallDiskFile{f, d}, nil
}

type smallDiskFile struct {
	vfs.File
	disk *smallDisk
}

func (f smallDiskFile) WriteAt(p []byte, off int64) (int, error) {
	if f.disk.used.Add(int64(len(p))) > smallDiskFree {
		f.disk.fills.Add(1)
		return 0, vfs.ErrNoSpace
	}
	return f.File.WriteAt(p, off)
}

func (f smallDiskFile) Close() error {
	f.disk.used.Store(0)
	f.disk.attempts.Add(1)
	return f.File.Close()
}

func TestALogWithoutRoomForCompactionFillsTheDiskOnlyOnce(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ staleLooks, others int64 }{
		"the space returns at once":            {},
		"the unfinished file is freed later":   {staleLooks: 20},
		"more space is free, but still little": {others: 3 << 19},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			disk := &smallDisk{FS: vfs.OS}
			disk.staleLooks.Store(test.staleLooks)
			disk.others.Store(test.others)
			n := tryStart(t, Options{DataDir: t.TempDir(), FS: disk}, "log.cleaner.backoff.ms=50", "log.cleaner.io.buffer.size=65536")
			cl := newClient(t, n, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()),
				kgo.ProducerBatchMaxBytes(64<<10))
			createTopic(t, n, "large", 1, "cleanup.policy", "compact", "segment.ms", "1000")
			var records []*kgo.Record
			for key := range 100 {
				records = append(records, &kgo.Record{Topic: "large", Key: fmt.Append(nil, key), Value: make([]byte, 50_000), Timestamp: time.UnixMilli(1)})
			}
			records[99].Timestamp = time.UnixMilli(1_000_000) // ends the segment
			if err := cl.ProduceSync(testContext(t), records...).FirstErr(); err != nil {
				t.Fatal(err)
			}
			wait.For(t, "three attempts", func() bool { return disk.attempts.Load() >= 3 })
			if got := disk.fills.Load(); got != 1 {
				t.Errorf("the disk was filled %d times", got)
			}
		})
	}
}

// contentOf reads the files of a partition. It returns the number of records and the latest value
// of each key.
func contentOf(t *testing.T, p *replica.Partition) (records int, latest map[string]string) {
	t.Helper()
	latest = map[string]string{}
	o := replica.ReadOptions{LeaderEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1 << 20, MinOne: true, Block: true}
	for o.Offset < p.HighWatermark() {
		var r replica.ReadResult
		if err := p.Read(&o, &r); err != nil {
			t.Fatal(err)
		}
		b := make([]byte, r.Slice.Length)
		_, err := r.Slice.ReadAt(b, 0)
		r.Slice.Release()
		if (err != nil && err != io.EOF) || len(b) == 0 {
			t.Fatalf("%d bytes at %d, %v", len(b), o.Offset, err)
		}
		for len(b) > 0 {
			batch, rest, err := record.Next(b)
			if err != nil {
				break
			}
			if err := batch.Iterate(record.Limits{}, func(r record.Record) error {
				records++
				latest[string(r.Key)] = string(r.Value)
				return nil
			}); err != nil {
				t.Fatal(err)
			}
			o.Offset, b = batch.NextOffset(), rest
		}
	}
	return records, latest
}

var quickCleaner = []string{"log.cleaner.backoff.ms=20", "log.cleaner.dedupe.buffer.size=1048576"}

// A compacted topic is compacted while records are written, and other topics keep all records. The
// latest record of each key stays readable. A node that was killed continues the compaction.
func TestCompactedTopicsAreCompacted(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	dir := t.TempDir()
	n := startNodeIn(t, dir, quickCleaner...)
	settings := []string{"segment.ms", "1", "min.cleanable.dirty.ratio", "0.01"}
	createTopic(t, n, "compacted", 1, append(settings, "cleanup.policy", "compact")...)
	createTopic(t, n, "whole", 1, settings...)
	for round := range effort.Pick(2, 3) {
		cl := newClient(t, n)
		produceKeyed(t, cl, "compacted", 40*round, 40, 5)
		produceKeyed(t, cl, "whole", 40*round, 40, 5)
		cl.Close()
		p := n.broker.table.Lookup("compacted", 0)
		wait.For(t, "most records of the compacted topic are gone", func() bool {
			records, latest := contentOf(t, p)
			if len(latest) != 5 || latest["key-3"] != value(40*round+39) {
				t.Fatalf("round %d: %v", round, latest)
			}
			// One record of each key remains, and those of the last two segments.
			return records <= 15
		})
		if records, _ := contentOf(t, n.broker.table.Lookup("whole", 0)); records != 200*(round+1) {
			t.Fatalf("%d records are left of a topic that is not compacted", records)
		}
		n.Kill()
		n = startNodeIn(t, dir, quickCleaner...)
	}
	if _, err := os.Stat(filepath.Join(dir, "cleaner-offset-checkpoint")); err != nil {
		t.Error(err)
	}
}

// Changes of cleanup.policy take effect at run time, in both directions.
func TestCleanupPolicyChangesAtRunTime(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	n := startNode(t, quickCleaner...)
	createTopic(t, n, "t", 1, "segment.ms", "1", "min.cleanable.dirty.ratio", "0.01")
	cl := newClient(t, n)
	produceKeyed(t, cl, "t", 0, 20, 3)
	set := func(policy string) { setTopic(t, n, "t", "cleanup.policy", policy) }
	p := n.broker.table.Lookup("t", 0)
	set("compact")
	wait.For(t, "compaction begins", func() bool { records, _ := contentOf(t, p); return records < 20 })
	set("delete")
	before, _ := contentOf(t, p)
	produceKeyed(t, cl, "t", 20, 10, 3)
	if records, _ := contentOf(t, p); records != before+30 {
		t.Errorf("%d records, want %d", records, before+30)
	}
}

// A damaged partition is not compacted, and the others are.
func TestDamagedPartitionIsLeftAlone(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	dir := t.TempDir()
	n := startNodeIn(t, dir)
	settings := []string{"segment.ms", "1", "min.cleanable.dirty.ratio", "0.01", "cleanup.policy", "compact"}
	createTopic(t, n, "bad", 1, settings...)
	createTopic(t, n, "good", 1, settings...)
	cl := newClient(t, n)
	produceKeyed(t, cl, "bad", 0, 20, 3)
	produceKeyed(t, cl, "good", 0, 20, 3)
	cl.Close()
	stopNode(t, n)
	logs, err := filepath.Glob(filepath.Join(dir, "bad-0", "*.log"))
	if err != nil || len(logs) < 10 {
		t.Fatal(logs, err)
	}
	b, err := os.ReadFile(logs[3])
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)-5] ^= 1
	if err := os.WriteFile(logs[3], b, 0o644); err != nil {
		t.Fatal(err)
	}
	n = startNodeIn(t, dir, quickCleaner...)
	p := n.broker.table.Lookup("good", 0)
	wait.For(t, "the good partition is compacted", func() bool {
		if err := p.Log().Ready(); err != nil {
			return false
		}
		return p.HighWatermark() > 0 && countFiles(t, dir, "good-0") <= 4
	})
	if got := countFiles(t, dir, "bad-0"); got != len(logs) {
		t.Errorf("%d segments of %d are left of the damaged partition", got, len(logs))
	}
	if _, err := os.Stat(filepath.Join(dir, "bad-0", filepath.Base(logs[0])+".cleaned")); err == nil {
		t.Error("an unfinished segment is left")
	}
}

func countFiles(t *testing.T, dir, folder string) int {
	t.Helper()
	logs, err := filepath.Glob(filepath.Join(dir, folder, "*.log"))
	if err != nil {
		t.Fatal(err)
	}
	return len(logs)
}

// A throttled cleaning ends at once when the node stops. It leaves the log unchanged.
func TestThrottledCleaningEndsWithTheNode(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	n := startNodeIn(t, dir, append(quickCleaner, "log.cleaner.io.max.bytes.per.second=1000")...)
	createTopic(t, n, "t", 1, "segment.ms", "1", "min.cleanable.dirty.ratio", "0.01", "cleanup.policy", "compact")
	cl := newClient(t, n)
	for i := range 4 {
		r := &kgo.Record{Topic: "t", Key: []byte("k"), Value: make([]byte, 100_000), Timestamp: time.UnixMilli(int64(1_700_000_000_000 + 1000*i))}
		if err := cl.ProduceSync(testContext(t), r).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	cl.Close()
	began := time.Now()
	stopNode(t, n)
	if took := time.Since(began); took > wait.Limit { // the cleaning would take minutes
		t.Errorf("the stop took %v", took)
	}
	n = startNodeIn(t, dir, "log.cleaner.enable=false")
	p := n.broker.table.Lookup("t", 0)
	var r replica.ReadResult
	for {
		err := p.Read(&replica.ReadOptions{LeaderEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1, MinOne: true, Block: true}, &r)
		if err == nil {
			break
		}
		if !isWait(err) {
			t.Fatal(err)
		}
		p.Log().Await(nil)
	}
	r.Slice.Release()
	if records, _ := contentOf(t, p); records != 4 {
		t.Errorf("%d records", records)
	}
}

// setTopic changes one topic setting through the controller.
func setTopic(t *testing.T, n *Node, topic, name, value string) {
	t.Helper()
	if err := n.decide(func(*meta.Image, int64) ([]meta.Record, error) {
		return []meta.Record{meta.ConfigRecord{Resource: meta.Resource{Type: meta.TopicResource, Name: topic}, Name: name, Value: value}}, nil
	}); err != nil {
		t.Fatal(err)
	}
}

// One log is being cleaned by the only thread, one waits for that thread, and one for a transaction.
func TestTheReportNamesLogsWhoseCompactionIsStuck(t *testing.T) {
	t.Parallel()
	const rate = "log.cleaner.io.max.bytes.per.second"
	clock := new(settableClock)
	n := tryStart(t, Options{DataDir: t.TempDir(), Now: clock.now, skipped: clock.step.Load},
		"log.cleaner.backoff.ms=20", rate+"=1", "transaction.max.timeout.ms=36000000")
	for _, topic := range []string{"slow", "queued", "held"} {
		createTopic(t, n, topic, 1, "segment.ms", "1", "cleanup.policy", "compact")
	}
	cl := newClient(t, n, kgo.ProducerBatchCompression(kgo.NoCompression()))
	produceKeyed(t, cl, "slow", 0, 3, 2000)
	produceKeyed(t, cl, "queued", 0, 3, 2000)
	txn := newClient(t, n, kgo.TransactionalID("open"), kgo.TransactionTimeout(10*time.Hour))
	if err := txn.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	produceKeyed(t, txn, "held", 0, 3, 1)
	report := func() *observe.Compaction {
		return n.View().Observe(testContext(t), observe.Query{Nodes: true}, "", netip.Addr{}).Nodes[0].Compaction
	}
	if c := report(); c.Stuck != nil {
		t.Errorf("stuck at once: %+v", c)
	}
	wait.For(t, "three stuck logs", func() bool {
		clock.step.Add(time.Minute.Milliseconds())
		causes := map[string]observe.CompactionCause{}
		for _, l := range report().Stuck {
			if l.DirtyBytes > 0 {
				causes[l.Topic] = l.Cause
			}
		}
		return maps.Equal(causes, map[string]observe.CompactionCause{"slow": "throttled", "queued": "throttled", "held": "transaction"})
	})

	if err := n.decide(func(*meta.Image, int64) ([]meta.Record, error) {
		return []meta.Record{meta.ConfigRecord{Resource: meta.Resource{Type: meta.BrokerResource}, Name: rate, Value: "1e12"}}, nil
	}); err != nil {
		t.Fatal(err)
	}
	if err := newClient(t, n, kgo.TransactionalID("open")).BeginTransaction(); err != nil { // aborts the open one
		t.Fatal(err)
	}
	wait.For(t, "the effect of the remedies", func() bool { c := report(); return c.Stuck == nil && !c.ProgressAt.IsZero() })
}
