package journal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"os"
	"slices"

	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/wire"
)

// Contents is the part of a journal that a crash has left.
type Contents struct {
	Logs map[string]*Redo // by the name of the partition directory
	// Damaged means that a write is damaged, although a later one calls it durable.
	Damaged bool

	files   []string // names, in the order of their writes
	last    uint64   // sequence of the last write
	settled uint64   // a recovery needs the writes from here on
}

// Redo holds the places of the batches of one log.
type Redo struct {
	ID        wire.UUID
	Topic     string
	Partition int32
	Last      uint64 // sequence of the last write
	Spans     []Span
}

// Span is the place of an entry's batches.
type Span struct {
	File         string
	At           int64
	Size         int
	Base, Synced int64
	From, To     int64
}

// Run is what a file of the journal holds.
type Run struct {
	Name        string
	First, Last uint64 // sequences; 0: no write
	Behind      uint64 // see writeScanner.each
	Settled     uint64 // the largest value in its writes
	Entries     []FoundEntry
}

// FoundEntry is an entry without its batches, whose place is At.
type FoundEntry struct {
	Entry
	Sequence uint64
	At       int64
	Size     int
}

// ReadFile reads a file of the journal. A damaged entry ends it, as a damaged write does.
func (d Dir) ReadFile(name string) (x Run, err error) {
	x.Name = name
	f, err := d.FS.OpenFile(d.path(name), os.O_RDONLY, 0)
	if err != nil {
		return x, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return x, err
	}
	s := writeScanner{file: f, directory: d.ID, size: size}
	x.Last, x.Behind, err = s.each(func(w storedWrite) error {
		if x.First == 0 {
			x.First = w.sequence
		}
		x.Settled = max(x.Settled, w.settled)
		for rest := w.entries; len(rest) > 0; {
			e := FoundEntry{Sequence: w.sequence}
			var err error
			if rest, err = e.next(rest); err != nil {
				return err
			}
			e.At, e.Size = w.at+writeHeaderSize+int64(len(w.entries)-len(rest)-len(e.Batches)), len(e.Batches)
			e.Batches = nil
			x.Entries = append(x.Entries, e)
		}
		return nil
	})
	if errors.Is(err, errEntry) {
		x.Behind, err = math.MaxUint64, nil
	}
	return x, err
}

// firstHeader returns the sequence and the file size in the first header of a file, which is not
// verified. They are 0 if there is none.
func (d Dir) firstHeader(name string) (h header, err error) {
	f, err := d.FS.OpenFile(d.path(name), os.O_RDONLY, 0)
	if err != nil {
		return h, err
	}
	defer f.Close()
	b := make([]byte, writeHeaderSize)
	if _, err := f.ReadAt(b, 0); err != nil && err != io.EOF {
		return h, err
	}
	if binary.BigEndian.Uint32(b) == magic {
		h.fileSize = int64(binary.BigEndian.Uint32(b[12:]))
		h.sequence = binary.BigEndian.Uint64(b[16:])
	}
	return h, nil
}

// hasFirstWrite reports whether a file can be read and begins with a valid write.
func (d Dir) hasFirstWrite(name string) bool {
	f, err := d.FS.OpenFile(d.path(name), os.O_RDONLY, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	b := make([]byte, writeHeaderSize)
	_, _ = f.ReadAt(b, 0) // after an error, parseWrite gets too few bytes
	b = make([]byte, min(binary.BigEndian.Uint32(b[8:]), largestWrite))
	n, _ := f.ReadAt(b, 0)
	_, ok := parseWrite(b[:n], d.ID)
	return ok
}

// Read finds the entries that a recovery needs.
func (d Dir) Read(names []string) (r Contents, err error) {
	var last, settled uint64
	runs := make([]Run, 0, len(names))
	for _, name := range names {
		first, err := d.firstHeader(name)
		if err != nil {
			return r, err
		}
		runs = append(runs, Run{Name: name, First: first.sequence})
	}
	// The newest file comes first, because it tells which writes a recovery needs. Older files that
	// have only settled writes are skipped. A file whose first write is damaged is always read,
	// because it may be the newest one and only look old.
	slices.SortStableFunc(runs, func(a, b Run) int { return cmp.Compare(b.First, a.First) })
	newer := uint64(math.MaxUint64)
	for i := range runs {
		x := &runs[i]
		if newer <= settled && d.hasFirstWrite(x.Name) {
			x.First = 0
			continue
		}
		if *x, err = d.ReadFile(x.Name); err != nil {
			return r, err
		}
		last, settled = max(last, x.Last), max(settled, x.Settled)
		if x.First != 0 {
			newer = x.First
		}
	}
	// A file without a valid first write is removed first, because its other writes would look like
	// damage without the older files.
	slices.Reverse(runs)
	slices.SortStableFunc(runs, func(a, b Run) int { return cmp.Compare(a.First, b.First) })
	isLost := func(sequence uint64) bool {
		return sequence >= max(settled, 1) && !slices.ContainsFunc(runs, func(x Run) bool { return x.First <= sequence && sequence <= x.Last })
	}
	r.Logs = map[string]*Redo{}
	before := uint64(0)
	for i := range runs {
		x := &runs[i]
		r.files = append(r.files, x.Name)
		r.Damaged = r.Damaged || isLost(x.Behind)
		if x.First == 0 {
			continue
		}
		missing := before != 0 && x.First != before+1 && x.First/runStep == before/runStep
		r.Damaged = r.Damaged || (missing && x.First > settled)
		// A file is missing if this one continues a write that is needed and not found. That is no
		// damage once the markers are gone, because the files are then being removed, oldest first.
		r.Damaged = r.Damaged || (x.First%runStep != 0 && isLost(x.First-1) && d.hasMarker(x.Name))
		before = x.Last
		for j := range x.Entries {
			if e := &x.Entries[j]; e.Sequence >= settled {
				r.add(x.Name, e)
			}
		}
	}
	r.last, r.settled = last, settled
	return r, nil
}

// add notes an entry.
func (r *Contents) add(name string, e *FoundEntry) {
	dirName := logstate.DirName(e.Topic, e.Partition)
	x := r.Logs[dirName]
	if x != nil && (e.Kind == Void || x.ID != e.ID) {
		delete(r.Logs, dirName)
		x = nil
	}
	if e.Kind == Void {
		return
	}
	if x == nil {
		x = &Redo{ID: e.ID, Topic: e.Topic, Partition: e.Partition}
		r.Logs[dirName] = x
	}
	x.Last = e.Sequence
	x.Spans = append(x.Spans, Span{name, e.At, e.Size, e.Base, e.Synced, e.From, e.To})
}
