//go:build compat

package compat

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/pushtest"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/tools/brokerproc"
)

const aSubscription = kmsg.ConfigResourceTypeClientMetrics

// telemetryExplanations lists the allowed differences in client telemetry.
func telemetryExplanations() explanationTable {
	return explanationTable{
		{at: `.*without a subscription: APIs of telemetry`, other: `\[\]`,
			why: "The APIs of client telemetry are advertised while a subscription exists. Kafka advertises them if it has a plug-in for them."},
		{at: `.*too large when unpacked: ErrorCode`, kafka: "87", other: "118",
			why: "A push of metrics that is too large after its decompression gets TELEMETRY_TOO_LARGE. Kafka's INVALID_RECORD ends the pushes of a client."},
		{at: `.*with the new subscription: ErrorCode`, kafka: "89", other: "0",
			why: "After a change of its subscription a client may push at once. Kafka throttles it for the rest of the interval."},
		{at: `.*null for metrics: answer`, kafka: ".*closed",
			why: "A push with null for its metrics counts as empty. Kafka closes the connection."},
		{at: `.*not OpenTelemetry: ErrorCode`, kafka: "0", other: "87",
			why: "A push that is not in the format of OpenTelemetry gets INVALID_RECORD. Kafka leaves that check to its plug-in."},
		{at: `.*metrics[+-]=a: .*`, kafka: `40|"Can't .*`,
			why: "Elements can be appended to and subtracted from `metrics` and `match` of a subscription. Kafka refuses that."},
		{at: `.*match=client_id=(\(\?!a\)\.\*: .*|a\{1,2\}: .*ErrorMessage)`,
			why: "The expressions of a subscription have the syntax of Java, without look-around and back references."},
	}
}

// TestDifferentialTelemetry compares client telemetry with a Kafka that has a plug-in for it.
func TestDifferentialTelemetry(t *testing.T) {
	settings := []string{"telemetry.max.bytes=2000"}
	stored := answersOf("telemetry", telemetryExplanations())
	stored.checkSettings(t, settings)
	var kafka *side
	if !*useStored {
		config := kafkaProperties(t, t.TempDir(), append(settings, "metric.reporters=compat.Receiver")...)
		formatKafka(t, config)
		classes, err := javaClasses()
		if err != nil {
			t.Fatal(err)
		}
		process := brokerproc.Listening(t.TempDir(), addressIn(testfile.Read(t, config)), java(classes+":"+kafkaJars, "kafka.Kafka", config)...)
		kafka = newSide(t, "kafka", brokertest.Adopt(t, process).StartAndAwait())
	}
	other := newSide(t, "millrace", launchMillrace(t, "--config", kafkaProperties(t, t.TempDir(), settings...)))
	for _, said := range []talking{{name: "subscriptions", speak: subscriptions}, {name: "pushes", speak: pushes}} {
		c := holdWithBoth(said, kafka, other)
		t.Run(said.name, func(t *testing.T) { stored.check(t, said.name, c[0], c[1]) })
	}
	stored.explained.checkUsed(t)
}

// advertisedTelemetry records only the two APIs of telemetry.
func (c *talk) advertisedTelemetry(label string) {
	listed := []string{}
	for _, k := range answered[*kmsg.ApiVersionsResponse](c.speaker, label, 4, apiVersions("compat", "1.2")).ApiKeys {
		if k.ApiKey == kmsg.GetTelemetrySubscriptions.Int16() || k.ApiKey == kmsg.PushTelemetry.Int16() {
			listed = append(listed, fmt.Sprint(k.ApiKey, ":", k.MinVersion, "-", k.MaxVersion))
		}
	}
	c.exchanges[len(c.exchanges)-1].lines = []line{{"APIs of telemetry", fmt.Sprint(listed)}}
}

// awaitSetting waits until the broker describes a setting of a subscription with a value.
func (c *talk) awaitSetting(name, key, value string) {
	until(c.speaker, key+"="+value, 4, describeConfigs(aSubscription, name, key), func(r *kmsg.DescribeConfigsResponse) bool {
		return len(r.Resources) == 1 && len(r.Resources[0].Configs) == 1 && *r.Resources[0].Configs[0].Value == value
	})
}

