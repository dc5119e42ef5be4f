package e2e

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
)

// call is a system call in the output of strace -y.
type call struct {
	name, args string
	result     int64
}

// file returns the path or socket of the call's first argument, or "".
func (c call) file() string {
	_, rest, ok := strings.Cut(c.args, "<")
	if !ok {
		return ""
	}
	file, _, _ := strings.Cut(rest, ">")
	return file
}

var (
	traceLine  = regexp.MustCompile(`^\d+ +(\w+)\((.*)\) += (-?\d+)`)
	unfinished = regexp.MustCompile(`^(\d+) +(\w+)\((.*) <unfinished \.\.\.>$`)
	resumed    = regexp.MustCompile(`^(\d+) +<\.\.\. (\w+) resumed>(.*)\) += (-?\d+)`)
)

// parseTrace parses the output of strace. It joins calls that were interrupted by a line of another
// thread.
func parseTrace(t *testing.T, name string) []call {
	t.Helper()
	f, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var calls []call
	pending := map[string]string{}
	for lines := bufio.NewScanner(f); lines.Scan(); {
		line := lines.Text()
		if m := unfinished.FindStringSubmatch(line); m != nil {
			pending[m[1]] = m[3]
		} else if m := resumed.FindStringSubmatch(line); m != nil {
			n, _ := strconv.ParseInt(m[4], 10, 64)
			calls = append(calls, call{m[2], pending[m[1]] + m[3], n})
		} else if m := traceLine.FindStringSubmatch(line); m != nil {
			n, _ := strconv.ParseInt(m[3], 10, 64)
			calls = append(calls, call{m[1], m[2], n})
		}
	}
	return calls
}

func needStrace(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("strace"); err != nil {
		t.Skip("strace is not installed: zero copy is not checked")
	}
}

// traced traces the broker with strace while f runs, and returns its system calls.
func traced(t *testing.T, b *broker, f func()) []call {
	t.Helper()
	out := filepath.Join(t.TempDir(), "trace")
	cmd := exec.Command("strace", "-f", "-y", "-s", "0", "-o", out, "-p", strconv.Itoa(b.Pid()))
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	stderr, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	attached := make(chan bool, 1)
	go func() {
		lines := bufio.NewScanner(stderr)
		for lines.Scan() {
			if strings.Contains(lines.Text(), "attached") {
				select {
				case attached <- true:
				default:
				}
			}
		}
		close(attached)
	}()
	if !<-attached {
		_ = cmd.Wait()
		t.Skip("strace may not attach to a process here: zero copy is not checked")
	}
	f()
	_ = cmd.Process.Signal(syscall.SIGINT)
	_ = cmd.Wait()
	return parseTrace(t, out)
}

func create(t *testing.T, b *broker, topic string, partitions int32, config map[string]string) {
	t.Helper()
	values := map[string]*string{}
	for k, v := range config {
		values[k] = &v
	}
	if _, err := kadm.NewClient(b.Client()).CreateTopic(bounded(t), partitions, 1, values, topic); err != nil {
		t.Fatal(err)
	}
}

// fill appends n records of the given size to partition 0.
func fill(t *testing.T, b *broker, topic string, n, size int, batch int32) {
	t.Helper()
	cl := b.Client(kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerBatchMaxBytes(batch), kgo.MaxBufferedBytes(32<<20))
	value := make([]byte, size)
	failed := make(chan error, 1)
	for range n {
		cl.Produce(t.Context(), &kgo.Record{Value: value}, func(_ *kgo.Record, err error) {
			if err != nil {
				select {
				case failed <- err:
				default:
				}
			}
		})
	}
	if err := cl.Flush(within(t, 2*time.Minute)); err != nil {
		t.Fatal(err)
	}
	select {
	case err := <-failed:
		t.Fatalf("produce: %v", err)
	default:
	}
	cl.Close()
}

// fetcher fetches from a partition with version 12, by topic name and without a session, like
// librdkafka.
type fetcher struct {
	t  *testing.T
	cl *kgo.Client
}

func (f fetcher) fetch(topic string, offset int64, minBytes, maxBytes int32, maxWait time.Duration) (*kmsg.FetchResponse, error) {
	req := kmsg.NewPtrFetchRequest()
	req.Version = 12
	req.SessionEpoch = -1
	req.MinBytes = minBytes
	req.MaxBytes = maxBytes
	req.MaxWaitMillis = int32(maxWait.Milliseconds())
	part := kmsg.NewFetchRequestTopicPartition()
	part.FetchOffset = offset
	part.PartitionMaxBytes = maxBytes
	part.CurrentLeaderEpoch = -1
	rt := kmsg.NewFetchRequestTopic()
	rt.Topic, rt.Partitions = topic, append(rt.Partitions, part)
	req.Topics = append(req.Topics, rt)
	resp, err := f.cl.Broker(1).Request(f.t.Context(), req)
	if err != nil {
		return nil, err
	}
	return resp.(*kmsg.FetchResponse), nil
}

