package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	updatesPerSecond = 1000
	updatesAtOnce    = 100
	updateBytes      = 200 // size of a value, which begins with the number of the update
)

// updater writes new values for random keys to the compacted topic.
type updater struct {
	brokers []string
	written atomic.Int64 // acknowledged bytes since the last sample

	// These fields belong to run until it has returned.
	latest map[string]uint64 // number of the last update, by key
	ends   map[int32]int64   // end offset, by partition
}

// run sends updates until stop is closed. Each key gets about six updates in an interval.
func (u *updater) run(ctx context.Context, interval time.Duration, stop <-chan struct{}) error {
	// Without compression a log has at least the bytes that were written to it.
	client, err := kgo.NewClient(kgo.SeedBrokers(u.brokers...), kgo.DefaultProduceTopic(topicNames[compactedTopic]),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordDeliveryTimeout(waitLimit))
	if err != nil {
		return err
	}
	closeClient := sync.OnceFunc(client.Close)
	defer closeClient()
	// An idempotent producer waits for a request in flight even after the end of its context.
	defer context.AfterFunc(ctx, closeClient)()
	u.latest, u.ends = map[string]uint64{}, map[int32]int64{}
	random, keys := rand.New(rand.NewPCG(1, 1)), int(updatesPerSecond*interval.Seconds()/6)
	tick := time.NewTicker(time.Second * updatesAtOnce / updatesPerSecond)
	defer tick.Stop()
	for number := uint64(1); ; {
		records := make([]*kgo.Record, updatesAtOnce)
		for i := range records {
			key, value := strconv.Itoa(random.IntN(keys)), make([]byte, updateBytes)
			binary.BigEndian.PutUint64(value, number)
			records[i], u.latest[key] = &kgo.Record{Key: []byte(key), Value: value}, number
			number++
		}
		if err := client.ProduceSync(ctx, records...).FirstErr(); err != nil {
			return fmt.Errorf("update the compacted topic: %w", err)
		}
		for _, r := range records {
			u.written.Add(int64(len(r.Key) + len(r.Value)))
			u.ends[r.Partition] = max(u.ends[r.Partition], r.Offset+1)
		}
		select {
		case <-tick.C:
		case <-stop:
			return nil
		}
	}
}

// verify reads the topic from its start, and returns the number of keys that have their last value.
// It returns an error unless those are all.
func (u *updater) verify(ctx context.Context) (right int, err error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(u.brokers...), kgo.ConsumeTopics(topicNames[compactedTopic]))
	if err != nil {
		return 0, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, waitLimit)
	defer cancel()
	found := map[string]uint64{}
	for len(u.ends) > 0 {
		fetches := client.PollFetches(ctx)
		if err := errors.Join(fetches.Err(), ctx.Err()); err != nil {
			return 0, fmt.Errorf("read the compacted topic to its end: %w", err)
		}
		for r := range fetches.RecordsAll() {
			if len(r.Value) != updateBytes {
				return 0, fmt.Errorf("offset %d of partition %d of the compacted topic has a value that was never sent", r.Offset, r.Partition)
			}
			found[string(r.Key)] = binary.BigEndian.Uint64(r.Value)
			if r.Offset+1 >= u.ends[r.Partition] {
				delete(u.ends, r.Partition)
			}
		}
	}
	return compareKeys(u.latest, found)
}

func compareKeys(sent, found map[string]uint64) (right int, err error) {
	for key, number := range sent {
		if found[key] == number {
			right++
		}
	}
	if right < len(sent) {
		err = fmt.Errorf("%d of %d keys of the compacted topic have lost their last value", len(sent)-right, len(sent))
	}
	return right, err
}
