package groupinfo

import (
	"cmp"
	"context"
	"fmt"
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
// timestamps cannot be read is not quiet.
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
	const atOnce = 100 // each group needs a request of its own, because it has its own timestamp
	_ = concurrent.Each(len(affected), atOnce, func(i int) error {
		g := affected[i]
		markQuiet(ctx, cl, g, candidates[g], newest, joinTimes(g, joins[events.Shorten(g.Name)]))
		return nil
	})
}

func markQuiet(ctx context.Context, cl *client.Cluster, g *Description, candidates []*PartitionLag, newest kadm.ListedOffsets, joined map[string]time.Time) {
	var quiet []*PartitionLag
	var latest int64
	for _, p := range candidates {
		record, ok := newest.Lookup(p.Topic, p.Partition)
		began, isKnown := joined[p.MemberID]
		if ok && record.Err == nil && record.Timestamp >= 0 && (!isKnown || record.Timestamp < began.UnixMilli()) {
			quiet = append(quiet, p)
			latest = max(latest, record.Timestamp)
		}
	}
	committers := membersWithCommitsAfter(ctx, cl, g, latest)
	for _, p := range quiet {
		_, isKnown := joined[p.MemberID]
		p.Quiet = committers[p.MemberID] || (isKnown && len(committers) > 0)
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

// joinTimes returns the times at which the members of a group have joined, by their IDs.
func joinTimes(g *Description, joins []events.Event) map[string]time.Time {
	// The joins of equal clients within a short time are one event, which names only the last member.
	ofMember, ofClient := map[string]time.Time{}, map[string]time.Time{}
	for _, e := range joins {
		ofMember[e.Member] = e.Last
		if e.Count > 1 && ofClient[e.ClientID].IsZero() {
			ofClient[e.ClientID] = e.At
		}
	}
	joined := map[string]time.Time{}
	for _, m := range g.Members {
		if at := cmp.Or(ofMember[m.ID], ofClient[m.ClientID]); !at.IsZero() {
			joined[m.ID] = at
		}
	}
	return joined
}

// membersWithCommitsAfter returns the IDs of the members that have a partition with a committed
// record that is newer than timestamp.
func membersWithCommitsAfter(ctx context.Context, cl *client.Cluster, g *Description, timestamp int64) map[string]bool {
	var topics kadm.TopicsSet
	for _, p := range g.Partitions {
		if p.Member != "" && p.Committed != nil && p.Start != nil && *p.Committed > *p.Start {
			topics.Add(p.Topic, p.Partition)
		}
	}
	if topics == nil { // the client would ask for all topics
		return nil
	}
	firsts, _ := cl.ListOffsetsAfterMilli(ctx, timestamp+1, topics.Topics()...) // a failed partition is missing or has an error
	members := map[string]bool{}
	for _, p := range g.Partitions {
		first, ok := firsts.Lookup(p.Topic, p.Partition)
		if ok && topics.Lookup(p.Topic, p.Partition) && first.Err == nil && first.Timestamp >= 0 && first.Offset < *p.Committed {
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
	return fmt.Sprintf("note: --max-lag has not judged %s of group %q: they have no committed offset, but the group has committed newer records elsewhere\n",
		strings.Join(topics, " "), group)
}
