package model

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"path"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/testing/secondreader"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// repetitionsOfMutation limits the appends that the loops of a script make, unless it is a seed.
const repetitionsOfMutation = 48

// The producers 1 and 2 are transactional, too.
const (
	idempotent         = 3 // the ID of the producer without transactions
	thirdTransactional = 4
)

// flushMs is Config.FlushMs in the mode with a flush interval.
const flushMs = 3 * engine.TickMs

// do runs an operation on the partition p. FUZZING.md lists the letters.
func (w *world) do(p *partition, op, argument byte) error {
	between := func(from, to int64) int64 { return from + int64(argument)*(to-from+1)/256 }
	switch op {
	case 'a', 'i', 'T', 'U', '+':
		return w.produce(p, map[byte]int64{'T': 1, 'U': 2, 'i': idempotent, '+': thirdTransactional}[op], argument)
	case 'C', 'A': // bit 0 selects the producer, and bit 1 raises its epoch
		id := 1 + int64(argument&1)
		if argument&2 != 0 {
			p.raiseProducerEpoch(id)
		}
		return w.endTransaction(p, id, op == 'C')
	case '=':
		return w.endTransaction(p, thirdTransactional, argument&1 != 0)
	case '!':
		return w.probeRemovedFiles(p, argument)
	case 'V':
		return w.endBothTransactions(p, argument)
	case 'I': // more batches than the engine remembers of a producer
		return w.repeat(2+int(argument&7), func(int) error { return w.produce(p, idempotent, argument>>3&15) })
	case 'Q':
		return w.checkRefusals(p)
	case 'W':
		return w.damageAndRepair(p, between(p.log.LogStart(), p.end-1), argument)
	case 'O':
		return w.reopen(p)
	case 'y': // timestamps that rise and fall, and with bit 7 many keys
		defer func() { w.keySuffix = "" }()
		return w.repeat(2+int(argument&15), func(i int) error {
			w.now += 100
			w.keySuffix = "123456789"[:int(argument>>7)*i/2]
			return w.produce(p, 0, [5]byte{0, laterTimestamp, 4, olderTimestamp | 8, 12}[(i+int(argument>>4))%5]|byte(i%4))
		})
	case 'K':
		return w.holdSlice(p, between(p.log.LogStart(), p.end))
	case 'g':
		return w.append(p, w.build(p, 0, argument), 1+int64(argument%3), true)
	case '_':
		return w.appendLoss(p, argument)
	case '<':
		return w.appendOverlappingFiller(p, argument)
	case '^':
		return w.approachLimit(p, argument)
	case 'l': // a stream without a flush
		return w.repeat(1+int(argument)%160, func(int) error {
			defer w.runUrgentJobs()
			return w.produce(p, 0, 0)
		})
	case 'z':
		w.valueSize = 32 * int(argument)
	case 'e':
		p.leaderEpoch++
	case 'N': // more logs than the engine syncs in one job, or one by one at a stop
		if w.isSeed {
			w.addPartitions(min(int(argument), 70))
		} else {
			w.addPartitions(min(int(argument), 9)) // that is enough for small thresholds
		}
	case 'j': // bit 0: with the other logs; bit 1: without new marks in the table; bit 2: Log.Commit
		if argument&4 != 0 {
			return p.flushBy(p.log.Commit)
		}
		if argument&1 == 0 {
			return w.commit([]*partition{p}, argument&2 == 0)
		}
		return w.commit(slices.DeleteFunc(slices.Clone(w.partitions), func(p *partition) bool { return p.log == nil }), argument&2 == 0)
	case 'J':
		w.submit(p, argument)
	case 'b':
		return w.burst(p, argument)
	case 'B': // an append to each log, and one commit
		for _, p := range w.partitions {
			if err := w.produce(p, 0, argument); err != nil {
				return err
			}
		}
		return w.commit(w.partitions, true)
	case 's', 'f':
		return w.sync(p, op == 'f')
	case 'S':
		return w.flushDuringRoll(p, argument)
	case 'r':
		return p.log.Roll()
	case 'H':
		p.highWatermark = p.batchBase(between(p.highWatermark, p.end))
		p.log.NoteHighWatermark(p.highWatermark)
	case 't':
		return w.truncate(p, between(max(p.highWatermark, p.log.LogStart()), p.end-1))
	case 'Y': // after an unclean election
		if p.cleanedTo == 0 {
			return w.truncate(p, between(max(p.start, p.log.LogStart()), p.end-1))
		}
	case 'Z':
		return w.reset(p, between(0, min(2*p.end, 1<<50))) // repeated doubling would overflow
	case 'D':
		return w.recreate(p)
	case 'd':
		return w.deleteRecords(p, between(0, p.highWatermark))
	case 'R':
		return w.retain(p, argument)
	case 'c':
		p.inexactBelow = max(p.inexactBelow, p.highWatermark)
		return w.compact(p, argument)
	case 'm':
		return w.move(p, argument)
	case 'u':
		p.forgotten = math.MaxInt64 // appends may overlap
		p.log.Idle(w.uptime(), 0)
		p.forgotten = p.end
		if argument&1 != 0 { // this opens a log with fillers again
			return w.checkAcceptedLosses(p, p.log)
		}
	case 'w': // 0: all jobs; otherwise a few of high priority, or with bit 0 of low priority
		if argument == 0 {
			w.runJobs()
		}
		for range argument >> 1 % 4 {
			runOne([2]*[]func(){&w.jobs, &w.rest}[argument&1])
		}
	case 'x':
		return w.tick(100 * int64(argument))
	case 'X':
		return w.awaitFlushInterval(p)
	case 'M', 'P', 'L':
		p.configure(op, argument)
	}
	return nil
}

