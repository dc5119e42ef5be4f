package solo

import (
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/vfs"
)

func newThread(t *testing.T, anyLoad bool) *Thread {
	thread := New(Options{Begin: func() {}, End: func() {}, Log: slog.New(slog.DiscardHandler), AnyLoad: anyLoad})
	t.Cleanup(thread.Close)
	return thread
}

// visitor is a guest on an eventfd, whose goroutine stays again and again.
type visitor struct {
	*Guest
	fd    int
	ended atomic.Int64 // stays that have ended
}

// visit starts a visitor. work gets whether an event has come.
func visit(t *testing.T, thread *Thread, work func(event bool) (stay bool)) *visitor {
	fd := newEvent(t)
	v := &visitor{fd: fd}
	v.Guest = thread.NewGuest(fd, func() bool {
		_, err := unix.Read(fd, make([]byte, 8))
		return work(err == nil)
	})
	var stop atomic.Bool
	done := make(chan struct{})
	go func() {
		defer close(done)
		for !stop.Load() {
			if v.Stay() {
				v.ended.Add(1)
			} else {
				_, _ = unix.Poll(nil, 1) // the guest's own wait
			}
		}
	}()
	t.Cleanup(func() {
		stop.Store(true)
		thread.Close()
		<-done
		v.Close()
	})
	return v
}

func (v *visitor) signal() { _, _ = unix.Write(v.fd, []byte{1, 0, 0, 0, 0, 0, 0, 0}) }

func TestTheThreadServesEventsAndPokes(t *testing.T) {
	t.Parallel()
	var events, pokes atomic.Int64
	v := visit(t, newThread(t, true), func(event bool) bool {
		if event {
			events.Add(1)
		} else {
			pokes.Add(1)
		}
		return true
	})
	for i := range int64(20) {
		v.signal()
		wait.For(t, "the event", func() bool { return events.Load() == i+1 })
	}
	wait.For(t, "a poke", func() bool { return v.Poke() && pokes.Load() > 0 })
}

func TestAGuestWithoutEventsIsReleased(t *testing.T) {
	t.Parallel()
	v := visit(t, newThread(t, true), func(bool) bool { return true })
	wait.For(t, "the end of a stay", func() bool { return v.ended.Load() > 0 })
}

// The guest's own waits are frequent, so they open the thread. It then gets no events.
func TestAnIdleThreadEnds(t *testing.T) {
	thread := newThread(t, false)
	g := thread.NewGuest(newEvent(t), func() bool { return true })
	wait.For(t, "a stay", func() bool {
		for range mostWaits {
			if g.Stay() {
				return true
			}
		}
		return false
	})
	wait.For(t, "the end of the goroutine", func() bool {
		thread.mu.Lock()
		defer thread.mu.Unlock()
		return !thread.running
	})
	if g.Poke() || thread.Later(func(vfs.Queue) { t.Error("a closed thread runs a func") }) {
		t.Error("a closed thread takes work")
	}
}

func newEvent(t *testing.T) int {
	fd, err := unix.Eventfd(0, unix.EFD_NONBLOCK|unix.EFD_CLOEXEC)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Close(fd) })
	return fd
}

// newWrite returns a write to a real file, and the channel with its result.
func newWrite(t *testing.T) (*vfs.Write, chan error) {
	f, err := vfs.OS.OpenFile(filepath.Join(t.TempDir(), "f"), os.O_RDWR|os.O_CREATE|vfs.Direct|vfs.Dsync, 0o600)
	if err != nil {
		t.Skipf("no direct writes: %v", err)
	}
	t.Cleanup(func() { _ = f.Close() })
	ended := make(chan error, 1)
	return &vfs.Write{File: f, Bytes: vfs.AlignedBuffer(vfs.Block), Ended: func(err error) { ended <- err }, Then: func() {}}, ended
}

// submitThen submits a write on the thread, and calls then there.
func submitThen(t *testing.T, thread *Thread, w *vfs.Write, then func()) {
	wait.For(t, "a submitted write", func() bool {
		submitted := make(chan bool, 1)
		taken := thread.Later(func(q vfs.Queue) {
			ok := q != nil && q.Submit(w)
			submitted <- ok
			if ok {
				then()
			}
		})
		if taken && thread.writes == nil {
			t.Skip("this machine has no AIO")
		}
		return taken && <-submitted
	})
}

func TestCloseWaitsForWrites(t *testing.T) {
	t.Parallel()
	w, ended := newWrite(t)
	thread := newThread(t, true)
	visit(t, thread, func(bool) bool { return true })
	submitThen(t, thread, w, func() {})
	thread.Close()
	if len(ended) == 0 {
		t.Fatal("the write has not ended")
	}
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// A frozen file system blocks the thread. The work for other disks must continue.
func TestABlockedThreadKeepsNoOtherWork(t *testing.T) {
	t.Parallel()
	w, ended := newWrite(t)
	thread, thaw := newThread(t, true), make(chan struct{})
	v := visit(t, thread, func(bool) bool { return true })
	defer close(thaw)
	var ran atomic.Bool
	submitThen(t, thread, w, func() {
		if !thread.Later(func(q vfs.Queue) { ran.Store(q == nil) }) {
			ran.Store(true) // a pause of the machine has closed the thread already
		}
		<-thaw
	})
	wait.For(t, "the end of the write", func() bool { return len(ended) > 0 })
	wait.For(t, "the func that has waited, without a queue", ran.Load)
	wait.For(t, "the release of the guest", func() bool { return !v.Poke() })
}

func TestAGuestIsNotReleasedDuringItsWork(t *testing.T) {
	t.Parallel()
	thread := newThread(t, true)
	working, thaw := make(chan struct{}), make(chan struct{})
	v := visit(t, thread, func(event bool) bool {
		if event {
			close(working)
			<-thaw
		}
		return true
	})
	v.signal()
	<-working
	wait.For(t, "the watchdog", func() bool { return !thread.Later(func(vfs.Queue) {}) })
	if !v.Poke() {
		t.Error("the goroutine of the guest continues beside its work")
	}
	before := v.ended.Load()
	close(thaw)
	wait.For(t, "the release", func() bool { return v.ended.Load() > before })
}
