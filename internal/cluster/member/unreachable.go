package member

import (
	"time"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/quorum"
)

// Offers do not help if neither of two nodes can connect to the other, if one has an earlier release, or
// for a listener between brokers. The logs then name the address that must be opened.

// unreachableAfter is the time without a connection after which the log names an address.
const unreachableAfter = 5 * time.Second

// unreachable has the nodes that this one needs and cannot reach. It belongs to Member.run.
type unreachable struct {
	since  map[*nodeLinks]time.Time // The time is zero after the message.
	waitAt time.Time                // first time at which this new node waited for metadata
	waited bool                     // the log has the message about that wait
}

// neededLinks returns the connections without which the cluster does not work, by node. A broker needs
// those to the other serving brokers. The controller needs those to nodes that wait for their first
// metadata.
func (m *Member) neededLinks(leader int32) map[int32]*nodeLinks {
	im, needed := m.image(), map[int32]*nodeLinks{}
	im.EachNode(func(n *meta.Node) bool {
		b := im.Broker(n.ID)
		if b != nil && !b.Fenced && !m.controllerOnly && m.role.started() {
			needed[n.ID] = m.Links.toBroker(n.ID)
		} else if b == nil && im.Controller(n.ID) == nil && leader == m.id {
			needed[n.ID] = m.Links.to(n.ID)
		}
		return true
	})
	return needed
}

// logUnreachable logs each needed address that has had no connection for unreachableAfter, once. It also
// tells the node at that address, if it can reach its controller listener.
func (m *Member) logUnreachable(leader int32) {
	u, now := &m.unreachable, time.Now()
	since := map[*nodeLinks]time.Time{}
	for id, l := range m.neededLinks(leader) {
		if l == nil || l.ask.Connected() {
			continue
		}
		began, known := u.since[l]
		if !known {
			began = now
			l.outage.setSince(now)
		}
		if !began.IsZero() && now.Sub(began) >= unreachableAfter {
			began = time.Time{}
			m.o.Log.Warn("this node cannot connect to another one", "node", id, "address", l.address, "remedy", unreachableRemedy)
			if control := m.Links.to(id); control != nil {
				request := &controllerRequest{Who: true, details: details{From: m.id, Unreachable: l.address}}
				askOver(control.ask, request.encode(), func(*controllerResponse) {})
			}
		}
		since[l] = began
	}
	for l := range u.since {
		if _, lasts := since[l]; !lasts {
			l.outage.setSince(time.Time{})
		}
	}
	u.since = since
	if leader == quorum.NoLeader && !m.mayVote() && m.image().NodeCount() == 0 {
		m.logWaitForMetadata(now)
	}
}

const unreachableRemedy = "check that the node runs, and open this address to the other nodes"

// logWaitForMetadata logs the address of a new broker that was admitted and has got no metadata.
func (m *Member) logWaitForMetadata(now time.Time) {
	u := &m.unreachable
	if u.waitAt.IsZero() {
		u.waitAt = now
	}
	if self, ok := m.locator.selfAsMember(0); ok && !u.waited && now.Sub(u.waitAt) >= unreachableAfter {
		u.waited = true
		m.o.Log.Warn("no controller has sent metadata to this node", "address", addressOf(&self).Address(),
			"remedy", "open this address to the controllers, or upgrade them if they have release 0.4.0 or an earlier one")
	}
}
