package fields

import (
	"bytes"
	"fmt"

	"github.com/millrace/millrace/wire/record"
)

const (
	journalMagic = "MRjg"
	journalBlock = 4096
	writeHeader  = 48
	entryHeader  = 60
)

// OutsideChain is the note of a valid write that a recovery does not use, because the chain of the
// file ends before it.
const OutsideChain = "behind the end of the chain, so a recovery ignores it"

// journal reads a file of the journal. A write may begin at each block.
func (w *walker) journal() {
	var last uint64 // sequence of the last write of the chain
	inChain := true
	for w.more() {
		start := w.at
		if !w.beginsWrite(start) {
			inChain = false
			w.otherBlocks()
			continue
		}
		length, sequence := int64(w.peek(start+8, 4)), w.peek(start+16, 8)
		end := w.plus(length)
		valid := length >= writeHeader && end <= w.end && w.affordable(int(length)) && uint64(record.CRC32C(w.b[start+8:end])) == w.peek(start+4, 4)
		if !valid {
			// The length may be wrong, so the write must not hide the next one.
			end = max(min(end, w.nextWrite(start)), start+writeHeader)
		}
		inChain = inChain && valid && sequence > 0 && (last == 0 || sequence == last+1)
		w.within(end, func() {
			w.begin("write")
			w.magic(journalMagic)
			w.checksum("crc", start+8, start+int(min(length, int64(len(w.b))+1)))
			w.read(u32("length"), zero(4), u64("sequence"))
			switch {
			case inChain:
				last = sequence
			case valid:
				w.part.Note = OutsideChain
				if last != 0 && sequence > last {
					w.problem("the chain ends with sequence %d, so acknowledged records may be lost", last)
				}
			default:
				w.part.Note = "invalid, so a recovery ignores it"
			}
			w.read(u64("settled"), uuid("directoryId"))
			w.depth++
			for w.more() {
				inChain = w.entry() && inChain
			}
			w.depth--
		})
		w.unused(min((w.at+journalBlock-1)/journalBlock*journalBlock, w.end), "padding")
	}
}

func (w *walker) beginsWrite(at int) bool { return bytes.HasPrefix(w.b[at:], []byte(journalMagic)) }

// nextWrite returns the position of the next block that begins with the magic, or the end.
func (w *walker) nextWrite(at int) int {
	for at += journalBlock; at < w.end; at += journalBlock {
		if w.beginsWrite(at) {
			return at
		}
	}
	return w.end
}

// otherBlocks labels the blocks up to the next write. A reused file has parts of old writes there.
func (w *walker) otherBlocks() {
	w.within(w.nextWrite(w.at), func() {
		w.unused(w.dataEnd(), "leftover")
		w.unused(w.end, "zeros")
	})
}

// entry reads an entry of a write, and reports whether its length and kind are valid.
func (w *walker) entry() bool {
	start := w.at
	w.begin("entry")
	end := w.plus(int64(w.peek(start, 4)))
	topicLength := int(w.peek(start+5, 1))
	w.read(u32("length"))
	valid := end <= w.end && end-start >= entryHeader+topicLength
	if !valid {
		w.problem("the entry does not fit its header or its write")
		end = w.end
	}
	w.within(end, func() {
		kind := w.read(spec{"kind", 1, entryKind})
		if kind != 1 && kind != 2 {
			w.problem("unknown kind")
			valid = false
		}
		partition := int32(w.read(u8("topicLength"), zero(2), uuid("topicId"), i32("partition")))
		w.read(i64("segmentBase"), i64("synced"), i64("from"), i64("to"))
		w.dirName = fmt.Sprintf("%s-%d", w.take(int64(topicLength), "topic", quoted), partition)
		w.metadata = w.dirName == metadataDirName
		w.depth++
		w.batches()
		w.depth--
		w.dirName = ""
	})
	return valid
}

func entryKind(p []byte) string {
	switch p[0] {
	case 1:
		return "1 (records)"
	case 2:
		return "2 (void)"
	}
	return unsigned(p)
}
