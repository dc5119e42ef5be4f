package bench

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/base/clock"
)

// testTopic holds the topics that a run writes and reads, with their leaders and a description of
// the cluster. The partitions of all topics are numbered together, topic after topic.
type testTopic struct {
	client *kgo.Client
	admin  *kadm.Client
	names  []string // all have the same length
	made   bool     // the run created the topics and deletes them

	leaders []string // HOST:PORT, by partition
	starts  []int64  // first offset of the run's records, by partition
	target  Target
}

const (
	leaderTimeout = 30 * time.Second
	// newTopicDelay is how long a broker may take to learn of a topic that another one has created.
	newTopicDelay = 3 * time.Second
	// metadataEvery is the time between two requests for metadata. The client responds from its
	// cache for that long.
	metadataEvery = 20 * time.Millisecond
)

func openTestTopic(ctx context.Context, r *run) (_ *testTopic, err error) {
	p := &testTopic{names: []string{r.spec.Topic}, target: r.setup.Target}
	o := Options{Brokers: r.setup.Target.Brokers, Client: r.setup.Client}
	if p.client, err = o.client(kgo.MetadataMinAge(metadataEvery)); err != nil {
		return nil, err
	}
	p.admin = kadm.NewClient(p.client)
	defer func() {
		if err != nil {
			err = errors.Join(err, p.cleanUp(ctx))
		}
	}()
	if r.spec.Topic == "" {
		p.names = topicNames(r.id, r.spec.topics())
		if err := p.create(ctx, r); err != nil {
			return p, err
		}
	}
	if err := p.findLeaders(ctx, r.spec.Topic != "", r.spec.Partitions); err != nil {
		return p, err
	}
	if err := p.findStarts(ctx, r.setup.Shard.Count > 1 && r.spec.Topic == "", r.setup.Append); err != nil {
		return p, err
	}
	return p, p.describe(ctx, o)
}

// topicNames returns the names of the topics of a run.
func topicNames(run uint64, n int) (names []string) {
	if n == 1 {
		return []string{fmt.Sprintf("millrace-bench-%016x", run)}
	}
	for i := range n {
		names = append(names, fmt.Sprintf("millrace-bench-%016x-%07d", run, i))
	}
	return names
}

// partitionsPerRequest limits the partitions that one request creates or deletes. Kafka's
// controller rejects a request that writes more than 10,000 records.
const partitionsPerRequest = 2000

// create creates the topics. Every shard of a run tries that, and none deletes them, because
// another shard may still be reading.
func (p *testTopic) create(ctx context.Context, r *run) error {
	configs := map[string]*string{}
	for k, v := range r.spec.TopicConfigs {
		configs[k] = &v
	}
	alone := r.setup.Shard.Count <= 1
	first := min(r.spec.Partitions, 4*partitionsPerRequest)
	for names := range slices.Chunk(p.names, max(1, partitionsPerRequest/first)) {
		created, err := p.admin.CreateTopics(ctx, int32(first), int16(r.spec.ReplicationFactor), configs, names...)
		some := ctx.Err() != nil // after an interruption the broker may still create them
		for _, c := range created {
			switch {
			case c.Err == nil:
				some = true
			case alone || !errors.Is(c.Err, kerr.TopicAlreadyExists):
				err = explained(c.Err, c.ErrMessage)
			}
		}
		p.made = p.made || (some && alone && !r.setup.Keep)
		for n := first; err == nil && n < r.spec.Partitions; {
			n = min(n+4*partitionsPerRequest, r.spec.Partitions)
			err = p.grow(ctx, names[0], n, alone)
		}
		if errors.Is(err, kerr.InvalidReplicationFactor) {
			return fmt.Errorf("create the topic: -r sets another number of replicas: %w", err)
		}
		if err != nil {
			return fmt.Errorf("create the topic: %w", err)
		}
	}
	return nil
}

// grow raises the number of partitions of a topic. Another shard may have done that already.
func (p *testTopic) grow(ctx context.Context, name string, partitions int, alone bool) error {
	grown, err := p.admin.UpdatePartitions(ctx, partitions, name)
	if g := grown[name]; err == nil && g.Err != nil && (alone || !errors.Is(g.Err, kerr.InvalidPartitions)) {
		err = explained(g.Err, g.ErrMessage)
	}
	return err
}

// explained adds the message of the broker to an error code.
func explained(err error, message string) error {
	if message == "" {
		return err
	}
	return fmt.Errorf("%w (%s)", err, message)
}

// partitions returns the number of partitions of each topic.
func (p *testTopic) partitions() int { return len(p.leaders) / len(p.names) }

// leadersOf returns the leaders of a topic by partition.
func (p *testTopic) leadersOf(topic int) []string { return partOf(p.leaders, topic, p.partitions()) }

// partOf returns one of the equal parts of a list.
func partOf[T any](all []T, part, size int) []T { return all[part*size : (part+1)*size] }

// patience returns the time limit for requests about all partitions.
func patience(partitions int) time.Duration {
	return leaderTimeout + time.Duration(partitions)*20*time.Millisecond
}