// repeat calls f several times. A mutation ends early when it has used up its repetitions.
func (w *world) repeat(times int, f func(i int) error) (err error) {
	for i := 0; i < times && err == nil; i++ {
		if w.repetitions++; !w.isSeed && w.repetitions > repetitionsOfMutation && i >= 3 {
			break
		}
		err = f(i)
	}
	return err
}

// configure changes the durability ('M'), the cleanup policy ('P') or the limits of time ('L').
func (p *partition) configure(op, argument byte) {
	switch c := &p.config; op {
	case 'M': // fsync, os, replicated, or replicated with a flush interval
		c.Durable = argument%4 == 0
		c.OS = argument%4 == 1
		c.FlushMs = [4]int64{3: flushMs}[argument%4]
	case 'P': // delete, compact, or both
		c.Compacted, c.KeepAll = argument%3 != 0, argument%3 == 1
	case 'L':
		c.MinCompactionLag = [4]int64{0, 1000, 3000, 9000}[argument&3]
		c.DeleteRetentionMs = [4]int64{2000, -1, 500, 9000}[argument>>2&3]
		c.RetentionMs = [4]int64{5000, -1, 500, 20_000}[argument>>4&3]
		c.MaxCompactionLag = [4]int64{2: c.MinCompactionLag + 1}[argument>>6]
	}
	p.log.SetConfig(p.config)
}

// One key is that of a commit marker, one is empty, and two differ only in their last byte.
var keys = [4]string{"\x00\x00\x00\x01", "", "a key that has more bytes than a hash: 1", "a key that has more bytes than a hash: 2"}

// Variants of a batch, in the three high bits of the argument of an append.
const (
	olderTimestamp = 32 * (iota + 2)
	withoutKey
	emptyValue
	withoutTimestamp
	withoutFlush // the append is acknowledged at once, as with acks=1
	laterTimestamp
)

// tombstone is the bit of that argument that makes the first record a tombstone. Bits 0 and 1
// select its key. Bits 2 and 3 select one, two or three records, or three compressed ones.
const tombstone = 16

func (w *world) build(p *partition, producer int64, argument byte) record.Batch {
	if producer == 0 || p.isExhausted[producer] {
		return w.buildFrom(p, 0, 0, argument)
	}
	sequence := p.nextSequence(producer)
	if sequence == 0 && p.lastData(producer, p.producerEpochs[producer]) != nil {
		w.reach("the sequence wraps between two batches")
	}
	return w.buildFrom(p, producer, sequence, argument)
}

