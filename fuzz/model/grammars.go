package model

import (
	"encoding/binary"
	"math/rand/v2"

	"github.com/millrace/millrace/fuzz/swarm"
)

// grammars describe the generated scripts of each target. A phrase joins operations that have an
// effect only together, such as a roll, a higher high watermark and a compaction.
//
// Some states need the right options and a dozen operations, which a general grammar rarely draws
// together. Each such part of the engine has a grammar of its own. A grammar that is listed twice
// generates twice as many scripts.
var grammars = map[string][]*swarm.Grammar{
	"WriterDurability": {anyWrites, journalWrites, journalWrites, twoWrites, journalFiles, slowCheckpoints, bufferedWrites, ownFlushes, moves,
		derivedState, fillers, removedFiles, limits, writesAfterCrashes},
	"WriterRemovals": {anyRemovals, compactions, compactions, retentions, fillers, nestedTransactions, limits},
	"WriterUploads":  {uploads},
	"JournalCommits": {commits, commitSteps, commitSteps, checkpointSteps},
	"DamageTwin":     {anyDamage, anyDamage, damagedEpochs, damageAlone, healedLosses, unevenCompaction, offlineRepairs},
}

// faultsInside are the modifiers of the writers. Most operations change the disk only a few times,
// so small numbers of a change are more likely.
const faultsInside = "v|v|v|> v|h0-23|h0-127|E0-3|E0-15|E|F0-3|F0-15|F64-67|F192-195|o0-3|o16-19|o96-99|o224-229|o"

// earlyRolls are the options with which segments end before a journal file or a buffer is full.
const earlyRolls = tinySegments | denseIndex | shortTimes

var anyWrites = &swarm.Grammar{
	Header:   randomOptions(0, 0),
	Required: []string{"a|a j|i|T|y|B|I|g|a f", "k|p|q|j|r|t|u"},
	Letters:  allOperations,
	Phrases: "T A|T C|T U V|e a|a r|H d|H x R|h t|h r|h q|v t|v r|E j|F j|o f|x110 w0|t a j|z40 l3 j|m1|h m1|r H255 c|h p|f p|" +
		"a J E1 t|a J E1|G1 B B|G3 a B|G3 a G0 a|G1 b x110 w0",
	Modifiers: faultsInside,
	Longest:   longestScript * 3 / 4,
}

// commits has the steps of the commit protocol, and no phrase that leads to a certain bug. A step
// without new batches does nothing, so most of them come with an append. The first flush of a log
// syncs its own files, which the prelude does.
var commits = &swarm.Grammar{
	Header:    randomOptions(0, isSequential|hasReplicas|tinySegments),
	Preludes:  "a0 a1 c2|a0 a1 c2 a0 a1 c2|a0 a1 c2 a0 a1 c2 a0 a1 c2 w0",
	Required:  []string{"a s0-31|a0 s0|a1 s1|a0 a1 s2-15", "a s0-15|a0-1 c2|a0 a1 c2|f0-1|w0", "x1|x1 w0|t0-7|d|p|k", "f0-1|w0|w|a0-1 c2"},
	Letters:   commitOperations,
	Phrases:   "t0-7|t0-7 a0-1 c2|D a0-1 c2|x0|x1|x0 d|a y|a r|k a0 a1 c2|s0-31|f0-1|w0|a0-7 c2|M0-11",
	Modifiers: "h0-3|h|o0-3|o16-19|o|E0|E1|E1",
	Longest:   longestScript * 3 / 4,
}

// commitSteps has only the steps of the protocol, and all of them in each script. So each order of
// four or five steps comes up within some thousand scripts. The preludes make spare files.
var commitSteps = &swarm.Grammar{
	Header:    randomOptions(0, isSequential|hasReplicas|tinySegments),
	Preludes:  "a0 a1 c2 a0 a1 c2 x1 a0 a1 c2 w0 a0 a1 c2|a0 a1 c2 a0 a1 c2 x1 a0 a1 c2 w0 a0 a1 c2 x1 a0 a1 c2 x1 a0 c2 w0",
	Required:  []string{"a0 s0", "a1 s1", "a0 a1 s2|s0-3", "a0 a1 s4-7", "a0 a1 s4-15", "f0|f0-1", "x1", "w0", "t0-1 c2|t0-3"},
	Letters:   "fwpd",
	Phrases:   "a0-1 c2|a0 c0|a1 c1|a0-1 o16-19 r0-1|a y|f0 f0|D a0-1 c2|k",
	Modifiers: "|h0-3|o0-3|o16-19|E1",
	Longest:   longestScript,
}

