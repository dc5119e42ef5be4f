package writepath

import "testing"

func TestOverlapNeedsAVolumeWithoutAQueue(t *testing.T) {
	volume := Disk{Latency: 800e3, Limited: true}
	var o Overlap
	if o.Allows(volume, 0) {
		t.Error("a second write is allowed before any write with O_DIRECT")
	}
	o.Note(1e6, false, 0)
	for name, c := range map[string]struct {
		disk Disk
		want bool
	}{
		"a volume":     {volume, true},
		"a fast disk":  {Disk{Latency: 100e3}, false},
		"quick writes": {Disk{Latency: fewIOPS, Limited: true}, true},
		"few IOPS":     {Disk{Latency: fewIOPS, Limited: true, AlwaysSlow: true}, false},
		"congested":    {Disk{Latency: 800e3, Limited: true, Congested: true}, false},
	} {
		if got := o.Allows(c.disk, 0); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestOverlapPausesWhileSecondWritesAreSlow(t *testing.T) {
	volume := Disk{Latency: 800e3, Limited: true}
	for name, c := range map[string]struct {
		second func(i int) int64
		want   bool
	}{
		"as fast as the first": {func(int) int64 { return 1.1e6 }, true},
		"one after the other":  {func(int) int64 { return 1.8e6 }, false},
		"one stall":            {func(i int) int64 { return 1e6 + 50e6*int64(i/299) }, true},
	} {
		var o Overlap
		for i := range 300 {
			o.Note(1e6, false, 0)
			o.Note(c.second(i), true, 0)
		}
		if got := o.Allows(volume, 1e6); got != c.want || !o.Allows(volume, overlapPause) {
			t.Errorf("%s: allowed %v, and %v after the pause", name, got, o.Allows(volume, overlapPause))
		}
	}
}
