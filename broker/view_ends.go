package broker

import (
	"cmp"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// The coordinator of a group leads only some of the partitions that the group reads. When a metrics
// request or a sample needs the lags, it asks the other leaders for the ends of their partitions, with
// ListOffsets requests. The ends are kept until the next look-up. They are used if a
// partition then has no leader, or its leader does not respond.

const (
	endsPatience = time.Second // longest wait for the leaders
	// endsAtOnce is the number of partitions in one request. The event loop of the leader answers so
	// many at once. For more it would need a worker, which may be waiting for a disk, and the
	// responses to ISR changes on the same link would wait, too.
	endsAtOnce = lookOnLoop
)

// endUnknown is the end of a partition whose leader did not respond, if no earlier end is known.
// noLeader is the same for a partition without a leader.
const (
	endUnknown int64 = -1
	noLeader   int64 = -2
)

// partitionName identifies a partition by the name of its topic, as groups do.
type partitionName struct {
	topic string
	index int32
}

// logEnd is the end of a partition for consumers.
type logEnd struct {
	offset int64
	at     time.Time     // time of the leader's response
	age    time.Duration // time since then, if the leader does not respond now
}

// logEnds has the ends from the last look-up.
type logEnds struct {
	mu    sync.Mutex
	known map[partitionName]logEnd
}

// find sets the end of each partition in wanted. It keeps the map.
func (e *logEnds) find(n *Node, wanted map[partitionName]logEnd) {
	now, im := time.Now(), n.image()
	elsewhere, leaderless := map[int32][]partitionName{}, map[partitionName]bool{}
	for name := range wanted {
		if p := n.table.Lookup(name.topic, name.index); p != nil && leads(p) {
			wanted[name] = logEnd{offset: max(p.Visible(), p.Acknowledged()), at: now}
			continue
		}
		t := im.TopicByName(name.topic)
		switch {
		case t == nil || t.Partition(name.index) == nil:
			wanted[name] = logEnd{offset: noLeader}
		case t.Partition(name.index).Leader == meta.NoLeader:
			leaderless[name], wanted[name] = true, logEnd{offset: noLeader}
		default:
			wanted[name] = logEnd{offset: endUnknown}
			leader := t.Partition(name.index).Leader
			elsewhere[leader] = append(elsewhere[leader], name)
		}
	}
	n.askEnds(elsewhere, func(name partitionName, offset int64) {
		if _, ok := wanted[name]; ok {
			wanted[name] = logEnd{offset: offset, at: now}
		}
	})
	e.mu.Lock()
	defer e.mu.Unlock()
	for name, end := range wanted {
		was, ok := e.known[name]
		switch {
		case end.offset >= 0 || !ok || was.offset < 0:
			continue
		case leaderless[name]:
			was.at = now // without a leader no record can be appended
		}
		was.age = now.Sub(was.at)
		wanted[name] = was
	}
	e.known = wanted
}

// askEnds asks each leader for the ends of its partitions. It calls found for each response that
// comes in time.
func (n *Node) askEnds(of map[int32][]partitionName, found func(partitionName, int64)) {
	due := 0
	for _, names := range of {
		due += (len(names) + endsAtOnce - 1) / endsAtOnce
	}
	answers := make(chan []byte, due)
	for leader, names := range of {
		for some := range slices.Chunk(names, endsAtOnce) {
			if !n.member.Links.Ask(leader, endsRequest(some), func(reply []byte) { answers <- reply }) {
				due--
			}
		}
	}
	over := time.NewTimer(endsPatience)
	defer over.Stop()
	for ; due > 0; due-- {
		select {
		case reply := <-answers:
			readEnds(reply, found)
		case <-over.C:
			return
		}
	}
}

// endsRequest returns a ListOffsets request, version 1, for the latest offset of each partition.
// Earlier releases support that version, too.
func endsRequest(names []partitionName) []byte {
	slices.SortFunc(names, func(a, b partitionName) int {
		return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.index, b.index))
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
		topic := names[0].topic
		n := slices.IndexFunc(names, func(p partitionName) bool { return p.topic != topic })
		if n < 0 {
			n = len(names)
		}
		b = append(order.AppendUint16(b, uint16(len(topic))), topic...)
		b = order.AppendUint32(b, uint32(n))
		for _, p := range names[:n] {
			b = order.AppendUint32(b, uint32(p.index))
			b = order.AppendUint64(b, ^uint64(0)) // -1: the latest
		}
		count++
		order.PutUint32(b[topics:], count)
		names = names[n:]
	}
	return b
}

// readEnds calls found for each partition without an error. It stops where the response is invalid.
func readEnds(reply []byte, found func(partitionName, int64)) {
	take := func(n int) []byte {
		if len(reply) < n {
			reply = nil
			return make([]byte, n)
		}
		b := reply[:n]
		reply = reply[n:]
		return b
	}
	order := binary.BigEndian
	take(4) // correlation ID
	for topics := order.Uint32(take(4)); topics > 0 && len(reply) > 0; topics-- {
		name := string(take(int(order.Uint16(take(2)))))
		for partitions := order.Uint32(take(4)); partitions > 0 && len(reply) > 0; partitions-- {
			p := take(4 + 2 + 8 + 8) // index, error, timestamp, offset
			if offset := int64(order.Uint64(p[14:])); order.Uint16(p[4:]) == 0 && offset >= 0 && reply != nil {
				found(partitionName{name, int32(order.Uint32(p))}, offset)
			}
		}
	}
}