// checkpointSteps fills and retires journal files between the steps of a checkpoint, each of which
// syncs one log.
var checkpointSteps = &swarm.Grammar{
	Header:    randomOptions(tinyThresholds, hasReplicas|tinySegments),
	Preludes:  "a0 a1 c2 a0 a1 c2 x1 a0 a1 c2 w0 a0 a1 c2 x1 a0 a1 c2 x1 a0 c2 w0",
	Required:  []string{"a0 c0|a0 s0", "a1 c1|a1 s1", "a0 a1 c2", "x1", "w1", "w1|w", "w0"},
	Letters:   "wpf",
	Phrases:   "t0-1 c2|d|k|f0",
	Modifiers: "||h|o0-3|o16-19",
	Longest:   longestScript,
}

// journalWrites commits through the journal, and removes or recovers records that only the journal
// has. The first flush of a log syncs its own files, so the preludes flush twice.
var journalWrites = &swarm.Grammar{
	Header:   randomOptions(fsync|probesAlways, earlyRolls|startsBehind),
	Preludes: "a j a j|B B|B B B|B B z0-60",
	Required: []string{"a j0-3|a j|B|a J w0|a J|T j A j|b0-3|a a j0-3", "a f|a s|a r|a u|t|t a j0|D a j0|Z a j0|p|k|q|a S|M1|x110 w0"},
	Letters:  "tZDMuqkprfsGzTAeJnwmH",
	Phrases: "n0-2|n0-2 a j0|M1 p|M1 k|M1 a|M0 a j0|M1 Z0|p1|k1|p1 q|p1 n0-2 t|a J t|a J r|a J D|a j4|l3 j0|z255 B|a o16 f|a o16 s|a o16 r|" +
		"a o0-1 j0|a F0-1 j0-3|a E0-1 j0-3|H255 d|g j0|x110 w0",
	Modifiers: faultsInside,
	Longest:   longestScript / 2,
}

// twoWrites has two writes of the journal in flight, which end in both orders and may fail, while
// records are removed or the journal changes its file.
var twoWrites = &swarm.Grammar{
	Header:   randomOptions(fsync|probesAlways|largeJournalFiles, earlyRolls|startsBehind),
	Preludes: "B B B|B B B|B B x110 w0 B|B B b0-15 z0-255",
	Required: []string{
		"a J16-23 a J16-23|a J16-23 a J48-55|a J20-23 n0-2 a J16|n0 a J20 n1 a J48|a J16-23 a j0|a J16 a J16 w1 a J16",
		"w0|w1|w0 t255|w0 t|t255|t|w0 D|D|x110 w0|x110 w0 a j0|w0 a j0|p|k",
	},
	Letters:   "tZDpkfrw",
	Phrases:   "n0-2|n0-2 a J16|a J16 w1|t a j0|t a f|x110 w0|z0-255|p1|b0-3",
	Modifiers: faultsInside,
	Longest:   longestScript / 2,
}

// journalFiles fills the files of the journal with the records of several logs, so that they are
// checkpointed and reused.
var journalFiles = &swarm.Grammar{
	Header:    randomOptions(fsync|probesAlways, earlyRolls|startsBehind),
	Preludes:  "B B|B B B|N9 B B",
	Required:  []string{"b0-7|b128-135|b160-167|b0-3|b192-199", "n0-2 a j0|n0-2|n0-2 b128-131", "x110 w0|w0|w|x110 w|x110 F192-195 w0"},
	Letters:   "BtDMZpkqzfuG",
	Phrases:   "t a j0|D a j0|M1 a|M1 Z0|M0|p1|k1|p1 q|T A|l6|z40|x110 o176 w0|a J|G1|G3",
	Modifiers: faultsInside,
	Longest:   longestScript * 3 / 4,
}

// slowCheckpoints commits during the syncs of a checkpoint, until another journal file is full.
// That file has the only durable copy of these records when the checkpoint ends.
var slowCheckpoints = &swarm.Grammar{
	Header:    randomOptions(fsync|probesAlways, earlyRolls|startsBehind|tinyThresholds),
	Preludes:  "B B b9 w0 x110 w0|B B b15 w0 x110 w0",
	Required:  []string{"a j0 x110 o80-85 w3 a j0|B x110 o112-119 w3 a j0|B x110 o176-183 w3 B", "n0-2|n0-2 a j0|b160-162"},
	Letters:   "wkpxtfz",
	Phrases:   "x110 w3|t a j0|a J",
	Modifiers: faultsInside,
	Longest:   longestScript * 3 / 4,
}

