package compare

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/internal/storage/fields"
	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/internal/testing/secondreader"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire/record"
)

// fileKinds lists the files of FileValues. The check of a kind may be nil: the table, the journal
// and the segments are compared by DirectoryDamage.
var fileKinds = []struct {
	name     string
	checksum int // position of a checksum that covers the rest of the file; 0: none
	check    func(t T, content []byte)
}{
	{"00000000000000000007.index", 0, compareOffsetIndex},
	{"00000000000000000007.timeindex", 0, compareTimeIndex},
	{"00000000000000000007.txnindex", 0, compareTxnIndex},
	{"00000000000000000007.snapshot", 2, compareSnapshot},
	{"00000000000000000007.producers", 8, compareProducers},
	{"recovery-point-offset-checkpoint", 0, compareCheckpoint},
	{"leader-epoch-checkpoint", 0, compareEpochs},
	{"millrace-compaction", 0, compareCompactionMarks},
	{"millrace-aborts", 4, compareAbortSums},
	{"00000000000000000007.log", 0, nil},
	{"__cluster_metadata-0/00000000000000000007.log", 0, nil},
	{"millrace-logs", 0, nil},
	{"millrace-journal-0000000000000001", 0, nil},
	{"millrace-quorum", 0, nil},
	{"00000000000000000007-0000000001.checkpoint", 0, nil},
}

// fileBase is the offset in the names of fileKinds.
const fileBase = 7

// FileInput returns the input of FileValues for a file, or nil if the target has no such kind.
func FileInput(name string, content []byte) []byte {
	kind := fields.KindOf(name)
	for i, k := range fileKinds {
		if fields.KindOf(k.name) == kind && (kind != fields.Text || k.name == name ||
			(strings.HasSuffix(k.name, "-offset-checkpoint") && strings.HasSuffix(name, "-offset-checkpoint"))) {
			return append([]byte{byte(i)}, content...)
		}
	}
	return nil
}

// FileValues decodes any content of an index or a small file. The first byte selects the kind of
// file. If its highest bit is set, the target does not correct the checksum.
func FileValues(t T, input []byte) {
	if len(input) == 0 || len(input) > 1<<16 {
		return
	}
	kind, content := fileKinds[int(input[0]&0x7f)%len(fileKinds)], bytes.Clone(input[1:])
	if kind.checksum > 0 && input[0] < 0x80 {
		seal(content, kind.checksum)
	}
	at := 0
	must(t, fields.Walk(kind.name, content, func(p *fields.Part) error {
		for _, f := range p.Fields {
			if f.Position != at || !bytes.HasPrefix(content[at:], f.Bytes) || strings.ContainsAny(f.Value, "\x1b\n\x00") {
				t.Fatalf("%s: the field after position %d is %+v", kind.name, at, f)
			}
			at += len(f.Bytes)
		}
		return nil
	}))
	mustEqual(t, "the number of bytes in fields", at, len(content))
	if kind.check != nil {
		kind.check(t, content)
	}
}

// fileWith returns a file system with one file, and its path.
func fileWith(t T, content []byte) (*vfs.Mem, string) {
	files := memFiles{vfs.NewMem()}
	files.write(t, "file", content)
	return files.Mem, dataPath + "/file"
}

// entriesOf returns the whole entries of an index, without the zeros behind them.
func entriesOf(content []byte, size int) [][]byte {
	entries := slices.Collect(slices.Chunk(content[:len(content)/size*size], size))
	for len(entries) > 0 && bytes.Count(entries[len(entries)-1], []byte{0}) == size {
		entries = entries[:len(entries)-1]
	}
	return entries
}

