package e2e

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	otlp "go.opentelemetry.io/proto/slim/otlp/metrics/v1"

	"github.com/millrace/millrace/internal/node/diagnosis"
	program "github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/pushtest"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/wire/record"
)

// pusher is a client with one connection and no goroutine.
type pusher struct {
	net.Conn
	format *kmsg.RequestFormatter
	push   kmsg.PushTelemetryRequest
}

// Request sends a request in the version that it has, which must be flexible.
func (p *pusher) Request(_ context.Context, req kmsg.Request) (kmsg.Response, error) {
	_ = p.SetDeadline(time.Now().Add(wait.Limit)) // the write fails on a closed connection
	if _, err := p.Write(p.format.AppendRequest(nil, req, 1)); err != nil {
		return nil, err
	}
	var size int32
	if err := binary.Read(p, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	frame, resp := make([]byte, size), req.ResponseKind()
	if _, err := io.ReadFull(p, frame); err != nil {
		return nil, err
	}
	if req.Key() == kmsg.ApiVersions.Int16() { // its header has no tags
		return resp, resp.ReadFrom(frame[4:])
	}
	return resp, resp.ReadFrom(frame[5:])
}

// pushOfJava returns the ready-made metrics as a Java producer with three brokers pushes them.
func pushOfJava(t *testing.T) []byte {
	metrics := []*otlp.Metric{
		pushtest.Gauge(diagnosis.QueueMetric, 5.31), pushtest.Gauge(diagnosis.BatchSizeMetric, 1523.7), pushtest.Gauge(diagnosis.RetriesMetric, 0),
		pushtest.Gauge(diagnosis.ProduceLatencyMetric, 2.17),
	}
	for _, node := range []string{"-1", "1", "2", "3"} {
		metrics = append(metrics, pushtest.Gauge(diagnosis.ProducerLatencyMetric, 2.17, "node_id=node-"+node))
	}
	compressor, err := kgo.DefaultCompressor(kgo.ZstdCompression())
	if err != nil {
		t.Fatal(err)
	}
	compressed, _ := compressor.Compress(new(bytes.Buffer), pushtest.Encode(metrics...))
	return compressed
}

// 1,000 clients that push every 10 s may cost 32 MB, with their connections. The pushes are spread
// evenly, so each one wakes the idle broker. The CPU time depends on the machine, so the test only
// reports it, beside that of trivial requests at the same rate.
func TestCostOfTelemetry(t *testing.T) {
	effort.OnlyFull(t, "it measures for 50 s")
	const (
		clients  = 1000
		interval = 10 * time.Second
		rounds   = 2
	)
	node := brokertest.NewNode(t, program.Path(t), "--port", "0", "--data-dir", t.TempDir()).Set("millrace.durability=os").StartAndAwait()
	admin := node.Client(kgo.DisableClientMetrics())
	if _, err := kadm.NewClient(admin).CreateTopic(t.Context(), 1, 1, nil, "t"); err != nil {
		t.Fatal(err)
	}
	brokertest.Produce(t, admin, &kgo.Record{Topic: "t"})
	pushtest.Subscribe(t, admin, diagnosis.SubscriptionName, "metrics="+diagnosis.SubscriptionMetrics, "interval.ms=10000")
	memoryBefore := brokertest.Status(t, node.Pid(), "VmRSS")

	// Each client writes once, so that the broker keeps its time for it, too.
	produce := &kmsg.ProduceRequest{Version: 9, Acks: 1, TimeoutMillis: 10_000,
		Topics: []kmsg.ProduceRequestTopic{{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{}}}}}
	metrics, pushers := pushOfJava(t), make([]*pusher, clients)
	for i := range pushers {
		conn, err := net.Dial("tcp", node.Kafka)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		p := &pusher{Conn: conn, format: kmsg.NewRequestFormatter(kmsg.FormatterClientID(fmt.Sprint("producer-", i)))}
		for _, req := range []kmsg.Request{&kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: "apache-kafka-java", ClientSoftwareVersion: "4.4.0"}, produce} {
			if _, err := p.Request(t.Context(), req); err != nil {
				t.Fatal(err)
			}
		}
		s, err := new(kmsg.GetTelemetrySubscriptionsRequest).RequestWith(t.Context(), p)
		if err != nil {
			t.Fatal(err)
		}
		p.push = kmsg.PushTelemetryRequest{ClientInstanceID: s.ClientInstanceID, SubscriptionID: s.SubscriptionID, CompressionType: int8(record.Zstd), Metrics: metrics}
		pushers[i] = p
	}

	tick := time.NewTicker(interval / clients) // it drops ticks, so no push comes early
	defer tick.Stop()
	// each sends a request for each of some clients, and returns the CPU time of the broker.
	each := func(some []*pusher, send func(*pusher)) time.Duration {
		before := brokertest.CPU(t, node.Pid())
		for _, p := range some {
			<-tick.C
			send(p)
		}
		return brokertest.CPU(t, node.Pid()) - before
	}
	push := func(p *pusher) {
		if resp, err := p.push.RequestWith(t.Context(), p); err != nil || resp.ErrorCode != 0 {
			t.Fatalf("push: %+v, %v", resp, err)
		}
	}
	trivial := func(p *pusher) {
		if _, err := p.Request(t.Context(), new(kmsg.DescribeClusterRequest)); err != nil {
			t.Fatal(err)
		}
	}
	each(pushers, push) // the search for pauses, which the writes have started, ends meanwhile
	var ofPushes, ofTrivial time.Duration
	for range rounds {
		for half := range slices.Chunk(pushers, clients/2) {
			ofTrivial += each(half, trivial)
			ofPushes += each(half, push)
		}
	}
	percent := func(cpu time.Duration) float64 { return 100 * float64(cpu) / float64(rounds*interval) }
	memory := float64(brokertest.Status(t, node.Pid(), "VmHWM")-memoryBefore) * 1024 / 1e6
	t.Logf("pushes take %.2f %% of a core, trivial requests %.2f %%, and the memory has grown by %.1f MB", percent(ofPushes), percent(ofTrivial), memory)
	if memory >= 32 {
		t.Error("telemetry adds more than 32 MB")
	}

	cpuBefore := brokertest.CPU(t, node.Pid())
	page := node.Page("/metrics")
	t.Logf("a scrape takes %v of CPU and has %d bytes", brokertest.CPU(t, node.Pid())-cpuBefore, len(page))
	if n := strings.Count(page, "\nmillrace_client_network_seconds{"); n != clients {
		t.Errorf("%d clients have a time in the network", n)
	}
}
