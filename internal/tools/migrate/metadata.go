package migrate

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// clusterMetadata is the metadata that is copied with the logs: everything except the brokers.
type clusterMetadata struct {
	topics []*meta.Topic // sorted by name
	// brokers: dynamic settings of all brokers under "", and of one broker under its id
	brokers      map[string]map[string]string
	groups       map[string]map[string]string // settings by group id
	nextProducer int64
}

// metadataOf returns the metadata of the chosen topics, or of all topics if chosen is nil. refused
// returns the reason why a setting cannot be copied, or "". These reasons are in notes.
func metadataOf(
	im *meta.Image, node int32, chosen []string, refused func(kind meta.ResourceType, name, value string) string,
) (c clusterMetadata, notes []string, err error) {
	filter := func(kind meta.ResourceType, of string, settings map[string]string) map[string]string {
		kept := maps.Clone(settings)
		for _, name := range slices.Sorted(maps.Keys(settings)) {
			if why := refused(kind, name, settings[name]); why != "" {
				notes = append(notes, fmt.Sprintf("%s: the setting %s=%s was ignored: %s", of, name, settings[name], why))
				delete(kept, name)
			}
		}
		return kept
	}
	for _, name := range chosen {
		if im.TopicByName(name) == nil {
			return c, nil, &Error{"unknown_topic", fmt.Sprintf("topic %q does not exist", name), ""}
		}
	}
	im.EachTopic(func(t *meta.Topic) bool {
		if chosen == nil || slices.Contains(chosen, t.Name) {
			moved := *t
			moved.Config = filter(meta.TopicResource, t.Name, t.Config)
			c.topics = append(c.topics, &moved)
		}
		return true
	})
	c.brokers = map[string]map[string]string{}
	for _, name := range []string{"", fmt.Sprint(node)} {
		c.brokers[name] = filter(meta.BrokerResource, "brokers", im.Config(meta.Resource{Type: meta.BrokerResource, Name: name}))
	}
	c.groups = map[string]map[string]string{}
	if chosen == nil || slices.Contains(chosen, meta.OffsetsTopic) {
		im.EachConfiguredGroup(func(id string) {
			c.groups[id] = filter(meta.GroupResource, fmt.Sprintf("group %q", id), im.Config(groupResource(id)))
		})
	}
	im.EachSubscription(func(name string, _ map[string]string) bool {
		notes = append(notes, fmt.Sprintf("the subscription %q to client metrics was not copied: create it again with kafka-client-metrics.sh", name))
		return true
	})
	im.EachClusterLink(func(l *meta.ClusterLink) bool {
		notes = append(notes, fmt.Sprintf("the link %s was not copied: its topics accept producers, "+
			"and millrace txn abort --hanging ends the transactions that were open at its source", l.Name))
		return true
	})
	c.nextProducer = FirstProducerID(im.NextProducerID(), time.Now())
	return c, notes, nil
}

// records returns the records that create this metadata in a cluster of one node. They are split
// into pieces, because a decision has a largest size.
func (c *clusterMetadata) records(node int32, directory wire.UUID) [][]meta.Record {
	const enough = 50_000
	var pieces [][]meta.Record
	records := []meta.Record{meta.ProducerIDsRecord{Broker: node, BrokerEpoch: -1, Next: c.nextProducer}}
	for _, name := range slices.Sorted(maps.Keys(c.brokers)) {
		records = appendSettings(records, meta.Resource{Type: meta.BrokerResource, Name: name}, c.brokers[name])
	}
	add := func(more []meta.Record) {
		if records = append(records, more...); len(records) >= enough {
			pieces, records = append(pieces, records), nil
		}
	}
	for _, t := range c.topics {
		add(topicRecords(t, node, directory))
	}
	for _, id := range slices.Sorted(maps.Keys(c.groups)) {
		add(appendSettings(nil, groupResource(id), c.groups[id]))
	}
	return append(pieces, records)
}

// topicRecords returns the records that create a topic with one replica on a node. Each partition
// gets a new leader epoch, because its log diverges from the source from now on.
func topicRecords(t *meta.Topic, node int32, directory wire.UUID) []meta.Record {
	records := appendSettings([]meta.Record{meta.TopicRecord{Name: t.Name, ID: t.ID}}, meta.Resource{Type: meta.TopicResource, Name: t.Name}, t.Config)
	here := []int32{node}
	for i := range t.Partitions {
		p := meta.Partition{
			Replicas: here, ISR: here, Leader: node, LeaderEpoch: t.Partitions[i].LeaderEpoch + 1, PartitionEpoch: t.Partitions[i].PartitionEpoch + 1,
		}
		if !directory.IsZero() {
			p.Dirs = []wire.UUID{directory}
		}
		records = append(records, meta.PartitionRecord{TopicID: t.ID, Number: int32(i), Partition: p})
	}
	return records
}

func appendSettings(records []meta.Record, of meta.Resource, settings map[string]string) []meta.Record {
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		records = append(records, meta.ConfigRecord{Resource: of, Name: name, Value: settings[name]})
	}
	return records
}
