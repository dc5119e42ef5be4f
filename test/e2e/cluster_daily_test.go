package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/tools/brokerproc"
)

// copyOfDir copies a directory as the manual advises for backups.
func copyOfDir(t *testing.T, dir string) string {
	t.Helper()
	backup := filepath.Join(t.TempDir(), "copy")
	if out, err := exec.Command("cp", "-a", dir, backup).CombinedOutput(); err != nil {
		t.Fatalf("cp: %v: %s", err, out)
	}
	return backup
}

func restoreDir(t *testing.T, backup, dir string) {
	t.Helper()
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(backup, dir); err != nil {
		t.Fatal(err)
	}
}

// defaults creates a topic without settings, and returns its replicas and min.insync.replicas.
func (c *three) defaults(admin *kadm.Client, topic string) (replicas int, least string) {
	c.T.Helper()
	var r kadm.CreateTopicResponse
	askController(c.T, "the creation of "+topic, nil, func() (err error) {
		// Only the answer to the first attempt has the settings, so a repetition needs a new name.
		for r, err = admin.CreateTopic(bounded(c.T), 1, -1, nil, topic); errors.Is(err, kerr.TopicAlreadyExists); {
			topic += "-again"
			r, err = admin.CreateTopic(bounded(c.T), 1, -1, nil, topic)
		}
		return err
	})
	setting := r.Configs["min.insync.replicas"]
	return int(r.ReplicationFactor), setting.MaybeValue()
}

// write produces records with the given values.
func (c *three) write(topic string, values ...string) {
	c.T.Helper()
	client := c.Client()
	defer client.Close()
	for _, value := range values {
		brokertest.Produce(c.T, client, &kgo.Record{Topic: topic, Value: []byte(value)})
	}
}

