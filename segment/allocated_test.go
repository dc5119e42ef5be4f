package segment

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/vfs"
)

// spiedLogs counts the bytes that are read from log files, and calls a func in each allocation.
type spiedLogs struct {
	vfs.FS
	read       int
	allocating func(bytes int64)
}

type spiedLog struct {
	vfs.File
	fs *spiedLogs
}

func (s *spiedLogs) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	f, err := s.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.HasSuffix(name, logSuffix) {
		return f, err
	}
	return spiedLog{f, s}, nil
}

func (f spiedLog) ReadAt(p []byte, off int64) (int, error) {
	f.fs.read += len(p)
	return f.File.ReadAt(p, off)
}

func (f spiedLog) Allocate(off, n int64) error {
	if f.fs.allocating != nil {
		f.fs.allocating(n)
	}
	return f.File.Allocate(off, n)
}

// A write would block its event loop until the allocation has ended.
func TestNoWriteDuringALargeAllocation(t *testing.T) {
	fs, jobs := &spiedLogs{FS: vfs.OS}, new(manual)
	s, err := Create(t.TempDir(), 0, Options{FS: fs, Go: jobs.Go, MaxBytes: 64 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close(false)
	resumed := false
	fs.allocating = func(bytes int64) {
		if bytes <= quickStep {
			return
		}
		if err := s.Append(batch(s.NextOffset(), 0, 10, 1)); !errors.Is(err, ErrWait) {
			t.Errorf("append during the allocation of %d bytes: %v", bytes, err)
		}
		s.WhenReady(func() { resumed = true })
	}
	for s.Size() < 2<<20 {
		if err := s.Append(batch(s.NextOffset(), 0, 10_000, 1)); err != nil {
			t.Fatal(err)
		}
		jobs.run()
	}
	if !resumed {
		t.Error("the append was not resumed")
	}
}

// A recovery does not read the space that was allocated ahead, but finds a byte in it.
func TestRecoverySkipsUnwrittenSpace(t *testing.T) {
	skipIfShort(t)
	const size = 128 << 20
	b := batch(0, 0, 100, 1)
	for _, cut := range []int64{0, 100 << 20} {
		fs, dir := &spiedLogs{FS: vfs.OS}, t.TempDir()
		f, err := fs.OpenFile(Path(dir, 0, logSuffix), os.O_RDWR|os.O_CREATE, 0o644)
		if err != nil {
			t.Fatal(err)
		}
		if _, err = f.WriteAt(b, 0); err == nil && cut > 0 {
			_, err = f.WriteAt([]byte{1}, int64(len(b))+cut-1)
		}
		if err := errors.Join(err, f.Allocate(0, size), f.Close()); err != nil {
			t.Fatal(err)
		}
		s, got, err := Recover(dir, 0, Options{FS: fs, Go: new(manual).Go, MaxBytes: size}, RecoverOptions{}, nil)
		if err != nil || got.Position != int64(len(b)) || got.Cut != cut {
			t.Fatalf("want %d bytes cut: %+v, %v", cut, got, err)
		}
		if cut == 0 && fs.read > size/2 {
			t.Errorf("%d bytes were read", fs.read)
		}
		_ = s.Close(false)
	}
}
