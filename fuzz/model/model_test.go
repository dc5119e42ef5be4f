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

func FuzzWriterDurability(f *testing.F) {
	for _, s := range durabilitySeeds() {
		f.Add(asSeed(s))
	}
	for _, s := range swarm.Seeds(200) {
		f.Add(s)
	}
	blind.Fuzz(f, WriterDurability)
}

func FuzzWriterRemovals(f *testing.F) {
	for _, s := range removalSeeds() {
		f.Add(asSeed(s))
	}
	for _, s := range swarm.Seeds(100) {
		f.Add(s)
	}
	blind.Fuzz(f, WriterRemovals)
}

func FuzzWriterUploads(f *testing.F) {
	for _, s := range uploadSeeds() {
		f.Add(s)
	}
	for _, s := range swarm.Seeds(30) {
		f.Add(s)
	}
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