// buildFrom returns a batch whose first record has a sequence.
func (w *world) buildFrom(p *partition, producer int64, sequence int32, argument byte) record.Batch {
	o := record.BuildOptions{
		Idempotent: producer > 0, ProducerID: producer, ProducerEpoch: p.producerEpochs[producer], Transactional: producer > 0 && producer != idempotent,
		BaseSequence: sequence,
	}
	count := 1 + argument>>2&3
	if count == 4 {
		count, o.Codec = 3, record.Snappy
	}
	var builder record.Builder
	builder.Reset(o)
	size := w.valueSize / int(count)
	if w.has(tinySegments) {
		size = min(size, 5)
	}
	for i := range count {
		w.serial++
		key, timestamp := []byte(keys[(argument+i)%4]+w.keySuffix), w.now
		value := fmt.Append(bytes.Repeat([]byte{'v'}, size), w.serial)
		var headers []record.Header
		switch variant := argument &^ 31; {
		case variant == withoutTimestamp:
			timestamp = -1
		case variant == emptyValue:
			value = []byte{}
		case i > 0:
			headers = []record.Header{{Key: "h", Value: []byte{i}}}
		case variant == olderTimestamp:
			timestamp -= 700
		case variant == laterTimestamp:
			timestamp += 700
		case variant == withoutKey:
			key = nil
		}
		if argument&tombstone != 0 && i == 0 {
			value = nil
		}
		builder.Add(timestamp, key, value, headers...)
	}
	_, b, err := builder.Build(nil)
	w.must(err)
	return b
}

// produce appends records. The producer 0 is none.
func (w *world) produce(p *partition, producer int64, argument byte) error {
	err := w.open(p)
	if err == nil && producer > 0 {
		err = w.retry(func() error { _, err := p.log.Producers(); return err }) // opens the log
	}
	if err != nil {
		return err
	}
	return w.append(p, w.build(p, producer, argument), 0, argument&^31 != withoutFlush)
}

func (w *world) append(p *partition, b record.Batch, gap int64, awaitsFlush bool) error {
	return w.retry(func() error { return w.tryAppend(p, b, gap, awaitsFlush) })
}

// tryAppend appends a batch, as a follower if it records a loss, or if a gap of that many offsets
// precedes it. A filler may have a negative gap, and the log then keeps only its new offsets.
func (w *world) tryAppend(p *partition, b record.Batch, gap int64, awaitsFlush bool) (err error) {
	before := p.end
	b.Stamp(before+gap, p.leaderEpoch)
	if gap < 0 {
		w.noteAppend(p, fillerFrom(b, before))
	} else {
		w.noteAppend(p, b)
	}
	if gap > 0 || b.MarksLoss() {
		w.hasGaps = w.hasGaps || gap > 0
		err = p.log.AppendFollower(b, w.uptime())
	} else {
		var a engine.Appended
		a, err = p.log.AppendChecked(b, p.leaderEpoch, w.uptime(), engine.Checks{AwaitsFlush: awaitsFlush})
		if err == nil && (a.Duplicate || a.BaseOffset != before || a.LastOffset != p.end-1) {
			w.failf("the append at offset %d of %v returns %+v", before, p, a)
		}
	}
	switch {
	case err == nil && (!awaitsFlush || !p.config.Durable || !w.has(directWrites)):
		if p.written < before {
			w.reach("an acknowledged append behind batches in the buffers")
		}
		p.written = p.end
	case errors.Is(err, engine.ErrWait) || errors.Is(err, engine.ErrDiskFull):
		p.batches, p.end = p.batches[:len(p.batches)-1], before
	case err != nil:
		w.plan.overlaps = 0 // the batch may have reached the disk, so no other one may take its offsets
		p.isChanging = true
	}
	return err
}

