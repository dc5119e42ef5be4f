// Package model holds the fuzz targets that check the promises of the storage engine: it keeps what
// it has acknowledged, and it removes only what the settings of a topic allow.
//
// A script runs on the engine and a disk in memory. A model lists each appended batch, and the
// offsets below which a kill and a power cut must keep the records. An operation that may remove
// records tells the model before it runs. A promise counts from the moment at which the engine
// shows it. So the model is valid after each file operation, and the script can crash there.
//
// A crash forks the world: it copies the disk and the model, and starts another engine on the copy.
// The script continues either in the copy, or in the original. The second case is called a probe.
package model

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/storage/threshold"
)

// T is the part of *testing.T that targets use.
type T interface {
	Helper()
	Fatal(args ...any) // does not return
	Fatalf(format string, args ...any)
}

// Bits in the first two bytes of a script, of which the first has the low bits.
const (
	fsync = 1 << iota // the durability of all topics at the start; otherwise os
	compacted
	directWrites
	tinySegments // a segment holds about three small batches
	twoDirectories
	probesAlways // a probe with a power cut follows each operation that has promised more
	largeJournalFiles
	largeSegments // segments are allocated in several steps, and the buffers are large, too
	// With the next two options the engine has the square roots of its thresholds, or a fourth of
	// them. With both it has a sixteenth.
	smallThresholds
	tinyThresholds
	denseIndex   // each batch gets an entry, and a full index ends the segment after a few
	shortTimes   // a segment ends after a second, and an unused log closes after five
	plainDisk    // the file system cannot allocate space ahead
	resumesMoves // a start continues an interrupted move; otherwise it discards the copy
	startsBehind // the disk is congested at the first start
	otherDisk    // the disk is a slow volume with directWrites, and a fast disk without; usually it is the reverse
)

// A letter selects the operation with that name; see world.do. Any other byte selects one from the
// list of the target, in which a repeated letter is more frequent.
const (
	allOperations        = "aiITU+CA=VQg_zenjJbBlysSfrtYZDOWdRcHKwxXumMPLNkpqhvoEFG!^<>"
	durabilityOperations = "aaa_GiITAVQgzeennjjjjJbByysSfrrttYZDOWdRcHHKwwwxxXuummMkkppqqhhvooEF"
	removalOperations    = "aaaaa_GyiiITTUCCAAVQgerrrtdRRRccccccHHHHKjwxxumPLLkpqhvoE"
)

// longestScript is the limit for the operations of one input.
const longestScript = 64

// WriterDurability appends and flushes in each mode, and ends the process between any two file
// operations. Each start must find all records that were acknowledged for that kind of end.
//
// A script is two bytes of options, and then two bytes for each operation: a letter and an argument.
func WriterDurability(t T, script []byte) {
	run(t, Expand("WriterDurability", script), durabilityOperations, nil)
}

// WriterRemovals is WriterDurability with mostly transactions, compaction and retention. A record,
// a marker or a batch may be missing only if a rule allows its removal at that moment.
func WriterRemovals(t T, script []byte) {
	run(t, Expand("WriterRemovals", script), removalOperations, nil)
}

// An instruction is an operation of a script.
type instruction struct{ op, argument byte }

// parse returns the options and the operations of a script. A byte below 16 is skipped where a
// letter belongs. So after a mutation that inserts or removes a byte, the next small argument
// brings the rest of the script back in step.
func parse(script []byte, letters, operations string) (options uint16, list []instruction) {
	if len(script) < 2 {
		return 0, nil
	}
	for at := 2; at+1 < len(script) && len(list) < longestScript; at++ {
		op := script[at]
		if op < 16 {
			continue
		}
		if strings.IndexByte(letters, op) < 0 {
			op = operations[int(op)%len(operations)]
		}
		at++
		list = append(list, instruction{op, script[at]})
	}
	return binary.LittleEndian.Uint16(script), list
}

// Describe returns the script in an input as text, or "" for a target of another package.
func Describe(target string, script []byte) string {
	alphabet, isKnown := map[string][2]string{"WriterDurability": {allOperations, durabilityOperations}, "DamageTwin": {twinLetters, twinOperations},
		"WriterRemovals": {allOperations, removalOperations}, "WriterUploads": {uploadOperations, uploadOperations},
		"JournalCommits": {commitOperations, commitOperations}}[target]
	if !isKnown || len(script) == 0 {
		return ""
	}
	options, list := parse(Expand(target, script), alphabet[0], alphabet[1])
	text := fmt.Sprintf("options %016b:", options)
	for _, in := range list {
		text += fmt.Sprintf(" %c%d", in.op, in.argument)
	}
	return text
}

// shrinkThresholds applies the options of a script to the storage code of the whole process.
func shrinkThresholds(options uint16) {
	threshold.Shrink([4]int{0, 1, 4, 16}[options/smallThresholds%4])
}

// run runs a script. It counts in reached, unless that is nil, the situations that have occurred.
func run(t T, script []byte, operations string, reached map[string]int) {
	options, list := parse(script, allOperations, operations)
	if len(list) == 0 {
		return
	}
	shrinkThresholds(options)
	defer threshold.Shrink(0)
	w := newWorld(t, options, reached)
	w.sampler = rand.New(rand.NewPCG(uint64(crc32.ChecksumIEEE(script)), 4))
	w.isSeed, w.probesLeft = isSeed(script), probesOfMutation
	if w.isSeed {
		w.probesLeft = probesOfSeed
	}
	for _, in := range list {
		w = w.step(in.op, in.argument)
	}
	w.operation = "the end of the script"
	w.plan = plan{}
	for i, how := range [3]ending{killed, nothingUnsynced, onlyTable} {
		if w.isSeed || len(script)%3 == i {
			w.fork(how).startAndCheck()
		}
	}
	w.checkRunning()
}

// isSeed reports whether a script ends with its checksum. A seed runs all of its probes. A mutation
// would mostly repeat them, so it runs only a few, and the search tries more scripts instead.
func isSeed(script []byte) bool {
	return len(script) > 2 && bytes.Equal(script, asSeed(script[:len(script)-2]))
}

// asSeed returns a copy of a script with a checksum, in two bytes that parse skips.
func asSeed(script []byte) []byte {
	sum := byte(crc32.ChecksumIEEE(script))
	return append(slices.Clone(script), sum>>4, sum&15)
}
