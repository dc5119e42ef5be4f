package broker

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/cluster/member"
	"github.com/millrace/millrace/internal/node/diagnosis"
	"github.com/millrace/millrace/internal/node/telemetry"
	"github.com/millrace/millrace/internal/recorder"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/wire"
)

// newTelemetry returns the collector of the metrics that clients push.
func (n *common) newTelemetry() *telemetry.Collector {
	return telemetry.New(telemetry.Options{NodeID: n.id, MaxBytes: n.config.Int("telemetry.max.bytes"), Now: recorder.Now, Random: member.Random64, Log: n.log})
}

// withoutTelemetry returns the advertised APIs for a cluster without subscriptions. A client that
// sees these APIs asks for its subscription, and librdkafka then logs a line that looks like an
// error.
func withoutTelemetry(all []wire.ApiVersionsResponseAPIKey) []wire.ApiVersionsResponseAPIKey {
	return slices.DeleteFunc(slices.Clone(all), func(a wire.ApiVersionsResponseAPIKey) bool {
		return a.Key == wire.KeyGetTelemetrySubscriptions || a.Key == wire.KeyPushTelemetry
	})
}

// longestSoftware limits the name and the version of a client's software that a connection keeps.
const longestSoftware = 64

// noteSoftware keeps the software that a client has named in ApiVersions.
func (cl *client) noteSoftware(name, version string) {
	if name != "" {
		cl.software = name[:min(len(name), longestSoftware)] + " " + version[:min(len(version), longestSoftware)]
	}
}

// telemetryCaller must be called on the event loop of the connection.
func (c *call) telemetryCaller() *telemetry.Caller {
	from := c.client.sender(c.conn)
	return &telemetry.Caller{ClientID: c.header.ClientID, Principal: from.Principal, Address: from.Address, Software: c.client.software}
}

// countForTelemetry counts the broker's time for a request of a producer or a consumer.
func (m *metrics) countForTelemetry(conn *netio.Conn, cl *client, role diagnosis.Role, t *recorder.Trace) {
	from := cl.sender(conn)
	m.telemetry.Count(&cl.use().tallies, from.ClientID, from.Principal, from.Address.Addr(), role, t)
}

// reportTelemetry is reporter.Options.Telemetry.
func (h *brokerHalf) reportTelemetry() *diagnosis.Part {
	if !h.metrics.telemetry.Active() {
		return nil
	}
	part := h.metrics.telemetry.Part()
	for _, p := range h.recorder.Pauses(recorder.Remembered) {
		part.Pauses = append(part.Pauses, diagnosis.Pause{Age: time.Since(p.At), Length: p.Length})
	}
	return &part
}

// Telemetry returns the state of client telemetry on this node, or nil without a subscription.
// Observe has the values of the clients beside the times of the brokers.
func (v View) Telemetry() *TelemetryStats {
	if !v.n.metrics.telemetry.Active() {
		return nil
	}
	return new(v.n.metrics.telemetry.Stats())
}
