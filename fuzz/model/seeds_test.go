package model

import "strings"

// seeds collects scripts. A seed belongs here if it reaches new code, a new situation or a new point
// of a crash, or if it finds a bug of package mutants that the others miss.
type seeds [][]byte

// add adds a script for each choice, which replaces each * in the words. Bars separate the choices.
func (s *seeds) add(options uint16, words, choices string) {
	for choice := range strings.SplitSeq(choices, "|") {
		*s = append(*s, script(options, strings.ReplaceAll(words, "*", choice)))
	}
}

// The first flush of a log syncs its files and creates a journal file. Later ones use the journal.
const journaled = "a j a j "

// stream starts the direct writes of a segment, and leaves batches in the buffers.
const stream = "z40 a j l3 j l2 "

func durabilitySeeds() (s seeds) {
	// Each way to flush in each mode, across rolls, restarts and changes of the mode.
	s.add(probesAlways, "z9 a j i8 j T j A j r a j a a a a a j n1 a j e a4 j u a j k a j p a j q4 a j T j k2 M1 a192 k j a M0 a j p4", "")
	s.add(fsync|probesAlways|smallThresholds,
		"z9 a j i8 j T j A j r a j a a a a a j n1 a j e a4 j u a j k a j p a j q4 a j T j k2 M1 a192 k j a M0 a j p4", "")
	s.add(fsync|directWrites|probesAlways,
		"z9 a j i8 j T j A j r a j a a a a a j n1 a j e a4 j u a j k a j p a j q4 a j T j k2 M1 a192 k j a M0 a j p4", "")
	s.add(smallThresholds, "M3 a X p a x5 a X p a r a X", "")

	// A crash after each change of the disk, in each operation that writes.
	s.add(fsync|smallThresholds,
		journaled+"T j l3 j A j e i8 j a *", "v r a v j|v f v u|v t0 a j a j|v Z200 a j|v D a v j a j|H200 v d200 x60 v R|v q4|v k|v p|v p12")
	s.add(fsync, journaled+"T j l3 j A j e i8 j a *", "v Z200 a j|v k|v p12")
	s.add(tinySegments|smallThresholds,
		journaled+"T j l3 j A j e i8 j a *", "v r a v j|v f v u|v t128 a j a j|v t0 a j a j|v Z200 a j|v D a v j a j|H200 v d200 x60 v R|v q4|v k|v p")
	s.add(fsync|tinySegments|smallThresholds,
		journaled+"T j l3 j A j e i8 j a *", "v r a v j|v f v u|v t128 a j a j|v t0 a j a j|v Z200 a j|v D a v j a j|H200 v d200 x60 v R|v q4|v k|v p")
	s.add(fsync|smallThresholds, "v a v j v a v j", "")
	s.add(tinySegments|smallThresholds, "l8 v0 f l8 t60 l8 v0 f", "")
	s.add(fsync|probesAlways|smallThresholds, journaled+"g2 j a j g2 j * a j a j k a j", "t100|v t100")

	// A start fails while it creates the directory of a log that is only in the journal.
	s.add(fsync, "j a j * p", "E3|E4|E5|E6")

	// The power fails in the first roll of a log, and the next process ends before it has recovered
	// the log.
	s.add(fsync|compacted|tinySegments|twoDirectories, "q246 k0 T0 U0 * V0", "h54|h58|h62|h66")

	// A reset is interrupted after it has removed the producers.
	s.add(tinyThresholds|shortTimes|plainDisk|resumesMoves, "T0 _252 F193 Z21 _6 T0", "")

	// The release of a slot fails to reach the disk, and the log is created again.
	s.add(fsync|directWrites|twoDirectories|probesAlways, "b0 E3 D0 E3 b0", "")

	// Files are removed while the journal has the last records.
	s.add(fsync, journaled+"a j a j !0 !1 r a j !1 !5 !2 !3", "")
	s.add(fsync|tinySegments, "a j _0 a f B !5 !0", "")
	s.add(fsync|tinySegments, "a0 a0 a50 !0 U50 a0 !0 d0 !21", "")
	s.add(fsync, "a0 j0 H255 d255 !1", "")
	s.add(fsync, "n1 a j a j n0 !0", "")

	// Other operations run between the submit of a write to the journal and its end.
	s.add(fsync|probesAlways|smallThresholds|twoDirectories, "B B B a J * w a J w a j",
		"a|a f|a j|r a|t0 a|t200 a|Z200 a|D a|u a|x110|m1 a|M1 a|q4|k|p4|p8|v w|v t0 a|E0 w|E1 w|E0 f|F0 w|o0 w")
	s.add(fsync|directWrites|probesAlways, "B B "+stream+"J * w a J w", "l3|l3 s|r a|t200 a|u a|k|p8|v w")

	// A submitted write is refused, lost or cut short, and a shorter one or a void entry takes its
	// place.
	s.add(fsync|probesAlways|largeJournalFiles, "B B B z160 a n1 a z0 * a J w a j", "J3|J5 w|J7 w|J7 v w v j|J7 t0|J7 w D|J7 x110 w|J1 v w|J1 p8")

	// Two writes are in flight. They end in both orders, and the first one may fail.
	s.add(fsync|probesAlways|largeJournalFiles, "B B B a * p8", "J16 a J48 w1|J20 a J16 w0|J20 a J48 w0 t255|J16 a j0|J16 a J16 x110 w0 a j0")

	// The first journal write of a log fails while an operation that removes its records waits for
	// it.
	s.add(fsync, "B A J E1 *", "t0|Z9|D")

	// A crash interrupts a truncation to the end of a listed segment that ends with a gap.
	s.add(fsync, "g167 t85 A116 v t133", "")

	// A power cut keeps the checkpoint with an epoch whose only batch it loses, and a clean stop
	// follows.
	s.add(fsync|largeJournalFiles|tinyThresholds|denseIndex|plainDisk, "B255 e186 a64 x110 p246 q171", "")

	// A kill leaves a sealed segment that is not synced.
	s.add(probesAlways|smallThresholds, "a f a a h* r a a t255 f", "0|8|24|32")
	s.add(smallThresholds, "i H255 d128 g0 q h* q p", "60|72")

	// The journal begins behind records that an earlier mode or process has left unsynced.
	s.add(probesAlways|smallThresholds, "a f a * n1 M0 a j a j n0 M0 a j a j", "|k")

	// The mode changes while only the journal has the last records of a log.
	s.add(fsync|probesAlways|smallThresholds, "B B a j M1 * n1 b3 x110 w b3", "Z0|a x110 w")

	// The journal takes records of a new segment before the roll has synced either segment.
	s.add(fsync|probesAlways|largeJournalFiles|smallThresholds, "B B a j o16 r", "")

	// The journal fills and reuses its files, while another log has its last record in the oldest
	// one.
	s.add(fsync|smallThresholds, journaled+"n1 b7 x110 v1 w v1 b7", "")

	// One log writes to the journal before or while the files with the records of another are
	// freed.
	s.add(fsync|smallThresholds, "B n2 b159 w n0 a j x110 n1 o176 w n2 a j p a j b7", "")
	s.add(fsync|probesAlways|largeJournalFiles|smallThresholds, "B n0 b130 n1 a j w n2 a j a j", "")

	// The sync of one log finds no space, so the journal file must stay for all of its logs.
	s.add(fsync|probesAlways|smallThresholds, "B B n1 a j n0 a j x110 T A F192 w n2 a j a j a j x110 w b3", "")
	s.add(fsync|directWrites|probesAlways|smallThresholds, "B B a j n1 a j x110 n0 z40 l6 F64 w n2 a j a j a j", "")
	s.add(fsync|directWrites|probesAlways, "B B a j n1 a j x110 n0 z40 l6 F192 w n2 a j a j a j", "")

	// A void entry cancels the entries in its own file and in older ones.
	s.add(fsync|probesAlways|smallThresholds, journaled+"a j * n1 b1 x110 w v b5 x110 w b7 n0 a j", "D|b3 t40")
	s.add(fsync|probesAlways|largeJournalFiles|smallThresholds, journaled+"a j D n1 b1 x110 w v b5 x110 w b7 n0 a j", "")
	s.add(fsync|largeJournalFiles|smallThresholds, journaled+"* p a j", "v t200|a j T j A j v t255")

	// The only file is reused at once, by a write that covers its void entry.
	s.add(fsync|largeJournalFiles, "B a j t200 x110 w n1 z200 a v* j", "0|3")
	s.add(fsync|smallThresholds, journaled+"a j t100 n1 b3 v1 q", "")

	// The files that a crash has left stay until all their logs are recovered.
	s.add(fsync|probesAlways, "B B B p1 v q1 n1 b15 x110 w b7 t200 a j n2 a j x110 w b7", "")
	s.add(fsync|probesAlways|smallThresholds, "B B B p1 n1 t100 n2 b15 x110 w b15", "")
	s.add(fsync|tinySegments|smallThresholds, "B B B B B B h0 p t100 a j p", "")

	// A commit that is too large for one write, for one file, or for the journal.
	s.add(fsync|probesAlways, "B b140 w z255 B B B", "")
	s.add(fsync|probesAlways, "N40 B B x110 w n1 b5 x110 w b5", "")
	s.add(fsync|probesAlways|smallThresholds, "N40 B B x110 w n1 b5 x110 w b5", "")

	// Direct writes: the buffers wrap, fill and are shared, and the path ends in each possible way.
	s.add(fsync|directWrites|probesAlways|smallThresholds, stream+"* k a j", "M1 a|t200|q|l30|v j|v r|H255 x60 R")
	s.add(fsync|directWrites|probesAlways, stream+"H255 x60 R k a j", "")
	s.add(fsync|directWrites|probesAlways, "z* l3 j n1 l3 j B l3 n0 l3 B l20 j1 H255 d3 l9 j l9 k", "1|40|127")
	s.add(fsync|directWrites|probesAlways|smallThresholds, "z100 l3 j n1 l3 j B l3 n0 l3 B l20 j1 H255 d3 l9 j l9 k", "")

	// Only the journal has acknowledged batches. The buffers are written later, or never.
	s.add(fsync|directWrites|largeJournalFiles, stream+"j a j * a j k a j", "p4|p12|M1 x10 p8|v r|v u|v q|v t200|v x110 w|x10 x10 v w|F192 r|F192 u|E0 s")
	s.add(fsync|directWrites|largeJournalFiles|smallThresholds, stream+"j a j * a j k a j", "v r|v u|v q|v t200|H255 d255 k|F192 r|F192 q")

	// On a slow volume the batches are held in the buffers, and then written through the page cache.
	s.add(fsync|directWrites|otherDisk|probesAlways, "B B a j a j a a j * a j w", "r|u|t200|k|p8|v w|F192 t200|x110 E1 w")
	s.add(fsync|directWrites|otherDisk|probesAlways|smallThresholds, "B B a j n1 a j z40 l6 j n0 l9 j o* j j a o* s j k", "0|226")

	// A kill loses buffered batches below the stored high watermark, and the log grows again.
	s.add(fsync|directWrites, "T38 g255 H229 x16 k255 g69", "")

	// Batches below the size that starts the direct writes follow a stream.
	s.add(fsync|directWrites|smallThresholds, stream+"z0 a209 k", "")
	s.add(fsync|directWrites, stream+"z0 a17 a17 l2 j p k", "")
	s.add(fsync|directWrites, stream+"M1 x10 k", "")
	s.add(fsync|directWrites|smallThresholds, stream+"M1 x10 k", "")
	s.add(fsync|directWrites|largeSegments, "z1 l9 j l159 j p", "")
	s.add(fsync|directWrites|largeSegments|smallThresholds, "z1 l9 j l159 j p", "")
	s.add(fsync|directWrites|largeSegments|smallThresholds|tinyThresholds, "z1 l9 s l9 s p", "")

	// The disk is congested. Logs change between the journal and their own files, and other work takes
	// turns.
	s.add(fsync|probesAlways|smallThresholds|otherDisk, "B B G1 z20 B B z3 B B z0 B B a j * G0 B B", "v j x110 v w|E1 B|o16 x110 w|p8")
	s.add(fsync|directWrites|probesAlways|smallThresholds|startsBehind|otherDisk, "B B z40 B B z9 B B B * z0 B p B",
		"v B|x110 v w|x110 E1 w|x110 F64 w|l9 v r|t200|r H255 P2 v c")
	s.add(fsync|probesAlways|otherDisk, "a j G3 a j B z9 B * a j G1 a j G3 a j k a j p a j G0 a j", "v j x110 v w|E1 B|p8")
	s.add(fsync|directWrites|probesAlways|smallThresholds, "B B G3 B a j * G0 a j G3 B p B a j k", "")
	s.add(fsync|probesAlways|smallThresholds|startsBehind, "B B b15 w p a j r a j K0 v t100 k", "")
	s.add(fsync|directWrites|probesAlways|startsBehind, "B B z255 l9 j l5 j l5 v j a j x110 v w", "")

	// Appends overlap each kind of flush. They must not count as durable.
	s.add(probesAlways|smallThresholds, stream+"o* j j a o* s j A T A o* f j a o* r j a o* u j a x110 o* w j", "0|226")
	s.add(fsync|probesAlways, stream+"o226 j j a o226 s j A T A o226 f j a o226 r j a o226 u j a x110 o226 w j", "")
	s.add(fsync|probesAlways|smallThresholds, stream+"o226 j j a o226 s j A T A o226 f j a o226 r j a o226 u j a x110 o226 w j", "")
	s.add(fsync|directWrites|probesAlways, stream+"o* j j a o* s j A T A o* f j a o* r j a o* u j a x110 o* w j", "0|226")
	s.add(fsync|tinySegments|probesAlways|smallThresholds, stream+"o* j j a o* s j A T A o* f j a o* r j a o* u j a x110 o* w j", "1|226")
	s.add(fsync|probesAlways|largeJournalFiles, journaled+"a o96 s a j a o96 j a j", "")
	s.add(fsync|probesAlways|largeJournalFiles|smallThresholds, journaled+"a o96 s a j a o96 j a j", "")
	s.add(fsync|directWrites|probesAlways, stream+"o* r", "36|44")
	s.add(fsync|directWrites|probesAlways|smallThresholds, stream+"o44 r", "")
	s.add(fsync|largeJournalFiles|smallThresholds, journaled+"a o16 v r", "")

	// A sync ends in the middle of a journal entry, and the table learns of it.
	s.add(fsync|largeJournalFiles, journaled+"a o16 f", "")
	s.add(fsync|largeJournalFiles|smallThresholds, journaled+"a o16 f", "")

	// The log rolls during a flush. After a kill that flush has sealed segments, too.
	s.add(probesAlways|smallThresholds, stream+"S1 a j a v S1 a j", "")
	s.add(fsync|probesAlways, stream+"S1 a j a v S1 a j", "")
	s.add(fsync|probesAlways|smallThresholds, stream+"S1 a j a v S1 a j", "")
	s.add(fsync|directWrites|probesAlways, stream+"S1 a j a v S1 a j", "")
	s.add(fsync|directWrites|probesAlways|smallThresholds, stream+"S1 a j a v S1 a j", "")
	s.add(probesAlways|smallThresholds, "a f a a h* r a S3 a f", "4|12|20|28")

	// A file operation fails once. No flush may succeed without the records.
	s.add(fsync|smallThresholds, stream+"E* j a j a E* s1 a j a E* f T A E* f1 a E* r a E* u", "0|2|3")
	s.add(fsync|smallThresholds, stream+"F* j a j T A F* f a F* r a F* a", "0|2")
	s.add(fsync|directWrites, stream+"E* j a j a E* s1 a j a E* f T A E* f1 a E* r a E* u", "0|2")
	s.add(fsync|directWrites|smallThresholds, stream+"E1 j a j a E1 s1 a j a E1 f T A E1 f1 a E1 r a E1 u", "")
	s.add(fsync|directWrites|smallThresholds, stream+"F0 j a j T A F0 f a F0 r a F0 a", "")
	s.add(fsync|directWrites, stream+"* j", "F64|F192 t200")
	s.add(fsync|directWrites|smallThresholds, stream+"* j", "F64 a192 k|F64 r|F192 a192|F192 u|F192 q|F192 t200")
	s.add(fsync|smallThresholds, journaled+"a j x110 E* w n1 b7 n0 a j E* t100 a j a j E* q", "0|1|2|4|7")
	s.add(fsync, journaled+"a j x110 E5 w n1 b7 n0 a j E5 t100 a j a j E5 q", "")
	s.add(fsync, journaled+"a E0 j a j a E0 j1", "")
	s.add(fsync|smallThresholds, journaled+"a E0 j a j a E0 j1", "")
	s.add(fsync|probesAlways|smallThresholds, journaled+"a F64 j a j t200 a j", "")
	s.add(fsync|smallThresholds, journaled+"a l30 j4 a j4 p", "")
	s.add(fsync, journaled+"a z255 a a j4 a j4 p", "")

	// The recovery of a log fails while only the journal has its records. A stop follows.
	s.add(fsync|smallThresholds, "B B B p1 E* q4", "0|2|6|10|12")
	s.add(fsync, "B B B p1 E* q4", "10|12")
	s.add(fsync|smallThresholds, "B B B p1 F* q4", "4|8|198")
	s.add(smallThresholds, "a f T A E* r", "4|7|8|12|13|16|19")
	s.add(0, "a f T A E22 r", "")
	s.add(smallThresholds, "a E* f1 a E* f a r a E* s", "0|1|2|3|4")

	// A log moves to another directory, and changes while it is copied.
	s.add(tinySegments|twoDirectories|probesAlways|smallThresholds,
		journaled+"T j A l4 j * a j a j m1 a j", "v m1|m254 t128 l6 m|m254 H255 x60 R a m|H255 d128 m1")
	s.add(fsync|twoDirectories|probesAlways, journaled+"T j A l4 j v m1 a j a j m1 a j", "")
	s.add(fsync|twoDirectories|probesAlways|smallThresholds, journaled+"T j A l4 j * a j a j m1 a j", "v m1|H255 d128 m1")

	// A truncation copies its segment in several steps, while a reader holds the old file.
	s.add(tinyThresholds, "y9 e y9 I7 K0 f v t128 y2 e a f q", "")
	s.add(smallThresholds|denseIndex, "y9 e y9 I7 K0 f v t128 y2 e a f q", "")
	s.add(fsync|tinyThresholds, "y9 e y9 I7 K0 f v t128 y2 e a f q", "")

	// Indexes, epochs and producers are written, read again or rebuilt.
	s.add(tinyThresholds, "y5 e I5 T U r e y21 V1 I1 H200 x10 k e i y3 T V2 x10 k a", "")
	s.add(smallThresholds|denseIndex, "y5 e I5 T U r e y21 V1 I1 H200 x10 k e i y3 T V2 x10 k a", "")
	s.add(fsync|tinyThresholds, "y5 e I5 T U r e y21 V1 I1 H200 d200 u k e i y3 T V2 d200 u k a", "")

	// A move copies in several steps, while the log changes.
	s.add(twoDirectories|smallThresholds, "y9 T A I3 r e y9 m0 * m y2 p", "H255 d100 R|y15 h40|y15 E5|Z9 a")
	s.add(twoDirectories|smallThresholds, "y9 T A r y9 H200 d40 v m1 a q", "")
	s.add(twoDirectories|tinyThresholds, "y9 T A I3 r e y9 m0 * m y2 p", "y15 h40|y15 F3")
	s.add(twoDirectories|tinyThresholds, "y9 T A r y9 H200 d40 * m1 a q", "v|f h60")
	s.add(twoDirectories|smallThresholds|denseIndex, "y9 T A I3 r e y9 m0 * m y2 p", "y15|r y15 r a|k")
	s.add(twoDirectories|smallThresholds|denseIndex, "y9 T A r y9 H200 d40 f h60 m1 a q", "")
	s.add(fsync|twoDirectories|tinyThresholds, "y9 T A I3 r e y9 m0 y15 h40 m y2 p", "")
	s.add(fsync|twoDirectories|tinyThresholds, "y9 T A r y9 H200 d40 v m1 a q", "")

	// Many logs with aborted transactions are closed, checked and stopped.
	s.add(smallThresholds, "T y9 A r T U y9 V2 r T y5 A n1 a n2 a n0 * T A p", "q|t240 k")
	s.add(fsync|tinyThresholds, "T y9 A r T U y9 V2 r T y5 A n1 a n2 a n0 q T A p", "")

	// Time and a full index end a segment.
	s.add(smallThresholds|shortTimes, "T y9 r A y5 K H255 x30 R x20 w x60 w x60 w * a p", "Q|D x20 w|d255 R k x20 w x20 w")

	// The engine refuses wrong sequences and old epochs, also after it has forgotten all about its
	// files.
	s.add(smallThresholds, "T y5 r C2 T U e I1 y9 r A3 y9 r A * Q", "q|O|v O|H255 d20 O q")

	// A truncation goes below the high watermark, or just below a producer file. The log grows again.
	s.add(smallThresholds, "i T r H255 Y* a a", "0|255 a k a r p")
	s.add(smallThresholds, "i i * t255 a a t255 a k", "q|f")

	// The target of a move fails before the copy has its name.
	s.add(twoDirectories|shortTimes, "C62 x221 a26 r m254 y117 E* m47", "56|57|58")
	s.add(twoDirectories|shortTimes, "C62 x221 a26 r m254 y117 E57 m46", "")

	// A batch is damaged and repaired: the first one, one of a transaction, a marker, or the last
	// one.
	s.add(smallThresholds|probesAlways, "y3 e T4 A I1 r e y3 W* a q W200", "0|1|110|125|255")
	s.add(fsync|tinySegments|tinyThresholds, journaled+"T j A j l5 j W* p a j", "40|130")

	// A gap follows the recovery of a directory that the table does not know.
	s.add(fsync|smallThresholds, "a O g f p", "")

	// A move is cancelled, switches early or continues after a start.
	s.add(twoDirectories|smallThresholds|resumesMoves, "y9 T A r y9 m254 m251 * y2 m q", "m2 m20|y15 m4 m0|p|r y2 k t100")
	s.add(fsync|twoDirectories|tinyThresholds|resumesMoves, "y9 T A r y9 m254 m251 * y2 m q", "y15 m4 m0|p|f p H255 d200 R|t40 y15 k")

	// Two starts each discard a copy while the first one is not deleted yet. Both follow the same
	// probes.
	s.add(twoDirectories|smallThresholds, "a f v1 E63 k1 m1 m254 v1 E63 k1", "")

	// A follower appends fillers, also while only the journal has them.
	s.add(fsync|probesAlways|smallThresholds|twoDirectories, journaled+"T j v _1 j _4 j e _255 j a j *", "v t40|q O|m1 p|H255 d40 u q")

	// A filler begins inside the last batch, inside another filler, and below the start of the log.
	s.add(fsync|smallThresholds, journaled+"a8 <5 j <0 a j * a k", "t200|H255 d255 <255")

	// Sequences wrap inside a batch and between two, and the producers are then read from the batches
	// and from their files.
	s.add(smallThresholds, "i ^4 i8 Q k i q Q ^0 Q i k i r t255 Q ^5 T8 u T Q C", "")

	// The producers use up their epochs.
	s.add(smallThresholds, "^6 i T A2 T U V Q k ^0 i q Q C2 T V ^0 i", "")

	// A segment uses its last relative offset, and the next batch begins another one.
	s.add(denseIndex|smallThresholds, "a ^39 k a q ^35 a t255 p", "")

	// The logs that probes have recovered get appends and truncations.
	s.add(fsync|smallThresholds, journaled+"T j e i8 >* v j", "0|129|254|131")
	s.add(smallThresholds, ">0 v a f v r", "")

	// The sync of a clean stop fails. The next process must write the records again before it syncs
	// them.
	s.add(smallThresholds, "a q a E3 q q", "")

	// The file system cannot allocate space ahead.
	s.add(probesAlways|smallThresholds|plainDisk, "y9 f r y5 f * y5 f t200 a f", "k|q|M0 a j a j ")

	// A start sets aside a torn tail of several steps.
	s.add(smallThresholds, "a f z40 a a a a * a f p", "p8|p13")

	// A power cut brings back a clean slot, and the next process stops without using the log.
	s.add(denseIndex, "z232 T104 a10 q113 a8 a72 a3 p181 q206", "")
	s.add(tinySegments, "B204 q183 B6 p75 q184", "")

	// A stop does not sync the files of an empty log that it has not opened since a kill.
	s.add(0, "n1 Z0 n0 k1 a q4", "")

	// A power cut during a truncation leaves later segments that end with a gap.
	s.add(fsync|probesAlways, "g2 g2 Y110 j0 v0 t97 j0", "")

	// A power cut during a reset meets a manifest that lists no segment.
	s.add(0xff, "T0 t0 j0 a0 v0 Z255", "")

	// The last batch of a segment gets a lower base offset, in a log that may have gaps.
	s.add(tinySegments, "B0 B0 B0 O236 a8 I143 a154 W101", "")

	// Random scripts.
	s.add(directWrites|probesAlways|largeSegments|smallThresholds|denseIndex,
		"a121 R46 B121 a5 c155 R139 a183 j167 K157 t59 k4 z123 i174 a117 t151 w165 x5 I184 r129 e7 o165 w170 p54 t64 a166 u9 w165 a77 y68 "+
			"t204", "")
	s.add(fsync|probesAlways|smallThresholds|denseIndex,
		"w121 a46 n121 o5 n155 n139 o183 w167 n157 n59 j4 w123 a174 w117 n151 x165 n5 n184 a129 t7 j165 x170 a54 o64 a166 o9 t165 k77 a68 "+
			"n204", "")
	s.add(fsync|compacted|directWrites|tinySegments|twoDirectories|largeSegments|resumesMoves,
		"q196 j167 k154 d137 y2 B146 a36 A53 B193 j226 m32 B73 v162 c81 k159 i196 d97 b29 H11 B86 z56 h228 f15 p240 H85 e246 q32 k16 T213 "+
			"a122", "")
	s.add(compacted|directWrites|twoDirectories|probesAlways|smallThresholds|tinyThresholds|denseIndex|plainDisk|resumesMoves,
		"r56 a83 y149 s40 w93 z108 o198 a145 j9 h49 k133 a213 D5 y228 g99 f180 A20 x235 R193 a222 b148 o216 u199 w76 I90 T91 j43 a250 j209 "+
			"e177", "")
	s.add(fsync|probesAlways|smallThresholds|tinyThresholds|denseIndex|plainDisk|resumesMoves,
		"o56 x83 k149 n40 n93 j108 p198 o145 b9 k49 a133 n213 w5 t228 a99 j180 n20 w235 j193 a222 p148 t216 w199 w76 p90 w91 p43 n250 a209 "+
			"w177", "")
	s.add(fsync|directWrites|tinySegments|largeJournalFiles|tinyThresholds|denseIndex|shortTimes|resumesMoves,
		"V231 I239 h14 Q27 j30 n109 H247 M187 j177 k143 j78 w18 n218 k224 q234 o96 c109 u88 o53 T62 b169 D180 X92 r39 n179 h26 o177 k128 "+
			"e212 r50", "")
	s.add(compacted|twoDirectories|largeSegments|tinyThresholds|denseIndex|shortTimes|plainDisk|resumesMoves,
		"w230 w173 M147 V124 R70 x29 H153 p159 E190 d215 j175 n121 u202 n187 z242 j57 k79 p231 q51 T160 v195 w25 m138 D136 E254 V100 j135 "+
			"Z183 y144 j227", "")
	s.add(fsync|twoDirectories|probesAlways|largeJournalFiles|tinyThresholds|denseIndex,
		"u215 a249 g207 a251 E226 M20 M122 k217 a66 x224 V213 H99 c84 H204 m201 u235 R150 n209 O29 Z52 n183 w186 e88 f241 h146 z193 E85 "+
			"F227 n111 c2", "")
	s.add(compacted|tinySegments|twoDirectories|probesAlways|smallThresholds,
		"w105 a51 q221 j120 r193 I51 a205 o189 m94 t118 o126 r212 a239 j184 d101 e34 S225 I222 H70 V209 F209 t55 F173 X110 w144 a158 y163 "+
			"f233 F140 m209", "")
	s.add(fsync|tinySegments|probesAlways|smallThresholds,
		"B105 n51 b221 k120 w193 j51 w205 t189 n94 t118 x126 w212 x239 o184 x101 w34 j225 n222 n70 a209 b209 b55 o173 n110 w144 x158 a163 "+
			"n233 a140 n209", "")
	s.add(compacted|directWrites|tinySegments|probesAlways|largeSegments|smallThresholds|shortTimes|resumesMoves,
		"a176 t162 n12 e36 g170 d225 a234 o142 r5 M253 H240 u227 v77 j164 F242 o27 q77 u137 u172 f249 o170 Z122 w85 d168 n159 a35 V220 a12 "+
			"A239 k178", "")
	s.add(fsync|tinySegments|probesAlways|smallThresholds|shortTimes|resumesMoves,
		"p176 n162 n12 o36 w170 B225 a234 x142 b5 n253 B240 w227 n77 p164 j242 x27 b77 w137 w172 n249 x170 a122 w85 j168 b159 k35 b220 k12 "+
			"n239 a178", "")
	s.add(fsync|compacted|largeJournalFiles|smallThresholds|tinyThresholds|denseIndex|shortTimes,
		"c177 t44 a241 v151 o183 O103 a206 n74 D169 I218 E73 T80 c50 m133 c93 V52 g128 o111 u19 t199 H103 M5 h46 F235 H85 A96 O154 g245 "+
			"m113 w142", "")
	s.add(fsync|probesAlways|largeJournalFiles|smallThresholds|tinyThresholds|denseIndex|shortTimes,
		"a177 a44 x241 w151 n183 p103 j206 a74 t169 n218 o73 j80 n50 j133 x93 w52 a128 n111 t19 a199 o103 x5 j46 w235 w85 j96 j154 t245 "+
			"o113 n142", "")
	s.add(tinySegments|twoDirectories|smallThresholds|tinyThresholds|shortTimes|resumesMoves,
		"R77 p88 u59 a157 n41 k90 Q208 o120 K183 T54 t150 o5 o70 E203 z34 z155 y221 e20 x154 m218 I231 b209 F37 o182 w145 R199 y10 q184 g10 "+
			"k213", "")
	s.add(directWrites|tinySegments|twoDirectories|probesAlways|largeJournalFiles|tinyThresholds|denseIndex|shortTimes|plainDisk|resumesMoves,
		"B45 w201 i181 B74 a76 j14 q92 a208 F88 a122 R105 p252 I135 H108 w250 O228 y149 n251 q70 e231 c198 F75 j238 k166 a57 I141 j75 y134 "+
			"r35 F212", "")
	s.add(fsync|tinySegments|probesAlways|largeJournalFiles|tinyThresholds|denseIndex|shortTimes|plainDisk|resumesMoves,
		"o45 j201 t181 a74 n76 n14 n92 B208 a88 k122 w105 j252 n135 k108 o250 a228 p149 x251 b70 j231 n198 k75 n238 x166 a57 b141 t75 o134 "+
			"k35 a212", "")
	s.add(compacted|twoDirectories|largeJournalFiles|smallThresholds|denseIndex,
		"E226 j47 a177 n210 k194 h147 q49 y173 A149 B33 T20 T132 F27 z225 r37 Z234 x67 i214 S227 x182 a50 b180 b249 S10 j241 a166 A199 v135 "+
			"K62 q78", "")
	s.add(fsync|probesAlways|largeJournalFiles|smallThresholds|denseIndex,
		"n226 p47 j177 x210 n194 n147 n49 w173 j149 a33 j20 B132 a27 x225 w37 o234 n67 t214 j227 n182 x50 n180 n249 n10 n241 k166 a199 w135 "+
			"o62 j78", "")
	return s
}

