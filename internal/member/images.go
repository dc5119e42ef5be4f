package member

import (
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
	select {
	case <-done:
		return nil
	case <-m.o.Cancel:
		return ErrCancelled
	case <-over:
		return fmt.Errorf("%s did not happen within initial.broker.registration.timeout.ms: a majority of the voters must run and reach each other (%s)", what, m.voters())
	}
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
