//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/internal/summary"
)

// The retries of a client make its wait differ tenfold between kills. So each kill meets many
// producers, and its figure is their mean wait.
const failoverProducers = 30

// failover measures the end of a leader by kill -9.
func (s *session) failover(ctx context.Context) (t summary.Table, err error) {
	rows := []summary.Row{{ID: "failover-kill", Label: "`kill -9` of the leader", Unit: "ms"}}
	t.Rows, err = s.inTurns(ctx, fewPairs, rows, func(kind int) (sample, error) {
		ctx, cancel := context.WithTimeout(ctx, startLimit)
		defer cancel()
		ms, err := s.brokers[kind].killLeader(ctx)
		if err != nil {
			return sample{}, fmt.Errorf("%s: %w", s.names()[kind], err)
		}
		return sample{values: []float64{ms}}, nil
	})
	return t, err
}

// settleTime is how long a producer runs before a failover. franz-go reads no metadata for five
// seconds after it has read them, which would delay only a producer that has just started.
const settleTime = 6 * time.Second

// newProducers returns a function for each of n new clients that sends one record and waits for it.
// The clients end with the context.
func (c *cluster) newProducers(ctx context.Context, topic string, n int, options ...kgo.Opt) (sends []func() error, err error) {
	for range n {
		client, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(c.addresses...), kgo.DefaultProduceTopic(topic)}, options...)...)
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, client.Close)
		sends = append(sends, func() error { return sendRecord(ctx, client) })
	}
	return sends, nil
}

// settle runs the producers of a topic for settleTime, and returns the leader of its partition.
func (c *cluster) settle(ctx context.Context, topic string, sends []func() error) (leader int32, err error) {
	const pause = 200 * time.Millisecond
	// The time counts from the first acknowledgement, because a new topic makes clients read
	// metadata again.
	_, err = timeConcurrently(sends)
	for began := time.Now(); err == nil && time.Since(began) < settleTime; {
		time.Sleep(pause)
		_, err = timeConcurrently(sends)
	}
	if err != nil {
		return 0, err
	}
	err = c.administer(func(admin *kadm.Client) (err error) {
		leader, err = c.leaderWithFullISR(ctx, admin, topic)
		return err
	})
	return leader, err
}

// failoverLoad describes the topic of a failover.
var failoverLoad = load{spec: bench.Spec{Partitions: 1, TopicConfigs: map[string]string{"min.insync.replicas": "2"}}}

// killLeader kills the leader of a new partition, and returns the mean time in ms from the signal
// until the next record of a producer is acknowledged. It starts the node again afterwards.
func (c *cluster) killLeader(ctx context.Context) (float64, error) {
	topic, remove, err := createTopic(ctx, failoverLoad, c)
	if err != nil {
		return 0, err
	}
	sends, err := c.newProducers(ctx, topic, failoverProducers)
	if err != nil {
		return 0, err
	}
	id, err := c.settle(ctx, topic, sends)
	if err != nil {
		return 0, err
	}
	leader := c.nodes[id-1]
	killed := time.Now()
	if err := leader.Cmd.Process.Kill(); err != nil { // a producer also waits while the process exits
		return 0, err
	}
	signalMs := time.Since(killed).Seconds() * 1000
	ms, err := timeConcurrently(sends)
	if err != nil {
		return 0, err
	}
	leader.Kill() // waits for the exit
	if err := c.startNodes(ctx, leader); err != nil {
		return 0, err
	}
	return signalMs + mean(ms), remove()
}

func mean(values []float64) float64 {
	sum := 0.0
	for _, v := range values {
		sum += v
	}
	return sum / float64(len(values))
}

// leaderWithFullISR returns the leader of a topic's only partition, if all nodes are in sync.
func (c *cluster) leaderWithFullISR(ctx context.Context, admin *kadm.Client, topic string) (int32, error) {
	topics, err := admin.ListTopics(ctx, topic)
	partition := topics[topic].Partitions[0]
	if err != nil || partition.Leader < 1 || len(partition.ISR) != len(c.nodes) {
		return 0, errors.Join(fmt.Errorf("before the failover the leader is %d, and %v are in sync", partition.Leader, partition.ISR), err)
	}
	return partition.Leader, nil
}

// sendRecord produces one record and waits for its acknowledgement. ProduceSync would skip the
// linger, and would outlast the context.
func sendRecord(ctx context.Context, client *kgo.Client) error {
	done := make(chan error, 1)
	client.Produce(ctx, kgo.SliceRecord(make([]byte, 100)), func(_ *kgo.Record, err error) { done <- err })
	return awaitResult(ctx, done)
}

func awaitResult(ctx context.Context, done <-chan error) error {
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
