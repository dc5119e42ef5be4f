package compare

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path"
	"slices"
	"syscall"

	"github.com/millrace/millrace/internal/testing/legacytest"
	"github.com/millrace/millrace/internal/testing/secondreader"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// Positions in an input of SegmentReads.
const (
	readsOpening = iota // Open, OpenSealed, Recover from the start, or from the middle
	readsDisk           // the bits below
	readsFailure        // the number of the file operation that fails; 0: none
	readsFile           // the file that is damaged: none, the offset index, the time index, the log
	readsField          // the damaged field of the file, as in DirectoryDamage
	readsChange         // the change, as in DirectoryDamage
	readsBatches        // each further byte describes a batch
)

// Bits of the byte readsDisk.
const (
	diskIsFull = 1 << iota
	diskIsCold // the page cache has no page of the files
	tailIsTorn // a crash has left a part of a batch
	changeIsNumber
)

const segmentBase = 7

// SegmentReads opens a segment in each way, on a disk that is full, cold or fails, and with a damaged
// file. Each read, scan and look-up by time must give the result of a search in the list of batches.
func SegmentReads(t T, input []byte) {
	if len(input) <= readsBatches || len(input) > readsBatches+16 {
		return
	}
	batches := segmentOf(t, input[readsBatches:])
	content, disk := slices.Concat(batches...), input[readsDisk]
	w := &world{t: t, files: memFiles{vfs.NewMem()}}
	name := func(suffix string) string { return path.Base(segment.Path("", segmentBase, suffix)) }
	o := segment.Options{FS: w.files.Mem, MaxBytes: 8 << 10, IndexInterval: 100}
	w.files.write(t, name(".log"), content)
	must(t, segment.Reindex(dataPath, segmentBase, int64(len(content)), o))
	if disk&tailIsTorn != 0 && input[readsOpening]%4 >= 2 {
		w.files.write(t, name(".log"), slices.Concat(content, batches[0][:len(batches[0])-2], make([]byte, disk>>4*8)))
	}
	damaged := []string{"", ".index", ".timeindex", ".log"}[input[readsFile]%4]
	if damaged != "" {
		w.damage(name(damaged), int(input[readsField]), input[readsChange], disk&changeIsNumber != 0)
	}
	if disk&diskIsFull != 0 {
		w.files.SetCapacity(1)
	}
	if disk&diskIsCold != 0 {
		o.FS = coldFS{o.FS}
	}
	trustsTimes := damaged == "" || (input[readsChange]%16 >= 11 && disk&changeIsNumber == 0)
	r := segmentReads{t: t, batches: batches, isExact: damaged != ".log", trustsTimes: trustsTimes}
	check := func() error {
		s, err := openSegment(input[readsOpening], batches, o)
		if err != nil {
			return err
		}
		defer s.Close(false)
		return r.compare(s)
	}
	if input[readsFailure] > 0 { // the failure must give an error or the right result, and leave no damage
		w.files.SetHook(failAt(int(input[readsFailure])-1, 1))
		_ = check()
		w.files.SetHook(nil)
	}
	if err := check(); r.isExact || (!errors.As(err, new(*segment.CorruptError)) && !errors.Is(err, os.ErrNotExist)) {
		must(t, err)
	}
}

// failAt returns a hook that lets count file operations fail, after the first ones have succeeded.
func failAt(first, count int) func(string, string) error {
	return func(string, string) error {
		if first--; first < 0 && first >= -count {
			return syscall.EIO
		}
		return nil
	}
}

// segmentOf returns a batch for each byte, which selects its format, codec, records, size and time.
func segmentOf(t T, shapes []byte) (batches []secondreader.Batch) {
	next := int64(segmentBase)
	for i, shape := range shapes {
		at, value := brokerNow+int64(i*4+int(shape%8)), bytes.Repeat([]byte{'v'}, int(shape/2))
		var w record.Builder
		o := record.BuildOptions{BaseOffset: next, Codec: record.Codec(shape / 8 % 2 * 2)}
		if shape%8 == 5 {
			o.LogAppendTime = at
		}
		w.Reset(o)
		for j := range int64(1 + shape%3) {
			w.Add(at-j%2*3+j, nil, value)
		}
		_, b, err := w.Build(nil)
		must(t, err)
		if shape%8 == 6 {
			b = legacytest.Append(nil, legacytest.Set{Magic: int8(shape / 8 % 2)}, legacytest.Record{Offset: next, Timestamp: at, Value: value})
		} else if shape%16 == 7 {
			b = record.AppendEmpty(nil, b)
		}
		batches = append(batches, secondreader.Batch(b))
		next = batches[i].End()
	}
	return batches
}

func openSegment(how byte, batches []secondreader.Batch, o segment.Options) (*segment.Segment, error) {
	ro := segment.RecoverOptions{MinEpoch: record.NoLeaderEpoch, CutWithoutCopy: true, Rewrite: how&4 != 0}
	switch how % 4 {
	case 0:
		return segment.Open(dataPath, segmentBase, o)
	case 1:
		return segment.OpenSealed(dataPath, segmentBase, batches[len(batches)-1].End(), o)
	case 3:
		ro.From = batches[len(batches)-1-int(how/8)%len(batches)].End()
		ro.Replay = ro.From
	}
	s, _, err := segment.Recover(dataPath, segmentBase, o, ro, nil)
	return s, err
}

