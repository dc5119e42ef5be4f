package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"os"
	"sync"
	"time"
)

// kind is the type of an event.
type kind string

const (
	// an order was acknowledged; Offset is -1 if the client does not know it
	acked     kind = "acked"
	failed    kind = "failed"    // the producer gave up an order
	sent      kind = "sent"      // a producer has ended; Seq is the number of its orders
	assigned  kind = "assigned"  // a member got a partition
	revoked   kind = "revoked"   // a member lost a partition
	read      kind = "read"      // a member read an order
	committed kind = "committed" // a commit was acknowledged; Offset is the next one to read
	aborted   kind = "aborted"   // the abort of a transaction was acknowledged
	watched   kind = "watched"   // Offset is the high watermark
	injected  kind = "nemesis"   // Note describes an injected fault
	problem   kind = "trouble"   // Note is an error message of a client
)

// event is a line of the history. All clients use the clock of the same machine.
type event struct {
	At        int64  `json:"at"` // ns
	Kind      kind   `json:"kind"`
	Who       string `json:"who,omitempty"`
	Group     string `json:"group,omitempty"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Epoch     int32  `json:"epoch,omitempty"` // epoch of the leader that returned the high watermark
	Order     order  `json:"order,omitzero"`
	Note      string `json:"note,omitempty"`
}

// order is a record. Its number determines its customer, which is the key.
type order struct {
	Producer string `json:"producer"`
	Seq      int64  `json:"seq"`
}

const customers = 40

// history stores all events in memory for the checker and in a file for people.
type history struct {
	mu     sync.Mutex
	events []event
	counts map[kind]int
	acked  map[int32]int64 // time of the last acknowledgement, by partition
	read   map[string]map[[2]int64]bool
	file   *os.File
	buf    *bufio.Writer
	err    error // first error of the file
}

func newHistory(path string) (*history, error) {
	f, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	return &history{counts: map[kind]int{}, acked: map[int32]int64{}, read: map[string]map[[2]int64]bool{}, file: f, buf: bufio.NewWriterSize(f, 1<<16)}, nil
}

// add adds an event. An event without a time gets the current time.
func (h *history) add(e event) {
	if e.At == 0 {
		e.At = time.Now().UnixNano()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.events = append(h.events, e)
	h.counts[e.Kind]++
	switch e.Kind {
	case acked:
		h.acked[e.Partition] = max(h.acked[e.Partition], e.At)
	case read:
		of := h.read[e.Group]
		if of == nil {
			of = map[[2]int64]bool{}
			h.read[e.Group] = of
		}
		of[[2]int64{int64(e.Partition), e.Offset}] = true
	}
	line, err := json.Marshal(e)
	if err == nil {
		_, err = h.buf.Write(append(line, '\n'))
	}
	h.err = cmp.Or(h.err, err)
}

// count returns the number of events of a kind.
func (h *history) count(k kind) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.counts[k]
}

// ackedSince reports whether each partition has acknowledged an order since the given time.
func (h *history) ackedSince(at time.Time, partitions int32) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for p := range partitions {
		if h.acked[p] <= at.UnixNano() {
			return false
		}
	}
	return true
}

// readBy returns the number of different offsets that a group has read.
func (h *history) readBy(group string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.read[group])
}

func (h *history) all() []event {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.events[:len(h.events):len(h.events)]
}

func (h *history) close() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return errors.Join(h.err, h.buf.Flush(), h.file.Close())
}
