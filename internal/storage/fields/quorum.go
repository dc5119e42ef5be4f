package fields

import (
	"bytes"
	"fmt"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire/record"
)

const (
	metadataDirName = "__cluster_metadata-0"
	decisionKey     = 1 // key of an entry of the metadata log whose value has metadata records

	ballotPage    = 4096
	ballotMagic   = "MRQUORM\x01"
	snapshotMagic = "MRQSNAP\x01"
	imageMagic    = "MRMETA\x00\x01"
)

// ballot reads the two pages of millrace-quorum.
func (w *walker) ballot() {
	counts := -1 // position of the valid page with the larger sequence
	for at := 0; at <= ballotPage && w.end >= 2*ballotPage; at += ballotPage {
		length := w.peek(at+12, 4)
		valid := bytes.HasPrefix(w.b[at:], []byte(ballotMagic)) && length == 36+20*w.peek(at+48, 4) && length <= ballotPage-16 &&
			uint64(record.CRC32C(w.b[at+16:][:length])) == w.peek(at+8, 4) && w.peek(at+16, 8) > 0
		if valid && (counts < 0 || w.peek(at+16, 8) > w.peek(counts+16, 8)) {
			counts = at
		}
	}
	for i := 0; i < 2 && w.more(); i++ {
		w.block(ballotPage, fmt.Sprintf("page %c", 'A'+i), func(start int) {
			if start == counts {
				w.part.Note = "this page counts"
			}
			w.magic(ballotMagic)
			w.checksum("crc", start+16, start+16+int(min(w.peek(start+12, 4), ballotPage)))
			for n := w.read(u32("length"), u64("sequence"), u64("term"), u64("vote"), u64("commit"), u32("voters")); n > 0 && !w.stopped; n-- {
				w.read(i32("nodeId"), uuid("directoryId"))
			}
			if origin := w.at; w.peek(origin+4, 8) != 0 {
				w.read(hex64("origin"))
				w.checksum("originCrc", origin, origin+8)
			}
			if applied := w.at; w.peek(applied, 8) != 0 {
				w.read(u64("appliedIndex"), u64("appliedTerm"))
				w.checksum("appliedCrc", applied, applied+16)
			}
			w.padding(w.end)
		})
	}
	if counts < 0 {
		w.begin("ballot")
		w.add(0, "pages", "")
		w.problem("the file is too short or has no valid page")
	}
}

// IsImage reports whether a file *.checkpoint is a snapshot of Millrace. Those of Kafka hold
// batches. One of the two magic texts is enough, so that a damaged file is recognised.
func IsImage(content []byte) bool {
	return bytes.HasPrefix(content, []byte(snapshotMagic[:7])) || bytes.Contains(content[:min(len(content), 36)], []byte(imageMagic[:6]))
}

func (w *walker) metadataSnapshot() {
	if !IsImage(w.b) {
		w.batches()
		return
	}
	if !bytes.HasPrefix(w.b, []byte(imageMagic[:6])) {
		w.begin("header")
		w.magic(snapshotMagic)
		w.read(i64("next"), u64("term"))
		w.checksum("crc", 0, w.at)
	}
	start := w.at
	w.begin("image")
	w.magic(imageMagic)
	count := w.read(i64("index"), u32("count"))
	w.within(w.end-4, func() {
		w.depth++
		for ; count > 0 && !w.stopped && w.err == nil; count-- {
			w.begin("metadata")
			w.metadataRecord()
		}
		w.depth--
	})
	w.begin("footer")
	w.checksum("crc", start, w.at)
}

// metadataRecord reads a record of package meta with its length.
func (w *walker) metadataRecord() {
	var problem error
	w.take(w.uvarint("recordLength"), "record", func(p []byte) string {
		r, err := meta.DecodeRecord(p)
		problem = err
		if err != nil {
			return ""
		}
		return text.Printable(meta.Describe(r))
	})
	if problem != nil {
		w.problem("%s", text.Printable(problem.Error()))
	}
}
