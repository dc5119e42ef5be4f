package recordcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/groupinfo"
	"github.com/millrace/millrace/internal/client/membership"
)

// sharedBatch is the number of records that a member of a share group asks for at once.
const sharedBatch = 500

// setFirstOffsets applies -o to the partitions for which a share group has no start offset yet. A
// share consumer cannot choose its position, so the group is moved before this member joins it.
func (r *reading) setFirstOffsets(ctx context.Context, cl *client.Cluster, exists bool) (err error) {
	if !r.flags.offsetGiven && hasOwnReset(ctx, cl, r.flags.group) {
		return nil
	}
	var starts client.Partitions[int64]
	if exists {
		if starts, err = groupinfo.StartOffsets(ctx, cl, r.flags.group); err != nil {
			return fmt.Errorf("group %q: %w", r.flags.group, err)
		}
	}
	bounds, err := cl.Bounds(ctx, r.topics...)
	if err != nil {
		return err
	}
	wanted, err := cl.Resolve(ctx, r.from, bounds)
	if err != nil {
		return err
	}
	var first kadm.Offsets
	for topic, ofTopic := range wanted {
		for partition, at := range ofTopic {
			if _, known := starts[topic][partition]; !known {
				at, _ = bounds[topic][partition].Clamp(at)
				first.AddOffset(topic, partition, at, -1)
			}
		}
	}
	response, err := groupinfo.SetStartOffsets(ctx, cl, r.flags.group, first)
	if errors.Is(err, kerr.NonEmptyGroup) {
		cli.Tell("note: the group has members, so its setting share.auto.offset.reset decides where it starts in new partitions")
		return nil
	}
	if err = errors.Join(err, response.Error()); err != nil {
		return fmt.Errorf("first offsets of group %q: %w", r.flags.group, err)
	}
	return nil
}

// hasOwnReset reports whether a share group has its own setting for its first offsets.
func hasOwnReset(ctx context.Context, cl *client.Cluster, group string) bool {
	settings, _ := cl.Settings(ctx, client.Resource{Kind: kmsg.ConfigResourceTypeGroupConfig, Name: group}) // reading may be forbidden
	for _, s := range settings {
		if s.Name == "share.auto.offset.reset" {
			return s.Own()
		}
	}
	return false
}

// consumeShare prints records as a member of a share group.
func (r *reading) consumeShare(ctx context.Context, flags *connect.Flags) error {
	options := []kgo.Opt{kgo.ShareGroup(r.flags.group), kgo.ConsumeTopics(r.topics...), kgo.ShareAckCallback(noteLostAcks)}
	if r.flags.count > 0 {
		// A released record has used one of its deliveries, so the member takes no more than it needs.
		options = append(options, kgo.ShareMaxRecordsStrict(), kgo.ShareMaxRecords(int32(min(r.flags.count, sharedBatch))))
	}
	disconnect, err := r.connect(ctx, flags, options)
	if err != nil {
		return err
	}
	defer disconnect() // leaves the group, and releases the records that were not acknowledged
	member := membership.Share{Client: r.client, Monitor: r.monitor, Group: r.flags.group, Timeout: min(r.timeout, longestGroupWait)}
	if !r.hasEnd() {
		member.Pulse = &r.pulse
	}
	var ends client.Partitions[client.Bounds]
	if r.flags.exit {
		if ends, err = r.cluster.Bounds(ctx, r.topics...); err != nil {
			return err
		}
	}
	for nearEnd := true; !r.counted(); {
		if r.flags.exit && nearEnd {
			if done, unread, err := r.groupReached(ctx, ends); err != nil || done {
				return errors.Join(err, r.missing(unread))
			}
		}
		fetches, idle, err := r.poll(ctx)
		if err != nil {
			return err
		}
		nearEnd = idle
		if idle {
			continue
		}
		records := slices.DeleteFunc(fetches.Records(), membership.ComesAgain)
		if len(records) > 0 {
			r.joined.Store(true)
			r.lostAt.Store(nil)
		}
		if r.flags.count > 0 {
			records = records[:min(int64(len(records)), r.flags.count-r.printed)]
		}
		if err := member.Handle(ctx, records, r.printShared); err != nil {
			return err
		}
		for _, one := range records {
			nearEnd = nearEnd || one.Offset >= ends[one.Topic][one.Partition].End-1
		}
		if err := r.shareFetchError(fetches); err != nil {
			return err
		}
	}
	return nil
}

// printShared returns the number of records that have reached the output.
func (r *reading) printShared(ctx context.Context, records []*kgo.Record) (n int, err error) {
	for _, one := range records {
		if err = ctx.Err(); err == nil {
			err = r.decoder.print(ctx, r.cluster, one)
		}
		if err != nil {
			break
		}
		n++
	}
	if failed := r.out.Flush(); failed != nil { // the writer keeps the error of an earlier write
		return 0, failed
	}
	r.printed += int64(n)
	return n, err
}

func noteLostAcks(_ *kgo.Client, results kgo.ShareAckResults) {
	if err := results.Error(); err != nil {
		cli.Tell("note: the broker has not taken an acknowledgement, so these records may be delivered again (%s)", client.KafkaError(err, ""))
	}
}

// shareFetchError returns the first error of a poll that the client does not get over by itself.
func (r *reading) shareFetchError(fetches kgo.Fetches) error {
	for _, e := range fetches.Errors() {
		switch {
		case errors.Is(e.Err, context.DeadlineExceeded), kerr.IsRetriable(e.Err), client.IsRetried(r.monitor, e):
		case e.Topic == "":
			if err := r.handleGroupError(e.Err); err != nil {
				return err
			}
		default:
			return fmt.Errorf("%s: %w", partitionOf(e.Topic, e.Partition), client.WithoutAdvice(e.Err))
		}
	}
	return nil
}

// groupReached reports whether the share group is done with all records before the ends. unread has
// the errors of partitions whose end is unknown.
func (r *reading) groupReached(ctx context.Context, ends client.Partitions[client.Bounds]) (done bool, unread []error, _ error) {
	offsets, err := groupinfo.ShareOffsets(ctx, r.cluster, r.flags.group)
	if err != nil && !errors.Is(err, kerr.GroupIDNotFound) { // this member may not have created it yet
		return false, nil, fmt.Errorf("group %q: %w", r.flags.group, err)
	}
	for topic, ofTopic := range ends {
		for partition, b := range ofTopic {
			o, known := offsets.Lookup(topic, partition)
			switch {
			case b.Err != nil:
				unread = append(unread, fmt.Errorf("%s was not read: %w", partitionOf(topic, partition), b.Err))
			case b.Start == b.End:
			case !known, o.StartOffset < b.End && o.Lag != 0: // Kafka stores the start offset one write late
				return false, nil, nil
			}
		}
	}
	return true, unread, nil
}
