//go:build linux

package audit

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
	metrics "go.opentelemetry.io/proto/slim/otlp/metrics/v1"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/wire"
)

// unknownNode is an id that no node of the audit has.
const unknownNode = 99

var clusterCases = []auditCase{
	{"ApiVersions", func(r *round) func() {
		request := kmsg.NewPtrApiVersionsRequest()
		request.ClientSoftwareName = "audit"
		request.ClientSoftwareVersion = "1"
		return r.sends(slices.Repeat([]kmsg.Request{request}, size(2000))...)
	}},
	{"DescribeCluster", func(r *round) func() {
		return r.sends(&kmsg.DescribeClusterRequest{EndpointType: 1, IncludeClusterAuthorizedOperations: true})
	}},
	{"DescribeQuorum", func(r *round) func() { return r.sends(describeQuorum()) }},
	{"UpdateFeatures", func(r *round) func() {
		update := kmsg.UpdateFeaturesRequestFeatureUpdate{Feature: "transaction.version", MaxVersionLevel: 2, UpgradeType: 1}
		return r.sends(&kmsg.UpdateFeaturesRequest{TimeoutMillis: timeoutMs, FeatureUpdates: []kmsg.UpdateFeaturesRequestFeatureUpdate{update}})
	}},
	{"UnregisterController", func(r *round) func() {
		r.expect(wire.ControllerIDNotRegistered)
		return r.sends(&kmsg.UnregisterControllerRequest{ControllerID: unknownNode})
	}},
	{"GetTelemetrySubscriptions", func(r *round) func() { return func() { r.subscribeToTelemetry(size(1000)) } }},
	{"PushTelemetry", func(r *round) func() {
		r.ask(setConfig(kmsg.ConfigResourceTypeClientMetrics, []string{"all"}, "metrics", kmsg.StringPtr("*")))
		gauges := each(numbered("org.apache.kafka.consumer.metric", size(5000)), func(name string) *metrics.Metric {
			point := &metrics.NumberDataPoint{Value: &metrics.NumberDataPoint_AsDouble{AsDouble: 1}}
			return &metrics.Metric{Name: name, Data: &metrics.Metric_Gauge{Gauge: &metrics.Gauge{DataPoints: []*metrics.NumberDataPoint{point}}}}
		})
		scopes := []*metrics.ScopeMetrics{{Metrics: gauges}}
		push, err := proto.Marshal(&metrics.MetricsData{ResourceMetrics: []*metrics.ResourceMetrics{{ScopeMetrics: scopes}}})
		if err != nil {
			r.t.Fatal(err)
		}
		return r.sends(each(r.subscribeToTelemetry(5), func(response kmsg.Response) kmsg.Request {
			s := response.(*kmsg.GetTelemetrySubscriptionsResponse)
			return &kmsg.PushTelemetryRequest{ClientInstanceID: s.ClientInstanceID, SubscriptionID: s.SubscriptionID, Metrics: push}
		})...)
	}},
}

func describeQuorum() kmsg.Request {
	return withTopics(&kmsg.DescribeQuorumRequest{}, []topic{{name: "__cluster_metadata", partitions: 1}}, nil)
}

func (r *round) subscribeToTelemetry(instances int) []kmsg.Response {
	return r.askAll(slices.Repeat([]kmsg.Request{&kmsg.GetTelemetrySubscriptionsRequest{}}, instances))
}
