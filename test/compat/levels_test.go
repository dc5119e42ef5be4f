//go:build compat

package compat

import (
	"bytes"
	"fmt"
	"testing"
	"time"
)

// TestEncodersAtTheirLowestAndHighestLevels sends batches that are larger than the broker's buffer
// for decompression. librdkafka compresses them with libzstd and liblz4. The topics recompress
// them, so that the consumer gets what the broker has decoded.
func TestEncodersAtTheirLowestAndHighestLevels(t *testing.T) {
	parallelIfQuick(t)
	addr := startBroker(t)
	text := part(t, 0, 1, 700<<10)
	for i, c := range []struct {
		client, codec string
		level         int
	}{
		{"kcat", "zstd", 1}, {"kcat", "zstd", 12}, {"kcat", "lz4", 0}, {"kcat", "lz4", 12},
		{"java", "zstd", -131072}, {"java", "zstd", 22}, {"java", "lz4", 1}, {"java", "lz4", 17}, {"java", "gzip", 1}, {"java", "gzip", 9},
	} {
		t.Run(fmt.Sprint(c.client, "/", c.codec, "/", c.level), func(t *testing.T) {
			topic, stored := fmt.Sprint("levels-", i, time.Now().Format("-150405.000")), "gzip"
			if c.codec == stored {
				stored = "zstd"
			}
			create(t, addr, topic, map[string]string{"compression.type": stored})
			argv := []string{"kcat", "-P", "-b", addr, "-t", topic, "-z", c.codec, "-X", fmt.Sprint("compression.level=", c.level),
				"-X", "linger.ms=500", "-X", "batch.num.messages=100000"}
			if c.client == "java" {
				argv = java(kafkaJars, "org.apache.kafka.tools.ConsoleProducer", "--bootstrap-server", addr, "--topic", topic,
					"--compression-codec", c.codec, "--batch-size", "1000000", "--timeout", "60000",
					"--command-property", fmt.Sprintf("compression.%s.level=%d", c.codec, c.level))
			}
			run(t, limit, bytes.NewReader(text), nil, argv...)
			got := newDigest()
			kcatConsume(t, addr, topic, 0, got)
			if got.String() != digestOf(text) {
				t.Errorf("the topic has %s, not %s", got, digestOf(text))
			}
		})
	}
}
