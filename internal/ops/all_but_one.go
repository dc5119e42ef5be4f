package ops

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
)

// allButOneSettings decide whether millrace.fsync.replicas=all-but-one has an effect.
var allButOneSettings = []string{meta.FsyncReplicasSetting, "min.insync.replicas", "millrace.durability", "flush.messages", "flush.ms"}

// AllButOne collects the topics with millrace.fsync.replicas=all-but-one. The zero value has none.
type AllButOne struct {
	Topics int
	unused map[string][]string // the topics on which the setting has no effect, by reason
}

// Add assesses a topic with so many replicas, by the values of its settings.
func (a *AllButOne) Add(topic string, replicas int, values map[string]string) {
	if values[meta.FsyncReplicasSetting] != "all-but-one" {
		return
	}
	minISR, _ := strconv.Atoi(values["min.insync.replicas"]) // the broker has validated it
	isDurable := meta.Internal(topic) || config.IsFsynced(values)
	a.Topics++
	switch {
	case !isDurable:
		a.addUnused(topic, fmt.Sprintf("with millrace.durability=%s no request waits for a flush", values["millrace.durability"]))
	case replicas < 3:
		a.addUnused(topic, "a record is flushed on two disks at least, so it needs three replicas")
	case minISR < 2:
		a.addUnused(topic, "with min.insync.replicas=1 the late replica could become the only one in sync; set that to 2")
	case !meta.OneMayBeLate(replicas, minISR):
		a.addUnused(topic, fmt.Sprintf("min.insync.replicas=%d asks for the flushes of all %d replicas; lower it, or add a replica", minISR, replicas))
	}
}

func (a *AllButOne) addUnused(topic, reason string) {
	if a.unused == nil {
		a.unused = map[string][]string{}
	}
	a.unused[reason] = append(a.unused[reason], topic)
}

// Unused returns a sentence for each reason why the setting has no effect, with the topics concerned.
func (a *AllButOne) Unused() (sentences []string) {
	for _, reason := range slices.Sorted(maps.Keys(a.unused)) {
		sentences = append(sentences, fmt.Sprintf("%s has no effect on %s: %s", meta.FsyncReplicasSetting, client.FirstFew(a.unused[reason]), reason))
	}
	return sentences
}

// AddPartitions reads the settings of the topics to which the partitions belong, and assesses them.
func (a *AllButOne) AddPartitions(ctx context.Context, cl *client.Cluster, partitions []client.PartitionState) error {
	return a.addChanged(ctx, cl, partitions, client.Resource{}, nil)
}

// addChanged is AddPartitions after a change of a resource, which the responding broker may not have
// applied yet. changed has the new values.
func (a *AllButOne) addChanged(
	ctx context.Context, cl *client.Cluster, partitions []client.PartitionState, of client.Resource, changed map[string]string,
) error {
	factors := map[string]int{} // the smallest replication factor of each topic
	for i := range partitions {
		p := &partitions[i]
		if least, seen := factors[p.Topic]; !seen || p.ReplicationFactor() < least {
			factors[p.Topic] = p.ReplicationFactor()
		}
	}
	resources := client.Resources(slices.Sorted(maps.Keys(factors)), client.TopicResource)
	described, err := client.DescribeSettings(ctx, cl.Raw, resources, allButOneSettings...)
	if err != nil {
		return err
	}
	for _, r := range described {
		if err := client.CodeError(r.ErrorCode, r.ErrorMessage); err != nil {
			return fmt.Errorf("the settings of topic %s: %w", r.ResourceName, err)
		}
		values, overridesBroker := map[string]string{}, false
		for _, c := range r.Configs {
			isOwn := c.Source == kmsg.ConfigSourceDynamicTopicConfig
			if value, found := changed[c.Name]; found && (!isOwn || of.Kind == kmsg.ConfigResourceTypeTopic) {
				values[c.Name] = value
			} else if c.Value != nil {
				values[c.Name] = *c.Value
			}
			overridesBroker = overridesBroker || (isOwn && c.Name == meta.FsyncReplicasSetting)
		}
		if overridesBroker && meta.Internal(r.ResourceName) {
			a.Topics++
			a.addUnused(r.ResourceName, "internal topics follow the broker; use millrace config set brokers")
		} else {
			a.Add(r.ResourceName, factors[r.ResourceName], values)
		}
	}
	return nil
}

// addDefaults assesses the topics that will be created with the settings of the brokers, and with a
// replica on each of them.
func (a *AllButOne) addDefaults(ctx context.Context, cl *client.Cluster, changed map[string]string) error {
	ids, err := cl.BrokerIDs(ctx)
	if err != nil || len(ids) == 0 {
		return err
	}
	settings, err := cl.Settings(ctx, client.Resource{Kind: kmsg.ConfigResourceTypeBroker, Name: ids[0]})
	if err != nil {
		return err
	}
	values := map[string]string{}
	for _, s := range settings {
		if s.Value != nil {
			values[s.Name] = *s.Value
		}
	}
	maps.Copy(values, changed)
	a.Add("new topics", len(ids), values)
	return nil
}

// AllButOneNotes returns AllButOne.Unused for a command that has given a topic or the brokers new values.
func AllButOneNotes(ctx context.Context, cl *client.Cluster, of client.Resource, changed map[string]string) []string {
	if !slices.ContainsFunc(allButOneSettings, func(name string) bool { return changed[name] != "" }) {
		return nil
	}
	var a AllButOne
	var topics []string
	var err error
	if of.Kind == kmsg.ConfigResourceTypeTopic {
		topics = []string{of.Name}
	} else {
		err = a.addDefaults(ctx, cl, changed)
	}
	var partitions []client.PartitionState
	if err == nil {
		partitions, err = cl.Partitions(ctx, topics...)
	}
	if err == nil {
		err = a.addChanged(ctx, cl, partitions, of, changed)
	}
	if err != nil && changed[meta.FsyncReplicasSetting] == "all-but-one" {
		return append(a.Unused(), fmt.Sprintf("cannot tell whether %s has an effect: %v", meta.FsyncReplicasSetting, err))
	}
	return a.Unused()
}
