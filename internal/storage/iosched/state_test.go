package iosched

import (
	"testing"
	"time"

	"github.com/millrace/millrace/internal/storage/writepath"
)

// Both disks have the typical latency of a volume, and then move 200 MiB/s.
func TestADiskThatMayBeLocalNeedsLessBandwidthToCountAsFast(t *testing.T) {
	const typical = 2 * writepath.SlowWrite
	for fastest, wantLimited := range map[int64]bool{writepath.SlowWrite / 4: false, typical: true} {
		var o observer
		now := int64(time.Second)
		o.noteCommit(4096, fastest, true, true, now)
		for range writepath.FullWindow {
			o.noteCommit(4096, typical, true, true, now)
		}
		if !o.isLimited(now) {
			t.Fatalf("with a fastest write of %d ns, the disk is fast before the load", fastest)
		}
		for range 200 {
			now += int64(5 * time.Millisecond)
			o.noteBytes(1<<20, now)
		}
		if o.isLimited(now) != wantLimited {
			t.Errorf("with a fastest write of %d ns, limited is %v", fastest, !wantLimited)
		}
	}
}
