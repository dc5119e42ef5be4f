package ops

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/diskspace"
	"github.com/millrace/millrace/internal/client"
)

// LogDirs describes the log directories of a broker.
type LogDirs struct {
	Described bool     // the broker has listed its directories
	All       []LogDir // sorted by path
	// HasCordons reports that the broker has the version of the API that shows cordons.
	HasCordons bool
	Usable     []string         // directories that take replicas
	Cordoned   bool             // all directories are cordoned
	Failed     bool             // a directory has failed, so its replicas are not listed
	Room       int64            // bytes that the usable ones can take; -1 if unknown
	Rooms      map[string]int64 // bytes that each directory can take, if it tells its size
	Full       map[string]bool  // the directories in which the broker refuses producers
	Damaged    map[client.PartitionName]bool
	Replicas   map[client.PartitionName]ReplicaCopy
	Futures    map[client.PartitionName]ReplicaCopy // copies on their way to another directory
}

// LogDir is one log directory.
type LogDir struct {
	Path             string
	Cordoned, Failed bool
	Total, Free      int64 // bytes of its volume; -1 if unknown
	Err              error // reason why the directory has failed
}

// ReplicaCopy is the directory of a replica, and its size in bytes.
type ReplicaCopy struct {
	Dir  string
	Size int64
}

// roomOf returns the bytes that a volume can take until it is nearly full. Its broker refuses
// producers only when a further third of the remaining space is used, so there is time to cancel a
// copy.
func roomOf(total, usable int64) int64 { return max(0, usable-diskspace.KeptFree(total)*3/2) }

// RoomIn returns the bytes that a directory can take at most, or -1 if that is unknown.
func (d *LogDirs) RoomIn(dir string) int64 {
	if room, known := d.Rooms[dir]; known {
		return room
	}
	return d.Room
}

// Bytes returns the size of all replicas, with the copies on their way to another directory.
func (d *LogDirs) Bytes() (sum int64) {
	for _, r := range d.Replicas {
		sum += r.Size
	}
	for _, r := range d.Futures {
		sum += r.Size
	}
	return sum
}

// CordonedPaths returns the paths of the cordoned directories.
func (d *LogDirs) CordonedPaths() []string {
	paths := []string{}
	for _, dir := range d.All {
		if dir.Cordoned {
			paths = append(paths, dir.Path)
		}
	}
	return paths
}

// PathList returns paths as the value of a list setting.
func PathList(paths []string) string {
	escaped := make([]string, len(paths))
	for i, p := range paths {
		escaped[i] = strings.ReplaceAll(p, ",", `\,`)
	}
	return strings.Join(escaped, ",")
}

// Lacks reports whether a replica of the broker is in a directory that has failed.
func (d *LogDirs) Lacks(name client.PartitionName) bool {
	_, listed := d.Replicas[name]
	return d.Failed && !listed
}

// HasLost reports whether a replica of the broker is damaged, or in a directory that has failed.
func (d *LogDirs) HasLost(name client.PartitionName) bool { return d.Lacks(name) || d.Damaged[name] }

// RefusesProducers reports whether a replica of the broker is on a full disk.
func (d *LogDirs) RefusesProducers(name client.PartitionName) bool {
	return d.Full[d.Replicas[name].Dir]
}

// DescribeDirs returns the log directories of a broker with the given partitions, or with all for nil.
func DescribeDirs(ctx context.Context, cl *client.Cluster, id int32, only []client.PartitionName) (LogDirs, error) {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	request := kmsg.NewPtrDescribeLogDirsRequest()
	for topic, partitions := range ByTopic(only) {
		request.Topics = append(request.Topics, kmsg.DescribeLogDirsRequestTopic{Topic: topic, Partitions: partitions})
	}
	response, err := request.RequestWith(ctx, client.Retrying(cl.Raw.Broker(int(id))))
	if err == nil {
		err = kerr.ErrorForCode(response.ErrorCode)
	}
	if err != nil {
		return LogDirs{}, err
	}
	dirs := logDirsOf(response.Dirs)
	dirs.HasCordons = response.Version >= 5
	return dirs, nil
}

func logDirsOf(described []kmsg.DescribeLogDirsResponseDir) LogDirs {
	dirs := LogDirs{Described: true, Replicas: map[client.PartitionName]ReplicaCopy{}, Futures: map[client.PartitionName]ReplicaCopy{},
		Rooms: map[string]int64{}, Full: map[string]bool{}, Damaged: map[client.PartitionName]bool{}}
	for _, d := range described {
		dirs.All = append(dirs.All, LogDir{d.Dir, d.IsCordoned, d.ErrorCode != 0, d.TotalBytes, d.UsableBytes, kerr.ErrorForCode(d.ErrorCode)})
		for _, t := range d.Topics {
			for _, p := range t.Partitions {
				name, list := client.PartitionName{Topic: t.Topic, Partition: p.Partition}, dirs.Replicas
				if p.IsFuture {
					list = dirs.Futures
				} else if p.OffsetLag < 0 {
					dirs.Damaged[name] = true
				}
				list[name] = ReplicaCopy{d.Dir, max(p.Size, 0)}
			}
		}
		dirs.Failed = dirs.Failed || d.ErrorCode != 0
		if d.ErrorCode == 0 && d.TotalBytes > 0 {
			dirs.Rooms[d.Dir] = roomOf(d.TotalBytes, d.UsableBytes)
			dirs.Full[d.Dir] = d.UsableBytes >= 0 && d.UsableBytes < diskspace.KeptFree(d.TotalBytes)
		}
		dirs.Cordoned = dirs.Cordoned || d.IsCordoned
		if d.ErrorCode != 0 || d.IsCordoned {
			continue
		}
		dirs.Usable = append(dirs.Usable, d.Dir)
		if d.TotalBytes <= 0 || dirs.Room < 0 {
			dirs.Room = -1
		} else {
			dirs.Room += dirs.Rooms[d.Dir]
		}
	}
	slices.Sort(dirs.Usable)
	slices.SortFunc(dirs.All, func(a, b LogDir) int { return strings.Compare(a.Path, b.Path) })
	dirs.Cordoned = dirs.Cordoned && len(dirs.Usable) == 0
	return dirs
}

// ByTopic returns the numbers of the partitions of each topic.
func ByTopic(names []client.PartitionName) map[string][]int32 {
	topics := map[string][]int32{}
	for _, n := range names {
		topics[n.Topic] = append(topics[n.Topic], n.Partition)
	}
	return topics
}

// DiskMove is a replica on its way to another log directory of its broker.
type DiskMove struct {
	client.PartitionName
	Broker int32  `json:"broker"`
	To     string `json:"to"`
}

// DiskMoves returns the moves between the disks of all brokers.
func (s *Snapshot) DiskMoves() (all []DiskMove) {
	for _, n := range s.Nodes {
		for _, name := range slices.SortedFunc(maps.Keys(n.Futures), client.PartitionName.Compare) {
			all = append(all, DiskMove{name, n.ID, n.Futures[name].Dir})
		}
	}
	return all
}
