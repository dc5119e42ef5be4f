package model

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/tools/simdisk"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire"
)

// Limits for the probes of a script. A probe of many partitions counts several times.
const (
	probesOfSeed     = 200
	probesOfMutation = 24
	// probeOneIn is the share of its probes that a mutation runs.
	probeOneIn = 3
)

// firstStart is the time at which each script begins, in ms since 1970.
const firstStart = 1_700_000_000_000

// history is the state that the forks of a world share.
type history struct {
	t               T
	options         uint16
	operation       string // the current operation, for messages
	random          *rand.Rand
	isSeed          bool
	sampler         *rand.Rand // selects the probes of a mutation
	probesLeft      int
	afterProbe      []instruction // the operations that each probe runs on the recovered log
	checks          int
	repetitions     int
	hasJointMarkers bool // one write has appended two markers
	hasGaps         bool // an append has left out offsets
	hasProducers    bool // a batch has had a producer ID
	hasFailed       bool // a file operation has failed
	serial          int  // the number of records so far, which makes each value unique
	reached         map[string]int
}

// world is one process of the engine with its disk, and the model of its partitions. Background
// work runs only in runJobs.
type world struct {
	*history
	disk       *vfs.Mem
	timing     *simdisk.Disk
	load       simdisk.Load // of the disk, also after a restart
	partitions []*partition
	current    int // index of the partition that operations apply to
	valueSize  int
	keySuffix  string
	now        int64 // ms since 1970
	boot       int
	lives      uint64 // the number of earlier processes
	past       string // how the previous processes have ended, for messages
	// lossIsUnreported means that a power cut may have lost records, and that no start has told so.
	lossIsUnreported bool
	// mayHaveStaleCaches means that a crash or an error may have left an index or a checkpoint that
	// the engine has to rebuild.
	mayHaveStaleCaches bool
	isAfterCleanStop   bool
	hasCrashed         bool   // an earlier process has ended without a clean stop
	complaint          string // the first message of the engine about a file that must be right

	dirs       engine.Dirs
	futures    []*engine.Future   // the copies of interrupted moves
	isRunning  bool               // the directories are open
	wasFull    bool               // the disk has refused a write of this process
	jobs, rest []func()           // queued jobs of DirOptions.Go and DirOptions.Rest
	queues     []*vfs.ManualQueue // one for each submitted write to the journal
	plan       plan
	promised   int64          // a sum that changes with each promise
	journals   map[string]int // number of writes to position 0, by file
}

// plan tells what happens in the middle of the next operation.
type plan struct {
	probes bool         // a probe runs after each change of the disk
	watch  func(change) // the operation itself reacts to each change

	crashAt int // number of the change after which the process ends; 0: none
	crashBy ending
	crashed *world

	overlapFrom int  // number of the change from which appends overlap the operation; 0: none
	overlaps    int  // number of overlapping appends that are left
	commits     bool // the overlapping appends come at once, and the journal takes each
	mayAppend   bool // the engine allows appends during the operation
	isRetaining bool // Log.Retain runs

	failAt    int // number of the file operation that fails; 0: none
	failures  int // number of operations in a row that fail
	failure   error
	hasFailed bool

	changes int
	isBusy  bool // the present changes come from an overlapping append
}

func newWorld(t T, options uint16, reached map[string]int) *world {
	h := &history{t: t, options: options, operation: "the first start", random: rand.New(rand.NewPCG(1, 1)), reached: reached}
	w := &world{history: h, disk: vfs.NewMem(), now: firstStart, load: h.firstLoad()}
	w.addPartitions(3)
	w.must(w.start(false))
	return w
}

