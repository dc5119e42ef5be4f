package recordcmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/client"
)

// resumeAfterLoss warns a group member of partitions that have lost the end of their log. New
// records have the offsets of the lost ones, and the client has already gone back to them. An error
// would leave the committed offset ahead of the log, so each later run would fail, too.
func (r *reading) resumeAfterLoss(ctx context.Context, fetches kgo.Fetches) error {
	if r.flags.group == "" {
		return nil
	}
	var lost []part
	resumed := client.Partitions[int64]{}
	for _, e := range fetches.Errors() {
		if loss, ok := errors.AsType[*kgo.ErrDataLoss](e.Err); ok {
			cli.Tell("warning: %s; the group continues at offset %d", describeLoss(loss), loss.ResetTo)
			lost = append(lost, part{loss.Topic, loss.Partition})
			resumed.Set(loss.Topic, loss.Partition, loss.ResetTo)
		}
	}
	if len(lost) == 0 || !r.flags.exit {
		return nil
	}
	r.member.mu.Lock()
	defer r.member.mu.Unlock()
	for _, p := range lost {
		delete(r.ends, p) // the end may be among the lost offsets
	}
	return r.findEnds(ctx, lost, resumed)
}

// beyondLog reports whether an offset is above the high watermark. The end for read_committed
// cannot tell that, because a group may have read beyond an open transaction.
func (r *reading) beyondLog(ctx context.Context, p part, offset int64) bool {
	uncommitted := client.Cluster{Client: r.cluster.Client, Raw: r.cluster.Raw, Timeout: r.timeout}
	all, _ := uncommitted.Bounds(ctx, p.topic) // without a response the offset counts as valid
	b, ok := all[p.topic][p.number]
	return ok && b.Err == nil && offset > b.End
}

func describeLoss(loss *kgo.ErrDataLoss) string {
	return fmt.Sprintf("%s has lost records that were read before offset %d", part{loss.Topic, loss.Partition}, loss.ConsumedTo)
}
