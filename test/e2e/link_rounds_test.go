package e2e

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/node/linkapi"
	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// commitAtSource commits an offset of orders-0, with the leader epoch 7.
func (p *linkPair) commitAtSource(group string, offset int64) {
	p.t.Helper()
	var offsets kadm.Offsets
	offsets.Add(kadm.Offset{Topic: "orders", At: offset, LeaderEpoch: 7, Metadata: "note"})
	wait.ForNoError(p.t, "the commit", func() error { return p.SourceAdmin.CommitAllOffsets(bounded(p.t), group, offsets) })
}

// wantCommitted checks the offset that a group has for orders-0 at the target.
func (p *linkPair) wantCommitted(group string, offset int64) kadm.Offset {
	p.t.Helper()
	var offsets kadm.OffsetResponses
	wait.ForNoError(p.t, "the offsets of "+group, func() (err error) {
		client := p.Target.Client() // an older one may keep asking a coordinator that was killed
		defer client.Close()
		offsets, err = kadm.NewClient(client).FetchOffsets(bounded(p.t), group)
		return err
	})
	got := offsets["orders"][0].Offset
	if got.At != offset {
		p.t.Fatalf("%s has the offsets %+v, want %d", group, offsets, offset)
	}
	return got
}

// consumeAndCommit runs a member of a group, which must get exactly these offsets of orders-0.
func (p *linkPair) consumeAndCommit(c *brokertest.Cluster, group string, from, to int64) {
	p.t.Helper()
	member := c.Client(kgo.ConsumerGroup(group), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())
	defer member.Close()
	for next := from; next < to; {
		fetches := member.PollRecords(bounded(p.t), int(to-next))
		if err := fetches.Err(); err != nil {
			p.t.Fatal(err)
		}
		for _, r := range fetches.Records() {
			if r.Offset != next {
				p.t.Fatalf("%s got the offset %d, want %d", group, r.Offset, next)
			}
			next++
		}
	}
	if err := member.CommitUncommittedOffsets(bounded(p.t)); err != nil {
		p.t.Fatal(err)
	}
}

func TestLinkMovesAGroup(t *testing.T) {
	t.Parallel()
	p := newLinkPair(t, 1, 3)
	createTopic(t, p.SourceAdmin, 1, 1, nil, "orders")
	p.Produce(p.Source, "orders", 0, 100)
	p.Create()
	p.consumeAndCommit(p.Source, "billing", 0, 40)
	p.commitAtSource("billing", 40)
	p.commitAtSource("audit", 30)
	p.AwaitRound()
	if got := p.wantCommitted("billing", 40); got.LeaderEpoch != -1 || got.Metadata != "note" {
		t.Errorf("the copied offset is %+v", got)
	}
	p.consumeAndCommit(p.Target, "billing", 40, 70)

	// A seek at the source is copied, but not for the group that has moved.
	p.commitAtSource("billing", 90)
	p.commitAtSource("audit", 10)
	p.AwaitRound()
	p.wantCommitted("billing", 70)
	p.wantCommitted("audit", 10)
	if status := p.Status(); !slices.Equal(status.MovedGroups, []string{"billing"}) || len(status.Problems) > 0 {
		t.Errorf("the link is %+v", status)
	}
	own := p.mustAsk(linkapi.Request{OwnOffsets: &linkapi.OwnOffsetsRequest{Topics: []string{"orders"}}}).OwnOffsets
	if len(own) != 1 || own[0].Topics[0].Partitions[0].Offset != 70 {
		t.Errorf("the offsets of clients here are %+v", own)
	}

	// After a promotion without a fence, both clusters get other records from offset 100 on.
	p.Step(meta.BeginPromotion, "orders")
	p.Step(meta.CompletePromotion, "orders")
	p.AwaitState("orders", meta.Promoted)
	p.Produce(p.Target, "orders", 0, 10)
	p.Produce(p.Source, "orders", 0, 5)
	p.commitAtSource("audit", 105)
	p.AwaitRound()
	p.consumeAndCommit(p.Target, "audit", 100, 110)
	p.Tool().Until(3, "cluster health", "Link old: orders: the source has records in orders-0 from offset 100")
	wait.ForNoError(t, "the problem of the records above the cut", func() error {
		problems := p.Status().Problems
		return errorUnless(len(problems) == 1 && strings.Contains(problems[0], "orders"), "the problems are %q", problems)
	})
}

