package broker

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// faultyFS is a file system whose syncs can fail, wait, or run out of space, for files whose path
// contains a given word. It refuses journal files, which a node creates after a second. With a
// journal, the segments of a partition would no longer be synced for each request.
type faultyFS struct {
	vfs.FS
	word      string
	failSync  atomic.Bool
	failRead  atomic.Bool
	hideFd    atomic.Bool // all reads from the disk go through ReadAt, and none through sendfile
	fullSync  atomic.Bool
	noSpace   atomic.Bool
	gate      atomic.Pointer[chan struct{}] // syncs wait until it is closed
	cold      atomic.Bool                   // no page of a mapping is in memory until it is read with ReadAt
	asked     atomic.Pointer[func()]        // called once, at the next question whether a page is in memory
	reads     atomic.Int64
	questions atomic.Int64 // whether pages are in memory
	syncs     atomic.Int64
	heldSyncs atomic.Int64
	free      atomic.Int64 // bytes, if it is not 0
}

func (f *faultyFS) FreeBytes(path string) (int64, error) {
	if free := f.free.Load(); free != 0 {
		return free, nil
	}
	return f.FS.FreeBytes(path)
}

type faultyFile struct {
	vfs.File
	fs *faultyFS
}

func (f *faultyFS) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	if strings.Contains(name, "/millrace-journal-") {
		return nil, &os.PathError{Op: "open", Path: name, Err: syscall.EACCES}
	}
	file, err := f.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.Contains(name, f.word) {
		return file, err
	}
	return &faultyFile{file, f}, nil
}

func (f *faultyFile) Sync() error {
	f.fs.syncs.Add(1)
	if gate := f.fs.gate.Load(); gate != nil {
		f.fs.heldSyncs.Add(1)
		<-*gate
	}
	if f.fs.failSync.Load() {
		return errors.New("injected: EIO")
	}
	if f.fs.fullSync.Load() {
		return &os.PathError{Op: "sync", Path: f.Name(), Err: syscall.ENOSPC}
	}
	return f.File.Sync()
}

func (f *faultyFile) ReadAt(p []byte, off int64) (int, error) {
	if f.fs.failRead.Load() {
		return 0, &os.PathError{Op: "read", Path: f.Name(), Err: syscall.EIO}
	}
	n, err := f.File.ReadAt(p, off)
	f.fs.reads.Add(int64(n))
	return n, err
}

func (f *faultyFile) Fd() int {
	if f.fs.hideFd.Load() {
		return -1
	}
	return f.File.Fd()
}

func (f *faultyFile) Map(n int64, o vfs.MapOptions) (vfs.Mapping, error) {
	m, err := f.File.Map(n, o)
	return &faultyMapping{m, f.fs}, err
}

type faultyMapping struct {
	vfs.Mapping
	fs *faultyFS
}

func (m *faultyMapping) Resident(off, n int) bool {
	m.fs.questions.Add(1)
	if f := m.fs.asked.Swap(nil); f != nil {
		(*f)()
	}
	return !m.fs.cold.Load() && m.Mapping.Resident(off, n)
}

func (f *faultyFile) Allocate(off, n int64) error {
	if f.fs.noSpace.Load() {
		return &os.PathError{Op: "fallocate", Path: f.Name(), Err: syscall.ENOSPC}
	}
	return f.File.Allocate(off, n)
}

func (f *faultyFile) WriteAt(p []byte, off int64) (int, error) {
	if f.fs.noSpace.Load() {
		return 0, &os.PathError{Op: "write", Path: f.Name(), Err: syscall.ENOSPC}
	}
	return f.File.WriteAt(p, off)
}

func (f *faultyFile) WriteAhead(p []byte, off, end int64) error {
	if f.fs.noSpace.Load() {
		return &os.PathError{Op: "write", Path: f.Name(), Err: syscall.ENOSPC}
	}
	return f.File.WriteAhead(p, off, end)
}

// gaveUp returns a func for Options.Fatal, and a channel that receives its error.
func gaveUp() (fatal func(error), told chan error) {
	told = make(chan error, 1)
	return func(err error) { told <- err }, told
}