func (w *world) addPartitions(count int) {
	for len(w.partitions) < count {
		c := engine.Config{SegmentBytes: 40 << 10, SegmentIndexBytes: 4800, IndexInterval: 100, FileDeleteDelayMs: 1000,
			Durable: w.has(fsync), OS: !w.has(fsync), Compacted: w.has(compacted), KeepAll: w.has(compacted),
			RetentionMs: 5000, RetentionBytes: -1, DeleteRetentionMs: 2000, MinCleanableRatio: -1}
		// A mapping of the disk in memory cannot grow, so an index has the pages for a whole segment.
		if w.has(tinySegments) {
			c.SegmentBytes, c.SegmentIndexBytes = 300, 240
		} else if w.has(largeSegments) {
			c.SegmentBytes, c.IndexInterval = 256<<10, 1000
		} else if w.has(smallThresholds | tinyThresholds) {
			c.SegmentBytes, c.SegmentIndexBytes = 32<<10, 4000
		}
		if w.has(denseIndex) {
			c.IndexInterval, c.SegmentIndexBytes = 1, 120
			c.SegmentBytes = min(c.SegmentBytes, 16<<10)
		}
		if w.has(shortTimes) {
			c.SegmentMs = 1000
		}
		// Some partitions share their topic, and some their number.
		n := len(w.partitions)
		w.partitions = append(w.partitions, &partition{topic: fmt.Sprint("t", n/2), number: int32(n % 2), id: wire.UUID{1, byte(n / 2)}, config: c,
			closesUnused: w.has(shortTimes)})
	}
}

// uptime is the monotonic clock. It differs from the wall clock as in a broker, so that a mix-up of
// the two shows.
func (w *world) uptime() int64 { return w.now - firstStart + 1_000_000 }

func (h *history) has(option uint16) bool { return h.options&option != 0 }

func (h *history) reach(situation string) {
	if h.reached != nil {
		h.reached[situation]++
	}
}

func (w *world) failf(format string, args ...any) {
	w.t.Helper()
	w.t.Fatalf("at %s%s: %s", w.operation, w.past, fmt.Sprintf(format, args...))
}

func (w *world) must(err error) {
	if err != nil {
		w.t.Helper()
		w.failf("%v", err)
	}
}

// step runs one operation with the plan that the previous ones have made. It returns the world in
// which the script continues.
func (w *world) step(op, argument byte) *world {
	w.operation = fmt.Sprintf("%c%d", op, argument)
	switch op {
	case 'n':
		w.current = int(argument) % len(w.partitions)
		return w
	case 'G':
		w.overload(argument)
		return w
	case 'v':
		w.plan.probes, w.random = true, rand.New(rand.NewPCG(uint64(argument), 2))
		return w
	case '>':
		w.afterProbe = writesAfterProbe(argument)
		return w
	case 'h':
		w.plan.crashAt, w.plan.crashBy = 1+int(argument>>2), ending(argument&3)
		return w
	case 'o':
		w.plan.overlapFrom = 1 + int(argument&15)
		w.plan.overlaps = 1 + int(argument>>5)
		w.plan.commits = argument&16 != 0
		return w
	case 'E', 'F':
		w.plan.failAt, w.plan.failure = 1+int(argument%64), map[byte]error{'E': syscall.EIO, 'F': vfs.ErrNoSpace}[op]
		// An I/O error comes once, because the next start learns of lost data only from the table.
		w.plan.failures = 1
		if op == 'F' {
			w.plan.failures = [4]int{1, 2, 4, math.MaxInt}[argument/64]
		}
		return w
	}
	w, err := w.runPlanned(op, argument)
	done := w.plan
	w.plan = plan{}
	w.disk.SetHook(nil)
	switch {
	case done.hasFailed && done.failure == vfs.ErrNoSpace && w.outlivesFullDisk(op):
		w.reach("the script continues after a full disk")
		w.wasFull = true
	case done.hasFailed || (w.wasFull && errors.Is(err, engine.ErrDiskFull)): // a job reports its error later
		return w.afterFailure(argument)
	case err != nil:
		w.must(err)
	case done.crashed != nil:
		w.reach("a crash inside an operation")
		w.abandon()
		w = done.crashed
		w.must(w.start(false))
	}
	for _, p := range w.partitions {
		if p.log != nil && !p.isChanging && p.end > 0 {
			w.checkStateFiles(p, p.log)
		}
	}
	w.probeNewPromises()
	if !w.isSeed && w.has(probesAlways) && w.sampler.IntN(4) == 0 { // a seed places such probes itself
		w.probe(ending(w.sampler.IntN(int(endings))))
	}
	return w
}

