package replica

import (
	"cmp"
	"maps"
	"slices"
	"sync"
)

// unsendableError is the reason why intact records fit into no frame. It ends only the subscription of
// their partition, whereas a frame that the follower rejects would end the stream of all partitions.
type unsendableError struct{ error }

// Unsendable is an offset from which a leader cannot send its log to followers.
type Unsendable = struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Reason    string `json:"reason"`
}

// unsendablePause is the time in ms for which a leader does not read unsendable records again. The
// follower asks ten times a second, and a large batch would occupy the stream.
const unsendablePause = 5000

// unsendables has the recent failures of a broker. Its lock is a leaf.
type unsendables struct {
	mu     sync.Mutex
	now    int64 // ms, as of the last Tick
	failed map[unsendableAt]unsendableSince
}

type unsendableAt struct {
	p      *Partition
	offset int64
}

type unsendableSince struct {
	err unsendableError
	at  int64 // ms
}

// recent returns the error of a read within the pause, or nil.
func (u *unsendables) recent(p *Partition, offset int64) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if last, ok := u.failed[unsendableAt{p, offset}]; ok && u.now-last.at < unsendablePause {
		return last.err
	}
	return nil
}

// note stores a failure, and logs it unless it is known.
func (u *unsendables) note(p *Partition, offset int64, err unsendableError) {
	u.mu.Lock()
	if u.failed == nil {
		u.failed = map[unsendableAt]unsendableSince{}
	}
	_, known := u.failed[unsendableAt{p, offset}]
	u.failed[unsendableAt{p, offset}] = unsendableSince{err, u.now}
	u.mu.Unlock()
	if !known {
		p.table.o.Log.Error("cannot send records to a follower", "topic", p.Topic.Name, "partition", p.Index, "offset", offset, "err", err)
	}
}

// tick forgets the failures that no follower has met again.
func (u *unsendables) tick(now int64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	maps.DeleteFunc(u.failed, func(_ unsendableAt, last unsendableSince) bool { return u.now-last.at > 2*unsendablePause })
	u.now = now
}

// Unsendable returns up to limit places from which this broker has lately failed to send a log.
func (t *Table) Unsendable(limit int) (list []Unsendable) {
	u := &t.unsendables
	u.mu.Lock()
	for at, last := range u.failed {
		list = append(list, Unsendable{at.p.Topic.Name, at.p.Index, at.offset, last.err.Error()})
	}
	u.mu.Unlock()
	slices.SortFunc(list, func(a, b Unsendable) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset))
	})
	return list[:min(len(list), limit)]
}
