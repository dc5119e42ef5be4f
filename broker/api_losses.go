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

func (n *Node) handleLosses(conn *netio.Conn, reply *netio.Reply, header wire.Header, body []byte) {
	request, err := lossapi.DecodeRequest(body)
	if err != nil {
		n.metrics.unknown.Add(1)
		reply.Abort(err)
		return
	}
	reply.Buf = wire.AppendResponseHeader(reply.Buf, header.Key, header.Version, header.CorrelationID)
	op := meta.OpDescribe
	if len(request.Accept) > 0 {
		op = meta.OpAlter
	}
	if allowed := n.clusterRightsOf(conn); !allowed(op) {
		reply.Buf = (&lossapi.Response{Code: wire.ClusterAuthorizationFailed}).Append(reply.Buf)
		reply.Send()
		return
	}
	conn.Hold() // A client has one request at a time with the workers.
	n.workers.Cold.Go(func() {
		defer conn.Post(conn.Unhold)
		response := n.broker.losses.Serve(request)
		reply.Buf = response.Append(reply.Buf)
		reply.Send()
	})
}
