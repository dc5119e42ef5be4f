package groupinfo

import (
	"cmp"
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/client"
)

// offsetsPerResponse is the size at which PartitionsOf aims. It keeps the memory small, and lets a
// response pass a slow link within the timeout.
const offsetsPerResponse = 20_000

// PartitionsOf returns the partitions in which groups have a position, by the names of the groups.
// The error about a group is put into its description. Any error except GROUP_ID_NOT_FOUND ends the
// query, and the groups that were not asked for get it, too.
//
// The size of each batch follows from the offsets in the one before. If a batch gets no response, it
// may have been too large, so its groups are asked for one at a time.
func PartitionsOf(ctx context.Context, cl *client.Cluster, groups []Description) map[string]kadm.TopicsSet {
	all := make(map[string]kadm.TopicsSet, len(groups))
	var failed error
	for size, alone := 1, 0; len(groups) > 0 && failed == nil; {
		if alone > 0 {
			size = 1
			alone--
		}
		batch := groups[:min(size, len(groups))]
		fetched, _ := fetchPositions(ctx, cl, batch)
		if len(batch) > 1 && lacksResponse(fetched) {
			alone = len(batch)
			continue
		}
		offsets := 0
		for i := range batch {
			r, set := fetched[batch[i].Name], kadm.TopicsSet{}
			if err := cmp.Or(r.Err, r.Fetched.Error()); err != nil {
				batch[i].fail(err)
				if !errors.Is(err, kerr.GroupIDNotFound) {
					failed = cmp.Or(failed, err)
				}
			}
			r.Fetched.Each(func(o kadm.OffsetResponse) {
				offsets++
				if o.At >= 0 {
					set.Add(o.Topic, o.Partition)
				}
			})
			all[batch[i].Name] = set
		}
		groups = groups[len(batch):]
		size = max(min(8*size, client.NamesPerRequest, len(batch)*offsetsPerResponse/max(offsets, 1)), 1)
	}
	for i := range groups {
		groups[i].fail(failed)
	}
	return all
}

// lacksResponse reports whether a group has an error that no broker has returned.
func lacksResponse(fetched kadm.FetchOffsetsResponses) bool {
	for _, r := range fetched {
		if _, isResponse := errors.AsType[*kerr.Error](r.Err); r.Err != nil && !isResponse {
			return true
		}
	}
	return false
}
