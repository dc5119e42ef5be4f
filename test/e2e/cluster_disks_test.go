package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/testing/wait"
)

// health returns the output of `cluster health` on node i, and whether it reports a healthy
// cluster.
func (c *three) health(i int) (said string, healthy bool) {
	c.t.Helper()
	out, err := exec.CommandContext(c.t.Context(), millrace, "cluster", "health", "--timeout", "2s", "-b", c.at.Clients[i]).CombinedOutput()
	if exit := (*exec.ExitError)(nil); err != nil && !errors.As(err, &exit) {
		c.t.Fatal(err)
	}
	return string(out), err == nil
}

// until waits until `cluster health` prints all of the words. It returns whether that output
// reports a healthy cluster.
func (c *three) until(i int, words ...string) (healthy bool) {
	c.t.Helper()
	var said string
	wait.ForNoError(c.t, fmt.Sprintf("cluster health of node %d to say %q", i+1, words), func() error {
		said, healthy = c.health(i)
		for _, w := range words {
			if !strings.Contains(said, w) {
				return errors.New(said)
			}
		}
		return nil
	})
	c.t.Logf("cluster health: %s", strings.TrimSpace(said))
	return healthy
}

// topic creates a topic with one partition and replicas on all three nodes. The first replica is
// the leader, and min.insync.replicas is 2.
func (c *three) topic(client *kgo.Client, name string, replicas ...int32) {
	c.t.Helper()
	two := "2"
	request := kmsg.NewPtrCreateTopicsRequest()
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, -1, -1
	topic.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: replicas}}
	topic.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "min.insync.replicas", Value: &two}}
	request.Topics = append(request.Topics, topic)
	askController(c.t, "the creation of "+name, kerr.TopicAlreadyExists, func() error {
		r, err := request.RequestWith(bounded(c.t), client)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(r.Topics[0].ErrorCode)
	})
}

func (c *three) client() *kgo.Client {
	c.t.Helper()
	client, err := kgo.NewClient(append(quick(), c.seeds())...)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(client.Close)
	return client
}

// The disk of a follower is full. The others continue at once, `cluster health` shows the reason,
// and the follower catches up when there is space again.
func TestFullDiskOfAFollower(t *testing.T) {
	t.Parallel()
	// one per cent of the size is more than any batch, so a disk without room for a batch counts as
	// full
	const size, other = 128 << 20, 120 << 20
	disk := t.TempDir()
	if err := unix.Mount("tmpfs", disk, "tmpfs", 0, fmt.Sprint("size=", size)); err != nil {
		t.Skipf("a small file system cannot be mounted: %v", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(disk, 0); err != nil {
			t.Error(err)
		}
	})
	ballast := filepath.Join(disk, "ballast")
	if err := os.WriteFile(ballast, make([]byte, other), 0o600); err != nil {
		t.Fatal(err)
	}
	c := newThree(t, "", "", filepath.Join(disk, "data"))
	client := c.client()
	c.topic(client, "t", 1, 2, 3)
	c.ready(kadm.NewClient(client), "t")
	s := newStream(t, c.seeds(), "t", 1, 4000)
	c.until(0, "of broker 3 is full", "1 partition under-replicated (t/0)")
	longest := s.quietest(0, func() {})
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	c.until(0, "healthy")
	s.end()
	t.Logf("%d records; with a full disk at most %s without an acknowledgement", s.count.Load(), longest.Round(time.Millisecond))
	verify(t, c.nodes[2], "t", s.sent, true)
}

// Two of three nodes fail. Nothing is acknowledged any more, and `cluster health` shows the reason.
// After their return every acknowledged record exists.
func TestMajorityLostAndBack(t *testing.T) {
	t.Parallel()
	c := newThree(t)
	client := c.client()
	c.topic(client, "t", 1, 2, 3)
	c.ready(kadm.NewClient(client), "t")
	s := newStream(t, c.seeds(), "t", 1, streamRate)
	s.since(0, time.Now())
	c.nodes[1].Kill()
	c.nodes[2].Kill()
	c.until(0, "no controller answers")
	before := s.count.Load()
	c.until(0, "no controller answers") // this call takes as long as many acknowledgements
	if after := s.count.Load(); after != before {
		t.Errorf("%d records were acknowledged by one replica of three", after-before)
	}
	c.start(1, 2)
	c.until(0, "healthy")
	s.end()
	verify(t, c.nodes[0], "t", s.sent, true)
}
