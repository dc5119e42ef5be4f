package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
)

// health returns the output of `cluster health` on node i, and whether it reports a healthy
// cluster.
func (c *three) health(i int) (said string, healthy bool) {
	c.T.Helper()
	out, said, code := commands(c.T).Run("", "cluster", "health", "--timeout", "2s", "-b", c.At.Clients[i])
	return out + said, code == 0
}

// until waits until `cluster health` prints all of the words. It returns whether that output
// reports a healthy cluster.
func (c *three) until(i int, words ...string) (healthy bool) {
	c.T.Helper()
	var said string
	wait.ForNoError(c.T, fmt.Sprintf("cluster health of node %d to say %q", i+1, words), func() error {
		said, healthy = c.health(i)
		for _, w := range words {
			if !strings.Contains(said, w) {
				return errors.New(said)
			}
		}
		return nil
	})
	c.T.Logf("cluster health: %s", strings.TrimSpace(said))
	return healthy
}

// topic creates a topic with one partition and replicas on all three nodes. The first replica is
// the leader, and min.insync.replicas is 2.
func (c *three) topic(client *kgo.Client, name string, replicas ...int32) {
	c.T.Helper()
	two := "2"
	request := kmsg.NewPtrCreateTopicsRequest()
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic = name
	topic.NumPartitions = -1
	topic.ReplicationFactor = -1
	topic.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: replicas}}
	topic.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "min.insync.replicas", Value: &two}}
	request.Topics = append(request.Topics, topic)
	askController(c.T, "the creation of "+name, kerr.TopicAlreadyExists, func() error {
		r, err := request.RequestWith(bounded(c.T), client)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(r.Topics[0].ErrorCode)
	})
}

// The disk of a follower is full. The others continue at once, `cluster health` shows the reason,
// and the follower catches up when there is space again.
func TestFullDiskOfAFollower(t *testing.T) {
	t.Parallel()
	// one per cent of the size is more than any batch, so a disk without room for a batch counts as
	// full
	const size, other = 128 << 20, 120 << 20
	disk := smallDisk(t, size>>20)
	ballast := filepath.Join(disk, "ballast")
	testfile.Write(t, ballast, make([]byte, other))
	c := newThreeWithoutDemotion(t, "", "", filepath.Join(disk, "data"))
	client := c.Client()
	c.topic(client, "t", 1, 2, 3)
	c.AwaitInSync(kadm.NewClient(client), "t")
	s := newStream(t, c.Seeds(), "t", 1, 4000)
	c.until(0, "of broker 3 is full", "1 partition under-replicated (t/0)")
	longest := s.quietest(0, func() {})
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	c.until(0, "healthy")
	s.end()
	t.Logf("%d records; with a full disk at most %s without an acknowledgement", s.count.Load(), longest.Round(time.Millisecond))
	verify(t, c.Nodes[2], "t", s.sent, true)
}

// Two of three nodes fail. Nothing is acknowledged any more, and `cluster health` shows the reason.
// After their return every acknowledged record exists.
func TestMajorityLostAndBack(t *testing.T) {
	t.Parallel()
	c := newThree(t)
	client := c.Client()
	c.topic(client, "t", 1, 2, 3)
	c.AwaitInSync(kadm.NewClient(client), "t")
	s := newStream(t, c.Seeds(), "t", 1, streamRate)
	s.since(0, time.Now())
	c.Nodes[1].Kill()
	c.Nodes[2].Kill()
	c.until(0, "no controller responds")
	before := s.count.Load()
	c.until(0, "no controller responds") // this call takes as long as many acknowledgements
	if after := s.count.Load(); after != before {
		t.Errorf("%d records were acknowledged by one replica of three", after-before)
	}
	c.Start(1, 2)
	c.until(0, "healthy")
	s.end()
	verify(t, c.Nodes[0], "t", s.sent, true)
}
