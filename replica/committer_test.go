package replica

import (
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
)

// submitting is a leader without followers whose flusher submits its writes. The test runs the funcs of
// Inline and the ends of the writes.
type submitting struct {
	*pair
	queue  vfs.ManualQueue
	round  []func(vfs.Queue)
	ends   []func()
	closed bool // Inline returns false
}

func newSubmitting(t *testing.T) *submitting {
	schedule := func(o *engine.DirOptions) { o.Disks = &iosched.Disks{Clock: func() int64 { return 0 }, Serial: true} }
	x := &submitting{pair: newChangedPair(t, vfs.NewMem(), schedule, "min.insync.replicas", "1")}
	x.apply(meta.PartitionChangeRecord{TopicID: pairTopic, Leader: meta.LeaderUnchanged, ISR: []int32{1}})
	x.append(10)
	x.work()
	if err := x.partition(1).Log().Dir().Tick(1000); err != nil { // makes the journal
		t.Fatal(err)
	}
	x.work()
	x.queue.Later = func(job func()) { x.ends = append(x.ends, job) }
	x.tables[1].o.Flush.o.Inline = func(f func(vfs.Queue)) bool {
		if !x.closed {
			x.round = append(x.round, f)
		}
		return !x.closed
	}
	return x
}

// endRound runs the one func that Inline has taken.
func (x *submitting) endRound(q vfs.Queue) {
	x.t.Helper()
	if len(x.round) != 1 {
		x.t.Fatalf("Inline has taken %d funcs, want 1", len(x.round))
	}
	f := x.round[0]
	x.round = nil
	f(q)
}

// endWrite ends the one running write.
func (x *submitting) endWrite() {
	x.t.Helper()
	if len(x.ends) != 1 {
		x.t.Fatalf("%d writes are running, want 1", len(x.ends))
	}
	end := x.ends[0]
	x.ends = nil
	end()
}

// The end of a submitted write acknowledges its records without a worker. Records that have arrived
// meanwhile get the next write.
func TestASubmittedWriteAcknowledgesAtItsEnd(t *testing.T) {
	x := newSubmitting(t)
	first := x.append(10)
	x.endRound(&x.queue)
	second := x.append(10)
	if *first || len(x.round) > 0 {
		t.Fatalf("before the end: acknowledged %v, %d further commits", *first, len(x.round))
	}
	x.endWrite()
	if !*first || *second {
		t.Fatalf("after the first write: acknowledged %v and %v", *first, *second)
	}
	x.endRound(&x.queue)
	x.endWrite()
	if !*second || len(x.round) > 0 || len(x.jobs) > 0 {
		t.Errorf("after the second write: acknowledged %v, %d further commits, %d jobs", *second, len(x.round), len(x.jobs))
	}
}

// On a disk that takes two writes, a record that arrives during one does not wait for its end. It is
// acknowledged only after both, in whichever order they end.
func TestASecondWriteBeginsBesideTheFirst(t *testing.T) {
	for _, reversed := range []bool{false, true} {
		x := newSubmitting(t)
		iosched.ForceOverlap(x.partition(1).Log().Dir().Disk(), true)
		first := x.append(10)
		x.endRound(&x.queue)
		second := x.append(10)
		x.endRound(&x.queue)
		third := x.append(10)
		if len(x.ends) != 2 || len(x.round) > 0 {
			t.Fatalf("%d writes are running, and %d are about to start", len(x.ends), len(x.round))
		}
		if reversed {
			slices.Reverse(x.ends)
		}
		end := x.ends[0]
		x.ends = x.ends[1:]
		end()
		if *first == reversed || *second {
			t.Fatalf("reversed %v: one write has acknowledged %v and %v", reversed, *first, *second)
		}
		x.endWrite()
		if !*first || !*second || *third {
			t.Fatalf("reversed %v: two writes have acknowledged %v, %v and %v", reversed, *first, *second, *third)
		}
		x.endRound(&x.queue)
		x.endWrite()
		if !*third || len(x.round) > 0 || len(x.jobs) > 0 {
			t.Errorf("after the third write: acknowledged %v, %d further commits, %d jobs", *third, len(x.round), len(x.jobs))
		}
	}
}

// The lateness of a disk counts from the oldest append that no finished flush covers.
func TestEachFlushHasItsOwnLateness(t *testing.T) {
	var s flushState
	s.request()
	s.begin(true)
	s.nextSince = 10
	s.request()
	s.begin(true)
	s.nextSince = 20
	afterFirst := s.uncoveredSince()
	s.end(true)
	if afterSecond := s.uncoveredSince(); afterFirst != 10 || afterSecond != 20 {
		t.Errorf("unflushed since %d after the first flush, and since %d after the second", afterFirst, afterSecond)
	}
}

// A worker takes over whatever the submitted write leaves undone.
func TestAWorkerFlushesWhatIsNotSubmitted(t *testing.T) {
	for name, leave := range map[string]func(x *submitting) (done *bool){
		"no round": func(x *submitting) *bool {
			x.closed = true
			return x.append(10)
		},
		"no queue": func(x *submitting) *bool {
			defer x.endRound(nil)
			return x.append(10)
		},
		"refused": func(x *submitting) *bool {
			x.queue.Refuse = func() bool { return true }
			defer x.endRound(&x.queue)
			return x.append(10)
		},
		"cut short": func(x *submitting) *bool {
			x.queue.Limit = func(blocks int) int { return blocks - 1 }
			done := x.append(2 * vfs.Block)
			x.endRound(&x.queue)
			x.endWrite()
			return done
		},
		"no round after the write": func(x *submitting) *bool {
			x.append(10)
			x.endRound(&x.queue)
			done := x.append(10)
			x.closed = true
			x.endWrite()
			return done
		},
	} {
		t.Run(name, func(t *testing.T) {
			x := newSubmitting(t)
			done := leave(x)
			if *done {
				t.Fatal("acknowledged before the flush")
			}
			x.work()
			if log := x.partition(1).Log(); !*done || log.FlushedTo() != log.LogEnd() {
				t.Errorf("acknowledged %v, flushed to %d of %d", *done, log.FlushedTo(), log.LogEnd())
			}
		})
	}
}

func TestAFailedSubmittedWriteRefusesItsRecords(t *testing.T) {
	x := newSubmitting(t)
	done := x.append(10)
	x.endRound(&x.queue)
	x.disks[1].SetHook(func(op, name string) error {
		if op == "dsync" && strings.Contains(name, "millrace-journal-") {
			return syscall.EIO
		}
		return nil
	})
	*done = true // the response sets it to false
	x.endWrite()
	if p := x.partition(1); *done || p.HighWatermark() != 1 || !p.Log().Failed() {
		t.Errorf("refused %v, high watermark %d, offline %v", !*done, p.HighWatermark(), p.Log().Failed())
	}
}
