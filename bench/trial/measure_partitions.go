package trial

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/host"
)

// partitionsPerRequest limits the partitions in one request. Kafka's controller rejects requests
// that create more than 10,000 records.
const partitionsPerRequest = 5000

// partitionsTimeout limits the time to create the partitions, and the time to delete them.
const partitionsTimeout = 3 * time.Minute

// measurePartitions creates a topic with many partitions and deletes it. The creation is complete
// when every partition returns its end offset, because that needs a leader with an open log. The
// response to CreateTopics arrives earlier.
func measurePartitions(ctx context.Context, s Subject, spec bench.Spec, r *bench.Result) error {
	ctx, cancel := context.WithTimeout(ctx, 2*partitionsTimeout)
	defer cancel()
	client, err := kgo.NewClient(kgo.SeedBrokers(s.Brokers...), kgo.ClientID("millrace-bench"),
		kgo.RequestTimeoutOverhead(partitionsTimeout), kgo.MetadataMinAge(10*time.Millisecond))
	if err != nil {
		return err
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	admin.SetTimeoutMillis(int32(partitionsTimeout / time.Millisecond))
	topic := fmt.Sprintf("millrace-bench-partitions-%d", time.Now().UnixNano())
	if _, err := admin.ListTopics(ctx); err != nil { // connects the client
		return err
	}
	before := anon(s.Pids)

	began := time.Now()
	for n := 0; n < spec.Partitions; {
		first := n == 0
		n = min(n+partitionsPerRequest, spec.Partitions)
		if err := makePartitions(ctx, admin, topic, n, first); err != nil {
			return fmt.Errorf("create %d partitions: %w", n, err)
		}
	}
	r.Figures["create"] = milliseconds(time.Since(began))
	if after := anon(s.Pids); len(s.Pids) > 0 && after > before {
		r.Figures["anon_per_partition"] = float64(after-before) / float64(spec.Partitions)
	}
	if r.Target.Durability, err = bench.Durability(ctx, bench.Options{Brokers: s.Brokers, Topic: topic}); err != nil {
		return err
	}

	began = time.Now()
	if _, err := admin.DeleteTopic(ctx, topic); err != nil {
		return fmt.Errorf("delete %d partitions: %w", spec.Partitions, err)
	}
	if err := retry(ctx, func() error { return deleted(ctx, admin, topic) }); err != nil {
		return fmt.Errorf("wait for the deletion of %d partitions: %w", spec.Partitions, err)
	}
	r.Figures["delete"] = milliseconds(time.Since(began))
	return nil
}

// makePartitions increases the topic to n partitions and waits until each has a leader.
func makePartitions(ctx context.Context, admin *kadm.Client, topic string, n int, first bool) (err error) {
	if first {
		_, err = admin.CreateTopic(ctx, int32(n), -1, nil, topic)
	} else {
		var made kadm.CreatePartitionsResponses
		if made, err = admin.UpdatePartitions(ctx, n, topic); err == nil {
			err = made.Error()
		}
	}
	if err != nil {
		return err
	}
	return retry(ctx, func() error { return allLead(ctx, admin, topic, n) })
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// retry calls f until it succeeds or partitionsTimeout has passed.
func retry(ctx context.Context, f func() error) error {
	ctx, cancel := context.WithTimeout(ctx, partitionsTimeout)
	defer cancel()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		err := f()
		if err == nil {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return errors.Join(ctx.Err(), err)
		}
	}
}

func allLead(ctx context.Context, admin *kadm.Client, topic string, partitions int) error {
	ends, err := admin.ListEndOffsets(ctx, topic)
	if err != nil {
		return err
	}
	if n := len(ends[topic]); n != partitions {
		return fmt.Errorf("only %d partitions are known", n)
	}
	return ends.Error()
}

func deleted(ctx context.Context, admin *kadm.Client, topic string) error {
	topics, err := admin.ListTopics(ctx, topic)
	switch {
	case err != nil:
		return err
	case errors.Is(topics[topic].Err, kerr.UnknownTopicOrPartition):
		return nil
	}
	return fmt.Errorf("the topic still exists (%v)", topics[topic].Err)
}

// anon returns the private memory of the processes.
func anon(pids []int) (sum int64) {
	sampler := host.StartSampler(pids, time.Hour)
	for _, u := range sampler.Stop() {
		sum += u.Anon
	}
	return sum
}
