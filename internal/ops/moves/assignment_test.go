package moves

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/internal/ops"
)

func TestAStalledBrokerKeepsItsReplicasButGetsNoNewOne(t *testing.T) {
	for _, stalled := range []ops.Node{{ID: 2, Fenced: true}, {ID: 2, Unreachable: context.DeadlineExceeded}} {
		s := &ops.Snapshot{Nodes: []ops.Node{{ID: 1, Up: true}, stalled}}
		for from, isRefused := range map[int32]bool{1: true, 2: false} {
			d := Assignment{Partitions: []Assigned{{From: []int32{from}, To: []int32{1, 2}}}}
			if err := d.checkTargetsRespond(s); (err != nil) != isRefused {
				t.Errorf("a move from broker %d beside %+v returns %v", from, stalled, err)
			}
		}
	}
}

// The broker that reports the replicas may be behind the controller that reports the end of a move.
func TestAMoveWaitsForTheMetadataOfABroker(t *testing.T) {
	from := []int32{1, 4}
	to := []int32{1, 3}
	between := []int32{1, 3, 4}
	for _, last := range [][]int32{to, from, between} {
		row, begin := Assigned{From: from, To: to}, time.Now()
		if row.settle(from, begin) || row.settle(between, begin.Add(metadataLag/2)) {
			t.Fatalf("outdated replicas end the move: %+v", row)
		}
		if want := slices.Equal(last, to); !row.settle(last, begin.Add(metadataLag)) || row.Done != want || (row.Error == "") != want {
			t.Errorf("with the replicas %v: %+v", last, row)
		}
	}
}

func TestReplicasGoRoundTheBrokers(t *testing.T) {
	var got []string
	for i := range 4 {
		got = append(got, fmt.Sprint(replicasFor([]int32{4, 5, 6}, 2, i)))
	}
	if diff := cmp.Diff([]string{"[4 5]", "[5 6]", "[6 4]", "[4 5]"}, got); diff != "" {
		t.Error(diff)
	}
}
