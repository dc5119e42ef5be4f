package secondreader

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"
)

const (
	journalBlock    = 4096
	longestWrite    = 1_073_152
	searchedForMore = 2_150_400 // bytes behind a chain
)

const journalName = `^millrace-journal-[0-9a-fA-F]{16}$`

type journalEntry struct {
	dirName                       string
	void                          bool
	topic                         ID
	segmentBase, synced, from, to int64
	batches                       []byte
}

type journalWrite struct {
	sequence, settled uint64
	unfinished        uint64 // writes before this one that were not durable when it began
	entries           []journalEntry
	hasInvalidEntry   bool
	padded            int // the length with the padding
}

// chain is the series of writes at the start of a file.
type chain struct {
	writes    []journalWrite
	rest      []byte // the bytes behind the chain
	hasMarker bool
}

func (c chain) first() uint64      { return c.writes[0].sequence }
func (c chain) last() journalWrite { return c.writes[len(c.writes)-1] }

// readJournal is step 2 of the recovery.
func (d *Directory) readJournal(directory ID, version2 bool) {
	for _, marker := range d.names(".", `^millrace-needed-[0-9a-fA-F]{16}$`) {
		b := d.read(strings.Replace(marker, "needed", "journal", 1))
		truncated := len(b) < 48 || (string(b[:4]) == "MRjg" && int64(len(b)) < int64(binary.BigEndian.Uint32(b[12:])))
		d.JournalDamaged = d.JournalDamaged || (version2 && truncated)
	}
	var chains []chain
	var rests [][]byte
	var settled uint64
	inChain := map[uint64]bool{}
	for _, name := range d.names(".", journalName) {
		c := readChain(d.read(name), directory)
		if len(c.writes) == 0 {
			rests = append(rests, c.rest)
			continue
		}
		c.hasMarker = version2 && len(d.names(".", "^"+strings.Replace(name, "journal", "needed", 1)+"$")) > 0
		chains = append(chains, c)
		for _, w := range c.writes {
			settled, inChain[w.sequence] = max(settled, w.settled), true
		}
	}
	slices.SortStableFunc(chains, func(a, b chain) int { return cmp.Compare(a.first(), b.first()) })

	d.journal = map[string][]journalEntry{}
	for i, c := range chains {
		if i+1 < len(chains) && chains[i+1].first() <= settled {
			continue
		}
		rests = append(rests, c.rest)
		d.JournalDamaged = d.JournalDamaged || c.last().hasInvalidEntry
		if c.hasMarker && c.first() > max(settled, 1) && c.first()%(1<<32) != 0 && !inChain[c.first()-1] {
			d.JournalDamaged = true
		}
		if i > 0 && c.first() > settled {
			before := chains[i-1].last().sequence
			d.JournalDamaged = d.JournalDamaged || (c.first() != before+1 && c.first()>>32 == before>>32)
		}
		for _, w := range c.writes {
			if w.sequence >= settled {
				d.addEntries(w.entries)
			}
		}
	}
	for _, rest := range rests {
		declared := uint64(0)
		for at := 0; at < min(len(rest), searchedForMore); at += journalBlock {
			if w, valid := readWrite(rest[at:], directory); valid && w.sequence%(1<<32) > w.unfinished {
				declared = max(declared, w.sequence-1-w.unfinished)
			}
		}
		d.JournalDamaged = d.JournalDamaged || (declared > 0 && declared >= settled && !inChain[declared])
	}
}

func (d *Directory) addEntries(entries []journalEntry) {
	for _, e := range entries {
		list := d.journal[e.dirName]
		if e.void || (len(list) > 0 && list[0].topic != e.topic) {
			list = nil
		}
		if !e.void {
			list = append(list, e)
		}
		d.journal[e.dirName] = list
	}
}

func readChain(file []byte, directory ID) chain {
	c := chain{rest: file}
	for {
		w, valid := readWrite(c.rest, directory)
		if !valid || (len(c.writes) > 0 && w.sequence != c.last().sequence+1) {
			return c
		}
		c.writes, c.rest = append(c.writes, w), c.rest[min(w.padded, len(c.rest)):]
		if w.hasInvalidEntry {
			return c
		}
	}
}

func readWrite(b []byte, directory ID) (w journalWrite, valid bool) {
	if len(b) < 48 || string(b[:4]) != "MRjg" {
		return w, false
	}
	length := int(i32(b, 8))
	if length < 48 || length > min(len(b), longestWrite) || u32(b, 4) != crc32c(b[8:length]) ||
		u64(b, 16) == 0 || ID(b[32:]) != directory {
		return w, false
	}
	w.sequence, w.settled = u64(b, 16), u64(b, 24)
	if length >= 48+60 {
		w.unfinished = uint64(binary.BigEndian.Uint16(b[48+6:]))
	}
	w.padded = (length + journalBlock - 1) / journalBlock * journalBlock
	for b = b[48:length]; len(b) > 0; b = b[u32(b, 0):] {
		e, valid := readEntry(b)
		if !valid {
			w.hasInvalidEntry = true
			break
		}
		w.entries = append(w.entries, e)
	}
	return w, true
}

func readEntry(b []byte) (e journalEntry, valid bool) {
	if len(b) < 60 {
		return e, false
	}
	length := int(i32(b, 0))
	kind := b[4]
	topicEnd := 60 + int(b[5])
	if length < topicEnd || length > len(b) {
		return e, false
	}
	topic := string(b[60:topicEnd])
	e = journalEntry{
		dirName: dirName(topic, int32(i32(b, 24))), void: kind == 2, topic: ID(b[8:]),
		segmentBase: i64(b, 28), synced: i64(b, 36), from: i64(b, 44), to: i64(b, 52),
		batches: b[topicEnd:length],
	}
	hasRecords := kind == 1 && len(e.batches) > 0 && e.synced >= 0 &&
		0 <= e.segmentBase && e.segmentBase <= e.from && e.from < e.to
	return e, topic != "" && i32(b, 24) >= 0 &&
		!strings.ContainsAny(topic, "/\x00") && (e.void || hasRecords)
}
