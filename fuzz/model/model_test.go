package model

import (
	"encoding/binary"
	"flag"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/fuzz/blind"
	"github.com/millrace/millrace/fuzz/swarm"
)

// An input leaves much garbage and little live memory, so the default collects after nearly each
// one.
func TestMain(m *testing.M) {
	debug.SetGCPercent(1000)
	_ = flag.Lookup("executions").Value.Set("40") // the default, because an input starts the engine many times
	flag.Parse()
	// Go would shrink each input that reaches new code, and these prefixes of a script find nothing new.
	// millrace fuzz repro --shrink shrinks a finding.
	_ = flag.Set("test.fuzzminimizetime", "0x") // the value is valid
	m.Run()
}

// script turns words such as "a40 j p0" into a script: each is an operation and its argument.
func script(options uint16, words string) []byte {
	out := binary.LittleEndian.AppendUint16(nil, options)
	for word := range strings.FieldsSeq(words) {
		argument, _ := strconv.Atoi(word[1:])
		out = append(out, word[0], byte(argument))
	}
	return out
}

// addSeeds adds the written scripts of a target, and about as many generated ones. A search mutates its
// seeds in their order, so the two kinds alternate. It gets the written scripts without their checksums,
// because running all their probes with coverage counters would take a large part of a short search.
func addSeeds(f *testing.F, written seeds) {
	generated := swarm.Seeds(len(written))
	for i, s := range written {
		if i < len(generated) {
			f.Add(generated[i])
		}
		if !swarm.IsSearching() {
			s = asSeed(s)
		}
		f.Add(s)
	}
}

func FuzzWriterDurability(f *testing.F) {
	addSeeds(f, durabilitySeeds())
	blind.Fuzz(f, WriterDurability)
}

func FuzzWriterRemovals(f *testing.F) {
	addSeeds(f, removalSeeds())
	blind.Fuzz(f, WriterRemovals)
}

func FuzzWriterUploads(f *testing.F) {
	addSeeds(f, uploadSeeds())
	blind.Fuzz(f, WriterUploads)
}

// The target has no written seeds, so that its findings do not depend on what its author expected.
func FuzzDamageTwin(f *testing.F) {
	for _, s := range swarm.Seeds(200) {
		f.Add(s)
		f.Add(Expand("DamageTwin", s)) // mutations of this form change single operations
	}
	blind.Fuzz(f, DamageTwin)
}

// This target has no written seeds either. A wrong order of steps reaches no new code, so a search
// spends most of its time on new generated scripts, and little on mutations of single operations.
func FuzzJournalCommits(f *testing.F) {
	for i, s := range swarm.Seeds(1000) {
		f.Add(s)
		if i%8 == 0 {
			f.Add(Expand("JournalCommits", s))
		}
	}
	blind.Fuzz(f, JournalCommits)
}
