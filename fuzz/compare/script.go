package compare

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"path"
	"slices"
	"strings"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/testing/secondreader"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// Bits in the first byte of a script.
const (
	firstIsFsync = 1 << iota
	firstIsCompacted
	secondIsFsync
	writesDirectly
	limitsRetention
)

// operations lists the operations of a script; see world.do. Any other byte selects one of them, so
// a letter that occurs several times is more frequent.
const operations = "aaaaiTTTCAAgjjjfsretdRcnwwxSuDkpqh"

// slowOperations are selected only by their letters.
const slowOperations = "EF"

// longestScript is the limit for the operations of one input.
const longestScript = 40

// Directory builds a data directory with a script. After each stop, kill and power cut, the broker
// must serve what the second reader finds in the files. Those records must be the appended ones, and
// none that was durable may be missing.
//
// A script is a byte of options, and then two bytes for each operation: a letter and an argument.
func Directory(t T, script []byte) {
	if w := runScript(t, Expand("Directory", script)); w != nil {
		w.restart('k', 0)
	}
}

// world is a data directory in memory, with the broker's engine on it. Background work runs only in
// runJobs.
type world struct {
	t          T
	options    byte
	files      memFiles
	dir        *engine.Dir
	partitions [2]*partition
	current    int // index of the partition that operations apply to
	jobs       []func()
	boot       int
	starts     uint64
	now        int64
	serial     int  // the number of records so far, which makes each value unique
	dying      bool // the disk fails, and a power cut follows
}

// partition is a log, and what the script knows about it.
type partition struct {
	topic secondreader.Topic
	log   *engine.Log
	// appended has the records that the log may have, by offset.
	appended map[int64]secondreader.Record
	produced []record.Batch // the batches of producers among them, which decide the next sequences
	durable  int64          // a power cut keeps the records below this offset
	// visible is the offset below which records were acknowledged to readers. No truncation goes below.
	visible int64
	deleted int64 // records below this offset may have been deleted
	epoch   int32
	hasGaps bool
	// wasSynced means that a sync has made records durable in the partition directory.
	wasSynced bool
	// unreplayable is the offset below which the batches were gone when the script removed producer
	// files. The log may have forgotten the sequences of those batches, but of no others.
	unreplayable int64
}

func (p *partition) dirName() string { return p.topic.Name + "-0" }

// forgetFrom removes the records from offset on.
func (p *partition) forgetFrom(offset int64) {
	maps.DeleteFunc(p.appended, func(at int64, _ secondreader.Record) bool { return at >= offset })
	p.produced = slices.DeleteFunc(p.produced, func(b record.Batch) bool { return b.NextOffset() > offset })
	p.durable, p.visible = min(p.durable, offset), min(p.visible, offset)
	p.unreplayable = min(p.unreplayable, offset)
}

// nextSequence returns the sequence that follows the last batch of a producer. If the log was
// allowed to forget that batch and has done so, the producer begins again at 0.
func (p *partition) nextSequence(id int64, known []engine.Producer) int32 {
	isRemembered := slices.ContainsFunc(known, func(k engine.Producer) bool { return k.ID == id && k.Last })
	for _, b := range slices.Backward(p.produced) {
		if b.ProducerID() == id && (isRemembered || b.NextOffset() > p.unreplayable) {
			return b.LastSequence() + 1
		}
	}
	return 0
}

func newWorld(t T, options byte) *world {
	w := &world{t: t, options: options, files: memFiles{vfs.NewMem()}, now: brokerNow}
	for i, topic := range []secondreader.Topic{
		{Name: "a", ID: secondreader.ID{1}, Fsync: options&firstIsFsync != 0, Compact: options&firstIsCompacted != 0},
		{Name: "b", ID: secondreader.ID{2}, Fsync: options&secondIsFsync != 0},
	} {
		w.partitions[i] = &partition{topic: topic, appended: map[int64]secondreader.Record{}, epoch: 1, hasGaps: topic.Compact}
	}
	w.start()
	return w
}

func operationOf(b byte) byte {
	if strings.IndexByte(operations+slowOperations, b) < 0 {
		return operations[int(b)%len(operations)]
	}
	return b
}

// Describe returns the script in an input as text, or "" if the target has no script.
func Describe(target string, input []byte) string {
	input = Expand(target, input)
	switch {
	case target == "DirectoryDamage" && len(input) > scriptAt:
		input = input[scriptAt:min(len(input), scriptAt+1+longestScript)]
	case target != "Directory" || len(input) == 0:
		return ""
	}
	text := fmt.Sprintf("options %05b:", input[0]%32)
	for at := 1; at+1 < min(len(input), 1+2*longestScript); at += 2 {
		text += fmt.Sprintf(" %c%d", operationOf(input[at]), input[at+1])
	}
	return text
}

