package admin

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/node/diagnosis"
	"github.com/millrace/millrace/internal/testing/pushtest"
	"github.com/millrace/millrace/internal/testing/wait"
)

// pushEverything makes a client write, read, and push a value of each kind. The topic must exist.
func (s *shown) pushEverything(t *testing.T, topic, clientID string) {
	pushtest.Subscribe(t, s.client(), "all", "metrics=*")
	cl := s.client(kgo.ClientID(clientID), kgo.ConsumeTopics(topic), kgo.DisableClientMetrics())
	if err := cl.ProduceSync(within(t), &kgo.Record{Topic: topic}).FirstErr(); err != nil || cl.PollFetches(within(t)).Err() != nil {
		t.Fatal("the client has failed", err)
	}
	pushtest.Push(t, cl, pushtest.Gauge(diagnosis.QueueMetric, 3_600_000), pushtest.Gauge(diagnosis.BatchSizeMetric, 900), pushtest.Gauge(diagnosis.RetriesMetric, 0),
		pushtest.Gauge(diagnosis.ProducerLatencyMetric, 3, "node_id=1"), pushtest.Gauge(diagnosis.ConsumerLatencyMetric, 4, "node_id=1"),
		pushtest.Gauge(diagnosis.BetweenPollsMetric, 5), pushtest.Gauge("a} 1\nup", 6, "topic=\"\n"), pushtest.Delta("sent", 7))
}

func TestMetricsOfClients(t *testing.T) {
	s := show(t, Options{})
	s.create("orders", 1)
	s.produce("orders", 1)
	if _, text := get(t, s.server, "/metrics"); strings.Contains(text, "millrace_client_") || strings.Contains(text, "millrace_telemetry") {
		t.Error("a node without a subscription has metrics of telemetry")
	}
	s.pushEverything(t, "orders", "a\"} 1\nup{b=\"")
	pushtest.Push(t, s.client(kgo.ClientID("sparse")), pushtest.Gauge(diagnosis.ProducerLatencyMetric, 3, "node_id=1"))
	var series map[string]float64
	find := func(parts ...string) (values []float64) {
	next:
		for name, value := range series {
			for _, part := range parts {
				if !strings.Contains(name, part) {
					continue next
				}
			}
			values = append(values, value)
		}
		return values
	}
	wait.For(t, "the broker's time of both roles", func() bool {
		series = s.scrape("/metrics")
		return len(find("millrace_client_broker_seconds{")) == 2
	})
	const id = `client_id="a\"} 1\nup{b=\""`
	for want, parts := range map[float64][]string{
		3600: {"millrace_client_queue_seconds{", id}, 900: {"_batch_bytes{", id}, 0: {"_retried_records_rate{", id},
		0.004: {"_latency_seconds{", id, `role="consumer"`}, 0.005: {"_between_polls_seconds{", id}, 1: {"_verdict{", id, `verdict="client"`},
		6: {"_reported{", `metric="a} 1\nup"`, `labels="topic=\"\n"`}, 7: {"_reported_total{", `metric="sent"`}, 2: {"_telemetry_pushes_total{"},
	} {
		if got := find(parts...); len(got) != 1 || got[0] != want {
			t.Errorf("%q: %v, want %v", parts, got, want)
		}
	}
	if got := find(`client_id="sparse"`); len(got) != 2 { // the latency and the verdict
		t.Errorf("missing values have series: %v", got)
	}
}

func TestTheSlowestClientsFitIntoTheLimit(t *testing.T) {
	s := show(t, Options{Series: 2 * seriesOfClient})
	pushtest.Subscribe(t, s.client(), "all", "metrics=*")
	for i, id := range []string{"fast", "slow", "slower"} {
		pushtest.Push(t, s.client(kgo.ClientID(id)), pushtest.Gauge(diagnosis.QueueMetric, float64(i)))
	}
	_, text := get(t, s.server, "/metrics")
	if strings.Contains(text, `"fast"`) || !strings.Contains(text, `"slow"`) || !strings.Contains(text, "\nmillrace_telemetry_clients_left_out 1\n") {
		t.Error(text)
	}
}
