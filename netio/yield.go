package netio

import (
	"time"

	"golang.org/x/sys/unix"
)

// A loop with a backlog never sleeps, so other threads on its core, such as that of a flush, would wait
// for the kernel's next tick, up to 10 ms. The loop therefore yields the core between turns.
//
// Those threads soon sleep again. A process that is always busy takes a whole time slice at each yield
// instead, and newer kernels charge the loop for the rest of its own. The loop would keep a fraction of
// its share, so it pauses its yields while long ones take half as much time as its own work. Beside a
// busy process they take more than that work, and beside twenty consumers a sixth of it.

// Times are in ns.
const (
	longYield   = int64(time.Millisecond)
	mostCounted = int64(5 * time.Millisecond) // of one yield, because the machine may have paused
	mostLost    = int64(40 * time.Millisecond)
	yieldsPause = int64(500 * time.Millisecond)
)

// yields decides whether a loop yields its core. The zero value is ready.
type yields struct {
	lost   int64 // time in long yields, less half of the time between yields
	nextAt int64 // the end of the last yield, or of the pause
}

// note counts a yield. A pause leaves lost at its limit, so a few long yields begin the next one.
func (y *yields) note(began, ended int64) {
	y.lost = max(y.lost-(began-y.nextAt)/2, 0)
	y.nextAt = ended
	if took := ended - began; took >= longYield {
		y.lost += min(took, mostCounted)
	}
	if y.lost > mostLost {
		y.lost = mostLost
		y.nextAt += yieldsPause
	}
}

func (l *loop) yieldProcessor() {
	began := l.now()
	if began < l.yields.nextAt {
		return
	}
	l.workFor(nil)
	_, _, _ = unix.Syscall(unix.SYS_SCHED_YIELD, 0, 0, 0) // it cannot fail
	l.looked = 0
	l.yields.note(began, l.now())
}
