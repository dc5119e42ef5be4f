package coord

import (
	"context"
	"errors"
	"testing"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

func TestLinkedOffsetsAreReportedOnlyWhenDurable(t *testing.T) {
	w := newWorld(t, 2)
	id := wire.UUID{9}
	w.apply(meta.ClusterLink{Name: "old"}, meta.TopicRecord{Name: "t", ID: id},
		meta.PartitionRecord{TopicID: id, Partition: meta.Partition{Replicas: w.on, ISR: w.on, Leader: 1}},
		meta.TopicCopyRecord{TopicID: id, Copy: meta.TopicCopy{Link: "old", State: meta.Following}})
	im := w.image
	w.groups.options.Go = w.work
	w.groups.options.Group.Image = func() *meta.Image { return im }
	at := func(offset int64) []group.LinkedOffsets {
		topics := []group.LinkedTopic{{Name: "t", ID: id, Partitions: []group.LinkedPartition{{Offset: offset}}}}
		return []group.LinkedOffsets{{Group: "a", Topics: topics}, {Group: "b", Topics: topics}}
	}
	w.commit("b", 3).wait(t)
	got := w.groups.StoreLinked(t.Context(), im, at(7))
	if got[0] != (group.LinkedResult{}) || got[1] != (group.LinkedResult{Moved: true}) || w.committed("a") != 7 || w.committed("b") != 3 {
		t.Errorf("the results are %v", got)
	}
	if own, err := w.groups.OwnOffsets(t.Context(), []int32{0, 1}, []string{"t"}); err != nil || len(own) != 1 || own[0].Group != "b" {
		t.Errorf("the own offsets are %v: %v", own, err)
	}
	if _, err := w.groups.OwnOffsets(t.Context(), []int32{0, 2}, []string{"t"}); !errors.Is(err, wire.NotCoordinator) {
		t.Errorf("a partition that this broker does not lead gives %v", err)
	}

	defer w.holdFlushes()()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if got := w.groups.StoreLinked(ctx, im, at(8)); got[0].Code != wire.RequestTimedOut {
		t.Errorf("without a flush the results are %v", got)
	}
}
