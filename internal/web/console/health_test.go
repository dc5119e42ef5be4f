package console

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/testing/wait"
)

func TestHealthIsUnknownWhileSomethingIsHidden(t *testing.T) {
	p := start(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true")
	cluster := kadm.NewClient(p.client())
	_, err := cluster.CreateTopics(t.Context(), 1, 1, nil, "open", "secret")
	check(t, err)
	// The level may also be warn, if the disk of this machine is nearly full.
	expect := func(unseen string) {
		t.Helper()
		wait.ForNoError(t, "the health", func() error {
			got := ask[overview](p, "overview", nil).Health
			if _, named, _ := strings.Cut(got.Sentence, " Not checked: "); named != unseen || (got.Level == "good" && unseen != "") || (got.Level == "unknown" && unseen == "") {
				return fmt.Errorf("%v, want %q as not checked", got, unseen)
			}
			return nil
		})
	}
	deny := func(rule *kadm.ACLBuilder) {
		_, err := cluster.CreateACLs(t.Context(), rule.ResourcePatternType(kadm.ACLPatternLiteral).Deny("User:ANONYMOUS").DenyHosts("*").Operations(kadm.OpDescribe))
		check(t, err)
	}
	deny(kadm.NewACLs().Topics("absent"))
	expect("")
	member := p.client(kgo.ConsumerGroup("readers"), kgo.ConsumeTopics("open"))
	wait.For(t, "the member to join", func() bool { _, generation := member.GroupMetadata(); return generation > 0 })
	deny(kadm.NewACLs().Groups("readers"))
	expect("groups that you may not describe.")
	deny(kadm.NewACLs().Topics("secret"))
	expect("topics that you may not describe; groups that you may not describe.")
	deny(kadm.NewACLs().Clusters())
	expect("topics that you may not describe; groups that you may not describe; the disks, because you may not describe the cluster.")
}

func TestHealthNamesATopicThatRefusesRecords(t *testing.T) {
	p := start(t)
	_, err := kadm.NewClient(p.client()).CreateTopic(t.Context(), 1, 1, map[string]*string{"min.insync.replicas": new("2")}, "strict")
	check(t, err)
	wait.ForNoError(t, "the health", func() error {
		if got := ask[overview](p, "overview", nil).Health; got.Level != "bad" || !strings.Contains(got.Sentence, "than min.insync.replicas are in sync in 1 partition") {
			return fmt.Errorf("%v", got)
		}
		return nil
	})
}

func TestOverviewShowsCordons(t *testing.T) {
	start(t).expect(http.StatusOK, `"cordons":null`, "overview", nil)
	start(t, "cordoned.log.dirs=*").expect(http.StatusOK, `"all":true`, "overview", nil)
}

func TestTheSentenceOnHealth(t *testing.T) {
	name := client.PartitionName{Topic: "t"}
	moving := client.PartitionState{Leader: 1, Replicas: []int32{2, 1}, ISR: []int32{1}, Move: &client.Move{PartitionName: name, Adding: []int32{2}}}
	stuck := []observe.GroupTopic{{Partitions: []observe.Committed{{Lag: 5, Age: time.Hour}}, Recent: observe.Flow{Over: time.Minute}}}
	damaged := ops.LogDirs{
		All:      []ops.LogDir{{Path: "/a"}, {Path: "/b", Failed: true}},
		Replicas: map[client.PartitionName]ops.ReplicaCopy{name: {Dir: "/a"}},
		Damaged:  map[client.PartitionName]bool{name: true},
	}
	for want, s := range map[health]*ops.Snapshot{
		{"good", "All is well: every partition has a leader, and all replicas are in sync except the new ones of 1 move (t/0 is moving to broker 2)."}: {
			Partitions: []client.PartitionState{moving},
		},
		{"warn", "Group a is not reading."}: {Groups: []observe.Group{{Name: "a", Members: 1, Topics: stuck}, {Name: "b", Topics: stuck}}},
		{"bad", "Broker 2 is down; there is no leader for 1 partition; a replica is out of sync in 1 partition; broker 1 responds with outdated metadata."}: {
			Nodes:      []ops.Node{{ID: 1}, {ID: 2, Fenced: true}},
			Outdated:   []int32{1},
			Partitions: []client.PartitionState{{Leader: 1, Replicas: []int32{1, 2}, ISR: []int32{1}}, {Leader: -1, Replicas: []int32{2}}},
		},
		{"bad", "Replica t/0 on broker 2 is damaged; disk /b of broker 2 has failed. Not checked: the disks of broker 3."}: {
			Nodes: []ops.Node{{ID: 2, LogDirs: damaged}},
			Gaps:  ops.Gaps{Disks: errors.New("the disks of broker 3")},
		},
	} {
		if got := healthOf(s, s.Judge(), nil); got != want {
			t.Errorf("got %v, want %v", got, want)
		}
	}
}
