package observe

import (
	"math"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/base/text"
)

// Trend says how the lag of a group develops. It is empty while that is unknown.
type Trend string

// The trends.
const (
	CaughtUp      Trend = "caught_up"      // there is no unread record
	KeepingUp     Trend = "keeping_up"     // the lag is that of the time between two commits
	CatchingUp    Trend = "catching_up"    // the lag shrinks
	Steady        Trend = "steady"         // the lag neither shrinks nor grows
	Stalled       Trend = "stalled"        // nothing is written, and the group commits nothing
	FallingBehind Trend = "falling_behind" // the lag grows
)

var bestToWorst = []Trend{CaughtUp, KeepingUp, "", CatchingUp, Steady, Stalled, FallingBehind}

// Worse returns a positive number if a is worse than b, and a negative one if it is better.
func Worse(a, b Trend) int { return slices.Index(bestToWorst, a) - slices.Index(bestToWorst, b) }

// commitInterval is the default of auto.commit.interval.ms. The committed offset of a healthy
// consumer is up to that much behind, and moves in steps of that size.
const commitInterval = 5 * time.Second

// Progress summarises the lag of a group.
type Progress struct {
	Lag int64         `json:"lag"`    // records; -1: unknown
	Age time.Duration `json:"age_ns"` // age of the oldest unread record; -1: unknown
	Flow
	Trend      Trend         `json:"trend"`
	CaughtUpIn time.Duration `json:"caught_up_in_ns"` // set for CatchingUp
}

// add adds the lag and the age of a part. A sum with an unknown part is unknown.
func (p *Progress) add(lag int64, age time.Duration) {
	if p.Lag < 0 || lag < 0 {
		p.Lag = -1
	} else {
		p.Lag += lag
	}
	if p.Age < 0 || age < 0 {
		p.Age = -1
	} else {
		p.Age = max(p.Age, age)
	}
}

// Progress returns the progress of a group in one topic.
func (t *GroupTopic) Progress() Progress {
	p := Progress{Flow: t.Recent}
	var skipped float64 // the lag of partitions in which only markers and aborted records remain
	for _, c := range t.Partitions {
		p.add(c.Lag, c.Age)
		if c.Age == 0 {
			skipped += float64(max(c.Lag, 0))
		}
	}
	unread := float64(p.Lag) - skipped
	// A timestamp in the future makes a record look young for ever. The records of a lag that is
	// really young were written during the measurement; the factor allows for its error.
	writtenLately := p.Over < 2*commitInterval || unread <= 2*p.In*p.Over.Seconds()
	young := (p.Age >= 0 && p.Age < 2*commitInterval && writtenLately) || unread <= p.In*commitInterval.Seconds()
	switch {
	case p.Lag == 0 || p.Age == 0:
		p.Trend = CaughtUp
	case p.Lag < 0 || p.Over == 0:
	case p.Out == 0 && (young || p.Over < commitInterval): // the next commit may not be due yet
	case p.Out == 0 && p.In == 0:
		p.Trend = Stalled
	case young && 2*p.Out >= p.In-skipped/p.Over.Seconds():
		p.Trend = KeepingUp
	default:
		p.Trend = Steady
		for _, f := range []Flow{t.Recent, t.Longer} {
			if gain := f.Out - f.In; math.Abs(gain) > f.noise() {
				p.Trend = FallingBehind
				if gain > 0 {
					p.Trend, p.CaughtUpIn = CatchingUp, time.Duration(min(unread/gain, 1e9)*float64(time.Second))
				}
				break
			}
		}
	}
	return p
}

// noise returns the error of the rates, because a commit may fall just outside the measurement.
func (f Flow) noise() float64 {
	return max(f.In, f.Out) * min(commitInterval.Seconds()/f.Over.Seconds(), 0.5)
}

// Progress returns the progress in all topics. The trend is that of the worst topic.
func (g *Group) Progress() Progress {
	if len(g.Topics) == 0 {
		return Progress{Lag: -1, Age: -1}
	}
	sum := g.Topics[0].Progress()
	for i := range g.Topics[1:] {
		p := g.Topics[1+i].Progress()
		sum.add(p.Lag, p.Age)
		sum.Flow = Flow{sum.In + p.In, sum.Out + p.Out, min(sum.Over, p.Over)}
		sum.CaughtUpIn = max(sum.CaughtUpIn, p.CaughtUpIn)
		if Worse(p.Trend, sum.Trend) > 0 {
			sum.Trend = p.Trend
		}
	}
	if sum.Trend != CatchingUp {
		sum.CaughtUpIn = 0
	}
	return sum
}

// Verdict returns the trend in words, or "" if it is unknown.
func (p Progress) Verdict() string {
	switch p.Trend {
	case CaughtUp:
		return "caught up"
	case KeepingUp:
		return "keeping up"
	case CatchingUp:
		return "caught up in " + text.Duration(max(p.CaughtUpIn, time.Second).Round(time.Second))
	case Steady:
		return "not catching up"
	case Stalled:
		return "not reading"
	case FallingBehind:
		return "falling behind"
	}
	return ""
}

// Sentence returns all that is known: "40 s behind; 4,000/s in, 20/s out; falling behind".
func (p Progress) Sentence() (s string) {
	add := func(part string) {
		if s != "" && part != "" {
			s += "; "
		}
		s += part
	}
	if p.Age > 0 {
		add(text.Duration(p.Age) + " behind")
	}
	if p.Over > 0 {
		add(text.PerSecond(p.In) + " in, " + text.PerSecond(p.Out) + " out")
	}
	add(p.Verdict())
	return s
}