// v12 limits Fetch to version 12, the last one that uses topic names.
func v12() kgo.Opt {
	v := kversion.Stable()
	v.SetMaxKeyVersion(int16(kmsg.Fetch), 12)
	return kgo.MaxVersions(v)
}

// A fetch of 1 MiB transfers its records only with sendfile. The process neither reads nor writes
// the bytes of the log.
func TestFetchMovesPayloadOnlyBySendfile(t *testing.T) {
	t.Parallel()
	needStrace(t)
	b := start(t, t.TempDir(), 0)
	create(t, b, "big", 1, nil)
	fill(t, b, "big", 4096, 1000, 900_000)
	f := fetcher{t, b.Client(v12())}
	// connects, opens the files and warms up
	if _, err := f.fetch("big", 0, 1, 1<<20, time.Second); err != nil {
		t.Fatal(err)
	}
	var got int
	calls := traced(t, b, func() {
		resp, err := f.fetch("big", 0, 1, 1<<20, time.Second)
		if err != nil {
			t.Fatal(err)
		}
		got = len(resp.Topics[0].Partitions[0].RecordBatches)
		// The response to an empty fetch proves that the trace contains all earlier calls.
		if _, err := f.fetch("big", 4096, 0, 1<<20, 0); err != nil {
			t.Fatal(err)
		}
	})
	if got < 900_000 {
		t.Fatalf("the fetch returned only %d bytes", got)
	}
	var sent, written int64
	for _, c := range calls {
		switch {
		case c.result <= 0:
		case c.name == "sendfile":
			sent += c.result
		case strings.HasPrefix(c.name, "send"), strings.HasPrefix(c.name, "write"):
			written += c.result
		case (strings.HasPrefix(c.name, "read") || strings.HasPrefix(c.name, "pread")) && strings.HasSuffix(c.file(), ".log"):
			t.Errorf("%s read %d bytes of %s", c.name, c.result, c.file())
		}
	}
	t.Logf("one fetch of %d bytes: system calls %v", got, byName(calls))
	if sent != int64(got) {
		t.Errorf("sendfile moved %d of %d bytes", sent, got)
	}
	if written > 4096 {
		t.Errorf("%d bytes went through memory, want no more than the reply's headers", written)
	}
}

// These calls wait, wake threads, transfer data for clients or belong to the Go runtime. None of
// them uses a file.
var network = map[string]bool{"epoll_pwait": true, "epoll_wait": true, "epoll_ctl": true, "read": true, "recvfrom": true, "sendmsg": true, "sendto": true, "writev": true,
	"getsockopt": true, // strace slows a loop down until it asks how long requests have waited in their sockets
	"write":      true, "futex": true, "nanosleep": true, "sched_yield": true, "getpid": true, "tgkill": true, "rt_sigreturn": true, "restart_syscall": true,
	"rt_sigprocmask": true, "clock_nanosleep": true, "timer_settime": true, "ioctl": true, "ppoll": true, "clone": true, "gettid": true, "sigaltstack": true,
	"clock_gettime": true, "epoll_create1": true, "eventfd2": true, "io_setup": true} // The last four belong to the solo thread.

// awaitFirstTick waits for the checkpoints that end the first periodic work of a new data directory.
// That work also creates the reserve and the journal, with about a hundred system calls.
func awaitFirstTick(t *testing.T, dir string) {
	t.Helper()
	for _, name := range []string{"recovery-point", "log-start", "replication"} {
		wait.ForNoError(t, "the first checkpoints", func() error {
			_, err := os.Stat(filepath.Join(dir, name+"-offset-checkpoint"))
			return err
		})
	}
}

