package staleness

import "testing"

// Work stands still if some is running and none ends. Slow work does not, and neither does a process
// that was paused.
func TestTimer(t *testing.T) {
	var timer Timer
	for _, x := range []struct {
		at      int64
		ended   uint64
		waiting bool
		want    int64
	}{
		{0, 5, false, 0},
		{100, 5, true, 0},
		{200, 5, true, 100},
		{300, 6, true, 0}, // slow
		{400, 6, true, 100},
		{60_000, 6, true, 250}, // paused
		{60_100, 6, true, 350},
		{60_200, 7, false, 0},
		{99_000, 7, true, 0},
	} {
		if got := timer.Look(x.ended, x.waiting, x.at, 150); got != x.want {
			t.Errorf("at %d ms: stuck for %d ms, not %d", x.at, got, x.want)
		}
	}
}

func TestDecide(t *testing.T) {
	everything := Signs{Loop: 9000, Image: 9000, Metadata: 9000, Disk: 9000}
	for _, x := range []struct {
		why      string
		signs    Signs
		standing Standing
		want     Steps
	}{
		{"a single node, or no demotions", everything, Standing{}, Steps{}},
		{"the same after ten seconds", Signs{Disk: 10_000}, Standing{}, Steps{StopHeartbeats: true}},
		{"all nodes are slow", Signs{Loop: 60_000, Disk: 60_000}, Standing{Stuck: 2}, Steps{}},
		{"two of three are slow", everything, Standing{Well: 1, Stuck: 1}, Steps{}},
		{"the pause of a healthy disk", Signs{Loop: 260, Disk: 260}, Standing{Well: 2}, Steps{}},
		{"a large image", Signs{Image: 5000}, Standing{Well: 2}, Steps{}},
		{"no other replica has taken over", everything, Standing{Well: 2}, Steps{Report: true, Failover: true}},
		{"a blocked loop", Signs{Loop: 300}, Standing{Well: 2, Replaced: true}, Steps{Report: true, Failover: true, RefuseClients: true}},
		{"a blocked image", Signs{Image: 200}, Standing{Well: 2, Replaced: true}, Steps{RefuseClients: true}},
		{"no metadata arrives", Signs{Metadata: 1000}, Standing{Well: 2, Replaced: true}, Steps{Report: true, Failover: true, RefuseClients: true}},
		{"a blocked handover", Signs{Image: 200}, Standing{Well: 2, HandsOver: true}, Steps{Report: true, Failover: true}},
		{"a handover needs no disk", Signs{Disk: 3000}, Standing{Well: 2, Replaced: true, Leads: true, HandsOver: true}, Steps{Report: true}},
		{"a failover would lose records", Signs{Loop: 4999, Disk: 4999}, Standing{Well: 2, Replaced: true, Unprotected: true}, Steps{Report: true}},
		{"the patience ends", Signs{Loop: 5000}, Standing{Well: 2, Replaced: true, Unprotected: true}, Steps{Report: true, Failover: true, RefuseClients: true}},
		{"a stuck disk", Signs{Disk: 500}, Standing{Well: 2, Replaced: true}, Steps{CloseWaiting: true}},
		{"it serves its only replicas from other disks", Signs{Disk: 9000}, Standing{Well: 2, Replaced: true, Leads: true}, Steps{Report: true}},
		{"a demotion does not prevent the fence", Signs{Disk: 10_000}, Standing{Well: 4, Replaced: true, Leads: true}, Steps{Report: true, StopHeartbeats: true}},
		{"a frozen metadata log", Signs{MetadataWrite: 10_000}, Standing{Well: 4}, Steps{StopHeartbeats: true}},
		{"the fence lasts", Signs{Disk: 11_000}, Standing{Replaced: true, Leads: true, Silent: true}, Steps{StopHeartbeats: true}},
		{"it is well again", Signs{}, Standing{Well: 2, Replaced: true, Silent: true}, Steps{}},
	} {
		if got := Decide(x.signs, x.standing); got != x.want {
			t.Errorf("%s: %+v, not %+v", x.why, got, x.want)
		}
	}
}
