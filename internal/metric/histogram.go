// Package metric has a histogram of durations. Its writers take no lock and allocate nothing.
package metric

import (
	"math/bits"
	"sync/atomic"
)

// Buckets is the number of buckets of a Histogram. Bucket i counts durations from lower(i) up to
// lower(i+1), in whole microseconds. Each power of two has four buckets, so a quantile is wrong by
// at most an eighth.
//
//	bucket   0 1 2 3   4 5 6 7   8  10 12 14  ...  100             103
//	from us  0 1 2 3   4 5 6 7   8  10 12 14  ...  2^26            7 * 2^24, and all that is longer
const Buckets = 104

// Histogram counts durations. The zero value is ready. Any goroutine may write and read. Few
// writers are cheapest.
type Histogram struct {
	sum     atomic.Int64 // ns
	buckets [Buckets]atomic.Int64
}

// Observe counts one duration in nanoseconds. A negative one counts as 0.
func (h *Histogram) Observe(ns int64) {
	ns = max(ns, 0)
	h.sum.Add(ns)
	h.buckets[Bucket(ns)].Add(1)
}

// Bucket returns the bucket of a duration in nanoseconds, which must not be negative.
func Bucket(ns int64) int {
	us := uint64(ns) / 1000
	shift := max(bits.Len64(us)-3, 0)
	return min(shift<<2+int(us>>shift), Buckets-1)
}

// lower returns the shortest duration of a bucket in microseconds.
func lower(i int) int64 {
	if i < 4 {
		return int64(i)
	}
	return int64(i&3|4) << (i>>2 - 1)
}

// AddTo adds the content of the histogram to c. It may miss durations that are counted meanwhile.
func (h *Histogram) AddTo(c *Counts) {
	c.Sum += h.sum.Load()
	for i := range h.buckets {
		c.Buckets[i] += h.buckets[i].Load()
	}
}

// Counts is the content of histograms at one time.
type Counts struct {
	Sum     int64 // ns
	Buckets [Buckets]int64
}

// Observe counts one duration in nanoseconds, which must not be negative. The caller owns c.
func (c *Counts) Observe(ns int64) {
	c.Sum += ns
	c.Buckets[Bucket(ns)]++
}

// Add adds other counts.
func (c *Counts) Add(other *Counts) {
	c.Sum += other.Sum
	for i, n := range &other.Buckets {
		c.Buckets[i] += n
	}
}

// Count returns the number of durations.
func (c *Counts) Count() (n int64) {
	for _, m := range &c.Buckets {
		n += m
	}
	return n
}

// Since returns the difference to an earlier state.
func (c *Counts) Since(earlier *Counts) *Counts {
	d := *c
	d.Sum -= earlier.Sum
	for i := range d.Buckets {
		d.Buckets[i] -= earlier.Buckets[i]
	}
	return &d
}

// Quantile returns the duration in nanoseconds below which the share q lies, or 0 without any
// duration.
func (c *Counts) Quantile(q float64) int64 {
	total := c.Count()
	rank := q * float64(total)
	var below int64
	for i, n := range &c.Buckets {
		if n == 0 || float64(below+n) < rank {
			below += n
			continue
		}
		from, to := lower(i), lower(i+1)
		return from*1000 + int64(float64((to-from)*1000)*(rank-float64(below))/float64(n))
	}
	return 0
}

// Octaves calls f for each power of two from 16 us on that bounds a bucket. bound is in
// nanoseconds, below is the number of shorter durations.
func (c *Counts) Octaves(f func(bound, below int64)) {
	var below int64
	for i := 0; i < Buckets-4; i += 4 {
		for _, n := range c.Buckets[i : i+4] {
			below += n
		}
		if bound := lower(i + 4); bound >= 16 {
			f(bound*1000, below)
		}
	}
}
