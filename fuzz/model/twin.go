package model

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/internal/testing/secondreader"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// twinOperations are the letters of DamageTwin, which FUZZING.md explains.
const twinOperations = "aFyiTUCAerrtdRcxukpqDLOMVSWh"

// twinLetters has also the operations that only their own letters select.
const twinLetters = twinOperations + "P"

// alone are the options with which the damaged log has no other replica. DamageTwin shares fsync,
// compacted, tinySegments, shortTimes and denseIndex with the other targets.
const alone = twoDirectories | probesAlways

// DamageTwin applies a script to two replicas of a partition, and damages the files of one. Damage
// and repair are separate operations, so reads, crashes, truncation, compaction and retention all
// meet the damage. Each answer of the damaged log must be that of its twin or an error. After a
// repair, and if only caches were damaged, it must not be an error.
func DamageTwin(t T, script []byte) { runTwins(t, Expand("DamageTwin", script), nil) }

// twins is the state of DamageTwin.
type twins struct {
	*history
	subject, twin *node
	now           int64
	// appended has all batches that no truncation has removed. The replicas compact at different
	// times, so it decides which records either of them may lack.
	appended      partition
	faults        faults
	versions      map[string][][]byte // earlier contents of the subject's files, by path
	crashAt       int                 // the next repair loses power after this many changes; 0: never
	compactedAway map[int64]bool      // the offsets that both replicas have removed
	abortedByLoss []engine.AbortedTxn // the transactions that the running acceptance aborts
	leftOpen      []int64             // the first offsets of the transactions that an offline repair has left open
	kept          []batchcheck.Range  // the truncated offsets of which the subject has copies
	settledTo     int64               // the end of the log when its files last had all batches
	acceptedTo    int64               // the end of the log at the last acceptance of a loss
	adoptedTo     int64               // the end of the log when the model last gave up its lost batches
	sequences     map[int64]int32     // the next sequences of the producers when the model lost batches
	// hasDamagedState means that a producer file or a transaction index was damaged. The engine
	// replaces such a file only when it needs it.
	hasDamagedState bool
}

// node is a process of the engine with one log.
type node struct {
	disk    *vfs.Mem
	config  engine.Config
	boot    int
	dir     *engine.Dir
	log     *engine.Log
	jobs    []func()
	changed func() // runs after each change of the disk; may be nil
	lastLog string // the path of the last log file, if only writes have happened since touch looked it up
}

const (
	twinDirectory = "/data"
	twinPartition = twinDirectory + "/t-0"
)

func runTwins(t T, script []byte, reached map[string]int) {
	options, list := parse(script, twinLetters, twinOperations)
	if len(list) == 0 {
		return
	}
	w := &twins{history: &history{t: t, options: options, random: rand.New(rand.NewPCG(1, 1)), reached: reached},
		now: firstStart, versions: map[string][][]byte{}, compactedAway: map[int64]bool{}, sequences: map[int64]int32{}}
	c := engine.Config{SegmentBytes: 2000, SegmentIndexBytes: 1200, IndexInterval: 150, FileDeleteDelayMs: -1, Durable: w.has(fsync),
		Compacted: w.has(compacted), KeepAll: w.has(compacted), RetentionMs: 5000, DeleteRetentionMs: 500, MinCleanableRatio: -1}
	if w.has(tinySegments) {
		c.SegmentBytes = 400
	}
	if w.has(shortTimes) {
		c.RetentionMs, c.DeleteRetentionMs = 200, -1
	}
	if w.has(denseIndex) {
		c.IndexInterval = 1
	}
	w.twin = &node{disk: vfs.NewMem(), config: c}
	c.Alone = options&alone == alone
	w.subject = &node{disk: vfs.NewMem(), config: c}
	w.start(w.twin)
	w.start(w.subject)
	for i, in := range append(list, instruction{'V', 0}, instruction{'W', 0}, instruction{'k', 0}, instruction{'V', 1}) {
		w.operation = fmt.Sprintf("%c%d (operation %d)", in.op, in.argument, i+1)
		w.do(in.op, in.argument)
		w.checkStateFiles()
	}
}

