package broker

import (
	"math"
	"os"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/base/machine"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/metric"
	"github.com/millrace/millrace/internal/node/reporter"
	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

func TestThePageCacheBudgetFollowsTheMemory(t *testing.T) {
	for _, c := range []struct {
		setting     string
		limit, want int64
	}{
		{"", 0, machine.UsableMemory(0) / 4},
		{"", 256 << 20, 64 << 20},
		{"", 32 << 20, config.LeastPageCache},
		{"", 1 << 60, machine.UsableMemory(0) / 4},
		{"millrace.page.cache.bytes=20000000", 256 << 20, 20_000_000},
		{"millrace.page.cache.bytes=-1", 0, 0},
	} {
		settings, err := config.Text(c.setting)
		if err != nil {
			t.Fatal(err)
		}
		if got := newCache(settings, c.limit, 1000).Stats().Budget; got != c.want {
			t.Errorf("%q with a limit of %d: a budget of %d, want %d", c.setting, c.limit, got, c.want)
		}
	}
	if _, err := config.Text("millrace.page.cache.bytes=0"); err == nil || !strings.Contains(err.Error(), "-1 to switch") {
		t.Errorf("a budget of 0: %v", err)
	}
}

func TestTheWriteBuffersFitIntoTheMemoryWhateverTheBudget(t *testing.T) {
	const mib, unlimited = 1 << 20, math.MaxInt64
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	for _, c := range []struct{ budget, memory, heap, want int64 }{
		{2048 * mib, 128 * mib, unlimited, 16 * mib},
		{2048 * mib, 0, 768 * mib, 128 * mib},
		{2048 * mib, 32 * mib, unlimited, 8 * mib},
		{20 * mib, 1024 * mib, unlimited, 10 * mib},
		{1 << 60, 0, unlimited, machine.UsableMemory(0) / 8},
	} {
		debug.SetMemoryLimit(c.heap)
		if got := mostBuffers(c.budget, c.memory); got != c.want {
			t.Errorf("%+v: buffers of %d bytes", c, got)
		}
	}
}

func TestASettingPinsTheKindOfTheDisks(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	for _, kind := range []string{"fast", "limited"} {
		n := startNode(t, "millrace.disk.kind="+kind)
		disk := n.disks.Data[0].Disk()
		for range 1000 { // these commits would show the other kind
			if kind == "fast" {
				disk.Committed(1, int64(time.Second), true)
			} else {
				disk.Committed(1<<30, 1, true)
			}
		}
		if got := iosched.StateOf(disk).Limited; got != (kind == "limited") {
			t.Errorf("%s: limited is %v", kind, got)
		}
	}
}

func TestTheViewShowsTheBypassMode(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	n := startNode(t)
	for _, on := range []bool{true, false} {
		iosched.ForceBypass(n.disks.Data[0].Disk(), on)
		if got := n.View().Node().Directories[0].Bypassing; got != on {
			t.Errorf("the mode is %v, and the view has %v", on, got)
		}
	}
}

func TestTheViewAndTheReportShowTheLatencyAndTheOverloadOfADisk(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	n := startNode(t)
	disk := n.disks.Data[0].Disk()
	for range 1000 {
		disk.Committed(1, 1, true)
	}
	iosched.ForceBypass(disk, true)
	wait.For(t, "the first tick of the disk's clock", func() bool {
		disk.Committed(1, int64(time.Second), true)
		return iosched.OverloadOf(disk).Total > 0
	})
	if d := n.View().Node().Directories[0]; d.WriteLatency == 0 || d.Overloaded == 0 {
		t.Errorf("the view has a latency of %v, and an overload of %v", d.WriteLatency, d.Overloaded)
	}
	if d := reporter.NewLoad(&metric.Counts{}, n.disks.All).Disks[0]; d.WriteLatency == 0 || d.Overloaded == 0 {
		t.Errorf("the report has %+v", d)
	}
}

// Only batches that are acknowledged after their flush bypass the page cache. A consumer gets the
// same records from the buffers and, later, from the disk.
func TestWhichBatchesBypassThePageCache(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	dir, err := vfs.OS.OpenFile(t.TempDir(), os.O_RDONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	for _, c := range []struct {
		budget, durability string
		acks               int16
		direct             bool
	}{
		{"16777216", "fsync", -1, vfs.MixesDirect(dir)},
		{"16777216", "fsync", 1, false},
		{"16777216", "replicated", -1, false},
		{"-1", "fsync", -1, false},
	} {
		n := startNode(t, "millrace.page.cache.bytes="+c.budget, "millrace.durability="+c.durability)
		id, client := createTopic(t, n, "t", 1), dial(t, n)
		large := func(offset int64) string { return strings.Repeat(value(int(offset)), 20_000) }
		check := func(offset int64) {
			t.Helper()
			req := fetchRequest(12, "t", id, 0, offset)
			req.MinBytes, req.MaxWaitMillis = 1, 3_600_000 // with acks=1 the flush may still run
			if got, _ := valuesOf(t, client.fetch(req).RecordBatches); len(got) == 0 || got[0] != large(offset) {
				t.Fatalf("%+v: the record at offset %d differs", c, offset)
			}
		}
		const batches = 30  // each batch has 240 KB; the buffers have 4 MiB
		wasLimited := false // a slow or busy disk keeps all batches in the page cache
		for offset := range int64(batches) {
			wantCode(t, client.produce(produceRequest(9, c.acks, "t", id, 0, batchOf(t, record.None, large(offset)))).ErrorCode, wire.None)
			wasLimited = wasLimited || iosched.StateOf(n.disks.Data[0].Disk()).Limited
			check(offset)
		}
		if direct := n.disks.Cache.Stats().Direct; (direct > 0 && !c.direct) || (direct == 0 && c.direct && !wasLimited) {
			t.Errorf("%+v: %d bytes were written directly", c, direct)
		}
		for offset := int64(0); offset < batches; offset += 4 {
			check(offset)
		}
		stopNode(t, n)
	}
}
