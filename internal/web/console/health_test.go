package console

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/client"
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
			if _, named, _ := strings.Cut(got.Sentence, " Not checked: "); named != unseen || got.Level == "good" && unseen != "" || got.Level == "unknown" && unseen == "" {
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

func TestAMoveIsHealthy(t *testing.T) {
	move := &client.Move{PartitionName: client.PartitionName{Topic: "t"}, Adding: []int32{2}}
	topics := []topicState{{name: "t", partitions: []client.PartitionState{{Leader: 1, Replicas: []int32{2, 1}, ISR: []int32{1}, Move: move}}}}
	if got := assess(nil, true, topics, nil, &inspection{}); got.Level != "good" || !strings.Contains(got.Sentence, "t/0 is moving to broker 2") {
		t.Error(got)
	}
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
	found := &inspection{}
	found.addLogDirs(client.BrokerDirs{Broker: 2, Dirs: []kmsg.DescribeLogDirsResponseDir{{Dir: "/a"}, {Dir: "/b", IsCordoned: true}}}, nil)
	if got := found.cordons[2]; got.All || len(got.Dirs) != 1 || got.Dirs[0] != "/b" {
		t.Errorf("one of two directories: %+v", got)
	}
}

func TestHealthNamesDamage(t *testing.T) {
	topics, found := []topicState{{name: "t"}}, &inspection{}
	damaged := []kmsg.DescribeLogDirsResponseDirTopicPartition{{Partition: 0}, {Partition: 1, OffsetLag: -1}}
	found.addLogDirs(client.BrokerDirs{Broker: 2, Dirs: []kmsg.DescribeLogDirsResponseDir{
		{Dir: "/a", Topics: []kmsg.DescribeLogDirsResponseDirTopic{{Topic: "t", Partitions: damaged}, {Topic: "hidden", Partitions: damaged}}},
		{Dir: "/b", ErrorCode: kerr.KafkaStorageError.Code},
	}}, topics)
	found.addLogDirs(client.BrokerDirs{Broker: 3, Err: context.DeadlineExceeded}, topics)
	want := health{"warn", "Disk /b of broker 2 has failed; replica t/1 on broker 2 is damaged. Not checked: damage on the disks of broker 3."}
	if got := assess(nil, true, topics, nil, found).without(found.unseen); got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}