func runScript(t T, script []byte) *world {
	if len(script) < 3 {
		return nil
	}
	w := newWorld(t, script[0])
	script = script[1:min(len(script), 1+2*longestScript)]
	for ; len(script) >= 2; script = script[2:] {
		op, argument := operationOf(script[0]), script[1]
		wasDying := w.dying
		if err := w.do(op, argument); err != nil && !wasDying {
			t.Fatalf("operation %c %d: %v", op, argument, err)
		}
		if wasDying && w.dying {
			w.runJobs()
			w.restart('p', argument)
		}
	}
	return w
}

func (w *world) bootID() string { return fmt.Sprint("boot ", w.boot) }

// start opens the directory. All sizes are tiny, so that a short script fills segments and journals.
func (w *world) start() { must(w.t, w.tryStart()) }

func (w *world) tryStart() (err error) {
	w.starts++
	o := engine.DirOptions{FS: w.files.Mem, Path: dataPath, BootID: w.bootID(), JournalBytes: 32 << 10,
		Rand: rand.New(rand.NewPCG(w.starts, 1)).Uint64, Go: func(job func()) { w.jobs = append(w.jobs, job) }}
	if w.options&writesDirectly != 0 {
		o.Cache = segment.NewCache(segment.CacheOptions{Bytes: 1 << 20, BufferBytes: 256 << 10, BatchBytes: 80, StreamBytes: 160})
	}
	if w.dir, err = engine.OpenDir(o); err != nil {
		return err
	}
	for _, p := range w.partitions {
		w.attach(p)
	}
	return nil
}

// interruptStart starts on a disk that fails after some file operations ('E'), or that is full ('F').
// Then the power fails.
func (w *world) interruptStart(how, argument byte) {
	if how == 'E' {
		w.files.SetHook(failAt(int(argument), math.MaxInt))
	} else {
		w.files.SetCapacity(1)
	}
	err := w.tryStart()
	if err == nil {
		w.runJobs()
	}
	left := memFiles{w.files.CrashClone(rand.New(rand.NewPCG(uint64(argument), 2)), int(argument%3)*45)}
	left.SetCapacity(0)
	w.files.SetHook(nil)
	if err == nil {
		_ = w.dir.Close(false) // as in stop
	}
	w.files, w.jobs = left, nil
	w.boot++
}

func (w *world) attach(p *partition) {
	c := engine.Config{SegmentBytes: 700, SegmentIndexBytes: 480, IndexInterval: 100, FileDeleteDelayMs: 1000,
		Durable: p.topic.Fsync, Compacted: p.topic.Compact, KeepAll: p.topic.Compact, MinCleanableRatio: -1, DeleteRetentionMs: 1000}
	if w.options&writesDirectly != 0 {
		c.SegmentBytes = 8 << 10 // direct writes need whole blocks
	}
	if w.options&limitsRetention != 0 {
		c.RetentionBytes = 500
	}
	p.log = w.dir.Log(p.topic.Name, p.topic.ID, 0, c)
}

func (w *world) runJobs() {
	for len(w.jobs) > 0 {
		job := w.jobs[0]
		w.jobs = w.jobs[1:]
		job()
	}
}

// retry calls f until it no longer returns engine.ErrWait.
func (w *world) retry(f func() error) error {
	for range 100 {
		if err := f(); !errors.Is(err, engine.ErrWait) {
			return err
		}
		w.runJobs()
	}
	return errors.New("the call waits for ever")
}

