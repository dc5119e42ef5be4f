package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// groupNames has the group that reads each topic. A group is named after its protocol.
var groupNames = [2]string{streamTopic: "consumer", compactedTopic: "classic"}

// group is a consumer group of franz-go whose members change all the time.
type group struct {
	brokers []string
	topic   int
	fail    func(error)
	// since the last sample: the records read, and the members that read their first record
	records, joins atomic.Int64
}

// run keeps two or three members until ctx ends. After each step a new member joins or the oldest
// one leaves, in turns.
func (g *group) run(ctx context.Context, step time.Duration) {
	var members sync.WaitGroup
	defer members.Wait()
	tick := time.NewTicker(step)
	defer tick.Stop()
	var leave []context.CancelFunc // cancel funcs of the members, oldest first
	for ctx.Err() == nil {
		if len(leave) < 3 {
			membership, cancel := context.WithCancel(ctx)
			leave = append(leave, cancel)
			members.Go(func() { g.consume(membership) })
		} else {
			leave[0]()
			leave = leave[1:]
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// consume is one member. It commits its offsets and leaves the group when ctx ends.
func (g *group) consume(ctx context.Context) {
	options := []kgo.Opt{kgo.SeedBrokers(g.brokers...), kgo.ConsumerGroup(groupNames[g.topic]), kgo.ConsumeTopics(topicNames[g.topic]),
		kgo.FetchMaxWait(500 * time.Millisecond), kgo.HeartbeatInterval(500 * time.Millisecond)}
	if g.topic == streamTopic {
		options = append(options, kgo.ServerSideBalancer())
	}
	client, err := kgo.NewClient(options...)
	if err != nil {
		g.fail(err)
		return
	}
	defer client.Close()
	for joined := false; ctx.Err() == nil; {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil && !errors.Is(err, context.Canceled) {
			g.fail(fmt.Errorf("a member of the group %s: %w", groupNames[g.topic], err))
		}
		n := fetches.NumRecords()
		g.records.Add(int64(n))
		if n > 0 && !joined {
			joined = true
			g.joins.Add(1)
		}
	}
}
