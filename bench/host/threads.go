package host

import (
	"cmp"
	"os"
	"strconv"
	"strings"
	"time"
)

// thread holds the counters of a thread at the start of the window and now.
type thread struct {
	name        string
	first, last switches
	seen        bool // present in the last list of threads
}

// switches holds the processor time and the context switches of a thread.
type switches struct {
	cpu                    time.Duration
	voluntary, involuntary int64
}

// threads measures the threads of a process in a window. Thread ids are reused, so an id with less
// processor time than before is a new thread.
//
// Reading all files of a hundred threads takes milliseconds and may delay the broker. Within the
// window only the processor time is read, and only for a tenth of the threads at a time.
type threads struct {
	live map[int]*thread
	cpu  map[string]time.Duration // processor time of threads that have ended, by name
	sum  switches                 // switches of threads that have ended
	most time.Duration            // highest time of a thread that has ended

	round []int // thread ids to read in this round
	next  int
}

// begin starts a window with the current threads.
func (t *threads) begin(pid int) error {
	*t = threads{live: map[int]*thread{}, cpu: map[string]time.Duration{}}
	err := t.read(pid)
	for _, l := range t.live {
		l.first = l.last
	}
	return err
}

// read reads every thread completely.
func (t *threads) read(pid int) error {
	if err := t.list(pid); err != nil {
		return err
	}
	for _, id := range t.round {
		t.readThread(pid, id, true)
	}
	t.next = len(t.round)
	return nil
}

// step reads the processor time of the next tenth of the threads.
func (t *threads) step(pid int) error {
	if t.next >= len(t.round) {
		if err := t.list(pid); err != nil {
			return err
		}
	}
	for n := len(t.round)/10 + 1; n > 0 && t.next < len(t.round); n-- {
		t.readThread(pid, t.round[t.next], false)
		t.next++
	}
	return nil
}

// list starts a round. Threads that have ended keep their last counters.
func (t *threads) list(pid int) error {
	entries, err := os.ReadDir("/proc/" + strconv.Itoa(pid) + "/task")
	if err != nil {
		return readError(err)
	}
	t.round, t.next = t.round[:0], 0
	for _, e := range entries {
		if id, err := strconv.Atoi(e.Name()); err == nil {
			t.round = append(t.round, id)
			if l := t.live[id]; l != nil {
				l.seen = true
			}
		}
	}
	for id, l := range t.live {
		if !l.seen {
			t.end(id)
		}
		l.seen = false
	}
	return nil
}

// readThread reads the processor time of a thread. For a new thread, or if all is set, it also
// reads the name and the switches.
func (t *threads) readThread(pid, id int, all bool) {
	task := "task/" + strconv.Itoa(id)
	now, err := threadCPU(pid, task)
	if err != nil {
		return // the thread has just ended
	}
	l := t.live[id]
	if l != nil && now < l.last.cpu {
		t.end(id)
		l = nil
	}
	if l == nil {
		l = &thread{}
		t.live[id] = l
		all = true
	}
	l.last.cpu = now
	if !all {
		return
	}
	if status, err := proc(pid, task+"/status"); err == nil {
		voluntary, _ := line(status, "voluntary_ctxt_switches:")
		involuntary, _ := line(status, "nonvoluntary_ctxt_switches:")
		l.name, _ = line(status, "Name:")
		l.last.voluntary, l.last.involuntary = number(voluntary), number(involuntary)
	}
}

func (t *threads) end(id int) {
	l := t.live[id]
	delete(t.live, id)
	t.cpu[group(l.name)] += l.last.cpu - l.first.cpu
	t.sum.voluntary += l.last.voluntary - l.first.voluntary
	t.sum.involuntary += l.last.involuntary - l.first.involuntary
	t.most = max(t.most, l.last.cpu-l.first.cpu)
}

// used returns the processor time of the window by thread name. The difference between total and
// the sum of the threads belongs to threads that ended between two readings. It is ignored up to
// blur, its precision.
func (t *threads) used(total, blur time.Duration) (names map[string]time.Duration, busiest time.Duration, sum switches) {
	for id := range t.live {
		t.end(id)
	}
	names = map[string]time.Duration{}
	for name, d := range t.cpu {
		if d > 0 {
			names[name] = d
			total -= d
		}
	}
	if total > blur+tick {
		names[ended] = total
	}
	return names, t.most, t.sum
}

// threadCPU returns the processor time of a thread. It has nanosecond precision if the kernel
// provides schedstat.
func threadCPU(pid int, task string) (time.Duration, error) {
	if sched, err := proc(pid, task+"/schedstat"); err == nil {
		ns, _, _ := strings.Cut(sched, " ")
		return time.Duration(number(ns)), nil
	}
	text, err := proc(pid, task+"/stat")
	if err != nil {
		return 0, err
	}
	s, err := parseStat(text)
	return s.user + s.system, err
}

// group removes the number at the end of a thread name, so that "kafka-io-7" becomes "kafka-io".
// The kernel limits names to 15 bytes.
func group(name string) string {
	short := strings.TrimRight(strings.TrimSpace(name), "0123456789-_#:/. ")
	return cmp.Or(short, name)
}
