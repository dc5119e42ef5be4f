package reporter

import (
	"context"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/sleep"
	"github.com/millrace/millrace/internal/metric"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/storage/syncprobe"
)

// NewLoad returns the counters of this process and of the disks of its log directories.
func NewLoad(flushes *metric.Counts, dirs engine.Dirs) *observe.Load {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // the arguments are valid
	l := &observe.Load{CPU: time.Duration(usage.Utime.Nano() + usage.Stime.Nano()), Cores: sleep.Cores(), Flushes: *flushes}
	for _, dir := range dirs {
		d := observe.DiskCounts{Directory: dir.Path(), Busy: time.Duration(dir.Disk().BusyNs())}
		d.Syncs, d.Syncing = dir.Syncs()
		d.WriteLatency = iosched.TypicalLatencyOf(dir.Disk())
		d.Overloaded = iosched.OverloadOf(dir.Disk()).Lately
		work, _ := dir.Disk().Stats()
		for _, class := range work {
			d.Requests += class.Requests
			d.Bytes += class.Bytes
		}
		l.Disks = append(l.Disks, d)
	}
	return l
}

// probeLasts is the time for which the result of a probe answers further queries. Together with the one
// probe for each directory, it limits the writes that clients can cause.
const probeLasts = time.Second

// syncProbes has the last probe of each log directory.
type syncProbes struct {
	mu     sync.Mutex
	byPath map[string]*syncprobe.Probe
}

// probeDisks measures the fsync latency of all log directories at the same time.
func (p *Reporter) probeDisks(ctx context.Context) (results []observe.DiskSync) {
	var probes []*syncprobe.Probe
	p.probes.mu.Lock()
	for _, dir := range p.o.Dirs {
		probe := p.probes.byPath[dir.Path()]
		if probe == nil || probe.OlderThan(probeLasts) {
			probe = syncprobe.New(p.o.FS, dir.Path())
			p.probes.byPath[dir.Path()] = probe
			p.Go(func(context.Context) { probe.Run() })
		}
		probes = append(probes, probe)
	}
	p.probes.mu.Unlock()
	for _, r := range syncprobe.Wait(ctx, probes) {
		if absolute, err := filepath.Abs(r.Path); err == nil { // the reader does not know the working directory
			r.Path = absolute
		}
		results = append(results, r)
	}
	return results
}
