package e2e

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
)

// stream is an idempotent producer with acks=all. Each partition gets the numbers from 0.
type stream struct {
	t       *testing.T
	topic   string
	client  *kgo.Client
	stop    chan struct{}
	done    sync.WaitGroup
	sent    []uint64
	mu      sync.Mutex
	acked   []time.Time     // creation time of the last acknowledged record, by partition
	last    []time.Time     // time of the last acknowledgement, by partition
	longest []time.Duration // longest time between two acknowledgements
	count   atomic.Uint64
	failed  atomic.Pointer[error]
}

// streamRate is the usual number of records a second. Each one costs three brokers a flush.
var streamRate = effort.Pick(100, 1500)

// newStream starts to produce to an existing topic. perSecond is the total rate.
func newStream(t *testing.T, seeds kgo.Opt, topic string, partitions, perSecond int, more ...kgo.Opt) *stream {
	return resumeStream(t, make([]uint64, partitions), seeds, topic, perSecond, more...)
}

// resumeStream continues after the records that another stream has sent.
func resumeStream(t *testing.T, sent []uint64, seeds kgo.Opt, topic string, perSecond int, more ...kgo.Opt) *stream {
	partitions := len(sent)
	s := &stream{t: t, topic: topic, stop: make(chan struct{}), sent: sent, acked: make([]time.Time, partitions), last: make([]time.Time, partitions),
		longest: make([]time.Duration, partitions)}
	own := []kgo.Opt{seeds, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.MaxBufferedRecords(50_000),
		kgo.ProducerBatchCompression(kgo.NoCompression())}
	s.client = brokertest.Connect(t, slices.Concat(brokertest.FastRetries(), own, more)...)
	s.done.Go(func() {
		ticks := effort.Pick(50, 500) // per second
		tick := time.NewTicker(time.Second / time.Duration(ticks))
		defer tick.Stop()
		for i := 0; ; {
			select {
			case <-s.stop:
				return
			case <-t.Context().Done(): // the test has failed
				return
			case <-tick.C:
			}
			for range max(perSecond/ticks, 1) {
				s.produce(int32(i % partitions))
				i++
			}
		}
	})
	return s
}

func (s *stream) produce(p int32) {
	value, made := sealed(nil, s.sent[p]), time.Now()
	s.sent[p]++
	s.client.Produce(s.t.Context(), &kgo.Record{Topic: s.topic, Partition: p, Value: value}, func(_ *kgo.Record, err error) {
		if err != nil {
			err = fmt.Errorf("%s-%d: %w", s.topic, p, err)
			s.failed.CompareAndSwap(nil, &err)
			return
		}
		s.count.Add(1)
		s.mu.Lock()
		defer s.mu.Unlock()
		now := time.Now()
		s.longest[p] = max(s.longest[p], now.Sub(s.last[p]))
		s.acked[p], s.last[p] = made, now
	})
}

// quietest returns the longest time without an acknowledgement on a partition during an event and
// shortly after it. It waits for the acknowledgement of a record that was created after that time.
func (s *stream) quietest(p int32, event func()) time.Duration {
	s.t.Helper()
	s.forget(p)
	event()
	s.since(p, time.Now().Add(effort.Pick(200*time.Millisecond, 2*time.Second)))
	return s.forget(p)
}

// forget returns the longest time without an acknowledgement on a partition since the previous
// call.
func (s *stream) forget(p int32) (longest time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	longest, s.longest[p] = s.longest[p], 0
	return longest
}

// since waits until a record that was created after a moment is acknowledged, and returns the time
// of the acknowledgement.
func (s *stream) since(p int32, moment time.Time) time.Time {
	s.t.Helper()
	var at time.Time
	wait.ForNoError(s.t, "an acknowledgement", func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		at = s.last[p]
		return errorUnless(s.acked[p].After(moment), "partition %d has none, failure: %v", p, s.failure())
	})
	return at
}

// failure returns the error of the first record that failed, or nil.
func (s *stream) failure() error {
	if err := s.failed.Load(); err != nil {
		return *err
	}
	return nil
}

// end stops producing and waits until every record is acknowledged.
func (s *stream) end() {
	s.t.Helper()
	close(s.stop)
	s.done.Wait()
	if err := s.client.Flush(within(s.t, 2*time.Minute)); err != nil {
		s.t.Fatalf("flush: %v", err)
	}
	if err := s.failure(); err != nil {
		s.t.Fatalf("a record failed: %v", err)
	}
}

