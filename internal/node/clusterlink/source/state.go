package source

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/concurrent"
	"github.com/millrace/millrace/internal/node/clusterlink/diff"
	"github.com/millrace/millrace/meta"
)

// Read returns the topics that the link selects or has created, their settings, and the ACLs. If
// the address now belongs to another cluster, the state has only the id of that cluster.
func (c *Client) Read(ctx context.Context, im *meta.Image, link *meta.ClusterLink) (*diff.Source, error) {
	s := &diff.Source{At: time.Now().UnixMilli(), Topics: map[string]*diff.Topic{}}
	v, err := c.describe(ctx, kmsg.NewPtrMetadataRequest())
	if errors.Is(err, ErrOtherCluster) && c.isReplaced(ctx, v) {
		s.Cluster = *v.ClusterID
		return s, nil
	}
	if err != nil {
		return nil, err
	}
	s.Cluster = *v.ClusterID

	expected := map[string]*meta.Topic{} // the copy of a topic, or nil if the link only names it
	for _, t := range im.LinkedTopics(link.Name) {
		expected[t.Name] = t
	}
	selects := link.Selector()
	for _, name := range link.Topics {
		if expected[name] == nil && meta.CheckName(name) == "" && selects(name) {
			expected[name] = nil
		}
	}
	for i, t := range v.Topics {
		if t.Topic != nil && meta.CheckName(*t.Topic) == "" && (expected[*t.Topic] != nil || selects(*t.Topic)) {
			s.Topics[*t.Topic] = topicOf(&v.Topics[i])
		}
	}
	c.confirmAbsences(ctx, v, s, expected)
	if err := c.readConfigs(ctx, v, s, im); err != nil {
		return nil, err
	}
	if link.ACLs != meta.NoACLs {
		if err := c.readACLs(ctx, v, s); err != nil {
			s.ACLsUnreadable = fmt.Sprintf("the ACLs of the source cannot be listed: %v; a link with --no-acls does not need them", err)
		}
	}
	return s, nil
}

// isReplaced reports whether the bootstrap servers agree that the source is another cluster. A
// single address that another cluster has taken must not stop all topics for good.
func (c *Client) isReplaced(ctx context.Context, v *view) bool {
	seeds := v.kafka.SeedBrokers()
	return concurrent.Each(len(seeds), parallelRequests, func(i int) error {
		m, err := ask[*kmsg.MetadataResponse](ctx, seeds[i], metadataOf())
		if err == nil && !errors.Is(c.checkCluster(m), ErrOtherCluster) {
			return errors.New("this server still belongs to the source")
		}
		return err
	}) == nil
}

func topicOf(described *kmsg.MetadataResponseTopic) *diff.Topic {
	err := refusal(described.ErrorCode, "Read and DescribeConfigs on the topic")
	switch {
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		return &diff.Topic{Missing: true}
	case err != nil:
		return &diff.Topic{Unreadable: "the source does not show the topic: " + err.Error()}
	case len(described.Partitions) == 0:
		return &diff.Topic{Unreadable: "the source shows no partitions of the topic yet"}
	}
	t := &diff.Topic{ID: described.TopicID, Partitions: slices.Repeat([]diff.Partition{{Leader: -1, LeaderEpoch: -1}}, len(described.Partitions))}
	for _, p := range described.Partitions {
		if p.Partition < 0 || int(p.Partition) >= len(t.Partitions) {
			return &diff.Topic{Unreadable: "the source shows only some partitions of the topic"}
		}
		t.Partitions[p.Partition] = diff.Partition{Leader: p.Leader, LeaderEpoch: p.LeaderEpoch}
	}
	return t
}

