package e2e

import (
	"net"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/wait"
)

// The coordinator of a group is killed. The next one knows the member and every committed offset.
func TestCoordinatorFailsOver(t *testing.T) {
	t.Parallel()
	const partitions = 100
	c := newThree(t)
	client := c.Client()
	admin := kadm.NewClient(client)
	createTopic(t, admin, partitions, 3, nil, "group-load")
	at := func(i int) *groupLoad { return &groupLoad{t: t, addr: c.At.Clients[i]} }
	find := kmsg.NewPtrFindCoordinatorRequest()
	find.Version, find.CoordinatorKey = 3, "live"
	at(0).again(at(0).dial(), find, func(r kmsg.Response) int16 { return r.(*kmsg.FindCoordinatorResponse).ErrorCode })
	c.AwaitInSync(admin, "__consumer_offsets")
	coordinator := admin.FindGroupCoordinators(bounded(t), "live")["live"]
	if coordinator.Err != nil {
		t.Fatal(coordinator.Err)
	}

	dead := int(coordinator.NodeID) - 1
	l := at(dead)
	beat := l.member("live").beat
	commit := kmsg.NewPtrOffsetCommitRequest()
	commit.Version = 8
	commit.Group = beat.Group
	commit.Generation = beat.Generation
	commit.MemberID = beat.MemberID
	topic := kmsg.NewOffsetCommitRequestTopic()
	topic.Topic = "group-load"
	for i := range int32(partitions) {
		p := kmsg.NewOffsetCommitRequestTopicPartition()
		p.Partition, p.Offset = i, int64(1000+i)
		topic.Partitions = append(topic.Partitions, p)
	}
	commit.Topics = append(commit.Topics, topic)
	l.again(l.dial(), commit, func(r kmsg.Response) int16 { return r.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode })

	others := []net.Conn{at((dead + 1) % 3).dial(), at((dead + 2) % 3).dial()}
	c.Nodes[dead].Kill()
	var next net.Conn
	wait.For(t, "another node to know the member", func() bool {
		for _, conn := range others {
			if l.ask(conn, beat).(*kmsg.HeartbeatResponse).ErrorCode == 0 {
				next = conn
			}
		}
		return next != nil
	})
	fetch := kmsg.NewPtrOffsetFetchRequest()
	fetch.Version, fetch.Group = 7, beat.Group
	r := l.ask(next, fetch).(*kmsg.OffsetFetchResponse)
	if r.ErrorCode != 0 || len(r.Topics) != 1 || len(r.Topics[0].Partitions) != partitions {
		t.Fatalf("%+v", r)
	}
	for _, p := range r.Topics[0].Partitions {
		if p.Offset != int64(1000+p.Partition) {
			t.Errorf("offset %d of partition %d", p.Offset, p.Partition)
		}
	}
}