// do runs one operation.
func (w *world) do(op, argument byte) (err error) {
	p := w.partitions[w.current]
	l := p.log
	producer := record.BuildOptions{Idempotent: true, ProducerID: 1 + int64(argument&1), Transactional: true}
	between := func(from, to int64) int64 { return from + int64(argument)*(to-from+1)/256 }
	durableTo := int64(0)
	switch op {
	case 'a':
		return w.appendRecords(p, record.BuildOptions{}, argument)
	case 'i': // an idempotent producer
		return w.appendRecords(p, record.BuildOptions{Idempotent: true, ProducerID: 3}, argument)
	case 'T':
		return w.appendRecords(p, producer, argument)
	case 'C', 'A': // commit or abort
		_, b := record.AppendControl(nil, record.Marker{Commit: op == 'C', ProducerID: producer.ProducerID, Timestamp: w.now})
		return w.append(p, b, 0)
	case 'g': // a follower gets a batch after a gap
		p.hasGaps = true
		return w.append(p, w.build(record.BuildOptions{}, argument), 1+int64(argument%3))
	case 'j': // make the log durable with the journal
		if durableTo, err = l.Commit(); err == nil && w.dir.JournalStats().Groups == 0 {
			err = w.dir.Tick(w.now) // creates the first file
			w.runJobs()
		}
	case 'f':
		durableTo, err = l.Flush()
	case 's': // sync without a new mark in the table
		durableTo, err = l.Sync()
	case 'r':
		err = l.Roll()
	case 'e':
		p.epoch += 1 + int32(argument%3)
	case 't':
		return w.truncate(p, between(max(p.visible, l.LogStart()), l.LogEnd()))
	case 'd': // a request deletes records
		p.deleted = max(p.deleted, between(l.LogStart(), l.LogEnd()))
		if err = w.publish(p); err == nil {
			err = l.DeleteBefore(between(l.LogStart(), l.LogEnd()))
		}
	case 'R':
		if err = w.publish(p); err == nil {
			p.deleted = max(p.deleted, l.LogEnd())
			if _, err = l.Retain(w.now, l.LogEnd()); err == nil {
				p.deleted = l.LogStart()
			}
		}
	case 'c':
		if err = w.publish(p); err == nil && p.topic.Compact {
			err = w.retry(func() error {
				_, err := engine.NewCleaner(engine.CleanerOptions{KeyBytes: 4096, IOBytes: 300}).Clean(l, w.now, l.LogEnd())
				return err
			})
		}
	case 'n': // continue with the other partition
		w.current = 1 - w.current
	case 'w':
		w.runJobs()
	case 'x':
		w.now += 100 * int64(argument)
		err = w.dir.Tick(w.now)
		w.runJobs()
	case 'u': // close the files of an unused log
		l.Idle(w.now, 0)
	case 'D': // delete the topic, and create another one with its name
		if argument%2 == 0 {
			err = l.Remove()
		} else if !p.wasSynced {
			// Mem may keep any unsynced record at once. The kernel writes it later than the next tick
			// syncs the slot, which names the topic of the partition directory.
			err = w.dir.Tick(w.now)
		}
		if err != nil {
			p.deleted = math.MaxInt64 // the topic stays, but its partition directory may be gone
			return err
		}
		p.forgetFrom(0)
		p.deleted = 0
		p.topic.ID[1] = p.topic.ID[1] + 1
		p.wasSynced = false
		w.attach(p)
	case 'h': // the power fails after some file operations of the next step
		w.dying = true
		w.files.SetHook(failAt(int(argument%32), math.MaxInt))
	default:
		w.restart(op, argument)
	}
	if err == nil {
		p.wasSynced = p.wasSynced || (op != 'j' && durableTo > p.durable)
		p.durable = max(p.durable, durableTo)
	}
	return err
}

// publish flushes the log and moves the high watermark to its end.
func (w *world) publish(p *partition) error {
	to, err := p.log.Flush()
	if err == nil {
		p.durable, p.visible = max(p.durable, to), to
		p.log.NoteHighWatermark(to)
	}
	return err
}

func (w *world) truncate(p *partition, offset int64) error {
	// The cut moves back to the start of a batch, which has up to three records.
	p.durable = min(p.durable, max(offset-2, 0))
	if err := p.log.TruncateTo(offset); err != nil {
		return err
	}
	if end := p.log.LogEnd(); end > offset || end < offset-2 {
		w.t.Fatalf("the log ends at %d after a truncation to %d", end, offset)
	}
	p.forgetFrom(p.log.LogEnd())
	// The new leader may have batches of an epoch below that of the removed ones.
	return w.retry(func() error {
		epoch, err := p.log.LatestEpoch()
		if err == nil && epoch >= 0 {
			p.epoch = epoch
		}
		return err
	})
}

// build returns a batch. The argument selects the number of records, their keys, size and time.
func (w *world) build(o record.BuildOptions, argument byte) record.Batch {
	if argument%16 == 15 {
		o.Codec = record.Snappy
	}
	var builder record.Builder
	builder.Reset(o)
	for i := range 1 + argument%3 {
		w.serial++
		value := fmt.Appendf(bytes.Repeat([]byte{'v'}, int(argument)/2), "%d", w.serial)
		if argument%8 == 7 && i == 0 {
			value = nil
		}
		builder.Add(w.now+int64(w.serial*10)-int64(argument%32), []byte{'a' + (argument>>2+i)%4}, value)
	}
	_, b, err := builder.Build(nil)
	must(w.t, err)
	return b
}

func (w *world) appendRecords(p *partition, o record.BuildOptions, argument byte) error {
	var known []engine.Producer
	if err := w.retry(func() (err error) { known, err = p.log.Producers(); return err }); err != nil {
		return err
	}
	o.BaseSequence = p.nextSequence(o.ProducerID, known)
	return w.append(p, w.build(o, argument), 0)
}

