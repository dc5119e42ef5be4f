package inspect

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// fault produces one kind of damage.
type fault struct {
	class Class
	what  string

	// Either log or file is set. log changes the batches of a segment in the middle of the
	// partition, or of the last segment if last is true. Batch i has neighbours on both sides. file
	// changes the content of the last file with the suffix or name in name. If it returns nil, the
	// file is removed.
	log  func(r *rand.Rand, batches []record.Batch, i int) []record.Batch
	last bool
	name string
	file func(r *rand.Rand, b []byte) []byte

	// The change moves batches. The indexes are then made again, so that there is only one damage.
	moves bool
}

var faults = []fault{
	{class: TornTail, what: "half a batch at the end", last: true, log: func(_ *rand.Rand, list []record.Batch, _ int) []record.Batch {
		b := bytes.Clone(list[len(list)-1])
		record.Batch(b).Stamp(record.Batch(b).NextOffset(), record.Batch(b).LeaderEpoch())
		return append(list, b[:len(b)/2])
	}},
	{class: LostTail, what: "the last batch is missing, which was on disk", last: true, moves: true,
		log: func(_ *rand.Rand, list []record.Batch, _ int) []record.Batch {
			return list[:len(list)-1]
		}},
	{class: BitFlip, what: "one wrong bit", log: func(r *rand.Rand, list []record.Batch, i int) []record.Batch {
		list[i][coveredAt+r.IntN(len(list[i])-coveredAt)] ^= 1 << r.IntN(8)
		return list
	}},
	{class: Checksum, what: "other bytes in the middle of a batch", log: func(r *rand.Rand, list []record.Batch, i int) []record.Batch {
		for at := len(list[i]) / 2; at < len(list[i]); at++ {
			list[i][at] ^= byte(1 + r.IntN(255))
		}
		return list
	}},
	{class: Zeros, what: "batches that are all zeros", log: func(_ *rand.Rand, list []record.Batch, i int) []record.Batch {
		clear(list[i])
		clear(list[i+1])
		return list
	}},
	{class: BadHeader, what: "a wrong length in a batch's header", log: func(r *rand.Rand, list []record.Batch, i int) []record.Batch {
		list[i][lengthAt+r.IntN(4)] ^= 1 << r.IntN(8)
		return list
	}},
	{class: BadOffset, what: "a wrong base offset", log: func(r *rand.Rand, list []record.Batch, i int) []record.Batch {
		list[i][7-r.IntN(4)] ^= 1 << r.IntN(7)
		return list
	}},
	{class: BadEpoch, what: "a wrong leader epoch", log: func(r *rand.Rand, list []record.Batch, i int) []record.Batch {
		list[i][epochAt+r.IntN(3)] ^= 1 << r.IntN(7)
		return list
	}},
	{class: BadRecords, what: "records that cannot be read, under a checksum that fits", log: func(_ *rand.Rand, list []record.Batch, i int) []record.Batch {
		copy(list[i][record.HeaderSize:], "\xff\xff\xff\xff\xff\xff\xff\xff")
		binary.BigEndian.PutUint32(list[i][sumAt:], record.CRC32C(list[i][coveredAt:]))
		return list
	}},
	{class: DupOffset, what: "a batch that is there twice", moves: true, log: func(_ *rand.Rand, list []record.Batch, i int) []record.Batch {
		return append(list[:i+1:i+1], list[i:]...)
	}},
	{class: Hole, what: "a batch that is missing", moves: true, log: func(_ *rand.Rand, list []record.Batch, i int) []record.Batch {
		return append(list[:i:i], list[i+1:]...)
	}},
	{class: MissingSegment, what: "a segment that is missing", log: func(*rand.Rand, []record.Batch, int) []record.Batch { return nil }},

	{class: BadIndex, what: "an offset index with a wrong position", name: ".index", file: func(r *rand.Rand, b []byte) []byte {
		b[len(b)/index.OffsetEntrySize/2*index.OffsetEntrySize+7] ^= byte(1 + r.IntN(15))
		return b
	}},
	{class: BadTimeIndex, what: "a time index with a wrong timestamp", name: ".timeindex", file: func(r *rand.Rand, b []byte) []byte {
		b[len(b)/index.TimeEntrySize/2*index.TimeEntrySize+7] ^= byte(1 + r.IntN(255))
		return b
	}},
	{class: MissingIndex, what: "no offset index", name: ".index", file: func(*rand.Rand, []byte) []byte { return nil }},
	{class: BadTxnIndex, what: "a transaction index that names another producer", name: ".txnindex", file: func(_ *rand.Rand, b []byte) []byte {
		b[9]++
		return b
	}},
	{class: BadSnapshot, what: "a wrong byte in a producer snapshot", name: ".snapshot", file: func(r *rand.Rand, b []byte) []byte {
		b[6+r.IntN(len(b)-6)] ^= byte(1 + r.IntN(255))
		return b
	}},
	{class: BadCheckpoint, what: "leader epochs that begin elsewhere", name: "leader-epoch-checkpoint", file: func(*rand.Rand, []byte) []byte {
		return []byte("0\n2\n0 0\n2 5\n")
	}},
	{class: BadMetadata, what: "a partition.metadata that was cut off", name: "partition.metadata",
		file: func(_ *rand.Rand, b []byte) []byte { return b[:len(b)/2] }},
}

