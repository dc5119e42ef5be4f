package migrate

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/storage/kraft"
	"github.com/millrace/millrace/internal/storage/logtable"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire"
)

// kafkaExport plans an export.
type kafkaExport struct {
	Plan
	dirs []*kraft.Dir
}

// PlanExport plans the copy of a stopped node of Millrace to a new log directory, on which Apache
// Kafka can start.
func PlanExport(ctx context.Context, o Options) (*Plan, error) {
	e := kafkaExport{Plan: newPlan("millrace.log.export/v1", o)}
	e.complete = e.make
	if err := e.plan(ctx); err != nil {
		e.Close()
		return nil, err
	}
	return &e.Plan, nil
}

func (e *kafkaExport) plan(ctx context.Context) (err error) {
	if e.To, err = checkTarget("log export", e.options.To); err != nil {
		return err
	}
	if err := checkApart(e.To, e.From); err != nil {
		return err
	}
	for _, path := range e.From {
		if err := e.open(path); err != nil {
			return err
		}
	}
	im, err := e.metadata(ctx)
	if err != nil {
		return err
	}
	refused := func(_ meta.ResourceType, name, _ string) string {
		switch {
		case strings.HasPrefix(name, "millrace."):
			return "Kafka has no such setting"
		case meta.IsListenerSetting(name):
			return "the listeners of the copy come from its configuration file"
		case name == tieredSetting:
			return "Kafka cannot use the bucket, so the copy keeps its records on disk"
		}
		return ""
	}
	if e.clusterMetadata, e.Notes, err = metadataOf(im, e.NodeID, e.options.Topics, refused); err != nil {
		return err
	}
	for _, t := range e.clusterMetadata.topics {
		var partitionDirs []string
		for number := range t.Partitions {
			partitionDir, err := e.find(t, number)
			if err != nil {
				return err
			}
			if err := checkLocal(im.RemoteList(t.ID, int32(number)), partitionDir); err != nil {
				return err
			}
			if partitionDir != "" {
				partitionDirs = append(partitionDirs, partitionDir)
			} else if end := e.recordedEnd(t, number); end > 0 {
				return &Error{"damaged", fmt.Sprintf("the directory of %s-%d is missing, and Kafka would reuse its offsets below %d", t.Name, number, end),
					"put it back, or start the server and run millrace cluster accept-loss; or select other topics with --topic"}
			}
		}
		if err := e.add(t.Name, t.ID, partitionDirs); err != nil {
			return err
		}
		e.Topics[len(e.Topics)-1].Partitions = len(t.Partitions)
	}
	return nil
}

const tieredSetting = "remote.storage.enable"

// checkLocal returns an error if a partition has records that are only in the bucket. Its directory
// is "" if it has none.
func checkLocal(l *meta.RemoteList, partitionDir string) error {
	if l.Len() == 0 {
		return nil
	}
	local := l.End()
	if partitionDir != "" {
		f, _, err := contents(partitionDir, false)
		if err != nil {
			return err
		}
		if logs := f.logs(); len(logs) > 0 {
			if base, err := strconv.ParseInt(strings.TrimSuffix(logs[0], ".log"), 10, 64); err == nil {
				local = min(local, base)
			}
		}
	}
	if local <= l.Start {
		return nil
	}
	return &Error{"remote_storage",
		fmt.Sprintf("%s-%d has the offsets %d to %d only in the bucket, which Kafka cannot read", l.Topic, l.Partition, l.Start, local-1),
		"start the server, copy all records with millrace log mirror --exit, and export that copy; or select other topics with --topic"}
}

