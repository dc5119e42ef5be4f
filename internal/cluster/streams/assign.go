package streams

import (
	"cmp"
	"container/heap"
	"slices"
)

// AssignorName is Kafka's name for the method of [Assign].
const AssignorName = "sticky"

// Assignment has the tasks of a member, each list in ascending order. An active task processes
// records. A standby task keeps a copy of the state of an active task in another process.
type Assignment struct{ Active, Standby []Task }

// Member is what the assignor knows about one stream thread.
type Member struct {
	Process  string // threads of one process share their state directory
	Previous Assignment
	// Offsets has the tasks whose state the member has on its disk, with the sum of their changelog
	// offsets. They are the only hint after a restart of the whole application.
	Offsets map[Task]int64
}

// Assign returns the assignment of each member, in the order of members. It has these goals, by
// falling priority:
//
//  1. Each task is active on one member. A task with state has up to standbys further copies, all
//     in different processes.
//  2. The numbers of active tasks of two members differ by at most one.
//  3. A task stays where it was, or goes where its state is.
//  4. The tasks of a subtopology are spread over the processes.
func Assign(l *Layout, members []Member, standbys int) []Assignment {
	result := make([]Assignment, len(members))
	if !l.Ready() || len(members) == 0 {
		return result
	}
	a := newAssignor(members, result)
	var all, stateful []Task
	for i := range l.tasks {
		s := &l.Topology.record.Subtopologies[i]
		for p := range l.tasks[i] {
			all = append(all, Task{s.SubtopologyID, p})
		}
		if len(s.StateChangelogTopics) > 0 {
			stateful = append(stateful, all[len(all)-int(l.tasks[i]):]...)
		}
	}
	a.assignActive(all)
	if standbys = min(standbys, len(a.processes)-1); standbys > 0 {
		a.assignStandby(stateful, standbys, len(all))
	}
	for i := range result {
		slices.SortFunc(result[i].Active, Task.Compare)
		slices.SortFunc(result[i].Standby, Task.Compare)
	}
	return result
}

// thread is a member during one assignment.
type thread struct {
	index   int
	process *process
	tasks   *Assignment
}

func (t *thread) load() int { return len(t.tasks.Active) + len(t.tasks.Standby) }

func (t *thread) Before(u *thread) bool {
	return cmp.Or(cmp.Compare(t.load(), u.load()), cmp.Compare(t.index, u.index)) < 0
}

type process struct {
	threads queue[*thread]
	load    int
}

// Before prefers the process with the least loaded thread, and then the one with fewer tasks for each
// thread.
func (p *process) Before(q *process) bool {
	t, u := p.threads[0], q.threads[0]
	return cmp.Or(cmp.Compare(t.load(), u.load()), cmp.Compare(p.load*len(q.threads), q.load*len(p.threads)), cmp.Compare(t.index, u.index)) < 0
}

type assignor struct {
	threads   []thread
	processes queue[*process]
	// owners has the threads with state of a task: first the previous active one, then the previous
	// standbys, then the others. Within each class the most recent state comes first.
	owners  map[Task][]owner
	holders map[Task][]*process // processes that have been given the task
	// Each thread may take share tasks. spare threads may take one more.
	share, spare int
}

type owner struct {
	*thread
	class  int
	offset int64
}

// The classes of owners.
const (
	wasActive = iota
	wasStandby
	hasFiles
)

func newAssignor(members []Member, result []Assignment) *assignor {
	a := &assignor{threads: make([]thread, len(members)), owners: map[Task][]owner{}, holders: map[Task][]*process{}}
	processes := map[string]*process{}
	for i := range members {
		m, t := &members[i], &a.threads[i]
		p := processes[m.Process]
		if p == nil {
			p = &process{}
			processes[m.Process], a.processes = p, append(a.processes, p)
		}
		*t = thread{index: i, process: p, tasks: &result[i]}
		p.threads = append(p.threads, t)
		for _, task := range m.Previous.Active {
			a.owners[task] = append(a.owners[task], owner{t, wasActive, 0})
		}
		for _, task := range m.Previous.Standby {
			a.owners[task] = append(a.owners[task], owner{t, wasStandby, m.Offsets[task]})
		}
		for task, offset := range m.Offsets {
			a.owners[task] = append(a.owners[task], owner{t, hasFiles, offset})
		}
	}
	for _, owners := range a.owners {
		slices.SortStableFunc(owners, func(x, y owner) int { return cmp.Or(cmp.Compare(x.class, y.class), cmp.Compare(y.offset, x.offset)) })
	}
	return a
}

