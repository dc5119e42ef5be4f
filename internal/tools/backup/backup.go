// Package backup saves a running cluster in a directory or a bucket, and creates data directories
// from it.
//
//   - Save copies the metadata and the batches that the backup does not have yet.
//   - Verify reads the whole backup and compares it with its checksums.
//   - List describes the earlier states of the backup.
//   - Restore creates the data directory of one node.
//
// A backup is not a data directory like the copy of migrate.Mirror, which deletes and truncates in
// place. Save only adds bytes, and then replaces the manifest in one step. So the last backup stays
// valid until the next one is complete. folder.go describes the files. The replaced manifests may stay
// as earlier states (history.go).
//
// Save works in passes. Each pass takes a cut, which is the end offset of every partition, and
// copies up to it. The first pass copies nearly everything. The backup is the last cut, so its
// moment is close to the end of the call. A cut first waits until the high watermarks cover all
// records that the leaders had at its moment, and looks for lost records (loss.go). It then reads
// the end offsets in this order:
//
//  1. __transaction_state, as it was at one instant (order.go). The transactions that are decided
//     here count as committed, and all their records lie below the later ends. Restore aborts all
//     others (transactions.go).
//  2. __consumer_offsets, and then the other internal topics. So no group is ahead of the records.
//  3. All other topics, except _schemas.
//  4. _schemas. A producer registers a schema before it uses it, so each saved record has its schema.
//
// Compaction may remove a record below the cut in favour of one above it. The copy then has neither.
// That cannot have happened if no offset was missing in the last pass, so Save repeats the pass
// until that is the case.
//
// A backup in the bucket of its cluster does not copy the segments that are there (refer.go).
//
// The package prints nothing. Errors with a remedy are of the type *migrate.Error.
package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/tools/migrate"
	"github.com/millrace/millrace/meta"
)

// Options say which cluster to save, and where.
type Options struct {
	Source *kgo.Client
	// Connect opens another connection to a broker, with the same login as Source.
	Connect func(ctx context.Context, address string) (net.Conn, error)
	Timeout time.Duration // longest wait for a broker, and for a partition without a leader
	Dir     string        // a new or empty directory, or an earlier backup of the same cluster
	Bucket  *Bucket       // replaces Dir
	// Authority is the key of the cluster's certificate authority, as PEM text. nil: the key of an
	// earlier call stays.
	Authority []byte
	// AcceptLoss replaces the copies of records and metadata that the cluster has lost.
	AcceptLoss bool
	// KeepDeleted is the time for which deleted topics stay, from the first backup after their
	// deletion. nil: they stay as long as an earlier call has said, or else not at all.
	KeepDeleted *time.Duration
	// Keep is the time for which earlier states stay, and 0 removes them. nil: the value of an
	// earlier call stays.
	Keep *time.Duration
	// KeepInDoubt and KeepDeletedInDoubt mean that the user may have mistaken the unit of that
	// time. It is then ignored if it would remove something that is older than a day.
	KeepInDoubt, KeepDeletedInDoubt bool

	Note func(text string)
	// Copied is called with the size of each piece that was stored, on several goroutines.
	Copied func(bytes int64)
}

const (
	// maxPasses limits the passes that are made to get a cut without doubts.
	maxPasses = 8
	// minFailedPasses is the number of passes in a row in which partitions must fail, before the
	// backup goes on without them.
	minFailedPasses = 3
	// maxSlowPasses limits the passes that a slow bucket has ended after some progress. They do not
	// count as failed.
	maxSlowPasses = 100
	// checkpointEvery is the interval in which the progress is saved for the call after a crash.
	checkpointEvery = 10 * time.Second
)

// saver is the state of one call of Save.
type saver struct {
	options  Options
	dir      *folder
	history  *history
	source   *source
	segments *requests // requests to the whole bucket of the backup; nil for a directory
	mark     string    // the mark of the cluster, if that bucket has it
	previous *manifest // the last complete backup, which is empty in a new directory
	replicas map[partitionID]*replica
	passes   int       // passes that have begun
	moment   time.Time // beginning of the last cut
	// undecided has the transactional ids whose last transaction the last cut may divide.
	undecided []string
	// unordered means that the last cut may have a transaction, but lack one that was decided before.
	unordered  bool
	rolledBack bool      // the cluster has returned to metadata from before the last backup
	mayPause   bool      // the next cut may pause the ends of transactions
	savedAt    time.Time // time of the last checkpoint
	copied     atomic.Int64
	noted      sync.Map // notes that were given
	warnings   []string // for the summary
}

