package recorder

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/metric"
)

// StepLength is the time of one Step. Steps begin at its multiples on the system's clock, so those
// of different nodes can be added up.
const StepLength = 10 * time.Second

// stepAPIs are the values of Step.API. The last one stands for all other APIs.
var stepAPIs = [...]string{"Produce", "Fetch", "Other"}

// Step has the histograms of the requests that one node has completed during StepLength.
type Step struct {
	Node int32  `json:"node"`
	At   int64  `json:"at"`  // start, in ms since 1970
	API  string `json:"api"` // Produce, Fetch or Other
	// Packed has the histogram of the latency, and then that of each phase. All numbers are
	// varints:
	//
	//	| sum | number of used buckets | bucket | count | bucket | count | ...
	Packed []byte `json:"packed"`
}

// stepCounts is an unpacked Step.
type stepCounts [1 + NumPhases]metric.Counts

func (c *stepCounts) pack() (b []byte) {
	for i := range c {
		var used uint64
		var buckets []byte
		for bucket, n := range &c[i].Buckets {
			if n > 0 {
				used, buckets = used+1, binary.AppendUvarint(append(buckets, byte(bucket)), uint64(n))
			}
		}
		b = append(binary.AppendUvarint(binary.AppendUvarint(b, uint64(c[i].Sum)), used), buckets...)
	}
	return slices.Clone(b) // without spare capacity
}

// add adds a packed step. It stops where the bytes are not valid.
func (c *stepCounts) add(packed []byte) {
	next := func() uint64 {
		n, size := binary.Uvarint(packed)
		if size <= 0 {
			packed = nil
			return 0
		}
		packed = packed[size:]
		return n
	}
	for i := range c {
		c[i].Sum += int64(next())
		for used := next(); used > 0 && len(packed) > 0; used-- {
			bucket := min(next(), metric.Buckets-1)
			c[i].Buckets[bucket] += int64(next())
		}
	}
}

// history has the steps of the last hour. A step without requests takes no memory.
type history struct {
	mu     sync.Mutex
	begun  int64                      // start of the current step
	before [len(stepAPIs)]*stepCounts // the counts at that time; nil: no request
	steps  []Step
}

// advance ends the current step if its time is over.
func (h *history) advance(r *Recorder, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	begun := now.Truncate(StepLength).UnixMilli()
	h.begun = cmp.Or(h.begun, begun)
	if begun == h.begun {
		return
	}
	var ended []Step
	ended, h.before = h.currentLocked(r)
	h.begun = begun
	// After the clock was set back, steps may lie in the future.
	h.steps = slices.DeleteFunc(append(h.steps, ended...), func(s Step) bool { return begun-s.At > Remembered.Milliseconds() || s.At > begun })
}

// currentLocked returns the steps that have not ended yet, and the counts since the start.
func (h *history) currentLocked(r *Recorder) (steps []Step, all [len(stepAPIs)]*stepCounts) {
	for api := range r.o.APIs {
		c := r.Counts(api)
		if c == nil {
			continue
		}
		i := slices.Index(stepAPIs[:], r.o.APIs[api].Name)
		if i < 0 {
			i = len(stepAPIs) - 1
		}
		if all[i] == nil {
			all[i] = new(stepCounts)
		}
		all[i][0].Add(&c.Latency)
		for p := range c.Phases {
			all[i][1+p].Add(&c.Phases[p])
		}
	}
	for i, c := range all {
		if c == nil {
			continue
		}
		step := *c
		if before := h.before[i]; before != nil {
			for j := range step {
				step[j] = *c[j].Since(&before[j])
			}
		}
		if step[0].Count() > 0 {
			steps = append(steps, Step{r.o.Node, h.begun, stepAPIs[i], step.pack()})
		}
	}
	return steps, all
}

// Steps returns the steps that have ended within the given time and the current ones, the oldest
// first.
func (r *Recorder) Steps(since time.Duration) []Step {
	h, now := &r.history, time.Now()
	h.advance(r, now)
	h.mu.Lock()
	defer h.mu.Unlock()
	current, _ := h.currentLocked(r)
	from := now.Add(-since - StepLength).UnixMilli()
	return append(slices.DeleteFunc(slices.Clone(h.steps), func(s Step) bool { return s.At < from }), current...)
}

// Quantiles summarises a histogram. A quantile is wrong by at most an eighth.
type Quantiles struct {
	Mean time.Duration `json:"mean_ns"`
	P50  time.Duration `json:"p50_ns"`
	P99  time.Duration `json:"p99_ns"`
	P999 time.Duration `json:"p999_ns"`
	Max  time.Duration `json:"max_ns"`
}

// QuantilesOf summarises c. All values are 0 if it counts no time.
func QuantilesOf(c *metric.Counts) Quantiles {
	n := c.Count()
	if n <= 0 || c.Sum == 0 {
		return Quantiles{}
	}
	at := func(q float64) time.Duration { return time.Duration(c.Quantile(q)) }
	return Quantiles{time.Duration(c.Sum / n), at(0.5), at(0.99), at(0.999), at(1)}
}

// Point summarises the requests of one or more steps.
type Point struct {
	At      time.Time            `json:"at"`
	Count   int64                `json:"count"`
	Latency Quantiles            `json:"latency"` // latency without a wait that the client has asked for
	Phases  [NumPhases]Quantiles `json:"phases"`
}

// Summary returns all steps of an API as one point.
func Summary(steps []Step, api string) (p Point) {
	var c stepCounts
	for _, s := range steps {
		if s.API != api {
			continue
		}
		c.add(s.Packed)
		if at := time.UnixMilli(s.At); p.At.IsZero() || at.Before(p.At) {
			p.At = at
		}
	}
	p.Count, p.Latency = c[0].Count(), QuantilesOf(&c[0])
	for phase := range p.Phases {
		p.Phases[phase] = QuantilesOf(&c[1+phase])
	}
	return p
}

// Series returns a point for each time at which a node has steps of an API, the oldest first.
func Series(steps []Step, api string) (points []Point) {
	byTime := map[int64][]Step{}
	for _, s := range steps {
		if s.API == api {
			byTime[s.At] = append(byTime[s.At], s)
		}
	}
	for _, at := range slices.Sorted(maps.Keys(byTime)) {
		points = append(points, Summary(byTime[at], api))
	}
	return points
}
