// Package diskmove begins, awaits and cancels moves of replicas between the log directories of a broker.
package diskmove

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/ops/copywatch"
	"github.com/millrace/millrace/internal/ops/problem"
	"github.com/millrace/millrace/internal/ops/progress"
	"github.com/millrace/millrace/internal/ops/retry"
)

// Move is a replica with its planned log directory.
type Move struct {
	client.PartitionName
	Broker int32  `json:"broker"`
	From   string `json:"from"` // empty for a replica that comes from another node
	To     string `json:"to"`
	Size   int64  `json:"size_bytes"`
}

// ByBroker returns the moves of each broker.
func ByBroker(moves []Move) map[int32][]Move {
	brokers := map[int32][]Move{}
	for _, m := range moves {
		brokers[m.Broker] = append(brokers[m.Broker], m)
	}
	return brokers
}

// dirsOf returns the log directories of a broker with the replicas of some of its moves.
func dirsOf(ctx context.Context, cl *client.Cluster, id int32, moves []Move) (ops.LogDirs, error) {
	var names []client.PartitionName
	for _, m := range moves {
		names = append(names, m.PartitionName)
	}
	return ops.DescribeDirs(ctx, cl, id, names)
}

// Request asks a broker to move replicas to the directories To. For a replica that it does not have
// yet, the broker remembers the directory.
func Request(ctx context.Context, cl *client.Cluster, id int32, moves []Move) error {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	targets := map[string][]client.PartitionName{}
	for _, m := range moves {
		targets[m.To] = append(targets[m.To], m.PartitionName)
	}
	request := kmsg.NewPtrAlterReplicaLogDirsRequest()
	for path, names := range targets {
		dir := kmsg.AlterReplicaLogDirsRequestDir{Dir: path}
		for topic, partitions := range ops.ByTopic(names) {
			dir.Topics = append(dir.Topics, kmsg.AlterReplicaLogDirsRequestDirTopic{Topic: topic, Partitions: partitions})
		}
		request.Dirs = append(request.Dirs, dir)
	}
	response, err := request.RequestWith(ctx, cl.Raw.Broker(int(id)))
	if err != nil {
		return err
	}
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil && !errors.Is(err, kerr.ReplicaNotAvailable) && !errors.Is(err, kerr.UnknownTopicOrPartition) {
				return refusal(id, client.PartitionName{Topic: t.Topic, Partition: p.Partition}, err)
			}
		}
	}
	return nil
}

func refusal(id int32, name client.PartitionName, err error) error {
	f := problem.Explain(err)
	reason, hint := f.Message, "the log of that node has the reason, such as a full disk"
	if errors.Is(err, kerr.InvalidReplicaAssignment) {
		reason, hint = "that log directory is cordoned", "millrace cluster disk list shows the cordons"
	}
	return problem.New(f.Kind, f.Code, fmt.Sprintf("node %d cannot move %s to another disk: %s", id, name, reason), hint)
}

// Cancel cancels the moves that are still in progress, by naming the present directory.
func Cancel(ctx context.Context, cl *client.Cluster, id int32, moves []Move) error {
	dirs, err := dirsOf(ctx, cl, id, moves)
	var back []Move
	for _, m := range moves {
		if _, moving := dirs.Futures[m.PartitionName]; moving {
			m.To = dirs.Replicas[m.PartitionName].Dir
			back = append(back, m)
		}
	}
	if len(back) == 0 {
		return err
	}
	return Request(ctx, cl, id, back)
}

// Carry brings replicas into their planned directories, and waits for that. With an error it returns
// the moves that may be in progress.
func Carry(ctx context.Context, cl *client.Cluster, pending []Move, watch *copywatch.Watch, counter *progress.Counter) ([]Move, error) {
	// A broker may give a move up, and a listing may miss the moment at which a move ends.
	const mostRequests = 3
	requests := map[Move]int{}
	pause := clock.Backoff{First: 20 * time.Millisecond, Longest: 500 * time.Millisecond}
	for {
		var rest []Move
		var transfers []copywatch.Transfer
		for id, moves := range ByBroker(pending) {
			dirs, err := retry.Get(ctx, cl, func(ctx context.Context) (ops.LogDirs, error) { return dirsOf(ctx, cl, id, moves) })
			if err != nil {
				return pending, fmt.Errorf("node %d: %w", id, err)
			}
			var due []Move
			for _, m := range moves {
				replica, exists := dirs.Replicas[m.PartitionName]
				future, moving := dirs.Futures[m.PartitionName]
				switch {
				case !moving && (!exists || replica.Dir == m.To):
					if m.From != "" && exists {
						counter.Complete(1, m.Size)
					} else if m.From != "" {
						counter.Drop(1, m.Size)
					}
					continue
				case future.Dir == m.To:
				case requests[m] == mostRequests:
					return pending, problem.New(problem.Failed, "disk_move", fmt.Sprintf("node %d gives up the move of %s to %s", id, m.PartitionName, m.To),
						"the log of that node has the reason")
				default:
					requests[m]++
					due = append(due, m)
				}
				name := copywatch.ReplicaName{PartitionName: m.PartitionName, Node: id}
				rest, transfers = append(rest, m), append(transfers, copywatch.Transfer{ReplicaName: name, Dir: m.To, Size: m.Size})
			}
			if len(due) > 0 {
				if err := retry.Do(ctx, cl, func(ctx context.Context) error { return Request(ctx, cl, id, due) }); err != nil {
					return pending, err
				}
			}
		}
		pending = rest
		if len(rest) == 0 {
			return nil, nil
		}
		partial, err := watch.Check(ctx, transfers, false)
		if err != nil {
			return pending, err
		}
		counter.Report(partial)
		if err := pause.Sleep(ctx); err != nil {
			return pending, err
		}
	}
}