func compareOffsetIndex(t T, content []byte) {
	m, path := fileWith(t, content)
	x, err := index.ReadOffsets(m, path, fileBase)
	must(t, err)
	entries := entriesOf(content, 8)
	mustEqual(t, "the number of entries", x.Len(), len(entries))
	valid, last := true, [2]int64{fileBase - 1, 0}
	for i, e := range entries {
		want := [2]int64{fileBase + int64(uint32(i32(e, 0))), int64(uint32(i32(e, 4)))}
		offset, position := x.At(i)
		mustEqual(t, "an entry", [2]int64{offset, position}, want)
		valid, last = valid && offset > last[0] && position > last[1] && i32(e, 0) >= 0, want
	}
	mustAgree(t, "Check", x.Check(last[0]+1, last[1]+1), valid)
	if !valid || len(entries) == 0 {
		return
	}
	mustAgree(t, "Check with a shorter log", x.Check(last[0], last[1]+1), false)
	mustAgree(t, "Check with a shorter file", x.Check(last[0]+1, last[1]), false)
	for i := range entries {
		offset, _ := x.At(i)
		mustEqual(t, "the slots around an offset", [2]int{x.Slot(offset-1, 0), x.Slot(offset, i/2)}, [2]int{i - 1, i})
	}
	if len(content) == 8*len(entries) {
		n, offset, position, err := index.LastOffset(m, path, fileBase)
		must(t, err)
		mustEqual(t, "the last entry", [3]int64{int64(n), offset, position}, [3]int64{int64(len(entries)), last[0], last[1]})
	}
}

func compareTimeIndex(t T, content []byte) {
	m, path := fileWith(t, content)
	x, err := index.ReadTimes(m, path, fileBase)
	must(t, err)
	entries := entriesOf(content, 12)
	if len(content) == 12 {
		entries = [][]byte{content}
	}
	mustEqual(t, "the number of entries", x.Len(), len(entries))
	valid, last := true, [2]int64{-1, fileBase}
	for i, e := range entries {
		want := [2]int64{i64(e, 0), fileBase + int64(uint32(i32(e, 8)))}
		timestamp, offset := x.At(i)
		mustEqual(t, "an entry", [2]int64{timestamp, offset}, want)
		valid, last = valid && timestamp > last[0] && offset >= last[1], want
	}
	mustAgree(t, "Check", x.Check(last[1]+1), valid)
	if !valid || len(entries) == 0 {
		return
	}
	mustAgree(t, "Check with a shorter log", x.Check(last[1]), false)
	for i := range entries {
		timestamp, _ := x.At(i)
		mustEqual(t, "the slot before a timestamp", x.Slot(timestamp), i-1)
	}
	if len(content) == 12*len(entries) {
		n, timestamp, offset, err := index.LastTime(m, path, fileBase)
		must(t, err)
		mustEqual(t, "the last entry", [3]int64{int64(n), timestamp, offset}, [3]int64{int64(len(entries)), last[0], last[1]})
	}
}

func compareTxnIndex(t T, content []byte) {
	var want []index.Aborted
	valid, marker := true, int64(0)
	for e := range slices.Chunk(content[:len(content)/34*34], 34) {
		a := index.Aborted{ProducerID: i64(e, 2), FirstOffset: i64(e, 10), LastOffset: i64(e, 18), LastStable: i64(e, 26)}
		if valid = i16(e, 0) == 0 && 0 <= a.FirstOffset && a.FirstOffset < a.LastOffset && a.LastOffset > marker; !valid {
			break
		}
		want, marker = append(want, a), a.LastOffset
	}
	m, path := fileWith(t, content)
	x, err := index.OpenTxn(m, path)
	mustAgree(t, "OpenTxn", err, valid)
	mustEqual(t, "the entries", fmt.Sprint(x.All()), fmt.Sprint(want))
	// The file must have exactly the remaining entries after a truncation and a flush.
	if len(want) > 1 {
		x.TruncateTo(marker)
		want = want[:len(want)-1]
	}
	must(t, x.Flush(true))
	written, err := vfs.ReadFile(m, path, 1<<20)
	must(t, err)
	mustEqual(t, "the file after a flush", string(written), string(content[:34*len(want)]))
}

func compareSnapshot(t T, content []byte) {
	list, err := logstate.ParseSnapshot(content)
	mustAgree(t, "ParseSnapshot", err, secondreader.KafkaProducers(content) != nil)
	if err != nil {
		return
	}
	mustEqual(t, "the number of producers", 10+46*len(list), len(content))
	for i, p := range list {
		e := content[10+46*i:]
		mustEqual(t, "a producer", [...]any{p.ID, p.Epoch, p.LastTimestamp, p.CoordinatorEpoch, p.TxnFirst},
			[...]any{i64(e, 0), i16(e, 8), i64(e, 26), i32(e, 34), max(i64(e, 38), -1)})
		last, hasBatch := p.Last()
		mustEqual(t, "the producer has a batch", hasBatch, i32(e, 10) >= 0 && i64(e, 14) >= 0 && i32(e, 22) >= 0)
		if hasBatch {
			mustEqual(t, "its batch", last,
				logstate.PastBatch{LastSequence: i32(e, 10), LastOffset: i64(e, 14), OffsetDelta: i32(e, 22), Timestamp: i64(e, 26)})
		}
	}
}

