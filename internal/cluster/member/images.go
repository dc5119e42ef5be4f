package member

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
)

// imageWaiter waits for a certain cluster image.
type imageWaiter struct {
	ready func(im *meta.Image) bool
	then  func()
}

// whenImage calls then as soon as ready accepts the image of this node. That may be at once, or
// later on the quorum's goroutine. It must not be called on an event loop.
func (m *Member) whenImage(ready func(im *meta.Image) bool, then func()) {
	w := &imageWaiter{ready, then}
	m.waiting.Lock()
	m.waiting.list = append(m.waiting.list, w)
	m.waiting.Unlock()
	m.wakeWaiters(m.Applied()) // the image may have come before the waiter was added
}

// wakeWaiters calls the waiters that accept the new image.
func (m *Member) wakeWaiters(im *meta.Image) {
	var turn []*imageWaiter
	m.waiting.Lock()
	rest := m.waiting.list[:0]
	for _, w := range m.waiting.list {
		if w.ready(im) {
			turn = append(turn, w)
		} else {
			rest = append(rest, w)
		}
	}
	clear(m.waiting.list[len(rest):])
	m.waiting.list = rest
	m.waiting.Unlock()
	for _, w := range turn {
		w.then()
	}
}

// wait waits during a start until ready accepts the image. what names the event for the error
// message.
func (m *Member) wait(what string, ready func(im *meta.Image) bool, over <-chan time.Time) error {
	done := make(chan struct{})
	m.whenImage(ready, func() { close(done) })
	_, err := await(m, done, over)
	if err == errTimeout {
		return m.timeoutError(what)
	}
	return err
}

// timeoutError returns the error of a start that has waited too long for an event.
func (m *Member) timeoutError(what string) error {
	why := fmt.Sprintf("a majority of the voters must run and reach each other (%s)", m.voters())
	if awaited := m.quorum.Awaited(); awaited != nil {
		why = fmt.Sprintf("%s is a copy, so this node votes only after the voters %v have answered. Start them. "+
			"If they are lost for good and the copy has the last state of this node, start once with %s=true", m.o.Metadata.Path(), awaited, trustCopy)
	}
	if refusal := m.lastRefusal.Load(); refusal != nil {
		why += ". The controller has refused this node: " + *refusal
	}
	return fmt.Errorf("%s did not happen within initial.broker.registration.timeout.ms: %s", what, why)
}

// errTimeout is returned by await when its time is over.
var errTimeout = errors.New("the time for the start is over")

// await waits during a start for a result. over may be nil. Every wait of a start goes through here,
// so that a fatal error ends it at once.
func await[T any](m *Member, result <-chan T, over <-chan time.Time) (value T, err error) {
	select {
	case value = <-result:
	case <-m.aborted.done:
	case <-m.o.Cancel:
		err = ErrCancelled
	case <-over:
		err = errTimeout
	}
	select {
	case <-m.aborted.done: // the result may be a consequence of the error
		err = m.aborted.err
	default:
	}
	return value, err
}

// abortStart ends a start that still waits, with the first such error.
func (m *Member) abortStart(err error) {
	m.aborted.once.Do(func() {
		m.aborted.err = err
		close(m.aborted.done)
	})
}

// fatal is called when the metadata log or the controller listener has failed.
func (m *Member) fatal(err error) {
	m.abortStart(err)
	m.o.Fatal(err)
}

// voters returns the voters and their addresses as text, for messages.
func (m *Member) voters() string {
	var list []string
	m.image().EachNode(func(n *meta.Node) bool {
		if n.Votes {
			list = append(list, config.Voter{ID: n.ID, Host: n.Host, Port: n.Port}.String())
		}
		return true
	})
	if list == nil {
		return strings.Join(m.search.named, ", ")
	}
	return strings.Join(list, ", ")
}
