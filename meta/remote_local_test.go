package meta

import (
	"errors"
	"strings"
	"testing"

	"github.com/millrace/millrace/wire"
)

func TestLocalStartsDecideWhereTheLogBeginsWithoutTiering(t *testing.T) {
	x := newTiered(t)
	x.must(RemoteChange{Add: &RemoteAddition{RemoteSegmentRecord: RemoteSegmentRecord{TopicID: x.id, Segment: RemoteSegment{End: 30, Bytes: 1}}}})
	local := func(broker int32, start int64) error {
		defer x.checkSnapshot()
		return x.change(RemoteChange{Local: &LocalStartChange{LocalStartRecord: LocalStartRecord{x.id, 0, broker, start}}})
	}
	if err := local(AllReplicas, 10); !errors.Is(err, wire.UnsupportedVersion) {
		t.Fatalf("below the level: %v", err)
	}
	topic := *x.im.TopicByID(x.id)
	topic.Partitions = []Partition{{Replicas: []int32{1, 2}}}
	if got := checkReplicasAreWhole(x.im, &topic); !strings.Contains(got, "when all nodes of the cluster are upgraded") {
		t.Errorf("without local starts: %q", got)
	}
	x.im = mustApply(t, x.im, raiseTo(x.im, LocalStartLevel))
	for _, step := range []struct {
		broker  int32
		start   int64
		refusal string
	}{
		{AllReplicas, 10, ""},
		{3, 30, ""}, // it is no replica
		{2, 20, "broker 2 lacks the offsets 10 to 19 of t-0"},
		{2, 10, ""},
		{1, 20, "broker 1 lacks the offsets 10 to 19 of t-0"},
		{AllReplicas, 5, "broker 1 lacks the offsets 10 to 19 of t-0"},
		{AllReplicas, 20, ""},
	} {
		err := local(step.broker, step.start)
		if got := checkReplicasAreWhole(x.im, &topic); err != nil || !strings.Contains(got, step.refusal) || (got == "") != (step.refusal == "") {
			t.Fatalf("after %+v: %q, %v", step, got, err)
		}
	}
	if err := local(1, 31); !errors.Is(err, wire.InvalidUpdateVersion) {
		t.Errorf("above the list: %v", err)
	}
	x.im = mustApply(t, x.im, []Record{ConfigRecord{Resource: Resource{TopicResource, "t"}, Name: tieredSetting, Value: "false"}})
	if err := local(1, 20); !errors.Is(err, wire.InvalidUpdateVersion) || x.list().Start != 20 {
		t.Errorf("without tiering the list is %s, and a replica gets %v", x.list(), err)
	}
}
