package inspect

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// This file compares the files beside a log with the log. Each cursor gets the batches one by one
// while the verifier reads them.

// maxSmall is the size of the largest file that is read whole. It is enough for the transaction
// index of a segment that has only aborted transactions.
const maxSmall = 512 << 20

func readSmall(fsys vfs.FS, path string) ([]byte, error) { return vfs.ReadFile(fsys, path, maxSmall) }

// small reads the files that a partition has only once, and lists its snapshots.
func (v *verifier) small() {
	f := &v.out.Folder
	b, err := readSmall(v.fs, filepath.Join(f.Path, "partition.metadata"))
	if err == nil {
		_, err = engine.Dump(nil, "partition.metadata", b)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !v.skips(err) {
		v.reportSmall("partition.metadata", BadMetadata, err)
		v.mendMetadata()
	}
	if b, err = readSmall(v.fs, filepath.Join(f.Path, "leader-epoch-checkpoint")); err == nil {
		v.epochs, err = logstate.ParseEpochs(b)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !v.skips(err) {
		v.reportSmall("leader-epoch-checkpoint", BadCheckpoint, err)
		v.epochsBad = true
	}
	for _, base := range f.Txns {
		// The part that can be read.
		list, err := openTxns(v.fs, segment.Path(f.Path, base, ".txnindex"))
		v.endsMissing = v.endsMissing || err != nil
		next, _ := slices.BinarySearch(f.Bases, base+1)
		for _, a := range list {
			if a.LastOffset < base || (next < len(f.Bases) && a.LastOffset >= f.Bases[next]) { // the entry is damaged
				v.endsMissing = true
				continue
			}
			v.ends = append(v.ends, a)
		}
	}
	slices.SortStableFunc(v.ends, byLastOffset)
	v.abortSums, _ = readSmall(v.fs, filepath.Join(f.Path, engine.AbortSumsName)) // without it, no index is known to be complete
	v.allEnds, v.starts = slices.Clone(v.ends), slices.Clone(v.ends)
	slices.SortFunc(v.starts, func(a, b index.Aborted) int { return cmp.Compare(a.FirstOffset, b.FirstOffset) })
	for _, offset := range f.Snapshots {
		v.snapshots = append(v.snapshots, named{offset, fmt.Sprintf("%020d.snapshot", offset)})
	}
	for _, offset := range f.Sidecars {
		v.snapshots = append(v.snapshots, named{offset, fmt.Sprintf("%020d.producers", offset)})
	}
	slices.SortStableFunc(v.snapshots, func(a, b named) int { return cmp.Compare(a.offset, b.offset) })
}

// mendMetadata restores partition.metadata. The topic ID comes from the log directory, or from
// another partition of the topic.
func (v *verifier) mendMetadata() {
	f := &v.out.Folder
	if !f.ID.IsZero() {
		v.replace("partition.metadata", engine.AppendPartitionMetadata(nil, f.ID))
		return
	}
	others, _ := v.fs.ReadDir(filepath.Dir(f.Path)) // without other partitions the ID stays unknown
	for _, e := range others {
		if topic, _, ok := strings.CutLast(e.Name(), "-"); !ok || f.Topic == "" || topic != f.Topic {
			continue
		}
		if b, err := readSmall(v.fs, filepath.Join(filepath.Dir(f.Path), e.Name(), "partition.metadata")); err == nil {
			if _, err = engine.Dump(nil, "partition.metadata", b); err == nil {
				v.replace("partition.metadata", b)
				return
			}
		}
	}
	v.out.Damages[len(v.out.Damages)-1].Mendable = false
}

// lacksHistory reports whether some of the log could not be read. Files that depend on the whole
// history are then not compared.
func (v *verifier) lacksHistory() bool { return v.incomplete || v.compacted || v.replay.Lost() }

// checkSnapshots checks the producer snapshots whose offset is at most next, the offset of the next
// batch.
func (v *verifier) checkSnapshots(next int64) {
	for len(v.snapshots) > 0 && v.snapshots[0].offset <= next {
		s := v.snapshots[0]
		v.snapshots = v.snapshots[1:]
		b, err := readSmall(v.fs, filepath.Join(v.out.Folder.Path, s.name))
		if errors.Is(err, fs.ErrNotExist) || v.skips(err) {
			continue
		}
		if err == nil {
			err = v.replay.CheckSnapshot(s.name, b, s.offset != v.next || v.lacksHistory())
		}
		if err != nil {
			v.reportSmall(s.name, BadSnapshot, err)
			var content []byte // nil removes ours: a broker makes them again from Kafka's
			if s.offset == v.next && filepath.Ext(s.name) == ".snapshot" {
				content = v.replay.Snapshot()
			}
			v.replace(s.name, content)
		} else if v.incomplete {
			v.loadSnapshot(s, b)
		}
	}
}

// openCursors opens the indexes of a segment.
func (v *verifier) openCursors() error {
	v.offsets = &offsetCursor{}
	v.times = &timeCursor{largest: record.NoTimestamp}
	v.txns = &txnCursor{}
	for _, x := range []struct {
		suffix string
		use    func(b []byte)
	}{
		{".index", func(b []byte) { v.offsets.x = index.OffsetsIn(v.base, b) }},
		{".timeindex", func(b []byte) { v.times.x = index.TimesIn(v.base, b) }},
	} {
		path := segment.Path(v.out.Folder.Path, v.base, x.suffix)
		m, err := openMapped(v.fs, path)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, vfs.ErrNoTarget) {
			if len(v.b) > 0 {
				v.reindex = true
				v.report(Damage{File: path, Class: MissingIndex, Detail: "the file is missing", Mendable: true})
			}
			continue
		}
		if v.skips(err) {
			continue
		}
		if err != nil {
			return err
		}
		v.mapped = append(v.mapped, m)
		x.use(m.b)
	}
	if !slices.Contains(v.out.Folder.Txns, v.base) {
		return nil
	}
	path := segment.Path(v.out.Folder.Path, v.base, ".txnindex")
	list, err := openTxns(v.fs, path)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, vfs.ErrNoTarget):
		return err
	case v.skips(err):
		v.txns.skipped = true
	case err != nil:
		v.reportSmall(filepath.Base(path), BadTxnIndex, err)
		v.txns.failed = true
	}
	v.txns.list = list
	return nil
}