func (w *world) endTransaction(p *partition, producer int64, commits bool) error {
	_, b := record.AppendControl(nil, record.Marker{Commit: commits, ProducerID: producer, ProducerEpoch: p.producerEpochs[producer], Timestamp: w.now,
		CoordinatorEpoch: p.leaderEpoch})
	return w.append(p, b, 0, true)
}

// endBothTransactions appends markers of the first two producers with one write. Bits 0 and 1
// of the argument select the commits.
func (w *world) endBothTransactions(p *partition, argument byte) error {
	w.hasJointMarkers = true
	return w.retry(func() error {
		before, count := p.end, len(p.batches)
		var markers []engine.Marker
		for id := int64(1); id <= 2; id++ {
			m := record.Marker{Commit: int64(argument)&id != 0, ProducerID: id, ProducerEpoch: p.producerEpochs[id], Timestamp: w.now,
				CoordinatorEpoch: p.leaderEpoch}
			_, b := record.AppendControl(nil, m)
			b.Stamp(p.end, p.leaderEpoch)
			w.noteAppend(p, b)
			markers = append(markers, w.markerFor(m))
		}
		var refused [2]error
		_, _, err := p.log.AppendMarkers(markers, p.leaderEpoch, w.uptime(), refused[:])
		w.must(errors.Join(refused[:]...))
		if errors.Is(err, engine.ErrWait) || errors.Is(err, engine.ErrDiskFull) {
			p.batches, p.end = p.batches[:count], before
		} else if err != nil {
			p.isChanging = true
		}
		return err
	})
}

// noteAppend adds a batch to the model, before the engine gets it.
func (w *world) noteAppend(p *partition, b record.Batch) {
	b = slices.Clone(b)
	records, err := secondreader.Batch(b).Records()
	w.must(err)
	p.batches = append(p.batches, batch{bytes: b, records: records, appendedAt: w.now, size: len(b), horizon: record.NoHorizon})
	p.end = b.NextOffset()
	w.hasProducers = w.hasProducers || b.ProducerID() >= 0
}

// commit makes logs durable as the flusher of a broker does: with the journal, and else one by one.
func (w *world) commit(list []*partition, notesMarks bool) error {
	for _, d := range w.dirs {
		var own, bypassing []*partition
		var logs []*engine.Log
		var ends []int64
		for _, p := range list {
			switch {
			case p.log.Dir() != d || !p.config.Durable:
			case w.bypassesJournal(p):
				bypassing = append(bypassing, p)
			default:
				own = append(own, p)
				logs = append(logs, p.log)
				ends = append(ends, p.end)
			}
		}
		committed, writes := make([]bool, len(logs)), d.JournalStats().Groups
		if err := d.Commit(logs, committed); err != nil {
			return err
		}
		if d.JournalStats().Groups > writes+1 {
			w.reach("a commit with several journal writes")
		}
		for i, p := range own {
			if committed[i] {
				p.promise(ends[i])
			} else {
				bypassing = append(bypassing, p)
			}
		}
		for _, p := range bypassing {
			if err := w.sync(p, notesMarks); err != nil {
				return err
			}
		}
		if len(own)+len(bypassing) > 0 && d.JournalStats().Groups == 0 { // a tick creates the first file
			queued := len(w.rest)
			if err := d.Tick(w.uptime()); err != nil {
				return err
			}
			w.jobs, w.rest = append(w.jobs, w.rest[queued:]...), w.rest[:queued]
			w.runUrgentJobs()
		}
	}
	for _, p := range list {
		if !p.config.Durable {
			if err := w.sync(p, notesMarks); err != nil {
				return err
			}
		}
	}
	return nil
}

func (w *world) sync(p *partition, notesMarks bool) error {
	if err := p.flushBy(p.log.Sync); err != nil || !notesMarks {
		return err
	}
	return p.log.NoteSync()
}

// flushBy calls a func that makes all earlier records durable.
func (p *partition) flushBy(flush func() (flushedTo int64, err error)) error {
	end := p.end
	to, err := flush()
	if err == nil {
		p.promise(max(end, to))
	}
	return err
}

