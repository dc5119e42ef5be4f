package groupinfo

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/internal/client"
)

// describeShare describes share groups. Several members may have the same partition.
func describeShare(ctx context.Context, cl *client.Cluster, names []string, into map[string]Description) error {
	response, err := client.RetryUntilReady(ctx, cl, func(ctx context.Context) (kadm.DescribedShareGroups, error) {
		response, err := cl.DescribeShareGroups(ctx, names...)
		return response, errors.Join(err, groupsError(response, func(g kadm.DescribedShareGroup) (string, error) { return g.GroupID, g.Err }))
	})
	for _, g := range response {
		d := Description{Summary: Summary{g.GroupID, g.GroupState, "", Share, g.Coordinator.NodeID}, Assignor: g.Assignor, Members: []Member{},
			GroupEpoch: &g.GroupEpoch, AssignmentEpoch: &g.AssignmentEpoch}
		for _, m := range g.Members {
			d.Members = append(d.Members,
				Member{ID: m.MemberID, ClientID: m.ClientID, Host: m.ClientHost, Epoch: &m.MemberEpoch, Assignment: sorted(m.Assignment)})
		}
		if g.Err != nil {
			d.fail(g.Err)
		}
		into[g.GroupID] = d
	}
	return err
}

// ShareOffsets returns the start offset and the lag of each partition of a share group. Records
// below the start offset are acknowledged or archived. The offset is -1 until a member has read the
// partition. With an error of a partition it also returns the other partitions.
func ShareOffsets(ctx context.Context, cl *client.Cluster, group string) (kadm.ShareOffsets, error) {
	return client.RetryUntilReady(ctx, cl, func(ctx context.Context) (kadm.ShareOffsets, error) {
		response, err := cl.DescribeShareGroupOffsets(ctx, group)
		if err = errors.Join(err, response[group].Err); err != nil {
			return nil, err
		}
		return response[group].Offsets, response[group].Offsets.Error()
	})
}

// StartOffsets returns the known start offsets of a share group.
func StartOffsets(ctx context.Context, cl *client.Cluster, group string) (client.Partitions[int64], error) {
	offsets, err := ShareOffsets(ctx, cl, group)
	if err != nil {
		return nil, err
	}
	starts := client.Partitions[int64]{}
	offsets.Each(func(o kadm.ShareOffset) {
		if o.StartOffset >= 0 {
			starts.Set(o.Topic, o.Partition, o.StartOffset)
		}
	})
	return starts, nil
}

// SetStartOffsets moves a share group without members, and creates it if it does not exist. The
// group forgets which records behind the new offsets it has delivered.
func SetStartOffsets(ctx context.Context, cl *client.Cluster, group string, offsets kadm.Offsets) (kadm.AlterShareGroupOffsetsResponses, error) {
	response, err := client.RetryUntilReady(ctx, cl, func(ctx context.Context) (kadm.AlterShareGroupOffsetsResponses, error) {
		response, err := cl.AlterShareGroupOffsets(ctx, group, offsets)
		return response, errors.Join(err, response.Error())
	})
	if response != nil {
		return response, nil // it has the errors of the partitions
	}
	return nil, err
}

// sharePositions returns the start offsets of a share group in the form of committed offsets, and
// the lags that the broker knows.
func sharePositions(ctx context.Context, cl *client.Cluster, group string) (kadm.FetchOffsetsResponse, client.Partitions[int64]) {
	offsets, err := ShareOffsets(ctx, cl, group)
	if offsets == nil {
		return kadm.FetchOffsetsResponse{Group: group, Err: err}, nil
	}
	starts, lags := kadm.OffsetResponses{}, client.Partitions[int64]{}
	offsets.Each(func(o kadm.ShareOffset) {
		starts.Add(kadm.OffsetResponse{Offset: kadm.Offset{Topic: o.Topic, Partition: o.Partition, At: o.StartOffset}, Err: o.Err})
		if o.Err == nil && o.Lag >= 0 {
			lags.Set(o.Topic, o.Partition, o.Lag)
		}
	})
	return kadm.FetchOffsetsResponse{Group: group, Fetched: starts}, lags
}
