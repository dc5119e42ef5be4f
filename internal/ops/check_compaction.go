package ops

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
)

// OfCompaction is the name of the check of the log cleaners.
const OfCompaction = "compaction"

// compactionAdvice has the explanation and the remedy for each cause.
var compactionAdvice = map[observe.CompactionCause]struct{ cause, remedy string }{
	observe.CompactionFailed: {"the cleaner has given up after an error",
		"fix the cause of the error, which is also in the broker's log, and restart the broker"},
	observe.CompactionDamaged: {"the log is damaged and waits for its repair",
		"start the brokers of the other replicas, or see millrace log repair --help"},
	observe.CompactionNoRoom: {"the disk has no room for the rewritten segments",
		"free space or enlarge the volume, so that a whole segment of the topic fits; millrace cluster disk list shows the disks"},
	observe.CompactionTransaction: {"an open transaction holds it back",
		"find the transaction with millrace txn list, and end it with millrace txn abort"},
	observe.CompactionMoving: {"the replica is being moved to another disk",
		"wait for the move, or raise replica.alter.log.dirs.io.max.bytes.per.second"},
	observe.CompactionRetrying: {"each attempt ends with an error",
		"search the broker's log for the partition, and remove the cause of the error"},
	observe.CompactionThrottled: {"the cleaner is throttled",
		"raise log.cleaner.io.max.bytes.per.second with millrace config set"},
	observe.CompactionBusy: {"the cleaner has more work than its threads can do",
		"raise log.cleaner.threads, or move compacted partitions to other brokers"},
}

// checkCompaction finds replicas that their cleaner has given up, or has left dirty for too long.
// It has one finding for each cause, because a cause usually affects all replicas of a partition.
func checkCompaction(s *Snapshot) Result {
	r := Result{Check: OfCompaction}
	for _, cause := range observe.CompactionCauses {
		var brokers []int32
		var logs []observe.StuckLog
		for _, n := range s.Reported {
			if n.Compaction == nil || n.Compaction.StuckCount[cause] == 0 {
				continue
			}
			brokers = append(brokers, n.ID)
			for _, l := range n.Compaction.Stuck {
				if l.Cause == cause {
					logs = append(logs, l)
				}
			}
		}
		if logs != nil {
			r.add(stuckCompaction(cause, brokers, logs))
		}
	}
	return r
}

func stuckCompaction(cause observe.CompactionCause, brokers []int32, logs []observe.StuckLog) Finding {
	slices.SortStableFunc(logs, func(a, b observe.StuckLog) int { return cmp.Compare(b.DirtyBytes, a.DirtyBytes) })
	var names []client.PartitionName
	waited := logs[0].Waited
	for _, l := range logs {
		waited = max(waited, l.Waited)
		if name := (client.PartitionName{Topic: l.Topic, Partition: l.Partition}); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	subject := fmt.Sprintf("compaction of %s on broker %s", client.FormatPartitions(names), text.JoinNumbers(brokers))
	state := "has not completed for " + text.Duration(waited)
	if cause == observe.CompactionFailed {
		state = "has stopped"
	}
	advice := compactionAdvice[cause]
	f := Finding{Severity: Weak, Headline: subject + " " + state, Remedy: advice.remedy, remedyInNote: true}
	f.Text = f.Headline + ", because " + advice.cause
	if logs[0].Error != "" {
		f.Text += " (" + text.Printable(logs[0].Error) + ")"
	}
	return f
}
