package migrate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/storage/inspect"
	"github.com/millrace/millrace/internal/storage/kraft"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire"
)

// kafkaImport plans an import.
type kafkaImport struct {
	Plan
	dirs []*kraft.Dir
	// unstarted means that no Kafka has started on the directories. It would create the partition
	// directories of empty partitions.
	unstarted bool
}

// PlanImport plans the copy of a stopped node of Apache Kafka to a new data directory of Millrace.
// It reads all batches, so that each imported record is readable.
func PlanImport(ctx context.Context, o Options) (*Plan, error) {
	i := kafkaImport{Plan: newPlan("millrace.log.import/v1", o)}
	i.complete = i.make
	if err := i.plan(ctx); err != nil {
		i.Close()
		return nil, err
	}
	return &i.Plan, nil
}

func (i *kafkaImport) plan(ctx context.Context) (err error) {
	if i.To, err = checkTarget("log import", i.options.To); err != nil {
		return err
	}
	metadata, err := i.open()
	if err != nil {
		return err
	}
	cfg, err := config.Load("", nil)
	if err != nil {
		return err
	}
	refused := func(kind meta.ResourceType, name, value string) string {
		set := map[string]string{name: value}
		var err error
		switch kind {
		case meta.TopicResource:
			_, err = cfg.TopicConfig(set)
		case meta.GroupResource:
			err = checkGroupSetting(cfg, name, value)
		default:
			if config.IsListenerSetting(name) {
				return "the listeners of the copy come from its configuration file"
			}
			err = cfg.CheckDynamic(set, true)
		}
		if err == nil {
			return ""
		}
		return err.Error()
	}
	if i.clusterMetadata, i.Notes, err = metadataOf(metadata.Image, i.NodeID, i.options.Topics, refused); err != nil {
		return err
	}
	var missing []string
	for _, t := range i.clusterMetadata.topics {
		if metadata.Image.TopicByID(t.ID).Tiered() {
			return &Error{"remote_storage", fmt.Sprintf("topic %s has records in Kafka's remote storage, which are not in this directory", t.Name),
				"copy them from the running Kafka with millrace log mirror, or select other topics with --topic"}
		}
		partitionDirs, absent, err := i.find(t)
		if err != nil {
			return err
		}
		missing = append(missing, absent...)
		if err := i.add(t.Name, t.ID, partitionDirs); err != nil {
			return err
		}
	}
	if n := len(missing); n > 0 {
		if n > 5 {
			missing = append(missing[:5:5], fmt.Sprintf("and %d more", n-5))
		}
		return &Error{"not_here", text.Counted(n, "partition") + " cannot be copied: " + strings.Join(missing, ", "),
			"use all of the node's log.dirs; for a cluster of several nodes use millrace log mirror while it runs"}
	}
	for _, name := range slices.Sorted(maps.Keys(metadata.Skipped)) {
		if n := metadata.Skipped[name]; n > 0 {
			i.Notes = append(i.Notes, text.Counted(n, name)+" cannot be imported")
		}
	}
	return i.check(ctx)
}

// open opens the directories and reads the metadata from one of them. All directories must belong
// to one node.
func (i *kafkaImport) open() (metadata *kraft.Metadata, err error) {
	if err := checkApart(i.To, i.From); err != nil {
		return nil, err
	}
	for _, path := range i.From {
		d, err := kraft.Open(path)
		if err != nil {
			return nil, &Error{"kafka_dir", err.Error(), ""}
		}
		i.dirs, i.locks = append(i.dirs, d), append(i.locks, d)
		i.unclean = i.unclean || !d.Clean
		if first := i.dirs[0]; d.ClusterID != first.ClusterID || d.NodeID != first.NodeID {
			return nil, &Error{"kafka_dir", fmt.Sprintf("%s belongs to node %d of cluster %s, but %s to node %d of cluster %s",
				first.Path, first.NodeID, first.ClusterID, d.Path, d.NodeID, d.ClusterID),
				"use the log.dirs of a single node"}
		}
		m, err := kraft.Read(path)
		if errors.Is(err, kraft.ErrNone) {
			continue
		}
		if err != nil {
			return nil, err
		}
		metadata = m
	}
	i.ClusterID, i.NodeID = i.dirs[0].ClusterID, i.dirs[0].NodeID
	if metadata == nil {
		if metadata, err = i.bootstrap(); err != nil {
			return nil, err
		}
	}
	if metadata == nil && i.dirs[0].ZooKeeper {
		return nil, &Error{"zookeeper", strings.Join(i.From, ", ") + ": there is no " + kraft.DirName +
			", so this Kafka has its metadata in ZooKeeper, or in another of its log.dirs",
			"use all of the node's log.dirs; for a cluster with ZooKeeper use millrace log mirror while it runs, or migrate it to KRaft with Kafka 3.9 first"}
	}
	if metadata == nil {
		return nil, &Error{"no_metadata", strings.Join(i.From, ", ") + ": there is no " + kraft.DirName + ", which has the list of topics",
			"it is in the first of log.dirs, or in metadata.log.dir; add this directory"}
	}
	return metadata, nil
}

