package kerberos

import (
	"crypto/sha256"
	"maps"
	"sync"
	"time"
)

// A ReplayCache remembers the authenticators that a node has accepted, for as long as their time
// would let them pass again. The zero value is ready, and any goroutine may use it.
//
// An authenticator is known by the hash of its ciphertext, which begins with random bytes. So two
// honest logins of one principal in the same microsecond differ.
//
// A full cache forgets the principal with the most entries. It keeps the time of its newest
// authenticator, and refuses all that are not newer. So no replay passes, and a principal that logs
// in very often does not lock out the others.
type ReplayCache struct {
	mu      sync.Mutex
	clients map[string]*history // histories by principal
	entries int                 // number of entries of all clients
	swept   time.Time
	limit   int // largest number of entries; 0: maxReplayEntries
}

// history has the authenticators of one principal. Times are in microseconds since 1970.
type history struct {
	seen      map[[16]byte]int64 // the time of each authenticator
	forgotten int64              // authenticators up to this time may have been seen
	skew      time.Duration      // largest skew with which an authenticator was accepted
}

const (
	maxReplayEntries = 250_000
	sweepInterval    = time.Minute
)

// add reports whether an authenticator is new, and remembers it.
func (c *ReplayCache) add(client string, ciphertext []byte, made, now time.Time, skew time.Duration) bool {
	sum := sha256.Sum256(ciphertext)
	id := [16]byte(sum[:])
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sweepLocked(now)
	h := c.clients[client]
	if h == nil {
		if c.clients == nil {
			c.clients = map[string]*history{}
		}
		h = &history{seen: map[[16]byte]int64{}}
		c.clients[client] = h
	}
	if _, seen := h.seen[id]; seen || made.UnixMicro() <= h.forgotten {
		return false
	}
	h.seen[id], h.skew = made.UnixMicro(), max(h.skew, skew)
	if c.entries++; c.entries > maxReplayEntries || (c.limit > 0 && c.entries > c.limit) {
		c.forgetLargestLocked()
	}
	return true
}

func (c *ReplayCache) forgetLargestLocked() {
	largest := new(history)
	for _, h := range c.clients {
		if len(h.seen) > len(largest.seen) {
			largest = h
		}
	}
	for _, made := range largest.seen {
		largest.forgotten = max(largest.forgotten, made)
	}
	c.entries -= len(largest.seen)
	largest.seen = map[[16]byte]int64{}
}

// Sweep frees the memory of authenticators that are too old to pass. Logins do that, too.
func (c *ReplayCache) Sweep(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sweepLocked(now)
}

func (c *ReplayCache) sweepLocked(now time.Time) {
	if now.Sub(c.swept).Abs() < sweepInterval {
		return
	}
	c.swept, c.entries = now, 0
	for client, h := range c.clients {
		// The margin covers a login that has read the clock and waits for the lock.
		oldest := now.Add(-h.skew - 10*time.Second).UnixMicro()
		maps.DeleteFunc(h.seen, func(_ [16]byte, made int64) bool { return made < oldest })
		c.entries += len(h.seen)
		if len(h.seen) == 0 && h.forgotten < oldest {
			delete(c.clients, client)
		}
	}
}