func (v *verifier) closeCursors() {
	for _, m := range v.mapped {
		m.close()
	}
	v.mapped = nil
}

// finishCursors reports the damage to the indexes of a segment.
func (v *verifier) finishCursors() {
	for _, x := range []struct {
		suffix string
		class  Class
		err    error
	}{{".index", BadIndex, v.offsets.end(v)}, {".timeindex", BadTimeIndex, v.times.end(v)}} {
		if x.err != nil {
			v.reindex = true
			v.reportSmall(filepath.Base(segment.Path("", v.base, x.suffix)), x.class, x.err)
		}
	}
	if err := v.txns.end(v); err != nil || v.txns.failed {
		name := filepath.Base(segment.Path("", v.base, ".txnindex"))
		if !v.txns.failed {
			v.reportSmall(name, BadTxnIndex, err)
		}
		v.out.txnIndexes[v.base] = v.txns.mended(v)
	}
}

// indexRestored adds the entry of a restored marker to the transaction index of a segment. The
// entry may come from the index of a segment that is lost.
func (v *verifier) indexRestored(base int64, a index.Aborted) {
	list, mended := v.out.txnIndexes[base]
	if !mended {
		if _, isRead := v.readTxnIndexes[base]; !isRead {
			// An unreadable index is mended in any case, and a missing one is empty.
			v.readTxnIndexes[base], _ = openTxns(v.fs, segment.Path(v.out.Folder.Path, base, ".txnindex"))
		}
		list = v.readTxnIndexes[base]
	}
	if at, found := slices.BinarySearchFunc(list, a, byLastOffset); !found {
		v.out.txnIndexes[base] = slices.Insert(list, at, a)
	} else if list[at].ProducerID != a.ProducerID {
		v.out.txnIndexes[base] = slices.Replace(list, at, at+1, a)
	}
}

