package groupinfo

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
)

// PartitionLag is the lag of a group in one partition. Unknown values are null.
type PartitionLag struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Committed *int64 `json:"committed_offset"` // committed offset; for a share group, its start offset
	Start     *int64 `json:"start_offset"`
	End       *int64 `json:"end_offset"`
	Lag       *int64 `json:"lag"`
	AgeMs     *int64 `json:"age_ms"` // age of the oldest unread record; set by Timer.Add
	MemberID  string `json:"member_id,omitempty"`
	Metadata  string `json:"metadata,omitempty"`
	Note      string `json:"note,omitempty"`
	Member    string `json:"-"`
	Deleted   bool   `json:"-"` // the partition does not exist any more
	readers   int    // members with the partition; only a share group has several
	Quiet     bool   `json:"-"` // it has no committed offset, and no record has arrived since its member began; set by MarkQuiet
}

// Lags returns groups with the lag of each partition that has a committed offset or a member.
func Lags(ctx context.Context, cl *client.Cluster, names ...string) (groups []Description, missing, err error) {
	groups, missing, err = Describe(ctx, cl, names...)
	if err == nil {
		err = AddLags(ctx, cl, groups)
	}
	if err != nil {
		return nil, nil, err
	}
	return groups, missing, nil
}

// AddLags sets the partitions and the lags of described groups.
func AddLags(ctx context.Context, cl *client.Cluster, groups []Description) error {
	fetched, shareLags := fetchPositions(ctx, cl, groups)
	for i := range groups {
		if err := fetched[groups[i].Name].Err; err != nil {
			groups[i].fail(err)
		}
	}
	if len(groups) == 1 && groups[0].Err != nil {
		return fmt.Errorf("group %q: %w", groups[0].Name, groups[0].Err)
	}
	topics := kadm.TopicsSet{}
	for _, g := range groups {
		for topic := range fetched[g.Name].Fetched {
			topics.Add(topic)
		}
		for _, m := range g.Members {
			for _, t := range m.Assignment {
				topics.Add(t.Topic)
			}
		}
	}
	all, err := cl.Bounds(ctx, topics.Topics()...)
	if err != nil {
		return err
	}
	for i := range groups {
		groups[i].Partitions = partitionLags(groups[i].Members, fetched[groups[i].Name].Fetched, all)
		for j := range groups[i].Partitions {
			p := &groups[i].Partitions[j]
			if lag, ok := shareLags[groups[i].Name][p.Topic][p.Partition]; ok {
				p.Lag = &lag
			}
		}
		groups[i].Lag, _ = SumLag(groups[i].Partitions)
	}
	return nil
}

// fetchPositions returns the offsets at which groups continue. For share groups it also returns the
// lags, because only the broker knows which records behind the start offset are done.
func fetchPositions(ctx context.Context, cl *client.Cluster, groups []Description) (kadm.FetchOffsetsResponses, map[string]client.Partitions[int64]) {
	positions, shareLags := make(kadm.FetchOffsetsResponses, len(groups)), map[string]client.Partitions[int64]{}
	var names []string
	for _, g := range groups {
		if g.Type == Share {
			positions[g.Name], shareLags[g.Name] = sharePositions(ctx, cl, g.Name)
		} else {
			names = append(names, g.Name)
		}
	}
	err := cl.InBatches(ctx, names, func(batch []string) error {
		fetched, err := client.RetryUntilReady(ctx, cl, func(ctx context.Context) (kadm.FetchOffsetsResponses, error) {
			fetched := cl.FetchManyOffsets(ctx, batch...)
			ofGroups := groupsError(fetched, func(r kadm.FetchOffsetsResponse) (string, error) { return r.Group, r.Err })
			// Partitions get UNKNOWN_TOPIC_ID if their topic is deleted before the client has found its name.
			ofPartitions := groupsError(fetched, func(r kadm.FetchOffsetsResponse) (string, error) { return r.Group, r.Fetched.Error() })
			return fetched, cmp.Or(ofGroups, ofPartitions)
		})
		maps.Copy(positions, fetched)
		return err
	})
	for _, g := range groups {
		if _, asked := positions[g.Name]; !asked {
			positions[g.Name] = kadm.FetchOffsetsResponse{Group: g.Name, Err: err}
		}
	}
	return positions, shareLags
}

// partitionLags computes the lags from the committed offsets and the bounds of the partitions.
func partitionLags(members []Member, committed kadm.OffsetResponses, all client.Partitions[client.Bounds]) []PartitionLag {
	lags := client.Partitions[*PartitionLag]{}
	at := func(topic string, partition int32) *PartitionLag {
		if lags[topic][partition] == nil {
			lags.Set(topic, partition, &PartitionLag{Topic: topic, Partition: partition})
		}
		return lags[topic][partition]
	}
	for _, m := range members {
		for _, t := range m.Assignment {
			for _, partition := range t.Partitions {
				p := at(t.Topic, partition)
				if p.readers++; p.readers == 1 {
					p.MemberID, p.Member = m.ID, m.DisplayName()
				} else {
					p.MemberID, p.Member = "", text.Counted(p.readers, "member")
				}
			}
		}
	}
	committed.Each(func(o kadm.OffsetResponse) {
		p := at(o.Topic, o.Partition)
		if o.Err != nil {
			p.Note = o.Err.Error()
		} else if o.At >= 0 {
			p.Committed, p.Metadata = &o.At, o.Metadata
		}
	})
	sorted := []PartitionLag{}
	for topic, ofTopic := range lags {
		for partition, p := range ofTopic {
			b, ok := all[topic][partition]
			switch p.Deleted = !ok; {
			case !ok && all[topic] == nil:
				p.Note = "the topic does not exist any more"
			case !ok:
				p.Note = "the partition does not exist any more"
			case b.Err != nil:
				p.Note = b.Err.Error()
			default:
				p.compare(b)
			}
			sorted = append(sorted, *p)
		}
	}
	slices.SortFunc(sorted, func(a, b PartitionLag) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return sorted
}

func (p *PartitionLag) compare(b client.Bounds) {
	p.Start, p.End = &b.Start, &b.End
	if p.Committed == nil {
		return
	}
	p.Lag = new(max(0, b.End-*p.Committed))
	switch {
	case *p.Committed < b.Start:
		p.Note = fmt.Sprintf("deleted without being read: %s", text.Counted(int(b.Start-*p.Committed), "offset"))
	case *p.Committed > b.End:
		p.Note = "the committed offset is after the end"
	}
}

// SumLag returns the sum and the largest value of the lags, or nil if no partition has a committed
// offset.
func SumLag(partitions []PartitionLag) (sum, furthest *int64) {
	for _, p := range partitions {
		if p.Lag == nil {
			continue
		}
		if sum == nil {
			sum, furthest = new(int64), new(int64)
		}
		*sum += *p.Lag
		*furthest = max(*furthest, *p.Lag)
	}
	return sum, furthest
}

// SumUnread is SumLag without the partitions in which only markers and aborted records remain.
// Timer.Add finds those. Kafka does not tell them, so there the result is that of SumLag.
func SumUnread(partitions []PartitionLag) (sum, furthest *int64) {
	return SumLag(slices.DeleteFunc(slices.Clone(partitions), func(p PartitionLag) bool { return p.AgeMs != nil && *p.AgeMs == 0 }))
}
