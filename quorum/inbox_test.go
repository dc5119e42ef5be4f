package quorum

import (
	"fmt"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
)

// settings returns so many records that any image accepts.
func settings(n int) (rs []meta.Record) {
	for i := range n {
		rs = append(rs, meta.ConfigRecord{Resource: meta.Resource{Type: meta.GroupResource, Name: fmt.Sprint(i)}, Name: "a", Value: "b"})
	}
	return rs
}

func TestAnUrgentProposalWaitsForOneLargeDecision(t *testing.T) {
	n := mustStart(t, vfs.NewMem(), Options{})
	var order []string // owned by the quorum's goroutine
	propose := func(how func(func(*meta.Image, int64) ([]meta.Record, error), func(*meta.Image, error)), name string, records int, meanwhile func()) {
		how(func(*meta.Image, int64) ([]meta.Record, error) {
			meanwhile()
			return settings(records), nil
		}, func(_ *meta.Image, err error) { order = append(order, fmt.Sprint(name, " ", err)) })
	}
	queued, urgentQueued := make(chan struct{}), make(chan struct{})
	propose(n.q.ProposeAdministration, "large 1", roundBudget, func() { <-queued })
	propose(n.q.ProposeAdministration, "large 2", roundBudget, func() {
		propose(n.q.Propose, "urgent", 1, func() {})
		close(urgentQueued)
	})
	for i := range 3 {
		propose(n.q.ProposeAdministration, fmt.Sprint("large ", 3+i), roundBudget, func() {})
	}
	close(queued)
	<-urgentQueued
	n.stop(true) // completes the rest
	want := []string{"large 1 <nil>", "large 2 <nil>", "urgent <nil>", "large 3 <nil>", "large 4 <nil>", "large 5 <nil>"}
	if !slices.Equal(order, want) {
		t.Errorf("the responses are %q", order)
	}
}
