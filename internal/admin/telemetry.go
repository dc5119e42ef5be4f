package admin

import (
	"context"
	"net/netip"
	"time"

	"github.com/millrace/millrace/internal/node/diagnosis"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/node/telemetry"
)

const (
	// telemetryPatience is how long a scrape waits for the times of the other nodes.
	telemetryPatience = time.Second
	seriesOfClient    = 8 // largest number of series of one client in one role
)

// clients writes the telemetry of the clients that push to this node. It writes nothing without a
// subscription.
func (s *scrape) clients(out *sink, node int32) {
	stats := s.view.Telemetry()
	if stats == nil {
		return
	}
	var rows []diagnosis.Row
	if stats.Instances > 0 {
		ctx, cancel := context.WithTimeout(context.Background(), telemetryPatience)
		defer cancel()
		rows = s.view.Observe(ctx, observe.Query{Telemetry: true}, "", netip.Addr{}).Telemetry
	}
	// The series have no principal, so two users with the same id of an instance would give equal
	// ones.
	shown := map[[2]string]bool{}
	room := s.series
	leftOut := 0
	first := func(instance, part string) bool {
		key := [2]string{instance, part}
		repeated := shown[key]
		shown[key] = true
		return !repeated
	}
	fits := func(series int) bool {
		if series > room {
			leftOut++
			return false
		}
		room -= series
		return true
	}
	for i := range rows { // the slowest first
		if r := &rows[i]; r.Push != nil && r.Push.Node == node && !r.Push.Closed && first(r.Push.Instance, r.Role) && fits(seriesOfClient) {
			clientRow(out, r)
		}
	}
	for _, p := range stats.Reported {
		if first(p.Instance, "") && fits(len(p.Series)) {
			reported(out, p)
		}
	}
	out.gauge("millrace_telemetry_clients_left_out", "Clients of which millrace.metrics.cardinality.limit has left series out of this response.",
		float64(leftOut))
	telemetryStats(out, stats)
}

// clientRow writes the values that are not missing.
func clientRow(out *sink, r *diagnosis.Row) {
	labels := []string{"client_id", r.ID, "client_instance", r.Push.Instance, "client_host", r.Host, "role", r.Role}
	seconds := func(name, help string, d *time.Duration) {
		if d != nil {
			out.gauge(name, help, d.Seconds(), labels...)
		}
	}
	seconds("millrace_client_queue_seconds", "Mean wait of a batch in the producer, as the client reports it.", r.Queue)
	seconds("millrace_client_latency_seconds", "Mean time of a request to the client's slowest broker, as the client reports it.", r.Latency)
	seconds("millrace_client_broker_seconds", "Mean time of these requests in that broker, without the wait of a fetch for records.", r.InBroker)
	seconds("millrace_client_fetch_wait_seconds", "Mean wait of these requests for records, which the consumer has asked for.", r.Wait)
	seconds("millrace_client_network_seconds", "The part of the client's latency that the broker does not explain.", r.Network)
	seconds("millrace_client_between_polls_seconds", "Mean time between two polls, as the consumer reports it.", r.BetweenPolls)
	if r.BatchBytes != nil {
		out.gauge("millrace_client_batch_bytes", "Mean size of a batch, as the producer reports it.", *r.BatchBytes, labels...)
	}
	if r.Retries != nil {
		out.gauge("millrace_client_retried_records_rate", "Records that the producer sends again, as it reports them.", *r.Retries, labels...)
	}
	out.gauge("millrace_client_verdict", "1, with the place in which the client loses most time, and its software.", 1,
		append(labels, "verdict", string(r.Cause), "software", r.Push.Software)...)
}

// reported writes the metrics that other subscriptions ask for. Their names and labels are text of
// the client, so they become values of labels.
func reported(out *sink, p telemetry.Reported) {
	for _, s := range p.Series {
		labels := []string{"client_id", p.ClientID, "client_instance", p.Instance, "metric", s.Name, "labels", s.Labels}
		if s.Kind == telemetry.Gauge {
			out.gauge("millrace_client_reported", "Any other gauge that a client has pushed, in the client's unit.", s.Value, labels...)
		} else {
			out.counter("millrace_client_reported_total", "Any counter that a client has pushed to this node, in the client's unit.", s.Value, labels...)
		}
	}
}

func telemetryStats(out *sink, s *telemetry.Stats) {
	out.gauge("millrace_telemetry_subscriptions", "Subscriptions to the metrics of clients.", float64(s.Subscriptions))
	out.gauge("millrace_telemetry_instances", "Instances of clients that this node remembers.", float64(s.Instances))
	out.gauge("millrace_telemetry_series", "Series that this node keeps for millrace_client_reported and its counters.", float64(s.Series))
	for code, n := range s.Pushes {
		out.counter("millrace_telemetry_pushes_total", "Pushes of clients, by the error code of the response.", float64(n), "error", code.String())
	}
	const dropped = "Instances that were evicted, series that were not kept, and connections whose requests were not counted, because of a limit."
	out.counter("millrace_telemetry_dropped_total", dropped, float64(s.EvictedInstances), "of", "instances")
	out.counter("millrace_telemetry_dropped_total", dropped, float64(s.DroppedSeries), "of", "series")
	out.counter("millrace_telemetry_dropped_total", dropped, float64(s.UncountedClients), "of", "connections")
}
