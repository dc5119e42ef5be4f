package inspect

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire/record"
)

// Batches calls fn for each batch of a log file that has any of the offsets [from, to). It stops at
// the first bytes that are not a batch. It returns how many bytes follow there, without space
// allocated ahead of the tail. An entry is valid only during the call of fn.
func Batches(ctx context.Context, fs vfs.FS, path string, from, to int64, fn func(e *Entry) error) (rest int64, err error) {
	err = scanFile(fs, path, func(content []byte, at int) (int, error) {
		e, behind, err := next(content[at:])
		if err != nil {
			if !zeros(content[at:]) {
				rest = int64(len(content) - at)
			}
			return len(content), nil
		}
		if err = ctx.Err(); err == nil && e.Header.LastOffset() >= from && e.Header.BaseOffset() < to {
			e.Position = int64(at)
			err = fn(&e)
		}
		return len(content) - len(behind), err
	})
	return rest, err
}

// Content calls fn with the bytes of a file, which are valid only during the call.
func Content(fs vfs.FS, path string, fn func(b []byte) error) error {
	m, err := openMapped(fs, path)
	if err != nil {
		return err
	}
	defer m.close()
	return guarded(path, func() error { return fn(m.b) })
}

// Indexed calls fn for the entries of an offset index or a time index. value is a position or a
// timestamp.
func Indexed(fs vfs.FS, path string, fn func(offset, value int64) error) error {
	base, err := baseOf(path)
	if err != nil {
		return err
	}
	return Content(fs, path, func(content []byte) error {
		if filepath.Ext(path) == ".timeindex" {
			x := index.TimesIn(base, content)
			for i := range x.Len() {
				timestamp, offset := x.At(i)
				if err := fn(offset, timestamp); err != nil {
					return err
				}
			}
			return nil
		}
		x := index.OffsetsIn(base, content)
		for i := range x.Len() {
			if err := fn(x.At(i)); err != nil {
				return err
			}
		}
		return nil
	})
}

// Small returns the content of a file as text. The file belongs to a partition or a log directory
// and is neither a log nor an offset or time index.
func Small(fs vfs.FS, path string) ([]byte, error) {
	if filepath.Ext(path) == ".txnindex" {
		t, err := openTxns(fs, path)
		if err != nil {
			return nil, err
		}
		var out []byte
		for _, a := range t {
			out = fmt.Appendf(out, "producer %d, transaction from %d, aborted at %d, last stable offset %d\n",
				a.ProducerID, a.FirstOffset, a.LastOffset, a.LastStable)
		}
		return out, nil
	}
	b, err := readSmall(fs, path)
	if err != nil {
		return nil, err
	}
	return engine.Dump(nil, path, b)
}

func openTxns(fs vfs.FS, path string) ([]index.Aborted, error) {
	info, err := fs.Stat(path)
	if err != nil {
		return nil, err
	}
	if info.Size() > maxSmall {
		return nil, fmt.Errorf("%s: %w", path, vfs.ErrLarge)
	}
	t, err := index.OpenTxn(fs, path)
	return t.All(), err
}

// baseOf returns the offset in the name of a segment's file.
func baseOf(path string) (int64, error) {
	name, _, _ := strings.Cut(filepath.Base(path), ".")
	base, err := strconv.ParseInt(name, 10, 64)
	if err != nil || base < 0 {
		return 0, fmt.Errorf("%s: the file name must begin with the first offset of the segment", path)
	}
	return base, nil
}

// ErrInvalid means that a log file has bytes that are not a batch.
var ErrInvalid = errors.New("invalid bytes")

// InvalidError adds the position of the invalid bytes to an error with ErrInvalid.
type InvalidError struct {
	Position int64
	Err      error
}

func (e *InvalidError) Error() string { return e.Err.Error() }
func (e *InvalidError) Unwrap() error { return e.Err }

