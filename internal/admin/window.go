package admin

import (
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/metric"
	"github.com/millrace/millrace/internal/recorder"
)

// Kafka's quantiles, means and shares cover the last minutes. Here they cover the time since an
// earlier scrape: the last one that is at least windowIs old, otherwise the oldest one known.
// Before the first scrape that is the start of the process.
const (
	windowIs   = 5 * time.Minute
	windowStep = 15 * time.Second // time between two moments that are kept
)

// moment has the counters at one time.
type moment struct {
	at      time.Duration // time since the start of the process
	busy    []time.Duration
	took    map[string]*metric.Counts   // durations of requests by API
	phases  map[string]*recorder.Counts // durations of phases by API
	commits metric.Counts
	logEnd  int64
}

func momentOf(n *broker.NodeStats, apis []broker.APIStats) moment {
	m := moment{at: n.Uptime, busy: n.Busy, took: map[string]*metric.Counts{}, commits: n.Metadata.Commits, logEnd: n.Metadata.LogEnd}
	for i := range apis {
		m.took[apis[i].Name] = &apis[i].Took
	}
	return m
}

// window keeps moments, oldest first.
type window struct{ kept []moment }

// since returns the moment to count from, and keeps now if the last one is old enough.
func (w *window) since(now moment) moment {
	for len(w.kept) > 1 && now.at-w.kept[1].at >= windowIs {
		w.kept[0] = moment{} // the garbage collector may free the moment
		w.kept = w.kept[1:]
	}
	if len(w.kept) == 0 {
		// This is the start of the process. The records that the metadata log had then were not
		// appended since.
		w.kept = append(w.kept, moment{logEnd: now.logEnd})
	}
	if now.at-w.kept[len(w.kept)-1].at >= windowStep {
		w.kept = append(w.kept, now)
	}
	return w.kept[0]
}

// recent returns the counts of an API since the moment.
func (m *moment) recent(now *moment, api string) *metric.Counts {
	counts := now.took[api]
	if earlier := m.took[api]; earlier != nil {
		return counts.Since(earlier)
	}
	return counts
}

// idle returns the share of the time since the moment in which a loop had nothing to do.
func (m *moment) idle(now *moment, loop int) float64 {
	busy, took := now.busy[loop], now.at-m.at
	if m.busy != nil {
		busy -= m.busy[loop]
	}
	if took <= 0 {
		return 1
	}
	return min(max(1-float64(busy)/float64(took), 0), 1)
}
