//go:build linux

package kafkatest

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// CreateTopic creates a topic, and returns when all brokers that run know it. The settings have the
// form "cleanup.policy=compact".
func (k *Cluster) CreateTopic(name string, partitions int, settings ...string) {
	k.t.Helper()
	q := newest(kmsg.NewPtrCreateTopicsRequest())
	q.TimeoutMillis = int32(patience.Milliseconds())
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic = name
	t.NumPartitions = int32(partitions)
	t.ReplicationFactor = -1
	for _, s := range settings {
		key, value, ok := strings.Cut(s, "=")
		if !ok {
			k.t.Fatalf("kafkatest: create topic %s: the setting %q is not of the form key=value", name, s)
		}
		c := kmsg.NewCreateTopicsRequestTopicConfig()
		c.Name, c.Value = strings.TrimSpace(key), kmsg.StringPtr(strings.TrimSpace(value))
		t.Configs = append(t.Configs, c)
	}
	q.Topics = append(q.Topics, t)
	k.until("create topic "+name, func() error {
		r, err := ask[*kmsg.CreateTopicsResponse](k.up(), q)
		if err != nil {
			return err
		}
		return final(refused(r.Topics[0].ErrorCode, r.Topics[0].ErrorMessage))
	})
	k.until("wait for the leaders of "+name, func() error {
		t, err := k.describe(name, false)
		for i := 0; err == nil && i < len(t.Partitions); i++ {
			_, err = k.leader(&t.Partitions[i])
		}
		return err
	})
}

// MoveLeader makes a broker the leader of a partition. If the broker has no replica of it, it gets
// one in the place of another broker. Clients that use the old leader get the error
// NOT_LEADER_OR_FOLLOWER.
func (k *Cluster) MoveLeader(topic string, partition, broker int) {
	k.t.Helper()
	k.choose([]int{broker})
	what := fmt.Sprintf("make broker %d the leader of %s/%d", broker, topic, partition)
	to := int32(broker)
	k.until(what, func() error {
		t, err := k.describe(topic, false)
		if err != nil {
			return final(err)
		}
		p, err := partitionOf(t, partition)
		switch {
		case err != nil:
			return err
		case p.Leader == to:
			return nil
		case k.nodes[broker-1].broker == nil:
			return permanent{fmt.Errorf("it is down: call Restart(%d) first", broker)}
		case p.Replicas[0] != to:
			err = k.reassign(topic, p, to)
		case slices.Contains(p.ISR, to):
			err = k.elect(topic, p.Partition)
		}
		if err == nil {
			err = fmt.Errorf("the leader is broker %d, and in sync are %v of %v", p.Leader, p.ISR, p.Replicas)
		}
		return err
	})
}

// reassign makes a broker the first replica of a partition, which is its preferred leader.
func (k *Cluster) reassign(topic string, p *kmsg.MetadataResponseTopicPartition, to int32) error {
	q := newest(kmsg.NewPtrAlterPartitionAssignmentsRequest())
	q.TimeoutMillis = int32(patience.Milliseconds())
	qt, qp := kmsg.NewAlterPartitionAssignmentsRequestTopic(), kmsg.NewAlterPartitionAssignmentsRequestTopicPartition()
	others := slices.DeleteFunc(slices.Clone(p.Replicas), func(id int32) bool { return id == to })
	qt.Topic, qp.Partition = topic, p.Partition
	qp.Replicas = append([]int32{to}, others[:len(p.Replicas)-1]...)
	qt.Partitions = append(qt.Partitions, qp)
	q.Topics = append(q.Topics, qt)
	r, err := ask[*kmsg.AlterPartitionAssignmentsResponse](k.up(), q)
	if err != nil {
		return err
	}
	a := r.Topics[0].Partitions[0]
	return errors.Join(refused(r.ErrorCode, r.ErrorMessage), refused(a.ErrorCode, a.ErrorMessage))
}

// elect makes the preferred leader of a partition its leader.
func (k *Cluster) elect(topic string, partition int32) error {
	q := newest(kmsg.NewPtrElectLeadersRequest())
	q.TimeoutMillis = int32(patience.Milliseconds())
	qt := kmsg.NewElectLeadersRequestTopic()
	qt.Topic, qt.Partitions = topic, []int32{partition}
	q.Topics = append(q.Topics, qt)
	r, err := ask[*kmsg.ElectLeadersResponse](k.up(), q)
	if err != nil {
		return err
	}
	return refused(r.ErrorCode, nil)
}
