package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/internal/security/identity"
	"github.com/millrace/millrace/internal/tools/migrate"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/quorum"
	"github.com/millrace/millrace/wire/record"
)

// Alone as the Node of RestoreOptions restores a single node with all partitions.
const Alone = -1

// RestoreOptions say which data directory to create from a backup.
type RestoreOptions struct {
	Backup string // a directory, unless Bucket is set
	Bucket *Bucket
	// Segments has the segments to which the backup refers. nil: they are in Bucket.
	Segments *Bucket
	DataDir  string // a new or empty directory
	Node     int32  // id of a node of the saved cluster, or Alone
	// At chooses the newest state at or before this time. nil: the last backup.
	At *time.Time
	// FromSegments restores a single node from the segments in Bucket, without a backup.
	FromSegments bool
	// Topic leaves out the records of the other topics, unless it is "". It is for a single node.
	Topic string
	// SkipDamaged leaves out the records up to the last damaged file of each partition, instead of
	// failing. All nodes need the same value.
	SkipDamaged bool
	// Combined leaves separate controllers out, and lets brokers vote. All nodes need the same value.
	Combined bool
	// Authority is the key of the certificate authority, as PEM text. nil: that of the backup, if any.
	Authority []byte
	KeepAll   bool         // turns retention off; all nodes of a cluster need the same value
	Log       *slog.Logger // warnings about the files
	Progress  Progress
}

// Restored describes a restored data directory. Its JSON fields are the output of the command.
type Restored struct {
	Schema      string    `json:"schema"`
	DataDir     string    `json:"data_dir"`
	NodeID      int32     `json:"node_id"`
	ClusterID   string    `json:"cluster_id"` // the new id
	Nodes       []int32   `json:"nodes"`
	Voters      []int32   `json:"voters"`
	Controllers []int32   `json:"controllers"` // the nodes with only the controller role
	Partitions  int       `json:"partitions"`
	Bytes       int64     `json:"bytes"`
	Backup      *Summary  `json:"backup"`
	Settings    Kept      `json:"settings"`
	Lowered     []Lowered `json:"lowered_offsets"`
	// Found has the offsets of the partitions, after a restore with FromSegments.
	Found []string `json:"found,omitempty"`
	// Links names the cluster links that were left out. Their topics accept producers.
	Links []string `json:"removed_links,omitempty"`
	// Topic describes RestoreOptions.Topic as the saved cluster had it.
	Topic *SavedTopic `json:"topic,omitempty"`
}

// restorer is the state of one call of Restore.
type restorer struct {
	dir         *folder
	references  *references
	shape       *shape
	node        int32
	image       *meta.Image // image of the restored cluster
	defaults    *config.Config
	decisions   *decisions
	ends        map[partitionID]int64
	corrections map[partitionID][]correction
	buf         []byte
	done        func(bytes int64)
}

// Restore creates the data directory of one node. It checks each file that it reads. After an error
// the directory is empty.
func Restore(ctx context.Context, o RestoreOptions) (*Restored, error) {
	r, err := restore(ctx, o)
	if e, ok := errors.AsType[*migrate.Error](err); ok && e.Hint == repairHint {
		e.Hint = skipHint
	}
	return r, err
}

