// Package kraft reads and writes the metadata files of Apache Kafka: the log __cluster_metadata-0,
// its snapshots, and the first snapshot of a formatted directory. It converts Kafka's records to
// those of package meta and back.
package kraft

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire/record"
)

// DirName is the name of the metadata log's directory in a log directory.
const DirName = meta.MetadataTopic + "-0"

// Metadata is the content of a directory's metadata log.
type Metadata struct {
	Image *meta.Image // topics, settings, features, producer ids; no brokers
	// Skipped counts other things that a user would miss, by name.
	Skipped map[string]int
}

// ErrNone is returned for a log directory without metadata. Of several log directories only one has
// it.
var ErrNone = errors.New("there is no metadata log")

// Read reads the newest snapshot in a log directory, and the log after it. If Kafka has not stopped
// cleanly, the log ends before the first batch that is not valid, as in Kafka's own recovery.
func Read(dir string) (*Metadata, error) {
	metadataDir := filepath.Join(dir, DirName)
	entries, err := os.ReadDir(metadataDir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, ErrNone
	}
	if err != nil {
		return nil, err
	}
	l := loader{m: Metadata{Image: meta.Empty(), Skipped: map[string]int{}}}
	var logs []int64
	snapshot := ""
	for _, e := range entries { // the names sort by offset
		var offset, epoch int64
		if n, err := fmt.Sscanf(e.Name(), "%020d-%010d.checkpoint", &offset, &epoch); n == 2 && err == nil && strings.HasSuffix(e.Name(), ".checkpoint") {
			snapshot, l.next = e.Name(), offset
		} else if n, err := fmt.Sscanf(e.Name(), "%020d.log", &offset); n == 1 && err == nil && strings.HasSuffix(e.Name(), ".log") {
			logs = append(logs, offset)
		}
	}
	if snapshot == "" && len(logs) == 0 {
		return nil, ErrNone
	}
	_, err = os.Stat(filepath.Join(dir, CleanName))
	clean := err == nil
	from := l.next
	if snapshot != "" {
		l.next = 0 // offsets in a snapshot count its records
		if err := l.load(filepath.Join(metadataDir, snapshot)); err != nil {
			return nil, err
		}
	}
	l.next = from
	for i, base := range logs {
		if i+1 < len(logs) && logs[i+1] <= from {
			continue
		}
		if base > l.next {
			return nil, fmt.Errorf("%s: the metadata from offset %d to %d is missing", metadataDir, l.next, base)
		}
		err := l.load(filepath.Join(metadataDir, fmt.Sprintf("%020d.log", base)))
		if errors.As(err, new(batchError)) && !clean && i == len(logs)-1 {
			err = l.apply()
		}
		if err != nil {
			return nil, err
		}
	}
	return l.end(), nil
}

// ReadBootstrap reads the records with which Kafka will create the metadata log at its first start.
// Each formatted log directory has them.
func ReadBootstrap(dir string) (*Metadata, error) {
	l := loader{m: Metadata{Image: meta.Empty(), Skipped: map[string]int{}}}
	err := l.load(filepath.Join(dir, BootstrapName))
	if errors.Is(err, os.ErrNotExist) {
		return nil, ErrNone
	}
	if err != nil {
		return nil, err
	}
	return l.end(), nil
}

// end returns the metadata. An unfinished transaction has no effect.
func (l *loader) end() *Metadata {
	if l.before != nil {
		return l.before
	}
	return &l.m
}

// loader applies records in order.
type loader struct {
	m       Metadata
	next    int64         // offset of the next record
	records []meta.Record // records that are not applied yet
	before  *Metadata     // state before the open transaction, if there is one
}

// maxBatch limits the size of a metadata batch. Kafka writes at most 8 MiB.
const maxBatch = 64 << 20

// batchError means that the bytes at a position are not a batch.
type batchError struct{ error }

// load applies the batches of a file from the next offset on.
func (l *loader) load(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	for at := int64(0); ; {
		b, err := readBatch(f, at)
		if err == io.EOF {
			err = l.apply()
			if err != nil {
				err = fmt.Errorf("%s: %w", path, err)
			}
			return err
		}
		if err != nil {
			return batchError{fmt.Errorf("%s, position %d: %w", path, at, err)}
		}
		if b.BaseOffset() >= l.next {
			if err := l.take(b); err != nil {
				return fmt.Errorf("%s, position %d: %w", path, at, err)
			}
		}
		at += int64(len(b))
	}
}

// readBatch reads the batch at a position.
func readBatch(f io.ReaderAt, at int64) (record.Batch, error) {
	head := make([]byte, record.HeaderSize)
	n, err := f.ReadAt(head, at)
	if n == 0 && err == io.EOF {
		return nil, io.EOF
	}
	if n < len(head) {
		return nil, cut(err)
	}
	size := record.Batch(head).Size()
	if size < record.HeaderSize || size > maxBatch {
		return nil, fmt.Errorf("a batch of %d bytes", size)
	}
	p := make([]byte, size)
	if n, err := f.ReadAt(p, at); n < len(p) {
		return nil, cut(err)
	}
	b, _, err := record.Next(p)
	if err == nil {
		err = b.CheckHeader()
	}
	return b, err
}

// cut explains an error about an incomplete batch.
func cut(err error) error {
	if err == io.EOF {
		return errors.New("the file ends inside a batch")
	}
	return err
}

// take collects the records of a batch. It skips control batches, which describe only the quorum.
func (l *loader) take(b record.Batch) error {
	l.next = b.NextOffset()
	if b.Control() {
		return nil
	}
	return b.Iterate(record.Limits{}, func(r record.Record) error {
		m, kind, err := decode(r.Value)
		if err != nil {
			return fmt.Errorf("offset %d: %w", r.Offset, err)
		}
		switch kind {
		case beginTransaction:
			err = l.apply()
			l.before = &Metadata{l.m.Image, maps.Clone(l.m.Skipped)}
		case endTransaction:
			l.before = nil
		case abortTransaction:
			l.records = l.records[:0]
			if l.before != nil {
				l.m, l.before = *l.before, nil
			}
		default:
			if m != nil {
				l.records = append(l.records, m)
			}
			if s, ok := skipped[kind]; ok {
				l.m.Skipped[s.name] += s.change
			} else if m == nil && !ofBrokers[kind] {
				l.m.Skipped[fmt.Sprintf("record of the unknown kind %d", kind)]++
			}
		}
		return err
	})
}

// apply applies the collected records. It sorts the partitions of a topic, because a snapshot has
// them in any order.
func (l *loader) apply() (err error) {
	for rest := l.records; len(rest) > 0; {
		n := 1
		if _, ok := rest[0].(meta.PartitionRecord); ok {
			for n < len(rest) {
				if _, ok := rest[n].(meta.PartitionRecord); !ok {
					break
				}
				n++
			}
			slices.SortStableFunc(rest[:n], func(a, b meta.Record) int {
				return cmp.Compare(a.(meta.PartitionRecord).Number, b.(meta.PartitionRecord).Number)
			})
		}
		rest = rest[n:]
	}
	if len(l.records) > 0 {
		l.m.Image, err = l.m.Image.Apply(l.records, l.m.Image.Index()+1)
	}
	l.records = l.records[:0]
	return err
}
