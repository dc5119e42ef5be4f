package member

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// A broker was away, and another one has taken over its leaderships. The controller returns them
// after leader.imbalance.check.interval.seconds, unless auto.leader.rebalance.enable is off.
func TestLeadershipReturns(t *testing.T) {
	m := startAlone(t)
	id := wire.UUID{7}
	rs := []meta.Record{meta.BrokerRegistrationRecord{Broker: meta.Broker{ID: 2}}, meta.TopicRecord{Name: "t", ID: id}}
	for i := range int32(3) {
		p := meta.Partition{Replicas: []int32{2, 1}, ISR: []int32{2, 1}, Leader: 1}
		rs = append(rs, meta.PartitionRecord{TopicID: id, Number: i, Partition: p})
	}
	// Another partition is due for an update, but its preferred replica is not in sync.
	rs = append(rs, meta.PartitionRecord{TopicID: id, Number: 3, Partition: meta.Partition{Replicas: []int32{2, 1}, ISR: []int32{1}, ELR: []int32{2}, Leader: 1}})
	apply(t, m, rs...)
	var log bytes.Buffer
	m.o.Log = slog.New(slog.NewTextHandler(&log, nil))
	start, e := time.Now(), new(elections)
	hold := func(after time.Duration) (moved bool) {
		e.hold(m.Controller, m.image(), start.Add(after))
		return apply(t, m).TopicByName("t").Partitions[0].Leader == 2
	}
	hold(0)
	if hold(299 * time.Second) {
		t.Error("leadership returns before the interval is over")
	}
	if err := m.o.Config.Set("auto.leader.rebalance.enable", "false"); err != nil {
		t.Fatal(err)
	}
	if hold(301 * time.Second) {
		t.Error("leadership returns although auto.leader.rebalance.enable is off")
	}
	if err := m.o.Config.Set("auto.leader.rebalance.enable", "true"); err != nil {
		t.Fatal(err)
	}
	if !hold(302 * time.Second) {
		t.Errorf("leadership does not return:\n%s", m.image())
	}
	if !strings.Contains(log.String(), "partitions=3\n") {
		t.Errorf("three partitions have new leaders, but the log says %q", log.String())
	}
}

// The controller repeats an unclean election whose decision has failed, for example because the
// disk was full, although the image has not changed.
func TestFailedUncleanElectionIsRepeated(t *testing.T) {
	m := startAlone(t, "unclean.leader.election.enable=true")
	im, err := m.image().Apply([]meta.Record{
		meta.TopicRecord{Name: "t", ID: wire.UUID{7}},
		meta.PartitionRecord{TopicID: wire.UUID{7}, Partition: meta.Partition{Replicas: []int32{1}, ISR: []int32{}, Leader: meta.NoLeader}},
	}, m.image().Index()+1)
	if err != nil {
		t.Fatal(err)
	}
	// The quorum does not have this image, so its decisions change nothing.
	e, start := new(elections), time.Now()
	e.hold(m.Controller, im, start)
	e.hold(m.Controller, im, start.Add(2*uncleanEvery))
	if want := start.Add(3 * uncleanEvery); !e.uncleanAt.Equal(want) {
		t.Errorf("the next search is %v after the first one, want %v", e.uncleanAt.Sub(start), want.Sub(start))
	}
}
