package main

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// watch records the high watermarks of all partitions until ctx ends.
func watch(ctx context.Context, h *history, c *cluster) error {
	client, err := c.newClient()
	if err != nil {
		return err
	}
	go func() {
		defer client.Close()
		tick := time.NewTicker(100 * time.Millisecond)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			asked, cancel := context.WithTimeout(ctx, 5*time.Second)
			ends, err := kadm.NewClient(client).ListEndOffsets(asked, topic)
			cancel()
			if err != nil && len(ends) == 0 {
				continue // there is no leader
			}
			ends.Each(func(o kadm.ListedOffset) {
				if o.Err == nil {
					h.add(event{Kind: watched, Partition: o.Partition, Offset: o.Offset, Epoch: o.LeaderEpoch})
				}
			})
		}
	}()
	return nil
}

// final reads all records up to the high watermarks. It also returns the high watermarks.
func final(c *cluster) (stored, map[int32]int64, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	ends, err := c.endOffsets(ctx, topic)
	if err != nil {
		return nil, nil, err
	}
	at := stored{}
	high := map[int32]int64{}
	from := map[int32]kgo.Offset{}
	left := int64(0)
	ends.Each(func(o kadm.ListedOffset) {
		at[o.Partition] = map[int64]order{}
		high[o.Partition] = o.Offset
		from[o.Partition] = kgo.NewOffset().At(0)
		left += o.Offset
	})
	client, err := c.newClient(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: from}))
	if err != nil {
		return nil, nil, err
	}
	defer client.Close()
	for left > 0 {
		fetches := client.PollFetches(ctx)
		if err := ctx.Err(); err != nil {
			return nil, nil, fmt.Errorf("read all orders, %d are left: %w", left, err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			o, bad := readOrder(r.Value)
			if bad != nil {
				err = fmt.Errorf("partition %d offset %d: %w", r.Partition, r.Offset, bad)
			}
			if _, twice := at[r.Partition][r.Offset]; twice || r.Offset >= high[r.Partition] {
				err = fmt.Errorf("partition %d offset %d was read twice or is above the high watermark %d", r.Partition, r.Offset, high[r.Partition])
			}
			at[r.Partition][r.Offset] = o
			left--
		})
		if err != nil {
			return nil, nil, err
		}
	}
	return at, high, nil
}
