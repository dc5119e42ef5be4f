package ops

import (
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/meta"
)

// electionWait has the offline partitions that wait for the same reason.
type electionWait struct {
	reason     meta.ElectionReason
	isLimited  bool
	partitions []client.PartitionName
	awaited    []int32
}

// waitTexts say for each reason what a partition waits for, and why.
var waitTexts = map[meta.ElectionReason]struct{ what, why string }{
	meta.NoEligibleReplica: {"an eligible replica", "no running replica is known to have all records"},
	meta.ReplicaStarting:   {"another log", "a running broker is still recovering its log"},
	meta.OthersMayReturn:   {"another log", "other brokers may be starting, too"},
	meta.OnlyShortLogs:     {"a complete log", "each eligible replica that runs has lost records"},
	meta.WitnessMayBeLate: {"a second witness",
		"with " + meta.FsyncReplicasSetting + "=all-but-one the running replicas may have lost acknowledged records in a crash"},
	meta.LacksCommitted: {"a complete log", "a stored high watermark proves that the running replicas lack acknowledged records"},
	meta.AwaitsRepair:   {"a repair", "a log that cannot be opened may be the longest"},
}

// electionWaits groups the offline partitions by the reasons that their brokers have reported.
func (s *Snapshot) electionWaits(offline []client.PartitionName) (waits []electionWait) {
	reported := s.reportedElections()
	for _, name := range offline {
		e, found := reported[name]
		reason := meta.ElectionReason(e.Reason)
		if _, isKnown := waitTexts[reason]; !found || !isKnown {
			continue
		}
		i := slices.IndexFunc(waits, func(w electionWait) bool { return w.reason == reason })
		if i < 0 {
			i = len(waits)
			waits = append(waits, electionWait{reason: reason, isLimited: e.IsLimited})
		}
		waits[i].partitions = append(waits[i].partitions, name)
		waits[i].awaited = union(waits[i].awaited, e.Awaited)
	}
	return waits
}

// reportedElections prefers the controller's reasons. It has none while no member of the ELR has restarted,
// and one of release 0.8.0 shows only Node.Unconfirmed.
func (s *Snapshot) reportedElections() map[client.PartitionName]observe.Election {
	reported := map[client.PartitionName]observe.Election{}
	for i := range s.Partitions {
		p := &s.Partitions[i]
		if len(p.ELR) > 0 && !slices.ContainsFunc(p.ELR, s.IsUp) && slices.ContainsFunc(p.Replicas, s.IsUp) {
			reported[p.PartitionName] = observe.Election{Reason: string(meta.NoEligibleReplica), Awaited: p.ELR}
		}
	}
	for _, n := range s.Reported {
		for _, p := range n.Unconfirmed {
			reported[client.PartitionName{Topic: p.Topic, Partition: p.Partition}] = observe.Election{Reason: string(meta.WitnessMayBeLate)}
		}
	}
	for _, n := range s.Reported {
		for _, e := range n.Elections {
			reported[client.PartitionName{Topic: e.Topic, Partition: e.Partition}] = e
		}
	}
	return reported
}

