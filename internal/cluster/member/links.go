package member

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/cluster/leaderwait"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/meta"
)

// Links has the connections of this node to the other members of the quorum. Its exported methods
// may be called on any goroutine.
type Links struct {
	image   func() *meta.Image
	dialer  *peer.Dialer
	died    func(id int32) // called when the address of a node refuses connections
	stopped func() bool    // reports whether Client.Stop was called
	log     *slog.Logger
	offerTo func(ctx context.Context, id int32, l *nodeLinks) // Member.offerTo
	all     atomic.Pointer[map[int32]*nodeLinks]
	// brokers has the connections to the listeners that brokers have registered for each other.
	brokers atomic.Pointer[map[int32]*nodeLinks]
	closing sync.WaitGroup // goroutines that close replaced elements of brokers
}

func (ls *Links) hasStreamLevel() bool { return ls.image().Level() >= meta.StreamLevel }

// nodeLinks are the connections to one other node, one for each lane.
type nodeLinks struct {
	address  string
	listener string // name of a listener for clients; "" for the controller listener
	dialer   *peer.Dialer
	raft     *peer.Link // It is nil at a listener for clients.
	ask      *peer.Link // This is the link of nodecall.LaneControl.

	reverse    *peer.Reverse // It is nil at a listener for clients.
	stopOffers func()
	offers     sync.WaitGroup

	outage outage
	leader leaderwait.Leader // It is unused at a listener for clients.

	mu          sync.Mutex
	offersEnded bool
	lanes       [nodecall.Lanes]*peer.Link // A lazy lane is nil before its first use.
	closed      bool
}

// respondWithin is the time in which a node responds on the lanes after nodecall.LaneControl. It is
// longer than the waits for replicas there. After that the requests are repeated, to another node if
// the partitions have a new leader.
const respondWithin = 15 * time.Second

// newControllerLinks returns the connections to the controller listener of a node.
func (ls *Links) newControllerLinks(id int32, address string) *nodeLinks {
	dialer := *ls.dialer
	l := &nodeLinks{address: address, dialer: &dialer}
	l.reverse = ls.newReverse(id, l)
	dialer.Reverse = l.reverse
	dialer.Verify = ls.expectNode(id, address)
	l.raft = peer.Open(peer.LinkOptions{Address: address, Dialer: dialer, Refused: func() {
		l.outage.noteRefusal(time.Now())
		ls.died(id)
	}})
	l.lanes[nodecall.LaneRaft] = l.raft
	ls.watchLeader(id, l)
	l.openLanes()
	ls.beginOffers(id, l)
	return l
}

// openLanes opens the lanes for requests that are not lazy.
func (l *nodeLinks) openLanes() {
	l.ask = peer.Open(peer.LinkOptions{Address: l.address, Dialer: *l.dialer})
	l.lanes[nodecall.LaneControl] = l.ask
	for lane := nodecall.LaneControl + 1; !lane.Lazy(); lane++ {
		l.lane(lane)
	}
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
	l.endOffers()
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.eachLane((*peer.Link).Close)
}

// resetControllerLanes fails the open requests that this node has sent to the other as the controller.
func (l *nodeLinks) resetControllerLanes() {
	l.ask.Reset()
	l.mu.Lock()
	elections := l.lanes[nodecall.LaneElections]
	l.mu.Unlock()
	if elections != nil {
		elections.Reset()
	}
}

// eachLane calls do for the link of each open lane.
func (l *nodeLinks) eachLane(do func(*peer.Link)) {
	l.mu.Lock()
	lanes := l.lanes
	l.mu.Unlock()
	for _, link := range lanes {
		if link != nil {
			do(link)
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
		all[id] = ls.newControllerLinks(id, address)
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

// endOffers closes all offers. Otherwise the other nodes would take them from a node that has stopped
// listening.
func (ls *Links) endOffers() {
	for _, l := range *ls.all.Load() {
		l.endOffers()
	}
}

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
	dialer := *l.dialer
	dialer.Verify = nil // The leader checks the first frame, which saves a round trip.
	return askForStream(l.address, &dialer)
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

// emptyFrame confirms a request for a stream, and an offer.
var emptyFrame = [4]byte{}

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