// Compat prints a file in the same lines as kafka-dump-log.sh of Apache Kafka 4.4 with
// --deep-iteration and --print-data-log. Where Kafka's tool ends with an exception, Compat
// continues or reports the rest of the file as invalid.
func Compat(ctx context.Context, w *bufio.Writer, fs vfs.FS, path string) error {
	fmt.Fprintf(w, "Dumping %s\n", path)
	switch filepath.Ext(path) {
	case ".log", ".checkpoint":
		return compatLog(ctx, w, fs, path)
	case ".index", ".timeindex":
		return compatIndex(w, fs, path)
	case ".txnindex":
		list, err := openTxns(fs, path)
		for _, a := range list {
			fmt.Fprintf(w, "version: 0 producerId: %d firstOffset: %d lastOffset: %d lastStableOffset: %d\n",
				a.ProducerID, a.FirstOffset, a.LastOffset, a.LastStable)
		}
		return err
	case ".snapshot":
		return compatSnapshot(w, fs, path)
	}
	return ErrUnknownFile
}

// ErrUnknownFile means that kafka-dump-log.sh skips such files.
var ErrUnknownFile = errors.New("unknown file")

func compatLog(ctx context.Context, w *bufio.Writer, fs vfs.FS, path string) error {
	var offset int64
	var epoch int32
	// A snapshot of the metadata.
	if n, _ := fmt.Sscanf(filepath.Base(path), "%020d-%010d.checkpoint", &offset, &epoch); n == 2 {
		fmt.Fprintf(w, "Snapshot end offset: %d, epoch: %d\n", offset, epoch)
	} else {
		base, err := baseOf(path)
		if err != nil {
			return err
		}
		fmt.Fprintf(w, "Log starting offset: %d\n", base)
	}
	var end int64
	rest, err := Batches(ctx, fs, path, -1<<63, 1<<63-1, func(e *Entry) error {
		end = e.Position + int64(e.Header.Size())
		var err error
		if e.Old != nil {
			err = compatOld(w, e)
		} else {
			compatBatch(w, e)
			err = e.Records(func(r record.Record) error {
				compatRecord(w, e.Header, &r)
				return nil
			})
		}
		if e := new(record.CheckError); errors.As(err, &e) {
			fmt.Fprintf(w, "| unreadable: %v\n", err)
			return nil
		}
		return err
	})
	if err == nil && rest > 0 {
		fmt.Fprintf(w, "Found %d invalid bytes at the end of %s\n", rest, filepath.Base(path))
		return &InvalidError{end, fmt.Errorf("%s: %d %w at its end", path, rest, ErrInvalid)}
	}
	return err
}

// optional prints a number that may be missing as Java does.
func optional(n int64) string {
	if n < 0 {
		return "OptionalLong.empty"
	}
	return fmt.Sprintf("OptionalLong[%d]", n)
}

func timestampType(b record.Batch) string {
	if b.LogAppendTime() {
		return "LogAppendTime"
	}
	return "CreateTime"
}

func compatBatch(w *bufio.Writer, e *Entry) {
	b := e.Header
	fmt.Fprintf(w, "baseOffset: %d lastOffset: %d count: %d baseSequence: %d lastSequence: %d producerId: %d producerEpoch: %d partitionLeaderEpoch: %d "+
		"isTransactional: %v isControl: %v deleteHorizonMs: %s position: %d %s: %d size: %d magic: %d compresscodec: %s crc: %d isvalid: %v\n",
		b.BaseOffset(), b.LastOffset(), b.Count(), b.BaseSequence(), b.LastSequence(), b.ProducerID(), b.ProducerEpoch(), b.LeaderEpoch(),
		b.Transactional(), b.Control(), optional(b.DeleteHorizonMs()), e.Position, timestampType(b),
		b.MaxTimestamp(), len(b), b.Magic(), b.Codec(), b.CRC(), e.Sound())
}

