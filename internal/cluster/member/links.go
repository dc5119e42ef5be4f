package member

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/config"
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

// nodeLinks are the connections to one other node. Raft has its own, so that requests do not delay
// its messages. Responses come in the order of the requests. So requests for transactions and for
// share groups, whose responses may wait for replicas, have connections of their own.
type nodeLinks struct {
	address            string
	listener           string // name of a listener for clients; "" for the controller listener
	dialer             *peer.Dialer
	raft               *peer.Link // nil at a listener for clients
	ask                *peer.Link
	markers, questions *peer.Link
	shares             *peer.Link
	reports            lazyLink
	schemas            [schemaLinks]lazyLink
}

// respondWithin is the time in which a node responds to requests of the transaction coordinator. It
// is longer than the waits for replicas there. After that they are repeated, to another node if the
// partitions have a new leader.
const respondWithin = 15 * time.Second

// newLinks opens all connections but that for Raft.
func newLinks(address string, dialer *peer.Dialer) *nodeLinks {
	l := &nodeLinks{address: address, dialer: dialer, ask: peer.Open(peer.LinkOptions{Address: address, Dialer: *dialer})}
	l.markers, l.questions, l.shares = peer.Open(l.patient()), peer.Open(l.patient()), peer.Open(l.patient())
	return l
}

// patient returns the options of a link whose responses may wait for replicas.
func (l *nodeLinks) patient() peer.LinkOptions {
	return peer.LinkOptions{Address: l.address, Dialer: *l.dialer, ResponseTimeout: respondWithin}
}

func (l *nodeLinks) close() {
	if l.raft != nil {
		l.raft.Close()
	}
	l.ask.Close()
	l.markers.Close()
	l.questions.Close()
	l.shares.Close()
	l.reports.close()
	for i := range l.schemas {
		l.schemas[i].close()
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
		all[id] = newLinks(address, ls.dialer)
		all[id].raft = peer.Open(peer.LinkOptions{Address: address, Dialer: *ls.dialer, Refused: func() { ls.died(id) }})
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

// Send sends a Raft message, which may be lost. It implements quorum.Transport.
func (ls *Links) Send(to int32, message []byte) {
	if l := ls.to(to); l != nil {
		l.raft.Send(keyed(raftKey, message))
	}
}

func keyed(key int16, message []byte) []byte {
	return append([]byte{byte(key >> 8), byte(key)}, message...)
}

var errNoMember = errors.New("it is not a member of the metadata quorum")

// dialStream connects to another broker and turns the connection into a stream. It is
// replicationOptions.Dial.
func (ls *Links) dialStream(broker int32) (net.Conn, error) {
	l := ls.toBroker(broker)
	if l == nil {
		return nil, fmt.Errorf("broker %d: %w", broker, errNoMember)
	}
	return askForStream(l.address, l.dialer)
}

// Ask sends a client's request to another broker. onResponse gets the response, or nil after an
// error. It reports false, and does not call onResponse, if the broker is unknown.
func (ls *Links) Ask(broker int32, frame []byte, onResponse func(response []byte)) bool {
	l := ls.toBroker(broker)
	return l != nil && ask(l.ask, frame, onResponse)
}

// SendMarkers is Ask for markers of transactions.
func (ls *Links) SendMarkers(broker int32, frame []byte, onResponse func(response []byte)) bool {
	l := ls.toBroker(broker)
	return l != nil && ask(l.markers, frame, onResponse)
}

// AskCoordinator is Ask for questions to the transaction coordinator on another node.
func (ls *Links) AskCoordinator(broker int32, frame []byte, onResponse func(response []byte)) bool {
	l := ls.toBroker(broker)
	return l != nil && ask(l.questions, frame, onResponse)
}

// AskForShares is Ask for requests to the share coordinator on another node, and for dead letters.
func (ls *Links) AskForShares(broker int32, frame []byte, onResponse func(response []byte)) bool {
	l := ls.toBroker(broker)
	return l != nil && ask(l.shares, frame, onResponse)
}

// schemaLinks is the number of connections between which the schema registry chooses.
const schemaLinks = 5

// AskForSchemas sends a request of the schema registry to another broker, over one of its connections.
// done is that of peer.Link.Ask. The first request opens the connection and gets peer.ErrUnreachable.
func (ls *Links) AskForSchemas(broker int32, connection int, frame []byte, done func(response []byte, err error)) {
	if l := ls.toBroker(broker); l != nil {
		if link := l.schemas[connection].open(l.patient()); link != nil {
			link.Ask(frame, done)
			return
		}
	}
	done(nil, peer.ErrUnreachable)
}

func ask(l *peer.Link, frame []byte, onResponse func(response []byte)) bool {
	l.Ask(frame, func(response []byte, _ error) { onResponse(response) })
	return true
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
	ask := binary.BigEndian.AppendUint32(nil, 2)
	ask = binary.BigEndian.AppendUint16(ask, uint16(streamKey))
	var response [len(streamTaken)]byte
	err = conn.SetDeadline(time.Now().Add(streamTimeout))
	if err == nil {
		_, err = conn.Write(ask)
	}
	if err == nil {
		_, err = io.ReadFull(conn, response[:])
	}
	if err == nil && response != streamTaken {
		err = fmt.Errorf("unexpected response to a request for a stream: %x", response)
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
