package ops

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/client"
)

// The methods of this file need a snapshot with a quorum.

// Member returns a voter or an observer, or nil.
func (s *Snapshot) Member(id int32) *client.Voter {
	for _, m := range slices.Concat(s.Quorum.Voters, s.Quorum.Observers) {
		if m.ID == id {
			return &m
		}
	}
	return nil
}

// Votes reports whether a node is a voter.
func (s *Snapshot) Votes(id int32) bool { return slices.Contains(s.Quorum.VoterIDs(), id) }

// Responds reports whether a broker or a separate controller is up.
func (s *Snapshot) Responds(id int32) bool {
	return s.IsUp(id) || slices.ContainsFunc(s.Controllers, func(c client.ControllerState) bool { return c.ID == id && c.Up })
}

// works reports whether a node responds and follows the metadata. A node whose disk hangs only
// responds.
func (s *Snapshot) works(id int32) bool { return s.Responds(id) && !slices.Contains(s.Outdated, id) }

// TakesPart reports whether a member takes part in the quorum now.
func (s *Snapshot) TakesPart(m client.Voter) bool {
	hasCaughtUp := s.Node(m.ID) != nil || m.ID == s.Quorum.Leader || m.CaughtUp != nil
	return s.works(m.ID) && hasCaughtUp && !storesNothing(m) && !slices.Contains(s.Quorum.Behind(), m.ID)
}

// storePatience is how long a member may take to acknowledge the committed metadata.
const storePatience = 2 * time.Second

// storesNothing reports whether a member responds to the leader of the quorum, but does not acknowledge
// the committed metadata. A node with a hung disk does that, while it applies the metadata from memory.
func storesNothing(m client.Voter) bool {
	return m.Lag > 0 && m.Heard != nil && (m.CaughtUp == nil || *m.CaughtUp > storePatience.Milliseconds())
}

// awaitFirstAcks repeats a survey for up to storePatience while a new leader waits for the first
// acknowledgement of a working member. Until then, that member looks as if it stored nothing.
func awaitFirstAcks(ctx context.Context, survey func() (*Snapshot, error)) (*Snapshot, error) {
	s, err := survey()
	for begin := time.Now(); err == nil && s.lacksFirstAck() && time.Since(begin) < storePatience; {
		if err := clock.Sleep(ctx, 100*time.Millisecond); err != nil {
			return nil, err
		}
		s, err = survey()
	}
	return s, err
}

func (s *Snapshot) lacksFirstAck() bool {
	return slices.ContainsFunc(slices.Concat(s.Quorum.Voters, s.Quorum.Observers), func(m client.Voter) bool {
		return m.CaughtUp == nil && storesNothing(m) && s.works(m.ID)
	})
}

// OtherVoters returns the voters other than a node: those that take part, and those that do not.
func (s *Snapshot) OtherVoters(id int32) (running, down []int32) {
	for _, m := range s.Quorum.Voters {
		switch {
		case m.ID == id:
		case s.TakesPart(m):
			running = append(running, m.ID)
		default:
			down = append(down, m.ID)
		}
	}
	return running, down
}

// CheckExists returns an error unless a node is a broker or a member of the quorum.
func (s *Snapshot) CheckExists(id int32) error {
	if s.Node(id) != nil || s.Member(id) != nil {
		return nil
	}
	var others []int32
	for _, c := range s.Controllers {
		others = append(others, c.ID)
	}
	return s.NoSuchNode(id, others...)
}
