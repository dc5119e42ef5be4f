package sim

import (
	"fmt"
	"strings"
)

// Violation is a broken invariant, or a cluster that does not settle.
type Violation struct {
	Seed         uint64   `json:"seed"`
	Nodes        int      `json:"nodes"`
	Transactions bool     `json:"transactions,omitempty"` // value of Options.Transactions
	AllButOne    bool     `json:"all_but_one,omitempty"`  // value of Options.AllButOne
	Event        int      `json:"event"`
	What         string   `json:"what"` // begins with the name of the invariant
	Last         []string `json:"last"` // the events before the violation
}

func (v *Violation) Error() string {
	return fmt.Sprintf("seed %d, event %d: %s", v.Seed, v.Event, v.What)
}

// Replay returns the command that repeats the run.
func (v *Violation) Replay() string {
	command := fmt.Sprintf("millrace sim run --seed %d --nodes %d", v.Seed, v.Nodes)
	if v.Transactions {
		command += " --transactions"
	}
	if v.AllButOne {
		command += " --all-but-one"
	}
	return command
}

// tail holds the end of the event log, enough to explain its last line.
type tail struct {
	lines [40][]byte
	next  int
}

func (t *tail) add(line []byte) {
	i := t.next % len(t.lines)
	t.lines[i] = append(t.lines[i][:0], line...)
	t.next++
}

func (t *tail) list() (lines []string) {
	for i := max(0, t.next-len(t.lines)); i < t.next; i++ {
		lines = append(lines, strings.TrimSpace(string(t.lines[i%len(t.lines)])))
	}
	return lines
}

// tell writes a line to the event log: number of the event, time of the brokers, event.
func (w *world) tell(format string, a ...any) {
	ms := w.now - 1_000_000
	w.line = fmt.Appendf(w.line[:0], "%6d %4d.%03ds  ", w.event, ms/1000, ms%1000)
	w.line = fmt.Appendf(w.line, format, a...)
	w.line = append(w.line, '\n')
	w.hash.Write(w.line)
	w.last.add(w.line)
	if w.o.Trace != nil {
		w.o.Trace.Write(w.line)
	}
}

func (w *world) fail(format string, a ...any) {
	if w.failure != nil {
		return
	}
	what := fmt.Sprintf(format, a...)
	w.tell("VIOLATION %s", what)
	w.failure = &Violation{Seed: w.o.Seed, Nodes: len(w.nodes), Transactions: w.transactions != nil, AllButOne: w.o.AllButOne,
		Event: w.event, What: what, Last: w.last.list()}
}
