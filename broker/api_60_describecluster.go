package broker

import (
	"fmt"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// DescribeCluster, versions 0-2: the cluster ID and the nodes. Most of Kafka's tools send it first.
// From version 1 on, a controller listener responds with the voters of the metadata quorum and the
// separate controllers (--bootstrap-controller). Only nodes of a cluster have such a listener. From
// version 2 on, the request may ask for fenced brokers, too.

const (
	brokerEndpoints     = 1
	controllerEndpoints = 2
)

var endpointNames = [...]string{brokerEndpoints: "BROKER", controllerEndpoints: "CONTROLLER"}

func (n *Node) handleDescribeCluster(c *call, req *wire.DescribeClusterRequest) {
	resp := new(wire.DescribeClusterResponse)
	resp.Default()
	own := int8(brokerEndpoints)
	if c.client.node {
		own = controllerEndpoints
	}
	switch asked := req.EndpointType; {
	case asked != brokerEndpoints && asked != controllerEndpoints:
		resp.ErrorCode = wire.UnsupportedEndpointType
		resp.ErrorMessage = wire.Str(fmt.Sprintf("Unsupported endpoint type %d", asked))
	case asked != own:
		resp.ErrorCode = wire.MismatchedEndpointType
		resp.ErrorMessage = wire.Str(fmt.Sprintf("The request was sent to an endpoint of type %s, but we wanted an endpoint of type %s",
			endpointNames[own], endpointNames[asked]))
	case own == controllerEndpoints:
		n.describeControllers(resp)
	default:
		n.describeCluster(c, req, resp)
	}
	c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
}

func (n *Node) describeCluster(c *call, req *wire.DescribeClusterRequest, resp *wire.DescribeClusterResponse) {
	im := n.image()
	resp.ClusterID, resp.ControllerID = im.ClusterID(), n.id
	if req.IncludeClusterAuthorizedOperations {
		resp.ClusterAuthorizedOperations = c.clusterOperations()
	}
	im.EachBroker(func(br *meta.Broker) bool {
		host, port, ok := n.broker.advertiser.addressOf(br, c.conn)
		if !ok || (br.Fenced && !req.IncludeFencedBrokers) {
			return true
		}
		b := resp.AddBroker()
		b.BrokerID = br.ID
		b.Host = host
		b.Port = port
		b.Rack = wire.StrOrNull(br.Rack)
		b.IsFenced = br.Fenced
		return true
	})
}

func (n *Node) describeControllers(resp *wire.DescribeClusterResponse) {
	im := n.image()
	resp.ClusterID = im.ClusterID()
	resp.ControllerID = n.quorum.Leader()
	resp.EndpointType = controllerEndpoints
	im.EachNode(func(m *meta.Node) bool {
		if m.Votes || im.Controller(m.ID) != nil {
			b := resp.AddBroker()
			b.BrokerID = m.ID
			b.Host = m.Host
			b.Port = int32(m.Port)
		}
		return true
	})
}
