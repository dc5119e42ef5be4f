package broker

import (
	"github.com/millrace/millrace/internal/node/lossapi"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/wire"
)

// Losses, a request of Millrace (package lossapi): the records that this broker has lost for good.
//
//   - The list needs the right to describe the cluster. To accept a loss needs the right to alter it.
//   - The request is not served on the controller listener, and is never forwarded.

func (n *Node) handleLosses(conn *netio.Conn, reply *netio.Reply, header wire.Header, _ []byte) {
	allowed := n.clusterRightsOf(conn)
	reply.Keep()
	conn.Hold() // A client has one request at a time with the workers.
	n.workers.AdminIO.Go(func() {
		defer conn.Post(conn.Unhold)
		_, body, _ := wire.DecodeHeader(reply.Frame) // the frame may have moved since it was decoded
		request, err := lossapi.DecodeRequest(body)
		if err != nil {
			n.metrics.unknown.Add(1)
			reply.Abort(err)
			return
		}
		op := meta.OpDescribe
		if len(request.Accept) > 0 {
			op = meta.OpAlter
		}
		response := lossapi.Response{Code: wire.ClusterAuthorizationFailed}
		if allowed(op) {
			response = n.broker.losses.Serve(request)
		}
		reply.Buf = response.Append(wire.AppendResponseHeader(reply.Buf, header.Key, header.Version, header.CorrelationID))
		reply.Send()
	})
}
