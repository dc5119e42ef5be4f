//go:build linux

package audit

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/wire/record"
)

// Limits of the wait of a bystander. The scheduling of two cores alone causes about 5 ms.
const (
	waitLimit        = 15 * time.Millisecond
	singleRoundLimit = 50 * time.Millisecond
	// An offset commit waits for the disk, and the CPU time of unrelated work counts meanwhile.
	commitLimit = 250 * time.Millisecond
)

// probeInterval is the time between two probes of a bystander.
const probeInterval = 4 * time.Millisecond

// offsetsPartitions is the default of offsets.topic.num.partitions.
const offsetsPartitions = 50

// bystander is a client with small requests.
type bystander struct {
	name  string
	limit time.Duration
	probe func() []kmsg.Request
	conn  *conn
}

// newBystanders connects the bystanders one after the other, so that each event loop gets some.
func newBystanders(t *testing.T, n *node) []*bystander {
	c := n.dial(t)
	// Without a sync, a produce only waits for the node's threads.
	written := c.createTopics([]string{prefix + "bystander.written"}, 1, "millrace.durability=os")
	read := c.createTopics([]string{prefix + "bystander.read"}, 1)
	c.askUntilAccepted(produce(read, batch(record.BuildOptions{}, 1, 100)))

	// Each shard of the group coordinator has its own queue, so each gets a group.
	var heartbeats, commits []kmsg.Request
	for _, group := range groupOfEachShard() {
		joined := ask[*kmsg.JoinGroupResponse](c, joinRequest(group, 0, read))
		c.ask(syncRequest(group, joined))
		heartbeats = append(heartbeats, &kmsg.HeartbeatRequest{Group: group, Generation: joined.Generation, MemberID: joined.MemberID})
		request := commit(group, read)
		request.Generation = joined.Generation
		request.MemberID = joined.MemberID
		commits = append(commits, request)
	}
	commitCount := 0
	nextCommit := func() []kmsg.Request {
		commitCount++
		return []kmsg.Request{commits[commitCount%len(commits)]}
	}
	always := func(requests ...kmsg.Request) func() []kmsg.Request {
		return func() []kmsg.Request { return requests }
	}
	all := []*bystander{
		{name: "produce", limit: waitLimit, probe: always(produce(written, batch(record.BuildOptions{}, 1, 100)))},
		{name: "gzip", limit: waitLimit, probe: always(produce(written, batch(record.BuildOptions{Codec: record.Gzip}, 10, 100)))},
		{name: "fetch", limit: waitLimit, probe: always(fetch(read, 0))},
		{name: "metadata", limit: waitLimit, probe: always(metadata(read))},
		{name: "heartbeat", limit: waitLimit, probe: always(heartbeats...)},
		{name: "commit", limit: commitLimit, probe: nextCommit},
	}
	for _, b := range all {
		b.conn = n.dial(t)
		b.conn.isBystander = true
		b.conn.askUntilAccepted(b.probe()[0])
	}
	return all
}

// groupOfEachShard returns a group for each partition of the offsets topic. Kafka's protocol chooses
// the partition by Java's hash code of the name.
func groupOfEachShard() []string {
	groups := make([]string, offsetsPartitions)
	for i, missing := 0, len(groups); missing > 0; i++ {
		name := fmt.Sprint(prefix, "bystander.", i)
		var hash uint32
		for _, letter := range name {
			hash = 31*hash + uint32(letter)
		}
		if shard := (hash & 0x7fffffff) % offsetsPartitions; groups[shard] == "" {
			groups[shard] = name
			missing--
		}
	}
	return groups
}

// beside runs a load while the bystanders probe the node, and returns the longest wait of each.
func beside(t *testing.T, bystanders []*bystander, load func()) []time.Duration {
	waits := make([]time.Duration, len(bystanders))
	stop := make(chan struct{})
	var running sync.WaitGroup
	defer running.Wait()
	defer close(stop)
	for i, b := range bystanders {
		running.Go(func() {
			var err error
			if waits[i], err = b.probeUntil(stop); err != nil {
				t.Errorf("the bystander %s: %v", b.name, err)
			}
		})
	}
	load()
	return waits
}

// probeUntil returns the longest wait for a probe. A wait counts only as far as the node has used
// CPU time meanwhile, which leaves out the time in which the machine ran other processes.
func (b *bystander) probeUntil(stop <-chan struct{}) (longest time.Duration, err error) {
	pace := time.NewTicker(probeInterval)
	defer pace.Stop()
	for {
		began := time.Now()
		cpuBefore := b.conn.node.cpu()
		if _, err := b.conn.exchange(b.probe()); err != nil {
			return longest, err
		}
		longest = max(longest, min(time.Since(began), b.conn.node.cpu()-cpuBefore))
		select {
		case <-stop:
			return longest, nil
		case <-pace.C:
		}
	}
}
