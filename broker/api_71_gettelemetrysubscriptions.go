package broker

import "github.com/millrace/millrace/wire"

// GetTelemetrySubscriptions, version 0: the metrics that a client should push, and how often
// (KIP-714).
//
//   - A client without an instance id gets one.
//   - ApiVersions lists this API and PushTelemetry only while a subscription exists. Both are
//     always served, because clients remember the list.
//   - As in Kafka, neither needs a permission.

func (n *Node) handleGetTelemetrySubscriptions(c *call, req *wire.GetTelemetrySubscriptionsRequest) {
	resp := n.metrics.telemetry.Subscribe(c.telemetryCaller(), req.ClientInstanceID)
	c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
}