// bufferedWrites keeps batches in the buffers of direct writes.
var bufferedWrites = &swarm.Grammar{
	Header:    randomOptions(fsync|directWrites|probesAlways, earlyRolls),
	Preludes:  "z40 a j l3 j l2|B B z1-127 a j l3 j|z1 l9 j|B B z40 l3 s",
	Required:  []string{"l0-7|a|l0-3 j0|a j0|a a192|T A", "a j0|a s|a f|a r|a u|a S|a J w0|a k|a t|a q|a x10"},
	Letters:   "ktpqMxwnzGKBHrfsuj",
	Phrases:   "z0 a192|z0 a|z1-127|M1 a|M1 x10|M0|x110 w0|H255 d|H255 x60 R|n0-1|F64 j0|F192 j0|F64 a192|F192 r|r H255 P2 c|G1 B|G3 a",
	Modifiers: faultsInside,
	Longest:   longestScript / 2,
}

// ownFlushes makes logs durable without the journal.
var ownFlushes = &swarm.Grammar{
	Header:    randomOptions(probesAlways, fsync),
	Preludes:  "|M2|M3|a f",
	Required:  []string{"a|i|T A|y0-3|a192|g", "a j|a s|a f|a r|a u|a S|M3 a X"},
	Letters:   "kpqtrMXxwnZDuN",
	Phrases:   "k2|k1|k1 q|p q|M0 a j a j|H255 d|H255 x60 R|h r|e a|x110 w0|B",
	Modifiers: faultsInside,
	Longest:   longestScript / 2,
}

// moves changes a log while it is copied to the other directory.
var moves = &swarm.Grammar{
	Header:    randomOptions(twoDirectories, 0),
	Preludes:  "y9 T A r y9|a j a j|y3 e r I1|a160 r x30 a",
	Required:  []string{"m|m1|m254 m251|m0 y m0|m0 m4|m254 a m0", "a|y|T A|i|e a|a j|a r"},
	Letters:   "tZDkpqrfuxwK",
	Phrases:   "H d|H255 x60 R|H255 d R|t y|r H255 P2 c|m2|f p|m254 k|m254 p|m254 t",
	Modifiers: faultsInside,
	Longest:   longestScript / 2,
}

// derivedState writes indexes, leader epochs and producer files, and reads them again or rebuilds
// them.
var derivedState = &swarm.Grammar{
	Header:    randomOptions(0, 0),
	Required:  []string{"y|I|i|T U V|T A|e y|T r A", "i|T|e a|U|V|g|a r", "t|Y|k|q|p|O|W|u|t i k|f t i k"},
	Letters:   "rtYkqpOQWuKeCAfx",
	Phrases:   "H d|H255 Y|x10 k|r t|q t|K t|H255 d O|A2|C3|Q",
	Modifiers: faultsInside,
	Longest:   longestScript * 3 / 4,
}

var anyRemovals = &swarm.Grammar{
	Header:    randomOptions(compacted, 0),
	Required:  []string{"a|y|i|T|a a16|T A0|T C0|T U V", "r H255 c|r H c|r H255 x c|P2 H R|P0 r H x R|r H255 h c"},
	Letters:   removalOperations,
	Phrases:   "T A|T C|U A1|U C1|e a|a r|H d|h t|v c|h R|o c|E c|F c|x110 w0|t a|g r|f p|a q|G1 c|G3 a",
	Modifiers: faultsInside,
	Longest:   longestScript,
}

// compactions cleans a log many times, so that tombstones and markers get their horizons and expire.
var compactions = &swarm.Grammar{
	Header:   randomOptions(compacted, 0),
	Preludes: "|L|a0 a1 a2 a3|a j a j|P2",
	Required: []string{"a0-31|a0-15 a16-31|i0-31|y128-135|a160-175 r x30|a", "a16-19|a148-159|a0-3|T A0|T C0|T U V|T r A0|T r T A0 H255 c|U|a r",
		"r H255 c|r H255 x100 c|r H255 c4 x100 c4|r H255 c0-3|r H c|r H255 x100 c8-15"},
	Letters:   "aiTUCALxkpqujfte",
	Phrases:   "T A|T C|U A1|U C1|H d|P2 H255 R1|P2 x30 R|a j|m1|Z|D|z9|K|y143|g|G1|G3",
	Modifiers: faultsInside,
	Longest:   longestScript,
}

