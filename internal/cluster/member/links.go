package member

import (
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/meta"
)

// links are the connections to one other node. Raft has its own, so that requests do not delay its
// messages. Responses come in the order of the requests. So requests for transactions and for share
// groups, whose responses may wait for replicas, have connections of their own.
type links struct {
	address            string
	raft, ask          *peer.Link
	markers, questions *peer.Link
	shares             *peer.Link
	reports            reportLink
}

// answerWithin is the time in which a node answers requests of the transaction coordinator. It is longer
// than the waits for replicas there. After that they are repeated, to another node if the partitions
// have a new leader.
const answerWithin = 15 * time.Second

func (l *links) close() {
	l.raft.Close()
	l.ask.Close()
	l.markers.Close()
	l.questions.Close()
	l.shares.Close()
	l.reports.close()
}

// connectNodes keeps connections to all members of the quorum. Their addresses come from the
// configuration, then from the locator, then from the metadata log. While the log has none, they are
// those at which nodes have answered to the search.
func (m *Member) connectNodes() {
	im := m.image()
	if located := m.locator.changed.Swap(false); im.NodeCount() == 0 {
		m.search.ask()
	} else if !located && m.linkedImage != nil && im.SameNodes(m.linkedImage) {
		return
	}
	at := map[int32]config.Voter{}
	if im.NodeCount() == 0 {
		m.search.addAddresses(at)
	}
	im.EachNode(func(n *meta.Node) bool {
		at[n.ID] = addressOf(n)
		return true
	})
	m.locator.addLocations(im, at)
	for _, v := range m.o.Config.Voters() {
		if _, there := at[v.ID]; there {
			at[v.ID] = v
		}
	}
	delete(at, m.id)
	m.linkedImage = im
	old, all := *m.links.Load(), map[int32]*links{}
	for id, v := range at {
		address := v.Address()
		if l := old[id]; l != nil && l.address == address {
			all[id] = l
			continue
		}
		all[id] = &links{
			address: address,
			raft:    peer.Open(peer.LinkOptions{Address: address, Dialer: m.o.Dialer, Refused: func() { m.onNodeDied(id) }}),
			ask:     peer.Open(peer.LinkOptions{Address: address, Dialer: m.o.Dialer}),

			markers:   peer.Open(peer.LinkOptions{Address: address, Dialer: m.o.Dialer, AnswerWithin: answerWithin}),
			questions: peer.Open(peer.LinkOptions{Address: address, Dialer: m.o.Dialer, AnswerWithin: answerWithin}),
			shares:    peer.Open(peer.LinkOptions{Address: address, Dialer: m.o.Dialer, AnswerWithin: answerWithin}),
		}
	}
	m.links.Store(&all)
	for id, l := range old {
		if all[id] != l {
			l.close()
		}
	}
}

// link returns the connections to a node. It returns nil for this node and for unknown ones.
func (m *Member) link(id int32) *links { return (*m.links.Load())[id] }

// These keys mark the frames that only nodes send to each other. Kafka has no APIs with such
// numbers.
const (
	raftKey   int16 = 0x7261
	askKey    int16 = 0x7262
	streamKey int16 = 0x7263
	// ForwardedKey marks the request of a client that another node has sent to this one, with the
	// identity of the client. Package broker reads it. Clusters of level 1 do not know it.
	ForwardedKey int16 = 0x7264
)

// transport sends the messages of the quorum. It implements quorum.Transport.
type transport struct{ m *Member }

// Send sends a Raft message. The message may be lost.
func (t transport) Send(to int32, message []byte) {
	if l := t.m.link(to); l != nil {
		l.raft.Send(keyed(raftKey, message))
	}
}

func keyed(key int16, message []byte) []byte {
	return append([]byte{byte(key >> 8), byte(key)}, message...)
}

var errNoMember = errors.New("it is not a member of the metadata quorum")

// dialStream connects to the controller listener of another node and turns the connection into a
// stream. It is replicationOptions.Dial.
func (m *Member) dialStream(broker int32) (net.Conn, error) {
	l := m.link(broker)
	if l == nil {
		return nil, fmt.Errorf("broker %d: %w", broker, errNoMember)
	}
	return askForStream(l.address, &m.o.Dialer)
}
