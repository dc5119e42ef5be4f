package clustercmd

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/cli/client"
)

type copies = map[client.PartitionName]replicaCopy

var watched = partition(0, 1).PartitionName

// answersOf returns node 1 with a replica, and node 2 with a part of it on the disk /a.
func answersOf(size, copied, room int64) map[int32]logDirs {
	return map[int32]logDirs{
		1: {replicas: copies{watched: {"/d", size}}},
		2: {usable: []string{"/a", "/b"}, replicas: copies{watched: {"/a", copied}}, rooms: map[string]int64{"/a": room, "/b": 1 << 40}},
	}
}

func TestACopyNeedsRoomOnItsOwnDisk(t *testing.T) {
	const mb = 1 << 20
	transfers := []transfer{{replicaName{watched, 2}, []int32{1}, "/b", 500 * mb}}
	for _, c := range []struct {
		what               string
		size, copied, room int64
		want               string
	}{
		{"it fits", 500 * mb, 0, 501 * mb, ""},
		{"the broker has taken another disk than the planned one", 500 * mb, 0, 499 * mb, "no_room"},
		{"the replica has grown since the plan", 900 * mb, 0, 600 * mb, "no_room"},
		{"retention has deleted a part", 100 * mb, 0, 200 * mb, ""},
		{"the broker has allocated the rest", 500 * mb, 450 * mb, 10 * mb, ""},
		{"the disk is nearly full", 500 * mb, 499 * mb, 0, "no_room"},
	} {
		if err := measurementOf(transfers, answersOf(c.size, c.copied, c.room)).failure(); codeOf(err) != c.want {
			t.Errorf("%s: %v, want %q", c.what, err, c.want)
		}
	}
	within := logDirs{replicas: copies{watched: {"/a", 500}}, futures: copies{watched: {"/b", 0}}, rooms: map[string]int64{"/a": 1000, "/b": 400}}
	if err := measurementOf([]transfer{{replicaName{watched, 2}, nil, "/b", 1}}, map[int32]logDirs{2: within}).failure(); codeOf(err) != "no_room" {
		t.Errorf("a move between disks: %v", err)
	}
}

func TestCopiesThatStandStillTimeOut(t *testing.T) {
	transfers := []transfer{{replicaName{watched, 2}, []int32{1}, "", 1000}}
	type look struct {
		second, copied int64 // copied is -1 if the target does not answer
		waiting        bool
	}
	for _, c := range []struct {
		what  string
		rate  int64
		looks []look
		want  string // of the last look
	}{
		{"within the limit", 0, []look{{0, 10, false}, {60, 10, false}}, ""},
		{"beyond the limit", 0, []look{{0, 10, false}, {61, 10, false}}, "timeout"},
		{"slow, but advancing", 0, []look{{0, 10, false}, {50, 11, false}, {100, 11, false}}, ""},
		{"a target that answers now and then", 0, []look{{0, 10, false}, {30, -1, false}, {61, 10, false}}, "timeout"},
		{"after the wait for a node", 0, []look{{0, 10, false}, {50, 10, true}, {100, 10, false}}, ""},
		{"a pause of the throttle", 1 << 20, []look{{0, 10, false}, {75, 10, false}}, ""},
		{"longer than a pause of the throttle", 1 << 20, []look{{0, 10, false}, {77, 10, false}}, "timeout"},
	} {
		w := newCopyWatch(&client.Cluster{Timeout: 15 * time.Second}, c.rate)
		for i, l := range c.looks {
			answers, want := answersOf(1000, l.copied, 1<<30), ""
			if l.copied < 0 {
				delete(answers, 2)
			}
			if i == len(c.looks)-1 {
				want = c.want
			}
			if _, err := w.judge(measurementOf(transfers, answers), transfers, l.waiting, time.Unix(l.second, 0)); codeOf(err) != want {
				t.Errorf("%s, second %d: %v, want %q", c.what, l.second, err, want)
			}
		}
	}
}

// Node 2 has room for the sum, but none of its disks for the large replica.
func TestARebalanceLeavesOutWhatFitsOnNoDisk(t *testing.T) {
	var partitions []client.PartitionState
	sizes := copies{}
	for i := range int32(2) {
		p := partition(i, 1, 1)
		p.Replicas = []int32{1}
		partitions, sizes[p.PartitionName] = append(partitions, p), replicaCopy{"/d", 105}
	}
	s := surveyOf(2, partitions)
	s.nodes[0].replicas = sizes
	s.nodes[1].logDirs = logDirs{usable: []string{"/a", "/b"}, room: 200, rooms: map[string]int64{"/a": 100, "/b": 100}}
	p, err := makePlan(s, noNode)
	if err != nil || !p.empty() || !strings.Contains(fmt.Sprint(p.noRoom), "no disk of node 2 has room for more than 100 B") {
		t.Errorf("%+v, %v", p, err)
	}
}

// The controller lists a replica as in sync for a moment after its disk has failed.
func TestAStopCountsNoLostReplica(t *testing.T) {
	for what, dirs := range map[string]logDirs{"failed": {failed: true}, "damaged": {damaged: map[client.PartitionName]bool{watched: true}}} {
		s := surveyOf(3, []client.PartitionState{partition(0, 1, 1, 2)})
		s.nodes[1].logDirs = dirs
		if d := effectsOfStop(1, votesOf(s, 1, 2, 3), s.partitions, nil); d.Safe || len(d.Offline) != 1 {
			t.Errorf("%s: %+v", what, d)
		}
		if _, n := s.lostReplica(); (n != nil) != dirs.failed {
			t.Errorf("%s: the node without its replica is %v", what, n)
		}
	}
}
