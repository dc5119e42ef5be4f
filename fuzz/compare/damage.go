package compare

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"path"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/storage/fields"
	"github.com/millrace/millrace/internal/testing/secondreader"
	"github.com/millrace/millrace/segment"
)

// An input of DirectoryDamage begins with this many edits of this many bytes.
const (
	editCount = 2
	editSize  = 4
	scriptAt  = editCount*editSize + 2
)

const setsNumber = 0xff

// DirectoryDamage changes fields in the files that a script has left. The broker and the second
// reader must both call a log damaged, or find the same batches.
//
// The input is two edits, the kind of stop with its argument, and a script of Directory. An edit is
// the number of a file, two bytes for the number of a field from the end, and the kind of change. If
// the first of the two bytes is setsNumber, the last byte is the new value of the field.
func DirectoryDamage(t T, input []byte) {
	input = Expand("DirectoryDamage", input)
	if len(input) < scriptAt {
		return
	}
	w := runScript(t, input[scriptAt:min(len(input), scriptAt+1+longestScript)])
	if w == nil {
		return
	}
	w.stop("kpqS"[input[scriptAt-2]%4], input[scriptAt-1])
	onlyCaches, edited := true, []string{}
	for edit := range slices.Chunk(input[:editCount*editSize], editSize) {
		names := w.editable(edit[0] >= 128) // the files that decide the result get most of the edits
		if edit[3] != 0 && len(names) > 0 {
			name := names[int(edit[0]&127)%len(names)]
			w.damage(name, int(edit[1]%setsNumber)<<8|int(edit[2]), edit[3], edit[1] == setsNumber)
			onlyCaches = onlyCaches && cacheKind(name) >= 0
			edited = append(edited, name)
		}
	}
	if !onlyCaches {
		w.removeCaches(0xff) // with an index, a start skips the part that is known to be complete
	}
	w.startAfterDamage(onlyCaches, w.checksTransactions(edited, input[scriptAt-2]%4 == 2))
}

// checksTransactions reports whether a start must notice all damage in the transaction indexes. Without
// a hash, it does not check a transaction that began in an earlier segment.
func (w *world) checksTransactions(edited []string, stoppedCleanly bool) bool {
	count := func(names []string, prefix, suffix string) (n int) {
		for _, name := range names {
			if strings.HasPrefix(name, prefix) && strings.HasSuffix(name, suffix) {
				n++
			}
		}
		return n
	}
	return !slices.ContainsFunc(w.partitions[:], func(p *partition) bool {
		hasHashes := stoppedCleanly && count(edited, p.dirName(), "millrace-aborts") == 0
		return count(edited, p.dirName(), ".txnindex") > 0 && !hasHashes && count(w.files.all(w.t), p.dirName(), ".log") > 1
	})
}

// editable returns the names of the files that an edit may select.
func (w *world) editable(withCaches bool) []string {
	return slices.DeleteFunc(w.files.all(w.t), func(name string) bool {
		return name == "meta.properties" || name == ".lock" || (!withCaches && cacheKind(name) >= 0)
	})
}

// SegmentBatches starts a log from any bytes, as in a directory that Kafka has left. The input is a
// byte of options, the recovery point, the base offset of a second segment, the number of batches in
// the first one, and the bytes of both.
func SegmentBatches(t T, input []byte) {
	const (
		cleanStop      = 0x20
		secondIsSwap   = 0x40
		keepsChecksums = 0x80
	)
	if len(input) < 4 || len(input) > 1<<14 {
		return
	}
	options, content := input[0], bytes.Clone(input[4:])
	batches, _ := secondreader.Split(content, 0)
	firstSize := len(content)
	for i, at := 0, 0; i < len(batches); i, at = i+1, at+len(batches[i]) {
		if b := batches[i]; options&keepsChecksums == 0 && b.Magic() == 2 {
			seal(b, 17)
		} else if options&keepsChecksums == 0 {
			binary.BigEndian.PutUint32(b[12:], crc32.ChecksumIEEE(b[16:]))
		}
		if i == int(input[3]) && input[2] > 0 {
			firstSize = at
		}
	}
	w := newWorld(t, options&(firstIsFsync|firstIsCompacted))
	w.stop('S', 1-options/cleanStop%2)
	w.files.write(t, "recovery-point-offset-checkpoint", fmt.Appendf(nil, "0\n1\na 0 %d\n", input[1]))
	w.files.write(t, "a-0/00000000000000000000.log", content[:firstSize])
	name := fmt.Sprintf("a-0/%020d.log", input[2])
	if input[2] > 0 && options&secondIsSwap != 0 {
		w.files.write(t, name+".swap", content[firstSize:])
		w.files.write(t, fmt.Sprintf("a-0/%020d.log", int(input[2])+2), nil)
	} else if input[2] > 0 {
		w.files.write(t, name, content[firstSize:])
	}
	w.startAfterDamage(false, false)
}

