package model

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/internal/testing/secondreader"
	"github.com/millrace/millrace/internal/vfs"
)

// faults describes the damage of the subject since its last repair.
type faults struct {
	story    []string        // all damage of the script, for messages
	segments map[string]bool // the damaged log files
	// lacksWitness means that one of witnessKinds was damaged, without which other damage is unseen.
	lacksWitness     bool
	hasChangedBytes  bool               // a log file has more damage than missing batches
	hasChangedEpochs bool               // leader-epoch-checkpoint was damaged, or a power cut may have lost it
	hasMovedBatch    bool               // only its neighbours show that a batch has a wrong base offset or epoch
	hasPiecesOfTwin  bool               // a crash has interrupted a repair, which may have replaced some segments
	hasGivenUp       bool               // the log has fillers for the removed batches, although its twin has them
	hasOlderCopy     bool               // a log file was replaced by an earlier version
	hasLostEnd       bool               // the last log file was removed, which raises an alarm
	lacksAbortHashes bool               // millrace-aborts was damaged
	hasMovedAbort    bool               // an entry of a transaction index has another first offset
	hasChangedLength bool               // a batch may seem to include the following ones
	nearby           []batchcheck.Range // the offsets of the damaged segments and their predecessors
	removed          map[int64]bool     // base offsets of the batches that were removed from their files
	hidesTimestamp   map[int64]bool     // base offsets of the batches whose headers were changed
}

// allowErrors reports whether the subject may refuse an answer. Damaged caches are no reason.
func (f *faults) allowErrors() bool { return len(f.segments) > 0 }

// isNear reports whether an offset lies in a damaged segment or in the one before it.
func (f *faults) isNear(offset int64) bool {
	return slices.ContainsFunc(f.nearby, func(r batchcheck.Range) bool { return r.From <= offset && offset < r.To })
}

// hidesTimestampIn reports whether a batch from one base offset to another, inclusive, has a
// changed header. A changed filler ages with its own file, and so do the fillers before it.
func (f *faults) hidesTimestampIn(first, last int64) bool {
	for base := first; base <= last; base++ {
		if f.hidesTimestamp[base] {
			return true
		}
	}
	return false
}

// forgetSegments notes that the records are whole again. Damaged caches may have stayed.
func (f *faults) forgetSegments() {
	*f = faults{story: f.story, lacksWitness: f.lacksWitness, lacksAbortHashes: f.lacksAbortHashes}
}

// mayLose reports whether the subject serves fillers for its removed batches.
func (w *twins) mayLose() bool { return w.subject.config.Alone || w.faults.hasGivenUp }

// isLost reports whether a batch is gone from such a log.
func (w *twins) isLost(base int64) bool { return w.mayLose() && w.faults.removed[base] }

// kindOf returns the suffix of a file with an offset in its name, and otherwise the name.
func kindOf(name string) string { return strings.TrimLeft(path.Base(name), "0123456789") }

// witnessKinds are the files that tell which records a log must have.
var witnessKinds = []string{tableName, engine.ManifestName, ".kafka_cleanshutdown", "log-start-offset-checkpoint",
	"recovery-point-offset-checkpoint", "cleaner-offset-checkpoint", "millrace-compaction", "partition.metadata"}

// files returns the paths of the subject's files by their kinds.
func (w *twins) files() map[string][]string {
	found := map[string][]string{}
	for _, dir := range []string{twinDirectory, twinPartition} {
		entries, _ := w.subject.disk.ReadDir(dir) // an empty log has no partition directory
		for _, e := range entries {
			kind := kindOf(e.Name())
			isUnused := strings.HasSuffix(kind, ".deleted") || strings.HasSuffix(kind, ".spare")
			if !isUnused && (dir == twinPartition || slices.Contains(witnessKinds, kind)) {
				found[kind] = append(found[kind], path.Join(dir, e.Name()))
			}
		}
	}
	return found
}

func (w *twins) readFile(name string) []byte {
	content, _ := vfs.ReadFile(w.subject.disk, name, 1<<20) // a missing file counts as empty
	return content
}

// rememberFiles keeps copies of the files of the partition, which damage may put back later.
func (w *twins) rememberFiles() {
	for kind, names := range w.files() {
		if w.faults.allowErrors() || slices.Contains(witnessKinds, kind) {
			continue
		}
		for _, name := range names {
			content, known := w.readFile(name), w.versions[name]
			if len(known) == 0 || !bytes.Equal(known[len(known)-1], content) {
				w.versions[name] = append(known, content)
			}
		}
	}
}

