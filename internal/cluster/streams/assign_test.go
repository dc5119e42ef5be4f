package streams

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
)

func tasksOf(subtopology string, partitions ...int32) (tasks []Task) {
	for _, p := range partitions {
		tasks = append(tasks, Task{subtopology, p})
	}
	return tasks
}

func TestAssign(t *testing.T) {
	for _, c := range []struct {
		name, topology, topics string
		standbys               int
		members                []Member
		want                   string
	}{
		{"subtopologies are spread", "a; b", "a:2 b:2", 0, []Member{{Process: "p"}, {Process: "q"}}, "[{[0_0 1_0] []} {[0_1 1_1] []}]"},
		{"processes come before threads", "a", "a:2", 0, []Member{{Process: "p"}, {Process: "p"}, {Process: "q"}}, "[{[0_0] []} {[] []} {[0_1] []}]"},
		{"a new member takes a part of each subtopology", "a; b", "a:2 b:2", 0,
			[]Member{{Process: "p", Previous: Assignment{Active: append(tasksOf("0", 0, 1), tasksOf("1", 0, 1)...)}}, {Process: "q"}},
			"[{[0_0 1_0] []} {[0_1 1_1] []}]"},
		{"no standby without state", "a; b +log", "a:1 b:1 log:1", 1, []Member{{Process: "p"}, {Process: "q"}}, "[{[0_0] [1_0]} {[1_0] []}]"},
		{"no standby in the same process", "a +log", "a:1 log:1", 2, []Member{{Process: "p"}, {Process: "p"}}, "[{[0_0] []} {[] []}]"},
		{"a standby takes over", "a +log", "a:1 log:1", 0,
			[]Member{{Process: "p"}, {Process: "q", Previous: Assignment{Standby: tasksOf("0", 0)}}}, "[{[] []} {[0_0] []}]"},
		{"the most recent state wins after a restart (KAFKA-20719)", "a +log", "a:2 log:2", 0,
			[]Member{{Process: "p", Offsets: map[Task]int64{{"0", 0}: 5, {"0", 1}: 9}}, {Process: "q", Offsets: map[Task]int64{{"0", 0}: 8, {"0", 1}: 2}}},
			"[{[0_1] []} {[0_0] []}]"},
		{"the search for a standby goes on behind the active process (KAFKA-20899)", "a +log", "a:1 log:1", 1,
			[]Member{{Process: "o"}, {Process: "p", Previous: Assignment{Active: tasksOf("0", 0)}},
				{Process: "p", Previous: Assignment{Standby: tasksOf("0", 0)}}, {Process: "q", Previous: Assignment{Standby: tasksOf("0", 0)}}},
			"[{[] []} {[0_0] []} {[] []} {[] [0_0]}]"},
		{"no tasks before the topics exist", "a +log", "a:1", 0, []Member{{Process: "p"}}, "[{[] []}]"},
	} {
		if got := fmt.Sprint(Assign(parse(c.topology).Resolve(topics(c.topics)), c.members, c.standbys)); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}

// Members come and go. Each assignment is complete and balanced, and moves no more active tasks
// than the balance needs.
func TestAssignWhileMembersChange(t *testing.T) {
	r := rand.New(rand.NewPCG(uint64(effort.Seed(t)), 1))
	for range effort.Pick(100, 5000) {
		stateless := 1 + r.IntN(20)
		stateful := 1 + r.IntN(20)
		standbys := r.IntN(3)
		l := parse("a; b +log").Resolve(topics(fmt.Sprintf("a:%d b:%d log:%[2]d", stateless, stateful)))
		var members []Member
		for range 20 {
			if len(members) > 1 && r.IntN(3) == 0 {
				at := r.IntN(len(members))
				members = slices.Delete(members, at, at+1)
			} else {
				members = append(members, Member{Process: fmt.Sprint(r.IntN(5))})
			}
			result := Assign(l, members, standbys)
			if again := Assign(l, members, standbys); !reflect.DeepEqual(again, result) {
				t.Fatalf("the same input gives %v and %v", result, again)
			}
			checkAssignment(t, members, result, stateless, stateful, standbys)
			for i := range members {
				members[i].Previous = result[i]
			}
		}
	}
}

func checkAssignment(t *testing.T, members []Member, result []Assignment, stateless, stateful, standbys int) {
	t.Helper()
	total := stateless + stateful
	share, spare := total/len(members), total%len(members)
	active := map[Task]int{}
	copies := map[Task]int{}
	inProcess := map[string]bool{}
	processes := map[string]bool{}
	kept, keepable := 0, 0
	for i, a := range result {
		m := &members[i]
		processes[m.Process] = true
		if n := len(a.Active); n != share && n != share+1 {
			t.Fatalf("a member has %d of %d tasks among %d members", n, total, len(members))
		}
		keepable += min(len(m.Previous.Active), share)
		if len(m.Previous.Active) > share && spare > 0 {
			keepable, spare = keepable+1, spare-1
		}
		for _, task := range a.Active {
			active[task]++
			if slices.Contains(m.Previous.Active, task) {
				kept++
			}
		}
		for _, task := range slices.Concat(a.Active, a.Standby) {
			place := m.Process + "/" + task.String()
			if inProcess[place] {
				t.Fatalf("%s exists twice: %v", place, result)
			}
			inProcess[place] = true
			copies[task]++
		}
	}
	if len(active) != total || kept != keepable {
		t.Fatalf("%d of %d tasks are active, and %d of %d stayed: %v", len(active), total, kept, keepable, result)
	}
	for task, n := range copies {
		want := 1
		if task.Subtopology == "1" {
			want = min(1+standbys, len(processes))
		}
		if active[task] != 1 || n != want {
			t.Fatalf("%v is active %d times and has %d copies, want %d", task, active[task], n, want)
		}
	}
}
