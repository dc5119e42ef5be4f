package links

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node/linkapi"
	"github.com/millrace/millrace/internal/ops/problem"
	"github.com/millrace/millrace/internal/ops/retry"
	"github.com/millrace/millrace/meta"
)

const (
	maxMessageBytes = "max.message.bytes"
	compressionType = "compression.type"

	topicsPerRequest = 1000 // in a request about settings
)

// The fence makes a topic of the source refuse all records, while its open transactions can end.
var (
	fenceNames  = []string{maxMessageBytes, compressionType}
	fenceValues = map[string]string{maxMessageBytes: config.FenceMaxMessageBytes, compressionType: config.FenceCompressionType}
)

// settings has some settings of one topic by name.
type settings map[string]kmsg.DescribeConfigsResponseResourceConfig

func (s settings) value(name string) string { return client.OrEmpty(s[name].Value) }

func (s settings) showFence() bool {
	return s.value(maxMessageBytes) == config.FenceMaxMessageBytes && s.value(compressionType) == config.FenceCompressionType
}

// own returns the values that the topic does not inherit from its broker.
func (s settings) own() map[string]string {
	values := map[string]string{}
	for name, setting := range s {
		if setting.Source == kmsg.ConfigSourceDynamicTopicConfig {
			values[name] = s.value(name)
		}
	}
	return values
}

// restored returns the topic's own values without the fence. An operator may have replaced a value
// of the fence, for example to let a large record return, and that value stays.
func (s settings) restored(c *meta.TopicCopy) map[string]string {
	values := s.own()
	for name, fenceValue := range fenceValues {
		if !c.Fenced || values[name] != fenceValue {
			continue
		}
		delete(values, name)
		if saved, ok := c.Saved[name]; ok {
			values[name] = saved
		}
	}
	return values
}

// unfenced returns the value that a setting will have when the fence is lifted, or "" if the source
// does not tell.
func (s settings) unfenced(c *meta.TopicCopy, name string) string {
	if value, ok := s.restored(c)[name]; ok {
		return value
	}
	if s[name].Source != kmsg.ConfigSourceDynamicTopicConfig {
		return s.value(name)
	}
	for _, synonym := range s[name].ConfigSynonyms {
		if synonym.Source != kmsg.ConfigSourceDynamicTopicConfig {
			return client.OrEmpty(synonym.Value)
		}
	}
	return ""
}

func readSettings(ctx context.Context, broker kmsg.Requestor, topics []linkapi.Topic, names ...string) (map[string]settings, error) {
	all := map[string]settings{}
	for part := range slices.Chunk(namesOf(topics), topicsPerRequest) {
		request := client.SettingsRequest(client.Resources(part, client.TopicResource), names...)
		request.IncludeSynonyms = true
		response, err := request.RequestWith(ctx, broker)
		if err != nil {
			return nil, fmt.Errorf("read settings at the source: %w", err)
		}
		for _, r := range response.Resources {
			if err := client.CodeError(r.ErrorCode, r.ErrorMessage); err != nil {
				return nil, fmt.Errorf("the settings of %s at the source: %w", r.ResourceName, err)
			}
			all[r.ResourceName] = settings{}
			for _, setting := range r.Configs {
				all[r.ResourceName][setting.Name] = setting
			}
		}
	}
	if len(all) != len(topics) {
		return nil, fmt.Errorf("the source has sent the settings of %d of %d topics", len(all), len(topics))
	}
	return all, nil
}

// fenceChange sets the fence or restores the saved values, or only asks whether the source would.
type fenceChange struct{ lift, validateOnly bool }

// change checks the ids of the cluster and of the topics before each attempt. A topic that was
// deleted or created again is left alone.
func (s *source) change(ctx context.Context, topics []linkapi.Topic, change fenceChange) error {
	for part := range slices.Chunk(topics, topicsPerRequest) {
		if err := retry.Do(ctx, s.Cluster, func(ctx context.Context) error { return s.changeOnce(ctx, part, change) }); err != nil {
			return err
		}
	}
	return nil
}

