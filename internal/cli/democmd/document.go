//go:build linux && !386 && !arm

package democmd

import (
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"time"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/internal/cli"
)

// demoDocument is the JSON output of the demo.
type demoDocument struct {
	Schema     string        `json:"schema"`
	Version    string        `json:"version"`
	Input      string        `json:"input"`
	Files      int           `json:"files"`
	Durability string        `json:"durability"`
	FileSystem string        `json:"file_system"`
	Partitions int           `json:"partitions"`
	ReadyAfter time.Duration `json:"ready_after_ns"`
	Produced   *bench.Phase  `json:"produced"`
	Tiered     *tierCounts   `json:"tiered,omitempty"` // counts before the records were consumed
	Consumed   *bench.Phase  `json:"consumed"`
	Verified   bench.Verdict `json:"verified"`
	Latency    *bench.Result `json:"latency"` // result from a separate run, as in millrace bench run
	BrokerCPU  struct {
		User   time.Duration `json:"user_ns"`
		System time.Duration `json:"system_ns"`
	} `json:"broker_cpu"`
}

func (d *demoDocument) print(w io.Writer) error {
	var b strings.Builder
	row := func(name, format string, args ...any) {
		fmt.Fprintf(&b, "%-11s %s\n", name, fmt.Sprintf(format, args...))
	}
	phase := func(name string, p *bench.Phase) {
		row(name, "%s records, %.1f MB in %.1f s: %s records/s, %.1f MB/s (%s requests of %s records)",
			cli.Thousands(p.Records), float64(p.Bytes)/1e6, p.Elapsed.Seconds(),
			cli.Thousands(int64(p.RecordsPerSecond())), p.MegabytesPerSecond(), cli.Thousands(p.Requests), cli.Thousands(p.Records/max(p.Requests, 1)))
	}
	row("input", "%s, %s", d.Input, cli.Counted(d.Files, "file"))
	row("broker", "millrace %s, ready after %.0f ms, used %.1f s of CPU (%.1f user, %.1f system)", d.Version, d.ReadyAfter.Seconds()*1000,
		(d.BrokerCPU.User + d.BrokerCPU.System).Seconds(), d.BrokerCPU.User.Seconds(), d.BrokerCPU.System.Seconds())
	row("durability", "%s, on %s; acks=all, 1 replica, %s, no compression", d.Durability, d.FileSystem, cli.Counted(d.Partitions, "partition"))
	phase("produced", d.Produced)
	if d.Tiered != nil {
		row("tiered", "%s when the consumer began", d.Tiered)
	}
	phase("consumed", d.Consumed)
	if d.Verified.Intact() {
		row("verified", "all %s records were consumed once, in order and unchanged (%s of them for the latency)", cli.Thousands(d.Verified.Sent),
			cli.Thousands(d.Verified.Sent-d.Produced.Records))
	} else {
		row("verified", "NO: %s", d.Verified)
	}
	l := d.Latency
	b.WriteString("\n")
	row("latency", "in ms at %s records/s (%s achieved), %s bytes each, one in a batch, encoded in advance (mode raw), "+
		"from the scheduled time of each record; broker and clients share %s",
		cli.Thousands(int64(l.Load.Asked+0.5)), cli.Thousands(int64(l.Load.Achieved+0.5)), l.Spec.Size, cli.Counted(runtime.NumCPU(), "processor"))
	const indent = 12
	text := cli.Fit(b.String(), cli.TerminalWidth(os.Stdout), indent)
	b.Reset()
	fmt.Fprintf(&b, "%-24s%9s%9s%9s%9s%9s%10s\n", "", "p50", "p90", "p99", "p99.9", "max", "samples")
	for _, row := range []struct{ name, of string }{
		{"acknowledged (acks=all)", bench.LatencyProduce}, {"end to end", bench.LatencyEndToEnd}, {"generator delay", bench.LatencySlip},
	} {
		if h := l.Latency[row.of]; h != nil {
			fmt.Fprintf(&b, "%-24s%9.3f%9.3f%9.3f%9.3f%9.3f%10s\n", row.name, h.P50, h.P90, h.P99, h.P999, h.Max, cli.Thousands(h.Count))
		}
	}
	for _, why := range l.Invalid {
		row("invalid", "the load generator was the bottleneck: %s", why)
	}
	if len(l.Disturbed) > 0 {
		row("disturbed", "other load on the machine during the latency measurement: %s", strings.Join(l.Disturbed, "; "))
	}
	_, err := io.WriteString(w, text+cli.Fit(b.String(), cli.TerminalWidth(os.Stdout), indent))
	return err
}
