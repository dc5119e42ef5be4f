//go:build linux

package audit

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// temporaryTopics creates topics that are deleted after the case.
func (r *round) temporaryTopics(count, partitions int, settings ...string) []topic {
	topics := r.createTopics(numbered(r.name, count), partitions, settings...)
	r.t.Cleanup(func() { r.ask(deleteTopics(namesOf(topics))) })
	r.askUntilAccepted(listOffsets(topics, latest))
	return topics
}

var topicCases = []auditCase{
	{"Metadata-all", func(r *round) func() {
		return r.sends(&kmsg.MetadataRequest{IncludeTopicAuthorizedOperations: true})
	}},
	{"Metadata-named", func(r *round) func() { return r.sends(metadata(r.all)) }},
	{"DescribeTopicPartitions", func(r *round) func() {
		return func() {
			request := &kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: 2000}
			for {
				next := ask[*kmsg.DescribeTopicPartitionsResponse](r.conn, request).NextCursor
				if next == nil {
					return
				}
				request.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{Topic: next.Topic, Partition: next.Partition}
			}
		}
	}},
	{"CreateTopics", func(r *round) func() {
		names := numbered(r.name, size(1000))
		r.expect(wire.UnknownTopicOrPartition) // the case may fail before this round
		r.t.Cleanup(func() { r.ask(deleteTopics(names)) })
		return func() { r.createTopics(names, 3) }
	}},
	{"CreatePartitions", func(r *round) func() {
		topics := each(r.temporaryTopics(size(200), 1), func(t topic) kmsg.CreatePartitionsRequestTopic {
			return kmsg.CreatePartitionsRequestTopic{Topic: t.name, Count: 12}
		})
		return r.sends(&kmsg.CreatePartitionsRequest{TimeoutMillis: timeoutMs, Topics: topics})
	}},
	{"DeleteTopics", func(r *round) func() {
		topics := r.createTopics(numbered(r.name, size(200)), 1)
		r.askUntilAccepted(produce(topics, batch(record.BuildOptions{}, 1, 100)))
		r.ask(commit(r.name, topics))
		return r.sends(deleteTopics(namesOf(topics)))
	}},
	{"DescribeConfigs", func(r *round) func() {
		resources := each(r.small[:size(3000)], func(t topic) kmsg.DescribeConfigsRequestResource {
			return kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t.name}
		})
		return r.sends(&kmsg.DescribeConfigsRequest{Resources: resources, IncludeSynonyms: true})
	}},
	{"AlterConfigs", func(r *round) func() {
		configs := []kmsg.AlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: r.retention()}}
		return r.sends(&kmsg.AlterConfigsRequest{Resources: each(r.small[:size(3000)], func(t topic) kmsg.AlterConfigsRequestResource {
			return kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t.name, Configs: configs}
		})})
	}},
	{"IncrementalAlterConfigs-topics", func(r *round) func() {
		return r.sends(setConfig(kmsg.ConfigResourceTypeTopic, namesOf(r.small[:size(3000)]), "delete.retention.ms", r.retention()))
	}},
	// A default of the cluster changes the settings of every partition.
	{"IncrementalAlterConfigs-cluster", func(r *round) func() {
		return r.sends(setConfig(kmsg.ConfigResourceTypeBroker, []string{""}, "log.retention.ms", r.retention()))
	}},
	{"ListConfigResources", func(r *round) func() { return r.sends(&kmsg.ListConfigResourcesRequest{}) }},
	{"DescribeLogDirs", func(r *round) func() { return r.sends(&kmsg.DescribeLogDirsRequest{}) }},
	{"AlterReplicaLogDirs", func(r *round) func() {
		topics := r.temporaryTopics(1, size(100))
		r.ask(produce(topics, batch(record.BuildOptions{}, 160, 100)))
		dirs := ask[*kmsg.DescribeLogDirsResponse](r.conn, withTopics(&kmsg.DescribeLogDirsRequest{}, topics, nil)).Dirs
		move := withTopics(&kmsg.AlterReplicaLogDirsRequestDir{Dir: dirs[0].Dir}, topics, nil)
		return r.sends(&kmsg.AlterReplicaLogDirsRequest{Dirs: []kmsg.AlterReplicaLogDirsRequestDir{*move}})
	}},
	{"ElectLeaders", func(r *round) func() {
		r.expect(wire.ElectionNotNeeded)
		return r.sends(&kmsg.ElectLeadersRequest{TimeoutMillis: timeoutMs},
			withTopics(&kmsg.ElectLeadersRequest{TimeoutMillis: timeoutMs}, r.small[:size(3000)], nil))
	}},
	// The case "follower" has a reassignment that copies records.
	{"AlterPartitionAssignments", func(r *round) func() { return r.sends(reassign(r.small[:size(1000)], 1)) }},
	{"ListPartitionReassignments", func(r *round) func() {
		return r.sends(&kmsg.ListPartitionReassignmentsRequest{}, withTopics(&kmsg.ListPartitionReassignmentsRequest{}, r.all, nil))
	}},
}

// retention returns a time in ms that differs between the rounds, so that each changes the setting.
func (r *round) retention() *string {
	return &[]string{"100000000", "200000000", "300000000"}[r.index]
}

func setConfig(kind kmsg.ConfigResourceType, resources []string, key string, value *string) kmsg.Request {
	configs := []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: key, Value: value}}
	return &kmsg.IncrementalAlterConfigsRequest{Resources: each(resources, func(name string) kmsg.IncrementalAlterConfigsRequestResource {
		return kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kind, ResourceName: name, Configs: configs}
	})}
}

func reassign(topics []topic, replicas ...int32) kmsg.Request {
	request := &kmsg.AlterPartitionAssignmentsRequest{TimeoutMillis: timeoutMs, AllowReplicationFactorChange: true}
	return withTopics(request, topics, kmsg.AlterPartitionAssignmentsRequestTopicPartition{Replicas: replicas})
}