// Save creates a backup, or brings an earlier one up to date. After an error the earlier backup is
// unchanged, and the next call continues with the records that were copied.
func Save(ctx context.Context, o Options) (*Summary, error) {
	s := &saver{options: o, source: newSource(o), replicas: map[partitionID]*replica{}, savedAt: time.Now()}
	defer s.source.close()
	if err := s.source.refreshPatiently(ctx); err != nil {
		return nil, err
	}
	if o.Authority != nil {
		if err := checkAuthority(o.Authority, s.source.certificate); err != nil {
			return nil, err
		}
	}
	var err error
	if s.dir, err = createFolder(ctx, o, s.source.image.BucketFolder()); err != nil {
		return nil, err
	}
	defer s.dir.close()
	if o.Bucket != nil {
		s.segments = newRequests(ctx, o.Bucket)
		defer s.segments.cancel(nil)
	}
	if err := s.resume(); err != nil {
		return nil, err
	}
	s.renewOversized(ctx)
	if err = s.copyAll(ctx); err == nil {
		var m *manifest
		if m, err = s.commit(); err == nil {
			return s.summarize(ctx, m), nil
		}
	}
	_ = s.checkpoint()   // without it the next call copies more
	_ = s.history.tidy() // the first error is reported
	// A lower --keep frees no space yet, because it applies only with the next manifest.
	if len(s.history.states) > 0 && (errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)) {
		return nil, problem("no_space", "free some space, for example by deleting the oldest files in states/ but none in records/, "+
			"and call the command again, twice if need be; the earlier backup is unchanged", "%v", err)
	}
	return nil, err
}

// summarize describes the new backup.
func (s *saver) summarize(ctx context.Context, m *manifest) *Summary {
	summary := s.dir.summarize(m, "millrace.backup/v1")
	summary.Copied = s.copied.Load()
	if s.mark != "" && m.Mark != "" {
		summary.Bucket = s.options.Bucket.Store.String()
	}
	if lost := s.lostSegments(ctx, m); len(lost) > 0 {
		summary.Complete = false
		summary.Lacks = append(summary.Lacks, lost...)
	}
	summary.Damaged = append(summary.Damaged, s.history.damaged...)
	if s.segments != nil {
		archived := s.dir.anyArchivedFile()
		if archived.class == "" {
			archived = s.segments.archivedSegment() // this may read an object
		}
		summary.warnOf(archived)
	}
	s.checkDeleteDelay(ctx, m)
	summary.Refused = s.dir.refused
	summary.Warnings = append(summary.Warnings, s.warnings...)
	summary.History = describeHistory(m, s.history.states)
	if summary.History == nil {
		summary.Dropped = s.dropped(m)
	}
	return summary
}

func (s *saver) note(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if _, said := s.noted.LoadOrStore(text, true); !said {
		s.options.Note(text)
	}
}

// resume reads the state of the earlier calls.
func (s *saver) resume() (err error) {
	if s.previous, err = s.dir.read(manifestName); errors.Is(err, fs.ErrNotExist) {
		s.previous = &manifest{}
	} else if err != nil {
		return err
	} else if err := s.dir.explain(manifestName, s.previous.decodeMetadata()); err != nil {
		return err
	}
	last := s.previous
	if progress, err := s.dir.readProgress(); err == nil {
		last = progress
	}
	if s.history, err = openHistory(s.dir, s.previous, s.options.Keep, s.note); err != nil {
		return err
	}
	owner := s.previous
	if owner.ClusterID == "" { // the manifest may be lost, and the states of two clusters must not mix
		if owner, err = s.history.newestReadable(); err != nil {
			return err
		}
	}
	for _, m := range []*manifest{owner, last} {
		if id := s.source.image.ClusterID(); m.ClusterID != "" && m.ClusterID != id {
			return problem("other_cluster", "use a new directory; a restored cluster has a new id, too",
				"%s has a backup of the cluster %s, but the brokers belong to the cluster %s", s.dir.path, m.ClusterID, id)
		}
		if folder := s.source.image.BucketFolder(); m.Folder != "" && m.Folder != folder {
			return problem("other_cluster", "use a new directory; two restores of one backup are two clusters",
				"%s has a backup of the cluster %s, but the brokers belong to the cluster %s", s.dir.path, m.Folder, folder)
		}
	}
	if err := s.checkMetadata(); err != nil {
		return err
	}
	s.history.pinned = owner.Pinned
	if s.options.KeepInDoubt && s.history.removesOldStates(owner, time.Now()) {
		s.warnings = append(s.warnings, fmt.Sprintf("--keep of %s would remove states that are older than a day, so it stays at %s; %s",
			text.Duration(s.history.keep), text.Duration(owner.keep()), unitHint))
		s.history.keep = owner.keep()
	}
	if s.previous.ClusterID == "" && len(s.history.states) > 0 {
		s.note("%s is missing, so all records are copied again", s.dir.locate(manifestName))
	}
	maps.Copy(s.source.settings, s.previous.Settings)
	for _, p := range last.Partitions {
		r := &replica{partition: p.clone(), goal: noCut}
		for i := range p.Files {
			if err := s.dir.checkSize(p, &p.Files[i]); err != nil {
				s.note("%v; the partition is copied again", err)
				r.renew()
				break
			}
		}
		s.replicas[p.id()] = r
	}
	s.adopt()
	for _, p := range s.previous.Partitions {
		if r := s.replicas[p.id()]; r != nil {
			r.earlier, r.list = p, p.list
		}
	}
	// Only an unfinished call leaves much to remove, and a tidy has to read all states.
	if last == s.previous && len(s.history.states) > 0 {
		return nil
	}
	return s.history.tidy()
}

