package logdirs

import "testing"

// A disk is stalled if a sync waits and no other one ends. A slow disk is not.
func TestAStalledDisk(t *testing.T) {
	t.Parallel()
	var s stall
	for _, x := range []struct {
		at      int64
		ended   uint64
		waiting bool
		want    bool
	}{
		{0, 5, false, false},
		{1000, 5, true, false},
		{9000, 5, true, false},
		{9500, 6, true, false}, // slow
		{19_000, 6, true, false},
		{19_500, 6, true, true},
		{60_000, 6, true, true},
		{61_000, 7, false, false},
		{99_000, 7, false, false},
		{99_500, 7, true, false},
	} {
		if got := s.look(x.ended, x.waiting, x.at); got != x.want {
			t.Errorf("at %d ms: stalled %v", x.at, got)
		}
	}
}
