package engine

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/base/textfile"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire"
)

// Names of Kafka's files and of our own. Kafka ignores unknown files in a log directory, but not
// unknown directories.
const (
	lockName           = ".lock"
	cleanName          = ".kafka_cleanshutdown"
	metaName           = "meta.properties"
	tableName          = "millrace-logs"
	ballastName        = "millrace-ballast"
	recoveryPointsName = "recovery-point-offset-checkpoint"
	logStartsName      = "log-start-offset-checkpoint"
	highWatermarksName = "replication-offset-checkpoint"

	epochsName    = "leader-epoch-checkpoint"
	partitionName = "partition.metadata"

	logSuffix       = ".log"
	indexSuffix     = ".index"
	timeIndexSuffix = ".timeindex"
	txnIndexSuffix  = ".txnindex"
	snapshotSuffix  = ".snapshot"
	producersSuffix = ".producers" // our own file with the last five batches of each producer

	deletedSuffix = ".deleted"
	cleanedSuffix = segment.CleanedSuffix
	swapSuffix    = segment.SwapSuffix
	tmpSuffix     = ".tmp"

	deleteDirSuffix = "-delete"
	strayDirSuffix  = "-stray"
	futureDirSuffix = "-future"
)

// metadataTopic is the topic of the quorum's log. Its partition directory is in the log directory,
// but it is not a partition of the engine's users.
const metadataTopic = "__cluster_metadata"

// maxSmallFile limits the size of a file that is read whole.
const maxSmallFile = 256 << 20

func readFile(fs vfs.FS, name string) ([]byte, error) { return vfs.ReadFile(fs, name, maxSmallFile) }

// writeFile replaces a file. After a crash the file has either the old contents or the new ones.
// The name is durable after SyncDir, which the caller calls if necessary.
func writeFile(fs vfs.FS, name string, content []byte) error {
	return replaceFile(fs, name, content, true)
}

// replaceFile replaces a file. Without sync the file may have any contents after a power failure.
// That is for caches that are checked when they are read, and for files that are synced later
// together with others.
func replaceFile(fs vfs.FS, name string, content []byte, sync bool) error {
	if err := writeTemporary(fs, name, content, sync); err != nil {
		return err
	}
	return fs.Rename(name+tmpSuffix, name)
}

