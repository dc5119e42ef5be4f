//go:build linux

package bench

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/clock"
)

// rawDriver is the driver of mode raw. It needs little processor time: it sends batches that were
// encoded in advance over plain connections, with few threads and without allocations per record.
type rawDriver struct {
	*run
	collect *collector
	senders []*sendLoop
	readers []*readLoop
	procs   int // GOMAXPROCS before the run
	// isBacklog is set for the driver that produces the backlog.
	isBacklog bool
}

func newRawDriver(r *run) *rawDriver {
	return &rawDriver{run: r, collect: r.collect, procs: runtime.GOMAXPROCS(0)}
}

// threads returns the number of threads for n connections. It leaves half of the processors to the
// broker.
func threads(n int) int { return max(1, min(n, runtime.GOMAXPROCS(0)/2)) }

func (d *rawDriver) connect(ctx context.Context) error {
	if err := d.connectProducers(ctx); err != nil {
		return err
	}
	if err := d.connectConsumers(ctx); err != nil {
		return err
	}
	// A thread in epoll_wait loses its Go processor (P) after 20 us unless another P is idle. It
	// would then have to wait for a P when it wakes up. One additional P avoids that.
	runtime.GOMAXPROCS(max(d.procs, len(d.senders)+len(d.readers)+1))
	return nil
}

func (d *rawDriver) connectProducers(ctx context.Context) error {
	n := threads(d.setup.Shard.share(d.producers()))
	for i := range n {
		s, err := newSendLoop(d.run, d.collect, i, n)
		if err != nil {
			return err
		}
		d.senders = append(d.senders, s)
	}
	for i, id := range slices.Collect(d.setup.Shard.numbers(d.producers())) {
		if err := d.connectProducer(ctx, int32(id), d.senders[i%n]); err != nil {
			return fmt.Errorf("producer %d: %w", id, withRemedy(err))
		}
	}
	return nil
}

func (d *rawDriver) connectConsumers(ctx context.Context) error {
	consumers := slices.Collect(d.consumers())
	for range min(len(consumers), threads(len(consumers))) {
		l, err := newReadLoop(d.run)
		if err != nil {
			return err
		}
		d.readers = append(d.readers, l)
	}
	for i, c := range consumers {
		if err := d.connectConsumer(ctx, c, d.readers[i%len(d.readers)]); err != nil {
			return fmt.Errorf("consumer %d of group %d: %w", c.member, c.group, withRemedy(err))
		}
	}
	return nil
}

func (d *rawDriver) connectProducer(ctx context.Context, id int32, s *sendLoop) error {
	p := newSender(d.run, id, s)
	if d.spec.Idempotent {
		var err error
		if p.producerID, p.producerEpoch, err = d.producerID(ctx); err != nil {
			return err
		}
		if d.prepared != nil {
			d.prepared.owners[p.producerID] = owner{p.sentLog, d.isBacklog}
		}
	}
	byLeader := map[string]*sendLink{}
	for _, leader := range d.topic.leadersOf(int(id) / d.spec.Producers) {
		k := byLeader[leader]
		if k == nil {
			l, err := dial(ctx, d.setup.Connect, leader, 16<<10)
			if err != nil {
				return err
			}
			k = &sendLink{link: l, sender: p, inFlight: make([]inFlightRequest, d.spec.InFlight)}
			if err := s.loop.add(l); err != nil {
				return errors.Join(err, l.close())
			}
			byLeader[leader] = k
			p.own = append(p.own, k)
			s.links = append(s.links, k)
		}
		p.links = append(p.links, k)
	}
	s.senders = append(s.senders, p)
	return nil
}

func (d *rawDriver) producerID(ctx context.Context) (int64, int16, error) {
	request := kmsg.NewPtrInitProducerIDRequest()
	for {
		response, err := request.RequestWith(ctx, d.topic.client)
		if err == nil {
			err = kerr.ErrorForCode(response.ErrorCode)
		}
		if err == nil {
			return response.ProducerID, response.ProducerEpoch, nil
		}
		if !kerr.IsRetriable(err) {
			return 0, 0, fmt.Errorf("producer id: %w", err)
		}
		if clock.Sleep(ctx, 50*time.Millisecond) != nil {
			return 0, 0, fmt.Errorf("producer id: %w", errors.Join(ctx.Err(), err))
		}
	}
}

// connectConsumer assigns every n-th partition to a consumer, where n is the number of consumers in
// the group.
func (d *rawDriver) connectConsumer(ctx context.Context, c consumer, l *readLoop) error {
	byLeader := map[string]*readLink{}
	for partition := c.member; partition < d.spec.Partitions; partition += d.spec.Consumers {
		leader := d.topic.leadersOf(c.topic)[partition]
		k := byLeader[leader]
		if k == nil {
			socket, err := dial(ctx, d.setup.Connect, leader, 64<<10)
			if err != nil {
				return err
			}
			k = &readLink{link: socket, readLoop: l, topicName: d.topic.names[c.topic]}
			if err := l.loop.add(socket); err != nil {
				return errors.Join(err, socket.close())
			}
			byLeader[leader] = k
			l.links = append(l.links, k)
		}
		k.assign(d.trackersOf(c)[partition])
	}
	return nil
}

func (d *rawDriver) produce(ctx context.Context) error { return d.send(ctx, d.span) }

func (d *rawDriver) send(ctx context.Context, sp span) error {
	return workAll(d.senders, func(s *sendLoop) error { return s.work(ctx, sp) })
}

func (d *rawDriver) consume(ctx context.Context) error {
	return workAll(d.readers, func(l *readLoop) error { return l.work(ctx, d.span) })
}

func (d *rawDriver) close() {
	runtime.GOMAXPROCS(d.procs)
	for _, s := range d.senders {
		s.loop.close()
	}
	for _, l := range d.readers {
		l.loop.close()
	}
}

// fill produces the backlog as fast as possible and returns when it is acknowledged. It uses mode
// raw in every run. The records are counted and verified like all others, but not measured.
func (r *run) fill(ctx context.Context) error {
	if r.spec.Backlog == 0 {
		return nil
	}
	r.setPhase("backlog")
	c := newCollector()
	d := &rawDriver{run: r, collect: c, isBacklog: true}
	defer d.close()
	if err := d.connectProducers(ctx); err != nil {
		return err
	}
	share := max(1, r.spec.Backlog/int64(r.producers()))
	for _, s := range d.senders {
		for _, p := range s.senders {
			p.schedule = nil
			p.ahead = nil
			p.left = share
		}
	}
	unmeasured := span{begin: r.clock.now(), from: never, to: never}
	collected := make(chan struct{})
	go func() { c.run(span{never, never, never}); close(collected) }()
	err := d.send(ctx, unmeasured)
	<-collected
	r.collect.whole.plus(&c.whole)
	for _, log := range r.sentLogs {
		for i := range log.partitions {
			log.partitions[i].backlog = log.partitions[i].next
		}
	}
	return errors.Join(err, ctx.Err())
}
