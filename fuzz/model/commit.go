package model

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/storage/journal"
	"github.com/millrace/millrace/internal/storage/threshold"
	"github.com/millrace/millrace/internal/tools/simdisk"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// commitOperations are the letters of JournalCommits. FUZZING.md lists them.
const commitOperations = "aaaasssffccyxxwwttrDMkqpdhoE"

// Options of JournalCommits beside directWrites, tinySegments, largeJournalFiles and the thresholds.
const (
	hasReplicas  = compacted
	isSequential = twoDirectories // the disk takes one journal write at a time
	opensLate    = probesAlways   // a start leaves each log closed until an operation needs it
)

// JournalCommits interleaves the steps of the commit protocol on two logs. Each log must be a prefix
// of its appended batches, and must have the acknowledged ones after any crash. No crash may raise
// an alarm, and damage of the journal must raise one if the disk proves a loss.
//
// The model has nothing but batches of one record, so it runs far more scripts than WriterDurability.
func JournalCommits(t T, script []byte) {
	options, list := parse(Expand("JournalCommits", script), commitOperations, commitOperations)
	if len(list) == 0 {
		return
	}
	if options&tinyThresholds != 0 { // with both options no batch would fit into the journal
		options &^= smallThresholds
	}
	shrinkThresholds(options)
	defer threshold.Shrink(0)
	c := &committer{history: &history{t: t, options: options, random: rand.New(rand.NewPCG(1, 1))}, disk: vfs.NewMem()}
	for i := range c.logs {
		c.logs[i] = commitLog{number: int32(i), id: wire.UUID{1}, config: engine.Config{SegmentBytes: 12 << 10, SegmentIndexBytes: 240,
			IndexInterval: 1 << 10, RetentionMs: -1, RetentionBytes: -1, Durable: true, Alone: !c.has(hasReplicas)}}
		if c.has(tinySegments) {
			c.logs[i].config.SegmentBytes = 230
		}
	}
	c.start()
	for _, in := range list {
		c = c.step(in)
	}
	c.operation = "the end of the script"
	for len(c.writes) > 0 {
		c.finish(0)
	}
	c.probe(nothingUnsynced)
	if c.unanswered != 0 {
		c.failf("%d commits have no result", c.unanswered)
	}
	c.abandon()
}

// commitLog is the model of a log. The offset of a batch is its index.
type commitLog struct {
	number     int32
	id         wire.UUID
	config     engine.Config
	log        *engine.Log // nil before its first use in this process
	batches    [][]byte
	durable    int64 // a power cut keeps the batches below this offset
	revision   int   // the number of operations that have removed batches
	isChanging bool  // such an operation runs or a recovery has failed, so the marks promise nothing
}

func (l *commitLog) end() int64 { return int64(len(l.batches)) }

// committer is one process of the engine with its disk. Nothing runs unless the script says so.
type committer struct {
	*history
	disk       *vfs.Mem
	logs       [2]commitLog
	boot       int
	past       string // how the previous process has ended, for messages
	dir        *engine.Dir
	now        int64 // ms since the first start
	jobs       []func()
	writes     []submitted // the oldest first
	unanswered int         // commits that were started, and have not called back
	// awaitsProbe is set by two writes in flight and by a checkpoint. A probe follows the next write.
	awaitsProbe bool

	modifier  instruction // h, o or E, which applies to the next operation
	changes   int         // changes of the disk in the present operation
	hasFailed bool        // the disk has failed a write, so the engine may return errors
}

// submitted is a journal write with the job that ends it.
type submitted struct {
	queue *vfs.ManualQueue
	end   func()
}

func (c *committer) failf(format string, args ...any) {
	c.t.Helper()
	c.t.Fatalf("at %s%s: %s", c.operation, c.past, fmt.Sprintf(format, args...))
}

func (c *committer) must(err error) {
	if err != nil && !c.hasFailed {
		c.t.Helper()
		c.failf("%v", err)
	}
}

func (c *committer) start() {
	o := engine.DirOptions{Path: "/first", FS: watchedDisk{c.disk, c.changed, func(string) {}, false}, BootID: fmt.Sprint("boot ", c.boot),
		ClusterID: "model", JournalBytes: 28 << 10, Rand: c.random.Uint64, Wall: func() int64 { return firstStart + c.now },
		Log:  slog.New(slog.DiscardHandler),
		Go:   func(job func()) { c.jobs = slices.Insert(c.jobs, 0, job) }, // an append waits only for these
		Rest: func(job func()) { c.jobs = append(c.jobs, job) }}
	o.Disks, o.Clock = simdisk.New(simdisk.Volume, c.uptime).Options()
	if c.has(smallThresholds | tinyThresholds) { // a write needs less room; either file takes three of them
		o.JournalBytes = 16 << 10
	}
	if c.has(largeJournalFiles) {
		o.JournalBytes += 12 << 10
	}
	if c.has(directWrites) {
		o.Cache = segment.NewCache(segment.CacheOptions{Bytes: 1 << 20, BufferBytes: 48 << 10, BatchBytes: 70, StreamBytes: 160, CrowdLogs: 1})
	}
	var err error
	c.dir, err = engine.OpenDir(o)
	c.must(err)
	iosched.ForceOverlap(c.dir.Disk(), !c.has(isSequential))
}