// In these scripts a0 to a3 write one of four keys, and a16 to a19 are their tombstones.
func removalSeeds() (s seeds) {
	// Each limit in turn is the only one that keeps an old record.
	s.add(compacted|smallThresholds, "a0 a1 r T0 r a1 r a0 r H255 u c k H255 c C r H255 c", "")
	s.add(compacted|smallThresholds, "L* a0 a1 r x5 a0 r x5 a65 a224 r a0 r H255 c c2 c18 c2 x10 c2 x100 c", "2|130")
	s.add(compacted|tinySegments|smallThresholds, "L1 a0 r x20 a0 r a1 H255 c", "")

	// A full disk has kept the mark of a roll from the table.
	s.add(compacted|directWrites|tinySegments|twoDirectories|probesAlways|largeJournalFiles|largeSegments, "a0 H255 r0 c0 a3 a3 F195 a2 H255 c0", "")

	// Three transactions are open, and the one in the middle ends first.
	s.add(0, "T U + A1 * A0 = k r H255 P2 c", "|r")

	// Tombstones and markers stay for delete.retention.ms, and for a follower.
	s.add(compacted|probesAlways|smallThresholds,
		"a0 a1 T2 A a16 T1 C a1 a3 r H255 c q L4 a3 r H255 c a3 r H255 c1 a3 r H255 x1 c1 a3 r H255 x100 c8 a3 r H255 c q4", "")
	s.add(compacted|smallThresholds, "a0 a16 T1 A a2 r H255 c a2 r H255 c a2 r H255 x100 c* a2 r H255 c", "8|24")

	// The table of keys fills before a tombstone whose horizon has passed.
	s.add(compacted|smallThresholds, "a0 a1 a2 a3 a16 a17 a18 a19 r H255 c4 x100 c4 x100 c4 x100 c4 x100 c4 c4", "")

	// The last batch or marker of a producer stays without its records.
	s.add(compacted|tinySegments|probesAlways|smallThresholds,
		"i0 i1 T2 * a0 a1 a2 a3 r H255 c a3 r H255 c x100 a3 r H255 c x100 a3 r H255 c p i0 T0", "C|A")

	// Transactions of two producers overlap across segments.
	s.add(compacted|tinySegments|probesAlways|smallThresholds, "a0 a1 a2 T0 U1 T2 r A A1 T1 U0 r C1 a3 A r H255 c k x100 a3 r H255 c x100 a3 r H255 c", "")
	s.add(compacted|smallThresholds, "a0 a1 T0 U1 C T2 C1 A a3 r H255 c x100 a3 r H255 c x100 a3 r H255 c", "")

	// A crash after each change of the disk.
	s.add(compacted|tinySegments|smallThresholds, "i0 j a1 j T2 j A j a16 j a1 j a3 j r H255 v* c", "0|1")
	s.add(compacted|tinySegments|smallThresholds, "i0 j a1 j T2 j A j a16 j a1 j a3 j r H255 c a3 r H255 c x100 a3 r H255 v* c", "0|1")
	s.add(compacted|tinySegments|smallThresholds, "i0 j a1 j T2 j A j a16 j a1 j a3 j r H255 h* c a1 r H255 x100 c x100 a1 r H255 c", "116|203")
	s.add(compacted|tinySegments|smallThresholds, "i0 j a1 j T2 j A j a16 j a1 j a3 j r H255 E* c H255 c", "6|21|26|36")
	s.add(compacted|tinySegments|smallThresholds, "i0 j a1 j T2 j A j a16 j a1 j a3 j r H255 F0 c H255 c", "")
	s.add(fsync|compacted|tinySegments|smallThresholds, "i0 j a1 j T2 j A j a16 j a1 j a3 j r H255 c a3 r H255 c x100 a3 r H255 v* c", "0|1")
	s.add(fsync|compacted|tinySegments|smallThresholds, "i0 j a1 j T2 j A j a16 j a1 j a3 j r H255 h116 c a1 r H255 x100 c x100 a1 r H255 c", "")
	s.add(fsync|compacted|tinySegments|smallThresholds, "i0 j a1 j T2 j A j a16 j a1 j a3 j r H255 E* c H255 c", "1|16")
	s.add(fsync|compacted|tinySegments|smallThresholds, "i0 j a1 j T2 j A j a16 j a1 j a3 j r H255 F* c H255 c", "0|4")

	// A write fails while the cleaner copies more than its buffer holds.
	s.add(compacted|smallThresholds, "z9 a0 a1 a2 a3 a0 r H255 * c", "F4|E10")

	// The record or the batch that makes an older one obsolete is not durable yet.
	s.add(compacted|probesAlways|smallThresholds, "i0 a0 a1 r i1 H255 *", "c|o96 c")
	s.add(compacted|tinySegments|probesAlways|smallThresholds, "a0 a1 f l6 H255 c", "")

	// The journal still has the batches that are removed.
	s.add(fsync|compacted|probesAlways|largeJournalFiles|smallThresholds, "a3 j r H255 c a j a j a j a j a1 j r H255 v c", "")

	// Other records follow the clean part after a truncation, a reset or a deletion of the topic.
	s.add(compacted|probesAlways|smallThresholds, "l6 r H255 c * a1 a17 a2 r l8 r H255 c x100 a0 r H255 c x100 a0 r H255 c", "Z0|D p")
	s.add(compacted|twoDirectories|probesAlways|smallThresholds, "a0 a16 T1 A a2 r H255 c m254 a2 r H255 x100 c m a2 r H255 c", "")
	s.add(tinySegments|probesAlways|smallThresholds, "a a r x5 a224 a64 r x5 T a r x5 a H255 u R q R1 x100 R a j k a j", "")
	s.add(tinySegments|probesAlways|smallThresholds, "l9 H255 d120 R k R P1 d255 R a j", "")
	s.add(fsync|tinySegments|probesAlways|smallThresholds, "a a r x5 a224 a64 r x5 T a r x5 a H255 u R q R1 x100 R a j k a j", "")
	s.add(fsync|tinySegments|probesAlways|smallThresholds, "l9 x100 H120 R H255 R a j", "")
	s.add(fsync|tinySegments|probesAlways|smallThresholds, "l9 H255 d120 R k R P1 d255 R a j", "")
	s.add(tinySegments|smallThresholds, "T l6 H255 x100 a v* R A j", "0|1")
	s.add(tinySegments|smallThresholds, "l6 H255 x100 v* R a v j", "0|1")
	s.add(smallThresholds, "a x5 a r a H255 R1 R1 R1 R1", "")
	s.add(tinySegments|smallThresholds, "l9 H90 R18", "")

	// Records without timestamps are as old as their file, also after a compaction or a restart.
	s.add(smallThresholds, "a160 r x30 a160 x10 a160 r x10 a H255 * R1 R1 R1 R1", "|P2 c q")
	s.add(0, "a160 r x30 a160 x10 a160 r x10 a H255 q R1 R1 R1 R1", "")
	s.add(smallThresholds, "P2 a160 a160 r x30 a161 r x30 a162 r H255 c R x10 R1 R1", "")

	// Compaction keeps fillers and their markers, and retention takes their age from the next
	// segment.
	s.add(compacted|smallThresholds, "a0 T1 _1 _4 a0 _24 a1 r H255 c a3 r H255 x100 c a3 r H255 x100 c u1 q", "")
	s.add(smallThresholds, "* r x40 a r a H255 x20 u R q R1 R1", "_1|a _1 _4")

	// Compaction must not join segments whose offsets do not fit into one.
	s.add(compacted|smallThresholds, "a0 ^11 r a1 a2 a3 r a0 r H255 H255 H255 H255 c a1 r H255 c q", "")

	// A full disk refuses both the manifest and the table when retention deletes all records.
	s.add(fsync|smallThresholds, "a k H255 x60 F193 R", "")

	// Timestamps lie further in the future than the limits reach.
	s.add(smallThresholds, "L32 * r a H255 R x5 R x5 R", "a224|a224 r a64")

	// Appends overlap the deletion of all segments, from the moment at which retention decides.
	s.add(probesAlways|smallThresholds, "a160 H255 x100 o0 R j", "")
	s.add(probesAlways|smallThresholds, "a r a H255 x100 o102 R j", "")
	s.add(fsync|probesAlways|smallThresholds, "a160 j r a160 j H255 x100 o0 R j", "")
	s.add(fsync|probesAlways|smallThresholds, "a r a H255 x100 o* R j", "2|102")

	// The first segment is too young for a compaction, until its records are deleted.
	s.add(compacted, "a247 r i167 r L139 H232 c229 d198 c198", "")

	// The table of keys grows, and the buffers of the cleaner fill.
	s.add(compacted|smallThresholds, "y143 e I3 T U r V1 e y157 a16 r H255 K0 c d100 y3 r H255 x100 c q", "")
	s.add(compacted|smallThresholds|tinyThresholds|denseIndex, "y143 e I3 T U r V1 e y157 a16 r H255 K0 c u y3 r H255 x100 c q", "")

	// The table of keys grows after it has got replaced keys.
	s.add(compacted|tinyThresholds, strings.Repeat("a8 a3 y133 r H255 c ", 8), "")

	// A moved segment keeps its age and its indexes.
	s.add(twoDirectories|smallThresholds, "a160 r x30 a160 l3 r a m1 q4 H255 R1 R1", "")

	// Batches have several records, plain or compressed.
	s.add(compacted|smallThresholds, "a12 a13 r T12 r a13 r a12 r C r H220 c k H255 c C r H255 c", "")
	s.add(compacted|smallThresholds, "a4 a5 r T4 r a5 r a4 r A r H220 c k H255 c C r H255 c", "")
	s.add(compacted|tinySegments|smallThresholds, "L1 a12 r x20 a12 r a13 H255 c", "")
	s.add(compacted|smallThresholds, "T13 A a12 T13 C a14 r H255 c a14 r H255 c a14 r H255 x100 c8 a14 r H255 c", "")
	s.add(compacted|smallThresholds, "T13 A a12 T13 C a14 r H255 c a14 r H255 c a14 r H255 x100 c40 a14 r H255 c", "")
	s.add(compacted|smallThresholds, "a12 a13 a14 a15 a28 a29 a30 a31 r H255 c4 x100 c4 x100 c4 x100 c4 x100 c4 k c4", "")
	s.add(compacted|tinySegments|smallThresholds, "a4 a5 a6 T4 U5 T6 r A1 T5 U4 r C1 a7 A r H255 c k x100 a7 r H255 c x100 a7 r H255 c", "")
	s.add(compacted|tinySegments|smallThresholds, "a4 a5 a6 T4 U5 T6 r A r T4 C T5 U4 r C1 a7 A r H255 c k x100 a7 r H255 c x100 a7 r H255 c", "")
	s.add(compacted|tinySegments|smallThresholds, "i12 j a13 j T14 j A j a28 j a13 j a15 j r H255 h232 c a13 r H255 x100 c x100 a13 r H255 c", "")
	s.add(fsync|compacted|tinySegments|smallThresholds, "i4 j a5 j T6 j A j a20 j a5 j a7 j r H255 F20 c H255 c", "")
	s.add(compacted|smallThresholds, "z9 a12 a13 a14 a15 a12 r H255 F6 c", "")
	s.add(compacted|smallThresholds, "z9 a4 a5 a6 a7 a4 r H255 F9 c", "")
	s.add(compacted|smallThresholds, "z9 a12 a13 a14 a15 a12 r H255 E8 c", "")
	s.add(compacted|smallThresholds, "z9 a12 a13 a14 a15 a12 r H255 E12 c", "")
	s.add(fsync|compacted|largeJournalFiles|smallThresholds, "a15 j r H255 c a12 j a12 j a12 j a12 j a13 j r H255 c", "")
	s.add(compacted|smallThresholds, "l6 r H255 c Z a13 a29 a14 r l8 r H255 c x100 a12 r H255 c x100 a12 r H255 c", "")
	s.add(compacted|smallThresholds, "l6 r H255 c D p a5 a21 a6 r l8 r H255 c x100 a4 r H255 c x100 a4 r H255 c", "")
	s.add(compacted|twoDirectories|smallThresholds, "a4 a20 T5 A a6 r H255 c m254 a6 r H255 x100 c m a6 r H255 c", "")
	s.add(tinySegments|smallThresholds, "a4 a4 r x5 a228 a68 r x5 T4 a4 r x5 a4 H255 R6 R2 x100 R a4 j k a4 j", "")
	s.add(fsync|tinySegments|smallThresholds, "a4 a4 r x5 a228 a68 r x5 T4 a4 r x5 a4 H255 R22 R18 x100 R a4 j k a4 j", "")
	s.add(fsync|tinySegments|smallThresholds, "l9 H255 d60 R k R P1 d255 R a12 j", "")
	s.add(tinySegments|smallThresholds, "T12 l6 H255 x100 a12 R A j", "")
	s.add(tinySegments|smallThresholds, "l6 H255 x100 R a4 j", "")
	s.add(smallThresholds, "a164 j r a164 j H255 x100 o R j", "")
	s.add(fsync|smallThresholds, "a172 H255 x100 o R j", "")
	s.add(fsync|smallThresholds, "a172 j r a172 j H255 x100 o R j", "")
	s.add(compacted|tinyThresholds, "y143 e I3 T4 U4 r V1 e y157 a20 r H255 K c u y3 r H255 x100 c q", "")

	// Random scripts.
	s.add(compacted|directWrites|tinySegments|probesAlways|largeSegments|smallThresholds|denseIndex,
		"a121 c46 g121 a5 c155 c139 a183 A167 H157 d59 P4 I123 a174 a117 R151 H165 K5 a184 t129 T7 o165 H170 L54 R64 a166 w9 H165 a77 e68 "+
			"R204 R162 v202 a214 a113 Q157 r249 a74 T190 a139 d220 p205 i79 i70 h85 j176 v9 U42 H37 y138 p158", "")
	s.add(fsync|compacted|directWrites|tinySegments|twoDirectories|largeSegments|resumesMoves,
		"L196 A167 m154 c137 e2 Q146 a36 y53 g193 C226 x32 Q73 q162 c81 m159 a196 c97 Q29 c11 g86 I56 q228 r15 L240 c85 T246 L32 u16 a213 "+
			"a122 A164 e113 c51 e196 v170 a131 i157 K246 V2 c175 L89 p186 i36 c145 U123 c3 g197 q244 v7 i80", "")
	s.add(compacted|directWrites|tinySegments|twoDirectories|probesAlways|smallThresholds|tinyThresholds|denseIndex|plainDisk|resumesMoves,
		"t56 a83 r149 r40 H93 I108 v198 a145 A9 q49 m133 a213 R5 e228 I99 r180 y20 H235 c193 a222 Q148 o216 j199 H76 a90 a91 A43 a250 A209 "+
			"T177 c5 C38 T166 T157 R81 m190 i64 V7 w209 T242 K6 k160 c4 R188 K240 r246 x41 t42 H211 r63", "")
	s.add(fsync|compacted|directWrites|tinySegments|largeJournalFiles|tinyThresholds|denseIndex|shortTimes|resumesMoves,
		"i231 a239 q14 i27 V30 U109 c247 u187 A177 m143 A78 H18 U218 u224 k234 v96 c109 w88 o53 a62 Q169 R180 j92 d39 C179 p26 h177 m128 "+
			"T212 t50 H189 d176 A27 H162 g208 d136 r181 a117 c109 L60 i28 y67 i178 K141 d237 a38 V71 U163 d19 g126", "")
	s.add(compacted|tinySegments|twoDirectories|largeSegments|tinyThresholds|denseIndex|shortTimes|plainDisk|resumesMoves,
		"H230 H173 u147 i124 c70 H29 c153 L159 o190 c215 V175 U121 j202 C187 I242 A57 m79 L231 L51 a160 q195 H25 x138 c136 o254 i100 C135 "+
			"R183 r144 A227 v123 x11 x217 P50 a210 P233 r98 H67 h133 v73 j18 c212 H44 v206 r203 c135 j162 H236 H255 c140", "")
	s.add(fsync|compacted|tinySegments|twoDirectories|probesAlways|largeJournalFiles|tinyThresholds|denseIndex,
		"w215 a249 i207 a251 o226 u20 u122 P217 a66 H224 y213 c99 c84 c204 x201 j235 c150 C209 c29 R52 C183 H186 T88 r241 p146 T193 o85 "+
			"E227 C111 c2 k164 L174 a99 a246 T42 a190 H135 a171 r107 c13 i126 r75 o217 c185 a61 w221 c194 c81 g65 i9", "")
	s.add(compacted|tinySegments|twoDirectories|probesAlways|smallThresholds,
		"H105 a51 k221 C120 t193 a51 a205 o189 x94 R118 v126 t212 a239 C184 c101 T34 r225 a222 c70 i209 E209 R55 E173 K110 H144 a158 e163 "+
			"r233 E140 x209 c114 r80 H171 c84 c207 r84 H189 v21 T128 i249 a254 H221 a47 a13 g230 p106 t201 P186 a154 P17", "")
	s.add(compacted|directWrites|tinySegments|probesAlways|largeSegments|smallThresholds|shortTimes|resumesMoves,
		"a176 R162 U12 T36 I170 c225 a234 v142 d5 u253 c240 w227 h77 V164 E242 v27 k77 j137 w172 r249 v170 R122 H85 c168 U159 a35 i220 a12 "+
			"y239 P178 r220 p70 a156 x205 o152 k61 c88 c115 A253 R189 i231 R125 p11 Q231 x59 h102 i171 H108 U227 a158", "")
	s.add(fsync|compacted|tinySegments|largeJournalFiles|smallThresholds|tinyThresholds|denseIndex|shortTimes,
		"c177 R44 a241 q151 v183 c103 a206 C74 R169 a218 o73 a80 c50 x133 c93 y52 I128 h111 w19 R199 c103 u5 q46 E235 c85 a96 c154 i245 "+
			"x113 H142 U192 e44 j191 y48 j216 c125 v77 R202 T230 c254 L16 a73 t108 R158 d226 i8 r173 R53 m107 m235", "")
	s.add(compacted|tinySegments|twoDirectories|smallThresholds|tinyThresholds|shortTimes|resumesMoves,
		"c77 L88 w59 a157 C41 u90 i208 v120 c183 a54 R150 h5 o70 o203 T34 I155 e221 T20 H154 x218 a231 Q209 E37 v182 H145 c199 e10 k184 i10 "+
			"m213 c235 H153 U41 p245 d111 p120 a56 L80 c203 A16 r102 a176 i90 c208 x129 H44 a32 C251 R6 I190", "")
	s.add(compacted|directWrites|tinySegments|twoDirectories|probesAlways|largeJournalFiles|tinyThresholds|denseIndex|shortTimes|plainDisk|resumesMoves,
		"g45 H201 a181 g74 a76 A14 k92 a208 E88 a122 c105 P252 a135 c108 H250 c228 r149 U251 k70 T231 c198 E75 C238 m166 a57 a141 A75 e134 "+
			"t35 E212 u90 P145 C52 v206 C156 H110 T206 H52 x217 w162 c32 a202 r49 r50 L191 E112 c88 k43 y190 U", "")
	s.add(compacted|tinySegments|twoDirectories|largeJournalFiles|smallThresholds|denseIndex,
		"o226 V47 a177 U210 m194 p147 k49 e173 y149 g33 a20 a132 E27 T225 t37 R234 K67 a214 r227 H182 a50 Q180 Q249 r10 V241 a166 y199 h135 "+
			"c62 L78 a74 H164 U49 y97 c103 k173 C126 a221 c46 c36 r117 c24 E233 d208 d254 c81 a129 r176 q155 R37", "")
	return s
}