func union(a, b []int32) []int32 {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// describeWaits returns the clauses that say for whom offline partitions wait, and why.
func describeWaits(waits []electionWait) (clauses string) {
	for _, w := range waits {
		clauses += fmt.Sprintf(", waiting for %s (%s)", waitTexts[w.reason].what, client.FormatPartitions(w.partitions))
		if len(w.awaited) > 0 {
			clauses += " from broker " + text.JoinNumbers(w.awaited)
		}
		clauses += ": " + waitTexts[w.reason].why
	}
	return clauses
}

// offlineRemedy names the brokers for which offline partitions wait, and the ways to end the wait.
func (s *Snapshot) offlineRemedy(offline []client.PartitionName, waits []electionWait) (remedy, hint string) {
	const election = "millrace cluster elect-unclean elects the best running replica once, and loses the records that it lacks"
	has := func(reasons ...meta.ElectionReason) bool {
		return slices.ContainsFunc(waits, func(w electionWait) bool { return slices.Contains(reasons, w.reason) })
	}
	limited := 0
	for _, w := range waits {
		if w.isLimited {
			limited += len(w.partitions)
		}
	}
	switch absent := s.absentReplicas((*client.PartitionState).Offline); {
	case limited == len(offline) && absent != nil && !s.mayLackRecords(offline):
		remedy = witnessRemedy(absent)
	case absent != nil:
		remedy = fmt.Sprintf("start broker %s, which may have the records of the offline partitions; if that is impossible, %s",
			text.JoinNumbers(absent), election)
		if len(absent) == 1 && has(meta.OnlyShortLogs, meta.WitnessMayBeLate, meta.LacksCommitted) {
			remedy += "; a new node with its id and an empty disk ends the wait, too (for a voter after millrace cluster voter remove), " +
				"and loses the records that only the old disk had"
		}
	case limited == len(offline):
		remedy = "wait: the election goes on by itself within two minutes"
	case has(meta.AwaitsRepair):
		remedy = "stop the broker whose log cannot be opened, and run millrace log repair; if that is impossible, " + election
	case len(waits) > 0 && !has(meta.NoEligibleReplica): // all brokers run, so the awaited replica is on a failed disk
		remedy = "repair or replace the failed log directory, and restart its broker; if that is impossible, " + election
	default:
		remedy = "start the brokers of these partitions; millrace cluster partitions --offline lists them; if all run and one logs a corrupt log " +
			"without another replica, stop it and see millrace log repair; " +
			"otherwise no replica is known to be complete, and only an unclean election helps"
		return remedy, doctorRemedy + "; if no replica is known to be complete, " + election
	}
	return remedy, remedy
}

// witnessRemedy is the advice for a limited wait for absent brokers.
func witnessRemedy(absent []int32) string {
	return fmt.Sprintf("wait: the running replicas go on by themselves within two minutes; "+
		"start broker %s if you can, because it may have further records", text.JoinNumbers(absent))
}

// mayLackRecords reports whether a running replica of the offline partitions has lost records, or
// may have. A wait without a limit can then follow the limited one.
func (s *Snapshot) mayLackRecords(offline []client.PartitionName) bool {
	mayLack := func(n observe.Node) bool {
		return len(n.ShortLogs) > 0 || slices.ContainsFunc(n.Unconfirmed, s.lacksWitnesses)
	}
	return slices.ContainsFunc(s.Reported, mayLack) || slices.ContainsFunc(s.Nodes, func(n Node) bool { return slices.ContainsFunc(offline, n.HasLost) })
}

// lacksWitnesses reports whether too few eligible replicas run to confirm each other. That needs two
// of them, and all but one.
func (s *Snapshot) lacksWitnesses(r observe.Replica) bool {
	at := slices.IndexFunc(s.Partitions, func(p client.PartitionState) bool { return p.Topic == r.Topic && p.Partition == r.Partition })
	if at < 0 {
		return true
	}
	eligible := s.Partitions[at].ELR
	absent := len(slices.DeleteFunc(slices.Clone(eligible), s.IsUp))
	return absent > 1 || len(eligible)-absent < 2
}

// heldBackReplicas returns the running replicas that a comparison of logs keeps out of the ISR for
// a limited time.
func (s *Snapshot) heldBackReplicas() map[client.PartitionName][]int32 {
	heldBack := map[client.PartitionName][]int32{}
	for _, n := range s.Reported {
		for _, e := range n.Elections {
			if e.IsLimited && s.IsUp(n.ID) {
				name := client.PartitionName{Topic: e.Topic, Partition: e.Partition}
				heldBack[name] = append(heldBack[name], n.ID)
			}
		}
	}
	return heldBack
}

// ShortLogs returns the brokers that have lost records of each partition without a leader. It lacks
// the brokers that do not run or respond.
func ShortLogs(ctx context.Context, cl *client.Cluster) map[client.PartitionName][]int32 {
	observer := cl.Observer()
	defer observer.Close()
	report, err := observer.Ask(ctx, observe.Query{Nodes: true})
	if err != nil {
		return nil
	}
	brokers := map[client.PartitionName][]int32{}
	for _, n := range report.Nodes {
		for _, r := range n.ShortLogs {
			name := client.PartitionName{Topic: r.Topic, Partition: r.Partition}
			brokers[name] = append(brokers[name], n.ID)
		}
	}
	return brokers
}
