package doctor

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/ops/problem"
)

// slowFsync is the latency from which a disk makes every produce request a slow one, by the default of
// millrace.slow.request.ms. A hard disk stays below it.
const slowFsync = 20 * time.Millisecond

// fsyncCheck rates the fsync latencies of some directories.
func fsyncCheck(name string, dirs []observe.DiskSync) Check {
	var found []string
	slow, unknown := false, false
	for _, d := range dirs {
		switch {
		case d.Error != "":
			found, unknown = append(found, "not measured in "+d.Path+": "+d.Error), true
		case d.Unfinished:
			found, slow = append(found, "more than "+text.Duration(d.Latency)+" in "+d.Path), true
		default:
			found, slow = append(found, text.Duration(d.Latency)+" in "+d.Path), slow || d.Latency >= slowFsync
		}
	}
	c := Check{Name: name, Status: OK, Found: strings.Join(found, ", ")}
	switch {
	case slow:
		c.Status = Warn
		c.Found += "; with the durability fsync, each produce request waits at least this long"
		c.Fix = "use a faster disk, or reduce its load; millrace top shows the load that the broker causes"
	case unknown:
		c.Status = Skip
	}
	return c
}

const brokerFsync = "broker fsync latency"

// brokerFsyncChecks lets each broker measure its log directories.
func brokerFsyncChecks(ctx context.Context, cl *client.Cluster) []Check {
	observer := cl.Observer()
	defer observer.Close()
	report, err := observer.Ask(ctx, observe.Query{Nodes: true, ProbeDisks: true})
	switch {
	case errors.Is(err, client.ErrNoReports):
		return []Check{{brokerFsync, Skip, "these brokers cannot measure it", onEachHost}}
	case err != nil:
		return []Check{{brokerFsync, Skip, problem.Explain(err).Message, ""}}
	}
	return fsyncChecksOf(report)
}

const onEachHost = "run millrace doctor --only host on the machine of each broker"

// fsyncChecksOf returns a check for each broker that has measured, and one for each reason why others
// have not.
func fsyncChecksOf(r *observe.Report) (checks []Check) {
	if r.Restricted {
		return []Check{{brokerFsync, Skip, "it needs the permission to describe the cluster", ""}}
	}
	var old []int32
	for _, n := range r.Nodes {
		if n.Fsyncs == nil {
			old = append(old, n.ID)
			continue
		}
		c := fsyncCheck(brokerFsync, n.Fsyncs)
		c.Found = fmt.Sprintf("broker %d: %s%s", n.ID, c.Found, typicalWrites(n.Load))
		checks = append(checks, c)
	}
	if old != nil {
		checks = append(checks, Check{brokerFsync, Skip, "broker " + text.Ranges(old) + ": it needs a release after 0.6.0 on all brokers", onEachHost})
	}
	for _, gap := range client.ReportGaps(r) {
		checks = append(checks, Check{brokerFsync, Skip, gap, ""})
	}
	return checks
}

// typicalWrites describes the latencies by which a broker chooses its write path. It returns "" for
// a broker that has not written yet, or whose release does not report them.
func typicalWrites(load *observe.Load) string {
	var found []string
	if load != nil {
		for _, d := range load.Disks {
			if d.WriteLatency > 0 {
				found = append(found, text.Duration(d.WriteLatency)+" in "+d.Directory)
			}
		}
	}
	if found == nil {
		return ""
	}
	return "; a typical write takes " + strings.Join(found, ", ")
}