// adopt updates the list of partitions and their leaders from the newest image.
func (s *saver) adopt() {
	im := s.source.image
	for id := range s.replicas {
		if t := im.TopicByID(id.topic); t == nil || t.Partition(id.number) == nil {
			delete(s.replicas, id)
		}
	}
	im.EachTopic(func(t *meta.Topic) bool {
		for i := range t.Partitions {
			id, p := partitionID{t.ID, int32(i)}, &t.Partitions[i]
			r := s.replicas[id]
			if r == nil {
				r = &replica{partition: partition{Topic: t.Name, TopicID: t.ID, Number: id.number}, leaderEpoch: p.LeaderEpoch}
				if r.holdsTransactions() { // the cut has read the ends of this topic already
					r.failure = errNoEnd
				}
				if s.passes <= 1 {
					r.goal = noCut
				}
				s.replicas[id] = r
			}
			if r.leaderEpoch != p.LeaderEpoch {
				r.compared = false
				r.standsStill = false
				r.failure = cmp.Or(r.failure, errLeaderChanged)
			}
			r.leader, r.leaderEpoch = p.Leader, p.LeaderEpoch
		}
		return true
	})
}

// sorted returns the selected partitions by name and number.
func (s *saver) sorted(selects func(*replica) bool) []*replica {
	list := slices.DeleteFunc(slices.Collect(maps.Values(s.replicas)), func(r *replica) bool { return !selects(r) })
	slices.SortFunc(list, func(a, b *replica) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Number, b.Number))
	})
	return list
}

func all(*replica) bool { return true }

// copyAll makes passes until the last cut can be the backup.
func (s *saver) copyAll(ctx context.Context) error {
	failures, failingSince := 0, time.Time{}
	for tried := 0; ; {
		if err := s.pass(ctx); err != nil {
			return err
		}
		var failed []string
		for _, r := range s.sorted(func(r *replica) bool { return r.failure != nil && r.failure != errLost }) {
			failed = append(failed, fmt.Sprintf("%s: %v", r, r.failure))
		}
		failed = append(failed, s.source.unseen()...)
		slow := s.sorted(func(r *replica) bool { return r.failure == errSlowBucket && r.advanced })
		if len(failed) == 0 || (len(slow) > 0 && s.passes < maxSlowPasses) {
			failures = 0
		} else if failures++; failures == 1 {
			failingSince = time.Now()
		}
		if len(failed) > 0 && (failures < minFailedPasses || time.Since(failingSince) < s.options.Timeout) {
			if failures == minFailedPasses {
				s.note("%s; trying again", failed[0])
			}
			s.mayPause = false // this pass is unlikely to be the last one
			pause(ctx)
			continue
		}
		doubtful := s.sorted(func(r *replica) bool { return r.failure == nil && (r.sawGaps || r.Suspect || r.Settled == noCut) })
		if tried++; tried == maxPasses || (len(doubtful) == 0 && s.transactionsCertain()) {
			return nil
		}
		s.mayPause = true
	}
}

// pass takes a cut and copies all partitions up to it. A partition that cannot be copied now has its
// failure afterwards. An error ends the backup.
func (s *saver) pass(ctx context.Context) error {
	s.passes++
	if err := s.source.refreshPatiently(ctx); err != nil {
		return err
	}
	before := s.source.image
	if err := s.cut(ctx); err != nil {
		return err
	}
	if err := s.refer(ctx, before); err != nil {
		return err
	}
	for {
		pending := s.sorted((*replica).pending)
		if len(pending) == 0 {
			break
		}
		if time.Since(s.savedAt) >= checkpointEvery {
			if err := s.checkpoint(); err != nil {
				return err
			}
		}
		until := s.savedAt.Add(checkpointEvery)
		if err := eachLeader(ctx, pending, func(ctx context.Context, list []*replica) error { return s.follow(ctx, list, until) }); err != nil {
			return err
		}
	}
	for _, r := range s.sorted((*replica).working) {
		if r.Suspect {
			s.clearSuspicion(ctx, r)
		}
		r.currentAt = s.moment
	}
	return ctx.Err()
}

