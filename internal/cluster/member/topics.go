package member

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// CreateTopics asks the controller to create missing topics that a client needs, with the default
// settings. codes has the errors of those that could not be created. done runs when this node has
// the others.
func (m *Member) CreateTopics(names []string, done func(codes map[string]wire.Code)) {
	m.askController(&controllerRequest{Create: names}, func(b *controllerResponse) {
		if err := b.err(); err != nil {
			m.o.Log.Warn("missing topics could not be created", "topics", len(names), "err", err)
		}
		done(b.Codes)
	})
}

func (m *Member) decideTopics(names []string, b *controllerResponse, done func(*meta.Image, error)) {
	b.Codes = map[string]wire.Code{}
	m.quorum.Propose(func(im *meta.Image, _ int64) ([]meta.Record, error) {
		var topics []meta.NewTopic
		for _, name := range names {
			if im.TopicByName(name) == nil {
				topics = append(topics, meta.NewTopic{Name: name, Partitions: -1, ReplicationFactor: -1})
			}
		}
		rs, results := meta.CreateTopics(im, topics, m.Rules(), Random64)
		for _, r := range results {
			// The name collides with that of another topic, so a retry will not help.
			if r.Code == wire.InvalidTopicException {
				b.Codes[r.Name] = r.Code
			}
		}
		return rs, nil
	}, done)
}

// CreateStreamsTopics asks the controller to create internal topics of a streams group. refused has
// the reasons for those that were not created. done runs when this node has the others.
func (m *Member) CreateStreamsTopics(topics []meta.NewTopic, done func(refused map[string]string)) {
	m.askController(&controllerRequest{Streams: topics}, func(b *controllerResponse) {
		refused := b.Reasons
		if b.Code != wire.None {
			refused = map[string]string{}
			for i := range topics {
				refused[topics[i].Name] = cmp.Or(b.Message, b.Code.Message())
			}
		}
		done(refused)
	})
}

func (m *Member) decideStreamsTopics(topics []meta.NewTopic, b *controllerResponse, done func(*meta.Image, error)) {
	b.Reasons = map[string]string{}
	m.quorum.Propose(func(im *meta.Image, _ int64) ([]meta.Record, error) {
		rs, results := meta.CreateTopics(im, topics, m.Rules(), Random64)
		for _, r := range results {
			if r.Code != wire.None && r.Code != wire.TopicAlreadyExists {
				b.Reasons[r.Name] = cmp.Or(r.Message, r.Code.Message())
			}
		}
		return rs, nil
	}, done)
}

// CreateOffsetsTopic asks the controller to create __consumer_offsets. done runs when this node has
// the topic.
func (m *Member) CreateOffsetsTopic(done func(err error)) {
	m.createInternal(&controllerRequest{Offsets: true}, meta.OffsetsTopic, done)
}

// CreateTransactionsTopic asks the controller to create __transaction_state. done runs when this
// node has the topic.
func (m *Member) CreateTransactionsTopic(done func(err error)) {
	m.createInternal(&controllerRequest{Transactions: true}, meta.TransactionsTopic, done)
}

// CreateShareStateTopic asks the controller to create __share_group_state. done runs when this node
// has the topic.
func (m *Member) CreateShareStateTopic(done func(err error)) {
	m.createInternal(&controllerRequest{ShareStates: true}, meta.ShareStateTopic, done)
}

// CreateDeadLetterTopic asks the controller to create a topic that accepts the dead letters of share
// groups. done runs when this node has the topic.
func (m *Member) CreateDeadLetterTopic(name string, done func(err error)) {
	m.askController(&controllerRequest{DeadLetters: name}, func(b *controllerResponse) { done(b.err()) })
}

func (m *Member) createInternal(a *controllerRequest, topic string, done func(err error)) {
	m.askController(a, func(b *controllerResponse) {
		if err := b.err(); err != nil {
			m.o.Log.Error("an internal topic cannot be created", "topic", topic, "err", err)
		}
		done(b.err())
	})
}

func (m *Member) decideOffsetsTopic(done func(*meta.Image, error)) {
	c := m.o.Config
	m.decideInternal(meta.NewTopic{
		Name:              meta.OffsetsTopic,
		Partitions:        int32(c.Int("offsets.topic.num.partitions")),
		ReplicationFactor: int16(c.Int("offsets.topic.replication.factor")),
		Configs: []meta.ConfigValue{
			{Name: "cleanup.policy", Value: "compact"},
			{Name: "compression.type", Value: "producer"},
			{Name: "segment.bytes", Value: c.String("offsets.topic.segment.bytes")},
		},
	}, done)
}

