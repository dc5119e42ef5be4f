package broker

import (
	"slices"
	"strconv"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// ListConfigResources, versions 0-1: the names of the resources that have settings (KIP-1142).
//
//   - Version 0 lists only the subscriptions to client metrics. In version 1 an empty list of types
//     means all types.
//   - A group is listed if it has settings of its own.
//   - As in Kafka, the right to describe the settings of the cluster shows all topics.

var resourceTypes = []int8{topicResource, brokerResource, brokerLoggerResource, subscriptionResource, groupResource}

func (n *Node) handleListConfigResources(c *call, req *wire.ListConfigResourcesRequest) {
	resp := new(wire.ListConfigResourcesResponse)
	resp.Default()
	types := req.ResourceTypes
	switch {
	case !c.allowedOnCluster(meta.OpDescribeConfigs):
		types, resp.ErrorCode = nil, wire.ClusterAuthorizationFailed
	case slices.ContainsFunc(types, func(kind int8) bool { return !slices.Contains(resourceTypes, kind) }):
		types, resp.ErrorCode = nil, wire.UnsupportedVersion
	case c.header.Version == 0:
		types = []int8{subscriptionResource}
	case len(types) == 0:
		types = resourceTypes
	}
	add := func(kind int8, name string) {
		r := resp.AddResource()
		r.Type, r.Name = kind, name
	}
	im := n.image()
	for _, kind := range []int8{brokerLoggerResource, brokerResource} {
		if !slices.Contains(types, kind) {
			continue
		}
		im.EachBroker(func(b *meta.Broker) bool {
			if _, _, reachable := n.broker.advertiser.addressOf(b, c.conn); reachable {
				add(kind, strconv.Itoa(int(b.ID)))
			}
			return true
		})
	}
	if slices.Contains(types, subscriptionResource) {
		im.EachSubscription(func(name string, _ map[string]string) bool {
			add(subscriptionResource, name)
			return true
		})
	}
	if slices.Contains(types, groupResource) {
		im.EachConfiguredGroup(func(id string) { add(groupResource, id) })
	}
	if slices.Contains(types, topicResource) {
		im.EachTopic(func(t *meta.Topic) bool {
			add(topicResource, t.Name)
			return true
		})
	}
	c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
}
