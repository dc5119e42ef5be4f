package meta

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/millrace/millrace/wire"
)

// LinkFindings has the changes that a node has derived from the source of a link. Findings that no
// longer apply, for example to a topic that was promoted meanwhile, are ignored.
type LinkFindings struct {
	SourceCluster string // ClusterLink.SourceCluster, because a link's name may be used again
	At            int64  // when the source was read, in ms since 1970

	AddACLs, RemoveACLs []ACL        `json:",omitempty"` // at most 10,000 each
	New                 []NewCopy    `json:",omitempty"` // with at most MaxPartitionsPerRequest partitions
	Changed             []CopyChange `json:",omitempty"` // at most one for each topic
}

// NewCopy asks for the copy of a topic.
type NewCopy struct {
	Name        string
	SourceID    wire.UUID
	Partitions  int32
	LeaderEpoch int32             // the highest of its partitions at the source
	Configs     map[string]string // all settings, including those of the link
}

// CopyChange changes a topic that follows its source. Zero fields change nothing.
type CopyChange struct {
	ID         wire.UUID
	Stop       string            `json:",omitempty"` // the reason to stop the topic
	CaughtUp   bool              `json:",omitempty"` // the copy has all that the source had at LinkFindings.At
	Partitions int32             `json:",omitempty"`
	Configs    map[string]string `json:",omitempty"` // the settings to set
	// Missed reports the Count offsets below End. A range is counted once, however often it is reported.
	// It is ignored below MissedLevel.
	Missed *MissedOffsets `json:",omitempty"`
}

func (f *LinkFindings) decide(im *Image, l *ClusterLink, rules *Rules, rand Rand) ([]Record, map[string]string, error) {
	if f.SourceCluster != l.SourceCluster {
		return nil, nil, refused(wire.InconsistentClusterID, "The link %s follows another cluster now.", l.Name)
	}
	reasons := map[string]string{}
	acls, err := f.changeACLs(im, l, reasons)
	if err != nil {
		return nil, nil, err
	}
	changed := f.changeCopies(im, l, rules, rand, reasons)
	if slices.ContainsFunc(changed, hasMissed) {
		changed = append(raiseTo(im, MissedLevel), changed...)
	}
	return withRisingLevels(slices.Concat(acls, changed, f.createCopies(im, l, rules, rand, reasons))), reasons, nil
}

func hasMissed(r Record) bool {
	c, ok := r.(TopicCopyRecord)
	return ok && len(c.Copy.Missed) > 0
}

// addMissed counts the part of a range that lies above the earlier ones, and reports whether there is any.
func (c *TopicCopy) addMissed(m MissedOffsets) bool {
	sum := MissedOffsets{Partition: m.Partition}
	at, found := c.findMissed(m.Partition)
	if found {
		sum = c.Missed[at]
	}
	if m.Count <= 0 || m.End <= sum.End {
		return false
	}
	sum.Count += min(m.Count, m.End-sum.End)
	sum.End = m.End
	c.Missed = slices.Clone(c.Missed)
	if found {
		c.Missed[at] = sum
	} else {
		c.Missed = slices.Insert(c.Missed, at, sum)
	}
	return true
}

// changeACLs does not adopt an ACL that exists already, so the link never removes one of an operator.
func (f *LinkFindings) changeACLs(im *Image, l *ClusterLink, reasons map[string]string) ([]Record, error) {
	if l.ACLs == NoACLs {
		return nil, nil
	}
	created, results, err := CreateACLs(im, f.AddACLs)
	if err != nil {
		return nil, err
	}
	denialRefused := false
	for i, result := range results {
		if result.Code != wire.None {
			reasons[f.AddACLs[i].String()] = result.Message
			denialRefused = denialRefused || f.AddACLs[i].Permission == Deny
		}
	}
	var rs []Record
	for _, r := range created {
		if a := r.(ACLRecord).ACL; a.Permission == Deny || !denialRefused {
			rs = append(rs, r, LinkedACLRecord{l.Name, a})
		}
	}
	removed := map[ACL]bool{}
	for _, a := range f.RemoveACLs {
		if owner, _ := getKey(im.linkedACLs, a); owner == l.Name && !removed[a] {
			removed[a] = true
			rs = append(rs, ACLRecord{ACL: a, Remove: true})
		}
	}
	return rs, nil
}