var retentions = &swarm.Grammar{
	Header:   randomOptions(probesAlways, compacted),
	Preludes: "|L|a j a j",
	Required: []string{"a|a160-175|a64-79|a224-239|l0-5|i|T|T A", "a r|a160 r x30|x5 a|y0-3",
		"H255 R|H R|H255 x100 R|H d|H255 d R|a160 H255 x100 o0 R|P2 r H255 c x10 R1"},
	Letters:   "kpqujfLPxtTAdw",
	Phrases:   "H d|P2 r H255 c|m1|a j|x20 w0|e a|g|K",
	Modifiers: faultsInside,
	Longest:   longestScript * 3 / 4,
}

// fillers lets the records of losses meet crashes, truncation, moves, compaction and retention.
var fillers = &swarm.Grammar{
	Header:   randomOptions(0, 0),
	Preludes: "|a j a j|P0|P2|P2 a r",
	Required: []string{"_|_ j|_ a|a _|T _4|e _|_ r x30 a|a <|a < j|_ <", "a|a0-19|T A|i|a j|a r",
		"r H255 c|r H255 x100 c|H255 x30 R|_ r x60 a H255 R|t|m1|k|p|q|u|H d"},
	Letters:   "_<tYZkpqufjsOWKQmexG",
	Phrases:   "r H255 c|H255 x60 R|P2|P0|m254|m254 _ m0|a J|_ J w0|x110 w0|H d|f p|T|t a",
	Modifiers: faultsInside,
	Longest:   longestScript / 2,
}

// limits lets sequences wrap, and uses up the epochs of producers and the offsets of a segment.
// The high watermark needs four steps to cross a gap of 2^31 offsets.
var limits = &swarm.Grammar{
	Header:   randomOptions(0, 0),
	Preludes: "^0-31|a ^0-127|i T ^|^2|^6|a ^3|a j a j ^",
	Required: []string{"^|^0-15|^64-79|a ^|r ^", "i|I|T|T A|T C2|T U V|a|y0-3",
		"t|k|q|p|u|r|Q|f t i k|r H255 P2 x100 c|r H255 H255 H255 H255 P2 c|H255 H255 H255 t"},
	Letters:   "iITCAVrtYkqpQuKefjmx_<",
	Phrases:   "H d|H255 x60 R|r H255 P2 c|r t|q t|A2|C3|Q|g",
	Modifiers: faultsInside,
	Longest:   longestScript / 2,
}

// writesAfterCrashes appends to and truncates each log that a probe has recovered.
var writesAfterCrashes = &swarm.Grammar{
	Header:   randomOptions(0, 0),
	Preludes: ">|a j a j >|y3 T r i >|z40 a j l3 j >",
	Required: []string{"a|i|T A|e a|a j|g|_", "a v r|a v j|a v f|v t|v q|v k|v p|H v d|v Z|r H255 P2 v c|a v u"},
	Letters:  ">artjfxwnMm",
	Phrases:  "H d|x110 w0|t a j|T U V|z40 l3",
	Longest:  longestScript / 4,
}

// removedFiles takes files from a log whose last records may be only in the journal.
var removedFiles = &swarm.Grammar{
	Header:   randomOptions(0, probesAlways),
	Preludes: "a j a j|B B|a r a r a|y9",
	Required: []string{"a j|a|y0-3|i j|T A j|B", "a r|a r a j|e a j|l3 j|a f", "!|a !|a j !|r !"},
	Letters:  "_TUCAgtZDkpqumxwM",
	Phrases:  "H d|H255 x60 R|r H255 P2 c|x110 w0|t a j|z40",
	Longest:  longestScript / 2,
}

// nestedTransactions keeps three transactions open at once, which end in any order.
var nestedTransactions = &swarm.Grammar{
	Header:    randomOptions(0, 0),
	Required:  []string{"T U +|+ U T|U + T|T + r U", "A1 A0 =|= A0 A1|A0 =0 C1|=0 r A1 A0|A1 =0", "A|C|=|T|U|+"},
	Letters:   "aTU+CA=V_rtkpquOW",
	Phrases:   "r H255 P2 c|r H c|H d|H255 x60 R|H",
	Modifiers: faultsInside,
	Longest:   longestScript / 2,
}

var uploads = &swarm.Grammar{
	Header:   randomOptions(0, 0),
	Required: []string{"a|i|T", "r u|u"},
	Letters:  uploadOperations,
	Phrases:  "T A|T C|x R|x B|E u|u Z|_ x a",
	Longest:  longestScript / 2,
}

