package main

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const franzName = "franz-go"

// franz is the franz-go client of the order system. It runs in this process.
type franz struct {
	h       *history
	c       *cluster
	period  time.Duration
	closing chan struct{}
	closed  sync.WaitGroup // the producer
	ctx     context.Context
	cancel  context.CancelFunc // stops the group members
	members sync.WaitGroup
}

func startFranz(h *history, c *cluster, period time.Duration, groups ...string) (*franz, error) {
	producer, err := c.newClient(kgo.DefaultProduceTopic(topic), kgo.ProducerLinger(5*time.Millisecond))
	if err != nil {
		return nil, err
	}
	f := startFranzProducer(h, c, period, producer)
	for _, g := range groups {
		if err := f.join(g); err != nil {
			return nil, err
		}
	}
	return f, nil
}

// startFranzProducer starts a client without group members. It closes the producer at its end.
func startFranzProducer(h *history, c *cluster, period time.Duration, producer *kgo.Client) *franz {
	f := &franz{h: h, c: c, period: period, closing: make(chan struct{})}
	f.ctx, f.cancel = context.WithCancel(context.Background())
	f.closed.Go(func() { f.produce(producer) })
	return f
}

func (f *franz) produce(client *kgo.Client) {
	defer client.Close()
	tick := time.NewTicker(f.period)
	defer tick.Stop()
	seq := int64(0)
	for running := true; running; {
		select {
		case <-f.closing:
			running = false
			continue
		case <-tick.C:
		}
		o := order{franzName, seq}
		r := kgo.KeySliceRecord(fmt.Append(nil, "customer-", o.customer()), fmt.Append(nil, o.Producer, " ", o.Seq))
		client.Produce(context.Background(), r, func(r *kgo.Record, err error) {
			if err != nil {
				f.h.add(event{Kind: failed, Who: franzName, Order: o, Note: err.Error()})
				return
			}
			f.h.add(event{Kind: acked, Who: franzName, Partition: r.Partition, Offset: r.Offset, Order: o})
		})
		seq++
	}
	_ = client.Flush(context.Background()) // errors are reported for each order
	f.h.add(event{Kind: sent, Who: franzName, Order: order{franzName, seq}})
}

// join adds a member to a group.
func (f *franz) join(group string) error {
	who := group + "/" + franzName
	tell := func(k kind) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, of map[string][]int32) {
			for _, p := range of[topic] {
				f.h.add(event{Kind: k, Who: who, Group: group, Partition: p})
			}
		}
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(f.c.at.Clients...), kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }),
		kgo.MetadataMinAge(50*time.Millisecond),
		kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.Balancers(kgo.RangeBalancer()), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.SessionTimeout(6*time.Second), kgo.HeartbeatInterval(500*time.Millisecond),
		kgo.OnPartitionsAssigned(tell(assigned)), kgo.OnPartitionsRevoked(tell(revoked)), kgo.OnPartitionsLost(tell(revoked)))
	if err != nil {
		return err
	}
	f.members.Go(func() {
		defer client.Close()
		for f.ctx.Err() == nil {
			f.poll(client, who, group)
			client.AllowRebalance()
		}
	})
	return nil
}

func (f *franz) poll(client *kgo.Client, who, group string) {
	fetches := client.PollRecords(f.ctx, 500)
	if f.ctx.Err() != nil {
		return
	}
	fetches.EachError(func(_ string, p int32, err error) {
		f.h.add(event{Kind: problem, Who: who, Group: group, Partition: p, Note: err.Error()})
	})
	ends := map[int32]int64{}
	fetches.EachRecord(func(r *kgo.Record) {
		e := event{Kind: read, Who: who, Group: group, Partition: r.Partition, Offset: r.Offset}
		if o, err := readOrder(r.Value); err != nil {
			e.Note = err.Error()
		} else {
			e.Order = o
		}
		f.h.add(e)
		ends[r.Partition] = r.Offset + 1
	})
	if len(ends) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(f.ctx, 10*time.Second)
	defer cancel()
	if err := client.CommitRecords(ctx, fetches.Records()...); err != nil {
		f.h.add(event{Kind: problem, Who: who, Group: group, Note: err.Error()})
		return
	}
	for p, next := range ends {
		f.h.add(event{Kind: committed, Who: who, Group: group, Partition: p, Offset: next})
	}
}

// readOrder parses the value of a record.
func readOrder(value []byte) (o order, err error) {
	producer, _, _ := strings.Cut(string(value), " ")
	o.Producer = producer
	if _, err := fmt.Sscanf(strings.TrimPrefix(string(value), producer), " %d", &o.Seq); err != nil {
		return order{}, fmt.Errorf("the value %q is not an order: %w", value, err)
	}
	return o, nil
}

func (f *franz) stopProducing() error {
	close(f.closing)
	f.closed.Wait()
	return nil
}

func (f *franz) stopConsuming() error {
	f.cancel()
	f.members.Wait()
	return nil
}
