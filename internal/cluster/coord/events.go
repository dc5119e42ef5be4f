package coord

import (
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/wire"
)

// keepEvent is the option OnEvent of the shard's state machine.
func (s *shard) keepEvent(e events.Event) {
	if s.runner.o.OnEvent != nil {
		s.events = append(s.events, e.Clone())
	}
}

// currentSender is the option Sender of the shard's state machine.
func (s *shard) currentSender() events.Sender { return s.sender }

// emitEvents passes the new events on like responses: when the records so far are durable. If those
// are lost, the events have not happened.
func (s *shard) emitEvents() {
	list := s.events
	if list == nil {
		return
	}
	s.events = nil
	s.pending.afterDurable(len(list) <= guestTasks, func(code wire.Code) {
		if code != wire.None {
			return
		}
		for _, e := range list {
			s.runner.o.OnEvent(e)
		}
	})
}

// as calls decide as a part of a client's request, inside the decision of another task or of a
// timer.
func (s *shard) as(sender events.Sender, decide func()) {
	outer := s.sender
	s.sender = sender
	decide()
	s.sender = outer
}