var anyDamage = &swarm.Grammar{
	Header: randomOptions(0, 0),
	Required: []string{"a|a a|y|i|T|e a", "T A0|T C0|T r A0|T U A C|a r|e y|a16 r c|a a16 r x c|a R",
		"D|D|D V|D W|L|L V|L W|L S|O|O W|M|M V"},
	Letters: twinOperations,
	Phrases: "T A|T C|U A1|U C1|e a|a r|r c|r x c|a r x c|x R|t a|h W|S W|c O W|a a16 y|a0-31 r a104-111 r M R|i i a r a D D L V",
	Longest: longestScript,
}

// damagedEpochs damages logs with many leader epochs, whose checkpoints have a checksum.
var damagedEpochs = &swarm.Grammar{
	Header:   randomOptions(0, 0),
	Preludes: "e a e y r e a e a|a r e a r e y r e a",
	Required: []string{"e a|e y|e i r|a", "D V W|D V W|L V W|M V W|M x R V|D|M W"},
	Letters:  twinOperations,
	Phrases:  "a r|r c|x R|t a|h W|q|d",
	Longest:  longestScript / 2,
}

// damageAlone removes batches of a log without other replicas, and accepts their loss.
var damageAlone = &swarm.Grammar{
	Header:   randomOptions(alone, 0),
	Preludes: "y r y r a|e y r y|T r A0 r a|T r C0 r a|i r e y r i|T U r a A C r a",
	Required: []string{"a r|y|i r|e a r|T r|T a r", "T r A0 r|T r C0 r|U r C1 a|T U r C0 A1 r|a a16 r|a", "M W|M V W|M M W|M|M x R|M h W|M d W"},
	Letters:  twinOperations,
	Phrases:  "r c|r x c|x R|h W|p|d|e a|L W",
	Longest:  longestScript * 3 / 4,
}

// healedLosses lets one of two replicas give up records that the other one has.
var healedLosses = &swarm.Grammar{
	Header:   randomOptions(0, alone),
	Preludes: "y r y r a|T r A0 r a|T C0 r a|i r e y r i",
	Required: []string{"a r|y|i r|e a r|e y", "T A0 r|T r C0 r|T U A C r|a a16 r|a", "M F|M M F|M V F|M h F|M y r F"},
	Letters:  twinOperations,
	Phrases:  "r c|r x c|x R|p|k|d|t a|V",
	Longest:  longestScript / 2,
}

// offlineRepairs gives up damaged batches with millrace log repair, also the markers of
// transactions.
var offlineRepairs = &swarm.Grammar{
	Header:   randomOptions(0, alone|compacted),
	Preludes: "y r y r a|T a C0 r a|T U C0 C1 r a|T C0 T A0 r a|i r e y r i",
	Required: []string{"a|a r|y|i|e a", "T C0|T A0|T C0 r|T r C0 a r|T U A C|T a4 C0 a4 r|T U A1 U A1 r A0",
		"L P|M P|L L P|L h P|D L P|M M P|L P32-63 L P0-31|L M V P"},
	Letters: twinLetters,
	Phrases: "r c|r x c|x R|T|U|t a|q|L W|M F",
	Longest: longestScript / 2,
}

// unevenCompaction repairs a replica from one that has removed other tombstones and markers.
var unevenCompaction = &swarm.Grammar{
	Header: randomOptions(compacted|tinySegments, alone),
	Preludes: "y y a16 a16 y|y T A0 y a16 y|a a a a a16-31 y a16-31 y|y7 y7 a16-31 a16-31 a16-31 a16-31 r c1-2 x30 a r c1-2 M W|" +
		"y7 y7 a16-31 a16-31 a16-31 a16-31 r c1 x30 a r c1 M W|y7 y7 a16-31 a16-31 a16-31 a16-31 r c1 x30 a r c1 M F",
	Required: []string{"a16-31|y a16|a1 a16|T A0|T C0", "r c1 x30 c1|r c2 x30 c2|r c1|r c2|r c0 x30 c1", "M W|L W|O W|M F|M V W"},
	Letters:  twinOperations,
	Phrases:  "y|r c|x30 c|h W|k|d",
	Longest:  longestScript / 2,
}

// randomOptions returns a generator of options. Those in always are set in each script, those in
// rarely in one of eight, and the others in half of the scripts.
func randomOptions(always, rarely uint16) func(*rand.Rand) []byte {
	return func(r *rand.Rand) []byte {
		cleared := rarely & uint16(r.Uint32()|r.Uint32())
		return binary.LittleEndian.AppendUint16(nil, (uint16(r.Uint32())&^cleared)|always)
	}
}

// Expand returns the script for which an input of a target stands; see package swarm.
func Expand(target string, input []byte) []byte { return swarm.Expand(input, grammars[target]...) }