// confirmAbsences asks every broker for the expected topics that seem deleted or created again. The
// list of all topics leaves out the hidden ones, and the metadata of one broker may be stale. A
// copy stops for good, so all brokers must agree.
func (c *Client) confirmAbsences(ctx context.Context, v *view, s *diff.Source, expected map[string]*meta.Topic) {
	var absent []string
	for name, ours := range expected {
		matters := ours == nil || ours.Copy.Follows() || ours.Copy.State == meta.Promoted
		if matters && !isExpected(s.Topics[name], ours) {
			absent = append(absent, name)
		}
	}
	if len(absent) == 0 {
		return
	}
	opinions := make([]map[string]*diff.Topic, len(v.Brokers))
	_ = concurrent.Each(len(v.Brokers), parallelRequests, func(i int) error { // a broker that fails has no opinion
		m, err := ask[*kmsg.MetadataResponse](ctx, v.kafka.Broker(int(v.Brokers[i].NodeID)), metadataOf(absent...))
		if err != nil || c.checkCluster(m) != nil {
			return nil
		}
		opinions[i] = map[string]*diff.Topic{}
		for j, t := range m.Topics {
			if t.Topic != nil {
				opinions[i][*t.Topic] = topicOf(&m.Topics[j])
			}
		}
		return nil
	})
	for _, name := range absent {
		var all []*diff.Topic
		for _, opinion := range opinions {
			all = append(all, opinion[name])
		}
		s.Topics[name] = verdictOf(all, expected[name])
	}
}

// isExpected reports whether t is the original of a copy. Without a copy, it only has to exist.
func isExpected(t *diff.Topic, ours *meta.Topic) bool {
	return t.Exists() && (ours == nil || t.IsOriginalOf(ours))
}

// verdictOf combines what the brokers say about a topic. nil stands for a broker that is silent.
func verdictOf(opinions []*diff.Topic, ours *meta.Topic) *diff.Topic {
	verdict := &diff.Topic{Missing: true}
	for _, t := range opinions {
		switch {
		case isExpected(t, ours):
			return t
		case t == nil:
			verdict = &diff.Topic{Unreadable: "the topic seems to be gone at the source, but a broker there does not respond to confirm that"}
		case verdict.Missing || t.Unreadable != "":
			verdict = t
		}
	}
	return verdict
}

// readConfigs reads the effective settings of the topics that follow or have no copy yet, and of those
// whose fence must stay.
func (c *Client) readConfigs(ctx context.Context, v *view, s *diff.Source, im *meta.Image) error {
	var resources []kmsg.DescribeConfigsRequestResource
	names := diff.SourceSettings()
	for name, t := range s.Topics {
		if ours := im.TopicByName(name); t.Exists() && (ours == nil || ours.Copy.Follows() || diff.NeedsFence(ours)) {
			t.ConfigsUnreadable = "the source has not sent the settings of the topic"
			resources = append(resources,
				kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name, ConfigNames: names})
		}
	}
	for batch := range slices.Chunk(resources, namesPerRequest) {
		response, err := ask[*kmsg.DescribeConfigsResponse](ctx, v.broker, &kmsg.DescribeConfigsRequest{Resources: batch})
		if err != nil {
			return c.Explain(ctx, err)
		}
		for i, r := range response.Resources {
			if t := s.Topics[r.ResourceName]; t != nil {
				takeConfigs(t, &response.Resources[i])
			}
		}
	}
	return nil
}

func takeConfigs(t *diff.Topic, r *kmsg.DescribeConfigsResponseResource) {
	if err := refusal(r.ErrorCode, "DescribeConfigs on the topic"); err != nil {
		t.ConfigsUnreadable = "the settings of the topic cannot be read: " + err.Error()
		return
	}
	t.ConfigsUnreadable = ""
	t.Configs = make(map[string]string, len(r.Configs))
	for _, setting := range r.Configs {
		if setting.Value != nil {
			t.Configs[setting.Name] = *setting.Value
		}
	}
}

func (c *Client) readACLs(ctx context.Context, v *view, s *diff.Source) error {
	response, err := ask[*kmsg.DescribeACLsResponse](ctx, v.broker, &kmsg.DescribeACLsRequest{
		ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
	})
	switch {
	case err != nil:
		return c.Explain(ctx, err)
	case response.ErrorCode == kerr.SecurityDisabled.Code:
		s.NoAuthorizer = true
		return nil
	case response.ErrorCode != 0:
		return refusal(response.ErrorCode, "Describe on the cluster")
	}
	for _, r := range response.Resources {
		for _, a := range r.ACLs {
			s.ACLs = append(s.ACLs, meta.ACL{
				Resource: meta.ACLResource(r.ResourceType), Pattern: meta.ACLPattern(r.ResourcePatternType), Name: r.ResourceName,
				Principal: a.Principal, Host: a.Host, Operation: meta.ACLOperation(a.Operation), Permission: meta.ACLPermission(a.PermissionType),
			})
		}
	}
	return nil
}