// In os mode an append needs one pwrite, besides the calls that receive the request and send the
// response.
func TestAppendInOSModeIsOnePwrite(t *testing.T) {
	if !effort.Full() { // alone, the trace ends before the first periodic work
		t.Parallel()
	}
	needStrace(t)
	launched := time.Now()
	dir := t.TempDir()
	b := start(t, dir, 0)
	create(t, b, "quick", 1, map[string]string{"millrace.durability": "os"})
	fill(t, b, "quick", 1000, 1000, 100_000) // skips the first allocations, and causes no flush
	cl := b.Client(kgo.DefaultProduceTopic("quick"), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	one := func() {
		brokertest.Produce(t, cl, &kgo.Record{Value: make([]byte, 1000)})
	}
	one()
	if !effort.Full() {
		awaitFirstTick(t, dir)
	}
	const requests = 200
	calls := traced(t, b, func() {
		// the response to the last request proves that the trace contains all earlier calls
		for range requests + 1 {
			one()
		}
	})
	// The broker also does periodic work each second. A quiet machine ends the trace before the first
	// time, so no append may be disturbed. A call that belongs to the append would disturb them all.
	mayBeDisturbed := 20 * int(time.Since(launched)/time.Second)
	touched := map[string]int{}
	writes, replies := 0, 0
	disturbed := map[int]bool{} // by the number of the append
	for _, c := range calls {
		switch file := c.file(); {
		case (c.name == "pwrite64" || c.name == "pwritev") && strings.HasSuffix(file, ".log"):
			writes++
		case c.name == "mmap" && strings.Contains(c.args, "MAP_ANONYMOUS"): // memory of the runtime
		case !network[c.name] || (strings.HasPrefix(file, "/") && c.name != "epoll_ctl"):
			touched[c.name+" "+filepath.Base(file)]++
			disturbed[replies] = true
		}
		if c.result > 0 && (strings.HasPrefix(c.name, "send") || strings.HasPrefix(c.name, "write")) && strings.HasPrefix(c.file(), "socket:") {
			replies++
		}
	}
	if replies < requests {
		t.Fatalf("the trace shows only %d replies to %d requests", replies, requests)
	}
	if writes < requests || writes > requests+1 || len(disturbed) > mayBeDisturbed {
		t.Errorf("%d appends wrote %d times, and made other system calls on files: %v", requests+1, writes, touched)
	}
	t.Logf("%d requests, %d disturbed of %d allowed: system calls %v", requests, len(disturbed), mayBeDisturbed, byName(calls))
}

// Waiting fetches cost nothing. There is no polling and no timer, and no thread wakes up for them.
func TestIdleLongPollsWakeNothing(t *testing.T) {
	t.Parallel()
	needStrace(t)
	dir := t.TempDir()
	b := start(t, dir, 0)
	create(t, b, "quiet", 1, map[string]string{"millrace.durability": "os"}) // no journal is made in the background
	fill(t, b, "quiet", 1, 10, 1000)
	const polls = 100
	length := effort.Pick(time.Second, 3*time.Second)
	var parked sync.WaitGroup
	var written fetchCounter
	clients := make([]*kgo.Client, polls)
	for i := range clients {
		clients[i] = b.Client(v12(), kgo.WithHooks(&written))
		if _, err := (fetcher{t, clients[i]}).fetch("quiet", 0, 1, 1000, 0); err != nil {
			t.Fatal(err)
		}
	}
	awaitFirstTick(t, dir)
	baseline := traced(t, b, func() { <-time.After(length) })
	for _, cl := range clients {
		parked.Go(func() { _, _ = (fetcher{t, cl}).fetch("quiet", 1, 1, 1000, 10*time.Minute) })
	}
	wait.For(t, "the broker to read the requests", func() bool { return written.Load() == 2*polls && established(t, b.Port(), true) == 0 })
	waiting := traced(t, b, func() { <-time.After(length) })
	for _, cl := range clients {
		cl.Close()
	}
	parked.Wait()
	t.Logf("system calls in %v: idle %v, with %d parked fetches %v", length, byName(baseline), polls, byName(waiting))
	if idle, parked := wakes(baseline), wakes(waiting); parked > idle+polls/2 {
		t.Errorf("%d parked fetches cost %d system calls in %v, an idle broker %d", polls, parked, length, idle)
	}
}

// fetchCounter counts the fetch requests that clients have written.
type fetchCounter struct{ atomic.Int64 }

func (c *fetchCounter) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == int16(kmsg.Fetch) {
		c.Add(1)
	}
}

// wakes counts the calls of a broker that show activity. The Go runtime also sleeps periodically
// while anything in the process is active.
func wakes(calls []call) int {
	n := byName(calls)
	return len(calls) - n["nanosleep"] - n["futex"] - n["sched_yield"] - n["sched_getaffinity"] - n["getpid"] - n["tgkill"] - n["rt_sigreturn"]
}

func byName(calls []call) map[string]int {
	n := map[string]int{}
	for _, c := range calls {
		n[c.name]++
	}
	return n
}

