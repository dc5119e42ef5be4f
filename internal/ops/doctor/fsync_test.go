package doctor

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/node/observe"
)

func TestDoctorRatesTheFsyncLatencyOfEachDirectory(t *testing.T) {
	fast := observe.DiskSync{Path: "/a", Latency: 2 * time.Millisecond}
	got := fsyncChecksOf(&observe.Report{Silent: []int32{6}, Nodes: []observe.Node{
		{ID: 1, Fsyncs: []observe.DiskSync{fast}, Load: &observe.Load{Disks: []observe.DiskCounts{{Directory: "/b"}, {Directory: "/a", WriteLatency: time.Millisecond}}}},
		{ID: 2, Fsyncs: []observe.DiskSync{fast, {Path: "/b", Latency: 300 * time.Millisecond}}},
		{ID: 3, Fsyncs: []observe.DiskSync{{Path: "/a", Latency: 1300 * time.Millisecond, Unfinished: true}}},
		{ID: 4, Fsyncs: []observe.DiskSync{fast, {Path: "/b", Error: "no space"}}},
		{ID: 5},
	}})
	got = append(got, fsyncChecksOf(&observe.Report{Restricted: true})...)
	want := []string{
		"ok broker 1: 2 ms in /a; a typical write takes 1 ms in /a",
		"warn broker 2: 2 ms in /a, 300 ms in /b; with the durability fsync",
		"warn broker 3: more than 1.3 s in /a",
		"skip broker 4: 2 ms in /a, not measured in /b: no space",
		"skip broker 5: it needs a release after 0.6.0",
		"skip broker 6 is down",
		"skip it needs the permission",
	}
	if len(got) != len(want) {
		t.Fatalf("%+v", got)
	}
	for i, c := range got {
		if line := string(c.Status) + " " + c.Found; !strings.HasPrefix(line, want[i]) {
			t.Errorf("%s, want %s", line, want[i])
		}
	}
}
