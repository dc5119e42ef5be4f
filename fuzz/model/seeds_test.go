package model

import (
	"fmt"
	"strings"
)

// seeds collects scripts.
type seeds [][]byte

// add adds a script for each choice, which replaces each * in the words. Bars separate the choices.
func (s *seeds) add(options byte, words, choices string) {
	for choice := range strings.SplitSeq(choices, "|") {
		*s = append(*s, script(options, strings.ReplaceAll(words, "*", choice)))
	}
}

// numbers returns the choices from first up to last.
func numbers(first, last, step int) string {
	var list []string
	for n := first; n <= last; n += step {
		list = append(list, fmt.Sprint(n))
	}
	return strings.Join(list, "|")
}

// withRecords sets the bits for the number of records in each append of a script.
func withRecords(script []byte, bits byte) []byte {
	for at := 1; at+1 < len(script); at += 2 {
		if strings.IndexByte("aiTU", script[at]) >= 0 {
			script[at+1] |= bits
		}
	}
	return script
}

// The first flush of a log syncs its files and creates a journal file. Later ones use the journal.
const journaled = "a j a j "

// stream starts the direct writes of a segment, and leaves batches in the buffers.
const stream = "z40 a j l3 j l2 "

func durabilitySeeds() (s seeds) {
	// Each way to flush in each mode, across rolls, restarts and changes of the mode.
	for _, options := range []byte{0, fsync, fsync | tinySegments, tinySegments, fsync | directWrites} {
		s.add(options|probesAlways, "z9 a * i8 * T * A * r a * a a a a a * n1 a * e a4 * u a * k a * p a * q4 a * T * k2 M1 a192 k * a M0 a * p4", "j|s|f")
	}
	s.add(0, "M3 a X p a x5 a X p a r a X", "")
	s.add(tinySegments, "a f l5 T A l3 * a f a k2 p", "k|k2|k3 p|x10 k p|x10 k f p|u k p|q|q4|q1 p|p4|p8|p12")
	s.add(0, "a f a r T * A x10 k f p", "|f|x10")

	// A crash after each change of the disk, in each operation that writes.
	for _, options := range []byte{fsync, tinySegments, fsync | tinySegments} {
		s.add(options, journaled+"T j l3 j A j e i8 j a *", "v r a v j|v f v u|v t128 a j a j|v t0 a j a j|v Z200 a j|v D a v j a j|H200 v d200 x60 v R|v q4|v k|v p|v p12")
	}
	s.add(fsync, "v a v j v a v j", "")
	s.add(tinySegments, "l8 v* f l8 t60 l8 v* f", "0|1")
	s.add(fsync|probesAlways, journaled+"g2 j a j g2 j * a j a j k a j", "t100|t200|v t100|v t200")
	// A kill leaves a sealed segment that is not synced.
	s.add(probesAlways, "a f a a h* r a a t255 f", numbers(0, 48, 8))
	s.add(0, "i H255 d128 g0 q h* q p", "60|64|68|69|72|73")

	// A segment grows in steps, and small syncs make it write zeros ahead.
	s.add(fsync|largeSegments, "z255 "+strings.Repeat("a s * ", 14), "w|a w")

	// Small commits follow one that is too large for the journal.
	s.add(fsync|probesAlways|largeSegments, journaled+"z255 l17 j z0 * b7", "|n1 B")
	// The journal begins behind records that an earlier mode or process has left unsynced.
	s.add(probesAlways, "a f a * n1 M0 "+journaled+"n0 M0 a j a j", "|k|x10 k|r a k|u a")

	// The mode changes while only the journal has the last records of a log.
	for _, mode := range []string{"M1 ", "M2 "} {
		s.add(fsync|probesAlways, "B B a j "+mode+"* n1 b3 x110 w b3", "|t200 a f|Z0|D|p|k|p1|r|u|a x110 w")
	}
	// The journal takes records of a new segment before the roll has synced either segment.
	s.add(fsync|largeJournalFiles|probesAlways, "B B * r", "i j o16|i j i o48|a j o16")
	// The journal fills and reuses its files, while another log has its last record in the oldest
	// one.
	for _, options := range []byte{fsync, fsync | largeJournalFiles | tinySegments} {
		s.add(options|probesAlways, journaled+"n1 * n2 "+journaled+"n1 * x110 w a j", "b31|b63|b95|b159")
	}
	s.add(fsync, journaled+"n1 b7 x110 v* w v* b7", "0|1")
	// One log writes to the journal before or while the files with the records of another are
	// freed.
	for _, options := range []byte{fsync, fsync | largeJournalFiles} {
		s.add(options|probesAlways, "B n0 b* n1 a j w n2 a j a j", numbers(129, 132, 1))
		s.add(options, "B n2 b159 w n0 a j x110 n1 o* w n2 a j p a j b7", "16|48|112|176")
	}
	// A log has records in two files, and gets more after the sync that frees the first.
	s.add(fsync|largeJournalFiles|probesAlways, "B b143 x110 w n1 a j x110 a j * x110 w n2 a j a j", "w a j|w3 a j w|w a j r a j|w u a j a j")
	// The sync of one log finds no space, so the journal file must stay for all of its logs.
	s.add(fsync|probesAlways, "B B n1 a j n0 a j x110 T A * w n2 a j a j a j x110 w b3", "F0|F64|F192")
	s.add(fsync|probesAlways|largeJournalFiles, "B B a j n1 a j x110 n0 T A * w n2 a j a j a j x110 w b3", "F0|F64|F192")
	s.add(fsync|probesAlways|directWrites, "B B a j n1 a j x110 n0 z40 l6 * w n2 a j a j a j", "F64|F192")
	// A void entry cancels the entries in its own file and in older ones.
	for _, options := range []byte{fsync, fsync | largeJournalFiles} {
		s.add(options|probesAlways, journaled+"a j * n1 b1 x110 w v b5 x110 w b7 n0 a j", "t100|D|Z0|b3 t40|x110 w t100")
	}
	s.add(fsync|largeJournalFiles, journaled+"* p a j", "t200|v t200|a j a j v t255|a j T j A j v t255")
	// The only file is reused at once, by a write that covers its void entry.
	s.add(fsync|largeJournalFiles, "B a j t200 x110 w n1 z200 a v* j", numbers(0, 3, 1))
	s.add(fsync, journaled+"a j t100 n1 b3 v* q", numbers(0, 2, 1))
	// The files that a crash has left stay until all their logs are recovered.
	s.add(fsync|probesAlways, "B B B * n1 b15 x110 w b7 t200 a j n2 a j x110 w b7", "p1|k1|p1 q1|p1 v q1|p1 p1")
	s.add(fsync|probesAlways, "B B B p1 n1 * n2 b15 x110 w b15", "t100|D")
	s.add(fsync|tinySegments, "B B B B B B * t100 a j p", "v p|v k|h0 p|h17 p|h33 p")
	// A commit that is too large for one write, for one file, or for the journal.
	s.add(fsync|probesAlways|largeJournalFiles, "B B z* B B a a j1 B B", "120|200|255")
	s.add(fsync|probesAlways, "B b140 w z* B B B", "200|255")
	s.add(fsync|probesAlways, "N40 B B x110 w n1 b5 x110 w b5", "")
	s.add(0, "N70 B n69 a T A n68 a q4", "")

	// Direct writes: the buffers wrap, fill and are shared, and the path ends in each possible way.
	s.add(fsync|directWrites|probesAlways, stream+"* k a j", "|a192|r|r a|u|x10|T A x10|M1 a|z0 l20|t200|t200 l4 j|x255 w x255 w x255 w|q|l30|l30 j|v j|v r|H255 x60 R")
	s.add(fsync|directWrites|probesAlways, "z* l3 j n1 l3 j B l3 n0 l3 B l20 j1 H255 d3 l9 j l9 k", "1|40|100|127|200")
	// Only the journal has acknowledged batches. The buffers are written later, or never.
	s.add(fsync|directWrites|largeJournalFiles, stream+"j a j * a j k a j",
		"k|p|p4|p8|p12|M1 x10 k|M1 x10 p8|v r|v u|v q|v t200|v x110 w|x10 x10 v w|H255 d255 k|n1 z40 l9 j l9 j k|F192 r|F192 u|F192 q|F192 t200|x110 F192 w k|E0 s")
	// Batches below the size that starts the direct writes follow a stream.
	s.add(fsync|directWrites, stream+"z0 * k", "a209|a17 a209|a17 a17 j p|a17 a17 l2 j p")
	s.add(fsync|directWrites, stream+"M1 * k", "x10|T A x10 x10")
	s.add(fsync|directWrites|largeSegments, "z1 l9 j l159 j p", "")

	// Appends overlap each kind of flush. They must not count as durable.
	for _, options := range []byte{0, fsync, fsync | directWrites, fsync | tinySegments} {
		s.add(options|probesAlways, stream+"o* j j a o* s j A T A o* f j a o* r j a o* u j a x110 o* w j", "0|1|112|226")
	}

	s.add(fsync|probesAlways|largeJournalFiles, journaled+"a o* s a j a o* j a j", "0|1|16|96")
	s.add(fsync|directWrites|probesAlways, stream+"o* r", numbers(32, 44, 2))
	s.add(fsync|largeJournalFiles, journaled+"a o* v r", "16|54")

	// A sync ends in the middle of a journal entry, and the table learns of it.
	s.add(fsync|largeJournalFiles, journaled+"a o* f", "16|48")
	// The log rolls during a flush. After a kill that flush has sealed segments, too.
	for _, options := range []byte{0, fsync, fsync | directWrites} {
		s.add(options|probesAlways, stream+"S* a j a v S* a j", "0|1")
	}
	s.add(probesAlways, "a f a a h* r a S3 a f", numbers(0, 48, 4))

	// A file operation fails once. No flush may succeed without the records.
	for _, options := range []byte{fsync, fsync | directWrites} {
		s.add(options, stream+"E* j a j a E* s1 a j a E* f T A E* f1 a E* r a E* u", numbers(0, 4, 1))
		s.add(options, stream+"F* j a j T A F* f a F* r a F* a", numbers(0, 2, 1))
	}
	s.add(fsync|directWrites, stream+"* j", "F64|F128|F192|F64 a192 k|F128 a192 k|F64 r|F192 r|F192 a192|F192 u|F192 q|F192 t200")
	s.add(fsync, journaled+"a j x110 E* w n1 b7 n0 a j E* t100 a j a j E* q", numbers(0, 7, 1))
	s.add(fsync, journaled+"a E* j a j a E* j1", "0|1")
	s.add(fsync|probesAlways, journaled+"a F* j a j t200 a j", "0|64|192")
	s.add(fsync, journaled+"a * j4 a j4 p", "|l30|r|F0|E0|M1|z255 a a")
	// The recovery of a log fails while only the journal has its records. A stop follows.
	for _, failure := range []string{"E", "F"} {
		s.add(fsync, "B B B p1 "+failure+"* q4", numbers(0, 12, 2))
	}
	s.add(fsync, "B B B p1 F* q4", numbers(192, 198, 2))
	s.add(0, "a f T A E* r", numbers(0, 22, 1))
	s.add(0, "a E* f1 a E* f a r a E* s", numbers(0, 4, 1))

	// A log moves to another directory, and changes while it is copied.
	for _, options := range []byte{twoDirectories | tinySegments, twoDirectories | fsync} {
		s.add(options|probesAlways, journaled+"T j A l4 j * a j a j m1 a j", "v m1|m20 l4 j m|m254 t128 l6 m|m254 H255 x60 R a m|H255 d128 m1")
	}

	for number := range uint64(12) {
		journal := randomScript(number, "aajjBnnnbxwwotkp", 30)
		journal[0] = journal[0]&(largeJournalFiles|tinySegments) | fsync | probesAlways
		s = append(s, randomScript(number, durabilityOperations, 30), journal)
	}
	return s
}

