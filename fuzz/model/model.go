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
	"fmt"
	"strings"
)

// T is the part of *testing.T that targets use.
type T interface {
	Helper()
	Fatal(args ...any) // does not return
	Fatalf(format string, args ...any)
}

// Bits in the first byte of a script.
const (
	fsync = 1 << iota // the durability of all topics at the start; otherwise os
	compacted
	directWrites
	tinySegments // a segment holds about three small batches
	twoDirectories
	probesAlways // a probe with a power cut follows each operation that has promised more
	largeJournalFiles
	largeSegments // segments are allocated in several steps, and the buffers are large, too
)

// A letter selects the operation with that name; see world.do. Any other byte selects one from the
// list of the target, in which a repeated letter is more frequent.
const (
	allOperations        = "aiTUCAgzenjbBlsSfrtZDdRcHwxXumMPLNkpqhvoEF"
	durabilityOperations = "aaaaaaiTAgzznnjjjjjbbBlsSfrtZDdRcHwwwxxXummMkkppqhhvoooEF"
	removalOperations    = "aaaaaaaiiTTUCCAAgrrrtdRRRccccccHHHHjwxxumPLLkpqhvoE"
)

// longestScript is the limit for the operations of one input.
const longestScript = 64

// WriterDurability appends and flushes in each mode, and ends the process between any two file
// operations. Each start must find all records that were acknowledged for that kind of end.
//
// A script is a byte of options, and then two bytes for each operation: a letter and an argument.
func WriterDurability(t T, script []byte) { run(t, script, durabilityOperations, nil) }

// WriterRemovals is WriterDurability with mostly transactions, compaction and retention. A record,
// a marker or a batch may be missing only if a rule allows its removal at that moment.
func WriterRemovals(t T, script []byte) { run(t, script, removalOperations, nil) }

func operationOf(b byte, operations string) byte {
	if strings.IndexByte(allOperations, b) < 0 {
		return operations[int(b)%len(operations)]
	}
	return b
}

// Describe returns the script in an input as text, or "" for a target of another package.
func Describe(target string, script []byte) string {
	operations := map[string]string{"WriterDurability": durabilityOperations, "WriterRemovals": removalOperations}[target]
	if operations == "" || len(script) == 0 {
		return ""
	}
	text := fmt.Sprintf("options %08b:", script[0])
	for at := 1; at+1 < min(len(script), 1+2*longestScript); at += 2 {
		text += fmt.Sprintf(" %c%d", operationOf(script[at], operations), script[at+1])
	}
	return text
}

// run runs a script. It counts in reached, unless that is nil, the situations that have occurred.
func run(t T, script []byte, operations string, reached map[string]int) {
	if len(script) < 3 {
		return
	}
	w := newWorld(t, script[0], reached)
	script = script[1:min(len(script), 1+2*longestScript)]
	for ; len(script) >= 2; script = script[2:] {
		w = w.step(operationOf(script[0], operations), script[1])
	}
	w.operation = "the end of the script"
	w.plan = plan{}
	w.fork(killed).startAndCheck()
	w.fork(nothingUnsynced).startAndCheck()
	w.fork(onlyTable).startAndCheck()
}
