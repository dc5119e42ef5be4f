package groupinfo

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/client"
)

// offsetsPerResponse is the number of offsets that DescribeWithPartitions tries to get in one response.
// It keeps the memory small, and lets a response pass a slow link within the timeout.
const offsetsPerResponse = 20_000

// DescribeWithPartitions is DescribeListed with the partitions in which each group has a position, by
// the names of the groups. Any error except GROUP_ID_NOT_FOUND ends the query, and the groups that
// were not asked for get it, too.
//
// The size of each batch follows from the offsets in the one before. If a batch gets no response, it
// may have been too large, so its groups are asked for one at a time.
func DescribeWithPartitions(ctx context.Context, cl *client.Cluster, listed []Summary) (groups []Description, partitions map[string]kadm.TopicsSet) {
	partitions = make(map[string]kadm.TopicsSet, len(listed))
	var failed error
	for size, alone := 1, 0; len(listed) > 0 && failed == nil; {
		if alone > 0 {
			size = 1
			alone--
		}
		batch := DescribeListed(ctx, cl, listed[:min(size, len(listed))])
		offsets := 0
		if !slices.ContainsFunc(batch, lacksResponse) {
			offsets = addPartitions(ctx, cl, batch, partitions)
		}
		if len(batch) > 1 && slices.ContainsFunc(batch, lacksResponse) {
			alone = len(batch)
			continue
		}
		for _, g := range batch {
			if !errors.Is(g.Err, kerr.GroupIDNotFound) {
				failed = cmp.Or(failed, g.Err)
			}
		}
		groups, listed = append(groups, batch...), listed[len(batch):]
		size = max(min(8*size, client.NamesPerRequest, len(batch)*offsetsPerResponse/max(offsets, 1)), 1)
	}
	for _, g := range listed {
		d := Description{Summary: g}
		d.fail(failed)
		groups = append(groups, d)
	}
	return groups, partitions
}

// addPartitions fetches the positions of groups, and returns their number. The error about a group is
// put into its description.
func addPartitions(ctx context.Context, cl *client.Cluster, groups []Description, into map[string]kadm.TopicsSet) (offsets int) {
	fetched, _ := fetchPositions(ctx, cl, groups)
	for i := range groups {
		r, set := fetched[groups[i].Name], kadm.TopicsSet{}
		if err := cmp.Or(r.Err, r.Fetched.Error()); err != nil {
			groups[i].fail(err)
		}
		r.Fetched.Each(func(o kadm.OffsetResponse) {
			offsets++
			if o.At >= 0 {
				set.Add(o.Topic, o.Partition)
			}
		})
		into[groups[i].Name] = set
	}
	return offsets
}

// lacksResponse reports whether a group has an error that no broker has returned.
func lacksResponse(g Description) bool {
	_, isResponse := errors.AsType[*kerr.Error](g.Err)
	return g.Err != nil && !isResponse
}
