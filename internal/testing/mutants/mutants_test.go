// Package mutants removes checks from the code, the guards, and expects a test to fail each time.
//
// The compiler gets a changed copy of the guard's file (go test -overlay), so that the shipped code
// has no switch for it. `make mutants` removes all guards, each in a build of its own.
// GUARD='a cut is' selects guards by name, and N=6 selects six, chosen by SEED.
package mutants

import (
	"encoding/json"
	"flag"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testing/effort"
)

var (
	mutate = flag.Int("mutants", 0, "number of guards to remove, chosen at random; 0 only checks that the code still has them")
	named  = flag.String("guard", "", "regular expression for the names of the guards")
	kind   = flag.String("killers", "", "deterministic or timed: only the guards with a test of this kind")
)

// deterministic matches the killers that use no real clock. Any other test could fail on an
// overloaded machine although it has not noticed the mutant.
var deterministic = regexp.MustCompile(`^(engine|segment|group|txn|wire/record|internal/storage/(logstate|direct)|internal/tools/sim) `)

// simulator finds errors in the work of several brokers. It runs seeds of up to eight hours.
const simulator = "internal/tools/sim TestSeeds -sim.hours 8"

// guards lists the guards. killer is the test that fails without the guard: its package, its name
// and its flags. The text with occurs once in file, and without replaces it.
var guards = []struct{ name, killer, file, with, without string }{
	{"a batch whose checksum is wrong ends the log", "segment TestTornTailIsCutAtEveryByte", "segment/recover.go",
		"	case checkSum(raw) != nil:\n",
		"	case b == nil:\n"},
	{"an invalid run enters no comparison", "bench/trial TestInvalidRunsNameNoWinner", "bench/trial/comparison.go",
		" && len(s.Result.Invalid) == 0 }",
		" }"},
	{"a merge needs every shard", "bench TestMergeNeedsEachShardOfOneRun", "bench/merge.go",
		"len(shards) < count {",
		"count < 0 {"},
	{"a batch that does not follow ends the log", "segment TestNoFlippedBitSurvivesRecovery", "segment/recover.go",
		"	case !c.follows(b, expected):\n",
		"	case b == nil:\n"},
	{"leader epochs never go down", "segment TestLeaderEpochsNeverGoDown", "segment/recover.go",
		"	case b.Magic() == 2 && b.LeaderEpoch() < epoch:\n",
		"	case b == nil:\n"},
	{"damage below the recovery point is not a torn tail", "segment TestDamageBelowTheRecoveryPointIsNotATornTail", "segment/recover.go",
		"func (c *recovery) lost(position, next int64) error {\n",
		"func (c *recovery) lost(position, next int64) error {\n	return nil\n"},
	{"a sync writes the buffers first", "engine TestCrashAtEveryDirectOperation", "internal/storage/direct/file.go",
		"	if err := f.WriteOut(); err != nil {\n		return err\n	}\n	return f.File.Sync()\n",
		"	return f.File.Sync()\n"},
	{"a batch that is acknowledged before its flush is in the file", "engine TestCrashAtEveryDirectOperation", "segment/direct.go",
		"	case !forFlush || !f.allocates",
		"	case !f.allocates"},
	{"the written mark leaves out batches in buffers", "engine TestBatchesInBuffersAreNotMarkedAsWritten", "engine/flush.go",
		"	r.durable, r.written = syncedTo, inFile\n",
		"	r.durable, r.written = syncedTo, written\n"},
	{"the producers file does not get ahead of the written mark", "engine TestBatchesInBuffersAreNotMarkedAsWritten", "engine/flush.go",
		"		if err := active.WriteOut(); err != nil {\n",
		"		if err := active.Err(); err != nil {\n"},
	{"a roll writes the buffers out", "engine TestBatchesInBuffersAreNotMarkedAsWritten", "engine/roll.go",
		"	_ = last.WriteOut()\n",
		""},
	{"a move copies the batches in buffers", "engine TestAMoveCopiesBatchesInBuffers", "engine/move_copy.go",
		"	if err = c.segment.WriteOut(); err == nil {\n",
		"	if err == nil {\n"},
	{"a borrowed buffer is not used again", "internal/storage/direct TestWaitingAndBorrowedPiecesStay", "internal/storage/direct/ring.go",
		"		if p.loans.Load() > 0 || p.file",
		"		if p.file"},
	{"a direct write pads with zeros", "internal/storage/direct TestReadsSeeAllAppendsOnBothPaths", "internal/storage/direct/file.go",
		"	clear(blocks[n:])\n",
		""},
	{"a cut is durable before anything follows it", "segment TestACutIsDurable", "segment/torn.go",
		"	if err := c.log.Sync(); err != nil {\n		return err\n	}\n	return c.s.o.FS.SyncDir(c.s.dir)\n",
		"	return nil\n"},
	{"a restarted node is in sync only after it has caught up", "internal/admin TestARestartedNodeIsInSyncOnlyAfterItHasCaughtUp", "internal/admin/health.go",
		"v.ReplicasOutOfSync(); n > 0 {",
		"v.ReplicasOutOfSync(); n < 0 {"},
	{"the password for metrics opens no other route", "internal/admin TestOtherMachinesNeedTLSAndALogin", "internal/admin/login.go",
		`(r.URL.Path == "/metrics" || r.URL.Path == "/metrics/detail") && `,
		""},
	{"a torn tail is kept in a file of its own", "segment TestTornTailIsCutAtEveryByte", "segment/torn.go",
		"			return path, c.writeAside(path, end)\n",
		"			return path, nil\n"},
	{"a length beyond the end of the file allocates nothing", "segment TestTornTailIsCutAtEveryByte", "segment/scan.go",
		"	if int64(n) > sc.size-sc.position {\n",
		"	if false {\n"},
	{"the name of a new file is durable before its content counts", "segment TestFailedSyncPoisonsTheSegment", "segment/flush.go",
		"	if err := s.syncDirLocked(); err != nil {\n",
		"	if err := error(nil); err != nil {\n"},
	{"a segment has failed after a failed sync", "segment TestFailedSyncPoisonsTheSegment", "segment/flush.go",
		"	if err := f.log.Sync(); err != nil {\n		return s.flushedTo.Load(), s.fail(err)\n",
		"	if err := f.log.Sync(); err != nil {\n		return s.flushedTo.Load(), err\n"},
	{"a truncated copy is durable before it replaces the log", "segment TestPowerCutDuringTruncation", "segment/truncate.go",
		"	return h.Sync()\n",
		"	return nil\n"},
	{"a compacted segment is durable before it counts", "engine TestCrashWhileASwapIsFinished", "segment/cleaned.go",
		"		err = c.h.Sync()\n",
		"		err = nil\n"},
	{"a restore aborts a transaction that was decided after the cut", "internal/tools/backup TestOnlyTransactionsThatWereDecidedBeforeTheCutAreCommitted", "internal/tools/backup/transactions.go",
		"	m.Commit = false\n",
		""},
	{"a backup does not continue a copy whose last batch was replaced", "internal/tools/backup TestRecordsThatTheClusterHasLost", "internal/tools/backup/replica.go",
		"			if identify(b) != r.Last {\n",
		"			if false {\n"},
	{"a backup repeats a pass in which offsets were missing", "internal/tools/backup TestAKeyThatIsOverwrittenDuringTheBackupStays", "internal/tools/backup/backup.go",
		"(r.holes || r.Suspect || ",
		"(r.Suspect || "},
	{"a file of a backup must match its checksum", "internal/tools/backup TestDamageIsFoundAndMended", "internal/tools/backup/folder.go",
		"	if record.CRC32C(buf) != one.CRC {\n",
		"	if false {\n"},
	{"a log without files is damaged if records were synced", "engine TestSegmentsRemovedByHand", "engine/recover.go",
		"		if mark > l.logStart.Load() {",
		"		if false {"},
	{"records that a power cut may have taken are no older copy of the log", "engine TestAnOlderCopyOfALog", "engine/restored.go",
		"l.dir.tailLost ||",
		"false ||"},
	{"a copy that other replicas can complete is not served", "engine TestAnOlderCopyOfALog", "engine/restored.go",
		"!l.config.Load().Alone ||",
		"false ||"},
	{"the page cache counts only during the same run of the operating system", "engine TestCrashAtEveryOperation", "engine/recover.go",
		"cached = r.boot != 0 && r.boot == l.dir.boot && !l.dir.tailLost;",
		"cached = r.boot != 0;"},
	{"rolled segments are synced before the active one counts", "engine TestCrashWhileASwapIsFinished", "engine/flush.go",
		"	for _, s := range sealed {\n",
		"	for _, s := range sealed[:0] {\n"},
	{"the folder of a new log is durable before its files count", "engine TestCrashWhileASwapIsFinished", "engine/flush.go",
		"	if rootDirty {\n		if err := l.dir.syncNames(); err != nil {\n",
		"	if false {\n		if err := l.dir.syncNames(); err != nil {\n"},
	{"the table of logs records a truncation before it begins", "engine TestCrashAtEveryOperation", "engine/truncate.go",
		"	if err := l.dir.table.sync(); err != nil {\n",
		"	if err := error(nil); err != nil {\n"},
	{"truncated records do not come back", "engine TestJournalCrashAtEveryOperation", "engine/truncate.go",
		"		err = l.dir.fs.SyncDir(l.path(\"\"))\n	}\n",
		"	}\n"},
	{"a torn slot of the table of logs is not used", "engine TestChangedBytesAreNoticed", "engine/table.go",
		"	if binary.BigEndian.Uint32(b) != record.CRC32C(b[4:slotCopy]) {\n",
		"	if false {\n"},
	{"a damaged producer snapshot is not used", "engine TestChangedBytesAreNoticed", "internal/storage/logstate/snapshot.go",
		"	if binary.BigEndian.Uint32(b[8:]) != record.CRC32C(b[12:]) {\n",
		"	if false {\n"},
	{"a failed sync of the table of logs fails for all callers", "engine TestSyncOfTheTableIsSharedNotSkipped", "engine/table.go",
		"		t.failed = t.file.Sync()\n	}\n	return t.failed\n",
		"		return t.file.Sync()\n	}\n	return nil\n"},
	{"a voter that has lost its log does not vote", "quorum TestALostLogIsRefused", "quorum/start.go",
		"known > uint64(max(end, next))",
		"false && known > 0"},
	{"a vote is durable before it is sent", "quorum TestSimulatedQuorums", "quorum/ballot.go",
		"	if err := f.file.Sync(); err != nil {\n",
		"	if err := error(nil); err != nil {\n"},
	{"a voter acknowledges only entries that are on disk", "quorum TestSimulatedQuorums", "quorum/voter.go",
		"		if v.leads && early(m) {\n",
		"		if !v.leads || early(m) {\n"},
	{"a decision is durable before it is answered", "quorum TestAnsweredProposalsSurviveCrashes", "quorum/voter.go",
		"	if err := v.disk.flush(); err != nil {\n",
		"	if err := error(nil); err != nil {\n"},
	{"each write to the journal is durable when it returns", "engine TestJournalAfterChangesOfALog", "engine/journal_files.go",
		"os.O_RDWR|direct|vfs.Dsync, 0o644)",
		"os.O_RDWR|direct, 0o644)"},
	{"a failed flush of the journal is final", "engine TestFailedFlushOfTheJournalIsFinal", "engine/journal_commit.go",
		"		return j.d.fail(fmt.Errorf(\"journal: %w\", err))\n	}\n	if f.first == 0 {\n",
		"		return fmt.Errorf(\"journal: %w\", err)\n	}\n	if f.first == 0 {\n"},
	{"the name of a journal file is durable before its writes count", "engine TestJournalCrashAtEveryOperation", "engine/journal_files.go",
		"	if err := j.d.fs.SyncDir(j.d.o.Path); err != nil {\n		return nil, err\n	}\n	if f, err =",
		"	if f, err ="},
	{"meta.properties tells of the journal before its first write", "engine TestToolsReadTheJournal", "engine/journal_files.go",
		"	if err := j.d.writeVersion(versionJournal); err != nil {\n",
		"	if err := error(nil); err != nil {\n"},
	{"the version of the directory falls only after the journal is gone", "engine TestCrashWhileTheJournalIsRemoved", "engine/journal.go",
		"	if err := j.removeFiles(); err != nil {\n		return err\n	}\n	j.marked = false\n",
		"	j.marked = false\n"},
	{"records of the journal are in the files before a log is cut", "engine TestJournalAfterChangesOfALog", "engine/journal_void.go",
		"	if err := l.flush(); err != nil {\n		return err\n	}\n	return j.void(l)\n",
		"	return j.void(l)\n"},
	{"the journal forgets a log that is cut", "engine TestJournalAfterChangesOfALog", "engine/journal_void.go",
		"	return j.void(l)\n}\n\n// knows",
		"	return nil\n}\n\n// knows"},
	{"the journal forgets a log that is removed", "engine TestJournalAfterChangesOfALog", "engine/close.go",
		"	if err := l.dir.journal.forget(l); err != nil {\n",
		"	if err := error(nil); err != nil {\n"},
	{"a void entry ends the earlier entries of its log", "engine TestJournalAfterChangesOfALog", "engine/journal_replay.go",
		"	if x != nil && (e.kind == entryVoid || x.id != e.id) {\n",
		"	if x != nil && x.id != e.id {\n"},
	{"a journal file is used again only after its logs are synced", "engine TestJournalFilesAreUsedAgain", "engine/journal_settle.go",
		"		err := j.syncLogs(logs[:n])\n",
		"		err := error(nil)\n"},
	{"segments are written in small steps beside the journal", "engine TestTheJournalLeavesNoLargeWrites", "engine/journal_commit.go",
		"		if t.end.at-t.o.written.at >= journalEarly {\n",
		"		if false {\n"},
	{"the journal stays for a log that cannot be read", "engine TestJournalStaysForALogThatCannotBeRead", "engine/journal.go",
		"	if j.old.left > 0 || !j.marked {\n",
		"	if !j.marked {\n"},
	{"the old journal stays until all logs are recovered", "engine TestJournalFilesAreUsedAgain", "engine/journal_replay.go",
		"	if j.old.left > 0 {\n		return nil\n	}\n	if err := d.table.sync()",
		"	if err := d.table.sync()"},
	{"the journal continues only where a log is durable", "engine TestJournalLeavesNoGapBeforeItsFirstRecord", "engine/journal_commit.go",
		"	if l.flushedTo.Load() != l.logEnd.Load() {\n		return position{}\n	}\n",
		""},
	{"the journal takes nothing from a log that is cut", "engine TestJournalTakesNothingFromALogThatIsCut", "engine/journal_void.go",
		"		o.journaled = position{} // no later",
		"		_ = o // no later"},
	{"batches of the journal return to their own segment", "engine TestJournalFillsEachSegmentToItsEnd", "engine/journal_replay.go",
		" || b.BaseOffset() >= bound:",
		":"},
	{"a start needs no journal for synced batches", "engine TestJournalOfSyncedLogsIsRemovedAtTheStart", "engine/journal_replay.go",
		"return s.to <= durable })",
		"return false })"},
	{"the journal separates topics of the same name", "engine TestJournalSeparatesTopicsOfTheSameName", "engine/journal_replay.go",
		"(e.kind == entryVoid || x.id != e.id) {\n",
		"e.kind == entryVoid {\n"},
	{"damage before a complete write to the journal is reported", "engine TestDamagedJournalIsReported", "engine/journal_replay.go",
		"		damaged = damaged || x.behind > last\n",
		"		_ = x.behind\n"},
	{"a damaged partition.metadata is written again", "engine TestFlippedBits", "engine/open.go",
		"	if err == nil && l.ours && id != l.id {\n",
		"	if false {\n"},
	{"retention works on a full disk", "engine TestRetentionOnAFullDisk", "engine/retain.go",
		"	if err := l.noteStart(); err != nil && !errors.Is(err, ErrDiskFull) {\n",
		"	if err := l.note(noteForce); err != nil {\n"},
	{"a journal file is overwritten only when the disk says that it is settled", "engine TestTornWriteToAReusedJournalFile", "engine/journal_commit.go",
		"	if f.end == 0 && f.last != 0 && j.settledOnDisk <= f.last {\n",
		"	if false {\n"},
	{"a void entry that found no room is written before the folder returns", "engine TestRemovalOnAFullDiskIsVoidedLater", "engine/open.go",
		"	if err := l.dir.journal.voidOwed(l.folder); err != nil {\n",
		"	if err := error(nil); err != nil {\n"},
	{"nothing is acknowledged after a failed sync", "engine TestFailedSyncTakesTheDirectoryOffline", "engine/flush.go",
		"	return l.dir.fail(err)\n}\n\n// noteReason tells",
		"	return err\n}\n\n// noteReason tells"},
	{"a follower cuts its log by leader epochs, not to the high watermark", simulator, "replica/cut.go",
		"	to := h.BaseOffset\n	if end >= 0 {\n		to = min(to, end)\n	}\n",
		"	_ = end\n	to := p.highWatermark.Load()\n"},
	{"the leader compares leader epochs, not only log ends", simulator, "replica/leader.go",
		"found < at.LastFetchedEpoch || end < at.LogEnd",
		"end < at.LogEnd"},
	{"a follower joins the ISR only with all records from before the epoch", simulator, "replica/isr.go",
		"need := max(p.highWatermark.Load(), p.mu.epochStart)",
		"need := p.highWatermark.Load()"},
	{"on a durable topic only flushed records count for the ISR", simulator, "replica/leader.go",
		"	if c.Durability == config.Fsync {\n		return f.flushedTo\n	}\n",
		"	_ = config.Fsync\n"},
	{"in replicated mode one node does not run far ahead of its disk", "replica TestTraces", "replica/partition.go",
		"now-p.mu.aheadSince >= AheadFor:",
		"false:"},
	{"a disk that was behind has caught up after another flush", "replica TestTraces", "replica/partition.go",
		"p.mu.behind && p.mu.again\n",
		"false\n"},
	{"the high watermark stays below min.insync.replicas members", simulator, "replica/partition.go",
		"!p.opened.Load() || !p.hasMinISRLocked(c) ||",
		"!p.opened.Load() ||"},
	{"a broker joins the ISR only with the broker epoch that has caught up", simulator, "meta/alter_partition.go",
		"stays := m.Epoch == -1 && contains(p.ISR, m.ID); m.Epoch != b.Epoch && !stays",
		"stays := m.Epoch == -1 && contains(p.ISR, m.ID); m.Epoch == -1 && !stays"},
	{"a replica that has lost its disk is not elected", simulator, "meta/change.go",
		"id != c.lost && ",
		""},
	{"a follower takes the high watermark only after the cut", simulator, "replica/cut.go",
		"	p.changeLog(f, h, func(h *peer.Header) error {\n		p.mu.Lock()\n		to, err",
		"	p.mu.Lock()\n	p.setHighWatermarkLocked(min(h.HighWatermark, p.Log().LogEnd()))\n	p.mu.Unlock()\n	p.changeLog(f, h, func(h *peer.Header) error {\n		p.mu.Lock()\n		to, err"},
	{"the high watermark waits for members of a requested ISR", simulator, "replica/leader.go",
		"l.inSync(id) || l.change != nil && l.change.has(id) ||",
		"l.inSync(id) ||"},
	{"a follower counts only after a subscription in this epoch", simulator, "replica/leader.go",
		"		if !f.subscribed {\n			return -1\n		}\n",
		"		if !f.subscribed {\n			continue\n		}\n"},
	{"consumers see only records below the high watermark", simulator, "replica/partition.go",
		"	r.Bound = r.HighWatermark\n",
		"	r.Bound = p.Log().LogEnd()\n"},
	{"a new leader does not answer a smaller latest offset", simulator, "replica/offsets.go",
		"final := p.isHighWatermarkFinal(end)",
		"final := end >= 0"},
	{"a batch that a producer sends again is appended once", simulator, "engine/append.go",
		"		if duplicate {\n",
		"		if duplicate && b == nil {\n"},
	{"a batch begins a transaction only after its verification", "engine TestTraces", "engine/txn_verify.go",
		"	case v == nil || g == 0 || v.guard != g, epoch < v.leastEpoch:\n",
		"	case v == nil:\n		return nil\n	case false:\n"},
	{"a marker ends the verification of its producer", "engine TestTransactionsFollowTheModel", "engine/txn_verify.go",
		"		delete(vs.byID, b.ProducerID())\n",
		"		_ = v\n"},
	{"the marker of a transaction leaves the verification of the next one", "engine TestTransactionsFollowTheModel", "engine/txn_verify.go",
		"	case v == nil, v.epochBump && b.Control() && epoch == v.epoch:\n",
		"	case v == nil:\n"},
	{"late offsets do not get into the next transaction", "engine TestTraces", "engine/producer_checks.go",
		"if c.Coordinator && p.TxnGuard != 0 && c.Guard != Guard(p.TxnGuard) {",
		"if false {"},
	{"a verification ends with the leader epoch", "engine TestTraces", "engine/txn_verify.go",
		"	case v.leaderEpoch != leaderEpoch:\n",
		"	case false:\n"},
	{"a batch waits for an earlier one whose verification has failed", "engine TestTraces", "engine/txn_verify.go",
		"first > v.lowest ||",
		"false ||"},
	{"a producer with an epoch for each transaction begins with sequence 0", "engine TestTraces", "engine/txn_verify.go",
		"v.epochBump && first != 0 {",
		"false {"},
	{"a late marker does not end the next transaction", "engine TestTransactionsFollowTheModel", "engine/producer_checks.go",
		"m.Version >= 2 && m.ProducerEpoch == p.Epoch && p.TxnFirst >= 0 &&",
		"false &&"},
	{"a coordinator may write its marker again", "engine TestTransactionsFollowTheModel", "engine/producer_checks.go",
		"m.ProducerEpoch == p.Epoch && p.TxnFirst >= 0 && m.ProducerEpoch != math.MaxInt16:",
		"m.ProducerEpoch == p.Epoch && m.ProducerEpoch != math.MaxInt16:"},
	{"the last epoch has several markers", "engine TestTraces", "engine/producer_checks.go",
		"p.TxnFirst >= 0 && m.ProducerEpoch != math.MaxInt16:",
		"p.TxnFirst >= 0 && p != nil && math.MaxInt16 > 0:"},
	{"a coordinator that lost its role writes no markers", "engine TestTransactionsFollowTheModel", "engine/producer_checks.go",
		"	case m.CoordinatorEpoch < p.CoordinatorEpoch:\n",
		"	case false:\n"},
	{"each marker of a write is checked after those before it", "engine TestTransactionsFollowTheModel", "engine/txn_verify.go",
		"for j := i - 1; j >= 0; j-- {",
		"for j := -1; j >= 0; j-- {"},
	{"committed reads wait for the markers on all replicas in sync", "engine TestTraces", "internal/storage/logstate/producers.go",
		"	for _, c := range ps.Done {\n",
		"	for _, c := range ps.Done[:0] {\n"},
	{"aborted transactions are ordered by first offset", "engine TestTransactionsFollowTheModel", "engine/txn.go",
		"return cmp.Compare(a.FirstOffset, b.FirstOffset)",
		"return cmp.Compare(a.FirstOffset, a.FirstOffset+0*b.FirstOffset)"},
	{"a small read gets only its aborted transactions", "engine TestASmallReadGetsItsAbortedTransactions", "engine/txn.go",
		"				to = min(to, end)\n",
		"				_ = end\n"},
	{"a closed log knows which transactions have ended", "engine TestClosedLogKnowsTheEndOfTransactions", "engine/close.go",
		"		l.unstable.Store(o.producers.Unstable(math.MaxInt64))\n",
		""},
	{"a failed sync is final", simulator, "engine/dir.go",
		"	if !d.failure.CompareAndSwap(nil, f) {\n",
		"	if d.failure.Load() != nil {\n"},
	{"a lost tail is reported by the next start, too", simulator, "engine/dir_open.go",
		"d.tailLost = h.lost && d.how != stopFresh || d.how",
		"d.tailLost = d.how"},
	{"a log that could not be cut is read again before it leads", "replica TestLeaderWhoseCutHasFailed", "replica/cut.go",
		"		p.opened.Store(false) // the end of the log",
		"		// the end of the log"},
	{"a broker that starts ignores old images", simulator, "replica/replica.go",
		"registered: o.Incarnation.IsZero()",
		"registered: true"},
	{"an acknowledgement during a read wakes the sender", simulator, "replica/sender.go",
		"sub.blocked && sub.inFlight < inFlight {",
		"sub.blocked && inFlight < 0 {"},
	{"compaction: a removal ends the subscriptions below it", "replica TestRemovalDuringASubscription", "replica/sender.go",
		"err == nil && c.reported && p.Log().RemovedSince(",
		"err != nil && c.reported && p.Log().RemovedSince("},
	{"compaction: a leader keeps tombstones for a live follower", "replica TestSlowNewReplicaDoesNotBeginAnew", "replica/compacted.go",
		"case !f.copying || b == nil || b.Fenced:",
		"case f.id > 0 || b == nil:"},
	{"compaction: a copy needs the marker of its open transaction", "replica TestIncompleteCopyThatMissedACommitMarker", "replica/compacted.go",
		"c.outdated = !has",
		"c.outdated = !has && has"},
	{"compaction: a coordinator replays a log that has begun anew", "internal/cluster/coord TestALogThatBeginsAnewUndoesTheCopy", "internal/cluster/coord/load.go",
		"log.ResetSince(l.version) || ",
		""},
	{"a replica in sync is never throttled", "replica TestThrottledReplicas", "replica/throttle.go",
		" || sub.p.inMaximalISR(sub.sender.o.Follower) {",
		" {"},
	{"a follower remembers a high watermark that came before its records", simulator, "replica/follower.go",
		"f.leaderHighWatermark, f.leaderLogStart = max(f.leaderHighWatermark, highWatermark), max",
		"f.leaderHighWatermark, f.leaderLogStart = highWatermark, max"},
	{"a decided transaction is complete before its next one ends", "txn TestTraces", "txn/end.go",
		"	if t.state.prepared() {\n		return refused(",
		"	if false {\n		return refused("},
	{"a repeated EndTxn does not end the next transaction", "txn TestTraces", "txn/end.go",
		"	case r.ProducerEpoch != t.producerEpoch:\n",
		"	case false:\n"},
	{"a repeated EndTxn gets its answer again", "txn TestTraces", "txn/end.go",
		"	case (raised || replaced) && t.endedWithEpoch():\n",
		"	case (raised || replaced) && false:\n"},
	{"a repeated EndTxn has the outcome of the first", "txn TestTraces", "txn/end.go",
		"		if t.state != complete(r.Commit) { // else",
		"		if false { // else"},
	{"only the current epoch ends a transaction of the older protocol", "txn TestTraces", "txn/end.go",
		"	case t.producerEpoch != r.ProducerEpoch:\n",
		"	case false:\n"},
	{"the answer after the last epoch has the new producer id", "txn TestTraces", "txn/end.go",
		"	case t.nextID != -1:\n",
		"	case false:\n"},
	{"a time-out fences a producer of the older protocol", "txn TestTraces", "txn/end.go",
		"	t.producerEpoch, t.lastEpoch = min(t.producerEpoch, lastClientEpoch)+1, -1\n",
		""},
	{"a producer with an old epoch does not get a new one", "txn TestTraces", "txn/init.go",
		"		return wire.None\n	}\n	return fencedCode(r.Version >= 4)\n",
		"		return wire.None\n	}\n	return s.raiseEpoch(t)\n"},
	{"the next producer id is in the record", "txn TestTraces", "txn/records.go",
		"NextProducerID: v.nextID,",
		"NextProducerID: -1,"},
	{"a disk that fails for a moment gets its marker later", "txn TestTraces", "txn/markers.go",
		"	case wire.None,\n",
		"	case wire.None, wire.KafkaStorageError,\n"},
	{"a coordinator ends with its leader epoch", "internal/cluster/coord TestMarkersAfterAChangeOfTheCoordinator", "internal/cluster/coord/shard.go",
		"!leads || epoch != s.epoch {",
		"!leads || epoch < 0 {"},
	{"a copy with removed records is replaced and not continued", "internal/cluster/coord TestAnUncleanElectionUndoesTheCopy", "internal/cluster/coord/load.go",
		"election has removed replayed records.\n			l.restart()\n",
		"election has removed replayed records.\n			l.next, l.last = l.s.partition.Log().LogStart(), -1\n"},
	{"an aborted transaction counts for readers that begin inside it", "engine TestTransactionsFollowTheModel", "engine/txn.go",
		"return all[i].LastOffset >= from",
		"return all[i].FirstOffset >= from"},
	{"producers write no markers", "wire/record TestVerdicts", "wire/record/check.go",
		"	if b.Control() {\n		return refuse(",
		"	if false {\n		return refuse("},
	{"a fenced producer does not take the commit of another one for its own", "txn TestTraces", "txn/end.go",
		" && t.version >= epochPerTransaction",
		""},
	{"a marker waits until the decision is durable", "internal/cluster/coord TestMarkersWaitForTheDecision", "internal/cluster/coord/transactions.go",
		"		r.afterDurable(func(code wire.Code) {\n			if code == wire.None {\n				s.options.Write(ms, epoch, s.markersWritten)\n			}\n		})\n",
		"		s.options.Write(ms, epoch, s.markersWritten)\n"},
	{"requests of transactions wait until all nodes know them", "broker TestTransactionsWaitForTheLevelOfTheCluster", "broker/dispatch.go",
		" || a.level > 0 && n.image().Level() < a.level {\n",
		" {\n"},
	{"a new coordinator writes the markers of decided transactions", "txn TestTraces", "txn/replay.go",
		"		s.writeMarkers(now, t)\n",
		"		_ = t\n"},
	{"the result of a marker counts once", "txn TestTraces", "txn/markers.go",
		" || m.results[i] {",
		" {"},
	{"a transaction is complete when every partition has its marker", "txn TestTraces", "txn/markers.go",
		"w.missing--; w.missing == 0",
		"w.missing--; true"},
	{"the last epoch takes a new producer id with it", "txn TestTraces", "txn/end.go",
		"		if t.producerEpoch >= lastClientEpoch {\n",
		"		if false {\n"},
	{"the producer id before a rotation is in the record", "txn TestTraces", "txn/records.go",
		"PreviousProducerID: v.previousID,",
		"PreviousProducerID: -1,"},
	{"an offset of a transaction does not replace a later one", "group TestTraces", "group/transactions.go",
		"old.position < c.position",
		"old != c"},
	{"the next coordinator continues a rebalance", "group TestTraces", "group/replay.go",
		"marker != nil || len(g.members)",
		"len(g.members)"},
	{"a task is revoked only after the client has reported it", "group TestStreams", "group/streams.go",
		"len(lost) > 0 && m.unreported &&",
		"false &&"},
	{"a process has one copy of a task", "group TestStreams", "group/streams.go",
		" || h.member.data.process == m.data.process",
		""},
	{"a commit with an old epoch needs the active task", "group TestStreams", "group/streams.go",
		"ok && m.holdsSince(epoch, slot{set: subtopology, partition: partition})",
		"ok && subtopology != \"\""},
	{"stable offsets wait for open transactions", "group TestTraces", "group/offsets.go",
		"	if len(open) > 0 {\n",
		"	if false {\n"},
	{"an offset does not expire while a transaction has its partition", "group TestTraces", "group/offsets.go",
		"g.unstable[topic][p] == nil && s.expired(now, retention, c)",
		"s.expired(now, retention, c)"},
	{"a tombstone removes the offsets of open transactions", "group TestModel", "group/replay.go",
		"			g.tidy(k.topic)\n			g.removeUnstable(k.topic, k.partition)\n",
		"			g.tidy(k.topic)\n"},
	{"a transactional commit waits for earlier records of its producer", "internal/cluster/coord TestAProducerWaitsForItsRecords", "internal/cluster/coord/offsets.go",
		"decided || appending",
		"false && (decided || appending)"},
	{"the partition is asked before offsets of a transaction are decided", "internal/cluster/coord TestFencedTransactions", "internal/cluster/coord/offsets.go",
		"p.Epoch, o); err != nil {",
		"p.Epoch, o); err != nil && false {"},
	{"offsets are valid before their marker is answered", "internal/cluster/coord TestOffsetsOfATransaction", "internal/cluster/coord/offsets.go",
		"			s.EndTransaction(ms[i].ProducerID, ms[i].Commit)\n",
		""},
	{"a new coordinator replays markers", "internal/cluster/coord TestTransactionsAsReplayed", "internal/cluster/coord/load.go",
		"l.state.endTransaction(m.ProducerID, m.Commit)",
		"_ = m"},
	{"a commit needs a transaction", "txn TestTraces", "txn/end.go",
		"	case r.Commit && t.state != Ongoing:\n",
		"	case false:\n"},
	{"an abort without a transaction raises the epoch", "txn TestTraces", "txn/end.go",
		"	case r.Commit && t.state != Ongoing:\n",
		"	case t.state != Ongoing:\n"},
	{"a repeated EndTxn of the older protocol gets its answer again", "txn TestTraces", "txn/end.go",
		"	case t.state != complete(r.Commit):\n",
		"	case true:\n"},
	{"a marker keeps its producer for another day", "engine TestAMarkerKeepsItsProducer", "internal/storage/logstate/producers.go",
		"	p.LastTimestamp = b.MaxTimestamp()\n	if p.TxnFirst < 0 {\n",
		"	if p.TxnFirst < 0 {\n"},
	{"a producer with an open transaction is not forgotten", "engine TestTraces", "internal/storage/logstate/producer_limits.go",
		"p.TxnFirst < 0 && silent >= after",
		"silent >= after"},
	{"a producer that has written within minutes is not evicted", "engine TestALiveProducerIsNotEvicted", "internal/storage/logstate/producer_limits.go",
		"ps.now-cmp.Or(p.appendedAt, ps.loadedAt) >= RecentProducer",
		"true"},
	{"a missing transaction index does not count as empty", "engine TestAnyCachesMayBeLost", "engine/txn_check.go",
		"unchecked: unread || sum.to < next,",
		"unchecked: unread,"},
	{"a transaction index that was cut does not count as complete", "engine TestAnyCachesMayBeLost", "engine/txn_check.go",
		"(t.mismatch || t.sum.to < t.checkTo)",
		"t.sum.to < t.checkTo"},
	{"an open transaction stays open for readers while its log is cut", "engine TestOpenTransactionStaysUnstableDuringTruncation", "engine/truncate.go",
		"	o.producers.Uncount() // readers still",
		"	o.producers.Clear() // readers still"},
	{"a commit marker stays while records of its transaction are there", "engine TestAbortedTransactionWithoutMarker", "engine/clean_txns.go",
		"		return !met\n",
		"		return met || true\n"},
	{"an abort marker stays while records of its transaction are there", "engine TestAbortedTransactionWithoutMarker", "engine/clean_txns.go",
		"	if a == nil || !a.met {\n",
		"	if a == nil || a.LastOffset >= 0 {\n"},
	{"a log whose last records were compacted is loaded to its end", "internal/cluster/coord TestLoadOfALogWithoutItsLastRecords", "internal/cluster/coord/load.go",
		"		case l.next < r.Bound:\n",
		"		case false:\n"},
	{"requests that waited in an earlier leader epoch are refused", "internal/cluster/coord TestRequestsDoNotOutliveTheirLeaderEpoch", "internal/cluster/coord/load.go",
		"	if !leads || again {\n",
		"	if !leads {\n"},
	{"a coordinator forgets a failure when it loses its role", "internal/cluster/coord TestAFailureEndsWithTheLeadership", "internal/cluster/coord/shard.go",
		"	s.inbox.refuse = wire.None\n	queued := s.takeLocked()\n",
		"	queued := s.takeLocked()\n"},
	{"a batch waits for the end of the last transaction", "internal/cluster/txnlink TestABatchIsVerifiedAgainAfterTheLastTransaction", "internal/cluster/txnlink/verify.go",
		"time.Since(q.began) < l.o.RetryFor {",
		"false {"},
	{"the partitions of a deleted topic need no marker", "broker TestDeletedTopicsNeedNoMarker", "internal/cluster/txnlink/markers.go",
		"			case !exists:",
		"			case !exists && leader != meta.NoLeader:"},
	{"each producer id is granted once", "broker TestInitProducerIDIsUnique", "meta/controller.go",
		"Next: first + ProducerIDBlock}",
		"Next: first + 1}"},
	{"only super users connect as nodes", "internal/node/login TestOnlySuperUsersConnectAsNodes", "internal/node/login/tls.go",
		"t.nodes != nil && !slices.Contains(t.nodes, principal)",
		"principal == \"\""},
	{"only super users log in as nodes", "broker TestOnlySuperUsersLogInAsNodes", "internal/node/login/exchange.go",
		"l.listener.allowed != nil && !slices.Contains(l.listener.allowed, principal)",
		"principal == \"\""},
	{"a node logs in before its requests are handled", "broker TestOnlySuperUsersLogInAsNodes", "internal/node/login/nodes.go",
		"if !ls.unprotectedNodes() {",
		"if false {"},
	{"a node sends its password over TLS only", "internal/peer TestAnOlderNodeGetsNoPasswordInClearText", "internal/peer/dial.go",
		"older := Dialer{}",
		"older := Dialer{Login: d.Login}"},
	{"a new certificate has the subject of the old one", "broker TestNewCertificatesNeedNoRestart", "internal/node/login/renewal.go",
		"a != b && !s.settings.Bool(",
		"false && s.settings.Bool("},
	{"a certificate counts after two equal looks", "broker TestNewCertificatesNeedNoRestart", "internal/node/login/renewal.go",
		"	case sum != l.seen:\n",
		"	case false:\n"},
	{"the secret of a join token goes only to nodes that admit new ones", "internal/security/join TestOtherServersDoNotGetTheSecret", "internal/security/join/ask.go",
		"if conn.(*tls.Conn).ConnectionState().NegotiatedProtocol != Protocol {",
		"if false {"},
	{"a join token ends", "internal/security/join TestRefusedTokens", "internal/security/join/issuer.go",
		"case !now.Before(one.Until):",
		"case false:"},
}

