package engine

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/segment"
)

// Each change keeps indexes and unsynced segments in step, and leaves earlier views alone.
func TestSegmentList(t *testing.T) {
	options := segment.Options{FS: memWorld(t).fs}
	open := func(base, next int64) (*segment.Segment, txnIndex) {
		must(t, options.FS.MkdirAll("/p", 0o755))
		must(t, writeFile(options.FS, join("/p", offsetName(base, logSuffix)), nil))
		s, err := segment.OpenSealed("/p", base, next, options)
		must(t, err)
		return s, txnIndex{checkTo: next}
	}
	var sl segmentList
	for base := int64(10); base < 60; base += 10 {
		sl.add(open(base, base+10))
		if base == 10 || base == 40 {
			sl.seal()
		}
	}
	before := sl.newView()
	for offset, want := range map[int64]int{9: -1, 10: 0, 19: 0, 20: 1, 99: 4} {
		if got := sl.find(offset); got != want || sl.findOrFirst(offset) != max(0, want) {
			t.Errorf("offset %d is in segment %d, want %d", offset, got, want)
		}
	}
	if sl.findSealed(before.segments[1:3]) != 1 || sl.findSealed(before.segments[3:]) != -1 {
		t.Error("findSealed must find a group unless it has the active segment")
	}
	s, index := open(20, 40)
	sl.replace(1, 2, s, index)
	gone := view{sl.drop(1)}
	unsynced := view{sl.unsynced()}
	got := fmt.Sprint(before.bases(), gone.bases(), sl.bases(), unsynced.bases(), sl.findSealed(before.segments[1:3]))
	if want := "[10 20 30 40 50] [10] [20 40 50] [40 50] -1"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	for i := range sl.segments {
		if sl.txns[i].checkTo != sl.nextBase(i) {
			t.Errorf("segment %d ends at %d, but has the index for %d", i, sl.nextBase(i), sl.txns[i].checkTo)
		}
	}
}
