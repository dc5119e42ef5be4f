package ops

import (
	"cmp"
	"fmt"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/meta"
)

// PartitionHealth lists the partitions with problems, and the moves. An offline partition is in no
// other list of problems.
type PartitionHealth struct {
	Offline, UnderMinISR, UnderReplicated []client.PartitionName
	Moving                                []client.Move
}

// AssessPartitions finds the problems of partitions. A topic that MinISR lacks has no minimum.
func (s *Snapshot) AssessPartitions() (h PartitionHealth) {
	for i := range s.Partitions {
		p := &s.Partitions[i]
		if p.Move != nil {
			h.Moving = append(h.Moving, *p.Move)
		}
		if p.Offline() {
			h.Offline = append(h.Offline, p.PartitionName)
			continue
		}
		if p.UnderMinISR(s.MinISR[p.Topic]) {
			h.UnderMinISR = append(h.UnderMinISR, p.PartitionName)
		}
		if p.UnderReplicated() {
			h.UnderReplicated = append(h.UnderReplicated, p.PartitionName)
		}
	}
	return h
}

func checkOffline(s *Snapshot) Result {
	r := Result{Check: OfOffline, Passed: "none of " + text.Counted(len(s.Partitions), "partition"), Gaps: []error{s.Gaps.Topics, s.Gaps.Metadata}}
	if names := s.AssessPartitions().Offline; names != nil {
		waits := s.electionWaits(names)
		remedy, hint := s.offlineRemedy(names, waits)
		why := describeWaits(waits)
		r.add(Finding{
			Severity: Failing,
			Text:     partitionsThatAre("offline", names) + why,
			Remedy:   remedy,
			Detail:   fmt.Sprintf("%s: %s%s", text.Counted(len(names), "partition"), client.FormatPartitions(names), why),
			Headline: "there is no leader for " + countWithInternal(names),
			hint:     hint,
		})
	}
	return r
}

// checkMinISR finds partitions that refuse records with acks=all.
func checkMinISR(s *Snapshot) Result {
	r := Result{Check: OfMinISR, Passed: "every partition has enough in-sync replicas", Gaps: []error{s.Gaps.Topics, s.Gaps.MinISR, s.Gaps.Metadata}}
	found := s.AssessPartitions()
	if len(s.Partitions) == 0 {
		r.Passed = "there are no topics"
	} else if found.Offline != nil {
		r.Passed = "every partition with a leader has enough in-sync replicas"
	}
	if found.UnderMinISR == nil {
		return r
	}
	f := Finding{
		Severity: Failing,
		Text:     partitionsThatAre("under min ISR", found.UnderMinISR),
		Headline: "fewer replicas than min.insync.replicas are in sync in " + countWithInternal(found.UnderMinISR),
	}
	var curable []client.PartitionName // partitions that have enough replicas, but too few in sync
	for i := range s.Partitions {
		p := &s.Partitions[i]
		if least := s.MinISR[p.Topic]; !p.Offline() && p.UnderMinISR(least) && least <= p.ReplicationFactor() {
			curable = append(curable, p.PartitionName)
		}
	}
	if curable != nil {
		f.Detail = fmt.Sprintf("too few in-sync replicas for acks=all: %s (%s)", text.Counted(len(curable), "partition"), client.FormatPartitions(curable))
		f.hint = s.minISRRemedy(curable)
		f.Remedy = cmp.Or(f.hint, "start the brokers that are down")
	} else {
		f.Detail = fmt.Sprintf("larger than the number of replicas, so acks=all gets fewer copies than it asks for, or fails on an old Kafka: %s (%s)",
			text.Counted(len(found.UnderMinISR), "partition"), client.FormatPartitions(found.UnderMinISR))
		f.Remedy = "add replicas with millrace cluster move, or reduce it: millrace config set topic/NAME min.insync.replicas=1"
	}
	r.add(f)
	return r
}

func checkInSync(s *Snapshot) Result {
	r := Result{Check: OfInSync, Passed: "all", Gaps: []error{s.Gaps.Topics, s.Gaps.Metadata}}
	found := s.AssessPartitions()
	if found.Moving != nil {
		r.Passed = "all except the new ones of " + client.FormatMoves(found.Moving)
	}
	if names := found.UnderReplicated; names != nil {
		r.add(Finding{
			Severity: Degraded,
			Text:     partitionsThatAre("under-replicated", names),
			Remedy:   "check whether a broker is down, or has a slow disk or network",
			Detail:   fmt.Sprintf("not all replicas of %s: %s", text.Counted(len(names), "partition"), client.FormatPartitions(names)),
			Headline: "a replica is out of sync in " + countWithInternal(names),
		})
	}
	for _, n := range s.Reported {
		var list []string
		for _, u := range n.Unsendable {
			list = append(list, text.Printable(fmt.Sprintf("%s-%d from offset %d: %s", cmp.Or(u.Topic, "hidden topic"), u.Partition, u.Offset, u.Reason)))
		}
		if list != nil {
			headline := fmt.Sprintf("broker %d cannot send a log to a follower", n.ID)
			r.add(Finding{Severity: Degraded, Headline: headline, Text: fmt.Sprintf("%s (%s)", headline, client.FirstFew(list)),
				Remedy: "fix the error shown above; the follower then catches up"})
		}
	}
	return r
}

func partitionsThatAre(state string, names []client.PartitionName) string {
	return fmt.Sprintf("%s %s (%s)", text.Counted(len(names), "partition"), state, client.FormatPartitions(names))
}

// countWithInternal counts the partitions of internal topics apart, because the picture of the
// console leaves them out.
func countWithInternal(names []client.PartitionName) string {
	var internal int64
	for _, name := range names {
		if meta.Internal(name.Topic) {
			internal++
		}
	}
	if internal == 0 {
		return text.Counted(len(names), "partition")
	}
	return fmt.Sprintf("%s (%s internal)", text.Counted(len(names), "partition"), text.Thousands(internal))
}

// AllInSync describes the partitions of a healthy cluster. everyLeader is the first half of the
// sentence.
func (s *Snapshot) AllInSync(everyLeader string) string {
	sentence := everyLeader + ", and all replicas are in sync"
	if moving := s.AssessPartitions().Moving; moving != nil {
		sentence += " except the new ones of " + client.FormatMoves(moving)
	}
	return sentence
}