// segmentReads compares the results of a segment with its batches.
type segmentReads struct {
	t       T
	batches []secondreader.Batch
	isExact bool // the log is intact; otherwise any result is right that does not panic or hang
	// trustsTimes is false if an index has a changed entry. Such entries may look valid, and only
	// look-ups by offset check them against the log.
	trustsTimes bool
}

func (r segmentReads) expect(what string, got, want any) {
	if r.isExact {
		mustEqual(r.t, what, got, want)
	}
}

// compare returns the first error of a read.
func (r segmentReads) compare(s *segment.Segment) error {
	end := r.batches[len(r.batches)-1].End()
	r.expect("the end of the segment", s.NextOffset(), end)
	for i, b := range r.batches {
		later := r.batches[min(i+2, len(r.batches)-1)]
		for j, bound := range []int64{b.End() - 1, b.End(), later.End() - 1, math.MaxInt64} {
			if err := r.compareSlice(s, i, bound, []int{1 << 20, len(b) - 1, len(b), len(b) + 70}[(i+j)%4], i%3 > 0); err != nil {
				return err
			}
		}
		if err := r.compareTime(s, brokerNow+int64(i*5), r.batches[i/3].End()-1); err != nil {
			return err
		}
	}
	var scanner segment.Scanner
	var scanned []byte
	scanner.Chunk = 100
	rest := r.batches[len(r.batches)/2:]
	err := scanner.Scan(s, rest[0].End()-1, func(b record.Batch, _ int64) error {
		if b.Magic() < 2 {
			b = record.Batch(scanner.Legacy())
		}
		scanned = append(scanned, b...)
		return nil
	})
	if err == nil {
		r.expect("the result of a scan", string(scanned), string(slices.Concat(rest...)))
	}
	return err
}

// withBlocking calls f as an event loop does, and again with blocking if it asks for that.
func withBlocking(f func(block bool) error) error {
	if err := f(false); !errors.Is(err, segment.ErrWait) && !errors.Is(err, segment.ErrCold) {
		return err
	}
	return f(true)
}

// compareSlice reads from the batch with the index first on.
func (r segmentReads) compareSlice(s *segment.Segment, first int, bound int64, maxBytes int, minOne bool) error {
	var want []byte
	var wantEnd int64
	if size := len(r.batches[first]); size <= maxBytes || minOne {
		maxBytes := max(maxBytes, size)
		for _, b := range r.batches[first:] {
			if b.End() <= bound && len(want) < maxBytes {
				want, wantEnd = append(want, b...), b.End()
			}
		}
		want = want[:min(len(want), maxBytes)]
	}
	offset := r.batches[first].Base()
	var slice vfs.Slice
	if err := withBlocking(func(block bool) (err error) { slice, err = s.Slice(offset, bound, maxBytes, minOne, block); return err }); err != nil {
		return err
	}
	defer slice.Release()
	what := fmt.Sprintf("the read of %d bytes from offset %d to %d", maxBytes, offset, bound)
	r.expect("the length of "+what, slice.Length, len(want))
	if slice.Length == 0 {
		return nil
	}
	got := make([]byte, slice.Length)
	if _, err := slice.ReadAt(got, 0); err != nil && err != io.EOF {
		return err
	}
	r.expect(what, string(got), string(want))
	if end, known := s.EndOf(slice); known && r.trustsTimes {
		r.expect("EndOf covers "+what, end >= wantEnd, true)
	}
	clear(got)
	if s.ReadRaw(got, slice.Position) == nil {
		r.expect("ReadRaw for "+what, string(got), string(want))
	}
	return nil
}

func (r segmentReads) compareTime(s *segment.Segment, timestamp, from int64) error {
	var got, want segment.Found
	for _, b := range slices.Backward(r.batches) {
		records, _ := b.Records()
		for _, record := range slices.Backward(records) {
			if record.Timestamp >= timestamp && record.Offset >= from {
				want = segment.Found{Offset: record.Offset, Timestamp: record.Timestamp, LeaderEpoch: b.LeaderEpoch()}
			}
		}
	}
	err := withBlocking(func(block bool) (err error) { got, _, err = s.OffsetForTime(timestamp, from, block); return err })
	if err == nil && r.trustsTimes {
		r.expect(fmt.Sprintf("the first record from time %d and offset %d on", timestamp, from), got, want)
	}
	return err
}

// coldFS is a file system whose mapped pages are never in the page cache.
type coldFS struct{ vfs.FS }

func (c coldFS) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	f, err := c.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return coldFile{f}, nil
}

type coldFile struct{ vfs.File }

func (c coldFile) Map(length int64, o vfs.MapOptions) (vfs.Mapping, error) {
	m, err := c.File.Map(length, o)
	if err != nil {
		return nil, err
	}
	return coldMapping{m}, nil
}

type coldMapping struct{ vfs.Mapping }

func (coldMapping) Resident(int, int) bool { return false }
