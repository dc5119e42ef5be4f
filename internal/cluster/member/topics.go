package member

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/millrace/millrace/internal/cluster/changes"
	"github.com/millrace/millrace/internal/cluster/forward"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

func (c *Controller) decideTopics(propose forward.Propose, names []string, b *controllerResponse, done func(*meta.Image, error)) {
	b.Codes = map[string]wire.Code{}
	propose(func(im *meta.Image, _ int64) ([]meta.Record, error) {
		var topics []meta.NewTopic
		for _, name := range names {
			if im.TopicByName(name) != nil {
				continue
			}
			if reason := reservedByLink(im, name); reason != "" {
				b.Codes[name] = wire.UnknownTopicOrPartition
				c.warnOfName(reason)
				continue
			}
			topics = append(topics, meta.NewTopic{Name: name, Partitions: -1, ReplicationFactor: -1})
		}
		rs, results := meta.CreateTopics(im, topics, c.Rules(), Random64)
		for _, r := range results {
			// The name collides with that of another topic, so a retry will not help.
			if r.Code == wire.InvalidTopicException {
				b.Codes[r.Name] = r.Code
				c.warnOfName(r.Message)
			}
		}
		return rs, nil
	}, done)
}

// reservedByLink returns the reason why a missing topic is left to a cluster link, or "". The link
// could never copy a topic that was created here first.
func reservedByLink(im *meta.Image, name string) string {
	l := im.LinkSelecting(name)
	if l == nil || im.TopicByName(name) != nil {
		return ""
	}
	return "The link " + l.Name + " selects the name " + name + ". Create the topic at the source, or exclude it with `millrace link alter`."
}

// warnOfName logs why a topic is not created automatically, because the client gets only an error code.
func (c *Controller) warnOfName(reason string) {
	const every = 10_000 // ms
	if now := c.o.Now(); now >= c.warnOfNameAt {
		c.warnOfNameAt = now + every
		c.o.Log.Warn("a topic is not created automatically", "reason", reason)
	}
}

func (c *Controller) decideStreamsTopics(propose forward.Propose, topics []meta.NewTopic, b *controllerResponse, done func(*meta.Image, error)) {
	b.Reasons = map[string]string{}
	propose(func(im *meta.Image, _ int64) ([]meta.Record, error) {
		var allowed []meta.NewTopic
		for _, t := range topics {
			if reason := reservedByLink(im, t.Name); reason != "" {
				b.Reasons[t.Name] = reason
			} else {
				allowed = append(allowed, t)
			}
		}
		rs, results := meta.CreateTopics(im, allowed, c.Rules(), Random64)
		for _, r := range results {
			if r.Code != wire.None && r.Code != wire.TopicAlreadyExists {
				b.Reasons[r.Name] = cmp.Or(r.Message, r.Code.Message())
			}
		}
		return rs, nil
	}, done)
}

func (c *Controller) decideOffsetsTopic(done func(*meta.Image, error)) {
	c.decideInternal(c.watched(c.quorum.Propose, changes.Origin{How: onFirstUse}), meta.NewTopic{
		Name:              meta.OffsetsTopic,
		Partitions:        int32(c.o.Config.Int("offsets.topic.num.partitions")),
		ReplicationFactor: int16(c.o.Config.Int("offsets.topic.replication.factor")),
		Configs: []meta.ConfigValue{
			{Name: "cleanup.policy", Value: "compact"},
			{Name: "compression.type", Value: "producer"},
			{Name: "segment.bytes", Value: c.o.Config.String("offsets.topic.segment.bytes")},
		},
	}, done)
}

// leastSegment is the lowest segment.bytes that a topic can have. The broker's setting for
// __transaction_state has no such limit.
const leastSegment = 1 << 20

