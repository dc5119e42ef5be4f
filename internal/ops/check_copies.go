package ops

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
)

// This file has the findings and remedies for records that only some replicas have.

// OfTruncations is the name of the check for records that a replica has and its leader lacks.
const OfTruncations = "truncated records"

const (
	keptRemedy   = "millrace log dump shows the kept records; produce those that you need again, and then run millrace cluster accept-loss"
	haltedRemedy = "to keep the records of a halted replica, stop the brokers and copy its partition directory to the other replicas; " +
		"to continue without them, run millrace cluster accept-loss"
)

func checkTruncations(s *Snapshot) Result {
	r := Result{Check: OfTruncations}
	for _, n := range s.Reported {
		var halted, atRisk, others []string
		for _, t := range n.Truncations {
			switch {
			case t.Halted:
				halted = append(halted, formatTruncation(t))
			case t.AtRisk:
				atRisk = append(atRisk, formatTruncation(t))
			default:
				others = append(others, formatTruncation(t))
			}
		}
		add := func(list []string, severity Severity, what, remedy string) {
			if len(list) == 0 {
				return
			}
			f := Finding{Severity: severity, Headline: fmt.Sprintf("broker %d %s", n.ID, what), Remedy: remedy}
			f.Text = fmt.Sprintf("%s (%s)", f.Headline, client.FirstFew(list))
			if severity > Weak {
				f.hint = remedy
			}
			r.add(f)
		}
		add(halted, Failing, "has halted a replica with records that its leader lacks", haltedRemedy)
		add(atRisk, Failing, "has truncated records that may have been acknowledged", keptRemedy)
		add(others, Weak, "has kept a copy of truncated records as a precaution", keptRemedy)
	}
	return r
}

// OfDifferences is the name of the check for records that a replica has given up and another copy
// has.
const OfDifferences = "differences between replicas"

const differenceRemedy = "decide which copy counts (millrace cluster losses lists the offsets), run millrace cluster move to the brokers that have it, " +
	"and then move the partition back; if a *-stray directory has the records, save those that you need with millrace log dump, " +
	"delete it and run millrace cluster verify; if the bucket has them, lower local.retention.ms until the disks have dropped these offsets"

func checkDifferences(s *Snapshot) Result {
	r := Result{Check: OfDifferences}
	for _, n := range s.Reported {
		if n.Scrub == nil {
			continue
		}
		var list []string
		for _, f := range n.Scrub.Findings {
			if f.Difference != "" {
				line := fmt.Sprintf("%s-%d from offset %d: %s", cmp.Or(f.Topic, "hidden topic"), f.Partition, f.Offset, f.Difference)
				list = append(list, text.Printable(line))
			}
		}
		if len(list) > 0 {
			headline := fmt.Sprintf("broker %d has given up records that another copy has", n.ID)
			r.add(Finding{
				Severity: Failing,
				Text:     fmt.Sprintf("%s (%s)", headline, client.FirstFew(list)),
				Remedy:   differenceRemedy,
				Headline: headline,
				hint:     differenceRemedy,
			})
		}
	}
	return r
}

func formatTruncation(t observe.Truncation) string {
	s := fmt.Sprintf("%s-%d offsets %d to %d", text.Printable(cmp.Or(t.Topic, "hidden topic")), t.Partition, t.From, t.To-1)
	if t.Path != "" {
		s += " kept in " + text.Printable(t.Path)
	}
	return s
}

// hasTruncations reports whether a broker has reported truncated records.
func (s *Snapshot) hasTruncations(id int32) bool {
	return slices.ContainsFunc(s.Reported, func(n observe.Node) bool { return n.ID == id && len(n.Truncations) > 0 })
}

// absentReplicas returns the brokers that do not run and have a replica of a matching partition.
func (s *Snapshot) absentReplicas(matches func(*client.PartitionState) bool) (ids []int32) {
	for i := range s.Partitions {
		p := &s.Partitions[i]
		if !matches(p) {
			continue
		}
		for _, id := range p.Replicas {
			if n := s.Node(id); (n == nil || !n.Up) && !slices.Contains(ids, id) {
				ids = append(ids, id)
			}
		}
	}
	slices.Sort(ids)
	return ids
}

// minISRRemedy names the brokers for which partitions with too few replicas in sync wait. It is empty
// if all their brokers run. A lower minimum is no advice for a partition whose wait ends by itself.
func (s *Snapshot) minISRRemedy(names []client.PartitionName) string {
	absent := s.absentReplicas(func(p *client.PartitionState) bool { return !p.Offline() && p.UnderMinISR(s.MinISR[p.Topic]) })
	if absent == nil {
		return ""
	}
	heldBack, recovers := s.heldBackReplicas(), map[client.PartitionName]bool{}
	for _, p := range s.Partitions {
		if ids := heldBack[p.PartitionName]; ids != nil {
			recovers[p.PartitionName] = len(union(p.ISR, ids)) >= s.MinISR[p.Topic]
		}
	}
	names = slices.DeleteFunc(slices.Clone(names), func(name client.PartitionName) bool { return recovers[name] })
	if len(names) == 0 {
		return witnessRemedy(absent)
	}
	return fmt.Sprintf("start broker %s; if that is impossible, %s lets producers continue with fewer copies",
		text.JoinNumbers(absent), settingCommand(names, "min.insync.replicas=1"))
}

// lastCopyRemedy returns the remedy for a damaged replica without another one in sync.
func (s *Snapshot) lastCopyRemedy(name client.PartitionName) string {
	absent := s.absentReplicas(func(p *client.PartitionState) bool { return p.PartitionName == name })
	if absent == nil {
		return lossRemedy
	}
	return fmt.Sprintf("start broker %s, whose replica may have the records and repairs this one; "+
		"only if it is gone for good, millrace cluster accept-loss --force ends the wait", text.JoinNumbers(absent))
}

// settingCommand returns the command that gives a setting to the topic of the last partition.
func settingCommand(names []client.PartitionName, setting string) string {
	topic := names[len(names)-1].Topic
	command := fmt.Sprintf("millrace config set topic/%s %s", text.Printable(topic), setting)
	if slices.ContainsFunc(names, func(n client.PartitionName) bool { return n.Topic != topic }) {
		command += " (and the same for the other topics)"
	}
	return command
}
