package migrate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/base/textfile"
	"github.com/millrace/millrace/internal/storage/kraft"
	"github.com/millrace/millrace/wire"
)

// Options say what to copy.
type Options struct {
	From   []string // log directories of the stopped node
	To     string   // the new directory: it must be empty or not exist
	Topics []string // nil: all topics and the offsets of groups

	Log *slog.Logger // warnings about the files
	// Progress is called before work that may take long, with its number of bytes. The work calls
	// read for each part and end at the end.
	Progress func(work string, bytes int64) (read func(int64), end func())
}

type (
	// Plan is the plan of an import or export. It holds the locks of the source until Close. Its
	// JSON fields are part of the output of the commands.
	Plan struct {
		Schema    string   `json:"schema"`
		Applied   bool     `json:"applied"` // false after a dry run
		From      []string `json:"from"`
		To        string   `json:"to"`
		ClusterID string   `json:"cluster_id"`
		NodeID    int32    `json:"node_id"`
		Topics    []Topic  `json:"topics"`
		Notes     []string `json:"notes"`
		// Shared: cloned bytes, which need no space until one side changes
		Shared int64 `json:"shared_bytes"`
		Copied int64 `json:"copied_bytes"`

		options Options
		// unclean means that the source has not stopped cleanly, so the copy is recovered.
		unclean         bool
		clusterMetadata clusterMetadata
		partitionDirs   []partitionDir
		complete        func(context.Context, *stage) error // writes the other files after the copy
		locks           []io.Closer
	}
	// Topic is a topic to copy.
	Topic struct {
		Name       string    `json:"name"`
		ID         wire.UUID `json:"id"`
		Partitions int       `json:"partitions"`
		Bytes      int64     `json:"bytes"`
	}
)

func newPlan(schema string, o Options) Plan {
	return Plan{Schema: schema, From: distinct(o.From), Topics: []Topic{}, Notes: []string{}, options: o}
}

// Close releases the locks of the source.
func (p *Plan) Close() {
	for _, l := range p.locks {
		_ = l.Close() // the source was only read
	}
}

// Apply copies the files and completes the new directory. An interrupted or failed copy leaves no
// directory behind.
func (p *Plan) Apply(ctx context.Context) error {
	s, err := newStage(p.To)
	if err != nil {
		return err
	}
	if err = p.takeAll(ctx, s); err == nil {
		err = p.complete(ctx, s)
	}
	if err != nil {
		s.abandon()
		return err
	}
	err = s.finish()
	p.Applied = err == nil
	return err
}

// Identify writes Kafka's identity of a log directory and, if its logs are complete, the marker of
// a clean stop.
func Identify(dir, clusterID string, node int32, id wire.UUID, clean bool) error {
	properties := fmt.Sprintf("version=1\ncluster.id=%s\nnode.id=%d\ndirectory.id=%s\n", clusterID, node, id)
	if err := os.WriteFile(filepath.Join(dir, "meta.properties"), []byte(properties), 0o644); err != nil || !clean {
		return err
	}
	return os.WriteFile(filepath.Join(dir, kraft.CleanName), []byte(kraft.CleanMarker), 0o644)
}

// recoveryPoints is the checkpoint with the offsets up to which each log was flushed.
const recoveryPoints = "recovery-point-offset-checkpoint"

// joinCheckpoints merges the checkpoints of several log directories into one. Kafka and Millrace
// use the same files.
func (p *Plan) joinCheckpoints(to string) error {
	for _, name := range []string{recoveryPoints, "log-start-offset-checkpoint", "replication-offset-checkpoint", "cleaner-offset-checkpoint"} {
		var lines []string
		for _, from := range p.From {
			entries, invalid, err := readCheckpoint(filepath.Join(from, name))
			if err != nil {
				return err
			}
			for _, e := range entries {
				lines = append(lines, fmt.Sprintf("%s %s %d", e.topic, e.partition, e.offset))
			}
			for _, line := range invalid {
				p.Notes = append(p.Notes, fmt.Sprintf("%s has a line that is not valid and was ignored: %q", filepath.Join(from, name), line))
			}
		}
		all := append([]string{"0", fmt.Sprint(len(lines))}, lines...)
		if err := os.WriteFile(filepath.Join(to, name), []byte(strings.Join(all, "\n")+"\n"), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// checkpointEntry is a line of a checkpoint.
type checkpointEntry struct {
	topic, partition string
	offset           int64
}

// readCheckpoint reads a checkpoint. It accepts the line ends and blanks of an editor, and a
// missing file.
func readCheckpoint(path string) (entries []checkpointEntry, invalid []string, err error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil, nil
	}
	if err != nil {
		return nil, nil, err
	}
	all := strings.Split(strings.TrimSpace(textfile.Decode(string(b))), "\n")
	// Skips the version and the number of lines.
	for _, line := range all[min(2, len(all)):] {
		fields := strings.Fields(line)
		if len(fields) == 0 {
			continue
		}
		offset, err := strconv.ParseInt(fields[len(fields)-1], 10, 64)
		if len(fields) != 3 || err != nil {
			invalid = append(invalid, line)
			continue
		}
		entries = append(entries, checkpointEntry{fields[0], fields[1], offset})
	}
	return entries, invalid, nil
}

// add adds the directories of a topic to the plan.
func (p *Plan) add(name string, id wire.UUID, partitionDirs []string) error {
	t := Topic{Name: name, ID: id, Partitions: len(partitionDirs)}
	for _, path := range partitionDirs {
		f, kept, err := contents(path, p.unclean)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(f.files, func(one file) bool { return one.name == kraft.PartitionName }) {
			f.id = id
			p.Notes = append(p.Notes, fmt.Sprintf("%s has no %s; according to its name it belongs to topic %s", path, kraft.PartitionName, name))
		}
		if kept > 0 {
			p.Notes = append(p.Notes,
				fmt.Sprintf("%s: the copy leaves out %s from an earlier millrace log repair", filepath.Base(path), text.Counted(kept, "damaged log")))
		}
		for _, one := range f.files {
			t.Bytes += one.size
		}
		p.partitionDirs = append(p.partitionDirs, f)
	}
	p.Topics = append(p.Topics, t)
	return nil
}
