package broker

import "github.com/millrace/millrace/wire"

// PushTelemetry, version 0: the metrics of a client (KIP-714).
//
//   - Null counts as no metrics. librdkafka sends it if a subscription has none of its metrics, and
//     Kafka closes the connection.
//   - Metrics that exceed telemetry.max.bytes after their decompression get TELEMETRY_TOO_LARGE.
//   - A worker decodes a large push.

// atPushedMetrics is the position of the length of the metrics in a request. The length is stored
// plus one, and 0 is null.
const atPushedMetrics = 16 + 4 + 1 + 1

func (n *Node) handlePushTelemetry(c *call) {
	if len(c.body) > atPushedMetrics && c.body[atPushedMetrics] == 0 {
		c.body[atPushedMetrics] = 1
	}
	var req wire.PushTelemetryRequest
	if err := req.Decode(c.header.Version, c.body); err != nil {
		c.fail(err)
		return
	}
	push, code := n.metrics.telemetry.Admit(c.telemetryCaller(), &req)
	done := push == nil
	if !done {
		code, done = push.Small(req.Metrics)
	}
	if done {
		c.respondToPush(code)
		return
	}
	c.keep()
	_ = req.Decode(c.header.Version, c.body) // the frame may have moved; it was decoded before
	metrics := req.Metrics
	// The connection may also have records, whose responses cannot leave before this one.
	c.resume(clientLarge, func() { c.respondToPush(push.Decode(metrics)) })
}

func (c *call) respondToPush(code wire.Code) {
	resp := wire.PushTelemetryResponse{ErrorCode: code}
	c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
}