// Each guard names a test that exists. Otherwise `go test -run` would run no test.
func TestKillersExist(t *testing.T) {
	for _, g := range guards {
		how := strings.Fields(g.killer)
		files, err := filepath.Glob(filepath.Join("../../..", how[0], "*_test.go"))
		if err != nil {
			t.Fatal(err)
		}
		if !slices.ContainsFunc(files, func(path string) bool {
			src, err := os.ReadFile(path)
			return err == nil && strings.Contains(string(src), "\nfunc "+how[1]+"(t *testing.T) {")
		}) {
			t.Errorf("%q: package %s has no test %s", g.name, how[0], how[1])
		}
	}
}

// Each guard is in the file that the table names, and its test fails without it.
func TestGuards(t *testing.T) {
	root, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	names, err := regexp.Compile(*named)
	if err != nil {
		t.Fatal(err)
	}
	if *kind != "" && *kind != "deterministic" && *kind != "timed" {
		t.Fatalf("-killers is %q, want deterministic or timed", *kind)
	}
	left := *mutate
	for _, i := range rand.New(rand.NewPCG(effort.Seed(t), 0)).Perm(len(guards)) {
		g := guards[i]
		if !names.MatchString(g.name) || *kind != "" && deterministic.MatchString(g.killer) != (*kind == "deterministic") {
			continue
		}
		path := filepath.Join(root, g.file)
		src, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if n := strings.Count(string(src), g.with); n != 1 {
			t.Errorf("%q: %s has the guard %d times, want once: %s", g.name, g.file, n, g.with)
			continue
		}
		if left > 0 {
			left--
			t.Run(g.name, func(t *testing.T) {
				t.Parallel() // most of a build uses one core
				began := time.Now()
				t.Logf("%s: %s, after %s", g.file, kill(t, root, path, strings.Replace(string(src), g.with, g.without, 1), g.killer), time.Since(began).Round(time.Second))
			})
		}
	}
}