// A failed read takes the directory offline, like a failed write. The fetch gets an error. The node
// ends, because this is its only directory.
func TestAnUnreadableRecordTakesTheDirectoryOffline(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	fs := &faultyFS{FS: vfs.OS, word: "/t-"}
	dir := t.TempDir()
	n := tryStart(t, Options{DataDir: dir, FS: fs})
	id := createTopic(t, n, "t", 1)
	fill(dial(t, n), "t", 0, "kept")
	stopNode(t, n)

	fatal, told := gaveUp()
	n = tryStart(t, Options{DataDir: dir, FS: fs, Fatal: fatal})
	c := dial(t, n)
	wantValues(t, c.fetch(fetchRequest(12, "t", id, 0, 0)), "kept")
	fs.cold.Store(true)
	fs.failRead.Store(true)
	wantCode(t, c.fetch(fetchRequest(12, "t", id, 0, 0)).ErrorCode, wire.KafkaStorageError)
	if err := <-told; !errors.Is(err, syscall.EIO) {
		t.Errorf("the node gave up because of %v", err)
	}
	_ = n.Shutdown(testContext(t)) // it cannot be stopped cleanly
}

// After one failed sync, nothing in the directory is acknowledged any more. Waiting and later
// requests get an error. The node ends, because this is its only directory.
func TestAFailedFlushIsToldToAllWhoWait(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	fs := &faultyFS{FS: vfs.OS, word: "/t-"}
	fatal, told := gaveUp()
	n := tryStart(t, Options{DataDir: t.TempDir(), FS: fs, Fatal: fatal})
	id := createTopic(t, n, "t", 2)
	c := dial(t, n)
	fill(c, "t", 0, "good")
	fill(c, "t", 1, "good")

	gate := make(chan struct{})
	fs.gate.Store(&gate)
	fs.failSync.Store(true)
	var correlations []int32
	const waiting = 5
	for range waiting {
		correlations = append(correlations, c.send(produceRequest(9, -1, "t", id, 0, batchOf(t, record.None, "lost"))))
	}
	wait.For(t, "all appended", func() bool { return n.broker.table.Lookup("t", 0).Log().LogEnd() == 1+waiting })
	if got := n.broker.table.Lookup("t", 0).HighWatermark(); got != 1 {
		t.Fatalf("high watermark %d before the flush", got)
	}
	close(gate)
	for _, correlation := range correlations {
		resp := kmsg.NewPtrProduceResponse()
		c.receive(resp, 9, correlation)
		wantCode(t, resp.Topics[0].Partitions[0].ErrorCode, wire.KafkaStorageError)
	}
	fs.failSync.Store(false) // the next sync of a failed file succeeds, and means nothing
	for partition := range int32(2) {
		got := c.produce(produceRequest(9, -1, "t", id, partition, batchOf(t, record.None, "late")))
		wantCode(t, got.ErrorCode, wire.KafkaStorageError)
	}
	// Clients that speak older versions do not know the code: they are to look for another leader.
	wantCode(t, c.produce(produceRequest(4, -1, "t", id, 0, batchOf(t, record.None, "late"))).ErrorCode, wire.KafkaStorageError)
	wantCode(t, c.produce(produceRequest(3, -1, "t", id, 0, batchOf(t, record.None, "late"))).ErrorCode, wire.NotLeaderOrFollower)
	wantCode(t, c.fetch(fetchRequest(6, "t", id, 0, 0)).ErrorCode, wire.KafkaStorageError)
	wantCode(t, c.fetch(fetchRequest(5, "t", id, 0, 0)).ErrorCode, wire.NotLeaderOrFollower)
	if err := <-told; !strings.Contains(err.Error(), "injected: EIO") {
		t.Errorf("the node gave up: %v", err)
	}
	n.Kill() // a clean stop has nothing to flush to
}

