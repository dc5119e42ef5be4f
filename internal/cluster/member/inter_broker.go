package member

import (
	"cmp"
	"fmt"
	"net"
	"strconv"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/wire"
)

// Brokers exchange records, markers of transactions and reports over their controller listeners. A
// broker may instead register one of its listeners for clients for that (meta.Broker.InterBroker). The
// other brokers then log in there like clients, and send nodecall.Greeting. After the empty
// response the connection takes the requests of nodes, and can become a stream. Raft messages,
// heartbeats and requests for the controller always use the controller listener.

// interBroker returns the listener that this broker registers for other brokers, or "".
func (n *local) interBroker(im *meta.Image) (string, error) {
	set := config.InterBrokerOf(n.o.Config)
	switch {
	case set.Required && im.ReachableLevel() < meta.ControllerLevel: // an older controller would ignore the listener
		return "", meta.LevelTooLow(im.Level(), "Replication over inter.broker.listener.name")
	case set.Required:
		return set.Listener, nil
	case set.Listener == "" || !im.CreatedSeparate():
		return "", nil
	}
	err := n.o.CheckBrokerLogin(set.Listener)
	switch {
	case err == nil:
		return set.Listener, nil
	case set.Borrowed():
		return "", fmt.Errorf("the brokers replicate over %s, because the controllers have less protection: %w", set.Listener, err)
	}
	n.o.Log.Warn("this broker has no login for the listener between brokers, so it replicates over the controller listener",
		"listener", set.Listener, "err", err)
	return "", nil
}

// checkPaths returns an error if a starting broker and a running one could not replicate from each
// other. running reports whether a broker sends heartbeats.
func checkPaths(im *meta.Image, b *meta.Broker, running func(id int32) bool) (err error) {
	im.EachBroker(func(other *meta.Broker) bool {
		if other.ID != b.ID && !other.Fenced && running(other.ID) {
			err = cmp.Or(checkPath(other, b), checkPath(b, other))
		}
		return err == nil
	})
	return err
}

// checkPath returns an error if a broker cannot connect to the listener that another one has registered.
// It connects with the protocol of its own listener with that name, or else with PLAINTEXT.
func checkPath(from, to *meta.Broker) error {
	target, protocol := to.Endpoint(to.InterBroker), protocolNumber("PLAINTEXT")
	if target == nil {
		return nil
	}
	if own := from.Endpoint(target.Name); own != nil {
		protocol = own.Protocol
	}
	if protocol == target.Protocol {
		return nil
	}
	return &meta.Refusal{Code: wire.InvalidRegistration, Message: fmt.Sprintf("Broker %d replicates over its listener %s, but broker %d has no listener "+
		"with that name and security protocol. First add a new listener to all brokers, and then name it in inter.broker.listener.name",
		to.ID, target.Name, from.ID)}
}

// neededLevel returns the level that the settings of this node need, or 0.
func (n *local) neededLevel() int16 {
	if n.controllerOnly || config.InterBrokerOf(n.o.Config).Required {
		return meta.ControllerLevel
	}
	return 0
}

// connectBrokers keeps connections to the brokers that have registered a listener for other brokers. It
// does not block. Calls must not overlap.
func (ls *Links) connectBrokers(im *meta.Image, self int32, dialer func(listener string) peer.Dialer) {
	old, all := *ls.brokers.Load(), map[int32]*nodeLinks(nil)
	im.EachBroker(func(b *meta.Broker) bool {
		e := b.Endpoint(b.InterBroker)
		if e == nil || b.ID == self {
			return true
		}
		l, address := old[b.ID], net.JoinHostPort(e.Host, strconv.Itoa(e.Port))
		if l == nil || l.address != address || l.listener != e.Name {
			d := dialer(e.Name)
			d.Greeting = func() []byte { return ls.greetingFor(b.ID) }
			d.Resolver = ls.dialer.Resolver
			l = &nodeLinks{address: address, listener: e.Name, dialer: &d}
			l.openLanes()
		}
		if all == nil {
			all = map[int32]*nodeLinks{}
		}
		all[b.ID] = l
		return true
	})
	if len(all)+len(old) == 0 {
		return
	}
	ls.brokers.Store(&all)
	for id, l := range old {
		if all[id] != l {
			ls.closing.Go(l.close)
		}
	}
}

// toBroker returns the connections for everything that only brokers exchange. It returns nil for this
// node and for unknown ones.
func (ls *Links) toBroker(id int32) *nodeLinks {
	if l := (*ls.brokers.Load())[id]; l != nil {
		return l
	}
	return ls.to(id)
}

// TakeStream turns the connection of a broker into a replication stream, if the frame asks for that.
// Otherwise it returns false and leaves the reply alone.
func (m *Member) TakeStream(c *netio.Conn, r *netio.Reply) bool {
	if nodecall.KeyOf(r.Frame) != nodecall.KeyStream {
		return false
	}
	r.Discard()
	m.role.acceptStream(c)
	return true
}
