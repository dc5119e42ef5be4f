package direct

import (
	"bytes"
	"testing"

	"github.com/millrace/millrace/internal/vfs"
)

const mib = 1 << 20

// nowhere is a file that forgets what is written.
type nowhere struct{ vfs.File }

func (nowhere) WriteAt(p []byte, _ int64) (int, error) { return len(p), nil }

// intake appends batches of 1 MiB at a given rate, and writes each at once.
type intake struct {
	*File
	t   *testing.T
	now *int64 // ms
	lag int64  // MiB by which a reader follows
}

func newIntake(t *testing.T, pool *Pool, disk any, now *int64) intake {
	f := NewFile(nowhere{}, pool.Ring(disk), func() {}, inline)
	f.direct = nowhere{}
	return intake{f, t, now, 0}
}

func (x intake) run(seconds, mibPerSecond int64) {
	x.t.Helper()
	batch := make([]byte, mib)
	for range seconds {
		for range mibPerSecond {
			if err := x.Append(batch, x.to.Load()); err != nil {
				x.t.Fatal(err)
			}
			if err := x.WriteOut(); err != nil {
				x.t.Fatal(err)
			}
			x.NoteReader(max(x.to.Load()-x.lag*mib, 0))
			*x.now += 1000 / mibPerSecond
		}
		x.ring.pool.Trim()
	}
}

// buffered returns the MiB that readers find in the ring.
func (x intake) buffered() int64 { return (x.to.Load() - x.from.Load()) / mib }

func TestARingKeepsThreeSecondsOfItsIntakeForAReaderThatLags(t *testing.T) {
	var now int64
	pool := NewPool(112*mib, 1, func() int64 { return now })
	defer pool.Close()
	x := newIntake(t, pool, nil, &now)
	for _, step := range []struct {
		what                            string
		seconds, rate, lag, least, most int64 // MiB in the ring and of memory
	}{
		{"a light load", 40, 1, 1, 24, 32},
		{"a stream with a reader at its end", 6, 20, 1, 24, 32},
		{"a reader that lags beyond the limit", 4, 20, 150, 24, 32},
		{"a reader that lags", 4, 20, 50, 60, 80},
		{"the same stream later", 8, 20, 50, 60, 80},
		{"more than the limit allows", 3, 50, 100, 104, 112},
		{"a light load again", 20, 2, 1, 24, 40},
	} {
		x.lag = step.lag
		x.run(step.seconds, step.rate)
		if x.buffered() < step.least || pool.Memory() > step.most*mib {
			t.Errorf("%s: the ring has %d MiB in %d MiB of memory", step.what, x.buffered(), pool.Memory()/mib)
		}
	}
	now += idleAfter
	pool.Trim()
	if pool.Memory() != 0 {
		t.Errorf("an idle ring keeps %d bytes", pool.Memory())
	}
}

func TestAStalledDiskTakesNoBuffersFromAnother(t *testing.T) {
	var now int64
	pool := NewPool(32*mib, 2, func() int64 { return now })
	defer pool.Close()
	stalled := newIntake(t, pool, "a", &now)
	stalled.run(1, 40) // it has the whole limit until the other disk comes
	healthy := newIntake(t, pool, "b", &now)
	for stalled.Append(make([]byte, mib), stalled.to.Load()) == nil {
		if stalled.to.Load()-stalled.Written() > 16*mib {
			t.Fatal("the stalled disk takes more than its share")
		}
	}
	healthy.run(2, 20)
	if pool.Memory() > 32*mib {
		t.Errorf("the rings take %d MiB", pool.Memory()/mib)
	}
}

// Small held appends share blocks, and their chunks are reused as soon as they are written.
func TestHeldAppendsAreCompact(t *testing.T) {
	fs, ring := vfs.NewMem(), newRing(8*block, 1)
	a := newAppender(t, fs, "/f", ring)
	a.must(a.Stop())
	a.held = true
	for round := range 3 {
		for range 6 * (block / 100) {
			a.must(a.add(100))
		}
		if got := contents(t, fs, "/f"); len(bytes.TrimRight(got, "\x00")) != round*len(a.want)/(round+1) {
			t.Fatal("the file has appends before their WriteOut")
		}
		a.must(a.WriteOut())
	}
	if !bytes.HasPrefix(contents(t, fs, "/f"), a.want) || ring.pool.Written() != 0 || a.Bypassed() != 0 {
		t.Error("the file differs, or the appends have bypassed the page cache")
	}
}

// BenchmarkRingLock takes the lock of the ring as a batch does that is appended, copied to the journal
// and sent to one consumer. The batch is tiny, so the result is an upper limit of the time under the lock.
func BenchmarkRingLock(b *testing.B) {
	f := NewFile(nil, newRing(16*vfs.Block, 1), func() {}, inline)
	var batch [64]byte
	for at := int64(0); b.Loop(); at += int64(len(batch)) {
		if err := f.Append(batch[:], at); err != nil {
			b.Fatal(err)
		}
		end := at + int64(len(batch))
		for range 4 { // the journal, two headers, and the send
			f.Run(at, end)
			loan := f.Borrow(at, end)
			loan.Return()
		}
		f.written.Store(end)
	}
}