// state returns the partitions as they are now.
func (s *saver) state() *manifest {
	m := &manifest{ClusterID: s.source.image.ClusterID()}
	if folder := s.source.image.BucketFolder(); folder != m.ClusterID {
		m.Folder = folder
	}
	for _, r := range s.sorted(all) {
		p := r.partition
		m.Partitions = append(m.Partitions, &p)
	}
	return m
}

// checkpoint saves the progress for the next call.
func (s *saver) checkpoint() error {
	err := s.dir.flush(partitionsOf(s.sorted(all)))
	if err == nil {
		err = s.dir.writeProgress(s.state(), s.history.keep > 0 || len(s.history.states) > 0)
	}
	s.savedAt = time.Now()
	return err
}

// commit makes the last cut the backup.
func (s *saver) commit() (*manifest, error) {
	if err := s.checkMetadata(); err != nil {
		return nil, err
	}
	if err := s.dir.flush(partitionsOf(s.sorted(all))); err != nil {
		return nil, err
	}
	m := s.state()
	m.Moment = s.moment.UTC().Truncate(time.Millisecond)
	m.Metadata = s.source.snapshot
	m.Redacted = s.source.redacted
	m.Certificate = s.source.certificate
	m.Undecided = s.undecided
	m.image = s.source.image
	m.MetadataIndex = s.source.index
	m.Settings, m.Deleted = s.source.settings, s.keepDeleted(m.Moment)
	nodes, _ := nodesOf(m.image)
	maps.DeleteFunc(m.Settings, func(id int32, _ map[string]string) bool { return !slices.Contains(nodes, id) })
	// Without all decisions, a restore must not abort a transaction that has its marker.
	decisionsKnown := s.decisionsKnown()
	for _, p := range m.Partitions {
		r := s.replicas[p.id()]
		if r.failure != nil {
			if r.earlier != nil && r.earlier.End > p.End {
				*p = *r.earlier
			}
			s.dropDamaged(p)
		}
		if r.failure != nil || !decisionsKnown || p.Settled == noCut {
			p.Settled = p.End
		}
		if gap := s.gapOf(r, p); gap != "" {
			m.Gaps = append(m.Gaps, gap)
		}
	}
	s.keepLists(m)
	m.Pinned = s.pinned(m)
	m.Gaps = append(m.Gaps, s.source.unseen()...)
	if s.unordered && decisionsKnown {
		m.Gaps = append(m.Gaps, "possibly a transaction that was decided before another one in the backup: producers committed during each attempt; "+
			"upgrade all nodes, run the command closer to them, or pause the producers")
	}
	if s.options.Authority != nil {
		if err := s.dir.replace(authorityName, s.options.Authority); err != nil {
			return nil, err
		}
	}
	if err := s.history.replaceManifest(m); err != nil {
		return nil, err
	}
	if err := s.history.tidy(); err != nil {
		s.note("files of the earlier backup could not be removed: %v", err)
	}
	return m, m.reviveDeleted()
}

// dropDamaged makes a copy that this call cannot renew fit for a restore.
func (s *saver) dropDamaged(p *partition) {
	for _, err := range s.dir.dropDamaged(p) {
		s.note("%v; the backup keeps the other files of the partition", err)
	}
}

// gapOf describes the records of a partition that its copy p lacks. It returns "" if there are
// none.
func (s *saver) gapOf(r *replica, p *partition) string {
	switch {
	case r.failure != nil && p.Lost != "":
		return fmt.Sprintf("the present records of %s: %s, so the backup keeps its copy up to offset %d; --accept-loss replaces it", p, p.Lost, p.End-1)
	case r.failure != nil:
		return fmt.Sprintf("the records of %s from offset %d on: %v", p, p.End, r.failure)
	case r.takesProducers() && p.End < r.written:
		state := s.source.image.TopicByID(p.TopicID).Partition(p.Number)
		return fmt.Sprintf("the records of %s from offset %d to %d: the leader has them, but the high watermark stands still, with %d of %d replicas in sync",
			p, p.End, r.written-1, len(state.ISR), len(state.Replicas))
	case r.Suspect:
		return fmt.Sprintf("possibly tombstones or transaction markers of %s: its copy took longer than its delete.retention.ms; raise that setting", p)
	case r.sawGaps && s.compacts(r):
		return fmt.Sprintf("possibly the last value of some keys of %s: it was compacted during each pass; set its min.compaction.lag.ms to 60000", p)
	}
	return ""
}

// hasCode reports whether problem has made an error, with that code.
func hasCode(err error, code string) bool {
	e, ok := errors.AsType[*migrate.Error](err)
	return ok && e.Code == code
}

// isProblem reports whether problem has made an error.
func isProblem(err error) bool { return errors.As(err, new(*migrate.Error)) }

// problem returns an error with a remedy.
func problem(code, hint, format string, args ...any) error {
	return &migrate.Error{Code: code, Message: fmt.Sprintf(format, args...), Hint: hint}
}
