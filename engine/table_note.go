package engine

import (
	"encoding/binary"

	"github.com/millrace/millrace/wire/record"
)

// Each header of the table is followed by a note, which releases before 0.5.0 neither read nor
// write. So a note with fewer starts than the header shows that such a release has run since.
const (
	tableNoteSize = 16
	// noteOldStarts means that Kafka's checkpoint has the start of logs that have no slot yet.
	noteOldStarts = 1
)

type tableNote struct {
	starts    uint64 // 0: there is no note
	oldStarts bool
}

func (n tableNote) append(dst []byte) []byte {
	b := make([]byte, tableNoteSize)
	binary.BigEndian.PutUint64(b[8:], n.starts)
	if n.oldStarts {
		binary.BigEndian.PutUint32(b[4:], noteOldStarts)
	}
	binary.BigEndian.PutUint32(b, record.CRC32C(b[4:]))
	return append(dst, b...)
}

// newestNote returns the valid note with the most starts in a table that has both headers.
func newestNote(table []byte) (n tableNote) {
	for _, at := range [...]int{tableHeaderUsed, tableHeaderSize + tableHeaderUsed} {
		b := table[at : at+tableNoteSize]
		if starts := binary.BigEndian.Uint64(b[8:]); binary.BigEndian.Uint32(b) == record.CRC32C(b[4:]) && starts > n.starts {
			n = tableNote{starts, binary.BigEndian.Uint32(b[4:])&noteOldStarts != 0}
		}
	}
	return n
}

// wasUsedByOthers reports whether Kafka or an earlier release has run since the last start that
// wrote manifests.
func wasUsedByOthers(how previousStop, h tableHeader) bool {
	return h.note.starts > 0 && (how == stopKafka || h.note.starts < h.starts)
}

// keepOldStarts reads the starts of logs without a slot from Kafka's checkpoint, if the process
// that has made a new table was killed before each log had one. Otherwise deleted records would
// return. It reports whether the next start has to do the same.
func (d *Dir) keepOldStarts(h tableHeader) bool {
	if h.note.oldStarts && d.how != stopKafka && d.how != stopUnknown {
		var k kafkaCheckpoints
		d.readKafkaCheckpoints(&k)
		d.mu.kafka.logStarts = k.logStarts
	}
	for dirName, start := range d.mu.kafka.logStarts {
		if _, hasSlot := d.mu.records[keyOf(dirName)]; !hasSlot && start > 0 {
			return true
		}
	}
	return false
}