func subscriptions(c *talk) {
	c.advertisedTelemetry("without a subscription")
	c.as("main").subscription("without a subscription", [16]byte{})
	for _, setting := range []string{
		"interval.ms=99", "interval.ms=100", "interval.ms=3600000", "interval.ms=3600001", "interval.ms=-1", "interval.ms=1s", "interval.ms=", "interval.ms+=1",
		"metrics=", "metrics=a,,b", "metrics=a,a", "metrics+=a", "metrics-=a", "-metrics", "no.such=1", "-no.such", "no.such+=1",
		"match=", "match=client_id", "match=client_id=", "match==a", "match=client_id=a=b", "match=client_id=a=", "match=user=a", "match=client_id=(",
		"match=client_id=[", "match=client_id=*", "match=client_id=a{1,2}", "match=client_id=(?!a).*", "match= client_id = a ,client_id=b",
	} {
		r := changes(aSubscription, "checked", setting)
		r.ValidateOnly = true
		c.ask(setting, 1, r)
	}
	c.ask("without a name", 1, changes(aSubscription, "", "metrics=a"))
	c.ask("without a name", 2, replacement(aSubscription, "", "metrics=a"))
	c.ask("invalid", 2, replacement(aSubscription, "s", "interval.ms=1"))
	c.ask("create", 1, changes(aSubscription, "s", "metrics= b, a,b", "interval.ms= 0100", "match=client_id=a.*, client_source_port=1"))
	c.awaitSetting("s", "interval.ms", "100")
	for v := int16(1); v <= 4; v++ {
		c.ask("created", v, describeConfigs(aSubscription, "s"))
	}
	c.ask("change", 0, changes(aSubscription, "s", "-match", "interval.ms=200"))
	c.awaitSetting("s", "interval.ms", "200")
	c.ask("changed", 4, describeConfigs(aSubscription, "s"))
	c.ask("replace", 2, replacement(aSubscription, "s", "interval.ms=300"))
	c.awaitSetting("s", "interval.ms", "300")
	c.ask("replaced", 4, describeConfigs(aSubscription, "s"))
	list := func(label string) {
		c.ask(label, 0, kmsg.NewPtrListConfigResourcesRequest())
		c.ask(label, 1, &kmsg.ListConfigResourcesRequest{ResourceTypes: []int8{int8(aSubscription)}})
	}
	list("one")
	c.advertisedTelemetry("with a subscription")
	c.ask("delete", 1, changes(aSubscription, "s", "-interval.ms"))
	c.awaitSetting("s", "interval.ms", "300000")
	list("none")
}

// subscription asks for a subscription, and returns an empty push for it. Each broker computes its
// id in its own way.
func (cl *speaker) subscription(label string, instance [16]byte) kmsg.PushTelemetryRequest {
	r := answered[*kmsg.GetTelemetrySubscriptionsResponse](cl, label, 0, &kmsg.GetTelemetrySubscriptionsRequest{ClientInstanceID: instance})
	e := cl.talk.exchanges[len(cl.talk.exchanges)-1]
	e.lines = slices.DeleteFunc(e.lines, func(l line) bool { return l.path == "SubscriptionID" && r.ErrorCode == 0 })
	e.lines = append(e.lines, line{"limit", itoa(int(r.TelemetryMaxBytes))})
	return kmsg.PushTelemetryRequest{ClientInstanceID: r.ClientInstanceID, SubscriptionID: r.SubscriptionID}
}

// subscribe creates a subscription for the client main, and waits until a new instance gets its
// interval.
func (c *talk) subscribe(name string, interval int32, settings ...string) {
	c.quiet(2, replacement(aSubscription, name, append(settings, fmt.Sprint("interval.ms=", interval))...))
	until(c.speaker, name, 0, new(kmsg.GetTelemetrySubscriptionsRequest), func(r *kmsg.GetTelemetrySubscriptionsResponse) bool {
		return r.PushIntervalMillis == interval
	})
}

// nullPush is a push with null for its metrics, which kmsg does not write.
type nullPush struct{ kmsg.PushTelemetryRequest }

func (p *nullPush) AppendTo(dst []byte) []byte {
	dst = p.PushTelemetryRequest.AppendTo(dst)
	dst[len(dst)-2] = 0 // before the tags
	return dst
}

