package admin

import (
	"cmp"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/metric"
)

// requests writes the counters of requests by API.
func (s *scrape) requests(out *sink, apis []broker.APIStats, from, now *moment) {
	const (
		total = "Completed requests, by the first error code of the response (only Produce and Fetch; NONE for others). " +
			"CLOSED counts requests that ended with the closing of the connection."
		counted = "Completed requests."
	)
	for i := range apis {
		a := &apis[i]
		name := cmp.Or(a.Name, "UNKNOWN")
		none := a.Took.Count()
		out.counter("millrace_requests_total", total, float64(a.Closed), "api", name, "error", "CLOSED")
		if a.Name == "" {
			continue
		}
		for code, n := range a.Errors {
			out.counter("millrace_requests_total", total, float64(n), "api", name, "error", code)
			none -= n
		}
		// An error is counted a moment before its response is sent. Without max the counter could
		// go down.
		s.none[name] = max(s.none[name], none)
		out.counter("millrace_requests_total", total, float64(s.none[name]), "api", name, "error", "NONE")
		out.histogram("millrace_request_seconds", requestSeconds, &a.Took, "api", name, "phase", "total")

		mbean(out, name, a, from, now)
		if name == "Fetch" {
			mbean(out, "FetchConsumer", a, from, now) // followers do not use Fetch
		}
		out.counter("kafka_network_requestmetrics_requests_total", counted, float64(a.Took.Count()), "request", name)
	}
}

// mbean writes the quantiles of Kafka's TotalTimeMs for the window.
func mbean(out *sink, request string, a *broker.APIStats, from, now *moment) {
	const help = "Time from the wake-up that read a request until its response was sent, in milliseconds, over the last minutes."
	quantiles(out, "kafka_network_requestmetrics_totaltimems", help, request, from.recent(now, a.Name))
	out.counter("kafka_network_requestmetrics_totaltimems_count", "Completed requests.", float64(a.Took.Count()), "request", request)
}

// quantiles writes a histogram as the JMX exporter writes one of Kafka.
func quantiles(out *sink, name, help, request string, c *metric.Counts) {
	some := c.Count() > 0
	for _, q := range []struct {
		share float64
		label string
	}{{0.5, "0.50"}, {0.75, "0.75"}, {0.95, "0.95"}, {0.98, "0.98"}, {0.99, "0.99"}, {0.999, "0.999"}} {
		ns := c.Quantile(q.share)
		if c.Sum == 0 { // the first bucket reaches to a microsecond
			ns = 0
		}
		out.gauge(name, help, milliseconds(ns, some), "request", request, "quantile", q.label)
	}
}
