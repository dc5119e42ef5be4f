//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/bench/internal/summary"
)

// group is a consumer group of KIP-848 on a topic with one record in each partition. Its members
// commit nothing, so each new owner of a partition reads that record.
type group struct {
	brokers    []string
	name       string // name of the group and of its topic
	partitions int
	members    []*kgo.Client
	polling    sync.WaitGroup

	mu   sync.Mutex
	last map[int32]reading // latest reading, by partition
}

// reading is the arrival of the record of a partition.
type reading struct {
	by *kgo.Client
	at time.Time
}

// rebalance measures the time from a join, and from a leave, until the new owner of a partition has
// read a record.
func (s *session) rebalance(ctx context.Context) (t summary.Table, err error) {
	members := pick(s, 100, 3)
	rows := []summary.Row{{Label: "a member joins 100 others", Unit: "ms"}, {Label: "a member leaves 100 others", Unit: "ms"}}
	t.Rows, err = s.inTurns(ctx, fewPairs, rows, func(kind int) (sample, error) {
		ctx, cancel := context.WithTimeout(ctx, startLimit)
		defer cancel()
		g := &group{brokers: s.brokers[kind].addresses, name: fmt.Sprint("group-", time.Now().UnixNano()), partitions: 2 * members, last: map[int32]reading{}}
		// The pause spreads the events over Kafka's interval of heartbeats.
		join, leave, err := g.measure(ctx, members, pick(s, 5*time.Second, time.Millisecond))
		if err != nil {
			return sample{}, fmt.Errorf("%s: %w", s.names()[kind], err)
		}
		return sample{values: []float64{join, leave}}, nil
	})
	return t, err
}

// measure returns the time of a join and of a leave in ms. A random pause precedes each event.
func (g *group) measure(ctx context.Context, members int, longestPause time.Duration) (joined, left float64, err error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(g.brokers...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return 0, 0, err
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	if _, err := admin.CreateTopic(ctx, int32(g.partitions), -1, nil, g.name); err != nil {
		return 0, 0, err
	}
	defer func() {
		for _, m := range g.members {
			g.polling.Go(m.Close)
		}
		g.polling.Wait()
		_, failed := admin.DeleteTopic(ctx, g.name)
		err = errors.Join(err, failed)
	}()
	var records []*kgo.Record
	for p := range int32(g.partitions) {
		records = append(records, &kgo.Record{Topic: g.name, Partition: p, Value: []byte("x")})
	}
	err = client.ProduceSync(ctx, records...).FirstErr()
	for err == nil && len(g.members) < members {
		err = g.join(ctx)
	}
	leave := func(context.Context) error {
		g.polling.Go(g.members[members].Close)
		g.members = g.members[:members]
		return nil
	}
	if err == nil {
		joined, err = g.timeEvent(ctx, longestPause, g.join)
	}
	if err == nil {
		left, err = g.timeEvent(ctx, longestPause, leave)
	}
	return joined, left, err
}

// join adds a member. A member asks for a new partition only after its running fetch, so the
// fetches are short.
func (g *group) join(ctx context.Context) error {
	m, err := kgo.NewClient(kgo.SeedBrokers(g.brokers...), kgo.ConsumerGroup(g.name), kgo.ConsumeTopics(g.name), kgo.ServerSideBalancer(),
		kgo.DisableAutoCommit(), kgo.FetchMaxWait(50*time.Millisecond))
	if err != nil {
		return err
	}
	g.members = append(g.members, m)
	g.polling.Go(func() {
		for ctx.Err() == nil {
			fetches := m.PollFetches(ctx)
			if fetches.IsClientClosed() {
				return
			}
			g.mu.Lock()
			fetches.EachRecord(func(r *kgo.Record) { g.last[r.Partition] = reading{m, time.Now()} })
			g.mu.Unlock()
		}
	})
	return nil
}

// timeEvent waits for a balanced group, and returns the time in ms from an event to the next
// record.
func (g *group) timeEvent(ctx context.Context, longestPause time.Duration, event func(context.Context) error) (ms float64, err error) {
	pause := rand.N(longestPause)
	if err := g.await(ctx, func() bool { return g.balancedFor(pause) }); err != nil {
		return 0, fmt.Errorf("the group does not become balanced: %w", err)
	}
	began := time.Now()
	if err := event(ctx); err != nil {
		return 0, err
	}
	var took []time.Duration
	err = g.await(ctx, func() bool {
		for _, r := range g.last {
			if r.at.After(began) {
				took = append(took, r.at.Sub(began))
			}
		}
		return len(took) > 0
	})
	if err != nil {
		return 0, fmt.Errorf("no partition has got a new owner: %w", err)
	}
	return slices.Min(took).Seconds() * 1000, nil
}

// balancedFor reports whether each member has had its share of the partitions for the given time.
// The caller holds mu.
func (g *group) balancedFor(d time.Duration) bool {
	owned, sum := map[*kgo.Client]int{}, 0
	for _, r := range g.last {
		owned[r.by]++
		if time.Since(r.at) < d {
			return false
		}
	}
	for _, m := range g.members {
		if least := g.partitions / len(g.members); owned[m] < least || owned[m] > (g.partitions+len(g.members)-1)/len(g.members) {
			return false
		}
		sum += owned[m]
	}
	return sum == g.partitions
}

// await calls done with mu held until it returns true.
func (g *group) await(ctx context.Context, done func() bool) error {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		g.mu.Lock()
		ok := done()
		g.mu.Unlock()
		if ok {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