// open locks a source directory, and checks that Millrace has shut down cleanly there.
func (e *kafkaExport) open(path string) error {
	d, err := kraft.Identify(path)
	if err != nil {
		return &Error{"no_data_dir", err.Error(), ""}
	}
	e.dirs = append(e.dirs, d)
	e.ClusterID, e.NodeID = d.ClusterID, d.NodeID
	if first := e.dirs[0]; d.ClusterID != first.ClusterID || d.NodeID != first.NodeID {
		return &Error{"data_dir", fmt.Sprintf("%s and %s belong to different nodes", first.Path, path), "use the log.dirs of a single node"}
	}
	// Creates no lock file in a foreign directory.
	if path := filepath.Join(path, ".lock"); isFile(path) {
		lock, err := vfs.OS.Lock(path)
		if errors.Is(err, vfs.ErrLocked) {
			return &Error{"data_dir_in_use", d.Path + " is in use", "stop the server first"}
		}
		if err != nil {
			return err
		}
		e.locks = append(e.locks, lock)
	}
	marker, err := os.ReadFile(filepath.Join(path, kraft.CleanName))
	switch {
	case errors.Is(err, os.ErrNotExist):
		return &Error{"not_clean", path + " has no clean shutdown", "start the server again, and stop it with SIGTERM"}
	case err != nil:
		return err
	case !strings.Contains(string(marker), `"millrace"`):
		return &Error{"not_ours", path + " was last used by Kafka", "start Kafka on this directory; it needs no export"}
	}
	return nil
}

// find returns the directory of a partition, or "" if the partition never had a record.
func (e *kafkaExport) find(t *meta.Topic, number int) (partitionDir string, err error) {
	p := &t.Partitions[number]
	at := slices.Index(p.Replicas, e.NodeID)
	elsewhere := at < 0 || (at < len(p.Dirs) && !p.Dirs[at].IsZero())
	for _, d := range e.dirs {
		partitionDir, ok, err := d.Partition(t.Name, t.ID, int32(number))
		if ok || err != nil {
			return partitionDir, err
		}
		if elsewhere && at >= 0 && p.Dirs[at] == d.ID {
			elsewhere = false
		}
	}
	if elsewhere {
		return "", &Error{"not_here", fmt.Sprintf("%s-%d is not in %s", t.Name, number, strings.Join(e.From, ", ")),
			"use one --data-dir for each of the node's log.dirs"}
	}
	return "", nil
}

// recordedEnd returns the end offset that the table of logs has for a partition, or 0.
func (e *kafkaExport) recordedEnd(t *meta.Topic, number int) (end int64) {
	for _, d := range e.dirs {
		table, _ := os.ReadFile(filepath.Join(d.Path, "millrace-logs")) // without a table, nothing shows a removed directory
		_, records, _, _ := logtable.Parse(table)
		if r, ok := records[logtable.KeyOf(fmt.Sprint(t.Name, "-", number))]; ok && r.ID == t.ID {
			end = max(end, r.Durable)
		}
	}
	return end
}