// leastSegment is the lowest segment.bytes that a topic can have. The broker's setting for
// __transaction_state has no such limit.
const leastSegment = 1 << 20

func (m *Member) decideTransactionsTopic(done func(*meta.Image, error)) {
	c := m.o.Config
	m.decideInternal(meta.NewTopic{
		Name:              meta.TransactionsTopic,
		Partitions:        int32(c.Int("transaction.state.log.num.partitions")),
		ReplicationFactor: int16(c.Int("transaction.state.log.replication.factor")),
		Configs: []meta.ConfigValue{
			{Name: "cleanup.policy", Value: "compact"},
			{Name: "compression.type", Value: "uncompressed"},
			{Name: "min.insync.replicas", Value: c.String("transaction.state.log.min.isr")},
			{Name: "segment.bytes", Value: strconv.Itoa(max(c.Int("transaction.state.log.segment.bytes"), leastSegment))},
			{Name: "unclean.leader.election.enable", Value: "false"},
		},
	}, done)
}

func (m *Member) decideShareStateTopic(done func(*meta.Image, error)) {
	c := m.o.Config
	m.decideInternal(meta.NewTopic{
		Name:              meta.ShareStateTopic,
		Partitions:        int32(c.Int("share.coordinator.state.topic.num.partitions")),
		ReplicationFactor: int16(c.Int("share.coordinator.state.topic.replication.factor")),
		Configs: []meta.ConfigValue{
			{Name: "cleanup.policy", Value: "delete"},
			{Name: "compression.type", Value: "producer"},
			{Name: "min.insync.replicas", Value: c.String("share.coordinator.state.topic.min.isr")},
			{Name: "retention.bytes", Value: "-1"}, // a default of the broker must not delete states
			{Name: "retention.ms", Value: "-1"},
			{Name: "segment.bytes", Value: strconv.Itoa(max(c.Int("share.coordinator.state.topic.segment.bytes"), leastSegment))},
		},
	}, done)
}

// decideDeadLetterTopic creates a topic with the default partitions and replicas.
func (m *Member) decideDeadLetterTopic(name string, done func(*meta.Image, error)) {
	m.decideInternal(meta.NewTopic{Name: name, Partitions: -1, ReplicationFactor: -1,
		Configs: []meta.ConfigValue{{Name: "errors.deadletterqueue.group.enable", Value: "true"}}}, done)
}

// decideInternal creates an internal topic. In a small cluster it has fewer replicas than t asks
// for, and min.insync.replicas is at most their number.
func (m *Member) decideInternal(t meta.NewTopic, done func(*meta.Image, error)) {
	var results []meta.TopicResult
	c, configured := m.o.Config, t.Configs
	factor := t.ReplicationFactor
	m.quorum.Propose(func(im *meta.Image, _ int64) (rs []meta.Record, err error) {
		// Count the configured voters, too: some of them may not have started yet. A
		// topic keeps its replication factor.
		t.ReplicationFactor = min(factor, int16(max(len(c.Voters()), im.BrokerCount(), 1)))
		t.Configs = slices.Clone(configured)
		for i := range t.Configs {
			if s := &t.Configs[i]; s.Name == "min.insync.replicas" {
				if n, err := strconv.Atoi(s.Value); err == nil && n > int(t.ReplicationFactor) {
					s.Value = strconv.Itoa(int(t.ReplicationFactor))
				}
			}
		}
		rs, results = meta.CreateTopics(im, []meta.NewTopic{t}, m.Rules(), Random64)
		return rs, nil
	}, func(im *meta.Image, err error) {
		if err == nil && results[0].Code != wire.None && results[0].Code != wire.TopicAlreadyExists {
			err = &meta.Refusal{Code: results[0].Code, Message: results[0].Message}
		}
		done(im, err)
	})
}

// GrantProducerIDs asks the controller for a block of meta.ProducerIDBlock producer IDs for this
// broker. first is the first ID.
func (m *Member) GrantProducerIDs(done func(first int64, err error)) {
	g := &grant{Broker: m.id, Epoch: -1}
	if b := m.image().Broker(m.id); b != nil {
		g.Epoch = b.Epoch
	}
	m.askController(&controllerRequest{Grant: g}, func(b *controllerResponse) { done(b.First, b.err()) })
}