func restore(ctx context.Context, o RestoreOptions) (*Restored, error) {
	f, m, err := o.open(ctx)
	if err != nil {
		return nil, err
	}
	defer f.close()
	r := &restorer{dir: f, shape: newShape(m, o.Node == Alone), node: o.Node, decisions: newDecisions()}
	if o.Combined && slices.Contains(r.shape.controllers, o.Node) {
		return nil, problem("unknown_node", "restore only the brokers, or leave out --combined",
			"node %d was a controller, and --combined restores only the brokers %s", o.Node, text.Ranges(r.shape.brokers()))
	} else if o.Combined {
		r.shape.combine()
	}
	if o.Node == Alone {
		r.node = r.shape.nodes[0]
	} else if !slices.Contains(r.shape.nodes, o.Node) {
		return nil, problem("unknown_node", "name one of these nodes, or leave out --node to restore a single node with all partitions",
			"the backup has no node %d; its nodes are %s", o.Node, text.Ranges(r.shape.nodes))
	}
	var topic *SavedTopic
	if o.Topic != "" {
		if topic, err = m.selectTopic(o.Topic); err != nil {
			return nil, err
		}
	}
	var skipped string
	if o.SkipDamaged {
		if skipped, err = f.skipDamaged(ctx, m); err != nil {
			return nil, err
		}
	}
	if r.references, err = f.checkSegments(ctx, m, o.Segments, o.Bucket); err != nil {
		return nil, err
	}
	defer r.references.close()
	r.shape.keepAll, r.shape.losses = o.KeepAll || m.salvaged, skipped+r.references.changes
	if r.image, err = r.shape.image(); err != nil {
		return nil, err
	}
	if r.defaults, err = config.Load("", nil); err != nil {
		return nil, err
	}
	var kept Kept
	if r.image, kept, err = r.shape.keepRecords(r.image, r.defaults); err != nil {
		return nil, err
	}
	authority := o.Authority
	if authority != nil {
		err = checkAuthority(authority, m.Certificate)
	} else if authority, err = f.readAuthority(m); errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err != nil {
		return nil, err
	}
	result := &Restored{Schema: "millrace.restore/v1", DataDir: filepath.Clean(o.DataDir), NodeID: r.node, ClusterID: r.image.ClusterID(),
		Nodes: r.shape.nodes, Voters: r.shape.voters, Controllers: r.shape.controllers, Backup: f.summarize(m, "millrace.backup/v1"), Settings: kept}
	result.Backup.Lacks = append(result.Backup.Lacks, effectsOf(result.Backup.Lacks)...)
	result.Links = linksOf(m.image)
	if topic != nil {
		result.Topic = topic
		result.Backup.Lacks = append(result.Backup.Lacks, "the records of the topics other than "+topic.Name)
	}
	if m.salvaged {
		result.Found = m.describeSalvaged()
	}
	// A lost object cannot be copied again, so it must not keep all other records from their
	// restore.
	r.references.describe(result.Backup)
	for _, damage := range r.references.damaged {
		result.Backup.Complete, result.Backup.Lacks = false, append(result.Backup.Lacks, "the records of a segment: "+damage)
	}
	if authority != nil && !result.Backup.Authority {
		result.Backup.Authority, result.Backup.Lacks = true, slices.DeleteFunc(result.Backup.Lacks, func(lack string) bool { return lack == lacksAuthority })
	}
	var own []*partition
	for _, p := range m.Partitions {
		if !slices.Contains(r.stateOf(p).Replicas, r.node) {
			continue
		}
		// The transactional ids start without state, because the restore ends their transactions.
		result.Partitions++
		if p.Topic != meta.TransactionsTopic {
			own, result.Bytes = append(own, p), result.Bytes+p.bytes()
		}
	}
	announce := func(sentence string) { o.Log.Warn("only root can use the data directory now", "reason", sentence) }
	t, err := openTarget(result.DataDir, strings.TrimPrefix(f.path, "file://"), announce)
	if err != nil {
		return nil, err
	}
	defer t.close()
	if err := checkSpace(t.path, result.Bytes); err != nil {
		return nil, err
	}
	if err := r.readDecisions(); err != nil {
		return nil, err
	}
	if result.Lowered, err = r.findCorrections(); err != nil {
		return nil, err
	}
	r.done = o.Progress(result.Bytes)
	f.expect(own)
	if err := r.fill(ctx, t.stage, own, o.Log); err != nil {
		return nil, err
	}
	if result.Backup.Secure {
		if err := writeSecureFiles(t.stage, authority); err != nil {
			return nil, err
		}
	}
	return result, t.finish()
}

