package broker

import (
	"github.com/millrace/millrace/internal/cluster/sharelink"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// InitializeShareGroupState (83), ReadShareGroupState (84), WriteShareGroupState (85),
// DeleteShareGroupState (86) and ReadShareGroupStateSummary (87), in all versions: the requests of
// other brokers to the share coordinator on this one. They need the right to act for the cluster.
// Package sharelink has their messages.

func (n *Node) handleShareGroupState(c *call) {
	op, version := sharelink.OpOf(c.header.Key), c.header.Version
	group, calls, err := sharelink.DecodeRequest(op, version, c.body)
	if err != nil {
		c.fail(err)
		return
	}
	respond := func() {
		c.respond(func(dst []byte) []byte { return sharelink.AppendResponse(dst, op, version, calls) })
	}
	switch {
	case !c.allowedOnCluster(meta.OpClusterAction):
		for _, call := range calls {
			call.Code, call.Message = wire.ClusterAuthorizationFailed, wire.ClusterAuthorizationFailed.Message()
		}
		respond()
	case group == "": // Kafka responds without partitions
		calls = nil
		respond()
	default:
		n.broker.shares.link.Decide(op, group, calls, respond)
	}
}
