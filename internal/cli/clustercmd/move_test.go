//go:build linux && !386 && !arm

package clustercmd

import (
	"slices"
	"testing"
	"time"
)

// The broker that reports the replicas may be behind the controller that reports the end of a move.
func TestAMoveWaitsForTheMetadataOfABroker(t *testing.T) {
	from, to, between := []int32{1, 4}, []int32{1, 3}, []int32{1, 3, 4}
	for _, last := range [][]int32{to, from, between} {
		row, begin := moveRow{From: from, To: to}, time.Now()
		if row.settle(from, begin) || row.settle(between, begin.Add(metadataLag/2)) {
			t.Fatalf("outdated replicas end the move: %+v", row)
		}
		if want := slices.Equal(last, to); !row.settle(last, begin.Add(metadataLag)) || row.Done != want || (row.Error == "") != want {
			t.Errorf("with the replicas %v: %+v", last, row)
		}
	}
}