// replaceTxnIndexes hands the mended transaction indexes to the repair.
func (v *verifier) replaceTxnIndexes() {
	for _, base := range v.out.Folder.Txns {
		if _, isMended := v.out.txnIndexes[base]; !isMended && len(v.correctedEnds)+len(v.recommitted) > 0 {
			v.out.txnIndexes[base], _ = openTxns(v.fs, segment.Path(v.out.Folder.Path, base, ".txnindex")) // an unreadable one is mended
		}
	}
	for _, base := range slices.Sorted(maps.Keys(v.out.txnIndexes)) {
		var list []index.Aborted
		for _, a := range v.out.txnIndexes[base] {
			if corrected, ok := v.correctedEnds[a.LastOffset]; ok {
				list = append(list, corrected...)
			} else {
				list = append(list, a)
			}
		}
		v.out.txnIndexes[base] = list
		var content []byte
		for i := range list {
			list[i] = v.withRestoredCommits(list[i])
			content = list[i].Append(content)
		}
		v.replace(filepath.Base(segment.Path("", base, ".txnindex")), content)
	}
}

func byLastOffset(a, b index.Aborted) int { return cmp.Compare(a.LastOffset, b.LastOffset) }

// offsetCursor compares an offset index with the batches. An entry has the position of a batch and
// the last offset of that batch, or of a later one: followers of older Kafka releases wrote one
// entry for several batches. For formats 0 and 1 it may be any offset in the batch.
type offsetCursor struct {
	x  index.Offsets
	at int // the next entry
	// open is the offset of the last entry while its batch has not come yet, or 0.
	open   int64
	failed error
}

func (c *offsetCursor) see(b record.Batch, position int) {
	if c.failed != nil {
		return
	}
	for ; c.at < c.x.Len(); c.at++ {
		offset, at := c.x.At(c.at)
		if at > int64(position) {
			break
		}
		if at < int64(position) || (offset < b.LastOffset() && (b.Magic() == 2 || offset < b.BaseOffset())) || c.open > 0 {
			c.failed = fmt.Errorf("entry %d: offset %d at position %d, the log has %d-%d at position %d",
				c.at, offset, at, b.BaseOffset(), b.LastOffset(), position)
			return
		}
		c.open = offset
	}
	if c.open > 0 && b.LastOffset() >= c.open {
		if b.LastOffset() > c.open && b.Magic() == 2 {
			c.failed = fmt.Errorf("entry %d: no batch ends with offset %d", c.at-1, c.open)
		}
		c.open = 0
	}
}

// skip passes the entries for bytes that are lost.
func (c *offsetCursor) skip(to int) {
	for c.open = 0; c.at < c.x.Len(); c.at++ {
		if _, at := c.x.At(c.at); at >= int64(to) {
			break
		}
	}
}

func (c *offsetCursor) end(v *verifier) error {
	if c.failed == nil && v.pending < 0 && c.open > 0 {
		return fmt.Errorf("entry %d: offset %d, the log ends at offset %d", c.at-1, c.open, v.next)
	}
	if c.failed == nil && c.at < c.x.Len() && v.pending < 0 {
		if v.isAhead(c.at, c.x.Len(), func(i int) int64 { offset, _ := c.x.At(i); return offset }) {
			return nil
		}
		offset, at := c.x.At(c.at)
		return fmt.Errorf("entry %d: offset %d at position %d, the log ends at position %d", c.at, offset, at, v.lastWhole)
	}
	return c.failed
}

// isAhead reports whether the entries of an index from from to to, exclusive, belong to batches
// that are not in the file of an open log yet. A broker indexes a batch before a direct write. If
// it is killed then, the next start removes these entries.
func (v *verifier) isAhead(from, to int, offsetAt func(entry int) int64) bool {
	if !v.last() || !v.recovers(v.next) {
		return false
	}
	for lowest := v.next; from < to; from++ {
		offset := offsetAt(from)
		if offset < lowest {
			return false
		}
		lowest = offset
	}
	return true
}

// timeCursor compares a time index with the batches. An entry has the largest timestamp up to an
// offset.
type timeCursor struct {
	x  index.Times
	at int
	// largest is the largest timestamp so far in batches with records. largestEmpty includes the
	// batches that compaction has emptied, because the entries of Kafka may count them.
	largest      int64
	largestEmpty int64
	last         int64 // the timestamp of the last entry
	// Some batches are lost, so the largest timestamp is unknown.
	blind  bool
	failed error
}