// RefusedCopies returns the reasons for which a decision would refuse topics of New, by their names.
// The link need not exist yet.
func (f *LinkFindings) RefusedCopies(im *Image, l *ClusterLink, rules *Rules, rand Rand) map[string]string {
	reasons := map[string]string{}
	f.createCopies(im, l, rules, rand, reasons)
	return reasons
}

func (f *LinkFindings) createCopies(im *Image, l *ClusterLink, rules *Rules, rand Rand, reasons map[string]string) []Record {
	var topics []NewTopic
	copies := map[string]TopicCopy{}
	selects := l.Selector()
	for _, n := range f.New {
		switch t := im.TopicByName(n.Name); {
		case !selects(n.Name), t != nil && t.Copy != nil && t.Copy.Link == l.Name:
		case n.LeaderEpoch > math.MaxInt32/2:
			reasons[n.Name] = fmt.Sprintf("The source's leader epoch %d leaves no room for the epochs of a copy.", n.LeaderEpoch)
		default:
			topics = append(topics, NewTopic{Name: n.Name, Partitions: n.Partitions, ReplicationFactor: cmp.Or(l.ReplicationFactor, -1),
				Configs: configValues(n.Configs)})
			copies[n.Name] = TopicCopy{Link: l.Name, SourceID: n.SourceID, OwnFrom: max(0, n.LeaderEpoch) + RestoreEpochs, State: Copying, CurrentAt: f.At}
		}
	}
	rs, results := CreateTopics(im, topics, rules, rand)
	var ownFrom int32
	for i, r := range rs {
		switch r := r.(type) {
		case TopicRecord:
			ownFrom = copies[r.Name].OwnFrom
		case PartitionRecord:
			r.Partition.LeaderEpoch = ownFrom
			rs[i] = r
		}
	}
	for _, result := range results {
		if result.Code == wire.None {
			rs = append(rs, TopicCopyRecord{result.ID, copies[result.Name]})
		} else {
			reasons[result.Name] = result.Message
		}
	}
	return rs
}

func (f *LinkFindings) changeCopies(im *Image, l *ClusterLink, rules *Rules, rand Rand, reasons map[string]string) []Record {
	var rs, altered []Record
	var pool listPool
	room := maxAllConfigBytes - im.configBytes
	partitionRoom := MaxPartitionsPerRequest // the next findings add the rest
	seen := map[wire.UUID]bool{}
	for _, c := range f.Changed {
		t := im.TopicByID(c.ID)
		if t == nil || !t.Copy.Follows() || t.Copy.Link != l.Name || seen[c.ID] {
			continue
		}
		seen[c.ID] = true
		next := *t.Copy
		if c.Stop != "" {
			next.State, next.Reason = Stopped, c.Stop
			rs = append(rs, TopicCopyRecord{t.ID, next})
			continue
		}
		if c.CaughtUp {
			next.CurrentAt = f.At
			if next.State == Copying {
				next.State = Following
			}
		}
		storable := c.Missed != nil && im.ReachableLevel() >= MissedLevel && c.Missed.Partition >= 0 && int(c.Missed.Partition) < len(t.Partitions)
		if (storable && next.addMissed(*c.Missed)) || c.CaughtUp {
			rs = append(rs, TopicCopyRecord{t.ID, next})
		}
		if more := min(int(c.Partitions)-len(t.Partitions), partitionRoom); more > 0 {
			added, result := createPartitions(im, &MorePartitions{Name: t.Name, Count: int32(len(t.Partitions) + more)}, &pool, rand)
			if result.Code != wire.None {
				reasons[t.Name] = result.Message
			}
			partitionRoom -= len(added)
			rs = append(rs, added...)
		}
		if len(c.Configs) > 0 {
			change := ResourceChange{Resource: Resource{TopicResource, t.Name}}
			for _, v := range configValues(c.Configs) {
				change.Changes = append(change.Changes, ConfigChange{Name: v.Name, Value: v.Value})
			}
			set, result := alterResource(im, &change, NoLeader, rules, &room)
			if result.Code != wire.None {
				reasons[t.Name] = result.Message
			}
			altered = append(altered, set...)
		}
	}
	return slices.Concat(altered, followSettings(im, altered, rules), rs)
}

func configValues(m map[string]string) (values []ConfigValue) {
	for _, name := range slices.Sorted(maps.Keys(m)) {
		values = append(values, ConfigValue{Name: name, Value: m[name]})
	}
	return values
}
