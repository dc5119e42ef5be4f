//go:build linux

package main

import (
	"time"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/internal/summary"
	"github.com/millrace/millrace/bench/trial"
)

// figure is a row with the way from a result to its value. The label of the row is appended to that
// of the workload.
type figure struct {
	summary.Row
	of func(*bench.Result) float64
	// limited reports whether the generator was the limit of this figure. It may be nil.
	limited func(*bench.Result) bool
}

// withID sets the id by which other documents find the row.
func (f figure) withID(id string) figure {
	f.ID = id
	return f
}

// identified puts the name of a step in front of the ids of its figures.
func identified(step string, figures []figure) (all []figure) {
	for _, f := range figures {
		if f.ID != "" {
			f.ID = step + "-" + f.ID
		}
		all = append(all, f)
	}
	return all
}

// metric returns the figure of one of trial's metrics.
func metric(name, label string) figure {
	m, err := trial.MetricNamed(name)
	if err != nil {
		panic(err)
	}
	f := figure{Row: summary.Row{Label: label, Unit: m.Unit, Higher: m.Higher}, of: func(r *bench.Result) float64 {
		v, _ := m.Rough(r)
		return v
	}}
	if m.Higher {
		f.limited = generatorBusy
	}
	return f
}

func generatorBusy(r *bench.Result) bool { return r.Busy > 0.95 }

// generatorBehind reports whether the generator sent half of the records over 1 ms late. A pause of
// the machine delays fewer records.
func generatorBehind(r *bench.Result) bool {
	slip := r.Latency[bench.LatencySlip]
	return generatorBusy(r) || (slip != nil && slip.P50 > 1)
}

// queueMedian is the median in ms from which the times of a run are those of a queue. A broker that
// is 1 % too slow for the rate reaches it in a run of 15 s.
const queueMedian = 75

// brokerBehind reports whether the broker did not keep up with the rate. Result.Saturated does not
// serve here, because one pause at the end of a short run sets it, and the Java clients lack it.
func brokerBehind(r *bench.Result) bool {
	return r.Spec.Rate > 0 && r.Spec.Backlog == 0 && median.of(r) > queueMedian
}

// latency returns a percentile of the time from produce to consume. A run in which the broker fell
// behind has it too, because leaving that run out would favour the broker.
func latency(label string, of func(*bench.Distribution) float64) figure {
	return figure{summary.Row{ID: label, Label: label, Unit: "ms", Latency: true}, func(r *bench.Result) float64 {
		if d := r.Latency[bench.LatencyEndToEnd]; d != nil {
			return of(d)
		}
		return 0
	}, generatorBehind}
}

// compilerCPU returns the time of the JIT compiler of the brokers. No figure includes it, because a
// broker that has run for hours does not compile.
func compilerCPU(r *bench.Result) time.Duration {
	share, _ := r.Compiling()
	return time.Duration(share * float64(r.BrokerCPU()))
}

func brokerCPU(r *bench.Result) time.Duration { return r.BrokerCPU() - compilerCPU(r) }

// machineCPU includes the generator, the threads of the kernel and the interrupts. The time that
// is stolen from an idle CPU also counts as idle, so the known threads are the lower limit.
func machineCPU(r *bench.Result) time.Duration {
	return max(r.Machine.Busy(), r.BrokerCPU()+r.Own.CPU()+r.Machine.Kernel) - compilerCPU(r)
}

// cpuPer returns a CPU time divided by an amount of work.
func cpuPer(label, unit string, cpu func(*bench.Result) time.Duration, work func(*bench.Load) float64) figure {
	return figure{Row: summary.Row{Label: label, Unit: unit}, of: func(r *bench.Result) float64 {
		if work(&r.Load) == 0 {
			return 0
		}
		return cpu(r).Seconds() / work(&r.Load)
	}}
}

func gigabytes(l *bench.Load) float64 { return float64(l.Bytes) / 1e9 }

var (
	median       = latency("median", func(d *bench.Distribution) float64 { return d.P50 })
	p99          = latency("p99", func(d *bench.Distribution) float64 { return d.P99 })
	p999         = latency("p99.9", func(d *bench.Distribution) float64 { return d.P999 })
	rate         = metric("throughput", "throughput").withID("throughput")
	catchUp      = metric("caught_up", "time to catch up")
	cpuPerGB     = cpuPer("CPU per GB", "s", brokerCPU, gigabytes).withID("cpu")
	machinePerGB = cpuPer("machine's CPU per GB", "s", machineCPU, gigabytes)
	cpuPerRecord = cpuPer("CPU per record", "us", brokerCPU, func(l *bench.Load) float64 { return float64(l.Records) / 1e6 })
)
