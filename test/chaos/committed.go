package main

import (
	"context"
	"fmt"
	"hash/crc32"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// committedReader reads a topic from its start, as a reader of committed records.
type committedReader struct {
	c      *cluster
	topic  string
	client *kgo.Client
	done   sync.WaitGroup

	mu sync.Mutex
	on [partitions]progress
}

// progress is what a reader has got from a partition.
type progress struct {
	next    int64 // offset after the last record or marker
	records int64
	sum     uint32 // checksum of all values in order
}

// readCommitted starts a reader. It calls see for each record.
func readCommitted(c *cluster, topic string, see func(partition int32, value []byte)) (*committedReader, error) {
	from := map[int32]kgo.Offset{}
	for p := range int32(partitions) {
		from[p] = kgo.NewOffset().At(0)
	}
	client, err := c.newClient(kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: from}))
	if err != nil {
		return nil, err
	}
	r := &committedReader{c: c, topic: topic, client: client}
	r.done.Go(func() {
		for {
			fetches := client.PollFetches(context.Background())
			if fetches.IsClientClosed() {
				return
			}
			fetches.EachPartition(func(p kgo.FetchTopicPartition) {
				for _, record := range p.Records {
					if see != nil && !record.Attrs.IsControl() {
						see(p.Partition, record.Value)
					}
				}
				r.add(p.Partition, p.Records)
			})
		}
	})
	return r, nil
}

func (r *committedReader) add(partition int32, records []*kgo.Record) {
	r.mu.Lock()
	defer r.mu.Unlock()
	on := &r.on[partition]
	for _, record := range records {
		on.next = record.Offset + 1
		if !record.Attrs.IsControl() {
			on.records++
			on.sum = crc32.Update(on.sum, castagnoli, record.Value)
		}
	}
}

func (r *committedReader) close() {
	r.client.Close()
	r.done.Wait()
}

func (r *committedReader) at(partition int32) progress {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.on[partition]
}

// total returns the number of records.
func (r *committedReader) total() (n int64) {
	for p := range int32(partitions) {
		n += r.at(p).records
	}
	return n
}

// reachEnd waits until the reader has got all records. An open transaction holds it back.
func (r *committedReader) reachEnd(limit time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	ends, err := r.c.endOffsets(ctx, r.topic)
	if err != nil {
		return err
	}
	var left []string
	if waitFor(limit, func() bool {
		left = nil
		ends.Each(func(o kadm.ListedOffset) {
			if next := r.at(o.Partition).next; next < o.Offset {
				left = append(left, fmt.Sprintf("partition %d is read to offset %d of %d", o.Partition, next, o.Offset))
			}
		})
		return len(left) == 0
	}) != nil {
		return fmt.Errorf("the readers of %s do not reach the end: %q", r.topic, left)
	}
	return nil
}

// differences compares the committed records of two readers.
func (r *committedReader) differences(other *committedReader, what string) (found []string) {
	for p := range int32(partitions) {
		if a, b := r.at(p), other.at(p); a.records != b.records || a.sum != b.sum {
			found = append(found,
				fmt.Sprintf("%s partition %d got %d records with checksum %08x, not %d with %08x", what, p, b.records, b.sum, a.records, a.sum))
		}
	}
	return found
}