func compareProducers(t T, content []byte) {
	offset, list, err := logstate.ParseProducers(content)
	mustAgree(t, "ParseProducers", err, len(content) >= 24 && secondreader.Producers(content, max(i64(content, 12), 0)) != nil)
	if err == nil {
		mustEqual(t, "the file that is written again", string(logstate.AppendProducers(nil, offset, list)[8:]), string(content[8:]))
	}
}

func compareCheckpoint(t T, content []byte) {
	got, err := logstate.ParseOffsetCheckpoint(content)
	want := secondreader.OffsetCheckpoint(content)
	mustAgree(t, "ParseOffsetCheckpoint", err, want != nil || len(content) == 0)
	if !maps.EqualFunc(got, want, func(a, b int64) bool { return max(a, 0) == b }) {
		t.Fatalf("the offsets are %v, want %v", got, want)
	}
}

func compareEpochs(t T, content []byte) {
	lines, valid := secondreader.CheckpointLines(content, 2)
	var want [][2]int64
	last := [2]int64{-1, -1}
	for _, line := range lines {
		epoch, errEpoch := strconv.ParseInt(line[0], 10, 32)
		offset, errOffset := strconv.ParseInt(line[1], 10, 64)
		valid = valid && errEpoch == nil && errOffset == nil && epoch > last[0] && offset > last[1]
		last = [2]int64{epoch, offset}
		want = append(want, last)
	}
	got, err := logstate.ParseEpochs(content)
	mustAgree(t, "ParseEpochs", err, valid)
	for i, before := 0, int32(-1); valid && i < len(want); i++ {
		epoch, offset := int32(want[i][0]), want[i][1]
		mustEqual(t, "the epochs around an offset", [2]int32{got.At(offset - 1), got.At(offset)}, [2]int32{before, epoch})
		if i > 0 {
			found, end := got.End(epoch-1, math.MaxInt64)
			mustEqual(t, "the end of an epoch", [2]int64{int64(found), end}, [2]int64{int64(before), offset})
		}
		before = epoch
	}
}

func compareAbortSums(t T, content []byte) {
	sealed := bytes.Clone(content)
	seal(sealed, 4)
	valid := len(content) > 8 && len(content)%24 == 8 && string(content[:4]) == "MRab" && bytes.Equal(sealed, content)
	want, end := "", int64(0)
	for at := 8; valid && at < len(content); at += 24 {
		from, to := i64(content, at), i64(content, at+8)
		valid, end = from >= end && to > from, to
		want += fmt.Sprintf("offsets %d to %d: hash of aborted transactions %016x\n", from, to-1, uint64(i64(content, at+16)))
	}
	got, err := engine.Dump(nil, engine.AbortSumsName, content)
	mustAgree(t, "Dump", err, valid)
	if valid {
		mustEqual(t, "the ranges", string(got), want)
	}
}

var marksPattern = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^version: 0 removed_to: ([-+]?[0-9]+) compacted_to: ([-+]?[0-9]+)`)
})

// compareCompactionMarks opens a log with any content of millrace-compaction.
func compareCompactionMarks(t T, content []byte) {
	var want engine.CompactionMarks // the high watermark of the log is 0
	if m := marksPattern().FindStringSubmatch(strings.Join(strings.Fields(string(content)), " ")); m != nil {
		removed, errRemoved := strconv.ParseInt(m[1], 10, 64)
		compacted, errCompacted := strconv.ParseInt(m[2], 10, 64)
		if errRemoved == nil && errCompacted == nil && removed >= 0 && compacted >= 0 {
			want = engine.CompactionMarks{RemovedTo: removed, CompactedTo: compacted}
		}
	}
	if text, sum, ok := bytes.Cut(content, []byte("crc: ")); ok && string(sum) != fmt.Sprintf("%08x\n", record.CRC32C(text)) {
		want = engine.CompactionMarks{}
	}
	w := newWorld(t, firstIsCompacted)
	p := w.partitions[0]
	w.files.write(t, p.dirName()+"/millrace-compaction", content)
	must(t, w.appendRecords(p, record.BuildOptions{}, 0))
	got, err := p.log.CompactionMarks()
	must(t, err)
	mustEqual(t, "the marks", got, want)
}
