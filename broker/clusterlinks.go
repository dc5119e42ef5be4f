package broker

import (
	"github.com/millrace/millrace/internal/node/clusterlink"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/wire"
)

// ClusterLinks, a request of Millrace (package linkapi): the links that copy topics from other clusters.
//
//   - A client gets a response for the whole cluster. The status needs the right to describe the
//     cluster, and all other requests need the right to alter it.
//   - Another node asks only for the part of this broker, in a format that clients cannot use.

func (h *brokerHalf) newClusterLinks() *clusterlink.Service {
	return clusterlink.New(clusterlink.Options{
		NodeID:     h.id,
		Config:     h.config,
		Table:      h.table,
		Image:      h.appliedImage,
		Leader:     func() int32 { return h.quorum.Leader() }, // the quorum opens later
		Rules:      h.member.Controller.Rules,
		Authorizer: h.permissions.rules != nil,
		Controller: h.member.Client,
		Groups:     h.groups,
		MoveStart:  h.moveRemoteStart,
		Call:       h.member.Links.Call,
		Now:        h.now,
		Log:        h.log,
	})
}

func (n *Node) handleClusterLinks(conn *netio.Conn, reply *netio.Reply, header wire.Header, _ []byte) {
	cl := conn.Context.(*client)
	if cl.node && !n.broker.serving.Load() {
		reply.Abort(netio.ErrShutdown) // the node is starting
		return
	}
	links := n.broker.clusterLinks
	serve := links.ServeNode
	if !cl.node {
		allowed := n.clusterRightsOf(conn)
		cl.senderWith(conn, header.ClientID)
		by := new(cl.traced.sender.client)
		conn.Hold() // a client has one request at a time
		serve = func(body []byte) ([]byte, error) {
			defer conn.Post(conn.Unhold)
			return links.ServeClient(body, by, allowed)
		}
	}
	reply.Keep()
	respond := func() {
		_, body, _ := wire.DecodeHeader(reply.Frame) // the frame may have moved since it was decoded
		body, err := serve(body)
		if err != nil {
			n.metrics.unknown.Add(1)
			reply.Abort(err)
			return
		}
		reply.Buf = append(wire.AppendResponseHeader(reply.Buf, header.Key, header.Version, header.CorrelationID), body...)
		reply.Send()
	}
	if !links.Go(respond) {
		reply.Abort(netio.ErrShutdown)
	}
}

// ClusterLinks returns this broker's part of each cluster link.
func (v View) ClusterLinks() []ReportLink { return v.n.clusterLinks.Summaries() }
