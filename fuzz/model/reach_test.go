package model

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/fuzz/swarm"
)

// A check proves nothing about a situation that no script reaches. "Compaction stops at" counts
// only a rule that alone keeps a record.
func TestSeedsReachEachPromise(t *testing.T) {
	for _, target := range []struct {
		seeds      seeds
		operations string
		situations string
	}{
		{durabilitySeeds(), durabilityOperations, `
			a crash inside an operation
			a crash loses records that were not acknowledged
			a sync of the records that a kill has left
			a sync of the file system
			the flush interval passes
			the journal has nine files
			a journal file is used again
			a commit with several journal writes
			a crash during a submitted write
			two writes are in flight
			an operation waits for a submitted write
			a submitted write stores a part of its blocks
			a truncation of records in the journal
			a direct write
			a kill with batches in the buffers
			a kill while only the journal has acknowledged batches
			a power cut while only the journal has acknowledged batches
			a power cut that keeps some sectors while only the journal has acknowledged batches
			a power cut that keeps most sectors while only the journal has acknowledged batches
			a kill while a limited disk holds acknowledged batches
			a power cut while a limited disk holds acknowledged batches
			an acknowledged append behind batches in the buffers
			an append during a direct write
			an append during the sync of a segment
			a journal write during the file work of a log
			a roll during a flush
			the bypass mode keeps a small flush out of the journal
			a log uses the journal while the disk is congested
			a kill in the bypass mode
			a power cut in the bypass mode
			a kill while the disk is congested
			a power cut while the disk is congested
			a crash after a permit for writeback while the disk is congested
			a crash after a permit for checkpoint while the disk is congested
			a crash after a permit for maintenance while the disk is congested
			a failed write
			a failed sync of the journal
			a failed sync
			a failed syncdir
			a failed rename
			the script continues after a full disk
			a repair
			a follower appends a filler
			a filler begins below the end of the log
			the sequence wraps between two batches
			a retry of a batch in which the sequence wraps
			a marker in the last producer epoch
			a batch ends at the last relative offset of a segment
			an append after a probe
			a truncation after a probe
			the journal restores removed files
			removed segments return
			an acceptance after a kill
			a start resumes a move
			a move to another directory`},
		{removalSeeds(), removalOperations, `
			a crash inside an operation
			compaction removes a record because it is replaced
			compaction removes a record because it is aborted
			compaction removes a record because it has no key
			compaction removes a record because the tombstone has expired
			compaction removes a record because the marker has expired
			compaction stops at the last record of a key
			compaction stops at the active segment
			compaction stops at the high watermark
			compaction stops at an unfinished transaction
			compaction stops at min.compaction.lag.ms
			compaction stops at cleanup.policy
			compaction stops at the record of a loss
			compaction stops at a tombstone without a delete horizon
			compaction stops at a marker without a delete horizon
			compaction stops at the last millisecond of delete.retention.ms for a tombstone
			compaction stops at the last millisecond of delete.retention.ms for a marker
			compaction stops at a follower that needs the tombstone
			compaction stops at a follower that needs the marker
			compaction stops at the last batch of a producer
			compaction stops at the last marker of a producer
			compaction joins segments
			the table of keys is full
			retention stops at the last millisecond of retention.ms
			retention stops at the last byte of retention.bytes
			retention stops at the high watermark
			retention stops at cleanup.policy
			retention stops at a filler before a younger segment
			an append while retention examines the active segment
			retention deletes the active segment`},
		{uploadSeeds(), uploadOperations, `
			a part is full to the last byte
			a batch is larger than a part
			a transaction is aborted behind its segment
			a producer expires
			a request to the bucket fails
			a read from the bucket
			retention.ms drops a segment
			retention.bytes drops a segment
			an object is deleted
			a filler is uploaded
			a leader begins at the end of the bucket`},
	} {
		reached := map[string]int{}
		for _, script := range target.seeds {
			if target.operations == uploadOperations {
				runUploads(t, script, reached)
			} else {
				run(t, asSeed(withoutProbes(script)), target.operations, reached)
			}
		}
		for line := range strings.Lines(strings.TrimSpace(target.situations)) {
			if situation := strings.TrimSpace(line); reached[situation] == 0 {
				t.Errorf("no seed reaches this situation: %s", situation)
			}
		}
	}
}

// withoutProbes returns a copy of a script without its probes, which take most of the time. Probes
// that write stay.
func withoutProbes(script []byte) []byte {
	out, writes := []byte{script[0] &^ probesAlways, script[1]}, false
	for at := 2; at+1 < len(script); at += 2 {
		writes = writes || script[at] == '>'
		if script[at] != 'v' || writes {
			out = append(out, script[at], script[at+1])
		}
	}
	return out
}

// A seed that is too long would lose its end in silence, and a wrong letter would mean another
// operation.
func TestSeedsAreRunAsTheyAreWritten(t *testing.T) {
	for letters, scripts := range map[string]seeds{allOperations: append(durabilitySeeds(), removalSeeds()...), uploadOperations: uploadSeeds()} {
		for _, script := range scripts {
			_, list := parse(asSeed(script), letters, "?")
			written := script[:2:2]
			for _, in := range list {
				written = append(written, in.op, in.argument)
			}
			if !bytes.Equal(written, script) || !isSeed(asSeed(script)) {
				t.Errorf("%q has an unknown operation, or more than %d", script, longestScript)
			}
		}
	}
}

func TestGeneratedScriptsReachEachKindOfRepair(t *testing.T) {
	reached := map[string]int{}
	situations := []string{"a repair with pieces", "a crash during a repair", "a copy of the whole log", "damage of .log", "damage of .timeindex",
		"damage of .txnindex", "damage of leader-epoch-checkpoint", "damage of millrace-segments",
		"an accepted loss aborts a transaction", "a crash during an acceptance", "a second acceptance", "a healing", "a crash during a healing",
		"an offline repair", "a crash during an offline repair", "a partial repair", "a log fills the offsets that readers skip",
		"a copy of truncated records", "a piece from a replaced directory"}
	for i := 0; i < 1000 && len(situations) > 0; i++ {
		runTwins(t, Expand("DamageTwin", fmt.Append([]byte(swarm.Marker), i)), reached)
		situations = slices.DeleteFunc(situations, func(s string) bool { return reached[s] > 0 })
	}
	if len(situations) > 0 {
		t.Errorf("no script reaches %q", situations)
	}
}
