package member

import (
	"encoding/json"
	"time"

	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/meta"
)

// undecided is the largest length of a response that has only a header, in bytes. A node that is no
// longer the controller sends one.
const undecided = 5

// Forward sends a client's request to the controller. done gets the response as soon as this node
// has applied the decision, so a client that continues at once finds its result here. done gets nil
// if this node has to handle the request itself: because it is the controller now, because none was
// found before over, or because the controller has refused the request as broken. The frame must
// stay valid until then.
func (m *Member) Forward(frame []byte, over time.Time, done func(response []byte)) {
	leader := m.quorum.Leader()
	again := func() {
		if !m.Repeats(over) {
			done(nil)
			return
		}
		time.AfterFunc(askAgain, func() { m.Forward(frame, over, done) })
	}
	l := m.link(leader)
	switch {
	case leader == m.id:
		done(nil)
		return
	case l == nil:
		again()
		return
	}
	l.ask.Ask(frame, func(response []byte, err error) {
		switch {
		case err == nil && len(response) == 0:
			done(nil)
		case err != nil || len(response) <= undecided:
			again()
		default:
			m.whenDecided(l, func() { done(response) })
		}
	})
}

// whenDecided calls then when this node has applied all decisions that the leader has made so far.
func (m *Member) whenDecided(leader *links, then func()) {
	leader.ask.Ask(keyed(askKey, []byte("{}")), func(b []byte, err error) {
		var at controllerResponse
		if err != nil || json.Unmarshal(b, &at) != nil {
			then() // the leader is gone, but its response is valid
			return
		}
		m.whenImage(func(im *meta.Image) bool { return im.Index() >= at.Index }, then)
	})
}

// Ask sends a client's request to another broker. answer gets the response, or nil after an error.
// It reports false, and does not call answer, if the broker is unknown.
func (m *Member) Ask(broker int32, frame []byte, answer func(response []byte)) bool {
	l := m.link(broker)
	return l != nil && ask(l.ask, frame, answer)
}

// SendMarkers is Ask for markers of transactions.
func (m *Member) SendMarkers(broker int32, frame []byte, answer func(response []byte)) bool {
	l := m.link(broker)
	return l != nil && ask(l.markers, frame, answer)
}

// AskCoordinator is Ask for questions to the transaction coordinator on another node.
func (m *Member) AskCoordinator(broker int32, frame []byte, answer func(response []byte)) bool {
	l := m.link(broker)
	return l != nil && ask(l.questions, frame, answer)
}

// AskForShares is Ask for requests to the share coordinator on another node, and for dead letters.
func (m *Member) AskForShares(broker int32, frame []byte, answer func(response []byte)) bool {
	l := m.link(broker)
	return l != nil && ask(l.shares, frame, answer)
}

func ask(l *peer.Link, frame []byte, answer func(response []byte)) bool {
	l.Ask(frame, func(response []byte, _ error) { answer(response) })
	return true
}