func TestLinkSurvivesAKillOfTheActingBroker(t *testing.T) {
	t.Parallel()
	for _, separate := range []bool{false, true} {
		t.Run(fmt.Sprint("separate controller=", separate), func(t *testing.T) {
			t.Parallel()
			target := newLinkCluster(t, 3)
			if separate {
				effort.OnlyFull(t, "repeats the steps with another setting")
				target = brokertest.NewSeparateCluster(t, binary.Path(t), 3, 1, brokertest.NoDemotion, "offsets.topic.num.partitions=3")
			}
			p := startLinkPair(t, newLinkCluster(t, 1), target)
			createTopic(t, p.SourceAdmin, 3, 1, nil, "orders")
			p.Create(func(l *meta.ClusterLink) { l.ReplicationFactor = 3 })
			end := int64(0)
			advance := func() {
				t.Helper()
				end += 10
				for partition := range int32(3) {
					p.Produce(p.Source, "orders", partition, 10)
				}
				groups := []string{"a", "b", "c"} // one for each coordinator
				for _, group := range groups {
					p.commitAtSource(group, end)
				}
				p.AwaitRound()
				for _, group := range groups {
					p.wantCommitted(group, end)
				}
			}
			advance()
			acting := 0
			if !separate {
				acting, _ = target.Controller(target.Client())
			}
			target.Nodes[acting].Kill()
			advance()
			target.Start(acting)
			advance()
			for _, address := range target.At.Clients {
				wait.ForNoError(t, "a healthy link at "+address, func() error {
					response, err := askLinkAPI(address, linkapi.Request{Status: &linkapi.StatusRequest{}})
					if err != nil {
						return err
					}
					status := response.Links[0]
					return errorUnless(len(status.Problems) == 0 && status.Topics[0].Lag == 0, "the link is %+v", status)
				})
			}
			brokertest.StopAll(target.Nodes...)
		})
	}
}

func TestLinkOfASingleNodeNeedsRightsAndSurvivesARestart(t *testing.T) {
	t.Parallel()
	p := newLinkPair(t, 1, 1, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true")
	createTopic(t, p.SourceAdmin, 1, 1, nil, "orders")
	p.Create()
	p.AwaitState("orders", meta.Following)
	p.Target.Nodes[0].Restart()
	p.Produce(p.Source, "orders", 0, 10)
	p.commitAtSource("billing", 10)
	p.AwaitRound()
	p.wantCommitted("billing", 10)

	if _, err := p.TargetAdmin.CreateACLs(bounded(t), kadm.NewACLs().Clusters().Allow("User:*").Operations(kadm.OpDescribe).ResourcePatternType(kadm.ACLPatternLiteral)); err != nil {
		t.Fatal(err)
	}
	p.AwaitState("orders", meta.Following)
	if _, err := p.Ask(linkapi.Request{Change: &meta.LinkChange{Link: linkName, Delete: true}}); !errors.Is(err, wire.ClusterAuthorizationFailed) {
		t.Errorf("a change with the right to describe: %v", err)
	}
}

func TestLinkPlanTriesTheLoginOfEachBroker(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	target := newLinkCluster(t, 3)
	target.Nodes[2].Set("millrace.link.dir=" + dir)
	p := startLinkPair(t, newLinkCluster(t, 1), target)
	testfile.Write(t, filepath.Join(dir, linkName+".properties"), "bootstrap.servers="+p.From()+"\nsecurity.protocol=NONE\n")
	_, err := p.Ask(linkapi.Request{Plan: &meta.ClusterLink{Name: linkName, From: p.From()}})
	if err == nil || !strings.Contains(err.Error(), "the test on broker 3 has failed") || !strings.Contains(err.Error(), "security.protocol") {
		t.Errorf("the plan with an invalid file on broker 3: %v", err)
	}
}
