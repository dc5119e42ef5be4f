package meta

import (
	"testing"

	"github.com/millrace/millrace/wire"
)

// Elections prefer in-sync replicas with room, but leave no partition without a leader.
func TestElectionsBesideFullDisks(t *testing.T) {
	here, elsewhere := wire.UUID{1}, wire.UUID{2}
	for _, test := range []struct {
		name     string
		election election
		leader   int32 // 4 is down
		isr      []int32
		full     FullDisks
		want     int32
	}{
		{"the leader is full", withRoom, 1, []int32{1, 2, 3}, FullDisks{1: {here}}, 2},
		{"the next one, too", withRoom, 1, []int32{1, 2, 3}, FullDisks{1: {here}, 2: {here}}, 3},
		{"only a replica out of sync has room", withRoom, 2, []int32{1, 2}, FullDisks{1: {here}, 2: {here}}, 2},
		{"another directory is full", withRoom, 1, []int32{1, 2, 3}, FullDisks{1: {elsewhere}}, 1},
		{"the preferred replica is full", preferred, 2, []int32{1, 2, 3}, FullDisks{1: {here}}, 2},
		{"the preferred replica has room", preferred, 2, []int32{1, 2, 3}, FullDisks{3: {here}}, 1},
		{"a change of the ISR keeps the leader", online, 1, []int32{1, 2, 3}, FullDisks{1: {here}}, 1},
		{"the leader fails", online, 4, []int32{1, 2}, FullDisks{1: {here}}, 2},
		{"the leader fails, and all are full", online, 4, []int32{1, 2}, FullDisks{1: {here}, 2: {here}}, 1},
	} {
		p := &Partition{Replicas: []int32{1, 2, 3, 4}, Dirs: []wire.UUID{here, here, here, here}, ISR: test.isr, Leader: test.leader}
		c := &change{im: Empty(), was: p, replicas: p.Replicas, isr: p.ISR, election: test.election, full: test.full,
			mayLead: func(id int32) bool { return id != 4 }}
		if leader, dirty := c.elect(); leader != test.want || dirty {
			t.Errorf("%s: %d leads, want %d", test.name, leader, test.want)
		}
	}
}
