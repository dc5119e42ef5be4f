package member

import (
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/quorum"
	"github.com/millrace/millrace/wire"
)

// voterEvery is the time between two attempts to change the voters.
const voterEvery = 50 * time.Millisecond

// voterLag is the longest time in ms since a node was last caught up at which it can become a
// voter.
const voterLag = 1000

// errAlone is the response of a node without other nodes to changes of the voters.
var errAlone = &meta.Refusal{Code: wire.UnsupportedVersion, Message: "This node runs alone, so it cannot have other voters: start it with controller.quorum.bootstrap.servers"}

// Voters returns the voters of the metadata quorum. A node that runs alone is its own voter, whose
// address is empty.
func (m *Member) Voters() (list []meta.Node) {
	m.image().EachNode(func(n *meta.Node) bool {
		if n.Votes {
			list = append(list, *n)
		}
		return true
	})
	if m.alone && list == nil {
		list = append(list, meta.Node{ID: m.id, Votes: true})
	}
	return list
}

// AddVoter makes a node a voter as soon as it has caught up with the leader. It tries again until
// over. done gets the result.
func (m *Member) AddVoter(id int32, directory wire.UUID, over time.Time, done func(error)) {
	if m.alone {
		done(errAlone)
		return
	}
	again := func(why error) {
		if !m.Repeats(over) {
			done(why)
			return
		}
		time.AfterFunc(voterEvery, func() { m.AddVoter(id, directory, over, done) })
	}
	m.quorum.Replicas(func(list []quorum.Replica, err error) {
		if err != nil {
			done(wire.NotLeaderOrFollower)
			return
		}
		for _, r := range list {
			if r.Node == id && r.Directory == directory && !r.Votes && r.CaughtUp < m.o.Wall()-voterLag {
				again(&meta.Refusal{Code: wire.RequestTimedOut, Message: "The node has not caught up with the metadata log yet"})
				return
			}
		}
		m.changeVoters(func(im *meta.Image) ([]meta.Record, error) { return meta.AddVoter(im, id, directory) }, again, done)
	})
}

// RemoveVoter makes a node an observer. While another change of the voters is in progress, it tries
// again until over. done gets the result.
func (m *Member) RemoveVoter(id int32, directory wire.UUID, over time.Time, done func(error)) {
	if m.alone {
		done(errAlone)
		return
	}
	m.changeVoters(func(im *meta.Image) ([]meta.Record, error) { return meta.RemoveVoter(im, id, directory) }, func(why error) {
		if !m.Repeats(over) {
			done(why)
			return
		}
		time.AfterFunc(voterEvery, func() { m.RemoveVoter(id, directory, over, done) })
	}, done)
}

// changeVoters proposes a change of the voters. It calls again if another change is in progress.
func (m *Member) changeVoters(decide func(im *meta.Image) ([]meta.Record, error), again, done func(error)) {
	m.quorum.Propose(func(im *meta.Image, _ int64) ([]meta.Record, error) { return decide(im) }, func(_ *meta.Image, err error) {
		if errors.Is(err, quorum.ErrMembersChange) {
			again(&meta.Refusal{Code: wire.RequestTimedOut, Message: "Another change of the voters is not finished yet"})
			return
		}
		done(err)
	})
}

// autoJoins reports whether this node becomes a voter by itself.
func (m *Member) autoJoins() bool {
	return m.o.Config.Bool("controller.quorum.auto.join.enable") && m.mayVote()
}

func (m *Member) mayVote() bool {
	return slices.Contains(m.o.Config.List("process.roles"), "controller")
}

// requestVote asks the controller to make this node a voter, if it is due a vote. That is so with
// automatic joins, after the loss of its metadata disk, and if it is named as a voter but the cluster
// was founded without it. In the last two cases a vote that an operator removes stays removed until
// a restart.
func (m *Member) requestVote() {
	self := m.image().Node(m.id)
	if self == nil || self.Votes {
		m.hasVoted = m.hasVoted || self != nil
		return
	}
	request := &controllerRequest{Join: self}
	switch {
	case m.autoJoins():
	case m.hasVoted || !m.mayVote():
		return
	case m.replacesVoter:
	case !m.isFounder() && m.search.names(m.id):
		request.IfNamed = true
	default:
		return
	}
	m.askControllerOnce(request, func(*controllerResponse) {}) // the next call checks the result
}