// bootstrap returns the metadata of directories on which no Kafka has started, as log export writes
// them. It returns nil if these have no topics: Kafka formats each of its log.dirs in this way.
func (i *kafkaImport) bootstrap() (*kraft.Metadata, error) {
	for _, d := range i.dirs {
		m, err := kraft.ReadBootstrap(d.Path)
		if errors.Is(err, kraft.ErrNone) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if m.Image.TopicCount() > 0 {
			i.unstarted = true
			return m, nil
		}
	}
	return nil, nil
}

// find returns the directories of a topic's partitions, and the partitions that are missing or
// incomplete here.
func (i *kafkaImport) find(t *meta.Topic) (partitionDirs, missing []string, err error) {
	for number := range t.Partitions {
		p := &t.Partitions[number]
		name := fmt.Sprintf("%s-%d", t.Name, number)
		if !slices.Contains(p.Replicas, i.NodeID) {
			missing = append(missing, fmt.Sprintf("%s (on nodes %s)", name, text.Ranges(p.Replicas)))
			continue
		}
		// The other replicas are incomplete after the last node has stopped.
		if complete := slices.Concat(p.ISR, p.ELR); !slices.Contains(complete, i.NodeID) {
			missing = append(missing, fmt.Sprintf("%s (complete on nodes %s only)", name, text.Ranges(complete)))
			continue
		}
		found := ""
		for _, d := range i.dirs {
			partitionDir, ok, err := d.Partition(t.Name, t.ID, int32(number))
			if err != nil {
				return nil, nil, err
			}
			if ok && found != "" {
				return nil, nil, &Error{"duplicate", found + " and " + partitionDir + " are the same partition",
					"Kafka cannot start with both: move the outdated one to another place"}
			}
			if ok {
				found = partitionDir
			}
		}
		if found != "" {
			partitionDirs = append(partitionDirs, found)
		} else if !i.unstarted {
			missing = append(missing, name+" (no directory)")
		}
	}
	return partitionDirs, missing, nil
}

// check reads every batch, so that all imported records are readable. After an unclean stop the end
// of a log may be damaged above the recovery point. The copy is cut there, as by Kafka's recovery.
func (i *kafkaImport) check(ctx context.Context) error {
	flushed := map[string]map[string]int64{} // recovery points by directory without a clean stop, and by partition directory
	for _, d := range i.dirs {
		if d.Clean {
			continue
		}
		i.Notes = append(i.Notes, d.Path+": Kafka has not stopped cleanly, so the ends of the logs are recovered in the copy")
		entries, _, err := readCheckpoint(filepath.Join(d.Path, recoveryPoints))
		if err != nil {
			return err
		}
		points := map[string]int64{}
		for _, e := range entries {
			points[e.topic+"-"+e.partition] = e.offset
		}
		flushed[filepath.Clean(d.Path)] = points
	}
	read, end := i.options.Progress("checking", i.bytes())
	defer end()
	for n := range i.partitionDirs {
		f := &i.partitionDirs[n]
		points, unclean := flushed[filepath.Dir(f.path)]
		logs := f.logs()
		for k, name := range logs {
			err := inspect.CheckLog(ctx, vfs.OS, filepath.Join(f.path, name), read)
			if err == nil {
				continue
			}
			if !errors.Is(err, inspect.ErrInvalid) {
				return err
			}
			if !unclean || (k+1 < len(logs) && logs[k+1] <= fmt.Sprintf("%020d.log", points[filepath.Base(f.path)])) {
				return damaged(f.path, err)
			}
			i.Notes = append(i.Notes, fmt.Sprintf("%v; the copy ends before this position, as after Kafka's own recovery", err))
			break
		}
	}
	return nil
}