// writeTemporary writes the file that will replace name. On a full disk it leaves no file.
func writeTemporary(fs vfs.FS, name string, content []byte, sync bool) error {
	tmp := name + tmpSuffix
	f, err := fs.OpenFile(tmp, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	if len(content) > 0 {
		_, err = f.WriteAt(content, 0)
	}
	if err == nil && sync {
		err = f.Sync()
	}
	err = cmp.Or(err, f.Close())
	if isFull(err) {
		_ = fs.Remove(tmp) // the next attempt uses the same name
	}
	return err
}

// makeLogDir durably creates a log directory and its parents.
func makeLogDir(fs vfs.FS, path string) error {
	var missing []string
	for p := filepath.Clean(path); ; p = filepath.Dir(p) {
		if _, err := fs.Stat(p); err == nil || p == filepath.Dir(p) {
			break
		}
		missing = append(missing, p)
	}
	if len(missing) == 0 {
		if _, err := fs.Stat(join(path, metaName)); err != nil {
			// Other code has created the directory, perhaps a moment ago and without a sync. The
			// error is ignored, because the parent may be unreadable, or on a file system that is
			// read-only.
			_ = fs.SyncDir(filepath.Join(path, ".."))
		}
		return nil
	}
	if err := fs.MkdirAll(path, 0o755); err != nil {
		return err
	}
	for _, p := range slices.Backward(missing) {
		if err := fs.SyncDir(filepath.Dir(p)); err != nil {
			return err
		}
	}
	return nil
}

// offsetName returns the name of a file that belongs to an offset.
func offsetName(offset int64, suffix string) string { return fmt.Sprintf("%020d%s", offset, suffix) }

// parseOffsetName returns the offset in a name such as 00000000000000000042.log.
func parseOffsetName(name, suffix string) (offset int64, ok bool) {
	digits, ok := strings.CutSuffix(name, suffix)
	if !ok || len(digits) != 20 {
		return 0, false
	}
	offset, err := strconv.ParseInt(digits, 10, 64)
	return offset, err == nil && offset >= 0 && digits[0] != '+'
}

// asideName returns the new name of a partition directory that is removed. It follows Kafka's
// pattern, and a long topic name is shortened to keep the name valid.
func asideName(topic string, partition int32, id [2]uint64, suffix string) string {
	tail := fmt.Sprintf("-%d.%016x%016x%s", partition, id[0], id[1], suffix)
	return topic[:min(len(topic), 255-len(tail))] + tail
}

// AppendPartitionMetadata writes partition.metadata, which ends without a line feed.
func AppendPartitionMetadata(dst []byte, id wire.UUID) []byte {
	return append(append(dst, "version: 0\ntopic_id: "...), id.String()...)
}

func parsePartitionMetadata(b []byte) (wire.UUID, error) {
	version, rest, _ := strings.Cut(string(b), "\n")
	line, _, _ := strings.Cut(rest, "\n")
	text, ok := strings.CutPrefix(strings.TrimSpace(line), "topic_id: ")
	if strings.TrimSpace(version) != "version: 0" || !ok {
		return wire.UUID{}, fmt.Errorf("%s: not its format: %q", partitionName, b)
	}
	id, err := wire.ParseUUID(text)
	if err != nil {
		return wire.UUID{}, fmt.Errorf("%s: %w", partitionName, err)
	}
	return id, nil
}

// metaProperties identifies a log directory.
type metaProperties struct {
	version     int
	clusterID   string
	directoryID wire.UUID
	nodeID      int32
}

// Versions of a log directory in meta.properties.
const (
	versionKafka = 1 // the files of the partitions are complete
	// versionJournal means that there may be a journal. Kafka and earlier versions of Millrace
	// refuse the directory, because they would miss the records in it.
	versionJournal = 2
)

func (m metaProperties) append(dst []byte) []byte {
	return fmt.Appendf(dst, "#\n# Written by Millrace\nnode.id=%d\ndirectory.id=%s\nversion=%d\ncluster.id=%s\n",
		m.nodeID, m.directoryID, m.version, m.clusterID)
}

func parseMetaProperties(b []byte) (m metaProperties, err error) {
	set, err := parseProperties(b)
	if err != nil {
		return m, err
	}
	switch v := set["version"]; v {
	case "1":
		m.version = versionKafka
	case "2":
		m.version = versionJournal
	default:
		return m, fmt.Errorf("%s: version %q, only 1 and 2 are known", metaName, v)
	}
	node, err := strconv.ParseInt(set["node.id"], 10, 32)
	if err != nil {
		return m, fmt.Errorf("%s: node.id: %w", metaName, err)
	}
	m.nodeID, m.clusterID = int32(node), set["cluster.id"]
	if m.clusterID == "" {
		return m, fmt.Errorf("%s: no cluster.id", metaName)
	}
	if text := set["directory.id"]; text != "" { // Kafka before 3.7 did not write it
		if m.directoryID, err = wire.ParseUUID(text); err != nil {
			return m, fmt.Errorf("%s: directory.id: %w", metaName, err)
		}
	}
	return m, nil
}

// parseProperties returns the keys and values of meta.properties.
func parseProperties(b []byte) (map[string]string, error) {
	set := map[string]string{}
	for line := range strings.Lines(textfile.Decode(string(b))) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' || line[0] == '!' {
			continue
		}
		key, value, ok := strings.Cut(line, "=")
		if !ok {
			return nil, fmt.Errorf("%s: line %q is not key=value", metaName, line)
		}
		set[strings.TrimSpace(key)] = strings.ReplaceAll(strings.TrimSpace(value), `\`, "")
	}
	return set, nil
}

// appendCleanMarker writes Kafka's marker of a clean stop. Kafka ignores the field "millrace". A
// marker without that field was written by Kafka.
func appendCleanMarker(dst []byte, brokerEpoch int64, starts uint64) []byte {
	return fmt.Appendf(dst, `{"version":0,"brokerEpoch":%d,"millrace":%d}`, brokerEpoch, starts)
}

// parseCleanEpoch returns the field "brokerEpoch" of a marker that appendCleanMarker wrote, or -1.
func parseCleanEpoch(b []byte) (brokerEpoch int64) {
	if _, err := fmt.Sscanf(string(b), `{"version":0,"brokerEpoch":%d,`, &brokerEpoch); err != nil {
		return -1
	}
	return brokerEpoch
}

// parseCleanMarker returns the field "millrace" of the marker. ours is false if the marker was not
// written by Millrace.
func parseCleanMarker(b []byte) (starts uint64, ours bool) {
	_, rest, ok := strings.Cut(string(b), `"millrace":`)
	if !ok {
		return 0, false
	}
	digits, _, _ := strings.Cut(rest, "}")
	starts, err := strconv.ParseUint(strings.TrimSpace(digits), 10, 64)
	return starts, err == nil
}

func join(parts ...string) string { return filepath.Join(parts...) }

func closeAfter(f vfs.File, err error) error {
	_ = f.Close() // the first error is returned
	return err
}
