//go:build compat

package compat

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var dirConversations = []talking{
	{name: "moves", speak: alterReplicaLogDirs},
	{name: "resources", speak: listConfigResources},
}

// TestKafkaToolsMoveBetweenLogDirs runs kafka-reassign-partitions against two log directories.
func TestKafkaToolsMoveBetweenLogDirs(t *testing.T) {
	config := kafkaProperties(t, t.TempDir(), "log.dirs="+t.TempDir()+","+t.TempDir())
	javaSteps(t, "disks", launchMillrace(t, "--config", config).Kafka)
}

func replicaMove(dir, topic string, partitions ...int32) *kmsg.AlterReplicaLogDirsRequest {
	r := kmsg.NewPtrAlterReplicaLogDirsRequest()
	r.Dirs = []kmsg.AlterReplicaLogDirsRequestDir{{Dir: dir, Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: topic, Partitions: partitions}}}}
	return r
}

// alterReplicaLogDirs compares the responses of a broker with one log directory.
func alterReplicaLogDirs(c *talk) {
	a := c.topic("a", 2)
	dir := c.quiet(4, kmsg.NewPtrDescribeLogDirsRequest()).(*kmsg.DescribeLogDirsResponse).Dirs[0].Dir
	c.each(kmsg.AlterReplicaLogDirs, func(v int16) {
		c.ask("to where they are", v, replicaMove(dir, a, 0, 1, 1))
		c.ask("unknown partitions", v, replicaMove(dir, a, 7, -1))
		c.ask("an unknown topic", v, replicaMove(dir, c.own("unknown"), 0))
		c.ask("an unknown directory", v, replicaMove("/nowhere", a, 0, 7))
		c.ask("a relative directory", v, replicaMove("data", a, 0))
		c.ask("a long name", v, replicaMove(dir, strings.Repeat("a", 249), 0))
		c.ask("no partitions", v, replicaMove(dir, a))
		c.ask("nothing", v, kmsg.NewPtrAlterReplicaLogDirsRequest())
		twice := replicaMove("/nowhere", a, 0, 1)
		twice.Dirs = append(twice.Dirs, replicaMove(dir, a, 0).Dirs...)
		c.ask("two directories", v, twice)
	})
}

// listConfigResources compares the lists, without the topics of other conversations.
func listConfigResources(c *talk) {
	a := c.topic("a", 1)
	c.each(kmsg.ListConfigResources, func(v int16) {
		for _, types := range [][]int8{nil, {2}, {4}, {8}, {16}, {32}, {4, 2, 4}, {0}, {2, 3}} {
			r := kmsg.NewPtrListConfigResourcesRequest()
			r.ResourceTypes = types
			label := "of types"
			for _, kind := range types {
				label += " " + itoa(int(kind))
			}
			resp := answered[*kmsg.ListConfigResourcesResponse](c.speaker, label, v, r)
			listed := []string{"error " + itoa(int(resp.ErrorCode))}
			for _, x := range resp.ConfigResources {
				// Other conversations also give settings to groups and subscriptions.
				if x.Name == a || x.Type == 4 || x.Type == 8 {
					listed = append(listed, itoa(int(x.Type))+"/"+x.Name)
				}
			}
			slices.Sort(listed)
			c.exchanges[len(c.exchanges)-1].lines = []line{{"listed", strings.Join(listed, ", ")}}
		}
	})
}
