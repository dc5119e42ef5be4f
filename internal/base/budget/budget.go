// Package budget counts the memory that several owners take from one shared limit. An owner is
// active, or it is a standby copy whose bytes do not count for the limit.
//
// New entries are refused at the limit. Existing entries have a reserve of a quarter above it, so
// that their clients continue when others have filled the memory. Only bytes that were charged
// above the limit use up the reserve. The bytes of a standby copy that becomes active do not, so a
// failover leaves the reserve available even if it raises the usage far above the limit.
package budget

import "sync/atomic"

// Usage has the bytes of all accounts that share a limit.
type Usage struct {
	Active, Standby atomic.Int64

	borrowed atomic.Int64 // the used part of the reserve
}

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
	total := a.counter.Add(int64(bytes))
	if a.limit == nil || a.counter != &a.usage.Active {
		return
	}
	excess := total - int64(*a.limit)
	for {
		was := a.usage.borrowed.Load()
		is := max(min(was+int64(bytes), excess), 0)
		if is == was || a.usage.borrowed.CompareAndSwap(was, is) {
			return
		}
	}
}

// Release gives all bytes of the account back.
func (a *Account) Release() { a.Charge(-a.bytes) }

// FitsNew reports whether a new entry of this size fits into the limit.
func (a *Account) FitsNew(bytes int) bool { return int(a.usage.Active.Load())+bytes <= *a.limit }

// FitsAddition reports whether an existing entry may get a new part, as a group gets a member. New
// parts leave a fifth of the reserve for the growth of the existing ones.
func (a *Account) FitsAddition(bytes int) bool { return a.fitsReserve(bytes, *a.limit/5) }

// FitsGrowth reports whether an existing entry or part may grow.
func (a *Account) FitsGrowth(bytes int) bool { return a.fitsReserve(bytes, *a.limit/4) }

func (a *Account) fitsReserve(bytes, reserve int) bool {
	return bytes <= 0 || a.FitsNew(bytes-reserve) || int(a.usage.borrowed.Load())+bytes <= reserve
}
