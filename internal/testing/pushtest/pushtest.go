// Package pushtest makes the pushes of client telemetry for tests.
package pushtest

import (
	"context"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
	common "go.opentelemetry.io/proto/slim/otlp/common/v1"
	otlp "go.opentelemetry.io/proto/slim/otlp/metrics/v1"
	resource "go.opentelemetry.io/proto/slim/otlp/resource/v1"
	"google.golang.org/protobuf/proto"
)

func point(value float64, labels []string) []*otlp.NumberDataPoint {
	p := &otlp.NumberDataPoint{TimeUnixNano: 1_790_000_000_123_000_000, Value: &otlp.NumberDataPoint_AsDouble{AsDouble: value}}
	for _, label := range labels {
		name, text, _ := strings.Cut(label, "=")
		p.Attributes = append(p.Attributes, &common.KeyValue{Key: name, Value: &common.AnyValue{Value: &common.AnyValue_StringValue{StringValue: text}}})
	}
	return []*otlp.NumberDataPoint{p}
}

// Gauge returns a metric with one number. A label is NAME=VALUE.
func Gauge(name string, value float64, labels ...string) *otlp.Metric {
	return &otlp.Metric{Name: name, Data: &otlp.Metric_Gauge{Gauge: &otlp.Gauge{DataPoints: point(value, labels)}}}
}

// Delta returns the growth of a counter.
func Delta(name string, value float64, labels ...string) *otlp.Metric {
	return &otlp.Metric{Name: name, Data: &otlp.Metric_Sum{Sum: &otlp.Sum{
		DataPoints: point(value, labels), IsMonotonic: true, AggregationTemporality: otlp.AggregationTemporality_AGGREGATION_TEMPORALITY_DELTA,
	}}}
}

// Encode returns the metrics of a push. Each one has a resource of its own, as in the Java client.
func Encode(metrics ...*otlp.Metric) []byte {
	var data otlp.MetricsData
	for _, m := range metrics {
		data.ResourceMetrics = append(data.ResourceMetrics,
			&otlp.ResourceMetrics{Resource: new(resource.Resource), ScopeMetrics: []*otlp.ScopeMetrics{{Metrics: []*otlp.Metric{m}}}})
	}
	encoded, err := proto.Marshal(&data)
	if err != nil {
		panic(err)
	}
	return encoded
}

// Subscribe creates a subscription. A setting is NAME=VALUE.
func Subscribe(t testing.TB, broker kmsg.Requestor, name string, settings ...string) {
	t.Helper()
	one := kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeClientMetrics, ResourceName: name}
	for _, s := range settings {
		key, value, _ := strings.Cut(s, "=")
		one.Configs = append(one.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: key, Value: &value})
	}
	response, err := (&kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{one}}).RequestWith(context.Background(), broker)
	if err != nil || response.Resources[0].ErrorCode != 0 {
		t.Fatalf("create the subscription %s: %+v, %v", name, response, err)
	}
}

// Push pushes metrics as a new instance. The client must have connected after the first
// subscription was created.
func Push(t testing.TB, broker kmsg.Requestor, metrics ...*otlp.Metric) {
	t.Helper()
	s, err := new(kmsg.GetTelemetrySubscriptionsRequest).RequestWith(context.Background(), broker)
	if err != nil || s.ErrorCode != 0 || len(s.RequestedMetrics) == 0 {
		t.Fatalf("get the subscription: %+v, %v", s, err)
	}
	push := kmsg.PushTelemetryRequest{ClientInstanceID: s.ClientInstanceID, SubscriptionID: s.SubscriptionID, Metrics: Encode(metrics...)}
	if response, err := push.RequestWith(context.Background(), broker); err != nil || response.ErrorCode != 0 {
		t.Fatalf("push: %+v, %v", response, err)
	}
}