// metadata reads the metadata from a copy, because opening a directory changes it.
func (e *kafkaExport) metadata(ctx context.Context) (*meta.Image, error) {
	path := ""
	for _, d := range e.dirs {
		if _, err := os.Stat(filepath.Join(d.Path, kraft.DirName)); err == nil {
			path = d.Path
		}
	}
	if path == "" {
		return nil, &Error{"no_metadata", strings.Join(e.From, ", ") + ": there is no " + kraft.DirName + ", which has the list of topics",
			"it is in the first of log.dirs; add this directory"}
	}
	scratch, err := os.MkdirTemp("", "millrace-export-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(scratch)
	entries, err := os.ReadDir(path)
	for _, entry := range entries {
		if name := entry.Name(); name != ".lock" && isFile(filepath.Join(path, name)) {
			err = errors.Join(err, copyFile(filepath.Join(path, name), filepath.Join(scratch, name)))
		}
	}
	if err != nil {
		return nil, err
	}
	log, _, err := contents(filepath.Join(path, kraft.DirName), false)
	if err != nil {
		return nil, err
	}
	if err := new(Plan).take(ctx, &log, filepath.Join(scratch, kraft.DirName), func(int64) {}); err != nil {
		return nil, err
	}
	s, err := openStore(vfs.Staging, scratch, e.NodeID, e.ClusterID, e.options.Log)
	if err != nil {
		reason, _, _ := strings.Cut(err.Error(), ", but the configuration") // the remedy of a server does not apply
		return nil, &Error{"no_metadata", path + ": " + reason,
			"log export only supports the directory of a single node, not of a cluster; millrace backup and restore make one from a cluster"}
	}
	defer s.abandon()
	return s.quorum.Image(), nil
}

// make writes the files that Kafka needs to start: the identity, the marker of a clean shutdown,
// and the first metadata records, which create the topics.
func (e *kafkaExport) make(ctx context.Context, s *stage) error {
	if err := e.joinCheckpoints(s.path); err != nil {
		return err
	}
	id := wire.NewUUID(rand.Uint64)
	if err := e.completeLogs(ctx, s.path, id); err != nil {
		return err
	}
	records := slices.Concat(e.clusterMetadata.records(e.NodeID, id)...)
	first, err := kraft.Bootstrap(records, time.Now().UnixMilli())
	if err != nil {
		return err
	}
	return errors.Join(Identify(s.path, e.ClusterID, e.NodeID, id, true), os.WriteFile(filepath.Join(s.path, kraft.BootstrapName), first, 0o644))
}

// completeLogs opens the copied logs, so that they rebuild missing transaction indexes. Kafka would
// take such an index for empty, and serve aborted records. Our own files are removed afterwards.
func (e *kafkaExport) completeLogs(ctx context.Context, path string, id wire.UUID) error {
	if err := Identify(path, e.ClusterID, e.NodeID, id, true); err != nil {
		return err
	}
	var jobs sync.WaitGroup
	d, err := engine.OpenDir(engine.DirOptions{FS: vfs.Staging, Path: path, Go: jobs.Go, Log: e.options.Log, NodeID: e.NodeID})
	if err != nil {
		return err
	}
	for _, t := range e.clusterMetadata.topics {
		for number := 0; number < len(t.Partitions) && err == nil; number++ {
			l := d.Log(t.Name, t.ID, int32(number), logConfig(t))
			failed := completeIndexes(l)
			if failed == nil {
				failed = e.noteLosses(l, t, number, path)
			}
			if errors.As(failed, new(*segment.CorruptError)) {
				e.Notes = append(e.Notes, fmt.Sprintf("%s-%d is damaged, see millrace log verify: %v", t.Name, number, failed))
				failed = nil
			}
			err = errors.Join(failed, ctx.Err())
		}
	}
	err = errors.Join(err, d.Close(false)) // a clean close would write the checkpoints again
	jobs.Wait()
	if err != nil {
		return err
	}
	return filepath.WalkDir(path, func(file string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		if name := entry.Name(); strings.HasPrefix(name, "millrace-") || name == ".lock" || isLeftOut(name) {
			return os.Remove(file)
		}
		return nil
	})
}

// noteLosses warns of the lost records of a copied log. Unlike Millrace, Kafka sends fillers to all clients.
func (e *kafkaExport) noteLosses(l *engine.Log, t *meta.Topic, number int, path string) error {
	defer l.Idle(0, 0)
	name := fmt.Sprint(t.Name, "-", number)
	// An empty segment stands for a lost beginning that is not accepted yet. Compaction may leave one, too.
	folders, _ := engine.Look(nil, filepath.Join(path, name), "") // a partition without records has no directory
	if len(folders) == 1 && len(folders[0].Bases) > 1 && !logConfig(t).Compacted {
		bases := folders[0].Bases
		if info, err := os.Stat(segment.Path(folders[0].Path, bases[0], ".log")); err == nil && info.Size() == 0 && l.LogStart() < bases[1] {
			e.Notes = append(e.Notes, fmt.Sprintf("%s has no records below offset %d, so the copy begins there", name, bases[1]))
			if err := l.DeleteBefore(bases[1]); err != nil {
				return err
			}
			if _, err := l.Retain(time.Now().UnixMilli(), l.LogEnd()); err != nil {
				return err
			}
		}
	}
	filled, err := filledRanges(l)
	for _, r := range filled {
		e.Notes = append(e.Notes, fmt.Sprintf("%s has lost the %s; on Kafka, kafkajs and kafka-go cannot read past their empty batch "+
			"until retention or compaction removes it", name, r))
	}
	return err
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

func copyFile(from, to string) error {
	b, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return os.WriteFile(to, b, 0o644)
}