// A flush may fail before the append that has requested it returns. The request still gets the
// error.
func TestAFlushThatFailsBeforeTheAppendReturns(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	fs := &faultyFS{FS: vfs.OS, word: "/t-"}
	fatal, _ := gaveUp()
	n := tryStart(t, Options{DataDir: t.TempDir(), FS: fs, Fatal: fatal})
	id := createTopic(t, n, "t", 1)
	c := dial(t, n)
	fill(c, "t", 0, "good")
	n.workers.Flush.Stop() // from now on a flush runs within the append
	fs.failSync.Store(true)
	got := c.produce(produceRequest(9, -1, "t", id, 0, batchOf(t, record.None, "lost")))
	wantCode(t, got.ErrorCode, wire.KafkaStorageError)
	n.Kill() // a clean stop has nothing to flush to
}

// A topic is deleted after its records were read and before its aborted transactions are looked up.
// The partition gets an error and no records, and the records of the other partitions stay in their
// places.
func TestTopicDeletedInTheMiddleOfAFetch(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	dir := t.TempDir()
	n := startNodeIn(t, dir)
	createTopic(t, n, "t", 1)
	createTopic(t, n, "u", 1)
	fill(dial(t, n), "t", 0, "of t")
	fill(dial(t, n), "u", 0, "of u")
	stopNode(t, n)
	fs := &faultyFS{FS: vfs.OS, word: "/t-"}
	n = tryStart(t, Options{DataDir: dir, FS: fs}) // what was written before the start is asked for
	c := dial(t, n)
	wantValues(t, c.fetch(fetchRequest(12, "t", wire.UUID{}, 0, 0)), "of t")
	wantValues(t, c.fetch(fetchRequest(12, "u", wire.UUID{}, 0, 0)), "of u")
	deleted := func() {
		deleteTopic(t, n, "t")
		n.workers.Files.Wait()
	}
	fs.asked.Store(&deleted)
	req := fetchRequest(12, "t", wire.UUID{}, 0, 0)
	req.IsolationLevel = 1
	req.Topics = append(req.Topics, topicWith("u", fetchPartition(0, 0)))
	resp := ask[*kmsg.FetchResponse](c, req)
	if fs.asked.Load() != nil {
		t.Fatal("nobody asked")
	}
	wantCode(t, resp.Topics[0].Partitions[0].ErrorCode, wire.UnknownTopicOrPartition)
	if got := len(resp.Topics[0].Partitions[0].RecordBatches); got > 0 {
		t.Errorf("%d bytes of records beside the error", got)
	}
	wantValues(t, resp.Topics[1].Partitions[0], "of u")
}

// On a full disk, produce is refused with a clear error and fetch continues. Produce works again
// when there is space.
func TestDiskFullRefusesAndRecovers(t *testing.T) {
	t.Parallel()
	for _, durability := range []string{"fsync", "os"} {
		t.Run(durability, func(t *testing.T) {
			fs := &faultyFS{FS: vfs.OS, word: "/t-"}
			n := tryStart(t, Options{DataDir: t.TempDir(), FS: fs})
			id := createTopic(t, n, "t", 1, "millrace.durability", durability)
			c := dial(t, n)
			fill(c, "t", 0, "before")
			fs.noSpace.Store(true)
			var refused bool
			acknowledged := []string{"before"}
			large := strings.Repeat("x", 300_000)
			for i := 0; i < 400 && !refused; i++ {
				v := fmt.Sprint(i, large)
				switch got := c.produce(produceRequest(9, -1, "t", id, 0, batchOf(t, record.None, v))); wire.Code(got.ErrorCode) {
				case wire.None:
					acknowledged = append(acknowledged, v)
				case wire.KafkaStorageError:
					refused = true
					if got.ErrorMessage == nil || !strings.Contains(*got.ErrorMessage, "full") {
						t.Errorf("message %v", got.ErrorMessage)
					}
				default:
					t.Fatalf("error %v", wire.Code(got.ErrorCode))
				}
			}
			if !refused {
				t.Fatal("a full disk took 120 MB")
			}
			wantValues(t, c.fetch(fetchRequest(12, "t", id, 0, 0)), acknowledged[:fits(acknowledged)]...)
			fs.noSpace.Store(false)
			got := c.produce(produceRequest(9, -1, "t", id, 0, batchOf(t, record.None, "after")))
			wantCode(t, got.ErrorCode, wire.None)
			if got.BaseOffset != int64(len(acknowledged)) {
				t.Errorf("base offset %d after %d acknowledged records", got.BaseOffset, len(acknowledged))
			}
			wantValues(t, c.fetch(fetchRequest(12, "t", id, 0, got.BaseOffset)), "after")
		})
	}
}

