//go:build compat

package compat

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/wait"
)

// traveller has one member in each of a consumer group, a share group and a streams group.
type traveller struct {
	id       string
	consumer *kmsg.ConsumerGroupHeartbeatRequest
	share    *kmsg.ShareGroupHeartbeatRequest
	thread   *thread
}

const travelled = "travel" // the name of the conversations, which is the prefix of topics and groups

func newTraveller(c *talk, id string) *traveller {
	v := &traveller{id: id, consumer: kmsg.NewPtrConsumerGroupHeartbeatRequest(), share: kmsg.NewPtrShareGroupHeartbeatRequest(),
		thread: c.thread(id, c.own("streams"), c.counting(c.own("in"))...)}
	v.consumer.Group = c.own("consumer")
	v.consumer.MemberID = id
	v.consumer.RebalanceTimeoutMillis = 60_000
	v.consumer.SubscribedTopicNames, v.consumer.Topics = []string{c.own("in")}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	v.share.GroupID = c.own("share")
	v.share.MemberID = id
	v.share.SubscribedTopicNames = v.consumer.SubscribedTopicNames
	v.thread.endpoint = &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: id + ".example", Port: 1}
	return v
}

// beat sends one heartbeat to each group, and reports what the last ones have assigned.
func (v *traveller) beat(c *talk) {
	from, m := c.as(v.id), v.thread
	consumer := from.quiet(1, v.consumer).(*kmsg.ConsumerGroupHeartbeatResponse)
	share := from.quiet(1, v.share).(*kmsg.ShareGroupHeartbeatResponse)
	r := owning(m.heartbeat(m.epoch), m.active, m.standby)
	if m.epoch == 0 {
		r = m.join()
	}
	streams := from.quiet(1, r).(*kmsg.StreamsGroupHeartbeatResponse)
	if consumer.MemberEpoch == 0 || share.MemberEpoch == 0 || streams.MemberEpoch == 0 {
		panic(stop(fmt.Sprintf("%s gets the codes %d, %d and %d", v.id, consumer.ErrorCode, share.ErrorCode, streams.ErrorCode)))
	}
	v.consumer.MemberEpoch = consumer.MemberEpoch
	v.share.MemberEpoch = share.MemberEpoch
	m.epoch = streams.MemberEpoch
	if consumer.Assignment != nil {
		v.consumer.Topics = v.consumer.Topics[:0]
		for _, t := range consumer.Assignment.Topics {
			v.consumer.Topics = append(v.consumer.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: t.TopicID, Partitions: t.Partitions})
		}
	}
	if streams.ActiveTasks != nil {
		m.active, m.standby = streams.ActiveTasks, streams.StandbyTasks
	}
}

// describedGroups returns what millrace group describe says about the three groups, with the members
// in the order of their ids, and the settings of the streams group. settled is true if each member
// has partitions and no group waits for one.
func describedGroups(t *testing.T, addr string) (groups []map[string]any, settled bool) {
	var out, settings bytes.Buffer
	var document struct{ Groups []map[string]any }
	wait.ForNoError(t, "the description", func() error {
		out.Reset()
		return try(t, time.Minute, nil, &out, io.Discard, millrace, "group", "describe", travelled+".consumer", travelled+".share", travelled+".streams", "-o", "json", "-b", addr)
	})
	if err := json.Unmarshal(out.Bytes(), &document); err != nil {
		t.Fatal(err)
	}
	run(t, time.Minute, nil, &settings, millrace, "config", "get", "group/"+travelled+".streams", "streams.num.standby.replicas", "-o", "value", "-b", addr)
	settled = !strings.Contains(out.String(), `"assignment": []`)
	for _, g := range document.Groups {
		slices.SortFunc(g["members"].([]any), func(a, b any) int {
			return strings.Compare(a.(map[string]any)["id"].(string), b.(map[string]any)["id"].(string))
		})
		// The age of a lag grows, the rates appear after some time, and Kafka reports neither.
		for _, field := range []string{"age_ms", "in_per_second", "out_per_second"} {
			delete(g, field)
		}
		for _, p := range g["partitions"].([]any) {
			delete(p.(map[string]any), "age_ms")
		}
		settled = settled && g["state"] == "Stable" && g["group_epoch"] == g["assignment_epoch"]
	}
	return append(document.Groups, map[string]any{"standbys": settings.String()}), settled
}

// Groups of all new types move from Kafka to Millrace and back. Their members continue with their
// epochs, and each broker reads the records that the other one has written.
func TestGroupsMoveWithTheirMembers(t *testing.T) {
	var all []*traveller
	var before []map[string]any
	// visit compares the groups with those that the last broker had, and lets one more member join.
	visit := func(s *server, name string, prepare func(c *talk)) {
		if before != nil {
			now, _ := describedGroups(t, s.Kafka)
			if diff := cmp.Diff(before, now); diff != "" {
				t.Errorf("the groups in %s (-before +after the move)\n%s", name, diff)
			}
		}
		c := hold(talking{name: travelled, speak: func(c *talk) {
			prepare(c)
			all = append(all, newTraveller(c, name))
			wait.For(stopOnFailure{}, "stable groups", func() (settled bool) {
				for _, v := range all {
					v.beat(c)
				}
				before, settled = describedGroups(t, s.Kafka)
				return settled
			})
		}}, newSide(t, name, s))
		if len(c.exchanges) > 0 {
			t.Fatalf("in %s: %s", name, c)
		}
		s.Stop()
	}
	first := t.TempDir()
	ours := filepath.Join(t.TempDir(), "data")
	last := t.TempDir()
	visit(startKafka(t, first), "kafka", func(c *talk) {
		c.awaitCoordinators()
		in := c.topic("in", 3)
		c.streamsGroup("streams", "streams.num.standby.replicas=1")
		run(t, time.Minute, strings.NewReader("1\n2\n3\n"), io.Discard, millrace, "produce", in, "-p", "0", "-b", c.side.addr)
		for group, flags := range map[string][]string{"consumer": nil, "streams": nil, "share": {"--share"}} {
			run(t, time.Minute, nil, io.Discard, append([]string{millrace, "group", "seek", c.own(group), "--create", "--topic", in, "--to", "2", "--yes", "-b", c.side.addr}, flags...)...)
		}
	})
	run(t, time.Minute, nil, io.Discard, millrace, "log", "import", filepath.Join(first, "data"), "--data-dir", ours)
	visit(startMillrace(t, ours), "millrace", func(*talk) {})
	kafkaProperties(t, last)
	run(t, time.Minute, nil, io.Discard, millrace, "log", "export", filepath.Join(last, "data"), "--data-dir", ours)
	visit(startKafka(t, last), "kafka-again", func(*talk) {})
}