// compatOld prints an entry of format 0 or 1 and its records.
func compatOld(w *bufio.Writer, e *Entry) error {
	timestamp := "NoTimestampType"
	if e.Old.Magic() == 1 {
		timestamp = timestampType(e.Header)
	}
	fmt.Fprintf(w, "offset: %d position: %d %s: %d size: %d magic: %d compresscodec: %s crc: %d isvalid: %v\n",
		e.Old.LastOffset(), e.Position, timestamp, e.Old.MaxTimestamp(), len(e.Old), e.Old.Magic(), e.Old.Codec(), e.Old.CRC(), e.Sound())
	type sum struct {
		stored uint32
		sound  bool
	}
	sums := []sum{{e.Old.CRC(), e.Sound()}}
	if e.Old.Codec() != record.None {
		sums = sums[:0]
		if err := e.Old.Inner(dumpLimits, func(b record.LegacyBatch) error {
			sums = append(sums, sum{b.CRC(), b.CheckSum() == nil})
			return nil
		}); err != nil {
			return err
		}
	}
	return e.Records(func(r record.Record) error {
		fmt.Fprintf(w, "| offset: %d %s: %d keySize: %d valueSize: %d isValid: %v crc: %d",
			r.Offset, timestamp, r.Timestamp, lengthOf(r.Key), lengthOf(r.Value), sums[0].sound, sums[0].stored)
		compatContent(w, &r)
		sums = sums[1:]
		return w.WriteByte('\n')
	})
}

func lengthOf(p []byte) int {
	if p == nil {
		return -1
	}
	return len(p)
}

func compatContent(w *bufio.Writer, r *record.Record) {
	if r.Key != nil {
		w.WriteString(" key: ")
		w.Write(javaText(r.Key))
	}
	if r.Value != nil {
		w.WriteString(" payload: ")
		w.Write(javaText(r.Value))
	}
}

func compatRecord(w *bufio.Writer, b record.Batch, r *record.Record) {
	sequence := b.BaseSequence()
	if sequence >= 0 {
		sequence = record.AddSequence(sequence, int32(r.Offset-b.BaseOffset()))
	}
	fmt.Fprintf(w, "| offset: %d %s: %d keySize: %d valueSize: %d sequence: %d headerKeys: [",
		r.Offset, timestampType(b), r.Timestamp, lengthOf(r.Key), lengthOf(r.Value), sequence)
	for i, h := range r.Headers {
		if i > 0 {
			w.WriteByte(',')
		}
		w.Write(javaText([]byte(h.Key)))
	}
	w.WriteByte(']')
	if b.Control() {
		compatControl(w, r)
	} else {
		compatContent(w, r)
	}
	w.WriteByte('\n')
}

// compatIndex prints the entries up to the first empty one, as Kafka's tool does. The first entry
// of the file may be empty.
func compatIndex(w *bufio.Writer, fs vfs.FS, path string) error {
	base, err := baseOf(path)
	if err != nil {
		return err
	}
	return Content(fs, path, func(content []byte) error {
		if filepath.Ext(path) == ".timeindex" {
			x := index.Times{Base: base, Entries: content}
			for i := range x.Len() {
				timestamp, offset := x.At(i)
				if offset == base && i > 0 {
					break
				}
				fmt.Fprintf(w, "timestamp: %d offset: %d\n", timestamp, offset)
			}
			return nil
		}
		x := index.Offsets{Base: base, Entries: content}
		if x.Len() == 0 {
			fmt.Fprintf(w, "%s is empty.\n", path)
		}
		for i := range x.Len() {
			offset, position := x.At(i)
			if offset == base && i > 0 {
				break
			}
			fmt.Fprintf(w, "offset: %d position: %d\n", offset, position)
		}
		return nil
	})
}

func compatSnapshot(w *bufio.Writer, fs vfs.FS, path string) error {
	b, err := readSmall(fs, path)
	if err != nil {
		return err
	}
	list, err := engine.ParseSnapshot(b)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	for _, p := range list {
		fmt.Fprintf(w, "producerId: %d producerEpoch: %d coordinatorEpoch: %d currentTxnFirstOffset: %s lastTimestamp: %d",
			p.ID, p.Epoch, p.CoordinatorEpoch, optional(p.TxnFirst), p.LastTimestamp)
		if p.Last {
			fmt.Fprintf(w, " firstSequence: %d lastSequence: %d lastOffset: %d offsetDelta: %d timestamp: %d",
				p.FirstSequence, p.LastSequence, p.LastOffset, p.OffsetDelta, p.Timestamp)
		}
		w.WriteByte('\n')
	}
	return nil
}
