// Package logends finds the ends of partitions, for the lag of groups. The coordinator of a group
// leads only some of the partitions that the group reads. It asks the other leaders with ListOffsets
// requests.
package logends

import (
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
)

const patience = time.Second // longest wait for the leaders

// Unknown is the end of a partition whose leader did not respond, if no earlier end is known.
// NoLeader is the same for a partition without a leader.
const (
	Unknown  int64 = -1
	NoLeader int64 = -2
)

// Partition identifies a partition by the name of its topic, as groups do.
type Partition = nodecall.Partition

// End is the end of a partition for consumers.
type End struct {
	Offset int64
	at     time.Time     // time of the leader's response
	Age    time.Duration // time since the leader's response, if the leader does not respond now
}

// A Finder looks the ends of partitions up. Any goroutine may call its methods, which may wait for
// other brokers.
type Finder struct {
	Image func() *meta.Image
	Table *replica.Table
	Call  nodecall.Func
	// AtOnce is the number of partitions in one request. The event loop of the leader must handle
	// so many at once. For more it would need a worker, which may be waiting for a disk, and the
	// responses to ISR changes on the same link would wait, too.
	AtOnce int

	mu    sync.Mutex
	known map[Partition]End // ends from the last call of FindOrRecall
}

// Find sets the end of each partition in wanted. It returns the existing partitions without a leader.
func (f *Finder) Find(wanted map[Partition]End) (leaderless map[Partition]bool) {
	now, im := time.Now(), f.Image()
	elsewhere, leaderless := map[int32][]Partition{}, map[Partition]bool{}
	for name := range wanted {
		if p := f.Table.Lookup(name.Topic, name.Index); p != nil {
			if _, leads := p.Leads(); leads {
				wanted[name] = End{Offset: max(p.Visible(), p.Acknowledged()), at: now}
				continue
			}
		}
		t := im.TopicByName(name.Topic)
		switch {
		case t == nil || t.Partition(name.Index) == nil:
			wanted[name] = End{Offset: NoLeader}
		case t.Partition(name.Index).Leader == meta.NoLeader:
			leaderless[name], wanted[name] = true, End{Offset: NoLeader}
		default:
			wanted[name] = End{Offset: Unknown}
			leader := t.Partition(name.Index).Leader
			elsewhere[leader] = append(elsewhere[leader], name)
		}
	}
	f.ask(elsewhere, func(name Partition, offset int64) {
		if _, ok := wanted[name]; ok {
			wanted[name] = End{Offset: offset, at: now}
		}
	})
	return leaderless
}

// FindOrRecall is Find, but uses the end from its last call if a partition has no leader, or its
// leader does not respond. It keeps the map.
func (f *Finder) FindOrRecall(wanted map[Partition]End) {
	now, leaderless := time.Now(), f.Find(wanted)
	f.mu.Lock()
	defer f.mu.Unlock()
	for name, end := range wanted {
		was, ok := f.known[name]
		switch {
		case end.Offset >= 0 || !ok || was.Offset < 0:
			continue
		case leaderless[name]:
			was.at = now // without a leader no record can be appended
		}
		was.Age = now.Sub(was.at)
		wanted[name] = was
	}
	f.known = wanted
}

// ask asks each leader for the ends of its partitions. It calls found for each response that
// comes in time.
func (f *Finder) ask(of map[int32][]Partition, found func(Partition, int64)) {
	due := 0
	for _, names := range of {
		due += (len(names) + f.AtOnce - 1) / f.AtOnce
	}
	responses := make(chan []byte, due)
	for leader, names := range of {
		for some := range slices.Chunk(names, f.AtOnce) {
			f.Call(leader, nodecall.ListOffsets, nodecall.ListOffsetsBody(some), func(response []byte, _ error) { responses <- response })
		}
	}
	over := time.NewTimer(patience)
	defer over.Stop()
	for ; due > 0; due-- {
		select {
		case response := <-responses:
			nodecall.EachOffset(response, found)
		case <-over.C:
			return
		}
	}
}
