package compare

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"path"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/fuzz/blind"
	"github.com/millrace/millrace/internal/storage/fields"
	"github.com/millrace/millrace/internal/testing/legacytest"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire/record"
)

// An input leaves much garbage and little live memory, so the default collects after nearly each one.
func TestMain(m *testing.M) {
	debug.SetGCPercent(1000)
	m.Run()
}

// script turns words such as "a40 j p0" into a script: each is an operation and its argument.
func script(options byte, words string) []byte {
	out := []byte{options}
	for word := range strings.FieldsSeq(words) {
		argument, _ := strconv.Atoi(word[1:])
		out = append(out, word[0], byte(argument))
	}
	return out
}

var scripts = [][]byte{
	script(firstIsFsync, "a40 j a41 j T2 j A0 j a200 a200 j a9 j p0 a3 j e a90 j p50"),
	script(0, "a100 i101 T102 T5 e A0 a200 f a130 C1 i8 a200 x20 a7 k a30 p70 a1 q"),
	script(firstIsCompacted, "a8 T8 A0 a7 T9 r C1 a8 a12 r w c x30 a8 r c x30 c k255 a4 r w h20 c90 q128"),
	script(firstIsFsync|secondIsFsync, "a1 j n a2 j a200 a200 j n a3 j a4 j a5 j x150 a6 j a7 j x150 a8 j a9 j t200 a1 j p0"),
	script(limitsRetention, "T200 a200 a200 a200 a200 w R k A0 a100 d100 x20 a3 q a8 S a9 S1 u g5 D1 a2 f p0"),
	script(firstIsFsync|writesDirectly, "a200 w a200 w a200 w a200 j a200 a200 k a200 a200 w a200 w a200 s a200 h2 f50"),
	script(firstIsFsync, "a1 j D0 a2 j n a1 n a2 j a3 j k a4 j h1 j99 a1 u w a2 j p99"),
}

// randomScript returns the same script for the same number.
func randomScript(number uint64, operations int) []byte {
	r := rand.New(rand.NewPCG(number, 1))
	out := make([]byte, 1+2*operations)
	for i := range out {
		out[i] = byte(r.Uint32())
	}
	return out
}

func FuzzDirectory(f *testing.F) {
	for _, s := range scripts {
		f.Add(s)
	}
	// The epoch file from before the truncation names an epoch above that of the later batches.
	f.Add(script(firstIsFsync, "a1 j e2 a1 f q t150 p0 a1 a1 j f x1 a1 j p0"))
	f.Add(script(firstIsFsync, "a1 j e2 a1 f q t150 p0 n a1 j n a1 a1 j s a1 j p0"))
	f.Add(script(firstIsFsync, "a1 j e2 a1 f q t150 p0 a1 a1 s x1 a1 s p0"))
	// The log ends with a gap, and its epoch file is lost.
	f.Add(script(firstIsCompacted, "a0 g2 f t100 f k136"))
	for number := range uint64(40) {
		f.Add(randomScript(number, 24))
	}
	blind.Fuzz(f, Directory)
}

func FuzzDirectoryDamage(f *testing.F) {
	for number := range uint64(160) {
		edits := randomScript(number, 5)[:editCount*editSize+2]
		edits[1], edits[2] = 0, edits[2]%64
		if number%4 != 0 {
			edits[editSize+3] = 0 // only one edit
		}
		f.Add(append(edits, scripts[int(number)%len(scripts)][:1+2*(8+number%5)]...))
	}
	// The fields of the segment, the journal and the table are changed one after the other.
	small := script(firstIsFsync|secondIsFsync, "a0 j a0 f x1 n a0 j n a0 j")
	w := runScript(f, small)
	w.stop('p', 0)
	for number, name := range w.editable(false) {
		count := map[fields.Kind]byte{fields.Log: 40, fields.Journal: 90, fields.Table: 60}[fields.KindOf(name)]
		for field := range count {
			for _, change := range []byte{1, 8} {
				f.Add(append([]byte{byte(number), 0, field, change, 0, 0, 0, 0, 1, 0}, small...))
			}
		}
	}
	blind.Fuzz(f, DirectoryDamage)
}

// A user may set version=1 in meta.properties, so that Kafka accepts the directory. Tools must still
// see the records that a start takes from the journal.
func TestToolsReadTheJournalWhateverTheVersionIs(t *testing.T) {
	w := runScript(t, script(firstIsFsync, "a0 j a0 j"))
	w.stop('p', 0)
	properties, err := w.files.ReadFile("meta.properties")
	must(t, err)
	w.files.write(t, "meta.properties", bytes.Replace(properties, []byte("version=2"), []byte("version=1"), 1))
	logs, errs := w.predict()
	must(t, errs[0])
	files, err := engine.WithJournal(w.files.Mem, dataPath)
	must(t, err)
	content, err := vfs.ReadFile(files, dataPath+"/a-0/00000000000000000000.log", 1<<20)
	must(t, err)
	if logs[0].End != 2 || !bytes.HasPrefix(content, slices.Concat(logs[0].Batches...)) {
		t.Fatalf("tools see %x, and a start finds %x", bytes.TrimRight(content, "\x00"), logs[0].Batches)
	}
}