func (c *committer) uptime() int64 { return 1_000_000 + c.now }

// abandon closes a directory whose disk is not used again, if its buffers have memory from the kernel.
func (c *committer) abandon() {
	c.modifier = instruction{}
	if c.has(directWrites) {
		_ = c.dir.Close(false) // it fails if the directory is offline
	}
}

// step runs an operation, and returns the process in which the script continues.
func (c *committer) step(in instruction) *committer {
	c.operation = fmt.Sprintf("%c%d", in.op, in.argument)
	how := ending(in.argument) % endings
	switch in.op {
	case 'h', 'o', 'E':
		c.modifier = in
		return c
	case 'p':
		c.probe(how)
		return c
	case 'd':
		c.probeDamage(in.argument)
		return c
	case 'k':
		return c.restart(how)
	}
	if c.modifier.op == 'o' && in.op != 'w' && in.op != 'y' && in.op != 'r' { // the others exclude appends, or do no file work
		c.modifier = instruction{}
	}
	if c.modifier.op == 'E' {
		c.failJournal(c.modifier.argument)
	}
	c.changes = 0
	before := c.dir.JournalStats()
	c.do(in)
	after := c.dir.JournalStats()
	c.awaitsProbe = c.awaitsProbe || after.Synced > before.Synced
	c.modifier = instruction{}
	c.disk.SetHook(nil)
	c.observe()
	switch {
	case in.op == 'q' || (c.hasFailed && (c.dir.Err() != nil || c.logs[0].isChanging || c.logs[1].isChanging)):
		return c.restart(how % 2)
	case in.op == 't' || in.op == 'D' || (c.awaitsProbe && after.Groups > before.Groups && !c.isWriting()): // the next write or sync may hide a fault
		c.awaitsProbe = false
		c.probe(nothingUnsynced)
	}
	return c
}

// do runs an operation of the engine. Bit 0 of the argument selects the log.
func (c *committer) do(in instruction) {
	l, rest := &c.logs[in.argument&1], in.argument>>1
	selected := []*commitLog{l, &c.logs[1-l.number]}[:1+rest&1]
	switch in.op {
	case 'a':
		c.append(l, rest)
	case 's':
		c.submit(selected, rest>>1)
	case 'f':
		c.finish(int(in.argument))
	case 'c':
		c.commit(selected)
	case 'y':
		c.sync(l, rest&1 != 0)
	case 'x': // the long time retires the journal file, and begins a checkpoint
		c.now += [2]int64{engine.TickMs, journal.LeastAge}[in.argument&1]
		c.must(c.dir.Tick(c.uptime()))
	case 'w': // 0: all jobs; otherwise one, which may overtake others
		for in.argument == 0 && runOne(&c.jobs) {
		}
		if len(c.jobs) > 0 {
			i := int(rest) % len(c.jobs)
			job := c.jobs[i]
			c.jobs = slices.Delete(c.jobs, i, i+1)
			job()
		}
	case 't':
		end := max(0, c.open(l).LogEnd()-1-int64(rest))
		c.remove(l, end, func() error { return l.log.TruncateTo(end) })
	case 'D':
		old := c.open(l)
		l.id[0]++
		l.log, l.batches = nil, nil
		c.remove(l, 0, old.Remove)
	case 'r':
		c.must(c.open(l).Roll())
	case 'M':
		l.config.Durable, l.config.GroupCommit = rest%3 == 0, rest%3 == 1
		c.open(l).SetConfig(l.config)
	case 'q':
		err := c.dir.Close(true)
		c.must(err)
		for i := range c.logs {
			if l := &c.logs[i]; l.log != nil && err == nil {
				l.durable = l.end()
			}
		}
	}
}

// append adds a batch. Bits 0 and 1 of the argument select its size, and bit 2 is acks=1.
func (c *committer) append(l *commitLog, argument byte) {
	c.open(l)
	err := c.retry(func() error { return c.tryAppend(l, argument) })
	c.must(err)
}

func (c *committer) tryAppend(l *commitLog, argument byte) error {
	c.serial++
	if c.has(tinySegments) {
		argument &^= 3
	}
	var builder record.Builder
	builder.Reset(record.BuildOptions{})
	builder.Add(firstStart, nil, fmt.Append(bytes.Repeat([]byte{'v'}, [4]int{0, 0, 300, 4500}[argument&3]), c.serial))
	_, b, err := builder.Build(nil)
	c.must(err)
	b.Stamp(l.end(), 0)
	l.batches = append(l.batches, slices.Clone(b))
	if _, err = l.log.AppendChecked(b, 0, c.uptime(), engine.Checks{AwaitsFlush: argument&4 == 0}); err != nil {
		l.batches = l.batches[:l.end()-1]
	}
	return err
}