// burst appends and commits up to 32 times. With bit 5 of the argument the partitions take turns.
// Bit 6 delays the jobs that create journal files, and bit 7 those that free them.
func (w *world) burst(p *partition, argument byte) error {
	return w.repeat(1+int(argument&31), func(i int) error {
		if argument&32 != 0 {
			p = w.partitions[(w.current+i)%len(w.partitions)]
		}
		err := w.produce(p, 0, byte(i%4))
		if err == nil {
			err = w.commit([]*partition{p}, true)
		}
		if argument&64 == 0 {
			w.runUrgentJobs()
		}
		if argument&128 == 0 {
			runOne(&w.rest)
		}
		if err == nil {
			w.probeNewPromises()
		}
		return err
	})
}

func (w *world) tick(ms int64) error {
	w.now += ms
	for _, d := range w.dirs {
		if err := d.Tick(w.uptime()); err != nil {
			return err
		}
	}
	return nil
}

// awaitFlushInterval lets the flush interval pass. The earlier records are durable then.
func (w *world) awaitFlushInterval(p *partition) error {
	end := p.end
	err := w.repeat(flushMs/engine.TickMs, func(int) error {
		defer w.runJobs()
		return w.tick(engine.TickMs)
	})
	if err == nil && !w.plan.hasFailed && p.config.FlushMs > 0 && end > p.durable {
		w.reach("the flush interval passes")
		p.promise(end)
	}
	return err
}

// batchBase returns the base offset of the batch that contains an offset, or else the offset.
func (p *partition) batchBase(offset int64) int64 {
	for _, b := range p.batches {
		if b.bytes.BaseOffset() <= offset && offset < b.bytes.NextOffset() {
			return b.bytes.BaseOffset()
		}
	}
	return offset
}

func (w *world) truncate(p *partition, offset int64) error {
	if offset >= p.end {
		return nil
	}
	end, kept := p.batchBase(offset), int64(0)
	for _, b := range p.batches { // a crash may leave out a gap before the new end
		if b.bytes.NextOffset() <= end && !b.isGone {
			kept = b.bytes.NextOffset()
		}
	}
	if p.fillerAround(offset) >= 0 { // the offsets below stay filled
		end, kept = offset, offset
		p.splitAt = offset
	}
	durable, voids := min(p.durable, end), p.log.Dir().JournalStats().Voids
	p.mayLoseFrom(kept)
	if err := p.log.TruncateTo(offset); err != nil {
		return err
	}
	if p.log.Dir().JournalStats().Voids > voids {
		w.reach("a truncation of records in the journal")
	}
	written := p.written
	p.splitFiller()
	p.endAt(end)
	p.written = written // observe raises it, unless batches are still in the buffers
	p.promise(durable)
	latest, err1 := p.log.LatestEpoch()
	last, err2 := p.log.EpochAt(p.log.LogEnd() - 1)
	if err1 == nil && err2 == nil && latest != last {
		w.failf("%v keeps the leader epoch %d, which began with a truncated batch", p, latest)
	}
	return w.check(p, p.log)
}

// reset removes all records, as a follower does whose leader has none of them.
func (w *world) reset(p *partition, offset int64) error {
	p.mayLoseFrom(0)
	p.start, p.removedTo = math.MaxInt64, 0
	if err := p.log.ResetTo(offset); err != nil {
		return err
	}
	p.endAt(0)
	p.end = offset
	p.start = offset
	p.deleted = offset
	p.resetTo = offset
	p.highWatermark = offset
	p.promise(offset)
	return w.check(p, p.log)
}

// recreate deletes the partition, and creates one of another topic with the same name.
func (w *world) recreate(p *partition) error {
	p.mayLoseFrom(0)
	p.start, p.removedTo = math.MaxInt64, 0
	if p.move != nil {
		if err := p.move.Cancel(); err != nil {
			return err
		}
	}
	if err := p.log.Remove(); err != nil {
		return err
	}
	p.endAt(0)
	p.id[0]++
	p.log, p.move = nil, nil
	return w.open(p)
}

