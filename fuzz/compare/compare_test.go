package compare

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"path"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/fuzz/blind"
	"github.com/millrace/millrace/fuzz/swarm"
	"github.com/millrace/millrace/internal/storage/fields"
	"github.com/millrace/millrace/internal/storage/logstate"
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
	// The topic is created again, and the power fails before the old folder is removed.
	f.Add(script(0, "a1 s D1 p0"))
	// The slot is from before retention has deleted the start of an open transaction.
	for percent := range 10 {
		f.Add(script(limitsRetention, fmt.Sprint("T200 a200 a200 a200 a200 w R a0 p", 4+10*percent)))
	}
	// A truncation ends in a gap.
	for _, options := range []byte{firstIsCompacted, firstIsCompacted | firstIsFsync} {
		for _, words := range []string{"g0 t128 a0 k", "g0 t128 a0 j a0 j p0", "a0 j g2 t128 a0 j p0", "a0 g2 t128 a0 s p0"} {
			f.Add(script(options, words))
		}
	}
	// Each way to remove records, with each way to make them durable, before each kind of stop.
	for _, durable := range []string{"j", "s", "f"} {
		for _, removal := range []string{"t0", "t150", "d150", "D0", "r r"} {
			for _, stop := range []string{"k", "p0", "p99", "q"} {
				f.Add(script(firstIsFsync, strings.ReplaceAll("T0 a1 * x1 a2 * a3 * "+removal+" "+stop+" a4 * i1 * "+stop, "*", durable)))
			}
		}
	}
	for percent := range 20 { // the power cut leaves some of several unsynced segments
		f.Add(script(0, fmt.Sprint("a0 f a0 r a0 a0 r a0 r a0 p", 5*percent)))
	}
	for n := range 120 {
		f.Add(script(firstIsFsync, fmt.Sprint("a0 j T2 j A0 f x1 a200 j a200 j n a1 j E", n)))
	}
	for n := range 6 {
		f.Add(script(firstIsFsync|secondIsFsync, fmt.Sprint("a200 j T2 j a9 j n a1 j a90 F", n)))
	}
	for number := range uint64(40) {
		f.Add(randomScript(number, 24))
	}
	for _, s := range swarm.Seeds(300) {
		f.Add(s)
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
			for _, change := range [][2]byte{{0, 1}, {0, 8}, {0, 13}, {setsNumber, 20}} {
				f.Add(append([]byte{byte(number), change[0], field, change[1], 0, 0, 0, 0, 1, 0}, small...))
			}
		}
	}
	for _, s := range swarm.Seeds(300) {
		f.Add(s)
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
	// Each length and each delta is at the limits of the sizes of a varint, with each codec.
	for bits := 0; bits < 63; bits += 7 {
		for _, appendTime := range []int64{0, brokerNow} {
			w.Reset(record.BuildOptions{LogAppendTime: appendTime})
			w.Add(1<<bits, make([]byte, 1<<min(bits, 7)-1), nil)
			w.Add(0, nil, make([]byte, 1<<min(bits, 14)))
			_, b, err := w.Build(nil)
			must(f, err)
			f.Add(append([]byte{byte(bits % 5), byte(bits)}, b...))
		}
	}
	for size := range 7 { // markers with a short key or value
		for _, r := range [][2]int{{size, 6}, {4, size}} {
			w.Reset(record.BuildOptions{})
			w.Add(0, make([]byte, r[0]), make([]byte, r[1]))
			_, b, err := w.Build(nil)
			must(f, err)
			b[22] = marker[22]
			f.Add(append([]byte{0, 0}, b...))
		}
	}
	for length := range byte(record.HeaderSize) {
		f.Add(slices.Concat([]byte{keepLength, 0}, plain[:11], []byte{length}, plain[12:]))
	}
	longer := append(append([]byte{0, 0}, plain...), 0) // the record is longer than its fields
	longer[2+record.HeaderSize] += 2
	f.Add(longer)
	blind.Fuzz(f, BatchRecords)
}

func FuzzBatchStreams(f *testing.F) {
	const text = "a text, a text, and a text with the numbers 0123456789"
	for codec, framings := range [][]byte{{0, 9}, {0, 5, 255}, {0, 2, 1 | 4 | 16, 3 | 8}, {0, 1, 2}} {
		for _, framing := range framings {
			add := func(format, repeats, cut, place, change byte) {
				f.Add(append([]byte{byte(codec) | format, framing, repeats, cut, place, change}, text...))
			}
			add(0, 248, 0, 0, 0)
			add(streamIsLegacy, 248, 0, 0, 0)
			add(streamIsLegacy, 3, 1, 0, 0)
			for n := range byte(12) {
				add(0, 3, n, 0, 0)
				add(0, 3, 0, 4+2*n, 1)
				add(0, 3, 0, 255-2*n, 130)
			}
		}
	}
	blind.Fuzz(f, BatchStreams)
}

func FuzzSegmentReads(f *testing.F) {
	add := func(shapes string, head ...byte) { f.Add(append(head, shapes...)) }
	const mixed = "\x50\x0e\x61\x4a\x55\x42\x07\x63\x80\x06"
	for opening := range byte(4) {
		for disk := range byte(8) {
			for _, shapes := range []string{mixed, "\x07\x07", "\x06\x06\x06\x06\x06\x06"} {
				add(shapes, opening|disk<<2, disk|0x40, 0, disk/2%3, 0, 15)
			}
		}
		for n := range byte(48) {
			add(mixed, opening|4, tailIsTorn|n&diskIsCold, n+1, 0, 0, 0)
			add(mixed, opening, 0, n+1, 1, 0, 15)
		}
		for field := range byte(40) {
			add(mixed, opening, changeIsNumber, 0, 3, field, 244) // as a length, -12 is a batch without a size
			add(mixed, opening, 0, 0, 1+field%2, field/2%4, []byte{1, 7, 8, 12, 13}[field/8])
		}
	}
	blind.Fuzz(f, SegmentReads)
}

func FuzzOwnerFile(f *testing.F) {
	for options := range byte(8) {
		for _, content := range []string{"$/original\n", "$/original/\r\n", "$/copy\n", "$/gone\n", ""} {
			f.Add(append([]byte{options}, content...))
		}
	}
	blind.Fuzz(f, OwnerFile)
}

// The option writesDirectly is of use only if the sizes of a script lead to the direct path.
func TestAScriptReachesTheDirectPath(t *testing.T) {
	w := runScript(t, script(firstIsFsync|writesDirectly, "a200 w a200 w a200 w a200"))
	if log := w.partitions[0].log; log.WrittenTo() == log.LogEnd() {
		t.Fatal("no batch waits in the buffers for direct writes")
	}
	w.restart('k', 0)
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
				f.Add(input[:max(len(input)-1, 1)])
				f.Add(append(slices.Clone(input), 1))
			}
		}
	}
	// Each count in a file of producers is a little too large, and there are bytes for the further parts.
	producers := []logstate.Producer{*logstate.NewProducer(1, 0)}
	for i, content := range [][]byte{logstate.AppendProducers(nil, fileBase, producers), logstate.AppendSnapshot(nil, producers)} {
		name := []string{"0.producers", "0.snapshot"}[i]
		for at := range content {
			input := append(FileInput(name, content), make([]byte, 24*(logstate.WindowSize+1))...)
			input[1+at] += logstate.WindowSize + 1
			f.Add(input)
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
