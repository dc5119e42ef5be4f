package segment

import (
	"errors"
	"os"
	"testing"

	"github.com/millrace/millrace/internal/vfs"
)

// zeroFS records the writes to the log of a segment that do not use the segment's own file.
type zeroFS struct {
	vfs.FS
	from, to int64        // the range that was written and synced, without a gap
	opened   int          // number of times that the log was opened to write zeros
	sync     func() error // runs for each sync of that file; nil: no error
}

type zeroFile struct {
	vfs.File
	fs *zeroFS
	to int64
}

func (a *zeroFS) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	f, err := a.FS.OpenFile(name, flag, perm)
	if err != nil || flag != os.O_RDWR || !hasSuffix(name, logSuffix) {
		return f, err
	}
	a.opened++
	return &zeroFile{f, a, 0}, nil
}

func (f *zeroFile) WriteAt(p []byte, off int64) (int, error) {
	if f.fs.to != off {
		f.fs.from = off
	}
	f.to = off + int64(len(p))
	return f.File.WriteAt(p, off)
}

func (f *zeroFile) Sync() error {
	if f.fs.sync != nil {
		if err := f.fs.sync(); err != nil {
			return err
		}
	}
	f.fs.to = f.to
	return f.File.Sync()
}

// With small appends between syncs, the space ahead was filled with zeros and synced before it is
// needed. With large appends or without syncs, no zeros are written.
func TestSpaceIsWrittenAheadOfSmallSyncs(t *testing.T) {
	skipIfShort(t)
	for _, c := range []struct {
		name         string
		durable      bool
		size, synced int // bytes of a batch, and appends between two syncs
		ahead        bool
	}{{"small", true, 4000, 1, true}, {"several", true, 4000, 2, true}, {"bulky", true, 60_000, 1, false}, {"many", true, 4000, 100, false}, {"not synced", false, 4000, 1, false}} {
		t.Run(c.name, func(t *testing.T) {
			fs := &zeroFS{FS: vfs.NewMem()}
			s, err := Create("/", 0, Options{FS: fs, MaxBytes: 8 << 20, Durable: c.durable})
			if err != nil {
				t.Fatal(err)
			}
			var f filled
			for n := 1; f.size() < 3<<20; n++ {
				b := batch(f.next(0), 0, c.size, 1)
				mustAppend(t, s, b)
				f.add(b)
				if at := f.size(); at > 2*minStep && c.ahead && (at > fs.to || fs.to-at > zeroStep+zeroStep/2) {
					t.Fatalf("at %d bytes, it is written up to %d", at, fs.to)
				}
				if n%c.synced == 0 {
					if _, err := s.Flush(); err != nil {
						t.Fatal(err)
					}
				}
			}
			if !c.ahead && fs.to > 0 {
				t.Errorf("written ahead up to %d", fs.to)
			}
			if err := s.Close(true); err != nil {
				t.Fatal(err)
			}
			if got := readFile(t, fs, s.name()); string(got) != string(f.bytes()) {
				t.Errorf("%d bytes on disk, %d appended, or they differ", len(got), f.size())
			}
		})
	}
}

// appendSynced appends small batches, each with a sync, until the segment has requested the space
// behind the first step.
func appendSynced(t *testing.T, s *Segment) {
	t.Helper()
	for s.Size() < minStep*3/4 {
		mustAppend(t, s, batch(s.NextOffset(), 0, 1000, 1))
		if _, err := s.Flush(); err != nil {
			t.Fatal(err)
		}
	}
}

// No append and no sync waits while the space ahead is filled with zeros.
func TestNobodyWaitsForTheSpaceAhead(t *testing.T) {
	begun, end := make(chan struct{}), make(chan struct{})
	fs := &zeroFS{FS: vfs.OS}
	fs.sync = func() error {
		fs.sync = nil
		close(begun)
		<-end
		return nil
	}
	var jobs threads
	s, err := Create(t.TempDir(), 0, Options{FS: fs, MaxBytes: 8 << 20, Durable: true, Go: jobs.Go})
	if err != nil {
		t.Fatal(err)
	}
	appendSynced(t, s)
	<-begun
	mustAppend(t, s, batch(s.NextOffset(), 0, 1000, 1))
	if to, err := s.Flush(); err != nil || to != s.NextOffset() {
		t.Errorf("flushed to %d of %d: %v", to, s.NextOffset(), err)
	}
	close(end)
	if err := s.Close(true); err != nil {
		t.Error(err)
	}
	jobs.wg.Wait()
}

// On a slow disk the log may reach the zeros that are being written. The rest of the zeros is then
// left out.
func TestZerosGiveWayToAnAppendThatWaits(t *testing.T) {
	begun, end := make(chan struct{}), make(chan struct{})
	fs := &zeroFS{FS: vfs.NewMem()}
	var jobs threads
	s, err := Create("/", 0, Options{FS: fs, MaxBytes: 8 << 20, Durable: true, Go: jobs.Go})
	if err != nil {
		t.Fatal(err)
	}
	pieces, opened := 0, 0
	fs.sync = func() error {
		switch {
		case pieces > 0 && fs.opened == opened: // later space may get all of its zeros
			pieces++
		case pieces == 0 && s.Size() > 3<<20:
			pieces, opened = 1, fs.opened
			close(begun)
			<-end
		}
		return nil
	}
	add := func() error { return s.Append(batch(s.NextOffset(), 0, 4000, 1)) }
	for waiting := false; !waiting; {
		// The appender waits for each job. If it ran ahead, it would use up the space before any zeros
		// are written.
		ready := make(chan struct{})
		s.WhenReady(func() { close(ready) })
		select {
		case <-begun:
			waiting = true
		case <-ready:
			if _, err := s.Flush(); err != nil {
				t.Fatal(err)
			}
			if err := add(); err != nil && !errors.Is(err, ErrWait) {
				t.Fatal(err)
			}
		}
	}
	for err = add(); err == nil; err = add() {
	}
	if !errors.Is(err, ErrWait) {
		t.Fatal(err)
	}
	close(end)
	jobs.wg.Wait()
	if pieces != 1 {
		t.Errorf("%d pieces were written while an append waited", pieces)
	}
	if err := add(); err != nil {
		t.Error(err)
	}
	if err := s.Close(true); err != nil {
		t.Error(err)
	}
}

// The kernel may report a failed write of earlier batches only to the sync of the zeros.
func TestFailedSyncOfTheSpaceAheadPoisonsTheSegment(t *testing.T) {
	broken := errors.New("broken")
	s, err := Create(t.TempDir(), 0, Options{FS: &zeroFS{FS: vfs.OS, sync: func() error { return broken }}, MaxBytes: 8 << 20, Durable: true})
	if err != nil {
		t.Fatal(err)
	}
	for s.Size() < minStep*3/4 && err == nil {
		if err = s.Append(batch(s.NextOffset(), 0, 1000, 1)); err == nil {
			_, err = s.Flush()
		}
	}
	if !errors.Is(err, broken) || !errors.Is(s.Err(), broken) {
		t.Errorf("%v, %v", err, s.Err())
	}
	_ = s.Close(false)
}
