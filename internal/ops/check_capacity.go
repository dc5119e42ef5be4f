package ops

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/capacity"
)

// OfCapacity is the name of the check of the limits that fill up over time.
const OfCapacity = "limits"

// checkCapacity warns of each limit that is nearly reached on a broker, or would be after the
// failure of another broker. The findings are weak, because a restart may be their remedy.
func checkCapacity(s *Snapshot) Result {
	r := Result{Check: OfCapacity}
	for _, limit := range capacity.Table {
		loads := slices.DeleteFunc(s.loadsOf(limit), func(l load) bool { return l.percent(l.inherited) < capacity.WarnPercent })
		if len(loads) > 0 {
			r.add(nearlyFull(limit, loads))
		}
	}
	return r
}

// load is the use of a limit on a broker.
type load struct {
	capacity.Use
	broker int32
	// inherited is the most that the failure of one other broker would add, and failed is that broker.
	inherited int64
	failed    int32
}

func (l *load) percent(more int64) int64 { return 100 * (l.Used + more) / max(l.Capacity, 1) }

// loadsOf returns the load of each broker that reports the limit.
func (s *Snapshot) loadsOf(limit *capacity.Limit) (loads []load) {
	for _, n := range s.Reported {
		if at := slices.IndexFunc(n.Limits, func(u capacity.Use) bool { return u.Name == limit.Name }); at >= 0 {
			loads = append(loads, load{Use: n.Limits[at], broker: n.ID})
		}
	}
	for i := range loads {
		l := &loads[i]
		for _, other := range loads {
			if amount := other.Failover[l.broker]; amount > l.inherited {
				l.inherited, l.failed = amount, other.broker
			}
		}
	}
	return loads
}

// nearlyFull describes the broker that is fullest now if that alone deserves a warning, and otherwise
// the one that a failure would fill most.
func nearlyFull(limit *capacity.Limit, loads []load) Finding {
	l := slices.MaxFunc(loads, func(a, b load) int { return int(a.percent(0) - b.percent(0)) })
	if l.percent(0) < capacity.WarnPercent {
		l = slices.MaxFunc(loads, func(a, b load) int { return int(a.percent(a.inherited) - b.percent(b.inherited)) })
	}
	f := Finding{Severity: Weak, Remedy: limit.Remedy, remedyInNote: true}
	f.Headline = fmt.Sprintf("%s use %d %% of their limit on broker %d", limit.Subject, l.percent(0), l.broker)
	f.Text = fmt.Sprintf("%s (%s of %s)", f.Headline, limit.Amount(l.Used), limit.Amount(l.Capacity))
	if l.percent(l.inherited) > l.percent(0) {
		failure := fmt.Sprintf(", and would use %d %% if broker %d failed", l.percent(l.inherited), l.failed)
		f.Headline += failure
		f.Text += failure
	}
	f.Text += "; at the limit " + limit.Effect
	return f
}
