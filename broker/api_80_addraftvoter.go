package broker

import (
	"time"

	"github.com/millrace/millrace/internal/cluster/forward"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// AddRaftVoter, versions 0-1: makes a node a voter of the metadata quorum (kafka-metadata-quorum.sh
// add-controller).
//
//   - The node must run and follow the metadata log. It does so when it is started with the other
//     nodes in controller.quorum.bootstrap.servers. The request waits until the node has caught
//     up, and times out otherwise, as in Kafka.
//   - The node has announced its own address, so the listeners in the request are ignored. The
//     response is sent when the change is committed.
//   - A node that runs alone responds with UNSUPPORTED_VERSION, as Kafka does with a fixed set of
//     voters.

func (h *controllerHalf) handleAddRaftVoter(c *call, req *wire.AddRaftVoterRequest) {
	build := func(err error) response {
		resp := new(wire.AddRaftVoterResponse)
		resp.Default()
		resp.ErrorCode, resp.ErrorMessage = controllerError(err)
		return resp
	}
	over := time.Now().Add(time.Duration(max(req.TimeoutMs, 0)) * time.Millisecond)
	h.proposeVoters(c, req.ClusterID, build, func(propose forward.Propose, done func(error)) {
		h.member.Controller.AddVoter(propose, req.VoterID, req.VoterDirectoryID, over, done)
	})
}

// proposeVoters runs a change of the voters, if the client may make it. A refusal is a decision,
// too, because a repeated request must get its first response.
func (h *controllerHalf) proposeVoters(c *call, clusterID wire.NullString, build func(error) response, change proposals) {
	if err := c.mayChangeVoters(clusterID); err != nil {
		change = oneProposal(func(*meta.Image, int64) ([]meta.Record, error) { return nil, err })
	}
	h.proposeWith(c, change, responder{build: build})
}

// mayChangeVoters returns the error for a client that lacks the right, or names another cluster.
func (c *call) mayChangeVoters(clusterID wire.NullString) error {
	switch {
	case !c.allowedOnCluster(meta.OpAlter):
		return errClusterDenied
	case clusterID.Valid && clusterID.Value != c.node.image().ClusterID():
		return wire.InconsistentClusterID
	}
	return nil
}