func FuzzSegmentBatches(f *testing.F) {
	var modern []byte
	var w record.Builder
	for i := range int64(5) {
		w.Reset(record.BuildOptions{BaseOffset: 2 * i, LeaderEpoch: int32(i / 2)})
		w.Add(brokerNow+i, nil, bytes.Repeat([]byte("v"), 20*int(i)))
		w.Add(brokerNow, []byte("k"), nil)
		var err error
		modern, _, err = w.Build(modern)
		must(f, err)
	}
	var legacy []byte
	for i := range int64(5) {
		legacy = legacytest.Append(legacy, legacytest.Set{Magic: int8(i % 2), Codec: legacytest.LZ4},
			legacytest.Record{Offset: 2 * i, Timestamp: brokerNow}, legacytest.Record{Offset: 2*i + 1, Timestamp: brokerNow})
	}
	for _, content := range [][]byte{modern, legacy, modern[:len(modern)-1], slices.Concat(modern, modern[:80]), slices.Concat(modern, make([]byte, 70))} {
		for _, head := range []string{"\x00\x00\x00\x00", "\x21\x04\x04\x02", "\x80\x06\x04\x02", "\x02\x0a\x05\x03", "\x42\x00\x06\x03"} {
			f.Add(append([]byte(head), content...))
		}
	}
	blind.Fuzz(f, SegmentBatches)
}

func FuzzBatchRecords(f *testing.F) {
	var w record.Builder
	for codec := range record.Zstd + 1 {
		for _, stored := range []record.Codec{record.None, codec} {
			w.Reset(record.BuildOptions{Codec: stored, Idempotent: true, ProducerID: 9, ProducerEpoch: 2, BaseSequence: 1<<31 - 2, LeaderEpoch: 3})
			w.Add(brokerNow, []byte("key"), []byte("value"))
			w.Add(brokerNow+1<<19, []byte{}, nil, record.Header{Key: "h", Value: []byte("v")}, record.Header{})
			w.Add(brokerNow-1<<20, []byte("k"), bytes.Repeat([]byte("long"), 40))
			_, b, err := w.Build(nil)
			must(f, err)
			for _, size := range []byte{0, 1, 6} {
				f.Add(append([]byte{byte(codec-stored) | fromClient | needsKeys | checksTime, size}, b...))
			}
		}
	}
	marker, _ := record.AppendControl(nil, record.Marker{Commit: true, ProducerID: 9, CoordinatorEpoch: 5, Timestamp: brokerNow})
	w.Reset(record.BuildOptions{LogAppendTime: brokerNow})
	w.Add(5, nil, []byte("v"))
	plain, _, err := w.Build(nil)
	must(f, err)
	f.Add(slices.Concat([]byte{keepLength | keepChecksum, 0}, plain, marker))
	// Each byte of two small batches is one too large and one too small.
	for _, b := range [][]byte{marker, plain} {
		for at := 8; at < len(b); at++ {
			if at < 27 || at >= 57 {
				for _, change := range []byte{2, 255} {
					input := append([]byte{byte(at % 2 * 2), 3}, b...)
					input[2+at] += change
					f.Add(input)
				}
			}
		}
	}
	longer := append(append([]byte{0, 0}, plain...), 0) // the record is longer than its fields
	longer[2+record.HeaderSize] += 2
	f.Add(longer)
	blind.Fuzz(f, BatchRecords)
}

func FuzzLegacyRecords(f *testing.F) {
	records := []legacytest.Record{
		{Offset: 5, Timestamp: brokerNow, Key: []byte("key"), Value: []byte("value")},
		{Offset: 7, Timestamp: brokerNow - 4, Value: []byte{}},
	}
	for _, set := range []legacytest.Set{{}, {Magic: 1}, {Magic: 1, AppendTime: brokerNow}} {
		plain := legacytest.Append(nil, set, records...)
		f.Add(append([]byte{keepLength | keepChecksum, 0}, plain...))
		for codec := range byte(4) {
			f.Add(append([]byte{codec, 0}, plain...))
			f.Add(append([]byte{codec | checksTime, 20}, plain...))
			set.Codec = int8(codec)
			f.Add(legacytest.Append([]byte{0, 0}, set, records...))
		}
	}
	blind.Fuzz(f, LegacyRecords)
}

func FuzzFileValues(f *testing.F) {
	for _, s := range scripts[:3] {
		w := runScript(f, s)
		for _, name := range w.files.all(f) {
			content, err := w.files.ReadFile(name)
			must(f, err)
			if input := FileInput(path.Base(name), content[:min(len(content), 1536)]); input != nil {
				f.Add(input)
			}
		}
	}
	numbers := func(prefix string, values ...uint64) []byte {
		out := []byte(prefix)
		for _, v := range values {
			out = binary.BigEndian.AppendUint64(out, v)
		}
		return out
	}
	f.Add(FileInput("0.txnindex", slices.Concat(numbers("\x00\x00", 1, 7, 8, 9), numbers("\x00\x00", 2, 8, 9, 10), []byte{0})))
	f.Add(FileInput("millrace-aborts", numbers("MRab....", 0, 1, 99, 1, 3, 98)))
	f.Add(FileInput("millrace-compaction", []byte("version: 0\r\nremoved_to: 4\r\ncompacted_to: 9\r\n")))
	f.Add(FileInput("leader-epoch-checkpoint", []byte("0\r\n3\r\n0 0\r\n1 1\r\n3 2")))
	f.Add(FileInput("millrace-quorum", numbers("MRQUORM\x01", 36, 1, 2, 3, 4, 0, 0)))
	f.Add(FileInput("0-1.checkpoint", slices.Concat(numbers("MRQSNAP\x01", 7, 1), numbers("....MRMETA\x00\x01", 6, 1<<32|3<<24|10<<16))))
	blind.Fuzz(f, FileValues)
}