func (s *source) changeOnce(ctx context.Context, topics []linkapi.Topic, change fenceChange) error {
	l, err := s.layout(ctx, topics)
	if err != nil {
		return err
	}
	topics = filter(topics, l.hasOriginal)
	shown, err := readSettings(ctx, s.Raw, topics, fenceNames...)
	if err != nil || len(topics) == 0 {
		return err
	}
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.ValidateOnly = change.validateOnly
	for _, t := range topics {
		wanted := fenceValues
		if change.lift {
			wanted = shown[t.Name].restored(&t.Copy)
		}
		values := map[string]*string{}
		for _, name := range fenceNames {
			values[name] = nil
			if value, ok := wanted[name]; ok {
				values[name] = &value
			}
		}
		request.Resources = append(request.Resources, client.SettingsChange(client.TopicResource(t.Name), values))
	}
	response, err := request.RequestWith(ctx, s.Raw)
	if err != nil {
		return fmt.Errorf("change settings at the source: %w", err)
	}
	for _, r := range response.Resources {
		if err := client.CodeError(r.ErrorCode, r.ErrorMessage); err != nil {
			return fmt.Errorf("the source refuses to change the settings of %s: %w", r.ResourceName, err)
		}
	}
	return nil
}

// confirmFence returns an error unless each live broker shows the topics fenced, or not fenced.
func (s *source) confirmFence(ctx context.Context, topics []linkapi.Topic, want bool) error {
	l, err := s.layout(ctx, topics)
	if err != nil {
		return err
	}
	if !want {
		topics = filter(topics, l.hasOriginal)
	}
	for _, b := range l.brokers {
		shown, err := readSettings(ctx, client.Retrying(s.Raw.Broker(int(b.NodeID))), topics, fenceNames...)
		if err != nil {
			return fmt.Errorf("broker %d: %w", b.NodeID, err)
		}
		for _, t := range topics {
			if shown[t.Name].showFence() != want {
				return fmt.Errorf("broker %d of the source does not show the changed settings of %s", b.NodeID, t.Name)
			}
		}
	}
	return nil
}

// lift restores the settings of the topics that may be fenced. An interrupt does not end it.
func (s *Session) lift(ctx context.Context, topics []linkapi.Topic) error {
	ctx = context.WithoutCancel(ctx)
	if topics = fenced(topics); len(topics) == 0 {
		return nil
	}
	s.Progress("lifting the fence", "")
	err := s.source.change(ctx, topics, fenceChange{lift: true})
	if err == nil {
		err = retry.Do(ctx, s.source.Cluster, func(ctx context.Context) error { return s.source.confirmFence(ctx, topics, false) })
	}
	if err != nil {
		return s.source.stillFenced(err, topics)
	}
	return nil
}

// stillFenced returns the error for topics that are read-only here, and may be fenced at the
// source.
func (s *source) stillFenced(cause error, topics []linkapi.Topic) error {
	remedy := "run millrace link return for these topics, or millrace link failover if the source is gone; Kafka's own tool lifts the fence, too:"
	lines := []string{remedy}
	for _, t := range topics {
		lines = append(lines, liftCommand(s.link.From, t))
	}
	return problem.New(problem.Unhealthy, "still_fenced", fmt.Sprintf("BOTH CLUSTERS MAY REFUSE PRODUCERS of %s, because the fence was not lifted: %s",
		client.FirstFew(namesOf(topics)), problem.Explain(cause).Message), strings.Join(lines, "\n  "))
}

// unfence lifts the fences, and then records that they are gone.
func (s *Session) unfence(ctx context.Context, topics []linkapi.Topic) error {
	if err := s.lift(ctx, topics); err != nil {
		return err
	}
	return s.stepByAttempt(ctx, meta.FenceLifted, fenced(topics))
}

// describeValues prints the two settings of the fence.
func describeValues(values map[string]string) string {
	var parts []string
	for _, name := range fenceNames {
		if value, ok := values[name]; ok {
			parts = append(parts, name+"="+value)
		} else {
			parts = append(parts, "the broker's "+name)
		}
	}
	return strings.Join(parts, " and ")
}

// liftCommand returns the command that lifts a fence with Kafka's own tool.
func liftCommand(from string, t linkapi.Topic) string {
	var added, deleted []string
	for _, name := range fenceNames {
		if value, ok := t.Copy.Saved[name]; ok {
			added = append(added, name+"="+value)
		} else {
			deleted = append(deleted, name)
		}
	}
	words := []string{"kafka-configs.sh", "--bootstrap-server", from, "--alter", "--entity-type", "topics", "--entity-name", t.Name}
	if added != nil {
		words = append(words, "--add-config", strings.Join(added, ","))
	}
	if deleted != nil {
		words = append(words, "--delete-config", strings.Join(deleted, ","))
	}
	for i, word := range words {
		words[i] = problem.ShellWord(word)
	}
	return strings.Join(words, " ")
}
