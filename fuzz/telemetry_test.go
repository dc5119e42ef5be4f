package fuzz

import (
	"bytes"
	"math"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/fuzz/blind"
	"github.com/millrace/millrace/internal/node/diagnosis"
	"github.com/millrace/millrace/internal/testing/pushtest"
)

func FuzzTelemetryPush(f *testing.F) {
	push := pushtest.Encode(
		pushtest.Gauge(diagnosis.QueueMetric, 200), pushtest.Gauge(diagnosis.BatchSizeMetric, math.NaN()), pushtest.Gauge(diagnosis.RetriesMetric, math.Inf(1)),
		pushtest.Gauge(diagnosis.ProducerLatencyMetric, 2, "node_id=node-1"), pushtest.Gauge(diagnosis.ConsumerLatencyMetric, 500, "node.id=2"),
		pushtest.Gauge(diagnosis.ProduceLatencyMetric, 1e300), pushtest.Gauge(diagnosis.BetweenPollsMetric, 30), pushtest.Gauge(diagnosis.PollIdleMetric, 1),
		pushtest.Delta("sent", 7, "topic=orders", "partition=0"),
	)
	f.Add(uint8(0), push)
	f.Add(uint8(0), push[:len(push)/2])
	for _, codec := range []kgo.CompressionCodec{kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()} {
		compressor, err := kgo.DefaultCompressor(codec)
		if err != nil {
			f.Fatal(err)
		}
		for _, content := range [][]byte{push, bytes.Repeat(push, 200)} {
			compressed, kind := compressor.Compress(new(bytes.Buffer), content)
			f.Add(uint8(kind), compressed)
		}
	}
	blind.Fuzz(f, TelemetryPush)
}