// probeNewPromises runs between two operations of the engine.
func (w *world) probeNewPromises() {
	w.observe(true)
	promised := int64(0)
	for _, p := range w.partitions {
		promised += p.durable + p.deleted + p.revision
	}
	if promised != w.promised && w.has(probesAlways) && !w.plan.hasFailed {
		w.probe(nothingUnsynced)
	}
	w.promised = promised
}

// runPlanned runs an operation. The plan of a kill or a power cut applies to the following start.
func (w *world) runPlanned(op, argument byte) (*world, error) {
	planned := w.plan
	if planned.failAt > 0 { // a crash would hide that the kernel has dropped data
		planned.probes, planned.crashAt = false, 0
	}
	w.plan = plan{}
	switch op {
	case 'k', 'p':
		how := killed
		if op == 'p' {
			how, w.random = nothingUnsynced+ending(argument>>2&3), rand.New(rand.NewPCG(uint64(argument), 3))
		}
		w = w.replaceBy(how)
		w.arm(planned, false)
		return w, w.restart(argument)
	case 'q':
		w.arm(planned, false)
		if err := w.stopCleanly(); err != nil || w.plan.hasFailed || w.plan.crashed != nil {
			return w, err
		}
		// A stop recovers an unused log from the journal with the default interval of the index.
		wasStale := w.mayHaveStaleCaches || (!w.isAfterCleanStop && slices.ContainsFunc(w.partitions, func(p *partition) bool {
			return p.log == nil && (p.end > 0 || p.revision > 0)
		}))
		hadCrashed := w.hasCrashed
		w = w.replaceBy([2]ending{killed, nothingUnsynced}[argument>>2&1])
		w.hasCrashed = hadCrashed
		w.mayHaveStaleCaches, w.isAfterCleanStop = wasStale, true
		return w, w.restart(argument)
	}
	p := w.partitions[w.current]
	if err := w.open(p); err != nil {
		return w, err
	}
	w.arm(planned, strings.IndexByte("jJsfrdRcwxXu", op) >= 0)
	return w, w.do(p, op, argument)
}

func (w *world) arm(planned plan, mayAppend bool) {
	w.plan, w.plan.mayAppend = planned, mayAppend
	if planned.failAt == 0 {
		return
	}
	failing := []string{"write", "sync", "syncdir", "syncfs", "rename", "truncate", "allocate", "remove", "mkdir"}
	if planned.failure == vfs.ErrNoSpace {
		failing = []string{"write", "rename", "allocate", "mkdir"}
	}
	hasRoom := false
	w.disk.SetHook(func(op, name string) error {
		// The deletion of a segment ends a full disk.
		hasRoom = hasRoom || (w.plan.hasFailed && planned.failure == vfs.ErrNoSpace && op == "remove" && path.Ext(name) == ".log")
		if hasRoom || !slices.Contains(failing, op) {
			return nil
		}
		if w.plan.failAt--; w.plan.failAt > 0 || -w.plan.failAt >= planned.failures {
			return nil
		}
		w.reach("a failed " + op)
		if (change{name: name}).isOfJournal() {
			w.reach("a failed " + op + " of the journal")
		}
		w.plan.hasFailed, w.mayHaveStaleCaches = true, true
		w.hasFailed = true
		return planned.failure
	})
}

// outlivesFullDisk reports whether the model is still exact after an operation has found no space.
func (w *world) outlivesFullDisk(op byte) bool {
	isUnknown := func(p *partition) bool { return p.log == nil || p.isChanging || p.log.Failed() }
	return strings.IndexByte("aiTUCAjJsfwx", op) >= 0 && !slices.ContainsFunc(w.partitions, func(p *partition) bool {
		return p.end > 0 && isUnknown(p)
	}) && len(w.dirs.Failed()) == 0
}