// prepare returns the logs of a commit, and the func that takes its result as a promise.
func (c *committer) prepare(list []*commitLog) (logs []*engine.Log, committed []bool, promise func()) {
	var before []commitLog
	for _, l := range list {
		logs = append(logs, c.open(l))
		before = append(before, *l)
	}
	committed = make([]bool, len(list))
	return logs, committed, func() {
		for i, l := range list {
			if committed[i] && l.revision == before[i].revision && !l.isChanging {
				l.durable = max(l.durable, before[i].end())
			}
		}
	}
}

// submit starts a journal write, which runs until finish or until the journal waits for it. The
// queue refuses it (fate 1), stores nothing of it (2), or all but its last block (3).
func (c *committer) submit(list []*commitLog, fate byte) {
	fate %= 8
	q := &vfs.ManualQueue{Refuse: func() bool { return fate == 1 }}
	q.Later = func(end func()) {
		c.awaitsProbe = c.awaitsProbe || c.isWriting()
		c.writes = append(c.writes, submitted{q, end})
	}
	q.Limit = func(blocks int) int {
		return [8]int{blocks, blocks, 0, blocks - 1, blocks, blocks, blocks, blocks}[fate]
	}
	logs, committed, promise := c.prepare(list)
	var err error
	if c.dir.StartCommit(q, logs, committed, &err, func() {
		c.unanswered--
		c.must(err)
		promise()
	}) {
		c.unanswered++
	}
}

func (c *committer) isWriting() bool {
	return slices.ContainsFunc(c.writes, func(w submitted) bool { return w.queue.Running() })
}

func (c *committer) finish(i int) {
	if len(c.writes) > 0 {
		i %= len(c.writes)
		w := c.writes[i]
		c.writes = slices.Delete(c.writes, i, i+1)
		w.end()
	}
}

// commit blocks, and syncs the logs that the journal leaves out, as the flusher of a broker does.
func (c *committer) commit(list []*commitLog) {
	logs, committed, promise := c.prepare(list)
	c.must(c.dir.Commit(logs, committed))
	promise()
	for i, l := range list {
		if !committed[i] {
			c.sync(l, false)
		}
	}
	if c.dir.JournalStats().Size == 0 { // a tick creates the first file
		c.do(instruction{'x', 0})
		c.do(instruction{'w', 0})
	}
}

func (c *committer) sync(l *commitLog, notesMarks bool) {
	log := c.open(l)
	end := l.end()
	_, err := log.Sync()
	c.must(err)
	if err == nil {
		l.durable = max(l.durable, end)
	}
	if notesMarks {
		c.must(log.NoteSync())
	}
}

// remove runs an operation that ends a log at an offset. A crash inside it may keep more batches.
func (c *committer) remove(l *commitLog, end int64, operation func() error) {
	l.durable = min(l.durable, end)
	l.revision++
	l.isChanging = true
	err := operation()
	c.must(err)
	if err == nil {
		l.batches, l.isChanging = l.batches[:end], false
	}
}

// observe takes FlushedTo as a promise, and moves the high watermarks as the only replica does.
func (c *committer) observe() {
	for i := range c.logs {
		l := &c.logs[i]
		if l.log == nil || l.isChanging {
			continue
		}
		l.durable = max(l.durable, l.log.FlushedTo())
		if l.config.Durable {
			l.log.NoteHighWatermark(l.durable)
		} else if l.config.Alone {
			l.log.NoteHighWatermark(l.log.LogEnd())
		}
	}
}

// changed applies the modifier after a change of the disk. The low bits of its argument select the
// change.
func (c *committer) changed(what change) {
	m := c.modifier
	if m.op == 'o' && !what.isOfLog() { // the journal may hold its locks
		return
	}
	if c.changes++; c.changes <= int(m.argument&15) {
		return
	}
	c.modifier = instruction{}
	l := &c.logs[strings.Count(what.name, "/t-1/")]
	switch {
	case m.op == 'h':
		c.probe(ending(m.argument>>4) % endings)
	case m.op != 'o' || l.log == nil:
	case c.tryAppend(l, 0) != nil: // the append has to wait for a later change
		c.modifier = m
	default:
		c.submit([]*commitLog{l}, 0)
		for m.argument&16 != 0 && len(c.writes) > 0 {
			c.finish(0)
		}
		c.probe(nothingUnsynced)
	}
}

// failJournal lets the next write to the journal fail with an I/O error, or with bit 0 for lack of space.
func (c *committer) failJournal(argument byte) {
	isDue := true
	c.disk.SetHook(func(op, name string) error {
		if !isDue || op != "write" || !(change{name: name}).isOfJournal() {
			return nil
		}
		isDue, c.hasFailed = false, true
		return [2]error{syscall.EIO, vfs.ErrNoSpace}[argument&1]
	})
}

// retry calls f until it no longer returns engine.ErrWait. It runs as few jobs as possible.
func (c *committer) retry(f func() error) error {
	for {
		if err := f(); !errors.Is(err, engine.ErrWait) || !runOne(&c.jobs) {
			return err
		}
	}
}
