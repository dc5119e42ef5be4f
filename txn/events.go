package txn

import (
	"fmt"

	"github.com/millrace/millrace/internal/capacity"
	"github.com/millrace/millrace/internal/events"
)

type (
	// Event says why a producer has lost its transactional id, or has not got one. Events are not
	// stored, and a replay makes none.
	Event = events.Event
	// Sender is the client of a request.
	Sender = events.Sender
)

// noteFenced notes that the present request has fenced the last producer of a transactional id. The
// coordinator cannot know whether that producer still runs.
func (s *Shard) noteFenced(t *transaction, consequence string) {
	e := Event{Kind: events.ProducerFenced, Object: events.Object{Transaction: t.id}, Cause: "took over the id, and fenced the previous producer"}
	if t.client != nil {
		e.Affected = t.client.ClientID
		e.Cause += " " + t.client.Name()
	}
	e.Cause += consequence
	if by := s.options.Sender().Client; by != nil {
		e.Client = *by
	}
	t.isFenced = true
	s.options.OnEvent(e)
}

// noteLimit notes that something was refused for a lack of memory. client may be nil.
func (s *Shard) noteLimit(id string, client *events.Client, what string) {
	e := capacity.TransactionalIDs.Refusal(what)
	e.Transaction = id
	if client != nil {
		e.Client = *client
	}
	s.options.OnEvent(e)
}

func (s *Shard) noteTimeout(t *transaction) {
	e := Event{Kind: events.TransactionTimedOut, Object: events.Object{Transaction: t.id},
		Cause: fmt.Sprintf("aborted and its producer fenced, because it was open for longer than the transaction timeout of %d ms", t.timeoutMs)}
	if t.client != nil {
		e.Client = *t.client
	}
	s.options.OnEvent(e)
}