// afterFailure lets the engine try to flush again on a disk that works, and then ends the process.
// The model takes each acknowledgement as a promise, also after an error.
func (w *world) afterFailure(argument byte) *world {
	w.runJobs()
	for _, p := range w.partitions {
		if w.isRunning && p.log != nil && !p.isChanging {
			_ = w.commit([]*partition{p}, true) // it promises nothing after an error
		}
	}
	w.runJobs()
	w = w.replaceBy([2]ending{killed, nothingUnsynced}[argument&1])
	w.must(w.restart(0))
	w.probe(nothingUnsynced)
	return w
}

// changed runs the plan after a change of the disk.
func (w *world) changed(c change) {
	w.noteChange(c)
	if c.op == "write" && path.Ext(c.name) == ".log" {
		_ = w.disk.SetModTime(c.name, time.UnixMilli(w.now)) // the file may have another name by now
	}
	pl := &w.plan
	if pl.watch != nil {
		pl.watch(c)
	}
	if pl.isBusy || (!pl.probes && pl.crashAt == 0 && pl.overlapFrom == 0) {
		return
	}
	if pl.changes++; pl.changes == pl.crashAt {
		pl.crashed = w.fork(pl.crashBy)
	}
	if pl.probes {
		if strings.HasPrefix(c.op, "sync") {
			w.probe(nothingUnsynced)
		}
		if c.op == "write" && path.Base(c.name) == tableName {
			w.probe(onlyTable)
		}
		for i := 0; i < 4 && c.isDirect; i++ { // such a write replaces bytes that may still count
			w.probe(someSectors)
		}
		w.probe([...]ending{killed, someFiles, someFiles, someSectors, mostSectors}[w.random.IntN(5)])
	}
	// An append that waits requests work, whose changes must not bring further appends for ever.
	if !pl.mayAppend || pl.overlaps == 0 || pl.changes < pl.overlapFrom || pl.changes > 200 {
		return
	}
	pl.isBusy = true
	p := w.partitions[w.current]
	if !pl.commits {
		w.overlap(p, c)
	} else if c.isOfLog() && p.config.Durable { // other changes may hold the lock of the journal
		for pl.overlaps > 0 && w.overlap(p, c) {
			var committed [1]bool
			if p.log.Dir().Commit([]*engine.Log{p.log}, committed[:]) == nil && committed[0] {
				w.reach("a journal write during the file work of a log")
				p.promise(p.end)
				if w.has(probesAlways) && !pl.hasFailed {
					w.probe(nothingUnsynced)
				}
			}
		}
	}
	pl.isBusy = false
}

// examined appends after retention has read the age of the active segment from its file. That is
// the last file operation before retention decides to roll and delete the segment.
func (w *world) examined(name string) {
	pl, p := &w.plan, w.partitions[w.current]
	if !pl.isRetaining || pl.isBusy || pl.overlapFrom != 1 || pl.overlaps == 0 {
		return
	}
	if bases := w.segmentBases(p); len(bases) == 0 || path.Base(name) != fmt.Sprintf("%020d.log", bases[len(bases)-1]) {
		return
	}
	pl.isBusy = true
	if w.overlap(p, change{}) {
		w.reach("an append while retention examines the active segment")
	}
	pl.isBusy = false
}

// overlap appends in the middle of another operation, as an event loop does beside a worker. It
// returns false if the append would wait for that operation.
func (w *world) overlap(p *partition, c change) bool {
	awaitsFlush := w.plan.commits || w.plan.overlaps%2 == 1
	if w.tryAppend(p, w.build(p, 0, 0), 0, awaitsFlush) != nil {
		return false
	}
	w.plan.overlaps--
	if !awaitsFlush && w.has(probesAlways) && !w.plan.hasFailed {
		w.probe(killed)
	}
	if c.op == "sync" && path.Ext(c.name) == ".log" {
		w.reach("an append during the sync of a segment")
	} else if c.isDirect && c.isOfLog() {
		w.reach("an append during a direct write")
	}
	return true
}

