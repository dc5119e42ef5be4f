package member

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/internal/peer"
)

// Links has the connections of this node to the other members of the quorum. Its exported methods
// may be called on any goroutine.
type Links struct {
	dialer *peer.Dialer
	died   func(id int32) // is called when the address of a node refuses connections
	all    atomic.Pointer[map[int32]*nodeLinks]
	// brokers has the connections to the listeners that brokers have registered for each other.
	brokers atomic.Pointer[map[int32]*nodeLinks]
	closing sync.WaitGroup // of replaced elements of brokers
}

// nodeLinks are the connections to one other node, one for each lane.
type nodeLinks struct {
	address  string
	listener string // name of a listener for clients; "" for the controller listener
	dialer   *peer.Dialer
	raft     *peer.Link // It is nil at a listener for clients.
	ask      *peer.Link // This is the link of nodecall.LaneControl.

	mu     sync.Mutex
	lanes  [nodecall.Lanes]*peer.Link // A lazy lane is nil before its first use.
	closed bool
}

// respondWithin is the time in which a node responds on the lanes after nodecall.LaneControl. It is
// longer than the waits for replicas there. After that the requests are repeated, to another node if
// the partitions have a new leader.
const respondWithin = 15 * time.Second

// newLinks opens the lanes that are not lazy. refused is peer.LinkOptions.Refused of the lane for Raft.
// A listener for clients has no such lane.
func newLinks(address, listener string, dialer *peer.Dialer, refused func()) *nodeLinks {
	l := &nodeLinks{address: address, listener: listener, dialer: dialer}
	if listener == "" {
		l.raft = peer.Open(peer.LinkOptions{Address: address, Dialer: *dialer, Refused: refused})
		l.lanes[nodecall.LaneRaft] = l.raft
	}
	l.ask = peer.Open(peer.LinkOptions{Address: address, Dialer: *dialer})
	l.lanes[nodecall.LaneControl] = l.ask
	for lane := nodecall.LaneControl + 1; !lane.Lazy(); lane++ {
		l.lane(lane)
	}
	return l
}

// lane returns the link of a lane, and opens it if necessary. It may return nil after close.
func (l *nodeLinks) lane(lane nodecall.Lane) *peer.Link {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lanes[lane] == nil && !l.closed {
		l.lanes[lane] = peer.Open(peer.LinkOptions{Address: l.address, Dialer: *l.dialer, ResponseTimeout: respondWithin})
	}
	return l.lanes[lane]
}

func (l *nodeLinks) close() {
	l.mu.Lock()
	l.closed = true
	lanes := l.lanes
	l.mu.Unlock()
	for _, link := range lanes {
		if link != nil {
			link.Close()
		}
	}
}

// connect keeps connections to these nodes, and closes all others. Calls must not overlap.
func (ls *Links) connect(at map[int32]config.Voter) {
	old, all := *ls.all.Load(), map[int32]*nodeLinks{}
	for id, v := range at {
		address := v.Address()
		if l := old[id]; l != nil && l.address == address {
			all[id] = l
			continue
		}
		all[id] = newLinks(address, "", ls.dialer, func() { ls.died(id) })
	}
	ls.all.Store(&all)
	for id, l := range old {
		if all[id] != l {
			l.close()
		}
	}
}

// to returns the connections to a node. It returns nil for this node and for unknown ones.
func (ls *Links) to(id int32) *nodeLinks { return (*ls.all.Load())[id] }

func (ls *Links) close() {
	for _, l := range *ls.all.Load() {
		l.close()
	}
}

func (ls *Links) closeBrokers() {
	for _, l := range *ls.brokers.Load() {
		l.close()
	}
	ls.closing.Wait()
}

// Send sends a Raft message, which may be lost. It implements quorum.Transport.
func (ls *Links) Send(to int32, message []byte) {
	if l := ls.to(to); l != nil {
		l.raft.Send(nodecall.Raft.Frame(message))
	}
}

// dialStream connects to another broker and turns the connection into a stream. It is
// replicationOptions.Dial.
func (ls *Links) dialStream(broker int32) (net.Conn, error) {
	l := ls.toBroker(broker)
	if l == nil {
		return nil, fmt.Errorf("broker %d: %w", broker, nodecall.ErrUnknownNode)
	}
	return askForStream(l.address, l.dialer)
}

// Call sends a request to another node. It is a nodecall.Func.
func (ls *Links) Call(node int32, api nodecall.API, body []byte, done func(response []byte, err error)) {
	l := ls.toBroker(node)
	if api.Bare {
		l = ls.to(node)
	}
	if l == nil {
		done(nil, nodecall.ErrUnknownNode)
		return
	}
	link := l.lane(api.Lane)
	if link == nil {
		done(nil, nodecall.ErrUnreachable)
		return
	}
	link.Call(api, body, done)
}

// streamTimeout limits the time in which another broker turns a connection into a stream.
const streamTimeout = time.Second

// streamTaken is the response to a request for a stream: an empty frame.
var streamTaken = [4]byte{}

// askForStream connects to another broker and turns the connection into a stream.
func askForStream(address string, dialer *peer.Dialer) (net.Conn, error) {
	conn, err := dialer.Dial(context.Background(), address, streamTimeout, nil)
	if err != nil {
		return nil, err
	}
	err = conn.SetDeadline(time.Now().Add(streamTimeout))
	if err == nil {
		_, err = nodecall.Exchange(conn, nodecall.Stream, nil, 0)
	}
	if err == nil {
		err = conn.SetDeadline(time.Time{})
	}
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, nil
}