// damage changes one file of the subject: any file ('D') or a log file in any way ('L'), or it puts
// an older copy of a sealed log file back ('O'), or removes batches from one ('M'). The low two bits
// of the argument tell how the log is closed meanwhile, and with the next two set 'L' leaves it open.
// The other choices are random.
func (w *twins) damage(op, argument byte) {
	if w.appended.end == 0 {
		return
	}
	w.settle()
	r := rand.New(rand.NewPCG(uint64(argument), uint64(w.options)))
	if op == 'L' && argument&12 == 12 {
		w.flipInOpenLog(r)
		return
	}
	w.interrupt("kqpu"[argument&3], func() {
		files, kind := w.files(), ".log"
		if op == 'D' {
			kinds := append(slices.Sorted(maps.Keys(files)), ".timeindex", ".txnindex", "leader-epoch-checkpoint")
			kind = kinds[r.IntN(len(kinds))]
		}
		names, way := files[kind], r.IntN(waysToSpoil)
		if op == 'O' || op == 'M' {
			names = names[:max(len(names)-1, 0)]
			way = map[byte]int{'O': olderCopy, 'M': removal + r.IntN(2)}[op]
		}
		if len(names) > 0 && (argument&3 != 3 || path.Dir(names[0]) == twinPartition) {
			w.damageFile(names[r.IntN(len(names))], way, r)
		}
	})
	// If only the last batch contradicts the checkpoint, either may be wrong, and the replica is
	// copied.
	list := w.appended.batches
	if n := len(list); w.faults.hasChangedEpochs && (n <= 1 || list[n-2].bytes.LeaderEpoch() != list[n-1].bytes.LeaderEpoch() || w.appended.start > 0) {
		if w.subject.call(func(*engine.Log) error { return nil }) == nil && engine.DamageOf(w.subject.log).Whole() {
			w.copyTwin()
		}
	}
}

// flipInOpenLog changes a bit of a log file in place. Reads do not verify the batches that the
// process has just written, so it opens the log again first.
func (w *twins) flipInOpenLog(r *rand.Rand) {
	w.interrupt('u', func() {})
	w.flush()
	names := w.files()[".log"]
	if len(names) == 0 {
		return
	}
	name := names[r.IntN(len(names))]
	before := w.readFile(name)
	used := len(bytes.TrimRight(before, "\x00"))
	if used == 0 {
		return
	}
	after, at := bytes.Clone(before), r.IntN(used)
	after[at] ^= 1 << r.IntN(8)
	if !w.noteDamage(name, before, after) {
		return
	}
	w.faults.story = append(w.faults.story, fmt.Sprintf("%s: the open %s has %#x at %d", w.operation, path.Base(name), after[at], at))
	f, err := w.subject.disk.OpenFile(name, os.O_RDWR, 0)
	w.must(err)
	_, err = f.WriteAt(after[at:at+1], int64(at))
	w.must(errors.Join(err, f.Sync(), f.Close()))
}

// settle makes the records durable, and the marks in the table, too. Damage above these marks would
// look like an incomplete write.
func (w *twins) settle() {
	w.flush()
	w.tick(w.subject)
	w.must(w.subject.disk.SyncFS(twinDirectory))
	w.settledTo = w.appended.end
}

func (w *twins) damageFile(name string, way int, r *rand.Rand) {
	before := w.readFile(name)
	after, how := w.spoil(name, before, way, r)
	if (after != nil && bytes.Equal(before, after)) || !w.noteDamage(name, before, after) {
		return
	}
	w.faults.story = append(w.faults.story, fmt.Sprintf("%s: %s %s", w.operation, path.Base(name), how))
	w.reach("damage of " + kindOf(name))
	w.hasDamagedState = w.hasDamagedState || slices.Contains([]string{".producers", ".snapshot", ".txnindex"}, kindOf(name))
	disk := w.subject.disk
	w.must(disk.Remove(name))
	if after != nil {
		f, err := disk.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644)
		w.must(err)
		_, err = f.WriteAt(after, 0)
		w.must(errors.Join(err, f.Sync(), f.Close(), disk.SetModTime(name, time.UnixMilli(w.now))))
	} else if stem, isLog := strings.CutSuffix(name, ".log"); isLog && r.IntN(2) == 0 {
		for _, suffix := range []string{".index", ".timeindex", ".txnindex"} {
			_ = disk.Remove(stem + suffix) // the file may be missing
		}
	}
	w.must(disk.SyncDir(path.Dir(name)))
}