// noteChange counts the situations that only the disk shows.
func (w *world) noteChange(c change) {
	switch isJournal := c.isOfJournal(); {
	case c.op == "syncfs":
		w.reach("a sync of the file system")
	case c.op == "write" && isJournal && c.position == 0:
		if w.journals[c.name]++; w.journals[c.name] > 2 { // the first write is one of zeros
			w.reach("a journal file is used again")
		} else if len(w.journals) >= 9 {
			w.reach("the journal has nine files")
		}
	case c.op == "write" && c.isDirect && !isJournal:
		w.reach("a direct write")
	}
}

// observe takes the marks that the engine shows as promises, because a replica may acknowledge
// records as soon as it has read them. WrittenTo is not valid while the files of a log are closed.
func (w *world) observe(betweenOperations bool) {
	for _, p := range w.partitions {
		if p.log == nil || p.isChanging || !w.isRunning {
			continue
		}
		p.promise(p.log.FlushedTo())
		if betweenOperations {
			p.written = max(p.written, p.log.WrittenTo())
		}
	}
}

var endingNames = [endings]string{"a kill", "a power cut", "a power cut that keeps some files", "a power cut that keeps some sectors",
	"a power cut that keeps most sectors", "a power cut that keeps the table"}

// isOnlyInJournal reports whether the last segment file of a partition lacks durable batches.
func (w *world) isOnlyInJournal(p *partition) bool {
	if !w.has(directWrites) || !w.isRunning || p.log == nil || p.isChanging {
		return false
	}
	bases := w.segmentBases(p)
	if len(bases) == 0 {
		return false
	}
	next, _, err := segment.Extent(w.disk, path.Join(p.log.Dir().Path(), p.String()), bases[len(bases)-1])
	return err == nil && next < p.durable
}

// fork returns the world that an end of the process would leave now. It is not started yet.
func (w *world) fork(how ending) *world {
	w.observe(false)
	disk, err := crash(w.disk, how, w.random)
	w.must(err)
	w.tearWrites(disk)
	next := &world{history: w.history, disk: disk, current: w.current, valueSize: w.valueSize, now: w.now, boot: w.boot, lossIsUnreported: w.lossIsUnreported}
	next.lives = w.lives + 1
	next.load = w.load
	next.hasCrashed = true
	w.noteOverload(how)
	next.past = ", after " + endingNames[how]
	next.mayHaveStaleCaches = w.mayHaveStaleCaches || how != killed || w.plan.changes > 0
	if w.plan.changes > 0 {
		next.past += fmt.Sprint(" at change ", w.plan.changes, " of an operation")
	}
	for _, old := range w.partitions {
		p := *old
		p.batches = slices.Clone(p.batches)
		p.log = nil
		p.move = nil
		p.held = nil
		if how == killed && p.written < p.end && !p.isChanging {
			w.reach("a kill with batches in the buffers")
		}
		if w.reached != nil && w.isOnlyInJournal(old) {
			w.reach(endingNames[how] + " while only the journal has acknowledged batches")
			if w.timing.IsLimited() {
				w.reach(endingNames[how] + " while a limited disk holds acknowledged batches")
			}
		}
		if how != killed {
			next.lossIsUnreported = next.lossIsUnreported || (w.isRunning && p.written > p.durable)
			p.written = p.durable
		}
		next.partitions = append(next.partitions, &p)
	}
	if how != killed {
		next.boot++
	}
	return next
}

// probe checks what a start would find if the process ended now.
func (w *world) probe(how ending) {
	if !w.isSeed && w.sampler.IntN(probeOneIn) != 0 {
		return
	}
	if w.probesLeft -= 1 + len(w.partitions)/4; w.probesLeft < 0 {
		return
	}
	next := w.fork(how)
	next.startAndCheck()
	if how == killed { // a recovery promises records that it has found in the page cache
		next.probe(nothingUnsynced)
	}
	if len(w.afterProbe) > 0 {
		next.writeAndCrash()
	}
}

// writesAfterProbe returns the operations that the low two bits of an argument select. The argument
// is also that of the truncation.
func writesAfterProbe(argument byte) []instruction {
	add, flush := instruction{'i', 0}, instruction{'j', 0}
	truncate := instruction{'t', argument}
	return [4][]instruction{
		{add, flush},
		{truncate, add, flush},
		{add, flush, truncate},
		{{'e', 0}, {'T', 0}, {'r', 0}, truncate, {'A', 0}, add},
	}[argument&3]
}

