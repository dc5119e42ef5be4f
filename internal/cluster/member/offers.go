package member

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"time"

	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/wire"
)

// Each node offers each other node a spare connection, for the case that its own controller listener
// cannot be reached. Package peer describes the use of an offer. This file has its beginning.
//
// An offer is a controllerRequest with Who and Offer. A node that accepts it sends an empty frame, and
// one that refuses it an error. Release 0.4.0 and earlier ones ignore Offer, and introduce themselves.
// So they never see a frame that they do not know, whatever the level of the cluster.

// offer identifies the node that offers a connection.
type offer struct {
	Node int32
	// Address is that of its controller listener. It tells the node from another process with its id.
	Address string
}

const (
	// offerWithin limits the time to connect and to get the response to an offer.
	offerWithin = 2 * time.Second
	// The pause after a failed offer doubles from offerPause to offerPauseMost.
	offerPause     = 20 * time.Millisecond
	offerPauseMost = time.Second
	// takenLogEvery is the shortest time between two messages about the offers that one node has taken.
	takenLogEvery  = 10 * time.Minute
	pingsPerSecond = 3
)

// offerTo keeps an offer at another node until ctx ends.
func (m *Member) offerTo(ctx context.Context, id int32, l *nodeLinks) {
	var loggedAt time.Time
	for pause := offerPause; ; {
		// The lanes find out whether the node runs and accepts the login of this one.
		if self, ok := m.locator.selfAsMember(0); ok && l.ask.Connected() {
			own := &offer{Node: m.id, Address: addressOf(&self).Address()}
			socket, err := m.offerOnce(ctx, l, own)
			if err == nil {
				if time.Since(loggedAt) > takenLogEvery {
					loggedAt = time.Now()
					m.o.Log.Info("another node cannot connect to this one, and uses connections that this one opens", "node", id, "address", own.Address)
				}
				m.adopt(m.o.Config.ControllerListener().Name, socket)
				pause = offerPause
				continue
			}
			pause = min(2*pause, offerPauseMost)
		} else {
			pause = 2 * offerPause
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

// offerOnce makes one offer, and returns its socket when the other node takes it.
func (m *Member) offerOnce(ctx context.Context, l *nodeLinks, own *offer) (socket *net.TCPConn, err error) {
	direct := *l.dialer
	direct.Reverse = nil
	conn, err := direct.Dial(ctx, l.address, offerWithin, nil)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer func() {
		if !stop() {
			socket, err = nil, ctx.Err()
		} else if err != nil {
			_ = conn.Close()
		}
	}()
	if err := conn.SetDeadline(time.Now().Add(offerWithin)); err != nil {
		return nil, err
	}
	request := &controllerRequest{Who: true, details: details{Offer: own, Cluster: m.image().ClusterID()}}
	response, err := nodecall.Exchange(conn, nodecall.Controller, request.encode(), maxIntroduction)
	if err != nil {
		return nil, err
	}
	if len(response) == 0 {
		return l.reverse.Offer(conn)
	}
	l.reverse.Reached()
	var refusal controllerResponse
	if json.Unmarshal(response, &refusal) == nil && refusal.Who != nil && conn.SetDeadline(time.Time{}) == nil {
		// The node has an earlier release. The end of the connection shows its next start.
		_, _ = io.Copy(io.Discard, conn)
	}
	return nil, errOfferRefused
}

var errOfferRefused = errors.New("the other node has refused the offer")

// linksFor returns the connections to the sender of an offer, or nil if this node refuses the offer.
func (m *Member) linksFor(a *controllerRequest) *nodeLinks {
	l := m.Links.to(a.Offer.Node)
	if l == nil || !m.quorumOpen.Load() {
		return nil
	}
	im := m.image()
	if own := im.ClusterID(); own != "" && a.Cluster != "" && a.Cluster != own {
		return nil
	}
	if a.Offer.Address != l.address && a.Offer.Address != addressOf(im.Node(a.Offer.Node)).Address() {
		return nil
	}
	return l
}

// acceptOffer takes over the connection of an offer. It returns the response if it refuses the offer.
func (m *Member) acceptOffer(a *controllerRequest, c *netio.Conn, r *netio.Reply) (refusal *controllerResponse) {
	l := m.linksFor(a)
	if l == nil {
		return &controllerResponse{Code: wire.InvalidRequest, Message: "this node does not know the sender of the offer at that address"}
	}
	r.Discard()
	c.Detach(func(conn net.Conn, err error) {
		if err == nil {
			l.hold(conn)
		}
	})
	return nil
}

// hold confirms an offer and keeps it. It does not block, because the socket of a new connection has room
// for the confirmation.
func (l *nodeLinks) hold(conn net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.offersEnded {
		_ = conn.Close()
	} else if _, err := conn.Write(emptyFrame[:]); err != nil {
		_ = conn.Close()
	} else {
		l.reverse.Hold(conn)
	}
}

// newReverse returns the state of the offers between this node and another one.
func (ls *Links) newReverse(id int32, l *nodeLinks) *peer.Reverse {
	return peer.NewReverse(func(silent bool) {
		ls.log.Info("this node cannot connect to another one, and uses connections that the other one opens", "node", id, "address", l.address)
		if silent {
			l.eachLane((*peer.Link).Reset)
		}
	})
}

// beginOffers starts to make offers to a node, and to watch those that it makes.
func (ls *Links) beginOffers(id int32, l *nodeLinks) {
	ctx, cancel := context.WithCancel(context.Background())
	l.stopOffers = cancel
	l.offers.Go(func() { l.reverse.Watch(ctx, ls.pingPause) })
	l.offers.Go(func() { ls.offerTo(ctx, id, l) })
}

// pingPause returns the seconds between two pings of an offer. It grows with the cluster, so that a node
// sends about pingsPerSecond in all.
func (ls *Links) pingPause() int {
	if !ls.hasStreamLevel() {
		return 1
	}
	return (len(*ls.all.Load()) + pingsPerSecond - 1) / pingsPerSecond
}

// endOffers closes the offers in both directions. It may be called more than once.
func (l *nodeLinks) endOffers() {
	if l.reverse == nil {
		return
	}
	l.mu.Lock()
	l.offersEnded = true
	l.mu.Unlock()
	l.stopOffers()
	l.offers.Wait()
}

// AdoptWith is called by netio before the controller listener opens. adopt serves a socket as if that
// listener had accepted it.
func (l controllerListener) AdoptWith(adopt func(listener string, socket *net.TCPConn)) {
	l.m.adopt = adopt
}
