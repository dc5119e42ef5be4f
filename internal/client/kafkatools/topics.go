package kafkatools

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/base/javaregexp"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/wire"
)

const topicsUsage = `--bootstrap-server HOST:PORT [--command-config FILE] ACTION
  --list [--topic PATTERN] [--exclude-internal]
  --create --topic NAME [--if-not-exists] [--partitions N] [--replication-factor N] [--replica-assignment 1:2,2:3] [--config KEY=VALUE]...
  --describe [--topic PATTERN | --topic-id ID] [--if-exists] [--exclude-internal] [--topics-with-overrides]
      [--under-replicated-partitions] [--unavailable-partitions] [--under-min-isr-partitions] [--at-min-isr-partitions]
  --delete --topic PATTERN [--if-exists]`

// actionFlags has the flags that each action takes, besides --topic.
var actionFlags = map[string][]string{
	"list":   {"exclude-internal"},
	"create": {"if-not-exists", "partitions", "replication-factor", "replica-assignment", "config"},
	"delete": {"if-exists"},
	"describe": {"topic-id", "if-exists", "exclude-internal", "topics-with-overrides",
		"under-replicated-partitions", "unavailable-partitions", "under-min-isr-partitions", "at-min-isr-partitions"},
}

func topicsProgram() *program {
	flags := map[string]bool{}
	for action, names := range actionFlags {
		flags[action] = false
		for _, name := range names {
			flags[name] = false
		}
	}
	for _, name := range []string{"topic", "topic-id", "partitions", "replication-factor", "replica-assignment", "config"} {
		flags[name] = true
	}
	hints := map[string]string{
		"alter":         "use millrace topic add-partitions NAME --total N, or millrace topic alter for settings",
		"delete-config": "use millrace topic alter",
		"zookeeper":     "use --bootstrap-server with the address of a broker",
	}
	return &program{command: "millrace topic", usage: topicsUsage, flags: flags, hints: hints,
		failure: "Error while executing topic command : ", waits: true, plan: planTopics}
}

func planTopics(a *arguments) (work, error) {
	actions := slices.DeleteFunc(slices.Collect(maps.Keys(actionFlags)), func(action string) bool { return !a.has(action) })
	if len(actions) != 1 {
		return nil, usageError("Command must include exactly one action: --list, --describe, --create or --delete")
	}
	action := actions[0]
	for _, flag := range slices.Sorted(maps.Keys(a.values)) {
		if _, common := commonFlags[flag]; !common && flag != action && flag != "topic" && !slices.Contains(actionFlags[action], flag) {
			return nil, a.exclude(flag, action)
		}
	}
	if !a.has("topic") && (action == "create" || action == "delete") {
		return nil, usageError(`Missing required argument "[topic]"`)
	}
	switch action {
	case "create":
		return planCreation(a)
	case "describe":
		return planDescription(a)
	case "delete":
		return a.deleteTopics, nil
	}
	return a.listTopics, nil
}

func hasLookAround(pattern string) bool {
	return slices.ContainsFunc([]string{"(?=", "(?!", "(?<=", "(?<!"}, func(start string) bool { return strings.Contains(pattern, start) })
}

// chosenTopics returns the topics that the flags choose. --topic is a pattern for the whole name, in
// which a comma separates alternatives. Unless mayBeEmpty is set, it must match a topic.
func (a *arguments) chosenTopics(ctx context.Context, cl *client.Cluster, mayBeEmpty bool) (kadm.TopicDetails, error) {
	text := strings.Trim(strings.NewReplacer(",", "|", " ", "").Replace(strings.TrimSpace(a.value("topic"))), `"'`)
	pattern, err := javaregexp.Compile(text)
	if err == nil {
		pattern, err = javaregexp.Compile("^(?:" + text + ")$")
	}
	if err != nil && hasLookAround(text) {
		return nil, kafkaError("%s has a look-around, which Millrace does not support. Filter the output of --list instead.", text)
	} else if err != nil {
		return nil, kafkaError("%s is an invalid regex.", text)
	}
	topics, err := cl.ListTopicsWithInternal(ctx)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(topics, func(name string, t kadm.TopicDetail) bool {
		switch {
		case t.IsInternal && a.has("exclude-internal"):
			return true
		case a.has("topic-id"):
			return wire.UUID(t.ID).String() != a.value("topic-id")
		}
		return a.has("topic") && !pattern.MatchString(name)
	})
	switch {
	case len(topics) > 0 || mayBeEmpty:
	case a.has("topic-id"):
		return nil, kafkaError("TopicId '%s' does not exist as expected", a.value("topic-id"))
	case a.value("topic") != "":
		return nil, kafkaError("Topic '%s' does not exist as expected", a.value("topic"))
	}
	return topics, nil
}

func (a *arguments) listTopics(ctx context.Context, cl *client.Cluster, out io.Writer) error {
	topics, err := a.chosenTopics(ctx, cl, true)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(out, strings.Join(topics.Names(), "\n"))
	return err
}

func (a *arguments) deleteTopics(ctx context.Context, cl *client.Cluster, _ io.Writer) error {
	topics, err := a.chosenTopics(ctx, cl, a.has("if-exists"))
	if err != nil || len(topics) == 0 {
		return err
	}
	deleted, err := cl.DeleteTopics(ctx, topics.Names()...)
	if err != nil {
		return err
	}
	for _, t := range deleted.Sorted() {
		// Another init container may have deleted the topic meanwhile.
		if gone := errors.Is(t.Err, kerr.UnknownTopicOrPartition); t.Err != nil && (!gone || !a.has("if-exists")) {
			return brokerError(t.Err, t.ErrMessage)
		}
	}
	awaitBrokers(ctx, cl, topics.Names(), false)
	return nil
}

// spreadTimeout limits the wait until all brokers know of a change.
const spreadTimeout = 2 * time.Second

// awaitBrokers waits until each broker that responds has the topics, or has none of them. Scripts
// rely on that, because Kafka's next program needs a second to start.
func awaitBrokers(ctx context.Context, cl *client.Cluster, names []string, exist bool) {
	ctx, cancel := context.WithTimeout(ctx, spreadTimeout)
	defer cancel()
	isBehind := func(t kmsg.MetadataResponseTopic) bool {
		return exist == (t.ErrorCode == kerr.UnknownTopicOrPartition.Code)
	}
	var waits sync.WaitGroup
	for _, broker := range cl.Raw.DiscoveredBrokers() {
		waits.Go(func() {
			request := kmsg.NewPtrMetadataRequest()
			request.AllowAutoTopicCreation = false
			for _, name := range names {
				request.Topics = append(request.Topics, kmsg.MetadataRequestTopic{Topic: &name})
			}
			for {
				response, err := request.RequestWith(ctx, broker)
				if err != nil || !slices.ContainsFunc(response.Topics, isBehind) || clock.Sleep(ctx, 10*time.Millisecond) != nil {
					return
				}
			}
		})
	}
	waits.Wait()
}
