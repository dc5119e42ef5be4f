package bench

import (
	"context"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/bench/host"
	"github.com/millrace/millrace/internal/base/clock"
)

// watch measures the resource usage of the brokers and the generator in the window, and the delays
// of a thread that only sleeps.
type watch struct {
	run          *run
	brokers, own *host.Sampler
	hiccups      *host.Hiccups
	done         chan struct{} // closed after the window, when the fields below are set

	brokersUsed, ownUsed []host.Usage
	lateness             host.Lateness
	remoteUsed           []host.Usage // resource usage of the brokers with metrics
	remoteErrors         []string
}

// watch starts the measurement. The end of ctx ends the window early.
func (r *run) watch(ctx context.Context) *watch {
	w := &watch{
		run: r, brokers: host.StartSampler(r.pids(), 0), own: host.StartSampler([]int{os.Getpid()}, 0), hiccups: host.StartHiccups(),
		done: make(chan struct{}),
	}
	go func() {
		defer close(w.done)
		var remote sync.WaitGroup
		defer remote.Wait()
		wait := func(until time.Duration) { _ = clock.Sleep(ctx, until-r.clock.now()) }
		var mu sync.Mutex // guards the results of the scrapes
		for _, url := range r.setup.Target.Metrics {
			remote.Go(func() {
				u, err := r.scrapeWindow(ctx, url, wait)
				mu.Lock()
				defer mu.Unlock()
				if err != nil {
					w.remoteErrors = append(w.remoteErrors, "a broker was not measured: "+err.Error())
				} else {
					w.remoteUsed = append(w.remoteUsed, u)
				}
			})
		}
		wait(r.span.from)
		w.brokers.Mark()
		w.own.Mark()
		w.hiccups.Mark()
		wait(r.span.to)
		w.lateness = w.hiccups.Stop()
		w.brokersUsed, w.ownUsed = w.brokers.Stop(), w.own.Stop()
	}()
	return w
}

// scrapeWindow reads the metrics of a broker at both ends of the window.
func (r *run) scrapeWindow(ctx context.Context, url string, wait func(until time.Duration)) (host.Usage, error) {
	wait(r.span.from)
	first, err := host.Scrape(ctx, url)
	if err != nil {
		return host.Usage{}, err
	}
	wait(r.span.to)
	last, err := host.Scrape(ctx, url)
	if err != nil {
		return host.Usage{}, err
	}
	u, err := last.Since(first, r.span.to-r.span.from)
	u.Broker = r.setup.Target.Addresses[url]
	return u, err
}

func (r *run) pids() []int {
	if len(r.setup.Pids) > 0 {
		return r.setup.Pids
	}
	return r.setup.Target.Pids
}

// second adds the machine's figures to a second.
func (w *watch) second(s *Second) {
	zero, end := w.run.clock.zero, w.run.span.end(s.Second)
	from, to := zero.Add(end-time.Second), zero.Add(end)
	s.Hiccup = w.hiccups.Worst(from, to).Seconds() * 1000
	s.BrokerCPU, s.BrokerAnon = w.brokers.Between(from, to)
	s.OwnCPU, _ = w.own.Between(from, to)
}

// fill adds the machine's figures for the window to a result.
func (w *watch) fill(res *Result) {
	<-w.done
	for i := range w.brokersUsed {
		w.brokersUsed[i].Broker = w.run.setup.Target.Addresses[strconv.Itoa(w.brokersUsed[i].Pid)]
	}
	slices.SortFunc(w.remoteUsed, func(a, b host.Usage) int { return strings.Compare(a.Metrics, b.Metrics) })
	res.Brokers, res.Notes = slices.Concat(w.brokersUsed, w.remoteUsed), slices.Concat(res.Notes, w.remoteErrors)
	if len(w.ownUsed) > 0 {
		res.Own = w.ownUsed[0]
	}
	res.Machine = w.own.Machine()
	late := NewLatencies()
	late.histogram.Merge(w.lateness.Histogram)
	late.longest = w.lateness.Longest
	res.Hiccups = NewDistribution(late)
	res.Disturbed = host.Disturbed(res.Machine, append(w.ownUsed, w.brokersUsed...), w.lateness)
}
