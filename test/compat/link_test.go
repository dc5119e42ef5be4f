//go:build compat

package compat

import (
	"flag"
	"testing"

	"github.com/millrace/millrace/internal/testing/linktest"
)

var linkBrokers = flag.Int("link-brokers", 1, "Kafka brokers in the source of a cluster link: 1 or 3")

// startKafkaSource starts Apache Kafka as the source of a cluster link.
func startKafkaSource(t *testing.T, settings ...string) []*server {
	t.Helper()
	settings = append([]string{"offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3", "group.initial.rebalance.delay.ms=0"}, settings...)
	if *linkBrokers == 1 {
		return []*server{startKafka(t, t.TempDir(), settings...)}
	}
	if *linkBrokers != 3 {
		t.Fatalf("-link-brokers=%d: expected 1 or 3", *linkBrokers)
	}
	c := newTrio(t, true, append([]string{"min.insync.replicas=2", "broker.session.timeout.ms=9000"}, settings...)...)
	c.found()
	return c.nodes[:]
}

func TestLinkCommandsWithKafka(t *testing.T) {
	linktest.Commands(t, millrace, startKafkaSource(t), func(t *testing.T, arguments []string) {
		run(t, limit, nil, t.Output(), java(kafkaJars, "org.apache.kafka.tools.ConfigCommand", arguments...)...)
	})
}
