package vfs

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// aioTest is a queue with a file that it takes.
type aioTest struct {
	*AIO
	event    int
	file     File
	refusals []error
}

func newAIOTest(t *testing.T) *aioTest {
	x := new(aioTest)
	var err error
	if x.file, err = OS.OpenFile(filepath.Join(t.TempDir(), "f"), os.O_RDWR|os.O_CREATE|Direct|Dsync, 0o600); err != nil {
		t.Skipf("no direct writes: %v", err)
	}
	t.Cleanup(func() { _ = x.file.Close() })
	if x.event, err = unix.Eventfd(0, unix.EFD_CLOEXEC); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Close(x.event) })
	if x.AIO, err = NewAIO(x.event, func(_ string, err error) { x.refusals = append(x.refusals, err) }); err != nil {
		t.Skipf("no AIO: %v", err)
	}
	t.Cleanup(x.Close)
	return x
}

// await returns when all writes have ended.
func (x *aioTest) await() {
	for x.Running() {
		_, _ = unix.Read(x.event, make([]byte, 8))
		x.Reap()
	}
}

// The writes fill the queue, and go several times around the kernel's ring.
func TestAIOWritesEachBlockOnce(t *testing.T) {
	x := newAIOTest(t)
	want, ended := AlignedBuffer(5*aioDepth*Block), 0
	for i := range len(want) / Block {
		block := want[i*Block:][:Block]
		block[0], block[Block-1] = byte(i), byte(i>>8)
		w := &Write{File: x.file, Bytes: block, Offset: int64(i * Block), Then: func() { ended++ }}
		w.Ended = func(err error) {
			if err != nil {
				t.Errorf("block %d: %v", i, err)
			}
		}
		if i > 0 && i%aioDepth == 0 {
			if x.Submit(w) {
				t.Fatal("a full queue takes a write")
			}
			x.await()
		}
		if !x.Submit(w) {
			t.Fatalf("block %d is refused: %v", i, x.refusals)
		}
	}
	x.await()
	got := AlignedBuffer(len(want))
	if _, err := x.file.ReadAt(got, 0); err != nil || !bytes.Equal(got, want) || ended != len(want)/Block {
		t.Errorf("%d writes have ended; the file is equal: %v; %v", ended, bytes.Equal(got, want), err)
	}
}

func TestAIOTakesOnlyDirectAndDurableFiles(t *testing.T) {
	x := newAIOTest(t)
	for _, flag := range []int{0, Direct, Dsync} {
		f, err := OS.OpenFile(x.file.Name(), os.O_RDWR|flag, 0)
		if err != nil {
			t.Fatal(err)
		}
		if w := (&Write{File: f, Bytes: AlignedBuffer(Block)}); x.Takes(w) || x.Submit(w) {
			t.Errorf("a file with the flags %#x is taken", flag)
		}
		_ = f.Close()
	}
}

func TestAnErrorOfIOSubmitIsLeftToWriteAt(t *testing.T) {
	x := newAIOTest(t)
	w := &Write{File: x.file, Bytes: AlignedBuffer(Block), Offset: -Block}
	if x.Submit(w) || x.Running() || x.Takes(w) || len(x.refusals) != 1 {
		t.Errorf("running %v, takes more %v, refusals %v", x.Running(), x.Takes(w), x.refusals)
	}
}

func TestResultsOfAIO(t *testing.T) {
	f := &osFile{name: "f"}
	for result, want := range map[int64]error{
		2 * Block: nil, Block: ErrUnfinished, 0: ErrUnfinished, -int64(unix.EAGAIN): ErrUnfinished, -int64(unix.EIO): unix.EIO,
	} {
		if err := f.resultOf(result, 2*Block); !errors.Is(err, want) {
			t.Errorf("%d: got %v, want %v", result, err, want)
		}
	}
	var full *SyncError
	if err := f.resultOf(-int64(unix.EDQUOT), Block); !errors.As(err, &full) || !errors.Is(full.Err, ErrNoSpace) {
		t.Errorf("a used-up quota gives %v", err)
	}
}

func TestOnlyASynchronousFileSystemIsRefused(t *testing.T) {
	var preempted, sometimes, always kernelWrite
	for i := range 10 * mostWaited {
		preempted.noteSubmit(true, false)
		sometimes.noteSubmit(true, i%mostWaited != 0)
		always.noteSubmit(true, true)
	}
	if preempted.refused() || sometimes.refused() || !always.refused() {
		t.Errorf("refused: preempted %v, sometimes %v, always %v", preempted.refused(), sometimes.refused(), always.refused())
	}
}
