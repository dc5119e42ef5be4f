package login

import (
	"cmp"
	"slices"
	"strings"
	"sync"
)

// Count has the SASL authentications with one mechanism at one listener, since the start. Repeated
// authentications on a live connection count, too.
type Count struct {
	Listener string
	// Mechanism is "none" for clients that have failed before they named an enabled mechanism.
	Mechanism         string
	Succeeded, Failed int64
}

// counts counts the authentications. The zero value is ready.
type counts struct {
	mu   sync.Mutex
	list []Count // sorted by listener and mechanism
}

func (c *counts) add(listener, mechanism string, succeeded bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	count := c.findLocked(listener, cmp.Or(mechanism, "none"))
	if succeeded {
		count.Succeeded++
	} else {
		count.Failed++
	}
}

// findLocked returns a count, which it adds if it is missing.
func (c *counts) findLocked(listener, mechanism string) *Count {
	key := Count{Listener: listener, Mechanism: mechanism}
	at, found := slices.BinarySearchFunc(c.list, key, func(a, b Count) int {
		return cmp.Or(strings.Compare(a.Listener, b.Listener), strings.Compare(a.Mechanism, b.Mechanism))
	})
	if !found {
		c.list = slices.Insert(c.list, at, key)
	}
	return &c.list[at]
}

// Counts returns the numbers of authentications, sorted by listener and mechanism. Each enabled
// mechanism has a count, so that a rate over the metric includes the first login.
func (ls *Listeners) Counts() []Count {
	ls.counts.mu.Lock()
	defer ls.counts.mu.Unlock()
	for name, s := range ls.saslListeners() {
		for _, mechanism := range s.mechanisms {
			ls.counts.findLocked(name, mechanism)
		}
	}
	return slices.Clone(ls.counts.list)
}

// saslListeners returns the listeners with SASL by their names.
func (ls *Listeners) saslListeners() map[string]*saslListener {
	found := map[string]*saslListener{}
	for name, l := range ls.byName() {
		if s := l.current.Load().sasl; s != nil {
			found[name] = s
		}
	}
	return found
}
