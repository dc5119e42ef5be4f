package member

import (
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/cluster/forward"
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
var errAlone = &meta.Refusal{
	Code: wire.UnsupportedVersion, Message: "This node runs alone, so it cannot have other voters: start it with controller.quorum.bootstrap.servers",
}

// Voters returns the voters of the metadata quorum. A node that runs alone is its own voter, whose
// address is empty.
func (c *Controller) Voters() (list []meta.Node) {
	c.image().EachNode(func(n *meta.Node) bool {
		if n.Votes {
			list = append(list, *n)
		}
		return true
	})
	if c.alone && list == nil {
		list = append(list, meta.Node{ID: c.id, Votes: true})
	}
	return list
}

// AddVoter makes a node a voter as soon as it has caught up with the leader. It tries again until
// over. done gets the result.
func (c *Controller) AddVoter(propose forward.Propose, id int32, directory wire.UUID, over time.Time, done func(error)) {
	if c.alone {
		done(errAlone)
		return
	}
	again := func(why error) {
		if !c.repeats(over) {
			done(why)
			return
		}
		time.AfterFunc(voterEvery, func() { c.AddVoter(propose, id, directory, over, done) })
	}
	c.quorum.Replicas(func(list []quorum.Replica, err error) {
		if err != nil {
			done(err)
			return
		}
		behind := slices.ContainsFunc(list, func(r quorum.Replica) bool {
			return r.Node == id && r.Directory == directory && !r.Votes && r.CaughtUp < c.o.Wall()-voterLag
		})
		changeVoters(propose, func(im *meta.Image) ([]meta.Record, error) {
			if behind { // propose must see the request first, because it may be a repetition
				return nil, errBehind
			}
			return meta.AddVoter(im, id, directory)
		}, again, done)
	})
}

// RemoveVoter makes a node an observer. While another change of the voters is in progress, it tries
// again until over. done gets the result.
func (c *Controller) RemoveVoter(propose forward.Propose, id int32, directory wire.UUID, over time.Time, done func(error)) {
	if c.alone {
		done(errAlone)
		return
	}
	changeVoters(propose, func(im *meta.Image) ([]meta.Record, error) { return meta.RemoveVoter(im, id, directory) }, func(why error) {
		if !c.repeats(over) {
			done(why)
			return
		}
		time.AfterFunc(voterEvery, func() { c.RemoveVoter(propose, id, directory, over, done) })
	}, done)
}

// errBehind has no code, because it is not the result of a request.
var errBehind = errors.New("the node has not caught up with the metadata log")

// changeVoters proposes a change of the voters. It calls again if the change may be possible later.
func changeVoters(propose forward.Propose, decide func(im *meta.Image) ([]meta.Record, error), again, done func(error)) {
	propose(func(im *meta.Image, _ int64) ([]meta.Record, error) { return decide(im) }, func(_ *meta.Image, err error) {
		switch {
		case errors.Is(err, errBehind):
			again(&meta.Refusal{Code: wire.RequestTimedOut, Message: "The node has not caught up with the metadata log yet"})
		case errors.Is(err, quorum.ErrMembersChange):
			again(&meta.Refusal{Code: wire.RequestTimedOut, Message: "Another change of the voters is not finished yet"})
		default:
			done(err)
		}
	})
}