// Faults returns the classes that Synth can produce, with a description of each.
func Faults() (classes []Class, what []string) {
	for i := range faults {
		classes, what = append(classes, faults[i].class), append(what, faults[i].what)
	}
	return classes, what
}

// Spoil damages a partition of Millrace or Kafka in one way, at a place that r chooses. The
// partition must have several segments and the file that is to be damaged.
func Spoil(fs vfs.FS, dir string, class Class, r *rand.Rand) error {
	at := slices.IndexFunc(faults, func(f fault) bool { return f.class == class })
	if at < 0 {
		return fmt.Errorf("no such fault")
	}
	f := &faults[at]
	found, err := engine.Look(fs, dir, "")
	if err != nil {
		return err
	}
	bases := found[0].Bases
	if f.file != nil {
		return spoilFile(fs, dir, f, r)
	}
	base := bases[len(bases)/2]
	if f.last {
		base = bases[len(bases)-1]
	}
	path := segment.Path(dir, base, ".log")
	b, err := readSmall(fs, path)
	if err != nil {
		return err
	}
	var list []record.Batch
	for rest := b; len(rest) > 0; {
		var one record.Batch
		if one, rest, err = record.Next(rest); err != nil {
			return err
		}
		list = append(list, one)
	}
	// Markers are not damaged, because that would change the transactions. Batches beside a new
	// leader epoch are not damaged either.
	i := 1
	for !f.last && (i == 1 || list[i].Control() || list[i-1].LeaderEpoch() != list[i+1].LeaderEpoch()) {
		i = 2 + r.IntN(len(list)-4)
	}
	if list = f.log(r, list, i); list == nil {
		for _, suffix := range []string{".log", ".index", ".timeindex", ".txnindex"} {
			if err := fs.Remove(segment.Path(dir, base, suffix)); err != nil && !os.IsNotExist(err) {
				return err
			}
		}
		return nil
	}
	out := slices.Concat(list...)
	if err := write(fs, path, out); err != nil || !f.moves {
		return err
	}
	return segment.Reindex(dir, base, int64(len(out)), segment.Options{FS: fs, IndexInterval: 2048})
}

// spoilFile damages the last small file with the fault's name that is not empty.
func spoilFile(fs vfs.FS, dir string, f *fault, r *rand.Rand) error {
	entries, err := fs.ReadDir(dir)
	if err != nil {
		return err
	}
	for i := len(entries) - 1; i >= 0; i-- {
		path := filepath.Join(dir, entries[i].Name())
		if name := entries[i].Name(); name != f.name && filepath.Ext(name) != f.name {
			continue
		}
		b, err := readSmall(fs, path)
		if err != nil || len(b) < index.OffsetEntrySize {
			continue
		}
		if b = f.file(r, b); b == nil {
			return fs.Remove(path)
		}
		return write(fs, path, b)
	}
	return fmt.Errorf("the partition has no %s", f.name)
}

// write replaces a file.
func write(fs vfs.FS, path string, b []byte) error {
	f, err := fs.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(b, 0); err == nil {
		err = f.Sync()
	}
	return cmp.Or(err, f.Close())
}
