package bench

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/client/leave"
	"github.com/millrace/millrace/wire"
)

// kgoDriver is the driver of mode kgo. It uses franz-go with its buffers, its linger and its
// groups, so the results include the delays and the processor time of a real client.
type kgoDriver struct {
	*run
	producers []*kgoProducer
	consumers []*kgoConsumer
}

func (d *kgoDriver) connect(ctx context.Context) error {
	if err := d.prepareGroups(ctx); err != nil {
		return err
	}
	for i := range d.setup.Shard.numbers(d.run.producers()) {
		p, err := newKgoProducer(ctx, d.run, i)
		if err != nil {
			return fmt.Errorf("producer %d: %w", i, err)
		}
		d.producers = append(d.producers, p)
	}
	for id := range d.run.consumers() {
		c, err := newKgoConsumer(ctx, d.run, id)
		if err != nil {
			return fmt.Errorf("consumer %d of group %d: %w", id.member, id.group, err)
		}
		d.consumers = append(d.consumers, c)
	}
	return d.awaitGroups(ctx)
}

func (d *kgoDriver) produce(ctx context.Context) error {
	return workAll(d.producers, func(p *kgoProducer) error { return p.work(ctx) })
}

func (d *kgoDriver) consume(ctx context.Context) error {
	var running sync.WaitGroup
	for _, c := range d.consumers {
		running.Go(func() { c.work(ctx) })
	}
	running.Wait()
	return nil
}

func (d *kgoDriver) close() {
	for _, p := range d.producers {
		p.client.Close()
	}
	var closing sync.WaitGroup
	for _, c := range d.consumers {
		closing.Go(func() { leave.Close(c.client, groupCleanupTimeout, c.abort) })
	}
	closing.Wait()
	d.forgetGroups()
}

// meter counts the requests of a client through its hooks. Any goroutine of the client may call
// them.
type meter struct {
	requests  atomic.Int64 // completed requests of the given API
	raw, sent atomic.Int64 // bytes of batches before and after compression
	api       int16
	classic   atomic.Bool // the client has joined a classic group
	// receives the time from writing a request to reading its response; may be nil
	onResponse func(time.Duration)
}

var (
	_ kgo.HookBrokerE2E           = (*meter)(nil)
	_ kgo.HookProduceBatchWritten = (*meter)(nil)
)

// OnBrokerE2E implements kgo.HookBrokerE2E.
func (m *meter) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, e kgo.BrokerE2E) {
	if key == wire.KeyJoinGroup {
		m.classic.Store(true)
	}
	if key != m.api || e.Err() != nil {
		return
	}
	m.requests.Add(1)
	if m.onResponse != nil {
		m.onResponse(e.DurationE2E())
	}
}

// OnProduceBatchWritten implements kgo.HookProduceBatchWritten.
func (m *meter) OnProduceBatchWritten(_ kgo.BrokerMetadata, _ string, _ int32, b kgo.ProduceBatchMetrics) {
	m.raw.Add(int64(b.UncompressedBytes))
	m.sent.Add(int64(b.CompressedBytes))
}

// workAll calls work for all workers at the same time, and returns their errors.
func workAll[W any](workers []W, work func(W) error) error {
	errs := make([]error, len(workers))
	var running sync.WaitGroup
	for i, w := range workers {
		running.Go(func() { errs[i] = work(w) })
	}
	running.Wait()
	return errors.Join(errs...)
}
