package groupinfo

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/events"
)

// MarkQuiet sets Quiet in those wanted partitions of a group that have a member but no committed
// offset. librdkafka commits only where it has read, so a healthy member that starts at the end
// never commits in a partition with only old records. A member that hangs does not commit either.
//
// The partitions are quiet if nothing has arrived in them since their members began. The evidence is
// that the group has committed a newer record elsewhere, because a group that starts at the end reads
// only later records. Another member may have committed it, so the partitions must also be older than
// the joins of their own members. If those are unknown, the group must have committed a newer record
// wherever it has read. After an error no partition is quiet.
func MarkQuiet(ctx context.Context, cl *client.Cluster, g *Description, wanted func(PartitionLag) bool) {
	var candidates, quiet []*PartitionLag
	var topics kadm.TopicsSet
	for i, p := range g.Partitions {
		if p.Member != "" && p.Committed == nil && p.End != nil && wanted(p) {
			candidates = append(candidates, &g.Partitions[i])
			topics.Add(p.Topic, p.Partition)
		}
	}
	if candidates == nil || g.Lag == nil {
		return
	}
	newest, _ := cl.ListMaxTimestampOffsets(ctx, topics.Topics()...) // a failed partition is missing or has an error
	joined := joinTimes(ctx, cl, g)
	latest, knowsJoins := int64(0), true
	for _, p := range candidates {
		record, ok := newest.Lookup(p.Topic, p.Partition)
		began, isKnown := joined[p.MemberID]
		if ok && record.Err == nil && record.Timestamp >= 0 && (!isKnown || record.Timestamp < began.UnixMilli()) {
			quiet = append(quiet, p)
			latest = max(latest, record.Timestamp)
			knowsJoins = knowsJoins && isKnown
		}
	}
	if newer, others := countCommitsAfter(ctx, cl, g, latest); newer > 0 && (knowsJoins || others == 0) {
		for _, p := range quiet {
			p.Quiet = true
		}
	}
}

// joinTimes returns the times at which members have joined, by their IDs, as far as the brokers
// remember them. Kafka does not report these times.
func joinTimes(ctx context.Context, cl *client.Cluster, g *Description) map[string]time.Time {
	observer := cl.Observer()
	defer observer.Close()
	got, err := observer.Events(ctx, events.Filter{Group: events.Shorten(g.Name), Kinds: []string{string(events.Joined), string(events.Replaced)}})
	if err != nil {
		return nil
	}
	// The joins of equal clients within a short time are one event, which names only the last member.
	ofMember, ofClient := map[string]time.Time{}, map[string]time.Time{}
	for _, e := range got.List {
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

// countCommitsAfter counts the assigned partitions in which a group has committed records. newer
// counts those in which such a record is newer than timestamp, and others counts the rest.
func countCommitsAfter(ctx context.Context, cl *client.Cluster, g *Description, timestamp int64) (newer, others int) {
	var topics kadm.TopicsSet
	for _, p := range g.Partitions {
		if p.Member != "" && p.Committed != nil && p.Start != nil && *p.Committed > *p.Start {
			topics.Add(p.Topic, p.Partition)
		}
	}
	if topics == nil { // the client would ask for all topics
		return 0, 0
	}
	firsts, _ := cl.ListOffsetsAfterMilli(ctx, timestamp+1, topics.Topics()...) // a failed partition is missing or has an error
	for _, p := range g.Partitions {
		switch first, ok := firsts.Lookup(p.Topic, p.Partition); {
		case !topics.Lookup(p.Topic, p.Partition):
		case ok && first.Err == nil && first.Timestamp >= 0 && first.Offset < *p.Committed:
			newer++
		default:
			others++
		}
	}
	return newer, others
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
