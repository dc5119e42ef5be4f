package observe

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/recorder"
)

// Times of the history of lags.
const (
	// SampleEvery is the time between two samples. Older samples are thinned out to one in
	// coarseStep.
	SampleEvery  = 5 * time.Second
	fineFor      = time.Minute
	coarseStep   = 30 * time.Second
	recentWindow = 30 * time.Second
	longerWindow = 5 * time.Minute
	// shortestWindow is the least time over which a rate is measured.
	shortestWindow = 900 * time.Millisecond
	// forgetAfter is the time after which a group that is no longer seen loses its history.
	forgetAfter = 10 * time.Minute
)

// Lags remembers how the lags of groups have developed. The zero value is ready. Any goroutine may
// use it. A busy group takes about 5 KB for each topic, and an idle one 200 bytes.
type Lags struct {
	mu     sync.Mutex
	series map[[2]string]*lagSeries // series by group and topic
	swept  time.Time                // when old series were last removed
}

type lagSeries struct {
	ends    []partitionEnds // ends of the partitions at the last update, by partition
	now     lagSample
	seen    time.Time
	samples []lagSample // samples, the oldest first
}

type partitionEnds struct {
	partition      int32
	committed, end int64
}

// lagSample has the records that were written and committed since the series began. Offsets would
// not do, because partitions come and go, and a reset moves the committed offsets back.
type lagSample struct {
	at           int64 // ns, on the clock of recorder.Now
	in, out, lag int64
}

// Update adds the state of groups, and sets their rates. The state was read between began and now.
// With a history above 0 it also sets their History for that time.
func (l *Lags) Update(groups []Group, began, now time.Time, history time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.series == nil {
		l.series = map[[2]string]*lagSeries{}
	}
	for _, g := range groups {
		for i := range g.Topics {
			t, key := &g.Topics[i], [2]string{g.Name, g.Topics[i].Topic}
			s := l.series[key]
			if s == nil {
				s = new(lagSeries)
				l.series[key] = s
			}
			if !began.Before(s.seen) { // otherwise the series may have a newer state
				s.update(t.Partitions, now)
			}
			t.Recent, t.Longer = s.flow(recentWindow), s.flow(longerWindow)
			if history > 0 {
				t.History = s.history(now, history)
			}
		}
	}
	if now.Sub(l.swept) >= SampleEvery { // an update of a few groups must not cost a visit of all
		l.swept = now
		maps.DeleteFunc(l.series, func(_ [2]string, s *lagSeries) bool { return now.Sub(s.seen) > forgetAfter })
	}
}

func (s *lagSeries) update(partitions []Committed, now time.Time) {
	s.seen = now
	if slices.ContainsFunc(partitions, func(p Committed) bool { return p.Lag < 0 }) {
		return // a leader has not responded
	}
	ends := make([]partitionEnds, 0, len(partitions))
	s.now.at, s.now.lag = recorder.At(now), 0
	for _, p := range partitions {
		is := partitionEnds{p.Partition, p.Offset, p.Offset + p.Lag}
		if i, ok := slices.BinarySearchFunc(s.ends, is, byPartition); ok {
			s.now.in += max(is.end-s.ends[i].end, 0)
			s.now.out += max(is.committed-s.ends[i].committed, 0)
		}
		s.now.lag += p.Lag
		ends = append(ends, is)
	}
	slices.SortFunc(ends, byPartition)
	s.ends = ends
	s.sample()
}

func byPartition(a, b partitionEnds) int { return cmp.Compare(a.partition, b.partition) }

// sample keeps the present state if a sample is due, and thins out the older ones.
func (s *lagSeries) sample() {
	n, now := len(s.samples), s.now
	unchanged := func(x lagSample) bool { return x.in == now.in && x.out == now.out && x.lag == now.lag }
	switch {
	case n > 0 && now.at-s.samples[n-1].at < int64(SampleEvery*9/10):
		return
	case n > 1 && unchanged(s.samples[n-1]) && unchanged(s.samples[n-2]):
		s.samples[n-1] = now
		return
	}
	s.samples = append(s.samples, now)
	kept := s.samples[:0]
	for i, x := range s.samples {
		last := i == len(s.samples)-1
		if !last && now.at-s.samples[i+1].at > int64(recorder.Remembered) {
			continue
		}
		if len(kept) == 0 || now.at-x.at <= int64(fineFor) || s.samples[i+1].at-kept[len(kept)-1].at > int64(coarseStep*11/10) {
			kept = append(kept, x)
		}
	}
	s.samples = kept
}

// flow returns the rates over a window, or over the whole series if that is shorter.
func (s *lagSeries) flow(window time.Duration) Flow {
	if len(s.samples) == 0 || s.now.at-s.samples[0].at < int64(shortestWindow) {
		return Flow{}
	}
	from := max(s.now.at-int64(window), s.samples[0].at)
	a, b := s.samples[0], s.now
	for _, x := range s.samples {
		if x.at > from {
			b = x
			break
		}
		a = x
	}
	share, over := float64(from-a.at)/float64(b.at-a.at), time.Duration(s.now.at-from)
	rate := func(before, after, now int64) float64 {
		return (float64(now-before) - share*float64(after-before)) / over.Seconds()
	}
	return Flow{rate(a.in, b.in, s.now.in), rate(a.out, b.out, s.now.out), over}
}

// history returns the lags of the given time. A sample before that time counts for its start.
func (s *lagSeries) history(now time.Time, length time.Duration) (points []LagPoint) {
	if len(s.samples) == 0 {
		return nil
	}
	all := s.samples
	if all[len(all)-1] != s.now {
		all = append(slices.Clip(all), s.now)
	}
	for _, x := range all {
		age := time.Duration(recorder.At(now) - x.at)
		if age >= length {
			points, age = points[:0], length
		}
		points = append(points, LagPoint{now.Add(-age).UnixMilli(), x.lag})
	}
	return points
}
