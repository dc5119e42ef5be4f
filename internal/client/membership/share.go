package membership

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/client/stall"
)

// Share acknowledges the records of a member of a share group.
type Share struct {
	Client  *kgo.Client
	Monitor *stall.Monitor // watches Client
	Group   string
	Timeout time.Duration // the longest wait for an acknowledgement without progress
	// With a Pulse, each response of any broker counts as progress. A leader holds an acknowledgement
	// while the share coordinator stalls, which a member without an end should outlast.
	Pulse *stall.Pulse

	lockTime time.Duration // the time for which the group locks a record, as far as known
}

// ComesAgain reports whether the lock of a record has ended while it waited in the client for a
// slow member, so that the broker delivers it again. A record is left out only once, because the
// broker drops it after a few deliveries.
func ComesAgain(one *kgo.Record) bool {
	return one.DeliveryCount() == 1 && time.Now().After(one.AcquisitionDeadline())
}

// Handle passes records of the last poll to handle, which returns how many it has completed, and
// accepts those. If that is slow, Handle renews the locks of the rest at half of their time. It
// releases the other records of the poll.
func (s *Share) Handle(ctx context.Context, records []*kgo.Record, handle func(context.Context, []*kgo.Record) (int, error)) (err error) {
	var lockedUntil time.Time
	if len(records) > 0 {
		first := slices.MinFunc(records, func(a, b *kgo.Record) int { return a.AcquisitionDeadline().Compare(b.AcquisitionDeadline()) })
		lockedUntil = first.AcquisitionDeadline()
		s.lockTime = max(s.lockTime, time.Until(lockedUntil))
	}
	accepted, handled := 0, 0
	for handled < len(records) && err == nil {
		if time.Until(lockedUntil) < s.lockTime/2 {
			lockedUntil = time.Now().Add(s.lockTime)
			if err := s.acknowledge(ctx, kgo.AckAccept, records[accepted:handled]); err != nil {
				return err
			}
			accepted = handled
			// The renewal has its own request, because a group may forbid it.
			if err := s.acknowledge(ctx, kgo.AckRenew, records[handled:]); err != nil {
				return err
			}
		}
		var n int
		n, err = handle(ctx, records[handled:min(handled+portion, len(records))])
		handled += n
	}
	if accepted < handled {
		s.Client.MarkAcks(kgo.AckAccept, records[accepted:handled]...)
	}
	s.Client.MarkAcks(kgo.AckRelease)
	failed := s.flushAcks(ctx)
	return cmp.Or(err, failed)
}

func (s *Share) acknowledge(ctx context.Context, status kgo.AckStatus, records []*kgo.Record) error {
	if len(records) == 0 { // the client would mark all records of the poll
		return nil
	}
	s.Client.MarkAcks(status, records...)
	return s.flushAcks(ctx)
}

// flushAcks waits for the responses to the acknowledgements. They follow a fetch on its connection,
// so the wait goes on while that makes progress, but not after the end of ctx.
func (s *Share) flushAcks(ctx context.Context) error {
	for {
		waiting, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.Timeout)
		err := s.Client.FlushAcks(waiting)
		cancel()
		if err == nil {
			return nil
		}
		silence := time.Since(s.Monitor.BusyUntil())
		if s.Pulse != nil {
			silence = min(silence, s.Pulse.Silence())
		}
		if ctx.Err() != nil || silence >= s.Timeout {
			return fmt.Errorf("acknowledgement in group %q: %w", s.Group, err)
		}
	}
}
