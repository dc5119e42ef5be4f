// Package quota limits the rates of clients. A Bucket is the account of one quota. A Table finds the
// bucket of a client with Kafka's order of precedence.
//
// Time comes as an argument, in microseconds since any fixed point.
package quota

import (
	"math"
	"sync/atomic"
)

// Bucket is the account of one rate. A client may use the budget of the burst time at once. Beyond
// that it has to wait until its average is at the rate again. So a client that uses its quota
// steadily is never delayed, and one that exceeds it waits as long as in Kafka, which averages over
// the same time.
//
// The whole state is one number: the time at which everything that was used so far is paid.
type Bucket struct {
	paid  atomic.Int64
	rate  float64 // amount per second
	burst int64   // µs
}

// NewBucket returns a bucket with a rate per second. burst is in microseconds.
func NewBucket(rate float64, burst int64) *Bucket { return &Bucket{rate: rate, burst: burst} }

// Rate returns the limit per second.
func (b *Bucket) Rate() float64 { return b.rate }

// Burst returns the amount that may be used at once.
func (b *Bucket) Burst() float64 { return b.rate * float64(b.burst) / 1e6 }

// price returns the time in microseconds that pays for an amount.
func (b *Bucket) price(amount float64) int64 {
	p := amount / b.rate * 1e6
	if p > maxPrice {
		return maxPrice
	}
	return int64(math.Ceil(p))
}

// maxPrice bounds the wait after one request to a day.
const maxPrice = 24 * 3600 * 1e6

// Use charges an amount and returns the time in microseconds for which the client must wait now, or
// 0.
func (b *Bucket) Use(now int64, amount float64) (wait int64) {
	price := b.price(amount)
	for {
		old := b.paid.Load()
		next := min(max(old, now)+price, now+b.burst+maxPrice)
		if b.paid.CompareAndSwap(old, next) {
			return max(next-now-b.burst, 0)
		}
	}
}

// DelayFor returns the delay that Use would return for an amount, without charging it.
func (b *Bucket) DelayFor(now int64, amount float64) (wait int64) {
	return max(max(b.paid.Load(), now)+b.price(amount)-now-b.burst, 0)
}

// Spent reports whether more than the burst was used.
func (b *Bucket) Spent(now int64) bool { return b.paid.Load()-now > b.burst }

// Unused reports whether everything that was used is paid.
func (b *Bucket) Unused(now int64) bool { return b.paid.Load() <= now }