// findLeaders waits until every partition has a leader. It fails after newTopicDelay when the user
// named the topic and the topic does not exist.
func (p *testTopic) findLeaders(ctx context.Context, named bool, partitions int) error {
	limit := patience(len(p.names) * partitions).Round(time.Second)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("not every partition of %s had a leader within %v", p.names[0], limit))
	defer cancel()
	for began := time.Now(); ; {
		late := time.Since(began) > newTopicDelay
		m, err := p.admin.Metadata(ctx, p.names...)
		if err != nil && context.Cause(ctx) == nil {
			return fmt.Errorf("metadata: %w", err)
		}
		if err == nil {
			p.target.ClusterID = m.Cluster
			addresses := map[int32]string{}
			for _, b := range m.Brokers {
				addresses[b.NodeID] = net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
			}
			topic := m.Topics[p.names[0]]
			if named {
				if errors.Is(topic.Err, kerr.UnknownTopicOrPartition) && late {
					return fmt.Errorf("topic %s does not exist: create it, or omit it to use a temporary topic", p.names[0])
				}
				partitions = len(topic.Partitions)
			}
			p.leaders = make([]string, len(p.names)*partitions)
			for i, name := range p.names {
				for _, d := range m.Topics[name].Partitions {
					if int(d.Partition) < partitions {
						p.leaders[i*partitions+int(d.Partition)] = addresses[d.Leader]
					}
				}
			}
			if len(p.leaders) > 0 && !slices.Contains(p.leaders, "") {
				return nil
			}
		}
		if clock.Sleep(ctx, metadataEvery) != nil {
			return context.Cause(ctx)
		}
	}
}

// findStarts checks that the topics are empty, unless other shards may have begun their backlog
// or the run may append.
func (p *testTopic) findStarts(ctx context.Context, shared, mayAppend bool) error {
	starts, err := p.offsets(ctx, p.admin.ListStartOffsets)
	if err != nil || shared {
		p.starts = starts
		return err
	}
	if p.starts, err = p.ends(ctx); err != nil {
		return err
	}
	if !mayAppend && !slices.Equal(starts, p.starts) {
		return fmt.Errorf("topic %s is not empty: use an empty topic, or omit it to use a temporary one", p.names[0])
	}
	return nil
}

// ends returns the end offset of every partition. Together with an error, unknown offsets are -1.
func (p *testTopic) ends(ctx context.Context) ([]int64, error) {
	return p.offsets(ctx, p.admin.ListEndOffsets)
}

func (p *testTopic) offsets(ctx context.Context, ask func(context.Context, ...string) (kadm.ListedOffsets, error)) ([]int64, error) {
	ctx, cancel := context.WithTimeout(ctx, patience(len(p.leaders)))
	defer cancel()
	for {
		listed, err := ask(ctx, p.names...)
		if err == nil {
			err = listed.Error()
		}
		// a leader may learn of its new topic later than the broker that returned the metadata
		// request
		if !kerr.IsRetriable(err) || clock.Sleep(ctx, 20*time.Millisecond) != nil {
			return p.listed(listed), wrap("offsets", err)
		}
	}
}

// listed returns the offsets of a response by partition. Missing ones are -1.
func (p *testTopic) listed(response kadm.ListedOffsets) []int64 {
	offsets := slices.Repeat([]int64{-1}, len(p.leaders))
	for i, name := range p.names {
		for _, l := range response[name] {
			if l.Partition >= 0 && int(l.Partition) < p.partitions() && l.Err == nil {
				offsets[i*p.partitions()+int(l.Partition)] = l.Offset
			}
		}
	}
	return offsets
}

// describe reads the durability of the topic, and the software and configuration of the brokers.
func (p *testTopic) describe(ctx context.Context, o Options) error {
	o.Topic = p.names[0]
	var err error
	if p.target.Durability, err = Durability(ctx, o); err != nil {
		return fmt.Errorf("durability: %w", err)
	}
	versions, err := p.admin.ApiVersions(ctx)
	if err != nil {
		return fmt.Errorf("versions: %w", err)
	}
	guesses := map[string]bool{}
	versions.Each(func(v kadm.BrokerApiVersions) { guesses["Kafka protocol "+v.VersionGuess()] = true })
	p.target.Software = strings.Join(slices.Sorted(maps.Keys(guesses)), ", ")
	p.target.Configs = map[string]string{}
	brokers, err := p.admin.ListBrokers(ctx)
	if err != nil {
		return fmt.Errorf("brokers: %w", err)
	}
	p.target.Nodes = len(brokers)
	configs, err := p.admin.DescribeBrokerConfigs(ctx, brokers.NodeIDs()...)
	if err != nil {
		return fmt.Errorf("configuration of the brokers: %w", err)
	}
	for _, c := range configs {
		for _, k := range c.Configs {
			if strings.HasPrefix(k.Key, "millrace.") {
				p.target.Software = "Millrace"
			}
			if strings.HasPrefix(k.Source.String(), "DEFAULT") || k.Sensitive {
				continue
			}
			name := k.Key
			if len(brokers) > 1 {
				name = c.Name + "/" + name
			}
			p.target.Configs[name] = k.MaybeValue()
		}
	}
	return nil
}

// cleanUp deletes the topic if the run created it and the broker still exists.
func (p *testTopic) cleanUp(run context.Context) error {
	defer p.client.Close()
	if !p.made || errors.Is(context.Cause(run), ErrBrokerEnded) {
		return nil
	}
	// The context of the run may have ended.
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second+time.Duration(len(p.leaders))*5*time.Millisecond)
	defer cancel()
	return deleteTopics(ctx, p.admin, p.names)
}

func deleteTopics(ctx context.Context, admin *kadm.Client, all []string) error {
	for names := range slices.Chunk(all, partitionsPerRequest) {
		deleted, err := admin.DeleteTopics(ctx, names...)
		if err != nil {
			return fmt.Errorf("delete topic %s: %w", names[0], err)
		}
		for _, d := range deleted.Sorted() {
			if d.Err != nil && !errors.Is(d.Err, kerr.UnknownTopicOrPartition) {
				return fmt.Errorf("delete topic %s: %w", d.Topic, d.Err)
			}
		}
	}
	return nil
}
