package txn

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/wire"
)

func TestEventsNameBothProducers(t *testing.T) {
	var got []string
	var sender Sender
	s := New(Options{
		NewProducerID: func() (int64, bool) { return 1, true },
		OnEvent:       func(e Event) { got = append(got, e.Transaction+" "+e.ClientID+": "+e.Cause) },
		Sender:        func() Sender { return sender },
	})
	s.Loaded(0)
	initAs := func(client string, id int64, epoch int16) ProducerResponse {
		sender.Client = &events.Client{ClientID: client}
		defer func() { sender.Client = nil }()
		return s.InitProducerID(0, &InitRequest{Version: 5, TransactionalID: "x", TimeoutMs: 1000, ProducerID: id, ProducerEpoch: epoch})
	}
	begin := func(p ProducerResponse) {
		s.AddPartitions(0, &PartitionsRequest{Version: 5, TransactionalID: "x", ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch,
			Topics: []TopicPartitions{{Topic: "t", Partitions: []int32{0}}}})
	}
	p := initAs("a", -1, -1)
	initAs("a", p.ProducerID, p.ProducerEpoch) // a producer that raises its own epoch fences nobody
	begin(initAs("b", -1, -1))
	initAs("c", -1, -1)
	s.MarkerWritten(0, s.TakeMarkers()[0], 0, wire.None)
	begin(initAs("c", -1, -1)) // the repetition after the abort is the same event
	s.AbortTimedOut(1001)
	want := []string{
		"x b: took over the id, and fenced the previous producer a",
		"x c: took over the id, and fenced the previous producer b, whose open transaction is aborted",
		"x c: aborted and its producer fenced, because it was open for longer than the transaction timeout of 1000 ms",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q\nwant %q", got, want)
	}
}
