package member

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/peer"
)

// lazyLink is a link that is opened at its first use, because most nodes are never asked. Reports
// and schemas have such links. They may take a second, so they must not share one with heartbeats.
type lazyLink struct {
	mu     sync.Mutex
	link   *peer.Link
	closed bool
}

// open returns the link, or nil after close.
func (r *lazyLink) open(o peer.LinkOptions) *peer.Link {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.link == nil && !r.closed {
		r.link = peer.Open(o)
	}
	return r.link
}

func (r *lazyLink) close() {
	r.mu.Lock()
	link := r.link
	r.link, r.closed = nil, true
	r.mu.Unlock()
	if link != nil {
		link.Close()
	}
}

// AskForReport sends a request of package observe to another broker and waits for the response. It
// waits for a connection, too, until ctx ends.
func (ls *Links) AskForReport(ctx context.Context, broker int32, frame []byte) ([]byte, error) {
	type result struct {
		response []byte
		err      error
	}
	for {
		var link *peer.Link
		if l := ls.toBroker(broker); l != nil {
			link = l.reports.open(l.patient())
		}
		if link == nil {
			return nil, errNoMember
		}
		results := make(chan result, 1)
		link.Ask(frame, func(response []byte, err error) { results <- result{response, err} })
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case a := <-results:
			if !errors.Is(a.err, peer.ErrUnreachable) {
				return a.response, a.err
			}
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(10 * time.Millisecond):
		}
	}
}