// The ways to damage a file. All further ones up to waysToSpoil flip a bit.
const (
	olderCopy = iota
	removal
	truncationAtBatch
	truncation
	zeros
	waysToSpoil = 11
)

// spoil returns the damaged content of a file, or nil for its removal.
func (w *twins) spoil(name string, content []byte, way int, r *rand.Rand) (after []byte, how string) {
	used := len(bytes.TrimRight(content, "\x00"))
	if way == olderCopy {
		older := append(slices.Clone(w.versions[name]), content)
		return append([]byte{}, older[r.IntN(max(len(older)-1, 1))]...), "is an older copy"
	}
	if way == removal || used == 0 {
		return nil, "is removed"
	}
	after, at := bytes.Clone(content), r.IntN(used)
	switch way {
	case truncationAtBatch, truncation:
		if kindOf(name) == ".log" && way == truncationAtBatch {
			batches, _ := secondreader.Split(content[:at], 0)
			at = len(slices.Concat(batches...))
		}
		return after[:at], fmt.Sprint("is truncated to ", at)
	case zeros:
		end := min(at+1+r.IntN(200), used)
		clear(after[at:end])
		return after, fmt.Sprint("has zeros from ", at, " to ", end)
	}
	bit := r.IntN(1 + r.IntN(8)) // a low bit is more likely to leave a plausible value
	after[at] ^= 1 << bit
	return after, fmt.Sprint("has a flip of bit ", bit, " at ", at)
}

// noteDamage adds a change of a file to the faults. It returns false for damage that
// docs/format.md lists as unseen, which the script then leaves out.
func (w *twins) noteDamage(name string, before, after []byte) bool {
	f, kind := &w.faults, kindOf(name)
	if f.segments == nil {
		f.segments = map[string]bool{}
		f.removed, f.hidesTimestamp = map[int64]bool{}, map[int64]bool{}
	}
	switch {
	case slices.Contains(witnessKinds, kind):
		if len(f.segments) > 0 || f.lacksWitness {
			return false
		}
		f.lacksWitness = true
	case kind == "leader-epoch-checkpoint":
		if after != nil && (len(f.segments) > 0 || w.appended.start == w.appended.end) {
			return false
		}
		f.hasChangedEpochs, f.lacksWitness = true, f.lacksWitness || after != nil
	case kind == engine.AbortSumsName:
		if f.hasMovedAbort {
			return false
		}
		f.lacksAbortHashes = true
	case kind == ".txnindex" && changesFirstOffset(before, after):
		if f.lacksAbortHashes {
			return false
		}
		f.hasMovedAbort = true
	case kind == ".log":
		return !f.lacksWitness && !f.hasMovedBatch && w.noteSegmentDamage(name, before, after)
	}
	return true
}

// changesFirstOffset reports whether an entry of a transaction index differs in its first offset.
// Only the hash of the index shows that if the transaction began in an earlier segment.
func changesFirstOffset(before, after []byte) bool {
	const entrySize = 34
	const from, to = 10, 18
	for at := 0; at+entrySize <= min(len(before), len(after)); at += entrySize {
		if !bytes.Equal(before[at+from:at+to], after[at+from:at+to]) {
			return true
		}
	}
	return false
}