func (c *timeCursor) see(b record.Batch) {
	if b.Count() > 0 {
		c.largest = max(c.largest, b.MaxTimestamp())
	}
	c.largestEmpty = max(c.largestEmpty, b.MaxTimestamp())
	for ; c.at < c.x.Len() && c.failed == nil; c.at++ {
		timestamp, offset := c.x.At(c.at)
		if offset > b.LastOffset() {
			return
		}
		if (timestamp != c.largest && timestamp != c.largestEmpty && !c.blind) || (c.at > 0 && timestamp <= c.last) {
			c.failed = fmt.Errorf("entry %d: timestamp %d at offset %d, the largest up to there is %d", c.at, timestamp, offset, c.largest)
		}
		c.last = timestamp
	}
}

func (c *timeCursor) end(v *verifier) error {
	if c.failed == nil && c.at < c.x.Len() && v.pending < 0 {
		if v.isAhead(c.at, c.x.Len(), func(i int) int64 { _, offset := c.x.At(i); return offset }) {
			return nil
		}
		timestamp, offset := c.x.At(c.at)
		return fmt.Errorf("entry %d: timestamp %d at offset %d, the segment ends at offset %d", c.at, timestamp, offset, v.next)
	}
	return c.failed
}

// txnCursor compares a transaction index with the aborted transactions in the log.
type txnCursor struct {
	list    []index.Aborted
	at      int
	failed  bool // the damage was reported when the file was opened
	skipped bool // the file cannot be read
	wrong   error
}

// recovers reports whether the next start of a broker writes the index entries for this offset.
func (v *verifier) recovers(offset int64) bool {
	return v.out.Folder.Unclean && offset >= v.out.Folder.Durable
}

func (c *txnCursor) see(v *verifier, a index.Aborted) {
	if c.failed || c.skipped || c.wrong != nil || v.recovers(a.LastOffset) {
		return
	}
	if v.lacksHistory() {
		// The index may know more than the remaining batches, but not less.
		_, found := slices.BinarySearchFunc(c.list, a, byLastOffset)
		if !found {
			c.lacks(v, a)
		}
		return
	}
	for c.at < len(c.list) && c.list[c.at].LastOffset < a.LastOffset && c.list[c.at].FirstOffset < v.out.Folder.Bases[0] {
		c.at++ // the transaction began before the start of the log
	}
	if c.at == len(c.list) || c.list[c.at].LastOffset != a.LastOffset || c.list[c.at].ProducerID != a.ProducerID ||
		(c.list[c.at].FirstOffset != a.FirstOffset && c.list[c.at].FirstOffset >= v.out.Folder.Bases[0]) {
		c.lacks(v, a)
		return
	}
	c.at++
}

func (c *txnCursor) lacks(v *verifier, a index.Aborted) {
	v.endsMissing = true
	c.wrong = fmt.Errorf("the log has a transaction of producer %d that began at offset %d and was aborted at %d, but the index does not",
		a.ProducerID, a.FirstOffset, a.LastOffset)
}

func (c *txnCursor) end(v *verifier) error {
	if c.failed || c.wrong != nil || v.lacksHistory() {
		return c.wrong
	}
	for _, a := range c.list[min(c.at, len(c.list)):] {
		// The markers of later transactions were lost with the end of the log.
		if a.FirstOffset >= v.out.Folder.Bases[0] && a.LastOffset < v.next && !v.recovers(a.LastOffset) {
			return fmt.Errorf("the index has a transaction of producer %d that was aborted at offset %d, but the log does not", a.ProducerID, a.LastOffset)
		}
	}
	return nil
}

// mended returns the correct index. It has the aborted transactions in the segment, and those that
// began before the start of the log.
func (c *txnCursor) mended(v *verifier) []index.Aborted {
	list := slices.Clone(v.aborted)
	for _, a := range c.list {
		if a.FirstOffset < v.out.Folder.Bases[0] && a.LastOffset >= v.base && a.LastOffset < v.next &&
			!slices.ContainsFunc(v.aborted, func(b index.Aborted) bool { return b.LastOffset == a.LastOffset }) {
			list = append(list, a)
		}
	}
	slices.SortFunc(list, byLastOffset)
	return list
}