func (a *assignor) assignActive(tasks []Task) {
	a.setShare(len(tasks))
	// A thread with too many tasks keeps the low partitions of all subtopologies, and not all
	// partitions of one subtopology.
	left := slices.Clone(tasks)
	slices.SortStableFunc(left, func(t, u Task) int { return cmp.Compare(t.Partition, u.Partition) })
	for _, class := range []int{wasActive, hasFiles} {
		left = slices.DeleteFunc(left, func(task Task) bool { return a.giveToOwner(task, class, false) })
	}
	slices.SortFunc(left, Task.Compare)
	a.giveToLeastLoaded(left, false)
}

func (a *assignor) assignStandby(tasks []Task, standbys, active int) {
	a.setShare(active + len(tasks)*standbys)
	var left []Task
	for _, task := range tasks {
		for range standbys {
			if !a.giveToOwner(task, hasFiles, true) {
				left = append(left, task)
			}
		}
	}
	a.giveToLeastLoaded(left, true)
}

// setShare divides a total number of tasks among the threads.
func (a *assignor) setShare(total int) {
	a.share, a.spare = total/len(a.threads), total%len(a.threads)
	for i := range a.threads {
		if a.threads[i].load() > a.share {
			a.spare--
		}
	}
}

// giveToOwner gives a task to its first owner up to a class that has room for it.
func (a *assignor) giveToOwner(task Task, class int, standby bool) bool {
	for _, o := range a.owners[task] {
		if o.class > class {
			break
		}
		if o.load() > a.share || (o.load() == a.share && a.spare <= 0) || slices.Contains(a.holders[task], o.process) {
			continue
		}
		if o.load() == a.share {
			a.spare--
		}
		a.give(o.thread, task, standby)
		return true
	}
	return false
}

// giveToLeastLoaded gives each task to the least loaded thread whose process does not have it yet.
// Such a process exists, because a task has no more copies than there are processes.
func (a *assignor) giveToLeastLoaded(tasks []Task, standby bool) {
	for _, p := range a.processes {
		heap.Init(&p.threads)
	}
	heap.Init(&a.processes)
	var skipped []any
	for _, task := range tasks {
		for skipped = skipped[:0]; slices.Contains(a.holders[task], a.processes[0]); {
			skipped = append(skipped, heap.Pop(&a.processes))
		}
		p := a.processes[0]
		a.give(p.threads[0], task, standby)
		heap.Fix(&p.threads, 0)
		heap.Fix(&a.processes, 0)
		for _, p := range skipped {
			heap.Push(&a.processes, p)
		}
	}
}

func (a *assignor) give(t *thread, task Task, standby bool) {
	if standby {
		t.tasks.Standby = append(t.tasks.Standby, task)
	} else {
		t.tasks.Active = append(t.tasks.Active, task)
	}
	t.process.load++
	a.holders[task] = append(a.holders[task], t.process)
}

// queue is a heap whose first element is the least one.
type queue[T interface{ Before(T) bool }] []T

func (q queue[T]) Len() int           { return len(q) }
func (q queue[T]) Less(i, j int) bool { return q[i].Before(q[j]) }
func (q queue[T]) Swap(i, j int)      { q[i], q[j] = q[j], q[i] }
func (q *queue[T]) Push(x any)        { *q = append(*q, x.(T)) }

func (q *queue[T]) Pop() any {
	last := (*q)[len(*q)-1]
	*q = (*q)[:len(*q)-1]
	return last
}