func (o *RestoreOptions) open(ctx context.Context) (*folder, *manifest, error) {
	if o.FromSegments {
		return salvage(ctx, o.Bucket)
	}
	if o.At != nil {
		return openAt(ctx, o.Backup, o.Bucket, *o.At)
	}
	return openFolder(ctx, o.Backup, o.Bucket)
}

func (r *restorer) stateOf(p *partition) *meta.Partition {
	return r.image.TopicByID(p.TopicID).Partition(p.Number)
}

func checkSpace(dir string, size int64) error {
	free, err := vfs.OS.FreeBytes(dir)
	if err != nil || size <= free {
		return err
	}
	return problem("no_space", "free some space, or use a directory on a larger volume", "%s has %s of free space, but the records need %s",
		dir, text.Size(free), text.Size(size))
}

func (r *restorer) readDecisions() error {
	for _, p := range r.shape.backup.Partitions {
		if p.Topic == meta.TransactionsTopic {
			if err := r.dir.eachBatch(p, &r.buf, func(b record.Batch) error { return eachState(b, r.decisions.add) }); err != nil {
				return fmt.Errorf("%s: %w", p, err)
			}
		}
	}
	return nil
}

// fill writes the metadata log and the partitions to a new directory.
func (r *restorer) fill(ctx context.Context, path string, own []*partition, log *slog.Logger) (err error) {
	if err := migrate.Identify(path, r.image.ClusterID(), r.node, r.shape.directory(r.node), true); err != nil {
		return err
	}
	if len(r.shape.nodes) > 1 && slices.Equal(r.shape.voters, []int32{r.node}) {
		// The only voter must not run alone: it would take the partitions of the other brokers offline.
		if err := os.WriteFile(filepath.Join(path, config.GrownFile), nil, 0o644); err != nil {
			return err
		}
	}
	var jobs sync.WaitGroup
	defer jobs.Wait()
	dir, err := engine.OpenDir(engine.DirOptions{FS: vfs.Staging, Path: path, Go: jobs.Go, Log: log, NodeID: r.node})
	if err != nil {
		return err
	}
	defer func() {
		closed := dir.Close(err == nil)
		if err == nil {
			err = closed
		}
	}()
	for _, p := range own {
		if err := r.restorePartition(ctx, dir, p); err != nil {
			return fmt.Errorf("%s: %w", p, err)
		}
	}
	return quorum.Seed(dir, r.node, r.image, r.shape.initialVoters())
}