// failure matches the line with the reason of a failed test.
var failure = regexp.MustCompile(`(?m)^ +\w+_test\.go:\d+: .*|^panic: .*|seed \d+, event \d+: .*`)

// kill runs the killer with one changed file, and returns the reason of its failure.
func kill(t *testing.T, root, path, mutant, killer string) string {
	t.Helper()
	dir := t.TempDir()
	changed, overlay := filepath.Join(dir, "mutant.go"), filepath.Join(dir, "overlay.json")
	replace, err := json.Marshal(map[string]map[string]string{"Replace": {path: changed}})
	if err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string][]byte{changed: []byte(mutant), overlay: replace} {
		if err := os.WriteFile(name, content, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	how := strings.Fields(killer)
	// The build takes most of the time, so it leaves out vet and debug information, and collects
	// less garbage. The killer runs at the quick level with the fixed seed.
	c := exec.Command("go", append([]string{"test", "-overlay", overlay, "-vet=off", "-gcflags=-dwarf=false", "-exec", "env -u GOGC",
		"./" + how[0], "-count=1", "-failfast", "-run", "^" + how[1] + "$"}, how[2:]...)...)
	c.Env = append(os.Environ(), "GOGC=400", "MILLRACE_TEST_FULL=", "MILLRACE_TEST_SEED=")
	c.Dir = root
	out, err := c.CombinedOutput()
	if err == nil || !strings.Contains(string(out), "--- FAIL: "+how[1]) {
		t.Fatalf("%s passes without the guard: %v\n%s", killer, err, out)
	}
	said := failure.Find(out)
	return how[1] + ": " + strings.TrimSpace(string(said[:min(len(said), 200)]))
}
