// Package reach finds out which nodes a broker cannot reach, and whether the broker is isolated.
//
// A healthy broker sends nothing for this purpose. When replication with another broker stalls, or the
// controller stops responding, the broker probes the nodes concerned. A probe needs no disk, so it tells
// a broken network path from a slow node. The broker's heartbeats report the broken paths, and the
// controller moves the partitions to replicas that reach each other (meta.AvoidBrokenPaths).
//
// A broker without a controller cannot learn that it has been replaced. It therefore asks the other
// nodes, and sends its clients away if they say so or if it cannot commit records any more.
//
// The package starts no goroutine and reads no clock. All times are in ms.
package reach

import (
	"slices"

	"github.com/millrace/millrace/meta"
)

const (
	// suspectAfter is the silence after which the broker asks or probes further nodes.
	suspectAfter = 500
	// A path is broken after brokenAfter without a response, and a broker is isolated after isolatedAfter.
	// A longer session timeout replaces both, because it states how much silence is normal.
	brokenAfter   = 1500
	isolatedAfter = 4000
	// maxStep is the most time that counts between two looks, so that a pause of this process is not
	// mistaken for the silence of other nodes.
	maxStep = 250
)

// Isolation says how far a broker is cut off from its cluster.
type Isolation int8

const (
	// Connected is the state of a broker that has recently heard from the controller.
	Connected Isolation = iota
	// NoController means that the broker reaches some nodes, but no controller.
	NoController
	// Alone means that no node responds. The broker may have been replaced, or be the last survivor.
	Alone
	// Replaced means that the cluster goes on without the broker, whose metadata is outdated.
	Replaced
)

// State is the result of a look. It is never changed.
type State struct {
	Isolation   Isolation
	Unreachable []int32 // unfenced nodes to which the path is broken, in ascending order
	// WantsFence is set if the broker must not lead although its heartbeats may arrive, as over a path
	// that drops the larger packets with metadata.
	WantsFence bool
}

// Equal reports whether two states are the same.
func (s State) Equal(other State) bool {
	return s.Isolation == other.Isolation && s.WantsFence == other.WantsFence && slices.Equal(s.Unreachable, other.Unreachable)
}

// Signs has the observations of the broker for a look.
type Signs struct {
	Stalled        []int32 // brokers with which the replication of a partition makes no progress
	MetadataBehind int64   // time for which the controller has had newer metadata, and none has arrived
}

// Work has the requests that the broker sends after a look.
type Work struct {
	Probe []int32 // each response goes to ProbeAnswered
	Ask   []int32 // these nodes are asked about this broker, and each response goes to NodeAnswered
}

// Monitor is the memory of one broker. It is not safe for concurrent use.
type Monitor struct {
	self    int32
	session int64
	paths   paths

	lookedAt int64
	clock    int64 // the sum of the steps between the looks; the following times are on this clock

	controller   int32 // the last controller that has responded, or meta.NoLeader
	controllerAt int64
	anyNodeAt    int64
	asked        int // number of questions so far

	// replacedIndex is the index of another node's image in which this broker has been replaced.
	replacedIndex int64
}

// NewMonitor returns the monitor of a broker with this session timeout.
func NewMonitor(self int32, session int64) *Monitor {
	return &Monitor{self: self, session: session, paths: paths{}, controller: meta.NoLeader}
}

// ProbeTimeout returns the time after which the response to a probe is of no more use.
func (m *Monitor) ProbeTimeout() int64 { return max(brokenAfter, m.session) }

// ControllerAnswered notes that the controller has accepted a heartbeat.
func (m *Monitor) ControllerAnswered(id int32) {
	m.controller = id
	m.controllerAt, m.anyNodeAt = m.clock, m.clock
}

// SkippedHeartbeat notes that the broker holds its heartbeats back, and so can expect no response.
func (m *Monitor) SkippedHeartbeat() { m.ControllerAnswered(m.controller) }

// NodeAnswered notes the response to a question. replaced says that this broker is fenced in the image
// with that index, and that another broker leads one of its partitions.
func (m *Monitor) NodeAnswered(index int64, replaced bool) {
	m.anyNodeAt = m.clock
	if replaced {
		m.replacedIndex = max(m.replacedIndex, index)
	}
}

// ProbeAnswered notes that the path to a node works.
func (m *Monitor) ProbeAnswered(id int32) {
	m.anyNodeAt = m.clock
	m.paths.answered(id, m.clock)
}

// Look is called with each heartbeat of the broker.
func (m *Monitor) Look(im *meta.Image, signs Signs, now int64) (s State, w Work) {
	m.clock += min(now-m.lookedAt, maxStep)
	m.lookedAt = now
	if m.controller == meta.NoLeader {
		return s, w // the broker is starting, and serves no clients yet
	}
	outOfTouch := max(m.clock-m.controllerAt, signs.MetadataBehind) >= suspectAfter
	suspects := slices.Clone(signs.Stalled)
	if outOfTouch || m.paths.anySilent(im, m.clock) {
		suspects = append(suspects, m.controller)
	}
	if outOfTouch {
		others := m.otherNodes(im)
		if len(others) > 0 {
			w.Ask = []int32{others[m.asked%len(others)]}
			m.asked++
		}
		if m.clock-m.anyNodeAt >= 2*suspectAfter {
			suspects = others // the brokers may still reach each other over another network
		}
	}
	suspects = slices.DeleteFunc(suspects, func(id int32) bool { return id == m.self })
	w.Probe, s.Unreachable = m.paths.look(im, suspects, m.clock, m.ProbeTimeout())
	s.Isolation = m.isolation(im)
	lacksMetadata := signs.MetadataBehind >= suspectAfter && slices.Contains(s.Unreachable, m.controller)
	s.WantsFence = lacksMetadata || s.Isolation == Replaced
	return s, w
}

func (m *Monitor) isolation(im *meta.Image) Isolation {
	limit := max(isolatedAfter, m.session)
	silence := m.clock - m.controllerAt
	switch {
	case m.replacedIndex > im.Index() && m.clock-m.anyNodeAt < limit:
		return Replaced
	case m.clock-m.anyNodeAt >= limit:
		return Alone
	case silence >= limit:
		return NoController
	}
	return Connected
}

// otherNodes returns the unfenced brokers and the separate controllers, except for this node.
func (m *Monitor) otherNodes(im *meta.Image) (ids []int32) {
	im.EachBroker(func(b *meta.Broker) bool {
		if b.ID != m.self && !b.Fenced {
			ids = append(ids, b.ID)
		}
		return true
	})
	im.EachController(func(c *meta.Controller) bool {
		ids = append(ids, c.ID)
		return true
	})
	return ids
}
