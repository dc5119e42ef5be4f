package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/clustercmd/copywatch"
	"github.com/millrace/millrace/internal/cli/clustercmd/retry"
	"github.com/millrace/millrace/internal/cli/clustercmd/survey"
	"github.com/millrace/millrace/internal/client"
)

func byBroker(moves []diskMove) map[int32][]diskMove {
	brokers := map[int32][]diskMove{}
	for _, m := range moves {
		brokers[m.Broker] = append(brokers[m.Broker], m)
	}
	return brokers
}

// dirsOf returns the log directories of a broker with the replicas of some of its moves.
func dirsOf(ctx context.Context, cl *client.Cluster, id int32, moves []diskMove) (survey.LogDirs, error) {
	var names []client.PartitionName
	for _, m := range moves {
		names = append(names, m.PartitionName)
	}
	return survey.DescribeDirs(ctx, cl, id, names)
}

// alterDirs asks a broker to move replicas to the directories To. For a replica that it does not have
// yet, the broker remembers the directory.
func alterDirs(ctx context.Context, cl *client.Cluster, id int32, moves []diskMove) error {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	targets := map[string][]client.PartitionName{}
	for _, m := range moves {
		targets[m.To] = append(targets[m.To], m.PartitionName)
	}
	request := kmsg.NewPtrAlterReplicaLogDirsRequest()
	for path, names := range targets {
		dir := kmsg.AlterReplicaLogDirsRequestDir{Dir: path}
		for topic, partitions := range survey.ByTopic(names) {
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
				f := cli.Explain(err)
				return cli.NewFailure(f.Exit, f.Code,
					fmt.Sprintf("node %d cannot move %s to another disk: %s", id, client.PartitionName{Topic: t.Topic, Partition: p.Partition}, f.Message),
					"the log of that node has the reason, such as a full disk")
			}
		}
	}
	return nil
}

// cancelDiskMoves cancels the moves that are still in progress, by naming the present directory.
func cancelDiskMoves(ctx context.Context, cl *client.Cluster, id int32, moves []diskMove) error {
	dirs, err := dirsOf(ctx, cl, id, moves)
	var back []diskMove
	for _, m := range moves {
		if _, moving := dirs.Futures[m.PartitionName]; moving {
			m.To = dirs.Replicas[m.PartitionName].Dir
			back = append(back, m)
		}
	}
	if len(back) == 0 {
		return err
	}
	return alterDirs(ctx, cl, id, back)
}

// moveBetweenDisks brings replicas into their planned directories, and waits for that.
func (e *executor) moveBetweenDisks(ctx context.Context, wave []diskMove) error {
	if err := e.limit(ctx, nil, wave); err != nil {
		return err
	}
	// A broker may give a move up, and a listing may miss the moment at which a move ends.
	const mostRequests = 3
	requests := map[diskMove]int{}
	e.pendingDisks = wave
	watch := e.newWatch()
	for pause := 20 * time.Millisecond; ; pause = min(2*pause, 500*time.Millisecond) {
		var rest []diskMove
		var transfers []copywatch.Transfer
		for id, moves := range byBroker(e.pendingDisks) {
			dirs, err := retry.Get(ctx, e.cl, func(ctx context.Context) (survey.LogDirs, error) { return dirsOf(ctx, e.cl, id, moves) })
			if err != nil {
				return fmt.Errorf("node %d: %w", id, err)
			}
			var due []diskMove
			for _, m := range moves {
				replica, exists := dirs.Replicas[m.PartitionName]
				future, moving := dirs.Futures[m.PartitionName]
				switch {
				case !moving && (!exists || replica.Dir == m.To):
					if m.From != "" && exists {
						e.progress.Complete(1, m.Size)
					} else if m.From != "" {
						e.progress.Drop(1, m.Size)
					}
					continue
				case future.Dir == m.To:
				case requests[m] == mostRequests:
					return cli.NewFailure(cli.ExitFailed, "disk_move", fmt.Sprintf("node %d gives up the move of %s to %s", id, m.PartitionName, m.To),
						"the log of that node has the reason")
				default:
					requests[m]++
					due = append(due, m)
				}
				name := copywatch.ReplicaName{PartitionName: m.PartitionName, Node: id}
				rest, transfers = append(rest, m), append(transfers, copywatch.Transfer{ReplicaName: name, Dir: m.To, Size: m.Size})
			}
			if len(due) > 0 {
				if err := retry.Do(ctx, e.cl, func(ctx context.Context) error { return alterDirs(ctx, e.cl, id, due) }); err != nil {
					return err
				}
			}
		}
		if e.pendingDisks = rest; len(rest) == 0 {
			return nil
		}
		partial, err := watch.Check(ctx, transfers, false)
		if err != nil {
			return err
		}
		e.progress.Show(partial)
		if err := clock.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}
