package client

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/diskspace"
	"github.com/millrace/millrace/internal/cli"
)

// Health lists the problems of a cluster.
type Health struct {
	Healthy bool `json:"healthy"`
	// Controller: the reason why no controller answers, or ""
	Controller      string          `json:"controller"`
	Unreachable     []int32         `json:"unreachable"` // brokers
	Fenced          []int32         `json:"fenced"`      // brokers without heartbeats
	Behind          []int32         `json:"voters_behind"`
	Offline         []PartitionName `json:"offline"`
	UnderMinISR     []PartitionName `json:"under_min_isr"`
	UnderReplicated []PartitionName `json:"under_replicated"`
	Disks           []DiskTrouble   `json:"log_directories"`
	// Quorum: how the voters differ from the settings, or are too few for a cluster of this size
	Quorum []string `json:"quorum"`
	Notes  []string `json:"notes"` // weaknesses that do not fail the check
}

// DiskTrouble is a problem of one log directory.
type DiskTrouble struct {
	Broker int32  `json:"broker"`
	Path   string `json:"path"`
	What   string `json:"what"`
}

// PartitionHealth lists the partitions with problems.
func PartitionHealth(all []PartitionState, least map[string]int) Health {
	h := Health{
		Unreachable: []int32{}, Fenced: []int32{}, Behind: []int32{}, Disks: []DiskTrouble{}, Quorum: []string{}, Notes: []string{},
		Offline: []PartitionName{}, UnderMinISR: []PartitionName{}, UnderReplicated: []PartitionName{},
	}
	for i := range all {
		p := &all[i]
		if p.Offline() {
			h.Offline = append(h.Offline, p.PartitionName)
			continue
		}
		if p.UnderMinISR(least[p.Topic]) {
			h.UnderMinISR = append(h.UnderMinISR, p.PartitionName)
		}
		if p.UnderReplicated() {
			h.UnderReplicated = append(h.UnderReplicated, p.PartitionName)
		}
	}
	return h
}

// Health lists the problems of brokers, quorum, disks and partitions.
func (s *ClusterState) Health() Health {
	h := PartitionHealth(s.Partitions, s.MinISR)
	h.Unreachable, h.Fenced, h.Disks = append(h.Unreachable, s.Unreachable...), append(h.Fenced, s.fenced()...), append(h.Disks, s.Disks...)
	if s.QuorumErr != nil {
		f := cli.Explain(s.QuorumErr)
		if h.Controller = f.Message; f.Exit == cli.ExitTimeout {
			h.Controller = "the metadata quorum has no leader, or its leader cannot be reached"
		}
	} else if s.Quorum != nil {
		h.Behind = s.Quorum.Behind()
	}
	for _, p := range s.VoterProblems {
		if p.harmless {
			h.Notes = append(h.Notes, p.Text)
		} else {
			h.Quorum = append(h.Quorum, p.Text)
		}
	}
	for _, id := range s.Cordoned {
		h.Notes = append(h.Notes, fmt.Sprintf("broker %d is cordoned and gets no new partitions", id))
	}
	h.Healthy = len(h.problems()) == 0
	return h
}

// problems describes the problems, with the worst first.
func (h *Health) problems() []string {
	var all []string
	add := func(n int, noun, rest, which string) {
		if n > 0 {
			all = append(all, fmt.Sprintf("%s %s (%s)", cli.Counted(n, noun), rest, which))
		}
	}
	if h.Controller != "" {
		all = append(all, "no controller answers ("+h.Controller+")")
	}
	add(len(h.Unreachable), "broker", "cannot be reached", cli.JoinNumbers(h.Unreachable))
	add(len(h.Fenced), "broker", "fenced", cli.JoinNumbers(h.Fenced))
	add(len(h.Behind), "voter", "behind in the metadata quorum", cli.JoinNumbers(h.Behind))
	all = append(all, h.Quorum...)
	for _, d := range h.Disks {
		all = append(all, fmt.Sprintf("%s of broker %d %s", d.Path, d.Broker, d.What))
	}
	add(len(h.Offline), "partition", "offline", FormatPartitions(h.Offline))
	add(len(h.UnderMinISR), "partition", "under min ISR", FormatPartitions(h.UnderMinISR))
	add(len(h.UnderReplicated), "partition", "under-replicated", FormatPartitions(h.UnderReplicated))
	return all
}

// Sentence describes the health on one line.
func (h *Health) Sentence() string {
	if all := h.problems(); len(all) > 0 {
		return strings.Join(all, ", ")
	}
	return "all partitions have a leader, and all replicas are in sync"
}

// Failure returns nil for a healthy cluster, and otherwise an error with its problems.
func (h *Health) Failure() error {
	if h.Healthy {
		return nil
	}
	hint := "run millrace doctor --only cluster to find the cause"
	if h.Controller != "" {
		hint = "a majority of the voters must run and reach each other; see the logs of the voters"
	}
	if len(h.Offline)+len(h.UnderMinISR)+len(h.UnderReplicated) > 0 {
		hint = hint + "; millrace cluster partitions --offline --under-min-isr --under-replicated lists the partitions"
	}
	return cli.NewFailure(cli.ExitUnhealthy, "unhealthy", h.Sentence(), hint)
}

// LogDirs returns the size of the logs on each broker, and the problems of the log directories.
// Brokers without this API are left out.
func (cl *Cluster) LogDirs(ctx context.Context) (sizes map[int32]int64, troubles []DiskTrouble) {
	sizes, troubles, _ = cl.logDirs(ctx)
	return sizes, troubles
}

// logDirs also returns the brokers whose directories are all cordoned.
func (cl *Cluster) logDirs(ctx context.Context) (sizes map[int32]int64, troubles []DiskTrouble, cordoned []int32) {
	sizes = map[int32]int64{}
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	for _, shard := range cl.Raw.RequestSharded(ctx, kmsg.NewPtrDescribeLogDirsRequest()) {
		response, ok := shard.Resp.(*kmsg.DescribeLogDirsResponse)
		if shard.Err != nil || !ok || response.ErrorCode != 0 {
			continue
		}
		id := shard.Meta.NodeID
		sizes[id] = 0
		if len(response.Dirs) > 0 && !slices.ContainsFunc(response.Dirs, func(d kmsg.DescribeLogDirsResponseDir) bool { return !d.IsCordoned }) {
			cordoned = append(cordoned, id)
		}
		for _, d := range response.Dirs {
			for _, t := range d.Topics {
				for _, p := range t.Partitions {
					sizes[id] += p.Size
					if p.OffsetLag < 0 {
						troubles = append(troubles, DiskTrouble{id, d.Dir, fmt.Sprintf("has a damaged partition: %s-%d", t.Topic, p.Partition)})
					}
				}
			}
			switch err := kerr.ErrorForCode(d.ErrorCode); {
			case err != nil:
				troubles = append(troubles, DiskTrouble{id, d.Dir, "has failed: " + KafkaError(err, "")})
			case d.TotalBytes > 0 && d.UsableBytes >= 0 && d.UsableBytes < diskspace.KeptFree(d.TotalBytes):
				troubles = append(troubles, DiskTrouble{id, d.Dir, fmt.Sprintf("is full: %s left of %s, so it refuses producers", cli.SizeOf(d.UsableBytes), cli.SizeOf(d.TotalBytes))})
			}
		}
	}
	slices.SortFunc(troubles, func(a, b DiskTrouble) int { return int(a.Broker - b.Broker) })
	slices.Sort(cordoned)
	return sizes, troubles, cordoned
}
