package groupinfo

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/internal/base/concurrent"
	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/events"
)

// MarkQuiet sets Quiet in those wanted partitions of groups that have a member but no committed
// offset. librdkafka commits only where it has read, so a healthy member that starts at the end
// never commits in a partition with only old records. A member that hangs does not commit either.
//
// A partition is quiet if nothing has arrived in it since its member began. The evidence is that the
// member has committed a newer record elsewhere, because a member that starts at the end reads only
// later records. The commit of another member counts only if the partition is also older than the
// join of its own. That time is unknown with Kafka, and if the events cannot be read. A partition whose
// timestamps cannot be read is not quiet. If retention has deleted the committed records, the member's own
// commit is enough, because a healthy member would otherwise fail the check once its topic is empty.
func MarkQuiet(ctx context.Context, cl *client.Cluster, groups []Description, wanted func(PartitionLag) bool) {
	var affected []*Description
	var topics kadm.TopicsSet
	candidates := map[*Description][]*PartitionLag{}
	for i := range groups {
		g := &groups[i]
		for j, p := range g.Partitions {
			if g.Lag != nil && p.Member != "" && p.Committed == nil && p.End != nil && wanted(p) {
				candidates[g] = append(candidates[g], &g.Partitions[j])
				topics.Add(p.Topic, p.Partition)
			}
		}
		if candidates[g] != nil {
			affected = append(affected, g)
		}
	}
	if affected == nil {
		return
	}
	newest, _ := cl.ListMaxTimestampOffsets(ctx, topics.Topics()...) // a failed partition is missing or has an error
	joins := joinEvents(ctx, cl, affected)
	choices := make([]maybeQuiet, len(affected))
	lookups := map[int64]*lookup{} // groups with the same quiet partitions share a timestamp
	for i, g := range affected {
		q := &choices[i]
		q.choose(candidates[g], newest, joinTimes(g, joins[events.Shorten(g.Name)]))
		if lookups[q.latest] == nil {
			lookups[q.latest] = new(lookup)
		}
		for _, p := range g.Partitions {
			if len(q.olderThanMember) > 0 && hasCommittedRecords(p) {
				lookups[q.latest].topics.Add(p.Topic)
			}
		}
	}
	const atOnce = 100
	timestamps := slices.Collect(maps.Keys(lookups))
	_ = concurrent.Each(len(timestamps), atOnce, func(i int) error {
		if l := lookups[timestamps[i]]; l.topics != nil { // the client would ask for all topics
			l.firsts, _ = cl.ListOffsetsAfterMilli(ctx, timestamps[i]+1, l.topics.Topics()...) // a failed partition is missing or has an error
		}
		return nil
	})
	for i, g := range affected {
		committers := membersWithCommitsBeyond(g, lookups[choices[i].latest].firsts)
		emptied := membersWithDeletedCommits(g)
		for p, isOlder := range choices[i].olderThanMember {
			p.Quiet = committers[p.MemberID] || emptied[p.MemberID] || (isOlder && len(committers) > 0)
		}
	}
}

// lookup finds the first record after a timestamp in each partition of some topics.
type lookup struct {
	topics kadm.TopicsSet
	firsts kadm.ListedOffsets
}

// maybeQuiet has the partitions of a group that are quiet if it has committed a record after latest.
type maybeQuiet struct {
	olderThanMember map[*PartitionLag]bool // false if that is unknown
	latest          int64                  // the newest timestamp in these partitions
}

// choose leaves out the candidates that are known to have a record from after the join of their member.
func (q *maybeQuiet) choose(candidates []*PartitionLag, newest kadm.ListedOffsets, joined map[string]joinTime) {
	q.olderThanMember = map[*PartitionLag]bool{}
	for _, p := range candidates {
		record, ok := newest.Lookup(p.Topic, p.Partition)
		if !ok || record.Err != nil || record.Timestamp < 0 {
			continue
		}
		join := joined[p.MemberID]
		if isOlder := record.Timestamp < join.earliest.UnixMilli(); isOlder || !join.isExact {
			q.olderThanMember[p] = isOlder
			q.latest = max(q.latest, record.Timestamp)
		}
	}
}

// joinEvents returns the joins that the brokers remember, by group. Kafka does not report them.
func joinEvents(ctx context.Context, cl *client.Cluster, groups []*Description) map[string][]events.Event {
	filter := events.Filter{Kinds: []string{string(events.Joined), string(events.Replaced)}}
	if len(groups) == 1 {
		filter.Group = events.Shorten(groups[0].Name)
	}
	observer := cl.Observer()
	defer observer.Close()
	got, err := observer.Events(ctx, filter)
	if err != nil {
		return nil
	}
	byGroup := map[string][]events.Event{}
	for _, e := range got.List {
		byGroup[e.Group] = append(byGroup[e.Group], e)
	}
	return byGroup
}

// joinTime is the earliest time at which a member may have joined. It is zero if nothing is known.
type joinTime struct {
	earliest time.Time
	isExact  bool
}

// joinTimes returns the times at which the members of a group have joined, by their IDs.
func joinTimes(g *Description, joins []events.Event) map[string]joinTime {
	// The joins of equal clients within a short time are one event, which names only the last member.
	ofMember, ofClient := map[string]time.Time{}, map[string]time.Time{}
	for _, e := range joins {
		ofMember[e.Member] = e.Last
		if e.Count > 1 && ofClient[e.ClientID].IsZero() {
			ofClient[e.ClientID] = e.At
		}
	}
	joined := map[string]joinTime{}
	for _, m := range g.Members {
		at, isNamed := ofMember[m.ID]
		joined[m.ID] = joinTime{cmp.Or(at, ofClient[m.ClientID]), isNamed}
	}
	return joined
}

func hasCommittedRecords(p PartitionLag) bool {
	return p.Member != "" && p.Committed != nil && p.Start != nil && *p.Committed > *p.Start
}

// membersWithCommitsBeyond returns the IDs of the members whose committed offset in a partition is
// beyond the record that records lists for it.
func membersWithCommitsBeyond(g *Description, records kadm.ListedOffsets) map[string]bool {
	members := map[string]bool{}
	for _, p := range g.Partitions {
		record, ok := records.Lookup(p.Topic, p.Partition)
		if ok && hasCommittedRecords(p) && record.Err == nil && record.Timestamp >= 0 && record.Offset < *p.Committed {
			members[p.MemberID] = true
		}
	}
	return members
}

// membersWithDeletedCommits returns the IDs of the members that have a partition in which all records
// before the committed offset are deleted. Their timestamps are gone, so the commit may be recent.
func membersWithDeletedCommits(g *Description) map[string]bool {
	members := map[string]bool{}
	for _, p := range g.Partitions {
		if p.Committed != nil && p.Start != nil && *p.Committed > 0 && *p.Committed <= *p.Start {
			members[p.MemberID] = true
		}
	}
	return members
}

// QuietNote returns a line with the quiet partitions of a group, or "".
func QuietNote(group string, partitions []PartitionLag) string {
	var set kadm.TopicsSet
	for _, p := range partitions {
		if p.Quiet {
			set.Add(p.Topic, p.Partition)
		}
	}
	var topics []string
	for _, t := range client.PartitionsByTopic(set) {
		topics = append(topics, text.Printable(t.Topic)+":"+text.Ranges(t.Partitions))
	}
	if len(topics) == 0 {
		return ""
	}
	return fmt.Sprintf("note: --max-lag has not judged %s of group %q: they have no committed offset, but the group has committed records elsewhere that are newer or already deleted\n",
		strings.Join(topics, " "), group)
}