// The low byte of the options is half of what a part has above 60 bytes.
func uploadSeeds() (s seeds) {
	for _, options := range []uint16{smallThresholds | 45, smallThresholds | tinyThresholds | 255} {
		// Parts end at each distance from their limit, with timestamps that rise, fall or are
		// missing.
		s.add(options, "a a a4 a97 e a130 a163 a28 a192 a1 r * a224 a225 r u a160 a r", "u|e|u R k|w9 e|d100|u d100|u d255|g1")
		// Transactions end in their segment or in a later one.
		s.add(options, "T U1 a r u * r u T A r u R q U", "A C1|C A1|A1 T r A|a r A2 A3|C r u A1|A T r u A1 r A|A A1 r u d60 k")
		// The producers pass from index to index, and expire.
		s.add(options, "l5 T C2 r u * a r u i T r x255 a r C r u R k a r", "k|R k|x100|x127|x255|e|R q l1|d255")
		// An index ends early because of its aborted transactions.
		s.add(options, "U l31 A1 r", "")
		// The total retention ends at its last byte or millisecond, and the objects are deleted.
		s.add(options, "i a r x1 T a r x1 A a r a B* x9 u x9 u a", "0|1|2|3|4|5|6|7")
		// The disk is lost, the leader changes during an upload, or the first offsets are missing.
		s.add(options, "* i T r e a Z l1 T", "|g1 e|a r w3 e|a a a a r u a a a r w6 e|a r u a a a r w137 k|l3 r u x255")
		// Fillers get segments of their own.
		s.add(options, "i _1 e _255 r u R * a", "k|B0|B4|d1")
		// A request to the bucket fails.
		s.add(options, "a r u i T a a A r k E* u a r", "0|1|2|17|19|4")
	}
	s.add(0, "a T r A i r u R k a", "")
	for size := range uint16(6) {
		s.add(smallThresholds|(38+size), "a a a a1 a a a4 a", "")
	}
	return s
}