func (w *twins) failf(format string, args ...any) {
	w.t.Helper()
	w.t.Fatalf("at %s: %s; the damage so far: %q", w.operation, fmt.Sprintf(format, args...), w.faults.story)
}

func (w *twins) must(err error) {
	if err != nil {
		w.t.Helper()
		w.failf("%v", err)
	}
}

// succeeds reports whether a call on the subject has returned no error. It accepts only errors that
// report damage, and only while records are damaged.
func (w *twins) succeeds(err error) bool {
	if err != nil && (!w.faults.allowErrors() || !errors.As(err, new(*segment.CorruptError))) {
		w.t.Helper()
		w.failf("the log returns %v", err)
	}
	return err == nil
}

func (w *twins) do(op, argument byte) {
	p, subject := &w.appended, w.subject
	offset := p.batchBase(p.start + int64(argument)*(p.end-p.start)/256)
	switch op {
	case 'a', 'i', 'T', 'U':
		w.produce(map[byte]int64{'T': 1, 'U': 2, 'i': idempotent}[op], argument)
	case 'y':
		for i := range 2 + argument&7 {
			w.produce(0, argument*(i+1)&^tombstone)
		}
	case 'C', 'A':
		_, b := record.AppendControl(nil, record.Marker{Commit: op == 'C', ProducerID: 1 + int64(argument&1), Timestamp: w.now})
		w.append(b)
	case 'e':
		p.leaderEpoch += 1 + int32(argument&3)
	case 'r':
		w.onBoth(func(l *engine.Log) error { return l.Roll() })
	case 't':
		if offset >= max(p.highWatermark, p.start) && offset < p.end && !subject.config.Alone {
			if argument&1 != 0 {
				w.keepFrom(offset)
			}
			p.endAt(offset)
			w.settledTo = min(w.settledTo, offset)
			p.leaderEpoch++
			clear(w.versions) // they have batches of another history, with valid checksums
			w.onBoth(func(l *engine.Log) error { return l.TruncateTo(offset) })
		}
	case 'd':
		w.deleteBefore(offset)
	case 'R':
		w.retain()
	case 'c':
		w.compact(argument)
	case 'x':
		w.now += 20 * int64(argument)
		w.tick(subject)
	case 'u', 'k', 'p', 'q':
		if op == 'p' {
			w.flush()
			w.faults.hasChangedEpochs = true
		}
		w.rememberFiles()
		w.interrupt(op, func() {})
	case 'D', 'L', 'O', 'M':
		w.damage(op, argument)
	case 'V':
		w.compare(argument)
	case 'S':
		w.scrub()
	case 'h':
		w.crashAt = 1 + int(argument%48)
	case 'W':
		w.repair(argument)
	case 'F':
		w.fillAndHeal(argument)
	case 'P':
		w.repairOffline(argument)
	}
}

func (w *twins) start(n *node) {
	changed := func(c change) {
		if c.op != "write" {
			n.lastLog = ""
		} else if strings.Contains(path.Base(c.name), ".log") {
			n.touch(c.name, w.now)
		}
		if n.changed != nil {
			n.changed()
		}
	}
	queue := func(job func()) { n.jobs = append(n.jobs, job) }
	n.jobs, n.lastLog = nil, ""
	disks, clock := w.newTiming(func() int64 { return w.now - firstStart }, w.firstLoad()).Options()
	var err error
	n.dir, err = engine.OpenDir(engine.DirOptions{Path: twinDirectory, FS: watchedDisk{n.disk, changed, func(string) {}, false},
		BootID: fmt.Sprint("boot ", n.boot), ClusterID: "twins", JournalBytes: 24 << 10, Rand: w.random.Uint64,
		Wall: func() int64 { return w.now }, Log: slog.New(slog.DiscardHandler), Go: queue, Rest: queue, Disks: disks, Clock: clock})
	w.must(err)
	n.dir.SetProducerExpiry(1 << 60)
	w.must(n.dir.MarkLossReported())
	n.log = n.dir.Log("t", wire.UUID{1}, 0, n.config)
}