// writeAndCrash changes the current log of a probe, and checks it before and after another crash. A
// recovery may leave a state that reads correctly, and in which the next write goes wrong.
func (w *world) writeAndCrash() {
	p := w.partitions[w.current]
	w.must(w.open(p))
	for _, in := range w.afterProbe {
		w.past += fmt.Sprintf(" and %c%d", in.op, in.argument)
		revision := p.revision
		w.must(w.do(p, in.op, in.argument))
		if p.revision > revision {
			w.reach("a truncation after a probe")
		}
	}
	w.reach("an append after a probe")
	w.must(w.check(p, p.log))
	w.checkStateFiles(p, p.log)
	for _, how := range [2]ending{killed, nothingUnsynced} {
		next := w.fork(how)
		next.past = w.past + next.past
		next.startAndCheck()
	}
	w.abandon()
}

func (w *world) startAndCheck() {
	w.must(w.start(false))
	for _, p := range w.partitions {
		if p.revision > 0 || p.end > 0 {
			w.must(w.open(p))
		}
	}
}

// checkRunning checks the open logs without a start, which would replace their state in memory.
func (w *world) checkRunning() {
	for _, p := range w.partitions {
		if p.log != nil && p.end > 0 && !w.wasFull {
			w.must(w.check(p, p.log))
		}
	}
}

func (w *world) replaceBy(how ending) *world {
	next := w.fork(how)
	w.abandon()
	return next
}

// abandon closes the directories of a world whose disk is not used again.
func (w *world) abandon() {
	w.plan = plan{}
	w.disk.SetHook(nil)
	if !w.has(directWrites) { // only their buffers take memory from the kernel
		return
	}
	for _, d := range w.dirs {
		_ = d.Close(false) // it fails if the directory is offline
	}
}

// restart starts the process. Bit 0 of the argument leaves each log closed until an operation needs
// it. Bit 1 syncs the records that a killed process has left.
func (w *world) restart(argument byte) error {
	err := w.start(argument&2 != 0)
	for i := 0; i < len(w.partitions) && err == nil && argument&1 == 0; i++ {
		err = w.open(w.partitions[i])
	}
	return err
}

// start opens the directories. All sizes are tiny, so that a short script fills journal files and
// buffers. A small journal file takes two writes.
func (w *world) start(syncsTail bool) error {
	o := engine.DirOptions{FS: watchedDisk{w.disk, w.changed, w.examined, w.has(plainDisk)},
		BootID: fmt.Sprint("boot ", w.boot), ClusterID: "model", JournalBytes: 24 << 10,
		// A script can reset w.random, but the names that an earlier process has left must not
		// repeat.
		Rand: rand.New(rand.NewPCG(w.random.Uint64(), 1+w.lives)).Uint64,
		Wall: func() int64 { return w.now },
		Log:  slog.New(complaints{w}),
		Go:   func(job func()) { w.jobs = append(w.jobs, job) },
		Rest: func(job func()) { w.rest = append(w.rest, job) }}
	w.timing = w.newTiming(w.uptime, w.load)
	o.Disks, o.Clock = w.timing.Options()
	if w.has(largeJournalFiles) {
		o.JournalBytes = 40 << 10
	}
	if w.has(smallThresholds | tinyThresholds) { // a write needs less room
		o.JournalBytes -= 12 << 10
	}
	if w.has(shortTimes) {
		o.IdleAfter, o.Pause = 5000, func() {}
	}
	if w.has(directWrites) {
		c := segment.CacheOptions{Bytes: 4 << 20, BufferBytes: 48 << 10, BatchBytes: 70, StreamBytes: 160, CrowdLogs: 1}
		if w.has(largeSegments) {
			c.BufferBytes = 768 << 10 // more pieces than one system call takes
		}
		o.Cache = segment.NewCache(c)
	}
	w.journals = map[string]int{}
	paths := []string{"/first", "/second"}
	if !w.has(twoDirectories) {
		paths = paths[:1]
	}
	for _, o.Path = range paths {
		d, err := engine.OpenDir(o)
		if err != nil {
			return err
		}
		d.SetProducerExpiry(1 << 60)
		w.dirs = append(w.dirs, d)
		if w.lossIsUnreported && !d.TailLost() {
			w.failf("the start does not report that records may be lost")
		}
	}
	w.isRunning, w.lossIsUnreported = true, false
	var errs []error
	futures, departures := w.dirs.FinishMoves()
	if w.has(resumesMoves) {
		w.futures, futures = futures, nil
	}
	for _, f := range futures {
		errs = append(errs, f.Discard())
	}
	for _, x := range departures {
		errs = append(errs, x.Discard())
	}
	for _, d := range w.dirs {
		syncsTail = syncsTail && !d.TailLost()
		errs = append(errs, d.MarkLossReported(), d.Err())
	}
	err := errors.Join(errs...)
	for _, p := range w.partitions {
		if syncsTail && err == nil && p.written > p.durable {
			w.reach("a sync of the records that a kill has left")
			p.promise(p.written)
		}
	}
	return err
}

