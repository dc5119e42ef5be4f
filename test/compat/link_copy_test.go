//go:build compat

package compat

import (
	"testing"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/linktest"
)

func TestLinkCopiesKafkaThroughKills(t *testing.T) {
	linktest.CopyThroughKills(t, millrace, startKafkaSource(t))
}

// Kafka Streams empties its repartition topics all the time, which must not pass for lost files.
func TestLinkFollowsAPurgeAtKafkaDuringARestart(t *testing.T) {
	from := startKafka(t, t.TempDir()).Kafka
	target := brokertest.NewCluster(t, millrace, []string{""})
	target.Start(0)
	tool := brokertest.Tool{T: t, Program: millrace}
	there, here := tool.With("-b", from), tool.With("-b", target.At.Clients[0])
	there.Must(0, "topic create purged")
	there.Succeed("a\nb\n", "produce", "purged")
	here.Must(0, "link create old --from "+from)
	here.Must(0, "link wait old")
	target.Nodes[0].Stop()
	there.Must(0, "topic trim purged --before 2 --yes")
	target.Start(0)
	here.Must(0, "link wait old", "has caught up")
}
