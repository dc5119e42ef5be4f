package broker

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/cluster/member"
	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/internal/security/acl"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/wire"
)

// admitPeer responds to a broker that identifies itself on a listener for clients (nodecall.Greeting).
// As for a follower in Kafka, its principal needs ClusterAction. The connection then has the rights
// of a node, and its session has no end.
func (h *brokerHalf) admitPeer(conn *netio.Conn, reply *netio.Reply) {
	cl, im := conn.Context.(*client), h.image()
	if self := im.Broker(h.id); self == nil || self.InterBroker != conn.Listener() || cl.auth.HasToken() { // a node outlasts a token
		h.metrics.unknown.Add(1)
		reply.Abort(errUnsupported)
		return
	}
	who := &acl.Caller{Principal: cl.auth.Principal.String(), Host: conn.RemoteAddr().Addr().Unmap()}
	allowed := true
	if rules := h.permissions.rules; rules != nil {
		allowed, _ = rules.Allowed(im, who, meta.OpClusterAction, meta.ACLCluster, meta.ClusterName)
	}
	switch err := member.CheckGreeting(reply.Frame, h.id, im.ClusterID()); {
	case !allowed:
		reply.Buf = fmt.Appendf(reply.Buf, "%.200s lacks ClusterAction on the cluster; add the principals of all brokers to super.users", who.Principal)
	case err != nil:
		reply.Buf = append(reply.Buf, err.Error()...)
	default:
		cl.node, cl.peer = true, true
	}
	reply.Send()
}

// withoutRecords has the requests of the broker half that a less protected controller listener serves.
// Kafka's tools send them with --bootstrap-controller, and controllers ask for reports.
var withoutRecords = []int16{
	wire.KeyDescribeAcls, wire.KeyDescribeConfigs, wire.KeyListPartitionReassignments, wire.KeyDescribeClientQuotas,
	wire.KeyDescribeUserScramCredentials, wire.KeyDescribeCluster, wire.KeyListConfigResources, nodecall.KeyReport,
}

// frameOfNode handles a request at the controller listener that is not for the controller half.
func (n *Node) frameOfNode(conn *netio.Conn, reply *netio.Reply, from *origin) {
	if header, _, err := wire.DecodeHeader(reply.Frame); err == nil && !conn.Context.(*client).peer &&
		n.listeners.ControllerLessProtected() && !slices.Contains(withoutRecords, header.Key) {
		reply.Abort(member.ErrLessProtected)
		return
	}
	n.frame(conn, reply, from)
}