// restorePartition writes the log of a partition. All replicas get the same bytes.
func (r *restorer) restorePartition(ctx context.Context, dir *engine.Dir, p *partition) error {
	if p.End == 0 {
		return nil // the first append creates the directory
	}
	t := r.image.TopicByID(p.TopicID) // a deleted topic may have another name there
	c := r.defaults.TopicsUnder(r.image.BrokerConfig(-1))(t.Config)
	// The log accepts gaps under every cleanup policy, because older records may have been compacted.
	settings := engine.Config{SegmentBytes: c.SegmentBytes, SegmentMs: c.SegmentMs, SegmentIndexBytes: c.SegmentIndexBytes, RetentionMs: -1, Compacted: true}
	if t.Copy != nil {
		settings.OwnFrom = t.Copy.OwnFrom
	}
	l := dir.Log(t.Name, p.TopicID, p.Number, settings)
	now := r.shape.backup.Moment.UnixMilli()
	leaderEpoch := max(p.list.EpochAt(p.TieredTo-1), 0)
	hasGaps := false
	add := func(b record.Batch) error {
		// A batch of message format 0 or 1 has no leader epoch.
		leaderEpoch = max(leaderEpoch, b.LeaderEpoch())
		b.Stamp(b.BaseOffset(), leaderEpoch)
		var err error
		switch end := l.LogEnd(); {
		case b.BaseOffset() < end && l.LogStart() == end: // the partition begins within this batch
			err = l.ResetTo(b.BaseOffset())
		case b.BaseOffset() > end && !hasGaps:
			err, hasGaps = l.ExpectHoles(), true
		}
		if err == nil && engine.NeedsSkip(l.LogEnd(), b) {
			err = engine.SkipTo(l, b.BaseOffset())
		}
		if err != nil {
			return err
		}
		return migrate.WhenReady(l, func() error { return l.AppendFollower(b, now) })
	}
	// These producers have the transactions that began in a remote segment, and end in the files.
	first, err := r.references.producers(p)
	if first != nil {
		err = engine.ResetWithProducers(l, first)
	} else if err == nil && p.filesFrom() > 0 {
		err = l.ResetTo(p.filesFrom())
	}
	if err != nil {
		return err
	}
	copiedTo := int64(0) // end of the batches that a cluster link has copied
	err = r.dir.eachBatch(p, &r.buf, func(b record.Batch) error {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		r.done(int64(len(b)))
		if t.Copy.Copied(b.LeaderEpoch()) {
			copiedTo = b.NextOffset()
			return add(b) // a coordinator of the source has decided its transaction
		}
		return add(r.decisions.settle(p, b))
	})
	if err != nil {
		return err
	}
	if l.LogEnd() != p.End {
		return problem("damaged", "make a backup in a new directory", "the records of %s end at offset %d, but the manifest has %d", p, l.LogEnd(), p.End)
	}
	var producers []engine.Producer
	if err := migrate.WhenReady(l, func() (err error) { producers, err = l.Producers(); return err }); err != nil {
		return err
	}
	for i := range producers {
		open := &producers[i]
		if open.TxnFirst < 0 {
			continue
		}
		// A producer of this cluster may have the same id as that of a copied transaction.
		commit := open.TxnFirst >= copiedTo && r.decisions.commits(open)
		if r.shape.backup.salvaged {
			commit = !p.aborted[transaction{open.ID, open.TxnFirst}]
		}
		_, b := record.AppendControl(nil, record.Marker{
			Commit: commit, ProducerID: open.ID, ProducerEpoch: open.Epoch, CoordinatorEpoch: max(open.CoordinatorEpoch, 0), Timestamp: now,
		})
		// The old cluster may have had other records at this offset, so the marker has a new epoch.
		b.Stamp(l.LogEnd(), r.stateOf(p).LeaderEpoch-1)
		if err := add(b); err != nil {
			return err
		}
	}
	var builder record.Builder
	addRecord := func(key, value []byte, headers ...record.Header) error {
		builder.Reset(record.BuildOptions{BaseOffset: l.LogEnd(), LeaderEpoch: r.stateOf(p).LeaderEpoch - 1})
		builder.Add(now, key, value, headers...)
		_, b, err := builder.Build(nil)
		if err != nil {
			return err
		}
		return add(b)
	}
	for _, c := range r.corrections[p.id()] {
		if err := addRecord(c.key, c.value); err != nil {
			return err
		}
	}
	skip, err := r.skipSchemaIDs(p)
	if err == nil && skip != nil {
		err = addRecord(skip.Key, skip.Value, skip.Headers...)
	}
	if err != nil {
		return err
	}
	if l.LogStart() < p.Start {
		if err := l.DeleteBefore(p.Start); err != nil {
			return err
		}
	}
	l.NoteHighWatermark(l.LogEnd())
	_, err = l.Flush()
	l.Idle(0, 0)
	return err
}

// writeSecureFiles writes the files from which millrace server --secure creates the certificate of
// the node.
func writeSecureFiles(dir string, authority []byte) error {
	err := certs.WriteSecret(filepath.Join(dir, identity.UsersFile), []byte(identity.RestoredUsers), 0o600)
	if err != nil || authority == nil {
		return err
	}
	return certs.WriteSecret(filepath.Join(dir, identity.AuthorityFile), authority, 0o600)
}
