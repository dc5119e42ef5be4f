package meta

import (
	"errors"
	"math"
	"testing"

	"github.com/millrace/millrace/wire"
)

func TestOnlyAClusterThatMayShareItsIDChoosesAFolder(t *testing.T) {
	for _, c := range []struct {
		name  string
		id    int16
		epoch int32
		want  string
	}{
		{"a new cluster", 0, 3, "test"},
		{"restored by release 0.4.0", 0, RestoreEpochs + 3, "test.0000000000000001"},
		{"restored as a single node", UniqueID, RestoreEpochs + 3, "test"},
		{"imported", SharedID, 3, "test.0000000000000001"},
	} {
		x := newTiered(t)
		p, id := *x.im.TopicByID(x.id).Partition(0), wire.UUID{9}
		p.LeaderEpoch = c.epoch
		x.im = mustApply(t, x.im, []Record{FeatureLevelRecord{IDFeature, c.id}, TopicRecord{Name: "old", ID: id}, PartitionRecord{TopicID: id, Partition: p}})
		x.must(RemoteChange{Folder: &BucketFolderChange{1}})
		x.must(RemoteChange{Folder: &BucketFolderChange{2}})
		x.checkSnapshot()
		if got := x.im.BucketFolder(); got != c.want || (x.im.Level() == FolderLevel) != (got != "test") || x.im.NeedsBucketFolder() {
			t.Errorf("%s has the folder %s and level %d, want %s", c.name, got, x.im.Level(), c.want)
		}
	}
}

func TestTheFormerListKeepsTheSegmentsUntilTheyAreForgotten(t *testing.T) {
	x := newTiered(t)
	add := func(base int64, mark string) error {
		segment := RemoteSegment{Base: base, End: base + 10, Bytes: 1}
		return x.change(RemoteChange{Add: &RemoteAddition{RemoteSegmentRecord: RemoteSegmentRecord{TopicID: x.id, Segment: segment}, Mark: mark}})
	}
	x.must(RemoteChange{Mark: &BucketMarkChange{"", "test/a"}})
	if err := errors.Join(add(0, "test/a"), add(10, "test/a")); err != nil {
		t.Fatal(err)
	}
	x.im = mustApply(t, x.im, []Record{FeatureLevelRecord{IDFeature, SharedID}})
	x.must(RemoteChange{Folder: &BucketFolderChange{1}})
	x.must(RemoteChange{Mark: &BucketMarkChange{"test/a", "test/late"}})
	if err := add(20, "test/a"); !errors.Is(err, wire.InvalidUpdateVersion) || x.im.BucketMark() != "test/a" {
		t.Fatalf("an upload to the former folder gets %v, and the mark is %s", err, x.im.BucketMark())
	}
	folder := x.im.BucketFolder()
	x.must(RemoteChange{Mark: &BucketMarkChange{"test/a", folder + "/b"}})
	if err := add(20, folder+"/b"); err != nil || x.list().Writer(10) != "test" || x.list().Writer(20) != folder || x.im.FormerMark() != "test/a" {
		t.Fatalf("%s with the former mark %q: %v", x.list(), x.im.FormerMark(), err)
	}
	wantFormer := func(segments int) {
		t.Helper()
		x.checkSnapshot()
		if l := x.im.FormerList(&RemoteList{TopicID: x.id}); l.Len() != segments {
			t.Fatalf("the former list has %d segments, want %d", l.Len(), segments)
		}
	}
	x.must(RemoteChange{Trim: &RemoteTrim{RemoteStartRecord: RemoteStartRecord{TopicID: x.id, Start: 15}}})
	wantFormer(2)
	x.must(RemoteChange{Forget: &RemoteForgetRecord{TopicID: x.id, Before: 10}})
	wantFormer(1)
	x.im = mustApply(t, x.im, []Record{RemoveTopicRecord{x.id}})
	wantFormer(1)
	x.must(RemoteChange{Forget: &RemoteForgetRecord{TopicID: x.id, Before: math.MaxInt64}})
	wantFormer(0)
}
