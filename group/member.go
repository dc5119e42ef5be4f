package group

import (
	"bytes"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/wire"
)

// member is a member of a group. It owns its bytes and never changes them, because responses refer
// to them.
type member struct {
	group                *classicGroup
	id                   string
	instance             wire.NullString
	clientID, clientHost string
	sessionTimeoutMs     int32
	rebalanceTimeoutMs   int32
	protocols            []Protocol
	assignment           []byte
	client               *events.Client // sender of its last join; nil after a replay

	// its first join has no response yet, so it has no id for heartbeats
	isNew    bool
	unsynced bool                // the member's join got a response, and it has not synced in this generation
	join     func(*JoinResponse) // waits for the next generation
	sync     func(*SyncResponse) // waits for the leader's assignment

	session timer
}

// pendingMember is an id that was given to a client and not yet used (KIP-394).
type pendingMember struct {
	group   *classicGroup
	id      string
	reason  string // reason of the first join
	session timer
}

// metadata returns the member's metadata for a protocol, or nil.
func (m *member) metadata(protocol string) []byte {
	for i := range m.protocols {
		if m.protocols[i].Name == protocol {
			return m.protocols[i].Metadata
		}
	}
	return nil
}

// matches reports whether the protocols are those of the member's last join.
func (m *member) matches(protocols []Protocol) bool {
	return slices.EqualFunc(protocols, m.protocols, func(a, b Protocol) bool { return a.Name == b.Name && bytes.Equal(a.Metadata, b.Metadata) })
}

// respondToJoin responds to the waiting join, if there is one.
func (m *member) respondToJoin(r *JoinResponse) {
	if m.join == nil {
		return
	}
	done := m.join
	m.join = nil
	m.group.joining--
	done(r)
}

// waitToJoin keeps the func of a join until the generation is complete. If the client has sent a
// second join on another connection, the first one gets an error, so that it does not
// wait forever.
func (m *member) waitToJoin(done func(*JoinResponse)) {
	m.respondToJoin(refusedJoin(m.id, wire.RebalanceInProgress))
	m.join = done
	m.group.joining++
	m.group.watch.awaited, m.group.watch.step = m.actor(), "join"
}

// respondToSync responds to the waiting sync, and reports whether there was one.
func (m *member) respondToSync(r *SyncResponse) bool {
	if m.sync == nil {
		return false
	}
	done := m.sync
	m.sync = nil
	done(r)
	return true
}

// mustSync records that the member has to sync in the generation that it was just told.
func (m *member) mustSync() {
	if !m.unsynced {
		m.unsynced = true
		m.group.unsynced++
	}
}

// synced records the sync of a member. The last one ends the wait for syncs.
func (s *Shard) synced(m *member) {
	if !m.unsynced {
		return
	}
	m.unsynced = false
	if m.group.unsynced--; m.group.unsynced == 0 && m.group.state != PreparingRebalance {
		s.timers.Cancel(&m.group.rebalance)
	}
}

// assign stores the member's part of an assignment.
func (m *member) assign(data []byte) {
	m.group.charge(len(data) - len(m.assignment))
	m.assignment = data
}

// distinct removes repeated names of protocols. Kafka counts such a name twice, and then finds no
// protocol that all members support.
func distinct(protocols []Protocol) []Protocol {
	if len(protocols) > 8 {
		return distinctOfMany(protocols)
	}
	for i := range protocols {
		for j := range protocols[:i] {
			if protocols[i].Name == protocols[j].Name {
				return distinctOfMany(protocols)
			}
		}
	}
	return protocols
}

func distinctOfMany(protocols []Protocol) []Protocol {
	seen := make(map[string]bool, len(protocols))
	out := make([]Protocol, 0, len(protocols))
	for _, p := range protocols {
		if !seen[p.Name] {
			seen[p.Name] = true
			out = append(out, p)
		}
	}
	return out
}

func copyProtocols(protocols []Protocol) []Protocol {
	out := make([]Protocol, len(protocols))
	for i, p := range protocols {
		out[i] = Protocol{strings.Clone(p.Name), append([]byte{}, p.Metadata...)}
	}
	return out
}

func protocolBytes(protocols []Protocol) int {
	n := 0
	for i := range protocols {
		n += len(protocols[i].Name) + len(protocols[i].Metadata) + protocolOverhead
	}
	return n
}

func (m *member) size() int {
	return memberOverhead + len(m.id) + len(m.clientID) + len(m.clientHost) + len(m.instance.Value) + protocolBytes(m.protocols) + len(m.assignment)
}

func (p *pendingMember) size() int { return pendingOverhead + len(p.id) + len(p.reason) }

// size returns the memory that a new member needs.
func (r *JoinRequest) size(protocols []Protocol) int {
	return memberOverhead + 2*len(r.ClientID) + len(r.ClientHost) + 2*len(r.Instance.Value) + protocolBytes(protocols)
}
