package copywatch

import (
	"testing"
	"time"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/ops/problem"
)

type copies = map[client.PartitionName]ops.ReplicaCopy

var watched = client.PartitionName{Topic: "t"}

// answersOf returns node 1 with a replica, and node 2 with a part of it on the disk /a.
func answersOf(size, copied, room int64) map[int32]ops.LogDirs {
	return map[int32]ops.LogDirs{
		1: {Replicas: copies{watched: {Dir: "/d", Size: size}}},
		2: {Usable: []string{"/a", "/b"}, Replicas: copies{watched: {Dir: "/a", Size: copied}}, Rooms: map[string]int64{"/a": room, "/b": 1 << 40}},
	}
}

func TestACopyNeedsRoomOnItsOwnDisk(t *testing.T) {
	const mb = 1 << 20
	transfers := []Transfer{{ReplicaName{watched, 2}, []int32{1}, "/b", 500 * mb}}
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
		if err := measurementOf(transfers, answersOf(c.size, c.copied, c.room)).Failure(); failureCode(err) != c.want {
			t.Errorf("%s: %v, want %q", c.what, err, c.want)
		}
	}
	within := ops.LogDirs{Replicas: copies{watched: {Dir: "/a", Size: 500}}, Futures: copies{watched: {Dir: "/b"}}, Rooms: map[string]int64{"/a": 1000, "/b": 400}}
	if err := measurementOf([]Transfer{{ReplicaName{watched, 2}, nil, "/b", 1}}, map[int32]ops.LogDirs{2: within}).Failure(); failureCode(err) != "no_room" {
		t.Errorf("a move between disks: %v", err)
	}
}

func TestCopiesThatStandStillTimeOut(t *testing.T) {
	transfers := []Transfer{{ReplicaName{watched, 2}, []int32{1}, "", 1000}}
	type look struct {
		second, copied int64 // copied is -1 if the target does not answer
		waiting        bool
	}
	for _, c := range []struct {
		what  string
		rate  int64
		looks []look
		want  string // result of the last look
	}{
		{"within the limit", 0, []look{{0, 10, false}, {60, 10, false}}, ""},
		{"beyond the limit", 0, []look{{0, 10, false}, {61, 10, false}}, "timeout"},
		{"slow, but advancing", 0, []look{{0, 10, false}, {50, 11, false}, {100, 11, false}}, ""},
		{"a target that answers now and then", 0, []look{{0, 10, false}, {30, -1, false}, {61, 10, false}}, "timeout"},
		{"after the wait for a node", 0, []look{{0, 10, false}, {50, 10, true}, {100, 10, false}}, ""},
		{"a pause of the throttle", 1 << 20, []look{{0, 10, false}, {75, 10, false}}, ""},
		{"longer than a pause of the throttle", 1 << 20, []look{{0, 10, false}, {77, 10, false}}, "timeout"},
	} {
		w := New(&client.Cluster{Timeout: 15 * time.Second}, c.rate)
		for i, l := range c.looks {
			answers, want := answersOf(1000, l.copied, 1<<30), ""
			if l.copied < 0 {
				delete(answers, 2)
			}
			if i == len(c.looks)-1 {
				want = c.want
			}
			if _, err := w.judge(measurementOf(transfers, answers), transfers, l.waiting, time.Unix(l.second, 0)); failureCode(err) != want {
				t.Errorf("%s, second %d: %v, want %q", c.what, l.second, err, want)
			}
		}
	}
}

func failureCode(err error) string {
	if err == nil {
		return ""
	}
	return problem.Explain(err).Code
}
