package events

import (
	"slices"
	"sync"
)

// Tally sums up events about single partitions by topic and cause. Its zero value is ready, and any
// goroutine may use it.
type Tally struct {
	mu    sync.Mutex
	sums  []Event
	index map[identity]int // position in sums
}

// Add adds the event of one partition.
func (t *Tally) Add(e Event, partition int32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	at, found := t.index[e.identity()]
	if found {
		t.sums[at].Records += e.Records
	} else {
		if t.index == nil {
			t.index = map[identity]int{}
		}
		at = len(t.sums)
		t.index[e.identity()] = at
		t.sums = append(t.sums, e)
	}
	t.sums[at].Partitions = append(t.sums[at].Partitions, partition)
}

// Drain calls add for each sum, and empties the tally.
func (t *Tally) Drain(add func(Event)) {
	t.mu.Lock()
	sums := t.sums
	t.sums, t.index = nil, nil
	t.mu.Unlock()
	for _, e := range sums {
		slices.Sort(e.Partitions)
		e.Partitions = slices.Compact(e.Partitions)
		add(e)
	}
}
