package groupinfo

import (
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
// join of its own. That time is unknown with Kafka, and if the events cannot be read.
//
// The member's own commit is enough if there are no timestamps to compare, because the records lack
// them, were deleted, or cannot be read in time.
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
	// Old records may be in a bucket that is down, and the lags themselves do not need it.
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout/3)
	defer cancel()
	newest, _ := searcher(cl, 1).ListMaxTimestampOffsets(ctx, topics.Topics()...) // a failed partition is missing or has an error
	joins := joinEvents(ctx, cl, affected)
	ofGroups := make([]maybeQuiet, len(affected))
	for i, g := range affected {
		ofGroups[i] = maybeQuiet{group: g, joined: joinTimes(joins[events.Shorten(g.Name)])}
		ofGroups[i].choose(candidates[g], newest)
	}
	// One search for each group usually suffices. Its timestamp may be too late for some members.
	markByNewerCommits(ctx, cl, ofGroups)
	var ofMembers []maybeQuiet
	for _, q := range ofGroups {
		ofMembers = append(ofMembers, q.restByMember(newest)...)
	}
	markByNewerCommits(ctx, cl, ofMembers)
	markByCommitsWithoutRecords(ctx, cl, ofMembers)
}

// markByNewerCommits sets Quiet if a record after the latest timestamp was committed.
func markByNewerCommits(ctx context.Context, cl *client.Cluster, choices []maybeQuiet) {
	lookups := map[int64]*lookup{} // groups with the same quiet partitions share a timestamp
	for _, q := range choices {
		if lookups[q.latest] == nil {
			lookups[q.latest] = new(lookup)
		}
		q.addCommittedTopics(&lookups[q.latest].topics)
	}
	const atOnce = 100
	timestamps := slices.Collect(maps.Keys(lookups))
	admin := searcher(cl, min(len(timestamps), atOnce))
	_ = concurrent.Each(len(timestamps), atOnce, func(i int) error {
		lookups[timestamps[i]].search(ctx, admin, timestamps[i]+1)
		return nil
	})
	for _, q := range choices {
		committers, unknown := membersWhere(q.group, lookups[q.latest].firsts, isBeforeCommit)
		for p, isOlder := range q.olderThanMember {
			p.Quiet = committers[p.MemberID] || unknown[p.MemberID] || (isOlder && len(committers) > 0)
		}
	}
}

// markByCommitsWithoutRecords sets Quiet if the member has a commit before which no record with a
// timestamp exists, as after retention or compaction.
func markByCommitsWithoutRecords(ctx context.Context, cl *client.Cluster, choices []maybeQuiet) {
	var oldest lookup
	for _, q := range choices {
		q.addCommittedTopics(&oldest.topics)
	}
	oldest.search(ctx, searcher(cl, 1), 0)
	for _, q := range choices {
		committers, unknown := membersWhere(q.group, oldest.firsts, func(first kadm.ListedOffset, committed int64) bool {
			return !isBeforeCommit(first, committed)
		})
		for p := range q.olderThanMember {
			p.Quiet = p.Quiet || committers[p.MemberID] || unknown[p.MemberID]
		}
	}
}

// searcher returns a client for a number of simultaneous searches by time. It limits how long the
// broker waits for the bucket, because even a cancelled search delays the later requests of its
// connection. The searches share a tenth of the timeout.
func searcher(cl *client.Cluster, searches int) *kadm.Client {
	admin := kadm.NewClient(cl.Raw)
	wait := min(cl.Timeout/10, time.Minute) / time.Duration(max(searches, 1))
	admin.SetTimeoutMillis(int32(max(wait.Milliseconds(), 1)))
	return admin
}

// lookup finds the first record after a timestamp in each partition of some topics.
type lookup struct {
	topics kadm.TopicsSet
	firsts kadm.ListedOffsets
}

func (l *lookup) search(ctx context.Context, admin *kadm.Client, from int64) {
	if l.topics != nil { // the client would ask for all topics
		l.firsts, _ = admin.ListOffsetsAfterMilli(ctx, from, l.topics.Topics()...) // a failed partition is missing or has an error
	}
}

// maybeQuiet has the partitions of a group that are quiet if it has committed a record after latest.
type maybeQuiet struct {
	group           *Description
	joined          map[string]time.Time   // by member ID
	olderThanMember map[*PartitionLag]bool // false if that is unknown
	latest          int64                  // the newest timestamp in these partitions
}

// choose leaves out the candidates that are known to have a record from after the join of their member.
func (q *maybeQuiet) choose(candidates []*PartitionLag, newest kadm.ListedOffsets) {
	q.olderThanMember = map[*PartitionLag]bool{}
	for _, p := range candidates {
		record, ok := newest.Lookup(p.Topic, p.Partition)
		joined, hasJoin := q.joined[p.MemberID]
		hasTime := ok && record.Err == nil && record.Timestamp >= 0
		isOlder := hasTime && hasJoin && record.Timestamp < joined.UnixMilli()
		if isOlder || !hasTime || !hasJoin {
			q.olderThanMember[p] = isOlder
			q.latest = max(q.latest, record.Timestamp)
		}
	}
}

// restByMember divides the partitions that are not quiet yet among their members.
func (q *maybeQuiet) restByMember(newest kadm.ListedOffsets) (rest []maybeQuiet) {
	byMember := map[string][]*PartitionLag{}
	for p := range q.olderThanMember {
		if !p.Quiet {
			byMember[p.MemberID] = append(byMember[p.MemberID], p)
		}
	}
	for _, partitions := range byMember {
		one := maybeQuiet{group: q.group, joined: q.joined}
		one.choose(partitions, newest)
		rest = append(rest, one)
	}
	return rest
}

// addCommittedTopics adds the topics whose commits could show that a partition is quiet.
func (q *maybeQuiet) addCommittedTopics(topics *kadm.TopicsSet) {
	for _, p := range q.group.Partitions {
		if len(q.olderThanMember) > 0 && hasCommit(p) {
			topics.Add(p.Topic)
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

// joinTimes returns the times at which members have joined, by their IDs. The joins of equal clients
// within a short time are one event, which names only the last member, so the others are missing.
func joinTimes(joins []events.Event) map[string]time.Time {
	joined := map[string]time.Time{}
	for _, e := range joins {
		joined[e.Member] = e.Last
	}
	return joined
}

func hasCommit(p PartitionLag) bool { return p.Member != "" && p.Committed != nil && *p.Committed > 0 }

// isBeforeCommit reports whether a search by time has found a record that the group has committed.
func isBeforeCommit(found kadm.ListedOffset, committed int64) bool {
	return found.Timestamp >= 0 && found.Offset < committed
}

// membersWhere returns the IDs of the members with a partition whose search result and committed
// offset match, and of those with a committed partition whose search has failed.
func membersWhere(g *Description, results kadm.ListedOffsets, match func(kadm.ListedOffset, int64) bool) (matching, unknown map[string]bool) {
	matching, unknown = map[string]bool{}, map[string]bool{}
	for _, p := range g.Partitions {
		found, ok := results.Lookup(p.Topic, p.Partition)
		switch {
		case !hasCommit(p):
		case !ok || found.Err != nil:
			unknown[p.MemberID] = true
		case match(found, *p.Committed):
			matching[p.MemberID] = true
		}
	}
	return matching, unknown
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
	return fmt.Sprintf("note: --max-lag has not judged %s of group %q: they have no committed offset, "+
		"but the group has committed records elsewhere that are newer or of unknown age\n",
		strings.Join(topics, " "), group)
}