// startAfterDamage starts the broker, and compares it with the second reader. onlyCaches means that
// all other files are intact.
func (w *world) startAfterDamage(onlyCaches, checksTransactions bool) {
	t := w.t
	want, errs := w.predict()
	w.start()
	for i, p := range w.partitions {
		err := w.retry(p.log.Ready)
		if err == nil {
			err = w.retry(func() error { _, err := p.log.Producers(); return err }) // opens the log
		}
		if err != nil && !p.log.Damaged() && !errors.As(err, new(*segment.CorruptError)) && errs[i] == nil {
			t.Fatalf("%s does not open, and is not called damaged: %v", p.dirName(), err)
		}
		if errs[i] == nil && want[i].HasUnseenDamage {
			w.compareDamaged(p, want[i])
			continue
		}
		if (err == nil) != (errs[i] == nil) {
			t.Fatalf("%s opens with the error %v, but the second reader says: %v", p.dirName(), err, errs[i])
		}
		if err != nil {
			continue
		}
		batches, err := w.compareBatches(p, want[i])
		if onlyCaches || !errors.As(err, new(*segment.CorruptError)) || !lacksOffsets(want[i]) {
			must(t, err)
		}
		if onlyCaches && checksTransactions {
			w.compareTransactions(p, want[i], batches)
		}
	}
}

// compareDamaged fetches each batch of a log with damage that a start may not see. A fetch may fail,
// but it returns only intact batches in their order, and skips none whose place is certain.
func (w *world) compareDamaged(p *partition, want *secondreader.Log) {
	isOrdered := true
	for i, b := range want.Batches {
		isOrdered = isOrdered && (i == 0 || want.Batches[i-1].End() <= b.Base())
	}
	for _, b := range want.Batches {
		if b.Base() < p.log.LogStart() || b.End() > p.log.LogEnd() || b.End() <= b.Base() {
			continue
		}
		content, err := w.read(p.log, b.Base(), p.log.LogEnd(), 1<<20)
		if errors.As(err, new(*segment.CorruptError)) {
			continue
		}
		must(w.t, err)
		got, _ := secondreader.Split(content, 0)
		for i, served := range got {
			if !served.ChecksumIsRight() || (i > 0 && served.Base() < got[i-1].End()) {
				w.t.Fatalf("a fetch of %s at offset %d returns the damaged batch %x", p.dirName(), b.Base(), served)
			}
		}
		isAlternative := slices.ContainsFunc(want.Alternatives, func(other secondreader.Batch) bool {
			return other.Base() == b.Base() && bytes.HasPrefix(content, other)
		})
		if isOrdered && !want.ReachesIntoNextSegment && !isAlternative && !bytes.HasPrefix(content, b) {
			w.t.Fatalf("a fetch of %s at offset %d returns\n%x without an error, but the second reader finds\n%x", p.dirName(), b.Base(), content, b)
		}
	}
}

func lacksOffsets(log *secondreader.Log) bool {
	next := log.Start
	for _, b := range log.Batches {
		if b.Base() > next {
			return true
		}
		next = max(next, b.End())
	}
	return next < log.End
}

// damage changes one field of a file. The low four bits of how select the change. Unless its highest
// bit is set, the checksum around the field is corrected, so that the checks behind it are reached.
// With isNumber, the field gets the value int8(how), and the checksum is corrected.
func (w *world) damage(name string, number int, how byte, isNumber bool) {
	before, err := w.files.ReadFile(name)
	must(w.t, err)
	var spans [][2]int
	must(w.t, fields.Walk(name, before, func(p *fields.Part) error {
		for _, f := range p.Fields {
			if len(f.Bytes) > 0 && len(f.Bytes) < 256 {
				spans = append(spans, [2]int{f.Position, f.Position + len(f.Bytes)})
			}
		}
		return nil
	}))
	if len(spans) == 0 || (how%16 == 15 && !isNumber) {
		must(w.t, w.files.Remove(path.Join(dataPath, name)))
		return
	}
	span, content := spans[len(spans)-1-number%len(spans)], bytes.Clone(before)
	field := content[span[0]:span[1]]
	last := &field[len(field)-1]
	if isNumber {
		copy(field, bytes.Repeat([]byte{byte(int8(how) >> 7)}, len(field)))
		*last = how
		resealAround(name, before, content, span[0])
		w.files.write(w.t, name, content)
		return
	}
	switch how % 16 {
	case 1, 2, 3:
		*last += how % 16
	case 4, 5, 6:
		*last -= how%16 - 3
	case 7:
		clear(field)
	case 8:
		copy(field, bytes.Repeat([]byte{0xff}, len(field)))
	case 9:
		field[0] ^= 0x80
	case 10:
		field[len(field)/2] ^= 0x80
	case 11:
		clear(content[span[0]:])
	case 12:
		content = content[:span[0]]
	case 13:
		content = content[:span[1]-1]
	case 14:
		content = append(content, field...)
	default:
		field[int(how>>4)%len(field)] ^= 1
	}
	if how < 0x80 && len(content) == len(before) {
		resealAround(name, before, content, span[0])
	}
	w.files.write(w.t, name, content)
}

// resealAround corrects the checksum that covers a position. before is the intact file.
func resealAround(name string, before, content []byte, position int) {
	switch {
	case name == "millrace-logs" && len(content) < 1024:
	case name == "millrace-logs" && position < 1024:
		seal(content[position/512*512:][:128], 4)
	case name == "millrace-logs" && position/128*128+128 <= len(content):
		seal(content[position/128*128:][:128], 0)
	case strings.HasPrefix(name, "millrace-journal-"):
		for at := position / 4096 * 4096; at >= 0; at -= 4096 {
			if bytes.HasPrefix(before[at:], []byte("MRjg")) && len(content) >= at+12 {
				seal(content[at:min(at+max(int(i32(content, at+8)), 0), len(content))], 4)
				return
			}
		}
	case strings.HasSuffix(name, ".log"):
		batches, _ := secondreader.Split(before, 0)
		at := 0
		for _, b := range batches {
			if position >= at+21 && position < at+len(b) {
				seal(content[at:at+len(b)], 17)
			}
			at += len(b)
		}
	}
}
