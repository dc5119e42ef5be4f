package clusterinfo

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/base/diskspace"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/client"
)

// DiskMove is a replica on its way to another log directory of its broker.
type DiskMove struct {
	client.PartitionName
	Broker int32  `json:"broker"`
	To     string `json:"to"`
}

// DiskTrouble is a problem of one log directory.
type DiskTrouble struct {
	Broker int32  `json:"broker"`
	Path   string `json:"path"`
	What   string `json:"what"`
}

// DirectoryCordons describes each cordoned log directory of a broker that still gets new replicas.
func (s *State) DirectoryCordons() (sentences []string) {
	for _, b := range s.Brokers {
		for _, path := range s.CordonedDirs[b.ID] {
			if !slices.Contains(s.Cordoned, b.ID) {
				sentences = append(sentences, fmt.Sprintf("%s of broker %d is cordoned and gets no new partitions", path, b.ID))
			}
		}
	}
	return sentences
}

// addLogDirs adds the size, the problems and the moves of the log directories of one broker. A
// broker without this API adds nothing.
func (s *State) addLogDirs(b client.BrokerDirs) {
	if b.Err != nil {
		if !client.IsUnsupported(b.Err) {
			s.Gaps.Disks = cmp.Or(s.Gaps.Disks, b.Gap())
		}
		return
	}
	size := new(int64)
	s.Brokers[slices.IndexFunc(s.Brokers, func(one client.BrokerState) bool { return one.ID == b.Broker })].Size = size
	if paths, all := b.Cordons(); len(paths) > 0 {
		if s.CordonedDirs == nil {
			s.CordonedDirs = map[int32][]string{}
		}
		if s.CordonedDirs[b.Broker] = paths; all {
			s.Cordoned = append(s.Cordoned, b.Broker)
		}
	}
	for _, d := range b.Dirs {
		trouble := func(what string) { s.Disks = append(s.Disks, DiskTrouble{b.Broker, d.Dir, what}) }
		for _, t := range d.Topics {
			for _, p := range t.Partitions {
				if *size += p.Size; p.IsFuture {
					s.DiskMoves = append(s.DiskMoves, DiskMove{client.PartitionName{Topic: t.Topic, Partition: p.Partition}, b.Broker, d.Dir})
				} else if p.OffsetLag < 0 {
					trouble(fmt.Sprintf("has a damaged partition: %s-%d", t.Topic, p.Partition))
				}
			}
		}
		switch err := kerr.ErrorForCode(d.ErrorCode); {
		case err != nil:
			trouble("has failed: " + client.KafkaError(err, ""))
		case d.TotalBytes > 0 && d.UsableBytes >= 0 && d.UsableBytes < diskspace.KeptFree(d.TotalBytes):
			trouble(fmt.Sprintf("is full: %s left of %s, so it refuses producers", cli.SizeOf(d.UsableBytes), cli.SizeOf(d.TotalBytes)))
		}
	}
}
