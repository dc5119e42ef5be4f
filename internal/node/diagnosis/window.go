package diagnosis

import (
	"strings"
	"time"
)

// A push does not say which requests its means cover. So the broker's time is computed for each
// window that the client may have used, and the window with the longest mean counts. The rest of
// the client's latency, which is blamed on the network, is then too small rather than too large.

// window describes the times that the means of a push may cover.
type window struct {
	age               time.Duration // age of the end of the window
	shortest, longest time.Duration
}

// recent is the window for a client without a push.
var recent = window{shortest: time.Minute, longest: time.Minute}

func (p *Push) isJava() bool { return strings.HasPrefix(p.Software, "apache-kafka-java ") }

func (p *Push) window() window {
	if p.isJava() { // two complete samples of 30 s and the current one
		return window{p.Age, 60 * time.Second, 90 * time.Second}
	}
	// Other clients begin anew after each push. The first push comes after up to 1.5 intervals.
	return window{p.Age, p.Interval, p.Interval * 3 / 2}
}

// served has the requests of a client in a window.
type served struct {
	Step
	over time.Duration // the time from the first step with a request to the last one
	// paused is at least the time that the requests have waited in the kernel while the node did
	// not run. The broker does not see that time.
	paused time.Duration
}

func (s *served) mean(sum time.Duration) time.Duration { return sum / time.Duration(s.Count) }

// add adds the requests to another node.
func (s *served) add(other served) {
	s.Step.Add(other.Step)
	s.over, s.paused = s.over+other.over, s.paused+other.paused
}

// mostInFlight is the default of max.in.flight.requests.per.connection.
const mostInFlight = 5

// history has the steps of a client on one node.
type history struct {
	part  *Part
	role  Role
	steps []Step
}

// index returns the step that covers a moment.
func (h history) index(age time.Duration) int {
	if age <= h.part.StepAge {
		return 0
	}
	return 1 + int((age-h.part.StepAge-1)/h.part.StepLength)
}

// in returns the requests in a window. Count is 0 without any. A step at an edge of the window may
// belong to it or not, so both are tried.
func (h history) in(w window) (slowest served) {
	newest := h.index(w.age)
	least, most := h.index(w.age+w.shortest)-1, min(h.index(w.age+w.longest), len(h.steps)-1)
	for end := newest; end <= newest+1; end++ {
		var sum served
		firstUsed := 0
		for i := end; i <= most; i++ {
			if step := h.steps[i]; step.Count > 0 {
				if sum.Count == 0 {
					firstUsed = i
				}
				sum.Add(step)
				sum.over = time.Duration(i-firstUsed+1) * h.part.StepLength
			}
			if (i >= least || i == most) && sum.Count > 0 && (slowest.Count == 0 || sum.mean(sum.Total) > slowest.mean(slowest.Total)) {
				slowest = sum
			}
		}
	}
	for _, p := range h.part.Pauses {
		if slowest.Count == 0 || p.Age < w.age || p.Age-p.Length > w.age+w.longest {
			continue
		}
		delayed := 1.0 // a consumer has one fetch in flight
		if h.role == Producer {
			delayed = min(1+float64(slowest.Count)*p.Length.Seconds()/slowest.over.Seconds(), mostInFlight)
		}
		slowest.paused += time.Duration(delayed * float64(p.Length))
	}
	return slowest
}