func (w *world) deleteRecords(p *partition, offset int64) error {
	p.start = max(p.start, offset)
	if err := p.log.DeleteBefore(offset); err != nil {
		return err
	}
	p.deleted = max(p.deleted, offset)
	return w.check(p, p.log)
}

// move begins to copy the log to the other directory, or ends that move. Bit 0 of the argument does
// both at once, and the other bits limit the first copy. During a move, the low bits may instead
// cancel it (2), copy some more (3), or switch before the copy has caught up (4).
func (w *world) move(p *partition, argument byte) (err error) {
	if len(w.dirs) < 2 || len(w.segmentBases(p)) == 0 {
		return nil
	}
	switch {
	case p.move != nil && argument&7 == 2:
		move := p.move
		p.move = nil
		return move.Cancel()
	case p.move != nil && argument&7 == 3:
		_, _, err = p.move.Copy(4 * int64(argument))
		return err
	case p.move == nil:
		if p.move, err = engine.BeginMove(p.log, w.dirs[1-slices.Index(w.dirs, p.log.Dir())]); err != nil {
			return err
		}
		if _, _, err = p.move.Copy(1 + 8*int64(argument)); err != nil || argument&1 == 0 {
			return err
		}
	}
	var gone *engine.Departure
	isEarly := argument&7 == 4
	age := w.ageOfFirstSegment(p)
	err = w.retry(func() (err error) {
		for caughtUp := isEarly; !caughtUp && err == nil; {
			_, caughtUp, err = p.move.Copy(1 << 20)
		}
		isEarly = false
		if err == nil {
			gone, _, err = p.move.Switch(func(handOver func() *engine.Log) { p.log = handOver() })
		}
		return err
	})
	if err != nil {
		return err
	}
	w.reach("a move to another directory")
	if moved := w.ageOfFirstSegment(p); !w.has(directWrites) && !w.plan.hasFailed && age >= 0 && moved != age {
		w.failf("the first segment of %v has the age %d after its move, want %d", p, moved, age)
	}
	p.move = nil
	p.revision++
	if err := gone.Discard(); err != nil {
		return err
	}
	return w.check(p, p.log)
}

// resumeMove continues the move of a log that the previous process has begun.
func (w *world) resumeMove(p *partition) (err error) {
	at := slices.IndexFunc(w.futures, func(f *engine.Future) bool { return f.Topic == p.topic && f.Partition == p.number })
	if at < 0 {
		return nil
	}
	future := w.futures[at]
	w.futures = slices.Delete(w.futures, at, at+1)
	if len(w.segmentBases(p)) == 0 {
		return future.Discard()
	}
	w.reach("a start resumes a move")
	p.move, err = future.Resume(p.log)
	return err
}

// reopen exchanges the partition directory for itself, so the engine forgets all that it knows
// about the files. A copy with missing offsets would need further marks.
func (w *world) reopen(p *partition) error {
	segments := len(w.segmentBases(p))
	if p.cleanedTo > 0 || w.hasGaps || p.move != nil || segments == 0 {
		return nil
	}
	// The disk in memory cannot map a second page of an index while a reader has its old mapping.
	if segments > 1 && p.config.SegmentIndexBytes > vfs.Block {
		return nil
	}
	w.releaseSlice(p)
	w.runJobs()
	p.deleted, p.isChanging = 0, true
	if err := p.log.ReplaceFolder(func(string) error { return nil }); err != nil {
		return err
	}
	p.endAt(p.end)
	p.log.NoteHighWatermark(p.highWatermark)
	p.promise(p.end)
	return w.check(p, p.log)
}

// ageOfFirstSegment returns the ms since the last write to that file, or -1 unless it is sealed.
// Retention uses this age for records without timestamps.
func (w *world) ageOfFirstSegment(p *partition) int64 {
	bases := w.segmentBases(p)
	if len(bases) < 2 {
		return -1
	}
	info, err := w.disk.Stat(segment.Path(path.Join(p.log.Dir().Path(), p.String()), bases[0], ".log"))
	w.must(err)
	if info.ModTime().IsZero() { // the file has no batch
		return -1
	}
	return w.now - info.ModTime().UnixMilli()
}
