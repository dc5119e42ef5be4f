//go:build linux

package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/millrace/millrace/bench/internal/summary"
)

// stage is work that only one goroutine at a time does for a disk, a stream, a loop or a partition.
type stage struct {
	label string
	// A sample belongs to the stage if its stack has one of the names of within, and none of except. A
	// name is any part of the full name of a function.
	within, except []string
	// passes returns how often a produced byte passes the stage on all nodes together.
	passes func(load) int
	// expected reports whether a load must have samples in the stage.
	expected func(load) bool
}

func once(load) int              { return 1 }
func forEachReplica(l load) int  { return l.replicas }
func forEachFollower(l load) int { return l.replicas - 1 }

func always(load) bool            { return true }
func isReplicated(l load) bool    { return l.replicas > 1 }
func usesJournal(l load) bool     { return l.batchRecords < 100 }
func bypassesJournal(l load) bool { return !usesJournal(l) }

const peerPackage = "millrace/internal/peer."

var (
	journalCommit = []string{"engine.(*Dir).Commit", "engine.(*Dir).StartCommit"}
	// A write to tmpfs copies the bytes, which a real disk fetches by DMA.
	kernelCopy = []string{"vfs.(*osFile).Write", "vfs.(*AIO).Submit"}
	streamSend = []string{"peer.(*Stream).Talk", "peer.(*Stream).Visit"}
	// The leader's end of a stream reads only acknowledgements.
	leaderEnd = []string{"replica.(*Sender", "member.(*replication).serve"}
)

var stages = []stage{
	{"disk: journal commit", journalCommit, kernelCopy, forEachReplica, usesJournal},
	{"disk: the same with tmpfs's copy", journalCommit, nil, forEachReplica, usesJournal},
	{"disk: work after a commit", []string{"replica.(*groupCommit).endCommit"}, nil, forEachReplica, usesJournal},
	{"disk: checkpoints and fsyncs", []string{"engine.(*Dir).syncLogs", "replica.(*committer).syncRound"}, nil, forEachReplica, bypassesJournal},
	{"stream: send", streamSend, nil, forEachFollower, isReplicated},
	// All other work of the streams counts here, so that no new function can escape both stages.
	{"stream: receive and append", []string{peerPackage}, slices.Concat(streamSend, leaderEnd), forEachFollower, isReplicated},
	{"event loop: requests", []string{"netio.(*Conn).", "gnet/v2.(*eventloop).read"}, []string{peerPackage}, once, always},
	{"partition: append", []string{"engine.(*Log).Append"}, nil, forEachReplica, always},
}

// checkNames returns an error if a binary lacks a function of the stages. Otherwise a renamed function
// could make a stage look cheap.
func checkNames(binary string) error {
	code, err := os.ReadFile(binary) // Go keeps the names of all functions, also in a stripped binary
	if err != nil {
		return err
	}
	for _, st := range stages {
		for _, name := range slices.Concat(st.within, st.except) {
			if !bytes.Contains(code, []byte(name)) {
				err = errors.Join(err, fmt.Errorf("%s has no function %s for the stage %q: %s", binary, name, st.label, updateNames))
			}
		}
	}
	return err
}

const updateNames = "update the names in bench/internal/stagebench/stages.go"

func (st *stage) has(s sample) bool {
	inStack := func(name string) bool { return strings.Contains(s.stack, name) }
	return slices.ContainsFunc(st.within, inStack) && !slices.ContainsFunc(st.except, inStack)
}

// secondsPerGB returns the CPU time for each GB that has passed the stage, or 0 without samples.
func (st *stage) secondsPerGB(m *measurement) float64 {
	passes := st.passes(m.load)
	if passes == 0 {
		return 0
	}
	busyCores := 0.0
	for _, p := range m.profiles {
		for _, s := range p.samples {
			if st.has(s) {
				busyCores += s.cpu.Seconds() / p.duration.Seconds()
			}
		}
	}
	return busyCores / (m.throughput * float64(passes))
}

// tabulate returns the table of all stages. It fails if a stage lacks the samples that it must have.
func tabulate(all []measurement) (table summary.Stages, err error) {
	for _, m := range all {
		table.Loads = append(table.Loads, m.label)
	}
	for _, st := range stages {
		row := summary.Stage{Label: st.label}
		for _, m := range all {
			seconds := st.secondsPerGB(&m)
			if seconds == 0 && st.expected(m.load) {
				err = errors.Join(err, fmt.Errorf("the stage %q has no sample with %s: %s", st.label, m.label, updateNames))
			}
			row.Seconds = append(row.Seconds, seconds)
		}
		table.Stages = append(table.Stages, row)
	}
	return table, err
}