// open recovers a log at its first use since the start, and checks it.
func (w *world) open(p *partition) error {
	if p.log != nil {
		return nil
	}
	l := w.dirs.Log(p.topic, p.id, p.number, p.config, w.dirs[0].ID())
	if err := w.retry(l.Ready); err != nil {
		return err
	}
	if p.start == math.MaxInt64 { // the records of an interrupted removal may return until the next flush
		_ = w.disk.SyncDir(path.Join(l.Dir().Path(), p.String())) // the partition directory may be missing
		for _, d := range w.dirs {
			_ = w.disk.SyncDir(d.Path())
		}
		p.inexactBelow = math.MaxInt64
		// The log may or may not remember their sequences, so the producers begin new epochs.
		for id := 1; id < len(p.producerEpochs); id++ {
			p.raiseProducerEpoch(int64(id))
		}
	}
	w.checkStoredHighWatermark(p, l)
	if err := w.learnSplit(p, l); err != nil {
		return err
	}
	p.recoveredTo(w, l.LogEnd())
	l.NoteHighWatermark(p.highWatermark)
	closed := summaryOf(l, p.highWatermark)
	if err := w.checkAcceptedLosses(p, l); err != nil {
		return err
	}
	if err := w.check(p, l); err != nil {
		return err
	}
	if opened := summaryOf(l, p.highWatermark); w.isAfterCleanStop && !w.mayHaveStaleCaches && opened != closed {
		w.failf("the table of logs has %+v for %v, and its files have %+v", closed, p, opened)
	}
	w.checkStateFiles(p, l)
	p.log = l
	p.isChanging = false
	p.cleaning = nil
	return w.resumeMove(p)
}

func (w *world) stopCleanly() error {
	w.observe(true)
	w.isRunning = false
	for _, p := range w.partitions {
		if p.move != nil {
			p.move.Close()
		}
	}
	for _, d := range w.dirs {
		if err := d.Close(true); err != nil {
			return err
		}
	}
	w.runJobs()
	for _, p := range w.partitions {
		if p.log != nil {
			p.promise(p.end)
		}
	}
	return nil
}

// runOne runs the oldest job of a queue, and reports whether there was one.
func runOne(queue *[]func()) bool {
	if len(*queue) == 0 {
		return false
	}
	job := (*queue)[0]
	*queue = (*queue)[1:]
	job()
	return true
}

func (w *world) runUrgentJobs() {
	for runOne(&w.jobs) {
	}
}

func (w *world) runJobs() {
	for runOne(&w.jobs) || runOne(&w.rest) {
	}
}

// retry calls f until it no longer returns engine.ErrWait. It runs as few jobs as possible.
func (w *world) retry(f func() error) error {
	for idle := 0; idle < 100; {
		if err := f(); !errors.Is(err, engine.ErrWait) {
			return err
		}
		if !runOne(&w.jobs) && !runOne(&w.rest) {
			idle++
		}
	}
	return errors.New("the call waits for ever")
}