// In these scripts a0 to a3 write one of four keys, and a16 to a19 are their tombstones.
func removalSeeds() (s seeds) {
	for _, options := range []byte{compacted, compacted | tinySegments} {
		// Each limit in turn is the only one that keeps an old record.
		s.add(options, "a0 a1 r a0 r a1 r a0 a1 * c k c H255 c", "H255|H0|H80|H120|H160|H200|H255 P0|H255 P2")
		s.add(options, "a0 a1 r T0 r a1 r a0 r * c k H255 c C r H255 c", "H255|C r H220|A r H220|A r H255|H255 u|H255 q|U1 r A1 r H255")
		s.add(options, "L* a0 a1 r x5 a0 r x5 a65 a224 r a0 r H255 c c2 c18 c2 x10 c2 x100 c", "1|2|129|130")
		s.add(options, "L1 a0 a1 r * a1 r x20 a2 r a3 c", "a0 r H80|T0 r H255")
		s.add(options, "L1 a0 r x20 a0 r a1 H255 c", "")
		// Tombstones and markers stay for delete.retention.ms, and for a follower.
		s.add(options|probesAlways, "a0 a1 T2 A a16 T1 C a1 a3 r H255 * a3 r H255 c a3 r H255 c1 a3 r H255 x1 c1 a3 r H255 x100 c8 a3 r H255 c q4",
			"c|c x100 k|c q L4|L4 c|L8 c p|L12 c L8")
	}
	s.add(compacted, "a0 a16 T1 A a2 r H255 c a2 r H255 c a2 r H255 x100 c* a2 r H255 c", "8|24|40|56|72")
	s.add(compacted, "T1 A a0 T1 C a2 r H255 c a2 r H255 c a2 r H255 x100 c* a2 r H255 c", "8|24|40")
	// Keys and values that are empty, missing or nearly equal, in batches with several records.
	s.add(compacted|probesAlways, "a12 a129 a96 a2 a3 a8 a20 a130 a161 r H255 c* x100 a3 r H255 c* x100 a3 r H255 c* c* c*", "0|4")
	// The table of keys fills before a tombstone whose horizon has passed.
	s.add(compacted, "a0 a1 a2 a3 a16 a17 a18 a19 r H255 c4 x100 c4 x100 c4 x100 c4 x100 c4 * c4", "|k")
	// The last batch or marker of a producer stays without its records.
	s.add(compacted|tinySegments|probesAlways, "i0 i1 T2 * a0 a1 a2 a3 r H255 c a3 r H255 c x100 a3 r H255 c x100 a3 r H255 c p i0 T0", "C|A|C2|A2|C C1|A T2 C")
	// Transactions of two producers overlap across segments.
	s.add(compacted|tinySegments|probesAlways, "a0 a1 a2 T0 U1 T2 r * T1 U0 r C1 a3 A r H255 c k x100 a3 r H255 c x100 a3 r H255 c", "A|C|A1|A A1|A r T0 C")
	s.add(compacted, "a0 a1 T0 U1 * a3 r H255 c x100 a3 r H255 c x100 a3 r H255 c", "C C1|C1 C|A C1|C A1|A A1|C T2 C1 A")
	// A crash after each change of the disk.
	for _, options := range []byte{compacted | tinySegments, compacted | tinySegments | fsync} {
		const dirty = "i0 j a1 j T2 j A j a16 j a1 j a3 j r H255 "
		s.add(options, dirty+"v* c", "0|1")
		s.add(options, dirty+"c a3 r H255 c x100 a3 r H255 v* c", "0|1")
		s.add(options, dirty+"h* c a1 r H255 x100 c x100 a1 r H255 c", numbers(0, 250, 29))
		s.add(options, dirty+"E* c H255 c", numbers(1, 40, 5))
		s.add(options, dirty+"F* c H255 c", numbers(0, 20, 2))
	}
	// A write fails while the cleaner copies more than its buffer holds.
	s.add(compacted, "z9 a0 a1 a2 a3 a0 r H255 * c", "F4|F5|F6|F7|F8|F9|E8|E10|E12")
	// The record or the batch that makes an older one obsolete is not durable yet.
	s.add(compacted|probesAlways, "i0 a0 a1 r i1 H255 *", "c|o96 c")
	s.add(compacted|tinySegments|probesAlways, "a0 a1 f l6 H255 c", "")
	// The journal still has the batches that are removed.
	s.add(compacted|fsync|largeJournalFiles|probesAlways, "a3 j r H255 c a j a j a j a j a1 j r H255 *", "c|v c")
	// Other records follow the clean part after a truncation, a reset or a deletion of the topic.
	s.add(compacted|probesAlways, "l6 r H255 c * a1 a17 a2 r l8 r H255 c x100 a0 r H255 c x100 a0 r H255 c", "Z0|D|Z0 k|D p|a t0")
	s.add(compacted|twoDirectories|probesAlways, "a0 a16 T1 A a2 r H255 c m254 a2 r H255 x100 c * a2 r H255 c", "m|m k")

	for _, options := range []byte{tinySegments | probesAlways, tinySegments | probesAlways | fsync} {
		s.add(options, "a a r x5 a224 a64 r x5 T a r x5 a H255 * x100 R a j k a j", "R1 R1 R1|R9 R17|R6 R2|R14 R10|R22 R18|P1 x100 R2 P2|L16 x200 R L0|u R q R1")
		s.add(options, "l9 x100 H* R H255 R a j", "0|60|90|120|240")
		s.add(options, "l9 H90 R*", "18|26")
		s.add(options, "l9 H255 d* R k R P1 d255 R a j", "60|90|120")
	}
	s.add(tinySegments, "T l6 H255 x100 a v* R A j", "0|1")
	s.add(tinySegments, "l6 H255 x100 v* R a v j", "0|1")
	s.add(0, "* r a H255 R1 R1 R1 R1", "a x5 a|a64 a a64|a a224 a")
	// Records without timestamps are as old as their file, also after a compaction or a restart.
	s.add(0, "a160 r x30 a160 x10 a160 r x10 a H255 * R1 R1 R1 R1", "|u|q|k|P2 c|P2 c q|P2 c p")
	s.add(0, "P2 a160 a160 r x30 a161 r x30 a162 r H255 c R x10 R1 R1", "")
	// Timestamps lie further in the future than the limits reach.
	s.add(0, "L32 * r a H255 R x5 R x5 R", "a224|a a224|a224 r a64")
	// Appends overlap the deletion of all segments, from the moment at which retention decides.
	for _, options := range []byte{probesAlways, probesAlways | fsync} {
		s.add(options, "* H255 x100 o0 R j", "a160|a r a160|a160 j r a160 j")
		s.add(options, "a r a H255 x100 o* R j", "0|2|4|102")
	}

	// Each script runs again with several records in each batch, in turn plain and compressed.
	for i, single := range s {
		s = append(s, withRecords(withoutProbes(single), [2]byte{4, 12}[i%2]))
	}

	for number := range uint64(12) {
		random := randomScript(number, removalOperations, 50)
		random[0] |= compacted | tinySegments
		s = append(s, random)
	}
	return s
}
