package kafkatools

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/wire"
)

// filterFlags each choose partitions in one state, and leave out the lines of the topics.
var filterFlags = []string{"under-replicated-partitions", "unavailable-partitions", "under-min-isr-partitions", "at-min-isr-partitions"}

func planDescription(a *arguments) (work, error) {
	if a.has("if-exists") && !a.has("topic") && !a.has("topic-id") {
		return nil, usageError("--topic or --topic-id is required to describe a topic")
	}
	return a.describeTopics, a.exclude("topics-with-overrides", filterFlags...)
}

func (a *arguments) describeTopics(ctx context.Context, cl *client.Cluster, out io.Writer) error {
	topics, err := a.chosenTopics(ctx, cl, a.has("if-exists"))
	if err != nil || len(topics) == 0 {
		return err
	}
	partitions, err := cl.PartitionsWithMoves(ctx, topics.Names()...)
	if err != nil {
		return err
	}
	var described kadm.ResourceConfigs
	err = cl.InBatches(ctx, topics.Names(), func(batch []string) error {
		some, err := cl.DescribeTopicConfigs(ctx, batch...)
		described = append(described, some...)
		return err
	})
	if err != nil {
		return err
	}
	settings := map[string][]kadm.Config{}
	for _, t := range described {
		if t.Err != nil {
			return brokerError(t.Err, t.ErrMessage)
		}
		settings[t.Name] = t.Configs
	}
	filtered := slices.ContainsFunc(filterFlags, a.has)
	for _, p := range partitions {
		if p.Partition == 0 && !filtered {
			if own := ownSettings(settings[p.Topic]); own != "" || !a.has("topics-with-overrides") {
				fmt.Fprintf(out, "Topic: %s\tTopicId: %s\tPartitionCount: %d\tReplicationFactor: %d\tConfigs: %s\n",
					p.Topic, wire.UUID(topics[p.Topic].ID), len(topics[p.Topic].Partitions), p.ReplicationFactor(), own)
			}
		}
		if !a.has("topics-with-overrides") && (!filtered || a.choosesPartition(p, settings[p.Topic])) {
			fmt.Fprintln(out, partitionLine(p))
		}
	}
	return nil
}

// choosesPartition reports whether a partition is in the state of one of the filterFlags.
func (a *arguments) choosesPartition(p client.PartitionState, settings []kadm.Config) bool {
	least := 1
	if at := slices.IndexFunc(settings, func(c kadm.Config) bool { return c.Key == "min.insync.replicas" }); at >= 0 {
		least, _ = strconv.Atoi(settings[at].MaybeValue()) // the broker has checked the number
	}
	return (a.has("under-replicated-partitions") && p.UnderReplicated()) ||
		(a.has("unavailable-partitions") && p.Offline()) ||
		(a.has("under-min-isr-partitions") && (p.Offline() || p.UnderMinISR(least))) ||
		(a.has("at-min-isr-partitions") && len(p.ISR) == least)
}

func partitionLine(p client.PartitionState) string {
	leader := "none"
	if p.Leader >= 0 {
		leader = fmt.Sprint(p.Leader)
	}
	line := fmt.Sprintf("\tTopic: %s\tPartition: %d\tLeader: %s\tReplicas: %s\tIsr: %s", p.Topic, p.Partition, leader, idList(p.Replicas), idList(p.ISR))
	if p.Move != nil {
		line += fmt.Sprintf("\tAdding Replicas: %s\tRemoving Replicas: %s", idList(p.Move.Adding), idList(p.Move.Removing))
	}
	if p.ELR == nil {
		return line + "\tElr: N/A\tLastKnownElr: N/A"
	}
	return line + fmt.Sprintf("\tElr: %s\tLastKnownElr: %s", idList(p.ELR), idList(p.LastKnownELR))
}

func idList(ids []int32) string {
	texts := make([]string, len(ids))
	for i, id := range ids {
		texts[i] = fmt.Sprint(id)
	}
	return strings.Join(texts, ",")
}

// ownSettings lists the settings that are not defaults. Kafka prints them in the order of a Java
// HashMap with all settings, which doubles its size when it is three quarters full.
func ownSettings(all []kadm.Config) string {
	size := 16
	for len(all) > size*3/4 {
		size *= 2
	}
	bucket := func(key string) uint32 {
		var hash uint32
		for _, c := range key {
			hash = 31*hash + uint32(c)
		}
		return (hash ^ hash>>16) % uint32(size)
	}
	var pairs []string
	for _, c := range slices.SortedStableFunc(slices.Values(all), func(a, b kadm.Config) int { return cmp.Compare(bucket(a.Key), bucket(b.Key)) }) {
		if c.Source != kmsg.ConfigSourceDefaultConfig {
			pairs = append(pairs, c.Key+"="+c.MaybeValue())
		}
	}
	return strings.Join(pairs, ",")
}