// touch sets the modification time of a log file, because the disk in memory has no clock. A spare
// file has become the last segment by the time that it gets records.
func (n *node) touch(name string, now int64) {
	if path.Ext(name) == ".spare" {
		name = n.lastLogFile()
	}
	_ = n.disk.SetModTime(name, time.UnixMilli(now)) // the file may have another name by now
}

func (n *node) lastLogFile() string {
	if n.lastLog == "" {
		entries, _ := n.disk.ReadDir(twinPartition) // a write has just used the directory
		for _, e := range entries {
			if path.Ext(e.Name()) == ".log" {
				n.lastLog = twinPartition + "/" + e.Name()
			}
		}
	}
	return n.lastLog
}

// retry calls f, and runs the background jobs, until f no longer returns engine.ErrWait.
func (n *node) retry(f func() error) error {
	for range 100 {
		err := f()
		for runOne(&n.jobs) {
		}
		if !errors.Is(err, engine.ErrWait) {
			return err
		}
	}
	return errors.New("the call waits for ever")
}

// call opens the log and calls f with it.
func (n *node) call(f func(*engine.Log) error) error {
	return n.retry(func() error {
		if _, err := n.log.LatestEpoch(); err != nil {
			return err
		}
		return f(n.log)
	})
}

func (w *twins) tick(n *node) { w.must(n.retry(func() error { return n.dir.Tick(w.now) })) }

// onBoth changes both logs. If damage prevents the change, the subject is copied again.
func (w *twins) onBoth(change func(*engine.Log) error) {
	w.must(w.twin.call(change))
	if !w.succeeds(w.subject.call(change)) {
		w.copyTwin()
	}
}

// interrupt closes the subject's log ('u') or ends its process, calls meanwhile, and starts again.
func (w *twins) interrupt(how byte, meanwhile func()) {
	n := w.subject
	if engine.DamageOf(n.log).Whole() && !n.log.Failed() && w.faults.allowErrors() {
		w.copyTwin() // a broker does that at once, and a later open may not see the reason again
		w.settle()
	}
	switch how {
	case 'u':
		_ = n.retry(func() error { n.log.Idle(w.now, 0); return nil })
		meanwhile()
		return
	case 'q':
		w.succeeds(n.dir.Close(true))
		n.disk = n.disk.CrashClone(w.random, 100)
	case 'k':
		n.disk = n.disk.CrashClone(w.random, 100)
	case 'p':
		n.disk = n.disk.CrashClone(w.random, 0)
		n.boot++
	}
	meanwhile()
	w.start(n)
}

// flush makes the subject's records durable. WriterDurability covers the loss of other records.
func (w *twins) flush() {
	if !w.succeeds(w.subject.call(func(l *engine.Log) error { _, err := l.Flush(); return err })) {
		w.must(w.subject.disk.SyncFS(twinDirectory))
	}
}

