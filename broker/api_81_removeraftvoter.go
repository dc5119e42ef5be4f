package broker

import (
	"time"

	"github.com/millrace/millrace/internal/cluster/forward"
	"github.com/millrace/millrace/wire"
)

// RemoveRaftVoter, version 0: a node ceases to be a voter of the metadata quorum
// (kafka-metadata-quorum.sh remove-controller). That is needed after a voter has lost its disk. The
// node can then return with a new one and be added again. A running node continues to follow the
// log, as in Kafka.

// removeVoterWithin is the longest time for which a request waits for another change of the voters.
const removeVoterWithin = 10 * time.Second

func (h *controllerHalf) handleRemoveRaftVoter(c *call, req *wire.RemoveRaftVoterRequest) {
	build := func(err error) response {
		resp := new(wire.RemoveRaftVoterResponse)
		resp.Default()
		resp.ErrorCode, resp.ErrorMessage = controllerError(err)
		return resp
	}
	h.proposeVoters(c, req.ClusterID, build, func(propose forward.Propose, done func(error)) {
		h.member.Controller.RemoveVoter(propose, req.VoterID, req.VoterDirectoryID, time.Now().Add(removeVoterWithin), done)
	})
}
