package recordcmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/readrange"
)

// resumeAfterLoss warns a group member of partitions that have lost the end of their log. New
// records have the offsets of the lost ones, and the client has already gone back to them. An error
// would leave the committed offset ahead of the log, so each later run would fail, too.
func (r *reading) resumeAfterLoss(ctx context.Context, fetches kgo.Fetches) error {
	if r.flags.group == "" {
		return nil
	}
	for _, e := range fetches.Errors() {
		p := partitionOf(e.Topic, e.Partition)
		_, open := r.ranges.Rest(p)
		if loss, ok := errors.AsType[*kgo.ErrDataLoss](e.Err); ok && open {
			cli.Tell("warning: %s; the group continues at offset %d", readrange.DescribeLoss(p, loss.ConsumedTo), loss.ResetTo)
			if err := r.ranges.Rewind(ctx, p, loss.ResetTo); err != nil {
				return err
			}
		}
	}
	return nil
}

// handleFetchError returns the failure for an error of a poll, or nil if the command can go on.
func (r *reading) handleFetchError(ctx context.Context, e kgo.FetchError) error {
	if client.IsRetried(r.monitor, e) {
		return nil // skipEmptyEnds and checkPulse end the wait after the timeout
	}
	if e.Topic == "" {
		return r.handleGroupError(e.Err)
	}
	p := partitionOf(e.Topic, e.Partition)
	rest, open := r.ranges.Rest(p)
	loss, isLoss := errors.AsType[*kgo.ErrDataLoss](e.Err)
	_, fromBroker := errors.AsType[*kerr.Error](e.Err)
	switch {
	case errors.Is(e.Err, context.DeadlineExceeded), !open && !r.ranges.Awaits(p):
		return nil
	case errors.Is(e.Err, kerr.OffsetOutOfRange):
		return r.resumeInLog(ctx, p, rest.Next)
	case isLoss && r.flags.group != "":
		return nil // see resumeAfterLoss
	case isLoss:
		return cli.NewFailure(cli.ExitFailed, "lost_records", readrange.DescribeLoss(p, loss.ConsumedTo),
			fmt.Sprintf("to read the records that replace them, use -p %d -o %d", loss.Partition, loss.ResetTo))
	case rest.Next > 0 && !fromBroker:
		return cli.NewFailure(cli.ExitFailed, "damaged_records",
			fmt.Sprintf("%s cannot be read from offset %d on: %v", p, rest.Next, client.WithoutAdvice(e.Err)),
			"to read the records after the damage, use -o with a later offset")
	}
	return fmt.Errorf("%s: %w", p, client.WithoutAdvice(e.Err))
}

// resumeInLog moves a group whose next offset is not in the log any more. Without a group that is
// an error, because the command was asked for these records.
func (r *reading) resumeInLog(ctx context.Context, p readrange.Partition, next int64) error {
	if r.flags.group == "" || next == readrange.Unknown {
		return r.ranges.OutOfRange(ctx, p)
	}
	// A later commit of the printed records would move the group back.
	if err := r.flushAndCommit(); err != nil {
		return err
	}
	member := readrange.Member{Commit: r.commitPrinted, Warn: warn}
	if _, err := r.ranges.Continue(ctx, member, map[readrange.Partition]kgo.EpochOffset{p: {Epoch: -1, Offset: next}}); err != nil {
		return err
	}
	rest, open := r.ranges.Rest(p)
	if open && rest.Next == next {
		return r.ranges.OutOfRange(ctx, p)
	} else if open {
		r.client.SetOffsets(client.Partitions[kgo.EpochOffset]{p.Topic: {p.Number: {Epoch: -1, Offset: rest.Next}}})
	}
	return nil
}

func warn(sentence string) { cli.Tell("warning: %s", sentence) }

// explain replaces an error that a deleted topic or a missing offset has caused.
func (r *reading) explain(ctx context.Context, err error) error {
	outside, isOutside := errors.AsType[*readrange.OutOfRangeError](err)
	if isOutside || errors.Is(err, kerr.UnknownTopicID) || errors.Is(err, kerr.UnknownTopicOrPartition) {
		for _, topic := range r.topics {
			if deleted := checkSameTopic(ctx, r.cluster, topic, r.ids[topic]); deleted != nil {
				return deleted
			}
		}
	}
	if !isOutside {
		return err
	}
	hint := "millrace topic describe shows the first and the last offset"
	if outside.Trimmed() {
		hint = fmt.Sprintf("to read the remaining records, use -p %d -o %d", outside.Partition.Number, outside.Log.Start)
	}
	return cli.NewFailure(cli.ExitFailed, "offset_out_of_range", outside.Error(), hint)
}
