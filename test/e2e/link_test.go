package e2e

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/node/linkapi"
	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// linkName is the name of the link of a linkPair.
const linkName = "old"

// linkPair has the two clusters of a cluster link. Its methods use the brokers' API for links
// directly, so they do not depend on the commands.
type linkPair struct {
	t                        *testing.T
	Source, Target           *brokertest.Cluster
	SourceAdmin, TargetAdmin *kadm.Client
}

// newLinkPair starts two clusters that are not linked yet.
func newLinkPair(t *testing.T, sourceNodes, targetNodes int, targetSettings ...string) *linkPair {
	t.Helper()
	target := newLinkCluster(t, targetNodes)
	target.Set(targetSettings...)
	return startLinkPair(t, newLinkCluster(t, sourceNodes), target)
}

// newLinkCluster prepares a cluster whose internal topics are small, so that it starts quickly.
func newLinkCluster(t *testing.T, nodes int) *brokertest.Cluster {
	t.Helper()
	return brokertest.NewCluster(t, binary.Path(t), make([]string, nodes), brokertest.NoDemotion,
		"offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3", "group.initial.rebalance.delay.ms=0")
}

// startLinkPair is like newLinkPair for clusters that the test has prepared.
func startLinkPair(t *testing.T, source, target *brokertest.Cluster) *linkPair {
	t.Helper()
	brokertest.StartAll(source.Nodes...)
	brokertest.StartAll(target.Nodes...)
	return &linkPair{t, source, target, kadm.NewClient(source.Client()), kadm.NewClient(target.Client())}
}

// From returns the bootstrap servers of the source.
func (p *linkPair) From() string { return strings.Join(p.Source.At.Clients, ",") }

// Tool returns the commands for the target.
func (p *linkPair) Tool() brokertest.Tool {
	return commands(p.t, "-b", strings.Join(p.Target.At.Clients, ","))
}

// askLinkAPI sends a request to one broker.
func askLinkAPI(address string, request linkapi.Request) (*linkapi.Response, error) {
	conn, err := net.DialTimeout("tcp", address, wait.Limit)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(wait.Limit)); err != nil {
		return nil, err
	}
	return linkapi.Ask(conn, request)
}

// Ask sends a request to the first broker of the target that runs, and repeats it after temporary
// failures. Its error is a refusal.
func (p *linkPair) Ask(request linkapi.Request) (response *linkapi.Response, err error) {
	p.t.Helper()
	wait.ForNoError(p.t, "a response about links", func() error {
		for _, address := range p.Target.At.Clients {
			response, err = askLinkAPI(address, request)
			refusal, refused := errors.AsType[*meta.Refusal](err)
			if err == nil || (refused && refusal.Code != wire.RequestTimedOut && refusal.Code != wire.NotController) {
				return nil
			}
		}
		return err
	})
	return response, err
}

func (p *linkPair) mustAsk(request linkapi.Request) *linkapi.Response {
	p.t.Helper()
	response, err := p.Ask(request)
	if err != nil {
		p.t.Fatal(err)
	}
	return response
}

// Create creates the link. Without options it selects all topics.
func (p *linkPair) Create(options ...func(*meta.ClusterLink)) {
	p.t.Helper()
	link := &meta.ClusterLink{Name: linkName, From: p.From()}
	for _, option := range options {
		option(link)
	}
	link.SourceCluster = p.mustAsk(linkapi.Request{Plan: link}).Plan.SourceCluster
	p.mustAsk(linkapi.Request{Change: &meta.LinkChange{Link: linkName, Create: link}})
}

// Status returns the state of the link, with the partitions of the named topics.
func (p *linkPair) Status(topics ...string) linkapi.Link {
	p.t.Helper()
	return p.mustAsk(linkapi.Request{Status: &linkapi.StatusRequest{Link: linkName, Partitions: topics}}).Links[0]
}

// AwaitState waits until a topic and the leaders of all its partitions are in a state.
func (p *linkPair) AwaitState(topic string, state meta.CopyState) (found linkapi.Topic) {
	p.t.Helper()
	wait.ForNoError(p.t, fmt.Sprint(topic, " to be ", state), func() error {
		status := p.Status(topic)
		found = linkedTopic(status, topic)
		applied := found.Copy.State == state
		for _, partition := range found.Partitions {
			applied = applied && partition.State == state
		}
		return errorUnless(applied, "the link is %+v", status)
	})
	return found
}

// linkedTopic returns a topic of a link, or the zero value.
func linkedTopic(status linkapi.Link, name string) linkapi.Topic {
	for _, topic := range status.Topics {
		if topic.Name == name {
			return topic
		}
	}
	return linkapi.Topic{}
}

var lastRoundID atomic.Int64

// AwaitRound waits until the target has the topics, records and offsets that the source has now.
func (p *linkPair) AwaitRound() {
	p.t.Helper()
	request := linkapi.Request{Round: &linkapi.RoundRequest{Link: linkName, ID: lastRoundID.Add(1), Copying: true}}
	wait.ForNoError(p.t, "a round of the link", func() error {
		round := p.mustAsk(request).Round
		return errorUnless(round.Done, "the round is %+v", *round)
	})
}

// Step makes one step of a promotion, a failover or a return, without any change at the source. A
// promotion completes at the present log ends.
func (p *linkPair) Step(kind meta.StepKind, topics ...string) {
	p.t.Helper()
	step := &meta.LinkStep{Kind: kind, Attempt: 1}
	for _, name := range topics {
		topic := linkedTopic(p.Status(), name)
		named := meta.StepTopic{ID: topic.ID}
		if kind == meta.CompletePromotion {
			for _, partition := range p.AwaitState(name, meta.Promoting).Partitions {
				named.Cuts = append(named.Cuts, partition.LogEnd)
			}
		}
		step.Topics = append(step.Topics, named)
	}
	p.mustAsk(linkapi.Request{Change: &meta.LinkChange{Link: linkName, Step: step}})
}

// Produce writes records to a partition of one of the clusters.
func (p *linkPair) Produce(c *brokertest.Cluster, topic string, partition int32, count int) {
	p.t.Helper()
	client := c.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer client.Close()
	records := make([]*kgo.Record, count)
	for i := range records {
		records[i] = &kgo.Record{Topic: topic, Partition: partition, Key: fmt.Append(nil, "key-", i), Value: fmt.Append(nil, "value-", i)}
	}
	brokertest.Produce(p.t, client, records...)
}
