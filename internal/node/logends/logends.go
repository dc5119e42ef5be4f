// Package logends finds the ends of partitions, for the lag of groups. The coordinator of a group
// leads only some of the partitions that the group reads. It asks the other leaders with ListOffsets
// requests.
package logends

import (
	"cmp"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

const patience = time.Second // longest wait for the leaders

// Unknown is the end of a partition whose leader did not respond, if no earlier end is known.
// NoLeader is the same for a partition without a leader.
const (
	Unknown  int64 = -1
	NoLeader int64 = -2
)

// Partition identifies a partition by the name of its topic, as groups do.
type Partition struct {
	Topic string
	Index int32
}

// End is the end of a partition for consumers.
type End struct {
	Offset int64
	at     time.Time     // time of the leader's response
	Age    time.Duration // time since then, if the leader does not respond now
}

// A Finder looks the ends of partitions up. Any goroutine may call its methods, which may wait for
// other brokers.
type Finder struct {
	Image func() *meta.Image
	Table *replica.Table
	// Ask sends a request to a broker. It returns false if it will not call onResponse.
	Ask func(broker int32, frame []byte, onResponse func(response []byte)) bool
	// AtOnce is the number of partitions in one request. The event loop of the leader must handle
	// so many at once. For more it would need a worker, which may be waiting for a disk, and the
	// responses to ISR changes on the same link would wait, too.
	AtOnce int

	mu    sync.Mutex
	known map[Partition]End // from the last call of FindOrRecall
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
			if !f.Ask(leader, request(some), func(response []byte) { responses <- response }) {
				due--
			}
		}
	}
	over := time.NewTimer(patience)
	defer over.Stop()
	for ; due > 0; due-- {
		select {
		case response := <-responses:
			readResponse(response, found)
		case <-over.C:
			return
		}
	}
}

// request returns a ListOffsets request, version 1, for the latest offset of each partition.
// Earlier releases support that version, too.
func request(names []Partition) []byte {
	slices.SortFunc(names, func(a, b Partition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Index, b.Index))
	})
	order := binary.BigEndian
	b := order.AppendUint16(nil, uint16(wire.KeyListOffsets))
	b = order.AppendUint16(b, 1) // version
	// The correlation ID is 0, because a link matches responses by their order.
	b = order.AppendUint32(b, 0)
	b = append(order.AppendUint16(b, 0), 255, 255, 255, 255) // no client ID; replica ID -1
	topics := len(b)
	b = order.AppendUint32(b, 0)
	for count := uint32(0); len(names) > 0; {
		topic := names[0].Topic
		n := slices.IndexFunc(names, func(p Partition) bool { return p.Topic != topic })
		if n < 0 {
			n = len(names)
		}
		b = append(order.AppendUint16(b, uint16(len(topic))), topic...)
		b = order.AppendUint32(b, uint32(n))
		for _, p := range names[:n] {
			b = order.AppendUint32(b, uint32(p.Index))
			b = order.AppendUint64(b, ^uint64(0)) // -1: the latest
		}
		count++
		order.PutUint32(b[topics:], count)
		names = names[n:]
	}
	return b
}

// readResponse calls found for each partition without an error. It stops at invalid bytes.
func readResponse(response []byte, found func(Partition, int64)) {
	take := func(n int) []byte {
		if len(response) < n {
			response = nil
			return make([]byte, n)
		}
		b := response[:n]
		response = response[n:]
		return b
	}
	order := binary.BigEndian
	take(4) // correlation ID
	for topics := order.Uint32(take(4)); topics > 0 && len(response) > 0; topics-- {
		name := string(take(int(order.Uint16(take(2)))))
		for partitions := order.Uint32(take(4)); partitions > 0 && len(response) > 0; partitions-- {
			p := take(4 + 2 + 8 + 8) // index, error, timestamp, offset
			if offset := int64(order.Uint64(p[14:])); order.Uint16(p[4:]) == 0 && offset >= 0 && response != nil {
				found(Partition{name, int32(order.Uint32(p))}, offset)
			}
		}
	}
}
