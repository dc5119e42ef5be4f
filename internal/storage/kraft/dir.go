package kraft

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/base/textfile"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire"
)

// CleanName is the file that marks a log directory whose broker has stopped cleanly. CleanMarker is
// what Kafka writes to it when there is no broker epoch.
const (
	CleanName   = ".kafka_cleanshutdown"
	CleanMarker = `{"version":0,"brokerEpoch":-1}`
)

// Dir is a log directory of a Kafka broker that is not running.
type Dir struct {
	Path      string
	ID        wire.UUID // zero before Kafka 3.7
	ClusterID string
	NodeID    int32
	// ZooKeeper means that the directory was formatted for a cluster with ZooKeeper. A migrated
	// node keeps this form.
	ZooKeeper bool
	// Clean means that Kafka has flushed the logs and stopped. Otherwise their ends may be incomplete.
	Clean bool
	// Journal means that Millrace has used the directory and did not stop cleanly. Some records may
	// be only in its journal.
	Journal bool

	lock *os.File // nil if there is no lock file
}

// Open opens a log directory of a stopped Kafka broker and takes its lock, so that Kafka cannot
// start in it until Close. The errors say how to continue.
func Open(path string) (*Dir, error) {
	d, err := Identify(path)
	if err != nil {
		return nil, err
	}
	if err := d.hold(); err != nil {
		return nil, err
	}
	marker, err := os.ReadFile(filepath.Join(path, CleanName))
	switch {
	case d.Journal:
		err = fmt.Errorf(
			"%s was last used by Millrace, and a crash has left records in its journal: start `millrace server` on it once, and stop it with SIGTERM", path)
	case errors.Is(err, os.ErrNotExist):
		d.Clean, err = onlyMetadata(path), nil
	case err == nil && strings.Contains(string(marker), `"millrace"`):
		err = fmt.Errorf("%s was last used by Millrace, not by Kafka: `millrace server` can use it as it is", path)
	}
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	d.Clean = d.Clean || marker != nil
	return d, nil
}

// onlyMetadata reports whether a directory is a metadata.log.dir outside log.dirs. Kafka never
// writes the marker of a clean stop there. None is needed, because each write to the metadata log
// is synced.
func onlyMetadata(path string) bool {
	entries, err := os.ReadDir(path)
	found := false
	for _, e := range entries {
		switch name := e.Name(); {
		case name == DirName:
			found = true
		case strings.HasSuffix(name, "-offset-checkpoint"), strings.Contains(name, "-") && !isFile(filepath.Join(path, name)):
			return false // it has partitions, or had some
		}
	}
	return err == nil && found
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// Identify reads meta.properties only. It takes no lock.
func Identify(path string) (*Dir, error) {
	properties, err := os.ReadFile(filepath.Join(path, "meta.properties"))
	if errors.Is(err, os.ErrNotExist) {
		if _, err := os.Stat(path); err != nil {
			return nil, err
		}
		return nil, fmt.Errorf("%s is no log directory: it has no meta.properties. Give a directory that log.dirs names", path)
	}
	if err != nil {
		return nil, err
	}
	d := &Dir{Path: path}
	if err := d.identify(string(properties)); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return d, nil
}

func (d *Dir) identify(properties string) error {
	set := map[string]string{}
	for line := range strings.Lines(textfile.Decode(properties)) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok && !strings.HasPrefix(key, "#") {
			set[strings.TrimSpace(key)] = strings.ReplaceAll(strings.TrimSpace(value), `\`, "")
		}
	}
	idKey := "node.id"
	switch version := set["version"]; version {
	case "1":
	case "2":
		d.Journal = true
	case "0":
		d.ZooKeeper, idKey = true, "broker.id"
	default:
		return fmt.Errorf("meta.properties has version %q, but only 0 to 2 are known", version)
	}
	node, err := strconv.ParseInt(set[idKey], 10, 32)
	if err != nil || set["cluster.id"] == "" {
		return fmt.Errorf("meta.properties has no %s or no cluster.id: %q", idKey, properties)
	}
	d.NodeID, d.ClusterID = int32(node), set["cluster.id"]
	if id := set["directory.id"]; id != "" {
		d.ID, err = wire.ParseUUID(id)
	}
	return err
}

// hold takes the lock that a running Kafka holds. In a directory that is not writable it can only
// check the lock.
func (d *Dir) hold() error {
	path := filepath.Join(d.Path, ".lock")
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	command := unix.F_OFD_SETLK
	if errors.Is(err, os.ErrPermission) || errors.Is(err, unix.EROFS) {
		f, err = os.Open(path)
		command = unix.F_OFD_GETLK
	}
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	err = unix.FcntlFlock(f.Fd(), command, &lock)
	if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EACCES) || (err == nil && command == unix.F_OFD_GETLK && lock.Type != unix.F_UNLCK) {
		err = fmt.Errorf("%s is in use: stop Kafka first, or copy from the running one with `millrace log mirror`", d.Path)
	} else if err != nil {
		err = vfs.LockError(path, err)
	}
	if err != nil {
		_ = f.Close()
		return err
	}
	d.lock = f
	return nil
}

// Close releases the lock, so that Kafka can start again.
func (d *Dir) Close() error {
	if d.lock == nil {
		return nil
	}
	return vfs.CloseLocked(d.lock)
}

// PartitionName is the file with the topic ID in a partition directory.
const PartitionName = "partition.metadata"

// Partition returns the directory of a partition. ok means that it is in this log directory and
// belongs to the topic with this ID. A directory without the file with the ID belongs to the topic
// in its name.
func (d *Dir) Partition(topic string, id wire.UUID, partition int32) (partitionDir string, ok bool, err error) {
	partitionDir = filepath.Join(d.Path, fmt.Sprintf("%s-%d", topic, partition))
	b, err := os.ReadFile(filepath.Join(partitionDir, PartitionName))
	if errors.Is(err, os.ErrNotExist) {
		_, err = vfs.OS.ReadDir(partitionDir)
		if errors.Is(err, os.ErrNotExist) {
			return partitionDir, false, nil
		}
		return partitionDir, err == nil, err
	}
	return partitionDir, err == nil && strings.Contains(string(b), "topic_id: "+id.String()), err
}