// established returns the number of connections of the broker according to /proc/net/tcp,
// optionally only those with unread bytes.
func established(t *testing.T, port int, unread bool) (n int) {
	t.Helper()
	data := testfile.Read(t, "/proc/net/tcp")
	local := fmt.Sprintf("0100007F:%04X", port)
	for _, line := range strings.Split(data, "\n") {
		f := strings.Fields(line)
		if len(f) < 5 || f[1] != local || f[3] != "01" {
			continue
		}
		if _, rx, _ := strings.Cut(f[4], ":"); !unread || rx != "00000000" {
			n++
		}
	}
	return n
}

// logBytes returns the number of bytes that a trace read from log files below dir.
func logBytes(calls []call, dir string) (sum int64, byFile map[string]int64) {
	byFile = map[string]int64{}
	for _, c := range calls {
		if c.result > 0 && (strings.HasPrefix(c.name, "read") || strings.HasPrefix(c.name, "pread")) && strings.HasPrefix(c.file(), dir) {
			byFile[c.file()] += c.result
			if strings.HasSuffix(c.file(), ".log") {
				sum += c.result
			}
		}
	}
	return sum, byFile
}

// A start after a clean stop reads at most 64 KiB for each opened partition, and a look-up by
// timestamp reads at most 64 KiB of the log. The pages are removed from the cache first, so that
// reads through a mapping cause page faults. The log has 64 MB, and 1 GiB at the full level.
func TestBigLogIsOpenedAndSearchedWithoutReadingIt(t *testing.T) {
	t.Parallel()
	needStrace(t)
	records := effort.Pick[int64](4000, 66_000)
	dir := t.TempDir()
	b := start(t, dir, 0)
	create(t, b, "old", 1, map[string]string{"millrace.durability": "os", "segment.bytes": "1073741824"})
	fill(t, b, "old", int(records), 16_000, 900_000)
	middle := time.Now().UnixMilli() + 1
	// The bytes that are read depend on the sizes and timestamps of the last batches, so the speed of
	// the producer must not choose them.
	producer := b.Client(kgo.DefaultProduceTopic("old"), kgo.ManualFlushing(), kgo.ProducerBatchCompression(kgo.NoCompression()))
	for batch := range int64(250) {
		for range 4 {
			producer.Produce(t.Context(), &kgo.Record{Value: make([]byte, 1000), Timestamp: time.UnixMilli(middle + batch)}, nil)
		}
		if err := producer.Flush(bounded(t)); err != nil {
			t.Fatal(err)
		}
	}
	b.Stop()
	logs, _ := filepath.Glob(filepath.Join(dir, "old-0", "*.log"))
	for _, name := range logs {
		dropCache(t, name)
	}

	out := filepath.Join(t.TempDir(), "trace")
	b = startWith(t, []string{"strace", "-f", "-y", "-s", "0", "-o", out}, dir, 0)
	before := brokertest.MajorFaults(t, b.Pid())
	resp, err := kadm.NewClient(b.Client()).ListOffsetsAfterMilli(bounded(t), middle, "old")
	if err != nil {
		t.Fatal(err)
	}
	after := brokertest.MajorFaults(t, b.Pid())
	if o, ok := resp.Lookup("old", 0); !ok || o.Err != nil || o.Offset < records || o.Offset > records+500 {
		t.Fatalf("the look-up found %+v, want an offset at or just above %d", o, records)
	}
	if err := syscall.Kill(b.Pid(), syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	<-b.Exited
	read, byFile := logBytes(parseTrace(t, out), filepath.Join(dir, "old-0"))
	t.Logf("read of the partition: %v; %d major faults during the look-up", byFile, after-before)
	var all int64
	for _, n := range byFile {
		all += n
	}
	if read > 64<<10 || all > 128<<10 {
		t.Errorf("opening and one look-up by timestamp read %d bytes of log and %d in all, want <= 64 KiB and <= 128 KiB", read, all)
	}
	if after-before > 16 { // reads through a mapping appear as major faults
		t.Errorf("the look-up took %d major faults", after-before)
	}
}

// dropCache writes a file to the disk and removes it from the page cache.
func dropCache(t *testing.T, name string) {
	t.Helper()
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := f.Sync(); err != nil {
		t.Fatal(err)
	}
	const dontNeed = 4 // POSIX_FADV_DONTNEED
	if _, _, e := syscall.Syscall6(syscall.SYS_FADVISE64, f.Fd(), 0, 0, dontNeed, 0, 0); e != 0 {
		t.Fatal(e)
	}
}
