package groupinfo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/client"
)

type (
	// Subtopology is a part of a Kafka Streams application with its topics.
	Subtopology struct {
		ID         string   `json:"id"`
		Sources    []string `json:"source_topics"` // source topics, including the repartition topics that it reads
		Sinks      []string `json:"repartition_sink_topics"`
		Changelogs []string `json:"changelog_topics"`
	}
	// Thread has the fields of a member of a streams group.
	Thread struct {
		Process  string  `json:"process_id"`
		Endpoint string  `json:"endpoint,omitempty"` // HOST:PORT for interactive queries
		Active   []Tasks `json:"active_tasks"`
		Standby  []Tasks `json:"standby_tasks"` // standby tasks, including the warm-up tasks
	}
	// Tasks are tasks of one subtopology.
	Tasks struct {
		Subtopology string  `json:"subtopology"`
		Partitions  []int32 `json:"partitions"`
	}
)

// describeStreams describes streams groups, with one request for each.
func describeStreams(ctx context.Context, cl *client.Cluster, names []string, into map[string]Description) (first error) {
	for _, name := range names {
		d, err := client.RetryUntilReady(ctx, cl, func(ctx context.Context) (Description, error) { return streamsGroup(ctx, cl, name) })
		if err != nil {
			d = Description{Summary: Summary{Name: name, State: "Unknown", ProtocolType: Streams, Coordinator: -1}, Members: []Member{}}
			d.fail(err)
			first = cmp.Or(first, fmt.Errorf("group %q: %w", name, err))
		}
		into[name] = d
	}
	return first
}

func streamsGroup(ctx context.Context, cl *client.Cluster, name string) (d Description, err error) {
	request := kmsg.NewPtrStreamsGroupDescribeRequest()
	request.Groups = []string{name}
	response, coordinator, err := askCoordinator(ctx, cl, name, request)
	if err != nil {
		return d, err
	}
	groups := response.(*kmsg.StreamsGroupDescribeResponse).Groups
	if len(groups) != 1 {
		return d, errors.New("the response of the broker does not contain it")
	}
	g := &groups[0]
	if err := kerr.ErrorForCode(g.ErrorCode); err != nil {
		return d, err
	}
	d = Description{Summary: Summary{name, g.State, "", Streams, coordinator}, Members: []Member{}, GroupEpoch: &g.Epoch, AssignmentEpoch: &g.AssignmentEpoch}
	d.Assignor = client.OrEmpty(g.AssignorName)
	sources := map[string][]string{}
	var all []string
	if g.Topology != nil {
		for _, s := range g.Topology.Subtopologies {
			sources[s.SubtopologyID] = append(s.SourceTopics, topicNames(s.RepartitionSourceTopics)...)
			all = append(all, sources[s.SubtopologyID]...)
			d.Subtopologies = append(d.Subtopologies,
				Subtopology{s.SubtopologyID, sources[s.SubtopologyID], append([]string{}, s.RepartitionSinkTopics...), topicNames(s.StateChangelogTopics)})
		}
	}
	var topics kadm.TopicDetails
	if len(g.Members) > 0 && len(all) > 0 {
		if topics, err = cl.ListTopics(ctx, all...); err != nil {
			return d, err
		}
	}
	// A source may have fewer partitions than its subtopology has tasks.
	partitionsOf := func(active []kmsg.TaskIDs) kadm.TopicsSet {
		set := kadm.TopicsSet{}
		for _, t := range active {
			for _, topic := range sources[t.SubtopologyID] {
				set.Add(topic, slices.DeleteFunc(slices.Clone(t.Partitions), func(p int32) bool { return int(p) >= len(topics[topic].Partitions) })...)
			}
		}
		return set
	}
	for _, m := range g.Members {
		thread := &Thread{Process: m.ProcessID, Active: tasks(m.Assignment.ActiveTasks),
			Standby: tasks(slices.Concat(m.Assignment.StandbyTasks, m.Assignment.WarmupTasks))}
		if e := m.UserEndpoint; e != nil {
			thread.Endpoint = net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port)))
		}
		one := Member{ID: m.MemberID, InstanceID: m.InstanceID, ClientID: m.ClientID, Host: m.ClientHost, Epoch: &m.MemberEpoch, Thread: thread}
		one.assign(partitionsOf(m.Assignment.ActiveTasks), partitionsOf(m.TargetAssignment.ActiveTasks))
		d.Members = append(d.Members, one)
	}
	return d, nil
}

func topicNames(topics []kmsg.TopicInfo) []string {
	names := []string{}
	for _, t := range topics {
		names = append(names, t.Topic)
	}
	return names
}

func tasks(ids []kmsg.TaskIDs) []Tasks {
	list := []Tasks{}
	for _, t := range ids {
		list = append(list, Tasks{t.SubtopologyID, slices.Sorted(slices.Values(t.Partitions))})
	}
	slices.SortStableFunc(list, func(a, b Tasks) int { return cmp.Compare(a.Subtopology, b.Subtopology) })
	return list
}