// logs returns the content of a partition's log on a stopped node.
func logs(t *testing.T, dir, topic string, partition int) []byte {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, fmt.Sprintf("%s-%d", topic, partition), "*.log"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no log of partition %d in %s: %v", partition, dir, err)
	}
	slices.Sort(files)
	var all []byte
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, b...)
	}
	return all
}

// The leaders of a topic with three replicas are killed one after the other under an idempotent
// producer. Every acknowledged record exists once and in order, and the three logs are identical.
func TestKilledLeadersLoseNoRecord(t *testing.T) {
	t.Parallel()
	n := *kills
	if testing.Short() {
		n = min(n, 3)
	}
	const partitions = 3
	for _, durability := range []string{"fsync", "replicated"} {
		t.Run(durability, func(t *testing.T) {
			c := newThree(t)
			client := c.Client()
			defer client.Close()
			admin := kadm.NewClient(client)
			two := "2"
			createTopic(t, admin, partitions, 3, map[string]*string{"min.insync.replicas": &two, "millrace.durability": &durability}, "t")
			s := newStream(t, c.Seeds(), "t", partitions, streamRate)
			var gaps []time.Duration
			for kill := range n {
				all := c.AwaitInSync(admin, "t")
				p := int32(kill % partitions)
				s.since(p, time.Now())
				victim := all[p].Leader - 1
				at := time.Now()
				c.Nodes[victim].Kill()
				gaps = append(gaps, s.since(p, at).Sub(at))
				c.Start(int(victim))
			}
			c.AwaitInSync(admin, "t")
			s.end()
			slices.Sort(gaps)
			t.Logf("%d kills, %d records; from a kill to the next acknowledgement: median %s, longest %s, all %s", n, s.count.Load(), gaps[len(gaps)/2].Round(time.Millisecond),
				gaps[len(gaps)-1].Round(time.Millisecond), gaps)
			verify(t, c.Nodes[0], "t", s.sent, true)
			brokertest.StopAll(c.Nodes...)
			for p := range partitions {
				want := logs(t, c.dirs[0], "t", p)
				for i := 1; i < 3; i++ {
					if !bytes.Equal(logs(t, c.dirs[i], "t", p), want) {
						t.Errorf("partition %d: the log of node %d is another one than node 1's", p, i+1)
					}
				}
			}
		})
	}
}

// Nodes are shut down and paused one after the other under an idempotent producer. No record is
// lost, and the cluster does not wait for a paused node.
func TestStoppedNodesLoseNoRecord(t *testing.T) {
	t.Parallel()
	n := max(*kills/4, effort.Pick(2, 3))
	const partitions = 3
	how := map[string]func(c *three, i int) (back func()){
		"stopped": func(c *three, i int) func() {
			c.Nodes[i].Stop()
			return func() { c.Start(i) }
		},
		"suspended": func(c *three, i int) func() {
			signal := func(s syscall.Signal) {
				if err := c.Nodes[i].Cmd.Process.Signal(s); err != nil {
					c.T.Fatal(err)
				}
			}
			signal(syscall.SIGSTOP)
			return func() { signal(syscall.SIGCONT) }
		},
	}
	for name, leave := range how {
		t.Run(name, func(t *testing.T) {
			c := newThree(t)
			client := c.Client(kgo.RequestTimeoutOverhead(time.Second))
			defer client.Close()
			admin := kadm.NewClient(client)
			two := "2"
			createTopic(t, admin, partitions, 3, map[string]*string{"min.insync.replicas": &two}, "t")
			s := newStream(t, c.Seeds(), "t", partitions, streamRate, kgo.RequestTimeoutOverhead(time.Second), kgo.ProduceRequestTimeout(time.Second))
			var gaps []time.Duration
			for round := range n {
				all := c.AwaitInSync(admin, "t")
				p := int32(round % partitions)
				s.since(p, time.Now())
				var back func()
				gaps = append(gaps, s.quietest(p, func() { back = leave(c, int(all[p].Leader-1)) }))
				back()
			}
			c.AwaitInSync(admin, "t")
			s.end()
			slices.Sort(gaps)
			t.Logf("%d rounds, %d records; longest time without an acknowledgement around each: median %s, longest %s", n, s.count.Load(),
				gaps[len(gaps)/2].Round(time.Millisecond), gaps[len(gaps)-1].Round(time.Millisecond))
			verify(t, c.Nodes[0], "t", s.sent, true)
			brokertest.StopAll(c.Nodes...)
		})
	}
}
