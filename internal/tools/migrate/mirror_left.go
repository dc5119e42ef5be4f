package migrate

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/cluster/leftbehind"
	"github.com/millrace/millrace/meta"
)

// LeftBehind is one kind of thing that the source has and the copy lacks.
type LeftBehind = leftbehind.Entry

// LeftBehind asks the source for the things that the copy lacks. It is called when Run has returned.
func (m *Mirror) LeftBehind(ctx context.Context) []LeftBehind {
	topics := leftbehind.Kind{Name: "topics", Noun: "topic", API: kmsg.Metadata, List: m.otherTopics,
		Remedy: "--topic has not named them, and the offsets of groups are in " + meta.OffsetsTopic}
	replicas := leftbehind.Kind{Name: "replicas", Noun: "replicated topic", API: kmsg.Metadata, List: m.replicatedTopics,
		Remedy: "the copy has one replica, and millrace cluster move adds more"}
	return leftbehind.Find(ctx, m.options.Source, topics, replicas,
		leftbehind.Users, leftbehind.ACLs, leftbehind.Quotas, leftbehind.Subscriptions, leftbehind.BrokerSettings)
}

func (m *Mirror) isChosen(topic string) bool {
	return m.options.Topics == nil || slices.Contains(m.options.Topics, topic)
}

func (m *Mirror) otherTopics(ctx context.Context, _ *kgo.Client) ([]string, error) {
	from, err := m.source.Metadata(ctx)
	return slices.DeleteFunc(from.Topics.Names(), m.isChosen), err
}

func (m *Mirror) replicatedTopics(ctx context.Context, _ *kgo.Client) ([]string, error) {
	from, err := m.source.Metadata(ctx)
	isComplete := func(topic string) bool { return !m.isChosen(topic) || from.Topics[topic].Partitions.NumReplicas() <= 1 }
	return slices.DeleteFunc(from.Topics.Names(), isComplete), err
}
