package report

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/host"
)

// figure is a number that may be unknown.
type figure struct {
	value float64
	known bool
}

func per(a, b float64) figure {
	if b <= 0 {
		return figure{}
	}
	return figure{a / b, true}
}

// use is the resource usage of all brokers in a run.
type use struct {
	cores figure // mean number of processors used
	user  figure // share of user time; the rest is kernel time
	// processor seconds per 10^9 acknowledged bytes, or per fetched bytes if none were acknowledged
	perGigabyte figure
	// processor microseconds per produce request, including the cost of fetches, or per fetch
	perRequest   figure
	perRecord    figure // processor microseconds
	anon, file   figure // bytes at the end
	peak         figure // highest anonymous memory, in bytes
	written      figure // bytes written to the block layer
	unit, verb   string // words for perRequest: request or fetch, acknowledged or fetched
	threads      []thread
	elapsed, cpu time.Duration
}

// thread holds the usage of all threads with the same name.
type thread struct {
	name  string
	cores float64
}

func usage(r *bench.Result) use {
	u := use{unit: "request", verb: "acknowledged", cpu: r.BrokerCPU()}
	each := func(n int64, unit float64) figure {
		v, ok := r.CPUPer(n)
		return figure{v * unit, ok}
	}
	threads := map[string]time.Duration{}
	var user time.Duration
	var anon, file, peak, written int64
	for _, b := range r.Brokers {
		u.elapsed = max(u.elapsed, b.Elapsed)
		user += b.User
		anon = anon + b.Anon
		file = file + b.File
		peak = peak + b.PeakAnon
		written += b.WrittenBytes
		for name, took := range b.Threads {
			threads[name] += took
		}
	}
	if u.elapsed == 0 {
		return u
	}
	records := r.Load.Records
	bytes := r.Load.Bytes
	requests := r.Load.Requests
	if records == 0 {
		records = r.Load.Fetched
		bytes = r.Load.FetchedBytes
		requests = r.Load.Fetches
		u.unit = "fetch"
		u.verb = "fetched"
	}
	u.cores = per(u.cpu.Seconds(), cmp.Or(r.Load.Elapsed, u.elapsed).Seconds()) // same formula as the metric cores
	u.user = per(user.Seconds(), u.cpu.Seconds())
	u.perGigabyte = each(bytes, 1e9)
	u.perRequest = each(requests, 1e6)
	u.perRecord = each(records, 1e6)
	u.anon = figure{float64(anon), true}
	u.file = figure{float64(file), true}
	u.peak = figure{float64(peak), true}
	u.written = figure{float64(written), true}
	for _, name := range slices.Sorted(maps.Keys(threads)) {
		u.threads = append(u.threads, thread{name, threads[name].Seconds() / u.elapsed.Seconds()})
	}
	slices.SortStableFunc(u.threads, func(a, b thread) int {
		switch {
		case a.cores > b.cores:
			return -1
		case a.cores < b.cores:
			return 1
		}
		return 0
	})
	return u
}

// ownCores returns the number of processors that the generator used.
func ownCores(own host.Usage) figure {
	return per((own.User + own.System).Seconds(), own.Elapsed.Seconds())
}

// rate returns a count of the window per second.
func rate(r *bench.Result, n int64) figure { return per(float64(n), r.Load.Elapsed.Seconds()) }

// held returns the achieved share of the requested rate.
func held(r *bench.Result) figure { return per(r.Load.Achieved, r.Load.Asked) }