// append appends a batch, after a gap of that many offsets.
func (w *world) append(p *partition, b record.Batch, gap int64) error {
	return w.retry(func() error {
		b.Stamp(p.log.LogEnd()+gap, p.epoch)
		records, err := secondreader.Batch(b).Records()
		must(w.t, err)
		for _, r := range records { // an append that fails may have reached the disk
			p.appended[r.Offset] = r
		}
		if b.ProducerID() >= 0 && !b.Control() {
			p.produced = append(p.produced, b)
		}
		if gap > 0 {
			return p.log.AppendFollower(b, w.now)
		}
		a, err := p.log.AppendChecked(b, p.epoch, w.now, engine.Checks{AwaitsFlush: p.topic.Fsync})
		if err == nil && (a.Duplicate || a.BaseOffset != records[0].Offset) {
			w.t.Fatalf("the append at offset %d returns %+v", records[0].Offset, a)
		}
		return err
	})
}

// stop ends the process: 'k' kills it, 'p' cuts the power, 'q' stops it cleanly, and 'S' also
// replaces the marker by that of Kafka. The files are then those that the next start finds.
func (w *world) stop(how, argument byte) (kept [2]int64) {
	// Without its slot, a log that is not compacted does not know that it has gaps.
	if how == 'S' && slices.ContainsFunc(w.partitions[:], func(p *partition) bool { return p.hasGaps && !p.topic.Compact }) {
		how = 'q'
	}
	if w.dying && how != 'q' {
		how = 'p'
	}
	for i, p := range w.partitions {
		kept[i] = p.log.WrittenTo()
		if how == 'q' || how == 'S' {
			kept[i] = p.log.LogEnd()
		}
	}
	if how == 'q' || how == 'S' {
		err := w.dir.Close(true)
		if w.dying {
			how = 'p'
		} else {
			must(w.t, err)
		}
		w.runJobs()
	}
	percent := 100
	if how == 'p' {
		percent, kept = int(argument)%100, [2]int64{w.partitions[0].durable, w.partitions[1].durable}
		w.boot++
	}
	left := memFiles{w.files.CrashClone(rand.New(rand.NewPCG(uint64(argument), 1)), percent)}
	w.files.SetHook(nil)
	_ = w.dir.Close(false) // gives back the buffers; it fails if the directory is closed or offline
	w.files = left
	w.jobs = nil
	w.dying = false
	if how == 'S' {
		w.files.write(w.t, ".kafka_cleanshutdown", []byte(`{"version":0,"brokerEpoch":-1}`))
		if argument%2 == 1 { // a crash of Kafka
			w.files.write(w.t, ".kafka_cleanshutdown", []byte(`{"millrace":0}`))
		}
	}
	return kept
}

// cacheSuffixes are the ends of the names of the files that recovery rebuilds.
var cacheSuffixes = []string{".index", ".timeindex", ".txnindex", "leader-epoch-checkpoint", "millrace-aborts", ".snapshot", ".producers"}

// removeCaches removes the caches whose bit is set in mask. It returns the partition directories
// that have lost a producer file.
func (w *world) removeCaches(mask byte) (lostProducers []string) {
	for _, name := range w.files.all(w.t) {
		if i := cacheKind(name); i >= 0 && mask>>i&1 != 0 {
			must(w.t, w.files.Remove(path.Join(dataPath, name)))
			if ext := path.Ext(name); ext == ".snapshot" || ext == ".producers" {
				// Only these files know the transactions of deleted segments, so a return would change the log.
				must(w.t, w.files.SyncDir(path.Join(dataPath, path.Dir(name))))
				lostProducers = append(lostProducers, path.Dir(name))
			}
		}
	}
	return lostProducers
}

// cacheKind returns an index of cacheSuffixes, or -1.
func cacheKind(name string) int {
	name = strings.Replace(name, engine.EpochsSumName, "leader-epoch-checkpoint", 1)
	return slices.IndexFunc(cacheSuffixes, func(suffix string) bool { return strings.HasSuffix(name, suffix) })
}

// restart stops the process, starts it again, and compares. With an argument from 128 on, caches
// are removed in between.
func (w *world) restart(how, argument byte) {
	var kept [2]int64
	var lostProducers []string
	if how == 'E' || how == 'F' {
		kept = w.stop('p', argument%2*70)
		w.interruptStart(how, argument)
	} else {
		kept = w.stop(how, argument)
		if argument >= 128 {
			lostProducers = w.removeCaches(argument)
		}
	}
	want, errs := w.predict()
	w.start()
	for i, p := range w.partitions {
		must(w.t, errs[i]) // a crash never damages a log
		must(w.t, w.retry(p.log.Ready))
		w.compareWithScript(p, want[i], kept[i])
		batches, err := w.compareBatches(p, want[i])
		must(w.t, err)
		w.compareTransactions(p, want[i], batches)
		w.compareLookups(p, want[i], batches)
		p.forgetFrom(want[i].End)
		if slices.Contains(lostProducers, p.dirName()) {
			p.unreplayable = want[i].End
			if len(want[i].Batches) > 0 {
				p.unreplayable = want[i].Batches[0].Base()
			}
		}
	}
}