// expect checks the first records of a topic with one partition.
func (c *three) expect(topic string, values ...string) {
	c.T.Helper()
	client := c.Client(kgo.ConsumeTopics(topic))
	defer client.Close()
	var got []string
	for ctx := bounded(c.T); len(got) < len(values) && ctx.Err() == nil; {
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	if !slices.Equal(got, values) {
		c.T.Fatalf("%s has %q, not %q", topic, got, values)
	}
}

// refused starts a node that must end by itself with these words.
func refused(b *broker, words ...string) {
	b.T.Helper()
	b.Start()
	select {
	case <-b.Exited:
	case <-time.After(wait.Limit):
		b.T.Fatalf("the node does not end:\n%s", b.Log())
	}
	for _, w := range words {
		if !strings.Contains(b.Log(), w) {
			b.T.Errorf("the node does not say %q:\n%s", w, b.Log())
		}
	}
}

// bootstrapped gives the nodes new addresses, at which the first named ones find each other through
// controller.quorum.bootstrap.servers.
func (c *three) bootstrapped(named int, settings ...string) {
	c.At = brokertest.Addresses(c.T, 3)
	for i := range c.Nodes {
		c.Nodes[i] = c.bootstrappedNode(i, c.dirs[i], c.At, named)
		c.Nodes[i].Set(settings...)
	}
}

// bootstrappedNode prepares node i with the listeners of own.
func (c *three) bootstrappedNode(i int, dir string, own brokerproc.Cluster, named int) *broker {
	b := newBroker(c.T, "--data-dir", dir)
	b.Set(fmt.Sprint("node.id=", i+1), "listeners=PLAINTEXT://"+own.Clients[i]+",CONTROLLER://"+own.Controllers[i], "millrace.admin.listener=off",
		"controller.quorum.bootstrap.servers="+strings.Join(c.At.Controllers[:named], ","))
	return b
}

// A node returns with an older copy of its directory, while the leader of the quorum counts on what
// it has acknowledged since. It catches up, and then forms the majority with one other node.
func TestANodeFromABackupCatchesUp(t *testing.T) {
	t.Parallel()
	c := newThree(t)
	client := c.Client()
	c.Nodes[2].Stop()
	backup := copyOfDir(t, c.dirs[2])
	c.Start(2)
	c.topic(client, "t", 3, 1, 2)
	c.write("t", "a", "b")
	c.Nodes[2].Stop()
	restoreDir(t, backup, c.dirs[2])
	c.Start(2)
	c.until(2, "healthy")
	c.Nodes[0].Kill()
	c.topic(client, "later", 2, 3)
	c.write("t", "c")
	c.expect("t", "a", "b", "c")
}

// Only node 1 has the last topic and its records, because node 2 was down and node 3 is restored.
// These two must not form a majority.
func TestANodeFromABackupWaitsForTheOneThatKnowsMore(t *testing.T) {
	t.Parallel()
	c := newThree(t)
	client := c.Client()
	c.Nodes[2].Stop()
	backup := copyOfDir(t, c.dirs[2])
	c.Start(2)
	c.Nodes[1].Kill()
	c.topic(client, "t", 3, 1)
	c.write("t", "a", "b")
	c.Nodes[0].Kill()
	c.Nodes[2].Kill()
	restoreDir(t, backup, c.dirs[2])
	c.Nodes[1].Start()
	wait.For(t, "the controller listener of node 2", brokerproc.Accepts(c.At.Controllers[1]))
	patient := slices.Clone(c.Nodes[2].Command)
	c.Nodes[2].Set("initial.broker.registration.timeout.ms=2500")
	refused(c.Nodes[2], "is a copy", "voters [1]", "millrace.quorum.trust.copy")
	c.Nodes[2].Command = patient
	c.Start(0, 2)
	c.Nodes[1].AwaitReady()
	c.expect("t", "a", "b")
	c.until(2, "healthy")
}

// One node is lost for good, and another moves to a new disk. The operator vouches for the copy.
func TestATrustedCopyFormsAMajority(t *testing.T) {
	t.Parallel()
	c := newThree(t)
	c.Nodes[0].Kill()
	c.Nodes[2].Kill()
	restoreDir(t, copyOfDir(t, c.dirs[2]), c.dirs[2])
	c.Nodes[2].Set("millrace.quorum.trust.copy=true")
	c.Start(2)
	c.topic(c.Client(), "t", 2, 3)
}

// A node that ran alone gets two others by its settings. All three vote, so the cluster outlives the
// first one. Until the others run, health and doctor say what is missing.
func TestANodeThatRanAloneGetsTwoVoters(t *testing.T) {
	t.Parallel()
	for _, setting := range []string{"voters", "bootstrap.servers"} {
		t.Run(setting, func(t *testing.T) {
			c := prepareThree(t)
			if setting != "voters" {
				c.bootstrapped(3)
			}
			alone := start(t, c.dirs[0], 0)
			create(t, alone, "kept", 1, nil)
			alone.Stop()
			c.Start(0)
			if setting == "voters" {
				const differs = "has 1 voter (1), but controller.quorum.voters of broker 1 names 1,2,3"
				if c.until(0, differs) {
					t.Error("cluster health reports a healthy cluster")
				}
				if said, _, _ := commands(t).Run("", "doctor", "--only", "cluster", "-b", c.At.Clients[0]); !strings.Contains(said, differs) {
					t.Errorf("doctor: %s", said)
				}
			}
			c.Start(1, 2)
			c.until(0, "healthy")
			c.Nodes[0].Kill()
			if replicas, _ := c.defaults(kadm.NewClient(c.Client()), "later"); replicas != 1 {
				t.Errorf("a cluster that was founded by one node has %d replicas by default", replicas)
			}
			c.Start(0)
			c.until(0, "healthy", "2 partitions")
		})
	}
}

// Nodes that the settings do not name stay observers, and health reports the weak quorum.
func TestHealthReportsAQuorumThatSurvivesNoFailure(t *testing.T) {
	t.Parallel()
	const weak = "survives no failure of a voter: it has 1 (1)"
	c := prepareThree(t)
	c.bootstrapped(1)
	c.Start(0, 1)
	c.until(0, "healthy", weak)
	c.Start(2)
	if c.until(2, weak) {
		t.Error("cluster health reports a healthy cluster")
	}
}

// All nodes start at new addresses, from copies of their directories. In the second case their
// settings name only the first node.
func TestAllNodesGetNewAddresses(t *testing.T) {
	t.Parallel()
	for _, named := range []int{3, 1} {
		t.Run(fmt.Sprint(named, " named"), func(t *testing.T) {
			c := prepareThree(t)
			const join = "controller.quorum.auto.join.enable=true"
			c.bootstrapped(named, join)
			c.Start(0, 1, 2)
			c.until(0, "healthy")
			c.topic(c.Client(), "t", 1, 2, 3)
			c.write("t", "a")
			for i, b := range c.Nodes {
				b.Kill()
				if named == 3 {
					c.dirs[i] = copyOfDir(t, c.dirs[i])
				}
			}
			c.bootstrapped(named, join)
			c.Start(0, 1, 2)
			c.until(1, "healthy")
			c.Nodes[0].Kill()
			c.write("t", "b")
			c.expect("t", "a", "b")
		})
	}
}

// A copy of a running node, and an empty node with its id, are refused. The cluster does not notice.
func TestACopyOfARunningNodeIsRefused(t *testing.T) {
	t.Parallel()
	c := prepareThree(t)
	c.bootstrapped(3)
	c.Start(0, 1, 2)
	c.Nodes[2].Stop()
	backup := copyOfDir(t, c.dirs[2])
	c.Start(2)
	c.until(0, "healthy")
	quorum := func() string {
		said, _, _ := commands(t).Run("", "cluster", "info", "-o", "json", "-b", c.At.Clients[0])
		if !strings.Contains(said, "CONTROLLER://"+c.At.Controllers[2]) {
			t.Fatalf("the quorum does not have the address of the original:\n%s", said)
		}
		return said
	}
	quorum()
	refused(c.bootstrappedNode(2, backup, brokertest.Addresses(t, 3), 3), "node 3 already runs at "+c.At.Controllers[2], "is a copy")
	empty := c.bootstrappedNode(2, t.TempDir(), brokertest.Addresses(t, 3), 3)
	empty.Set("controller.quorum.auto.join.enable=true")
	refused(empty, "node 3 already runs at "+c.At.Controllers[2], "its own node.id")
	quorum()
	c.until(2, "healthy")
}

// Three nodes without a file keep three replicas, from the moment at which the first one is ready.
// Explicit settings win, and a file or fewer replicas at the founding leave Kafka's defaults.
func TestDefaultsOfANewCluster(t *testing.T) {
	t.Parallel()
	check := func(c *three, topic string, wantReplicas int, wantLeast string) {
		c.T.Helper()
		client := brokertest.Connect(c.T, kgo.SeedBrokers(c.At.Clients[0]))
		defer client.Close()
		if replicas, least := c.defaults(kadm.NewClient(client), topic); replicas != wantReplicas || least != wantLeast {
			c.T.Errorf("%s has %d replicas and min.insync.replicas=%s, not %d and %s", topic, replicas, least, wantReplicas, wantLeast)
		}
	}
	t.Run("no file", func(t *testing.T) {
		c := prepareThree(t)
		for _, b := range c.Nodes {
			b.Start()
		}
		c.Nodes[0].AwaitReady()
		check(c, "first", 3, "2")
		commands(t).Succeed("", "topic", "create", "single", "-r", "1", "-b", c.At.Clients[0])
		c.write("single", "a")
		c.until(0, "healthy")
		for _, b := range c.Nodes {
			b.Kill()
			b.Set("min.insync.replicas=1")
		}
		c.Start(0, 1, 2)
		check(c, "explicit", 3, "1")
	})
	t.Run("a file", func(t *testing.T) {
		c := prepareThree(t)
		file := testfile.Temp(t, "server.properties", "")
		c.Nodes[1].Command = append(c.Nodes[1].Command, "--config", file)
		c.Start(0, 1, 2)
		check(c, "first", 1, "1")
	})
	t.Run("two replicas", func(t *testing.T) {
		c := prepareThree(t)
		c.Set("default.replication.factor=2")
		c.Start(0, 1, 2)
		check(c, "first", 2, "1")
	})
}