// produce appends one or two records. The argument has the number of records in bit 2, a tombstone
// in bit 4, and the timestamp in the bits above; bit 3 makes an old timestamp older than the
// retention. A tombstone takes an earlier key, and so do other records if the low two bits are 1.
// Most keys are new, so that a deleted one usually stays deleted.
func (w *twins) produce(producer int64, argument byte) {
	var builder record.Builder
	builder.Reset(record.BuildOptions{Idempotent: producer > 0, ProducerID: producer, Transactional: producer == 1 || producer == 2,
		BaseSequence: w.nextSequence(producer)})
	w.now += [8]int64{10, 10, 0, 0, 1, 10, 10, 300}[argument>>5]
	for i := range 1 + argument>>2&1 {
		w.serial++
		value := fmt.Append(nil, w.serial)
		if argument&tombstone != 0 && i == 0 {
			value = nil
		}
		key := fmt.Append(nil, w.serial)
		if list := w.appended.batches; len(list) > 0 && (value == nil || argument&3 == 1) {
			if earlier := list[(w.serial*7+int(argument))%len(list)].records; len(earlier) > 0 {
				key = earlier[0].Key
			}
		}
		builder.Add(w.now+[8]int64{3: -50 - 1000*int64(argument&8), 5: 50}[argument>>5]+int64(i), key, value)
	}
	_, b, err := builder.Build(nil)
	w.must(err)
	w.append(b)
}

func (w *twins) append(b record.Batch) {
	p := &w.appended
	b.Stamp(p.end, p.leaderEpoch)
	records, err := secondreader.Batch(b).Records()
	w.must(err)
	p.batches, p.end = append(p.batches, batch{bytes: b, records: records, appendedAt: w.now}), b.NextOffset()
	w.onBoth(func(l *engine.Log) error { return l.AppendFollower(slices.Clone(b), w.now) })
}

func (w *twins) deleteBefore(offset int64) {
	p := &w.appended
	p.start = max(p.start, offset)
	w.onBoth(func(l *engine.Log) error { return l.DeleteBefore(p.start) })
	if w.faults.hasMovedBatch && w.beginsWithMisplacedBatch() { // only the deleted batch before it showed that
		w.restartFromTwin()
	}
}

// retain applies retention to the subject, and moves the start of the twin to the same offset.
func (w *twins) retain() {
	p := &w.appended
	p.highWatermark = p.end
	err := w.subject.call(func(l *engine.Log) error { _, err := l.Retain(w.now, p.end); return err })
	start := w.subject.log.LogStart()
	if !w.succeeds(err) && start <= p.start {
		return
	}
	for _, b := range p.batches {
		base := b.bytes.BaseOffset()
		dated := p.agesWith(base)
		if dated == nil || base < max(p.start, p.cleanedTo) || base >= start {
			continue
		}
		newest := dated.newest(p.start)
		if w.faults.isNear(base) { // a segment that lacks records ages with the next one, whatever its own timestamps are
			newest = min(newest, dated.appendedAt)
		}
		isYoung := w.now-newest <= w.subject.config.RetentionMs
		at := dated.bytes.BaseOffset()
		if isYoung && !w.faults.hidesTimestampIn(base, at) && !w.isLost(at) {
			w.failf("retention has deleted offset %d before its time", base)
		}
	}
	w.deleteBefore(start)
}

// compact cleans both logs, or only one of them if the low three bits of the argument are 1 or 2.
func (w *twins) compact(argument byte) {
	p := &w.appended
	if !w.has(compacted) {
		return
	}
	w.rememberFiles()
	p.highWatermark, p.cleanedTo = p.end, p.end
	p.inexactBelow = p.end
	clean := func(l *engine.Log) error {
		_, err := l.Flush()
		if err == nil {
			_, err = engine.NewCleaner(engine.CleanerOptions{KeyBytes: 4096, IOBytes: 1000}).Clean(l, w.now, p.end)
		}
		return err
	}
	if argument&7 != 1 {
		w.must(w.twin.call(clean))
	}
	if argument&7 == 2 {
		return
	}
	if err := w.subject.call(clean); !engine.IsCleanerPaused(err) || !w.faults.allowErrors() {
		w.succeeds(err)
	}
	if w.faults.allowErrors() {
		return
	}
	own, other := w.read(w.subject, false, 1<<20), w.read(w.twin, false, 1<<20)
	for offset := p.start; offset < p.end; offset++ {
		w.compactedAway[offset] = w.compactedAway[offset] || (!own.has(offset) && !other.has(offset))
	}
}