func (w *twins) noteSegmentDamage(name string, before, after []byte) bool {
	f := &w.faults
	var all []secondreader.Batch // of all segments
	first, count := 0, 0
	logs := w.files()[".log"]
	for _, other := range logs {
		batches, _ := secondreader.Split(w.readFile(other), 0)
		if other == name {
			first, count = len(all), len(batches)
		}
		all = append(all, batches...)
	}
	leavesNoTrace := after != nil || first == 0 || all[first-1].End() <= w.appended.start || f.segments[logs[len(logs)-2]]
	if w.subject.config.Alone && name == logs[len(logs)-1] && leavesNoTrace && len(after) != len(before) {
		return false // such a log counts as restored from a backup
	}
	own := all[first : first+count]
	isUnreadable := len(bytes.TrimRight(before, "\x00")) > len(slices.Concat(own...)) || (w.subject.config.Alone && f.hasChangedLength)
	if f.segments[name] && (isUnreadable || slices.ContainsFunc(own, w.isMisplaced)) {
		return false // the model could not tell which batches further damage hits
	}
	isOlderCopy := slices.ContainsFunc(w.versions[name], func(older []byte) bool { return bytes.Equal(after, older) })
	if isOlderCopy && len(after) == len(before) {
		return false // the manifest knows only the size
	}
	left, rest := secondreader.Split(after, 0)
	var removed, hidden []int64
	at := 0
	for i := first; i < first+count; i++ {
		b := all[i]
		now := secondreader.Batch(after[min(at, len(after)):min(at+len(b), len(after))])
		at += len(b)
		switch {
		case len(now) < len(b):
			removed = append(removed, b.Base())
		case bytes.Equal(now, b):
		case len(after) == len(before) && bytes.Equal(now[8:12], b[8:12]) && now.Magic() == 2 && (now.ChecksumIsRight() || bytes.Equal(now[16:], b[16:])):
			if len(f.segments) > 0 || w.appended.start == w.appended.end || w.fitsBetweenNeighbours(now, all, i) {
				return false
			}
			hidden, f.hasMovedBatch = append(hidden, b.Base()), true
		default:
			hidden = append(hidden, b.Base())
			if isOlderCopy && !slices.ContainsFunc(left, func(other secondreader.Batch) bool { return other.Base() == b.Base() }) {
				removed = append(removed, b.Base()) // another batch has its place
			}
			f.hasChangedLength = f.hasChangedLength || !bytes.Equal(now[8:12], b[8:12])
		}
	}
	for _, base := range removed {
		f.removed[base] = true
	}
	for _, base := range hidden {
		f.hidesTimestamp[base] = true
	}
	// A preallocated copy may bring back the size in the manifest, with zeros for the removed
	// headers.
	if whole, err := w.twin.disk.Stat(name); err == nil && len(rest) > 0 && len(before) < len(after) && whole.Size() == int64(len(after)) {
		maps.Copy(f.hidesTimestamp, f.removed)
	}
	f.hasChangedBytes = f.hasChangedBytes || len(rest) > 0 || !bytes.HasPrefix(before, after)
	f.hasOlderCopy = f.hasOlderCopy || isOlderCopy
	f.segments[name] = true
	i := slices.Index(logs, name)
	if i == len(logs)-1 && after == nil {
		f.hasLostEnd = true
		clear(w.versions) // appends may bring the previous segment back to the size of an older copy
	}
	f.nearby = append(f.nearby, batchcheck.Range{From: baseAt(logs, max(i-1, 0)), To: baseAt(logs, i+1)})
	return true
}

// isInGap reports whether compaction may have removed an offset, and no log file of the subject has
// it.
func (w *twins) isInGap(offset int64) bool {
	return offset < w.appended.cleanedTo && !slices.ContainsFunc(w.files()[".log"], func(name string) bool {
		batches, _ := secondreader.Split(w.readFile(name), 0)
		return slices.ContainsFunc(batches, func(b secondreader.Batch) bool { return b.Base() <= offset && offset < b.End() })
	})
}

// baseAt returns the base offset of the log file with index i, or MaxInt64 behind the last one.
func baseAt(logs []string, i int) int64 {
	if i == len(logs) {
		return math.MaxInt64
	}
	base, _ := strconv.ParseInt(strings.TrimSuffix(path.Base(logs[i]), ".log"), 10, 64) // the engine has named the file
	return base
}

// fitsBetweenNeighbours reports whether a batch with another base offset or leader epoch could be
// the one with index i. No checksum covers these two fields.
func (w *twins) fitsBetweenNeighbours(b secondreader.Batch, all []secondreader.Batch, i int) bool {
	from, to := int64(0), w.appended.end
	lowest, highest := int32(-1), int32(math.MaxInt32)
	if i > 0 {
		from, lowest = all[i-1].End(), all[i-1].LeaderEpoch()
	}
	if i+1 < len(all) {
		to, highest = all[i+1].Base(), all[i+1].LeaderEpoch()
	}
	return from <= b.Base() && b.End() <= to && lowest <= b.LeaderEpoch() && b.LeaderEpoch() <= highest
}

// beginsWithMisplacedBatch reports whether the first batch in the subject's files has a changed header.
func (w *twins) beginsWithMisplacedBatch() bool {
	for _, name := range w.files()[".log"] {
		if batches, _ := secondreader.Split(w.readFile(name), 0); len(batches) > 0 {
			return w.isMisplaced(batches[0])
		}
	}
	return false
}

// isMisplaced reports whether no appended batch has the place and the checksum field of b.
func (w *twins) isMisplaced(b secondreader.Batch) bool {
	return !slices.ContainsFunc(w.appended.batches, func(own batch) bool { return bytes.HasPrefix(b, own.bytes[:21]) })
}
