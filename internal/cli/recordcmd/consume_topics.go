package recordcmd

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/readrange"
)

// topicCheckInterval is the longest time between two checks of the topics for changes.
const topicCheckInterval = 5 * time.Second

// checkInterval is shorter than the timeout, because the responses also show that the brokers are
// alive while a member waits for a rebalance.
func (r *reading) checkInterval() time.Duration { return min(topicCheckInterval, r.timeout/3) }

// checkTopics follows the changes of the topics, about which the client says nothing: it ignores new
// partitions, and waits for those without a leader. A broker finds a damaged log only at the first
// read, so the start of the command may have seen a leader.
func (r *reading) checkTopics(ctx context.Context) error {
	if time.Since(r.checked) < r.checkInterval() {
		return nil
	}
	defer func() { r.checked = time.Now() }()
	ctx, cancel := context.WithTimeout(ctx, min(r.timeout, 2*time.Second))
	defer cancel()
	topics, _ := r.cluster.ListTopicsWithInternal(ctx, r.topics...) // the next check asks again
	r.watchLeaders(topics)
	for _, t := range topics.Sorted() {
		if t.Err != nil || t.ID != r.ids[t.Topic] {
			if err := checkSameTopic(ctx, r.cluster, t.Topic, r.ids[t.Topic]); err != nil {
				return err
			}
		} else if !r.flags.exit {
			if err := r.follow(ctx, t); err != nil {
				return err
			}
		}
	}
	return nil
}

// follow names the chosen partitions of the topics that have no leader. Without a group it begins
// to read those that are new.
func (r *reading) follow(ctx context.Context, topics ...kadm.TopicDetail) error {
	var chosen []readrange.Partition
	for _, t := range topics {
		for _, d := range t.Partitions.Sorted() {
			if len(r.flags.partitions) > 0 && !slices.Contains(r.flags.partitions, d.Partition) {
				continue
			}
			if !r.flags.exit {
				r.noteLeader(d)
			}
			chosen = append(chosen, partitionOf(t.Topic, d.Partition))
		}
	}
	if r.flags.group != "" {
		return nil
	}
	offsets, err := r.ranges.Claim(ctx, chosen)
	if err != nil {
		return err
	}
	r.client.AddConsumePartitions(offsets)
	return nil
}

// noteLeader prints one note for each time that a partition is without a leader.
func (r *reading) noteLeader(d kadm.PartitionDetail) {
	p := partitionOf(d.Topic, d.Partition)
	if d.Leader >= 0 {
		delete(r.leaderless, p)
	} else if r.leaderless[p].IsZero() {
		r.leaderless[p] = time.Now()
		cli.Tell("note: %s cannot be read now: %v", p, client.NoLeader(d))
	}
}

// watchLeaders prints a note for each leader that has become unreachable.
func (r *reading) watchLeaders(topics kadm.TopicDetails) {
	for _, failure := range r.leaders.Update(topics) {
		cli.Tell("note: %s", cli.Printable(failure.Error()))
	}
}
