package bench

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"
)

const largestBurst = 1_000_000

// arrivals is a distribution of the times at which records are due. It is immutable. Each producer
// derives its own schedule from it.
type arrivals struct {
	poisson bool
	burst   int64     // records due at the same time; 1: evenly spaced
	trace   []float64 // seconds since the start, ascending; the trace repeats from its last value
}

// parseArrivals reads constant, poisson, bursty:N or trace:PATH. A trace file holds one time a
// line, in seconds since the start.
func parseArrivals(text string) (*arrivals, error) {
	kind, rest, more := strings.Cut(text, ":")
	switch {
	case text == "constant":
		return &arrivals{burst: 1}, nil
	case text == "poisson":
		return &arrivals{poisson: true}, nil
	case kind == "bursty":
		n, err := strconv.ParseInt(rest, 10, 64)
		if err != nil || n < 1 || n > largestBurst {
			return nil, fmt.Errorf("arrivals %q: a burst has between 1 and %d records; for example bursty:100", text, largestBurst)
		}
		return &arrivals{burst: n}, nil
	case kind == "trace" && more:
		return readTrace(rest)
	}
	return nil, fmt.Errorf("arrivals %q: want constant, poisson, bursty:N or trace:PATH", text)
}

func readTrace(path string) (*arrivals, error) {
	seconds, err := readNumbers("trace", path)
	if err != nil {
		return nil, err
	}
	last := 0.0
	for i, s := range seconds {
		if !(s >= last && s <= 1e6) {
			return nil, fmt.Errorf("trace file %s, number %d: %v must be between the previous number, %v, and 1000000 seconds; "+
				"sort the file and use the times since its start", path, i+1, s, last)
		}
		last = s
	}
	if last == 0 {
		return nil, fmt.Errorf("trace file %s: the last number is %v and must be above 0, because the trace is repeated from there", path, last)
	}
	return &arrivals{trace: seconds}, nil
}

// Rate returns the natural rate of a trace in records per second, and 0 for other arrivals. A trace
// at another rate is stretched.
func (a *arrivals) Rate() float64 {
	if a.trace == nil {
		return 0
	}
	return float64(len(a.trace)) / a.trace[len(a.trace)-1]
}

// schedule yields the times at which the batches of one producer are due. One goroutine uses it.
type schedule struct {
	arrivals *arrivals
	every    float64 // mean time in seconds between two batches, over all producers
	// The batches of all producers are numbered. This producer sends first, first+producers and so
	// on.
	first, producers int64
	batch            int64
	stretch          float64 // factor for the times of a trace
	done             int64   // batches of this producer so far
	clock            float64 // time of the Poisson process in seconds
	random           *rand.Rand
}

// Schedule returns the schedule of one producer. The rate is that of all producers together, in
// records per second. The records of a batch are due together. The producers take turns with the
// batches, which spreads a constant rate evenly and gives each producer a part of every burst.
func (a *arrivals) Schedule(rate float64, producer, producers, batch int, r *rand.Rand) *schedule {
	s := &schedule{arrivals: a, every: float64(batch) / rate, first: int64(producer), producers: int64(producers), batch: int64(batch), random: r}
	if a.trace != nil {
		s.stretch = a.Rate() / rate
	}
	return s
}

// Next returns the time since the start at which the next batch is due. Times never decrease.
func (s *schedule) Next() time.Duration {
	number := s.first + s.done*s.producers
	s.done++
	switch a := s.arrivals; {
	case a.poisson: // the sum of independent Poisson processes is a Poisson process
		s.clock += s.random.ExpFloat64() * s.every * float64(s.producers)
		return seconds(s.clock)
	case a.trace != nil:
		record := number * s.batch
		n := int64(len(a.trace))
		return seconds((float64(record/n)*a.trace[n-1] + a.trace[record%n]) * s.stretch)
	default:
		burst := max(1, a.burst/s.batch) // a burst consists of whole batches
		return seconds(float64(number-number%burst) * s.every)
	}
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }
