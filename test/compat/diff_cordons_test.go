//go:build compat

package compat

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func cordonExplanations() explanationTable {
	return explanationTable{
		{at: `.*(a trailing slash|a path twice): .*`, other: "0|null",
			why: "`cordoned.log.dirs` takes each path that leads to a log directory, also twice. Kafka demands the spelling of `log.dirs`."},
		{at: `.*to where it is: .*ErrorCode`, kafka: "39", other: "0",
			why: "A move out of a cordoned log directory can be cancelled."},
		{at: `.*to the same broker: .*`, other: "0|null",
			why: "A reassignment may keep the replica that a cordoned broker has. Kafka refuses each list of replicas with that broker."},
		{at: `.*more partitions: .*ErrorMessage`, other: `"Unable to replicate the partition .*`,
			why: "If all brokers are cordoned, CreatePartitions has the error message of CreateTopics."},
	}
}

// TestDifferentialCordons compares two brokers with the log directories a and b, of which the
// configuration file cordons b.
func TestDifferentialCordons(t *testing.T) {
	t.Parallel()
	stored := answersOf("cordons", cordonExplanations())
	settings := func(dir string) []string {
		return []string{"log.dirs=" + filepath.Join(dir, "a") + "," + filepath.Join(dir, "b"), "cordoned.log.dirs=" + filepath.Join(dir, "b")}
	}
	var kafka *side
	if !*useStored {
		dir := t.TempDir()
		formatKafka(t, kafkaProperties(t, dir, settings(dir)...))
		kafka = newSide(t, "kafka", startKafka(t, dir))
	}
	dir := t.TempDir()
	other := newSide(t, "millrace", launchMillrace(t, "--config", kafkaProperties(t, dir, settings(dir)...)))
	other.versions = stored.versions(t, kafka)
	talks := holdWithBoth(talking{name: "cordons", speak: cordons}, kafka, other)
	stored.check(t, "cordons", talks[0], talks[1])
	if *useStored {
		stored.explained.checkUsed(t)
	}
}

// dirStates returns the last element of each path, with its cordon and its replicas: "a cordoned t-0".
func dirStates(r *kmsg.DescribeLogDirsResponse) string {
	var all []string
	for _, d := range r.Dirs {
		var replicas []string
		for _, t := range d.Topics {
			for _, p := range t.Partitions {
				replicas = append(replicas, strings.TrimPrefix(t.Topic, "cordons.")+"-"+itoa(int(p.Partition)))
			}
		}
		slices.Sort(replicas)
		state := []string{filepath.Base(d.Dir)}
		if d.IsCordoned {
			state = append(state, "cordoned")
		}
		all = append(all, strings.Join(append(state, replicas...), " "))
	}
	slices.Sort(all)
	return strings.Join(all, "; ")
}

func cordons(c *talk) {
	const key, broker = "cordoned.log.dirs", kmsg.ConfigResourceTypeBroker
	root := filepath.Dir(c.quiet(5, kmsg.NewPtrDescribeLogDirsRequest()).(*kmsg.DescribeLogDirsResponse).Dirs[0].Dir)
	a, b := filepath.Join(root, "a"), filepath.Join(root, "b")
	// Kafka changes the state after its response, so the conversation waits for each state. It ends
	// early on a side that never reaches one.
	reaches := func(want string) {
		until(c.speaker, want, 5, kmsg.NewPtrDescribeLogDirsRequest(), func(r *kmsg.DescribeLogDirsResponse) bool { return dirStates(r) == want })
	}
	controllerKnows := func(allCordoned bool) {
		probe := creation(topicOf(c.own("probe"), 1, 1))
		probe.ValidateOnly = true
		until(c.speaker, "the report to the controller", 7, probe, func(r *kmsg.CreateTopicsResponse) bool { return (r.Topics[0].ErrorCode != 0) == allCordoned })
	}
	set := func(label, change string) { c.ask(label, 1, changes(broker, "1", key+change)) }
	describe := func(label string) {
		r := describeConfigs(broker, "1", key)
		r.IncludeSynonyms = true
		c.ask(label, 4, r)
	}

	reaches("a; b cordoned")
	describe("from the file")
	set("all directories", "=*")
	reaches("a cordoned; b cordoned")
	controllerKnows(true)
	set("an empty list", "=")
	reaches("a; b")
	c.ask("deleted", 1, changes(broker, "1", "-"+key))
	reaches("a; b cordoned")
	controllerKnows(false)
	topic := c.topic("t", 2)
	reaches("a t-0 t-1; b cordoned")
	c.each(kmsg.AlterReplicaLogDirs, func(v int16) {
		c.ask("to a cordoned directory", v, replicaMove(b, topic, 0))
		c.ask("a replica to come", v, replicaMove(b, c.own("unknown"), 0))
	})

	set("an unknown path", "=/nowhere,"+a+",/elsewhere")
	set("* and a path", "=*,"+a)
	set("an empty entry", "="+a+",,"+b)
	c.ask("for all brokers", 1, changes(broker, "", key+"=*"))
	c.ask("a replacement with an unknown path", 2, replacement(broker, "1", key+"=/nowhere"))
	validate := func(label, value string) {
		r := changes(broker, "1", key+"="+value)
		r.ValidateOnly = true
		c.ask(label, 1, r)
	}
	validate("a trailing slash", a+"/")
	validate("a path twice", a+","+a)
	reaches("a t-0 t-1; b cordoned")

	set("appended to nothing", "+="+a)
	reaches("a cordoned t-0 t-1; b")
	c.ask("to where it is", 2, replicaMove(a, topic, 0))
	c.ask("out of a cordoned directory", 2, replicaMove(b, topic, 1))
	reaches("a cordoned t-0; b t-1")
	set("appended", "+="+b)
	reaches("a cordoned t-0; b cordoned t-1")
	describe("both")
	controllerKnows(true)
	c.ask("a topic", 7, creation(topicOf(c.own("none"), 1, 1)))
	c.ask("a topic by hand", 7, creation(placed(c.own("none"), []int32{1})))
	c.ask("more partitions", 3, morePartitions(topic, 3))
	c.ask("more partitions by hand", 3, morePartitions(topic, 3, []int32{1}))
	same := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	same.TimeoutMillis = 20_000
	same.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: topic, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{1}}}}}
	c.ask("to the same broker", 1, same)

	set("subtracted", "-="+a)
	reaches("a t-0; b cordoned t-1")
	controllerKnows(false)
	c.ask("a replacement with blanks", 2, replacement(broker, "1", key+"= "+a+" "))
	reaches("a cordoned t-0; b t-1")
	describe("with blanks")
}
