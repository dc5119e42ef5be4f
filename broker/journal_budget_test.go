package broker

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/storage/writepath"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/vfs"
)

func TestADelayedDiskShrinksTheBudgetOfTheJournal(t *testing.T) {
	t.Parallel()
	var delay atomic.Int64
	fs := vfs.NewMem()
	fs.SetHook(func(op, name string) error {
		if op == "write" && strings.Contains(name, "/millrace-journal-") {
			time.Sleep(time.Duration(delay.Load())) // the time that the disk takes
		}
		return nil
	})
	n := tryStart(t, Options{DataDir: "/data", FS: fs})
	createTopic(t, n, "t", 1)
	c := dial(t, n)
	wait.For(t, "fast writes to the journal", func() bool {
		fill(c, "t", 0, "a")
		return n.View().Node().Journal.Groups > 3
	})
	delay.Store(int64(100 * time.Millisecond))
	wait.For(t, "the least budget", func() bool {
		for range 30 { // without pauses, so that the disk is the limit between two ticks
			fill(c, "t", 0, "a")
			if n.View().Node().Journal.Budget == writepath.LeastBudget {
				return true
			}
		}
		return false
	})
}
