//go:build linux && !386 && !arm

package democmd

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	ordersTopic      = "orders"
	ordersPartitions = 6
	ordersCustomers  = 100
)

// order is a record of the topic, with the customer as key. The order numbers of a customer are
// consecutive.
type order struct {
	Customer string `json:"customer"`
	Number   int64  `json:"number"`
	Cents    int64  `json:"cents"`
}

// orderStream sends orders at a constant rate.
type orderStream struct {
	client *kgo.Client
	rate   float64

	mu           sync.Mutex
	sent         int64
	acknowledged int64
	refused      map[string]int64 // number of orders that were not acknowledged, by error
	longest      time.Duration    // longest time from sending an order to its acknowledgement
	mark         time.Time
	// first is the time from mark to the first acknowledgement of a later order, or 0.
	first [ordersPartitions]time.Duration
}

func newOrderStream(seeds []string, rate float64) (*orderStream, error) {
	kc, err := kgo.NewClient(append(demoClient("orders", seeds), kgo.DefaultProduceTopic(ordersTopic), kgo.RecordPartitioner(kgo.StickyKeyPartitioner(nil)),
		// The defaults are acks=all and an idempotent producer.
		kgo.ProducerLinger(2*time.Millisecond))...)
	if err != nil {
		return nil, err
	}
	return &orderStream{client: kc, rate: rate, refused: map[string]int64{}}, nil
}

// demoClient returns the options of every client. They make it notice changes of the cluster
// quickly.
func demoClient(id string, seeds []string) []kgo.Opt {
	return []kgo.Opt{
		kgo.SeedBrokers(seeds...), kgo.ClientID("demo-" + id), kgo.DialTimeout(time.Second), kgo.MetadataMinAge(50 * time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }),
	}
}

// run sends orders until stop is closed, and then waits for the acknowledgements.
func (s *orderStream) run(ctx context.Context, stop <-chan struct{}) error {
	begin := time.Now()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for n := int64(0); ; {
		for due := int64(time.Since(begin).Seconds() * s.rate); n < due; n++ {
			s.send(ctx, n)
		}
		select {
		case <-tick.C:
			continue
		case <-stop:
		case <-ctx.Done():
			return ctx.Err()
		}
		ctx, cancel := context.WithTimeout(ctx, demoPatience)
		defer cancel()
		if err := s.client.Flush(ctx); err != nil {
			return fmt.Errorf("some orders were not acknowledged: %w", err)
		}
		return nil
	}
}

func (s *orderStream) send(ctx context.Context, n int64) {
	o := order{Customer: fmt.Sprint("customer-", n%ordersCustomers), Number: n/ordersCustomers + 1, Cents: 100 + n*37%9900}
	value, _ := json.Marshal(o) // an order can always be encoded
	s.mu.Lock()
	s.sent++
	s.mu.Unlock()
	at := time.Now()
	s.client.Produce(ctx, &kgo.Record{Key: []byte(o.Customer), Value: value}, func(r *kgo.Record, err error) { s.onResult(r, at, err) })
}

func (s *orderStream) onResult(r *kgo.Record, at time.Time, err error) {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.refused[err.Error()]++
		return
	}
	s.acknowledged++
	s.longest = max(s.longest, now.Sub(at))
	if p := r.Partition; !s.mark.IsZero() && at.After(s.mark) && int(p) < len(s.first) && s.first[p] == 0 {
		s.first[p] = now.Sub(s.mark)
	}
}

// watch starts a measurement for firstAfter.
func (s *orderStream) watch(from time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mark, s.first = from, [ordersPartitions]time.Duration{}
}

// firstAfter returns the time from the start of the measurement to the next acknowledgement in the
// partition.
func (s *orderStream) firstAfter(partition int32) (time.Duration, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.first[partition], s.first[partition] > 0
}

func (s *orderStream) counts() (sent, acknowledged int64, longest time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sent, s.acknowledged, s.longest
}