func pushes(c *talk) {
	c.quiet(4, apiVersions("compat", "1.2"))
	c.quiet(2, replacement(aSubscription, "everything", "metrics=*,z", "interval.ms=3600000", "match=client_id=greedy"))
	c.quiet(2, replacement(aSubscription, "unnamed", "metrics=u", "match=client_software_name=unknown,client_software_version=unknown,client_id=old"))
	c.quiet(2, replacement(aSubscription, "one instance", "metrics=i", "match=client_instance_id=CQEAAAAAAAAAAAAAAAAAAA"))
	c.quiet(2, replacement(aSubscription, "a part", "metrics=p", "match=client_id=mai"))
	c.subscribe("by id", 250_000, "metrics=b,a", "match=client_id=ma.*")
	c.subscribe("by software", 200_000, "metrics=c,a", `match=client_software_name=compat,client_software_version=1\.2,client_source_address=127.0.0.1`)
	for _, client := range []string{"main", "greedy", "old", "other"} {
		c.as(client).subscription("of "+client, [16]byte{})
	}
	c.as("main").subscription("of one instance", [16]byte{9, 1})
	c.as("main").subscription("of a reserved id", [16]byte{15: 1})

	metrics := pushtest.Encode(pushtest.Gauge("a", 1))
	push := func(label string, r kmsg.PushTelemetryRequest, change func(r *kmsg.PushTelemetryRequest)) {
		r.Metrics = metrics
		change(&r)
		c.ask(label, 0, &r)
	}
	unchanged := func(*kmsg.PushTelemetryRequest) {}
	fresh := func() kmsg.PushTelemetryRequest { return c.speaker.subscription("of a new instance", [16]byte{}) }
	r := fresh()
	c.speaker.subscription("too early", r.ClientInstanceID)
	push("the first", r, unchanged)
	push("too early", r, unchanged)
	push("too early, and outdated", r, func(r *kmsg.PushTelemetryRequest) { r.SubscriptionID++ })
	push("the last", r, func(r *kmsg.PushTelemetryRequest) { r.Terminating = true })
	push("after the last", r, unchanged)
	push("without an id", r, func(r *kmsg.PushTelemetryRequest) { r.ClientInstanceID = [16]byte{} })
	push("with a reserved id", r, func(r *kmsg.PushTelemetryRequest) { r.ClientInstanceID = [16]byte{15: 1} })
	push("of an unknown instance", r, func(r *kmsg.PushTelemetryRequest) { r.ClientInstanceID = [16]byte{9, 2} })

	compressed := func(codec kgo.CompressionCodec, content []byte) func(*kmsg.PushTelemetryRequest) {
		compressor, _ := kgo.DefaultCompressor(codec) // the codecs are valid
		packed, kind := compressor.Compress(new(bytes.Buffer), content)
		return func(r *kmsg.PushTelemetryRequest) { r.Metrics, r.CompressionType = packed, int8(kind) }
	}
	large := pushtest.Encode(pushtest.Gauge(strings.Repeat("a", 2000), 1))
	for _, one := range []struct {
		label  string
		change func(*kmsg.PushTelemetryRequest)
	}{
		{"outdated", func(r *kmsg.PushTelemetryRequest) { r.SubscriptionID++ }},
		{"an unknown codec", func(r *kmsg.PushTelemetryRequest) { r.CompressionType = 5 }},
		{"a negative codec", func(r *kmsg.PushTelemetryRequest) { r.CompressionType = -1 }},
		{"empty", func(r *kmsg.PushTelemetryRequest) { r.Metrics, r.CompressionType = nil, 4 }},
		{"too large", func(r *kmsg.PushTelemetryRequest) { r.Metrics = large }},
		{"too large when unpacked", compressed(kgo.ZstdCompression(), large)},
		{"not compressed as it says", func(r *kmsg.PushTelemetryRequest) { r.CompressionType = 1 }},
		{"not OpenTelemetry", func(r *kmsg.PushTelemetryRequest) { r.Metrics = []byte{0xff} }},
		{"gzip", compressed(kgo.GzipCompression(), metrics)},
		{"snappy", compressed(kgo.SnappyCompression(), metrics)},
		{"lz4", compressed(kgo.Lz4Compression(), metrics)},
		{"zstd", compressed(kgo.ZstdCompression(), metrics)},
	} {
		r := fresh()
		push(one.label, r, one.change)
		c.speaker.subscription("after "+one.label, r.ClientInstanceID)
	}

	r = fresh()
	push("before a change", r, unchanged)
	c.subscribe("by id", 100_000, "metrics=d")
	push("after the change", r, unchanged)
	push("with the new subscription", c.speaker.subscription("after the change", r.ClientInstanceID), unchanged)
	c.ask("null for metrics", 0, &nullPush{fresh()})
}
