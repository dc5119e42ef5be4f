package upkeep

import (
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/replica"
)

func TestALogIsStuckAfterAnHourWithItsCause(t *testing.T) {
	fail := func(err error) func(*Cleaner, *replica.Partition) {
		return func(c *Cleaner, p *replica.Partition) { c.finished(cleaning{p, err, 1 << 50}) }
	}
	for name, test := range map[string]struct {
		hinder func(*Cleaner, *replica.Partition)
		want   observe.CompactionCause
	}{
		"it waits for a thread": {func(*Cleaner, *replica.Partition) {}, observe.CompactionBusy},
		"it is being cleaned":   {func(c *Cleaner, p *replica.Partition) { c.busy[dirOf(p)] = true }, observe.CompactionBusy},
		"it is throttled":       {func(c *Cleaner, _ *replica.Partition) { c.throttle.take(1000, 1, time.Now()) }, observe.CompactionThrottled},
		"it is being moved":     {func(c *Cleaner, _ *replica.Partition) { c.o.Copying = func(*replica.Partition) bool { return true } }, observe.CompactionMoving},
		"the disk is full":      {fail(engine.ErrDiskFull), observe.CompactionNoRoom},
		"descriptors run out":   {fail(&engine.RefusalError{Err: syscall.EMFILE}), observe.CompactionRetrying},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, "")
			now := n.Now()
			n.Now = func() int64 { return now }
			c := newCleaner(n.CleanerOptions)
			c.survey()
			test.hinder(c, n.p)
			now += overdueAfter.Milliseconds() - 1
			c.survey()
			if s := c.Status(); s.Stuck != nil || s.DirtyBytes < 2*spaceCheckBytes || !s.ProgressAt.IsZero() {
				t.Errorf("before the hour: %+v", s)
			}
			now++
			s := c.Status()
			if len(s.Stuck) != 1 || s.Stuck[0].Cause != test.want || s.Stuck[0].Waited != time.Hour || s.StuckCount[test.want] != 1 {
				t.Errorf("after the hour: %+v, want the cause %s", s, test.want)
			}

			// The log is still due after this cleaning, as one whose keys do not fit into the memory is.
			c.finished(cleaning{p: n.p})
			c.survey()
			if s := c.Status(); s.Stuck != nil || s.ProgressAt.IsZero() {
				t.Errorf("after a cleaning: %+v", s)
			}
		})
	}
}

func TestALogThatWasGivenUpIsStuckAtOnce(t *testing.T) {
	n := newNode(t, "")
	c := newCleaner(n.CleanerOptions)
	c.finished(cleaning{p: n.p, err: errors.New("unreadable")})
	c.survey()
	want := observe.StuckLog{Topic: "t", Cause: observe.CompactionFailed, DirtyBytes: n.p.Log().Size(), Error: "unreadable"}
	if s := c.Status(); len(s.Stuck) != 1 || s.Stuck[0] != want {
		t.Errorf("%+v, want %+v", s, want)
	}
}

func TestALogThatIsNotDueIsNeverStuck(t *testing.T) {
	n := newNode(t, "log.cleaner.min.cleanable.ratio=1")
	now := n.Now()
	n.Now = func() int64 { return now }
	c := newCleaner(n.CleanerOptions)
	c.survey()
	now += 2 * overdueAfter.Milliseconds()
	c.survey()
	if s := c.Status(); s.Stuck != nil || s.DirtyBytes == 0 {
		t.Errorf("%+v", s)
	}
}