func damaged(partitionDir string, err error) error {
	return &Error{"damaged", err.Error(),
		"millrace log verify " + partitionDir + " shows the lost offsets, and millrace log repair saves the other records; or select other topics with --topic"}
}

// make creates the data directory. It writes Kafka's identity files first, then our metadata, and
// then opens each log.
func (i *kafkaImport) make(ctx context.Context, s *stage) error {
	if err := i.joinCheckpoints(s.path); err != nil {
		return err
	}
	if err := Identify(s.path, i.ClusterID, i.NodeID, wire.NewUUID(rand.Uint64), !i.unclean); err != nil {
		return err
	}
	store, err := openStore(vfs.Staging, s.path, i.NodeID, i.ClusterID, i.options.Log)
	if err != nil {
		return err
	}
	if err := i.found(ctx, store); err != nil {
		store.abandon()
		return err
	}
	return store.close()
}

func (i *kafkaImport) found(ctx context.Context, s *store) error {
	// Each import of this Kafka gets the same ids, and must not write to the same folder of a bucket.
	shared := meta.FeatureLevelRecord{Name: meta.IDFeature, Level: meta.SharedID}
	if err := s.decide(append(meta.Bootstrap(i.ClusterID), shared)); err != nil {
		return err
	}
	for _, records := range i.clusterMetadata.records(i.NodeID, s.dir.ID()) {
		if err := s.decide(records); err != nil {
			return err
		}
	}
	for _, t := range i.clusterMetadata.topics {
		for number := range t.Partitions {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			l := s.dir.Log(t.Name, t.ID, int32(number), logConfig(t))
			err := WhenReady(l, l.Ready)
			if err == nil {
				err = completeIndexes(l)
			}
			if i.unclean && errors.As(err, new(*segment.CorruptError)) {
				return damaged(i.source(t.Name, number), err)
			}
			if err != nil {
				return fmt.Errorf("%s-%d: %w", t.Name, number, err)
			}
			if stable := l.LastStable(l.LogEnd()); stable < l.LogEnd() {
				i.Notes = append(i.Notes, fmt.Sprintf("%s-%d has an open transaction: %s", t.Name, number, i.outcome(stable)))
			}
		}
	}
	// The new leader epochs tell the consumers that the logs may have lost records.
	return s.dir.MarkLossReported()
}

// logConfig returns the settings with which a copied log is opened.
func logConfig(t *meta.Topic) engine.Config {
	c := engine.Config{RetentionMs: -1, Compacted: strings.Contains(t.Config["cleanup.policy"], "compact")}
	if t.Copy != nil {
		c.OwnFrom = t.Copy.OwnFrom
	}
	return c
}

// completeIndexes rebuilds the transaction indexes that the source lacks, and closes the files.
func completeIndexes(l *engine.Log) error {
	err := l.CheckTransactions()
	l.Idle(0, 0)
	return err
}

// outcome tells what happens to an open transaction in the copy.
func (p *Plan) outcome(stable int64) string {
	if slices.ContainsFunc(p.clusterMetadata.topics, func(t *meta.Topic) bool { return t.Name == meta.TransactionsTopic }) {
		return "the server commits or aborts it, as Kafka would"
	}
	return fmt.Sprintf("consumers of committed records stop at offset %d until millrace txn abort --hanging ends it, because %s was not copied",
		stable, meta.TransactionsTopic)
}

// source returns the directory of a partition in the source.
func (i *kafkaImport) source(topic string, partition int) string {
	name := fmt.Sprintf("%s-%d", topic, partition)
	at := slices.IndexFunc(i.partitionDirs, func(f partitionDir) bool { return filepath.Base(f.path) == name })
	if at < 0 {
		return name
	}
	return i.partitionDirs[at].path
}
