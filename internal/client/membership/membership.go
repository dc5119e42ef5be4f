// Package membership keeps a consumer in its group while it handles records slowly, and tells the
// errors that a member gets over from the others.
package membership

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/client"
)

// portion is the number of records that a member handles before it attends to its group again. Even
// a slow member must handle them within the rebalance timeout of 60 s.
const portion = 100

// Poll returns the next portion of records for a member of a consumer group. With a nil context it
// does not wait.
func Poll(ctx context.Context, kc *kgo.Client) kgo.Fetches {
	fetches := kc.PollRecords(ctx, portion)
	// The client reports a damaged batch with each portion of the records before it, and the caller
	// stops at the first report.
	damaged := false
	fetches.EachPartition(func(p kgo.FetchTopicPartition) { damaged = damaged || (p.Err != nil && len(p.Records) > 0) })
	if damaged {
		var noWait context.Context
		fetches = append(fetches, kc.PollFetches(noWait)...)
	}
	return fetches
}

// Commit commits offsets, and returns the error of the request or of a partition.
func Commit(ctx context.Context, kc *kgo.Client, offsets client.Partitions[kgo.EpochOffset]) (err error) {
	kc.CommitOffsetsSync(ctx, offsets,
		func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, response *kmsg.OffsetCommitResponse, failed error) {
			if err = failed; err != nil {
				return
			}
			for _, t := range response.Topics {
				for _, p := range t.Partitions {
					if code := kerr.ErrorForCode(p.ErrorCode); code != nil {
						err = code
					}
				}
			}
		})
	return err
}

// GroupChanged reports whether an error is due to a rebalance, after which the client joins again.
func GroupChanged(err error) bool {
	causes := []error{kerr.RebalanceInProgress, kerr.IllegalGeneration, kerr.UnknownMemberID, kerr.StaleMemberEpoch, kerr.FencedMemberEpoch}
	return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}

// CoordinatorLost reports whether an error is due to a coordinator that is down, or that moves to
// another broker.
func CoordinatorLost(err error) bool {
	// The lookup of the coordinator has reached an address with another protocol. The client has no
	// exported error for this.
	if _, ok := errors.AsType[*kgo.ErrGroupSession](err); ok && strings.Contains(err.Error(), "invalid large response size") {
		return true
	}
	_, fromNetwork := errors.AsType[*net.OpError](err)
	broken := fromNetwork || errors.Is(err, io.EOF) || kgo.IsRetryableBrokerErr(err) || client.Is(err, client.Timeout) || client.Is(err, client.Unreachable)
	return broken || client.Is(err, client.NoCoordinator) || errors.Is(err, kerr.NotCoordinator) || errors.Is(err, kerr.RequestTimedOut)
}