func (c *Controller) decideTransactionsTopic(done func(*meta.Image, error)) {
	c.decideInternal(c.watched(c.quorum.Propose, changes.Origin{How: onFirstUse}), meta.NewTopic{
		Name:              meta.TransactionsTopic,
		Partitions:        int32(c.o.Config.Int("transaction.state.log.num.partitions")),
		ReplicationFactor: int16(c.o.Config.Int("transaction.state.log.replication.factor")),
		Configs: []meta.ConfigValue{
			{Name: "cleanup.policy", Value: "compact"},
			{Name: "compression.type", Value: "uncompressed"},
			{Name: "min.insync.replicas", Value: c.o.Config.String("transaction.state.log.min.isr")},
			{Name: "segment.bytes", Value: strconv.Itoa(max(c.o.Config.Int("transaction.state.log.segment.bytes"), leastSegment))},
			{Name: "unclean.leader.election.enable", Value: "false"},
		},
	}, done)
}

func (c *Controller) decideShareStateTopic(done func(*meta.Image, error)) {
	c.decideInternal(c.watched(c.quorum.Propose, changes.Origin{How: onFirstUse}), meta.NewTopic{
		Name:              meta.ShareStateTopic,
		Partitions:        int32(c.o.Config.Int("share.coordinator.state.topic.num.partitions")),
		ReplicationFactor: int16(c.o.Config.Int("share.coordinator.state.topic.replication.factor")),
		Configs: []meta.ConfigValue{
			{Name: "cleanup.policy", Value: "delete"},
			{Name: "compression.type", Value: "producer"},
			{Name: "min.insync.replicas", Value: c.o.Config.String("share.coordinator.state.topic.min.isr")},
			{Name: "retention.bytes", Value: "-1"}, // a default of the broker must not delete states
			{Name: "retention.ms", Value: "-1"},
			{Name: "segment.bytes", Value: strconv.Itoa(max(c.o.Config.Int("share.coordinator.state.topic.segment.bytes"), leastSegment))},
		},
	}, done)
}

// decideSchemasTopic creates the topic of the schema registry. Small segments let compaction remove
// deleted schemas soon.
func (c *Controller) decideSchemasTopic(propose forward.Propose, name string, done func(*meta.Image, error)) {
	c.decideInternal(propose, meta.NewTopic{
		Name:              name,
		Partitions:        1,
		ReplicationFactor: int16(c.o.Config.Int("offsets.topic.replication.factor")),
		Configs: []meta.ConfigValue{
			{Name: "cleanup.policy", Value: "compact"},
			{Name: "millrace.durability", Value: "fsync"},
			{Name: "segment.bytes", Value: strconv.Itoa(16 << 20)},
			{Name: "unclean.leader.election.enable", Value: "false"},
		},
	}, done)
}

// decideDeadLetterTopic creates a topic with the default partitions and replicas.
func (c *Controller) decideDeadLetterTopic(propose forward.Propose, name string, done func(*meta.Image, error)) {
	c.decideInternal(propose, meta.NewTopic{Name: name, Partitions: -1, ReplicationFactor: -1,
		Configs: []meta.ConfigValue{{Name: "errors.deadletterqueue.group.enable", Value: "true"}}}, done)
}

// decideInternal creates an internal topic. In a small cluster it has fewer replicas than t asks
// for, and min.insync.replicas is at most their number.
func (c *Controller) decideInternal(propose forward.Propose, t meta.NewTopic, done func(*meta.Image, error)) {
	configured := t.Configs
	factor := t.ReplicationFactor
	propose(func(im *meta.Image, _ int64) ([]meta.Record, error) {
		if reason := reservedByLink(im, t.Name); reason != "" {
			return nil, &meta.Refusal{Code: wire.UnknownTopicOrPartition, Message: reason} // dead letters wait after this code
		}
		t.ReplicationFactor = min(factor, int16(config.MostInternalReplicas(len(c.named), im.ControllerCount(), im.BrokerCount())))
		t.Configs = slices.Clone(configured)
		for i := range t.Configs {
			if s := &t.Configs[i]; s.Name == "min.insync.replicas" {
				if n, err := strconv.Atoi(s.Value); err == nil && n > int(t.ReplicationFactor) {
					s.Value = strconv.Itoa(int(t.ReplicationFactor))
				}
			}
		}
		rs, results := meta.CreateTopics(im, []meta.NewTopic{t}, c.Rules(), Random64)
		if r := &results[0]; r.Code != wire.None && r.Code != wire.TopicAlreadyExists {
			return nil, &meta.Refusal{Code: r.Code, Message: r.Message}
		}
		return rs, nil
	}, done)
}
