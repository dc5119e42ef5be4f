package fields

import (
	"bytes"
	"fmt"
)

// text reads the lines of a text file.
func (w *walker) text() {
	for w.more() {
		size := bytes.IndexByte(w.b[w.at:], '\n') + 1
		if size == 0 {
			size = w.end - w.at
		}
		w.begin("line")
		w.take(int64(size), "text", quoted)
	}
}

// index reads entries of a fixed size, which zeros may follow.
func (w *walker) index(size int, entry ...spec) {
	dataEnd := w.dataEnd()
	if w.end == size && size == 12 {
		dataEnd = size // a time index with the timestamp 0 at the relative offset 0
	}
	for w.more() && w.at < dataEnd {
		w.begin("entry")
		w.read(entry...)
	}
	w.unused(w.end, "zeros")
}

func (w *walker) abortSums() {
	w.begin("header")
	w.magic("MRab")
	w.checksum("crc", 8, w.end)
	for w.more() {
		w.begin("range")
		w.read(i64("from"), i64("to"), hex64("hash"))
	}
}

// snapshot reads Kafka's file of producers.
func (w *walker) snapshot() {
	w.begin("header")
	if w.read(i16("version")) != 1 {
		w.problem("expected 1")
	}
	w.checksum("crc", 6, w.end)
	for n := w.read(u32("count")); n > 0 && !w.stopped && w.err == nil; n-- {
		w.begin("producer")
		w.read(i64("producerId"), i16("producerEpoch"), i32("lastSequence"), i64("lastOffset"), i32("offsetDelta"), i64("timestamp"),
			i32("coordinatorEpoch"), i64("txnFirst"))
	}
}

func (w *walker) producers() {
	w.begin("header")
	w.magic("MRpr")
	if w.read(i16("version")) != 1 {
		w.problem("expected 1")
	}
	w.read(zero(2))
	w.checksum("crc", 12, w.end)
	for n := w.read(i64("offset"), u32("count")); n > 0 && !w.stopped && w.err == nil; n-- {
		w.begin("producer")
		batches := w.read(i64("producerId"), i16("producerEpoch"), u8("batches"))
		w.read(zero(1), i32("coordinatorEpoch"), i64("lastTimestamp"), i64("txnFirst"))
		w.depth++
		for range batches {
			w.begin("producerBatch")
			w.read(i32("lastSequence"), i32("offsetDelta"), i64("lastOffset"), i64("timestamp"))
		}
		w.depth--
	}
}

// Sizes in the table of logs.
const (
	tableHeader     = 512
	tableHeaderUsed = 128
	slotCopy        = 128
)

func (w *walker) table() {
	for i := 0; i < 2 && w.more(); i++ {
		w.block(tableHeader, fmt.Sprintf("header %c", 'A'+i), func(start int) {
			w.magic("MRlt")
			w.checksum("crc", start+8, start+tableHeaderUsed)
			length := w.read(u64("sequence"), u64("starts"), uuid("directoryId"), i16("version"), flags(1, "running", "lost"), u8("bootIdLength"))
			w.take(int64(length), "bootId", quoted)
			if 44+int(length) <= tableHeaderUsed-8 {
				w.padding(start + tableHeaderUsed - 8)
				w.read(hex64("mount"))
			}
			w.padding(start + tableHeaderUsed)
			w.read(hex32("noteCrc"), flags(4, "oldStarts"), u64("noteStarts"), i64("stoppedAt"))
			w.padding(w.end)
		})
	}
	for i := 0; w.more(); i++ {
		w.block(slotCopy, fmt.Sprintf("slot %d, copy %c", i/2, 'A'+i%2), func(start int) {
			w.checksum("crc", start+4, start+slotCopy)
			w.read(u32("sequence"), hex64("key"), uuid("topicId"), i64("logStart"), i64("highWatermark"), i64("durable"), i64("written"),
				i64("through"), i64("snapshot"), i64("activeBase"), i64("activeSize"), i64("size"), i64("oldest"),
				flags(4, "clean", "gaps", "startMoved"), hex32("boot"), i64("unstable"))
		})
	}
}

// block reads a part of a fixed size, unless it has only zeros because it was never written.
func (w *walker) block(size int, name string, read func(start int)) {
	w.within(w.at+size, func() {
		w.begin(name)
		if w.dataEnd() > w.at {
			read(w.at)
			return
		}
		w.part.Note = "never written"
		w.add(w.end-w.at, "zeros", "")
	})
}
