package member

import (
	"errors"
	"strings"
	"testing"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

func TestNamesThatALinkSelectsAreNotCreatedAutomatically(t *testing.T) {
	m := startAlone(t)
	apply(t, m, meta.ClusterLink{Name: "old", Exclude: []string{"own"}})
	reasons := make(chan map[string]string, 1)
	topics := []meta.NewTopic{{Name: "changelog", Partitions: 1, ReplicationFactor: 1}, {Name: "own", Partitions: 1, ReplicationFactor: 1}}
	m.Client.CreateStreamsTopics(topics, nil, func(refused map[string]string) { reasons <- refused })
	if got := <-reasons; len(got) != 1 || !strings.Contains(got["changelog"], "The link old") {
		t.Errorf("the topics of a streams group are refused with %v", got)
	}
	result := make(chan error, 1)
	done := func(err error) { result <- err }
	for name, create := range map[string]func(string, func(error)){"dlq.jobs": m.Client.CreateDeadLetterTopic, "_schemas": m.Client.CreateSchemasTopic} {
		create(name, done)
		if r, ok := errors.AsType[*meta.Refusal](<-result); !ok || r.Code != wire.UnknownTopicOrPartition {
			t.Errorf("%s is refused with %v", name, r)
		}
	}
	m.Client.CreateOffsetsTopic(done)
	if err := <-result; err != nil {
		t.Error(err)
	}
}
