package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

// kafkaProgram returns the binary under the name of one of Kafka's programs, as the images have it.
func kafkaProgram(t *testing.T, name string, args ...string) brokertest.Tool {
	target, err := filepath.Abs(binary.Path(t))
	link := filepath.Join(t.TempDir(), name)
	if err == nil {
		err = os.Symlink(target, link)
	}
	if err != nil {
		t.Fatal(err)
	}
	return brokertest.Tool{T: t, Program: link}.With(args...)
}

// The standard output and the exit codes are those of Kafka 4.4's program with the same broker.
func TestKafkaTopicsPrintsWhatKafkaPrints(t *testing.T) {
	t.Parallel()
	node := brokertest.NewNode(t, binary.Path(t), "--port", "0", "--data-dir", t.TempDir()).StartAndAwait()
	topics := kafkaProgram(t, "kafka-topics.sh", "--bootstrap-server", fmt.Sprint("PLAINTEXT://:", node.Port()))
	const (
		failed  = "Error while executing topic command : "
		headOfA = "Topic: a\tTopicId: ID\tPartitionCount: 2\tReplicationFactor: 1\tConfigs: " +
			"min.insync.replicas=1,cleanup.policy=compact,delete,retention.ms=-1,max.message.bytes=2000000,segment.ms=3600000\n"
		state = "\tLeader: 1\tReplicas: 1\tIsr: 1\tElr: \tLastKnownElr: \n"
	)
	id := regexp.MustCompile(`TopicId: \S{22}`)
	for _, c := range []struct {
		line, stdout string
		code         int
		stderr       string // a part of it
	}{
		{"--list", "\n", 0, ""},
		{"--describe", "", 0, ""},
		{"--create --topic a --partitions 2 --config retention.ms=-1 --config cleanup.policy=compact,delete --config segment.ms=3600000 " +
			"--config min.insync.replicas=1 --config max.message.bytes=2000000", "Created topic a.\n", 0, ""},
		{"--create --topic a", failed + "Topic 'a' already exists.\n", 1, ""},
		{"--create --topic a --if-not-exists", "", 0, ""},
		{"-create -topic=a_b --replica-assignment 1,1", "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') " +
			"could collide. To avoid issues it is best to use either, but not both.\nCreated topic a_b.\n", 0, ""},
		{"--create --topic c stray", "Created topic c.\n", 0, `"stray" is ignored`},
		{"--create --topic f --partitions 0", failed + "The partitions must be greater than 0\n", 1, ""},
		{"--create --topic f --partitions x", failed + "Cannot parse argument 'x' of option partitions\n", 1, ""},
		{"--create --topic f --replication-factor 65537", failed + "The replication factor must be between 1 and 32767 inclusive\n", 1, ""},
		{"--create --topic f --topic g", failed + "Found multiple arguments for option topic, but you asked for only one\n", 1, ""},
		{"--create --topic f --config nope=1", failed + "Unknown topic config name: nope\n", 1, ""},
		{"--create", "", 1, `Missing required argument "[topic]"`},
		{"--list --create", "", 1, "exactly one action"},
		{"--list --if-exists", "", 1, `Option "[if-exists]" can't be used with option "[list]"`},
		{"--list --zookeeper z:2181", "", 1, "millrace topic --help"},
		{"--alter --topic a --partitions 4", "", 1, "millrace topic add-partitions"},
		{"--list", "a\na_b\nc\n", 0, ""},
		{"--list --topic c,a_.*", "a_b\nc\n", 0, ""},
		{"--delete --topic a)|(c", failed + "a)|(c is an invalid regex.\n", 1, ""},
		{"--list --topic (?!_).*", failed + "(?!_).* has a look-around, which Millrace does not support. Filter the output of --list instead.\n", 1, ""},
		{"--describe --topic a", headOfA + "\tTopic: a\tPartition: 0" + state + "\tTopic: a\tPartition: 1" + state, 0, ""},
		{"--describe --topics-with-overrides", headOfA, 0, ""},
		{"--describe --at-min-isr-partitions --topic c", "\tTopic: c\tPartition: 0" + state, 0, ""},
		{"--describe --under-replicated-partitions --unavailable-partitions", "", 0, ""},
		{"--describe --topic nope", failed + "Topic 'nope' does not exist as expected\n", 1, ""},
		{"--describe --topic nope --if-exists", "", 0, ""},
		{"--delete --topic nope", failed + "Topic 'nope' does not exist as expected\n", 1, ""},
		{"--delete --topic nope --if-exists", "", 0, ""},
		{"--delete --topic=", "", 0, ""},
		{"--delete --topic a", "", 0, ""},
		{"--list", "a_b\nc\n", 0, ""},
	} {
		stdout, stderr, code := topics.Run("", strings.Fields(c.line)...)
		if stdout = id.ReplaceAllString(stdout, "TopicId: ID"); stdout != c.stdout || code != c.code || !strings.Contains(stderr, c.stderr) {
			t.Fatalf("%s: exit code %d, stdout %q, stderr %q; want %d, %q, %q", c.line, code, stdout, stderr, c.code, c.stdout, c.stderr)
		}
	}
	kafkaProgram(t, "kafka-topics").Must(1, "--create --topic", "requires an argument")
	kafkaProgram(t, "kafka-configs.sh").Must(1, "--describe", "millrace config --help")
}

// Init containers start beside their brokers, and let kafka-topics wait for them.
func TestKafkaProgramsWithACluster(t *testing.T) {
	t.Parallel()
	c := brokertest.NewCluster(t, binary.Path(t), []string{t.TempDir(), t.TempDir(), t.TempDir()})
	topics := func(node int) brokertest.Tool {
		return kafkaProgram(t, "kafka-topics", "--bootstrap-server", c.At.Clients[node])
	}
	versions := kafkaProgram(t, "kafka-broker-api-versions", "--bootstrap-server", c.At.Clients[0])
	versions.Must(1, "", "no broker listens")
	short := filepath.Join(t.TempDir(), "client.properties")
	if err := os.WriteFile(short, []byte("default.api.timeout.ms=300\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	topics(0).Must(1, "--list --command-config "+short, "Error while executing topic command : no ")
	_, end := topics(0).Begin("--list")
	brokertest.StartAll(c.Nodes...)
	if stdout, stderr, code := end(); code != 0 {
		t.Fatalf("exit code %d: %s%s", code, stdout, stderr)
	}
	wait.For(t, "three brokers", func() bool {
		return strings.Count(versions.Must(0, ""), " rack: null isFenced: false) -> (\n\tProduce(0): 0 to ") == 3
	})
	kafkaProgram(t, "kafka-cluster.sh").Must(0, "cluster-id -b "+c.At.Clients[1], "Cluster ID: ")

	topics(0).Must(0, "--create --topic a --replica-assignment 1:2:3 --config min.insync.replicas=3")
	topics(1).Must(0, "--describe --topic a", "ReplicationFactor: 3", "Replicas: 1,2,3")
	c.Nodes[2].Stop()
	topics(0).Until(0, "--describe --under-replicated-partitions", "\tTopic: a\tPartition: 0\t")
	topics(0).Until(0, "--describe --under-min-isr-partitions", "\tTopic: a\tPartition: 0\t")
}