// fits returns the number of values that one fetch of 1 MiB returns whole.
func fits(values []string) int {
	size := 0
	for i, v := range values {
		if size += len(v) + 80; size > 1<<20 {
			return i
		}
	}
	return len(values)
}

// A consumer of damaged records gets an error that its client reports. After KAFKA_STORAGE_ERROR
// the client would retry for ever.
func TestFetchOfDamagedRecords(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	n := startNodeIn(t, dir)
	id := createTopic(t, n, "t", 1)
	c := dial(t, n)
	fill(c, "t", 0, "a", "b")
	f, err := os.OpenFile(filepath.Join(dir, "t-0", "00000000000000000000.log"), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(make([]byte, record.HeaderSize), 0); err != nil {
		t.Fatal(err)
	}
	for _, version := range []int16{4, 12, 17} {
		wantCode(t, c.fetch(fetchRequest(version, "t", id, 0, 0)).ErrorCode, wire.CorruptMessage)
	}
	at := kmsg.NewPtrListOffsetsRequest()
	at.Version = 7
	lt, lp := kmsg.NewListOffsetsRequestTopic(), kmsg.NewListOffsetsRequestTopicPartition()
	lp.Timestamp = 1
	lt.Topic, lt.Partitions = "t", append(lt.Partitions, lp)
	at.Topics = append(at.Topics, lt)
	wantCode(t, ask[*kmsg.ListOffsetsResponse](c, at).Topics[0].Partitions[0].ErrorCode, wire.CorruptMessage)
	fill(c, "t", 0, "c")
}

// A damaged partition without another replica refuses records, with an error that is not retriable
// and names the cause.
func TestProduceToADamagedPartition(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	for _, clean := range []bool{false, true} {
		dir := t.TempDir()
		n := startNodeIn(t, dir)
		id := createTopic(t, n, "t", 1)
		fill(dial(t, n), "t", 0, "a")
		if clean {
			stopNode(t, n)
		} else {
			n.Kill()
		}
		if err := os.Remove(filepath.Join(dir, "t-0", "00000000000000000000.log")); err != nil {
			t.Fatal(err)
		}
		n = startNodeIn(t, dir)
		got := dial(t, n).produce(produceRequest(9, -1, "t", id, 0, batchOf(t, record.None, "b")))
		wantCode(t, got.ErrorCode, wire.UnknownServerError)
		if got.ErrorMessage == nil || !strings.Contains(*got.ErrorMessage, "damaged") {
			t.Errorf("message %v", got.ErrorMessage)
		}
		wantCode(t, dial(t, n).fetch(fetchRequest(12, "t", id, 0, 0)).ErrorCode, wire.CorruptMessage)
		for api, told := range partitionAsTold(dial(t, n), "t", 0) {
			if told != "leader -1, offline [1], code 5" {
				t.Errorf("%s tells of the damaged partition: %s", api, told)
			}
		}
		var shown PartitionStats
		n.View().Topics(true, func(s *TopicStats) { shown = s.Partitions[0] })
		if shown.Leader != -1 || shown.Leaderless != 1 || shown.Unusable != 1 || shown.Led != 0 {
			t.Errorf("the metrics do not show the partition as offline: %+v", shown)
		}
		a := &adminNode{t: t, Node: n, addr: n.Addrs()["PLAINTEXT"]}
		req := kmsg.NewPtrDescribeLogDirsRequest()
		req.SetVersion(4)
		logs := askAdmin[*kmsg.DescribeLogDirsResponse](a, req)
		if lag := logs.Dirs[0].Topics[0].Partitions[0].OffsetLag; lag != -1 {
			t.Errorf("offset lag %d of a damaged partition, which millrace cluster health looks for", lag)
		}
	}
}

// The flush of a batch fails without taking the directory offline. When the producer repeats the
// batch, it is flushed again, without another append.
func TestRepeatedBatchIsFlushed(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	fs := &faultyFS{FS: vfs.OS, word: "/t-"}
	n := tryStart(t, Options{DataDir: t.TempDir(), FS: fs})
	id := createTopic(t, n, "t", 1)
	c := dial(t, n)
	fill(c, "t", 0, "first")
	var b record.Builder
	b.Reset(record.BuildOptions{Idempotent: true, ProducerID: 7})
	b.Add(time.Now().UnixMilli(), nil, []byte("repeated"))
	batch, _, err := b.Build(nil)
	if err != nil {
		t.Fatal(err)
	}
	fs.fullSync.Store(true)
	for range 2 {
		wantCode(t, c.produce(produceRequest(9, -1, "t", id, 0, batch)).ErrorCode, wire.KafkaStorageError)
	}
	n.Kill() // a clean stop cannot flush
}

// A batch that is not acknowledged in time gets REQUEST_TIMED_OUT. Its records stay in the log.
// Without followers the time is at least minDiskWait.
func TestProduceTimeout(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	fs := &faultyFS{FS: vfs.OS, word: "/t-"}
	n := tryStart(t, Options{DataDir: t.TempDir(), FS: fs})
	id := createTopic(t, n, "t", 1)
	c := dial(t, n)
	fill(c, "t", 0, "first")
	gate := make(chan struct{})
	fs.gate.Store(&gate)
	req := produceRequest(9, -1, "t", id, 0, batchOf(t, record.None, "late"))
	req.TimeoutMillis = 50
	begin := time.Now()
	got := c.produce(req)
	wantCode(t, got.ErrorCode, wire.RequestTimedOut)
	if d := time.Since(begin); d < minDiskWait*time.Millisecond {
		t.Errorf("timed out after %v", d)
	}
	fs.gate.Store(nil)
	close(gate)
	fill(c, "t", 0, "next")
	wantValues(t, c.fetch(fetchRequest(12, "t", id, 0, 0)), "first", "late", "next")
}

// One Kafka broker never lets a request time out, so some clients send a time-out of 0.
func TestAShortProduceTimeoutDoesNotCoverTheDisk(t *testing.T) {
	t.Parallel()
	n := tryStart(t, Options{DataDir: t.TempDir()})
	id := createTopic(t, n, "t", 1)
	c := dial(t, n)
	for i := range 150 {
		req := produceRequest(9, -1, "t", id, 0, batchOf(t, record.None, "record"))
		req.TimeoutMillis = []int32{0, 1, math.MinInt32}[i%3]
		wantCode(t, c.produce(req).ErrorCode, wire.None)
	}
}

func TestAShortProduceTimeoutCoversTheFollowers(t *testing.T) {
	t.Parallel()
	cluster := newThree(t).withoutDemotion()
	cluster.start(0, 1, 2)
	mustCreateCopies(t, cluster.nodes[0], newTopicRequest("t", 1, 3))
	topic := cluster.nodes[0].image().TopicByName("t")
	c := dial(t, cluster.nodes[topic.Partitions[0].Leader-1])
	wait.For(t, "a request that times out", func() bool {
		req := produceRequest(9, -1, "t", topic.ID, 0, batchOf(t, record.None, "record"))
		req.TimeoutMillis = 0
		return wire.Code(c.produce(req).ErrorCode) == wire.RequestTimedOut
	})
}

// Group commit: all batches that are appended during a flush share the next one.
func TestGroupCommit(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	fs := &faultyFS{FS: vfs.OS, word: "/t-"}
	n := tryStart(t, Options{DataDir: t.TempDir(), FS: fs})
	id := createTopic(t, n, "t", 1)
	first := dial(t, n)
	fill(first, "t", 0, "first")
	before := fs.syncs.Load()
	gate := make(chan struct{})
	fs.gate.Store(&gate)
	correlation := first.send(produceRequest(9, -1, "t", id, 0, batchOf(t, record.None, "x")))
	wait.For(t, "the flush", func() bool { return fs.heldSyncs.Load() == 1 })
	const others = 20
	clients := make([]*rawClient, others)
	correlations := make([]int32, others)
	for i := range clients {
		clients[i] = dial(t, n)
		correlations[i] = clients[i].send(produceRequest(9, -1, "t", id, 0, batchOf(t, record.None, "y")))
	}
	log := n.broker.table.Lookup("t", 0).Log()
	wait.For(t, "all appended", func() bool { return log.LogEnd() == 2+others })
	if held := fs.heldSyncs.Load(); held != 1 {
		t.Errorf("%d syncs of one partition at once", held)
	}
	fs.gate.Store(nil)
	close(gate)
	resp := kmsg.NewPtrProduceResponse()
	first.receive(resp, 9, correlation)
	for i, c := range clients {
		c.receive(resp, 9, correlations[i])
		wantCode(t, resp.Topics[0].Partitions[0].ErrorCode, wire.None)
	}
	if syncs := fs.syncs.Load() - before; syncs != 2 {
		t.Errorf("%d syncs for %d requests", syncs, others+1)
	}
}

// A `replicated` topic is flushed in the background within 50 ms. An `os` topic is not flushed for
// a few records.
func TestBackgroundFlushOfTheOtherModes(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	n := startNode(t)
	createTopic(t, n, "replicated", 1, "millrace.durability", "replicated")
	createTopic(t, n, "os", 1, "millrace.durability", "os")
	c := dial(t, n)
	fill(c, "os", 0, "a")
	fill(c, "replicated", 0, "a")
	wait.For(t, "the background flush", func() bool { return n.broker.table.Lookup("replicated", 0).Log().FlushedTo() == 1 })
	if got := n.broker.table.Lookup("os", 0).Log().FlushedTo(); got != 0 {
		t.Errorf("os: flushed to %d", got)
	}
}

// A worker reads pages that are not in memory before the kernel sends them. Records that were
// appended just now count as in memory.
func TestColdRangesAreWarmedOffTheLoop(t *testing.T) {
	t.Parallel()
	var clock atomic.Int64
	fs := &faultyFS{FS: vfs.OS, word: "/t-"}
	n := tryStart(t, Options{DataDir: t.TempDir(), FS: fs, skipped: clock.Load})
	id := createTopic(t, n, "t", 1, "millrace.durability", "os")
	c := dial(t, n)
	large := strings.Repeat("0123456789", 10_000)
	var want []string
	for i := range 8 {
		want = append(want, fmt.Sprint(i, large))
	}
	fill(c, "t", 0, want...)
	fs.cold.Store(true)
	fs.hideFd.Store(true)
	before := fs.reads.Load()
	wantValues(t, c.fetch(fetchRequest(12, "t", id, 0, 0)), want...)
	if got := fs.reads.Load() - before; got > 64<<10 { // the look-up may read a little
		t.Errorf("%d bytes were read of what was appended just now", got)
	}
	n.Tick()
	clock.Add(31_000)
	n.Tick()
	before = fs.reads.Load()
	wantValues(t, c.fetch(fetchRequest(12, "t", id, 0, 0)), want...)
	if got := fs.reads.Load() - before; got < int64(8*len(large)) {
		t.Errorf("%d bytes were warmed, of at least %d", got, 8*len(large))
	}
	// Look-ups by time go the same way.
	got := c.list(listRequest(7, "t", 0, 1))
	wantCode(t, got.ErrorCode, wire.None)
	if got.Offset != 0 {
		t.Errorf("the first record after the epoch is at %d", got.Offset)
	}
}

// The kernel is asked only once for each slice whether its pages are in memory. That takes 20 µs
// for each MiB.
func TestResidencyIsAskedOnce(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	dir := t.TempDir()
	n := startNodeIn(t, dir)
	id := createTopic(t, n, "t", 1, "millrace.durability", "os")
	fill(dial(t, n), "t", 0, "a", "b", "c")
	stopNode(t, n)
	fs := &faultyFS{FS: vfs.OS, word: ".log"}
	n = tryStart(t, Options{DataDir: dir, FS: fs})
	c := dial(t, n)
	wantValues(t, c.fetch(fetchRequest(12, "t", id, 0, 0)), "a", "b", "c") // opens the log
	before := fs.questions.Load()
	wantValues(t, c.fetch(fetchRequest(12, "t", id, 0, 1)), "b", "c")
	if got := fs.questions.Load() - before; got != 1 {
		t.Errorf("asked %d times", got)
	}
}
