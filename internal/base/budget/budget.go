// Package budget counts the memory that several owners take from one shared limit. An owner is
// active, or it is a standby copy whose bytes do not count for the limit.
package budget

import "sync/atomic"

// Usage has the bytes of all accounts that share a limit.
type Usage struct{ Active, Standby atomic.Int64 }

// Account is the part of one owner in a Usage. One goroutine at a time may use it.
type Account struct {
	usage   *Usage
	limit   *int
	counter *atomic.Int64 // the counter of usage that includes bytes
	bytes   int
}

// NewAccount returns an empty account on standby.
func NewAccount(usage *Usage, limit *int) Account {
	return Account{usage: usage, limit: limit, counter: &usage.Standby}
}

// Activate makes the bytes of the account count for the limit.
func (a *Account) Activate() {
	a.counter.Add(int64(-a.bytes))
	a.counter = &a.usage.Active
	a.counter.Add(int64(a.bytes))
}

// Bytes returns the sum of all charges.
func (a *Account) Bytes() int { return a.bytes }

// Charge counts bytes that are taken, or released if bytes is negative.
func (a *Account) Charge(bytes int) {
	a.bytes += bytes
	a.counter.Add(int64(bytes))
}

// Release gives all bytes of the account back.
func (a *Account) Release() { a.Charge(-a.bytes) }

// FitsNew reports whether a new entry of this size fits into the limit.
func (a *Account) FitsNew(bytes int) bool { return int(a.usage.Active.Load())+bytes <= *a.limit }

// FitsGrowth reports whether an existing entry may grow. It may use a quarter more than the limit,
// so that existing clients continue when others have filled the memory.
func (a *Account) FitsGrowth(bytes int) bool { return bytes <= 0 || a.FitsNew(bytes-*a.limit/4) }
