//go:build compat

package compat

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
)

var (
	shareRecordCount = flag.Int("share.records", 0, "records in TestShareGroupUnderKills; 0: 50,000, or a million at the full level")
	shareKills       = flag.Int("share.kills", 6, "kills of brokers in TestShareGroupUnderKills, with three times as many of members; 0 for a rate without faults")
)

// shortShareSessions make a group notice a killed member after three seconds.
var shortShareSessions = []string{"group.share.min.session.timeout.ms=3000", "group.share.session.timeout.ms=3000",
	"group.share.min.heartbeat.interval.ms=500", "group.share.heartbeat.interval.ms=500", "share.coordinator.state.topic.num.partitions=6"}

func TestJavaShareConsumer(t *testing.T) {
	javaSuite(t, "shares", "group.share.min.record.lock.duration.ms=1000")
}

// TestShareConsumerOfJavaSurvivesRestarts restarts and kills the brokers (-txn.nodes) in turn while
// Java's consumers read.
func TestShareConsumerOfJavaSurvivesRestarts(t *testing.T) {
	b := startTransactional(t, shortShareSessions...)
	signals := t.TempDir()
	ctx, cancel := context.WithCancel(t.Context())
	var faults sync.WaitGroup
	faults.Go(func() {
		for n := range 4 { // the suite asks for each fault with a file, and goes on reading
			for _, err := os.Stat(fmt.Sprint(signals, "/", n)); err != nil; _, err = os.Stat(fmt.Sprint(signals, "/", n)) {
				select {
				case <-ctx.Done():
					return
				case <-time.After(20 * time.Millisecond):
				}
			}
			if err := errors.Join(b.interrupt(ctx, b.nodes[n%len(b.nodes)], n%2 == 1), os.Remove(fmt.Sprint(signals, "/", n))); err != nil && ctx.Err() == nil {
				t.Error(err)
			}
		}
	})
	javaSteps(t, "share-restarts", b.addr, "FAULTS="+signals)
	cancel()
	faults.Wait()
}

const deliveryLimit = 5

// shareLedger has what the members have done with each record. The value of a record is its number.
type shareLedger struct {
	t        *testing.T
	records  []shareFate
	finished atomic.Int64 // records that were accepted at least once
}

type shareFate struct {
	deliveries atomic.Int32
	counts     atomic.Uint32 // a bit for each delivery count that the broker has stated
	accepted   atomic.Bool
}

// handle decides about a record. Few records always fail, some are rejected, and more fail once.
func (l *shareLedger) handle(r *kgo.Record) kgo.AckStatus {
	n, err := strconv.Atoi(strings.TrimSpace(string(r.Value)))
	if err != nil || n >= len(l.records) {
		l.t.Errorf("a record has the value %q", r.Value)
		return kgo.AckReject
	}
	fate, count := &l.records[n], r.DeliveryCount()
	fate.deliveries.Add(1)
	// Kafka forgets a delivery when its leader is killed.
	if twice := fate.counts.Or(1<<count)&(1<<count) != 0; count < 1 || count > deliveryLimit || (twice && !*peer) {
		l.t.Errorf("record %d has the delivery count %d after %b", n, count, fate.counts.Load())
	}
	switch {
	case n%10_007 == 5, n%101 == 0 && count == 1:
		return kgo.AckRelease
	case n%4_999 == 7:
		return kgo.AckReject
	case !fate.accepted.Swap(true):
		l.finished.Add(1)
	}
	return kgo.AckAccept
}

// mortal is the network of one member. After kill the broker sees what it sees of a killed process:
// its connections close, and nothing more is sent.
type mortal struct {
	mu    sync.Mutex
	conns []net.Conn
	dead  bool
	stop  context.CancelFunc
}

func (m *mortal) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	m.mu.Lock()
	defer m.mu.Unlock()
	if err == nil && m.dead {
		return nil, errors.Join(errors.New("the member is dead"), conn.Close())
	} else if err == nil {
		m.conns = append(m.conns, conn)
	}
	return conn, err
}

func (m *mortal) kill() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.dead = true
	for _, conn := range m.conns {
		_ = conn.Close() // it may be closed already
	}
	m.stop()
}

// startMember starts a member of franz-go, which runs until it is killed.
func (l *shareLedger) startMember(addr, group, topic string, all *sync.WaitGroup) *mortal {
	ctx, stop := context.WithCancel(l.t.Context())
	m := &mortal{stop: stop}
	cl := brokertest.Connect(l.t, seeds(addr), kgo.WithContext(ctx), kgo.Dialer(m.dial), kgo.ShareGroup(group), kgo.ConsumeTopics(topic),
		kgo.FetchMaxWait(500*time.Millisecond), kgo.MetadataMinAge(100*time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }))
	all.Go(func() {
		defer cl.Close()
		for ctx.Err() == nil {
			for r := range cl.PollFetches(ctx).RecordsAll() {
				r.Ack(l.handle(r))
			}
		}
	})
	return m
}

// shareLag returns the lag of a group in a topic, or -1 while that of a partition is unknown.
func shareLag(ctx context.Context, cl *kgo.Client, group string, partitions int) (lag int64) {
	r, err := shareOffsetsOf(group).RequestWith(ctx, cl)
	if err != nil || len(r.Groups) != 1 || len(r.Groups[0].Topics) != 1 || len(r.Groups[0].Topics[0].Partitions) != partitions {
		return -1
	}
	for _, p := range r.Groups[0].Topics[0].Partitions {
		if p.ErrorCode != 0 || p.Lag < 0 {
			return -1
		}
		lag += p.Lag
	}
	return lag
}

// TestShareGroupUnderKills sends records through a share group while members and brokers are
// killed. Each record must be accepted or have a dead letter, and none may exceed its delivery
// limit. It logs the rate and the processor time of the brokers. -txn.nodes and -kafka select the
// brokers.
func TestShareGroupUnderKills(t *testing.T) {
	const (
		topic      = "jobs"
		letters    = "dlq.jobs"
		group      = "workers"
		partitions = 6
		members    = 8
	)
	count := *shareRecordCount
	if count == 0 {
		count = effort.Pick(50_000, 1_000_000)
	}
	b := startTransactional(t, shortShareSessions...)
	ctx, cl := t.Context(), connect(t, b.addr, kgo.MetadataMinAge(100*time.Millisecond), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerBatchMaxBytes(16<<10), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.UnknownTopicRetries(-1))
	_, errTopic := b.admin.CreateTopic(ctx, partitions, int16(len(b.nodes)), nil, topic)
	_, errLetters := b.admin.CreateTopic(ctx, 1, int16(len(b.nodes)), map[string]*string{"errors.deadletterqueue.group.enable": ptr("true")}, letters)
	_, errGroup := changes(kmsg.ConfigResourceTypeGroupConfig, group, "share.auto.offset.reset=earliest", "share.record.lock.duration.ms=15000",
		"errors.deadletterqueue.topic.name="+letters, "errors.deadletterqueue.copy.record.enable=true").RequestWith(ctx, cl)
	if err := errors.Join(errTopic, errLetters, errGroup); err != nil {
		t.Fatal(err)
	}
	failed := kgo.AbortingFirstErrPromise(cl)
	for n := range count {
		cl.Produce(ctx, &kgo.Record{Topic: topic, Value: fmt.Appendf(nil, "%100d", n)}, failed.Promise())
	}
	if err := failed.Err(); err != nil {
		t.Fatal(err)
	}

	l, random := &shareLedger{t: t, records: make([]shareFate, count)}, rand.New(rand.NewPCG(effort.Seed(t), 0))
	var cpu time.Duration
	for _, s := range b.nodes {
		cpu -= brokertest.CPU(t, s.Pid())
	}
	var running sync.WaitGroup
	var alive [members]*mortal
	began := time.Now()
	for i := range alive {
		alive[i] = l.startMember(b.addr, group, topic, &running)
	}
	defer func() {
		for _, m := range alive {
			m.kill()
		}
		running.Wait()
	}()
	// The faults come at shares of the work. The wait fails only if the members stand still.
	reach := func(finished int64) {
		for l.finished.Load() < finished {
			was := l.finished.Load()
			wait.For(t, fmt.Sprint("more than ", was, " accepted records"), func() bool { return l.finished.Load() > was })
		}
	}
	faults := 4 * *shareKills
	for n := range faults {
		reach(int64(count) * int64(n+1) * 9 / 10 / int64(faults))
		i := random.IntN(members)
		if n%4 < 3 {
			alive[i].kill()
			alive[i] = l.startMember(b.addr, group, topic, &running)
			continue
		}
		s := b.nodes[n/4%len(b.nodes)]
		cpu += brokertest.CPU(t, s.Pid())
		if err := b.interrupt(ctx, s, true); err != nil {
			t.Fatal(err)
		}
	}
	reach(int64(count) * 95 / 100)
	wait.For(t, "a lag of 0", func() bool { return shareLag(ctx, cl, group, partitions) == 0 })
	took := time.Since(began)
	for _, s := range b.nodes {
		cpu += brokertest.CPU(t, s.Pid())
	}

	archived := deadLetters(t, b, letters)
	deliveries := 0
	beyond := 0
	for n := range l.records {
		fate := &l.records[n]
		deliveries += int(fate.deliveries.Load())
		if fate.deliveries.Load() > deliveryLimit {
			beyond++
		}
		if !fate.accepted.Load() && !archived[n] {
			t.Fatalf("record %d was neither accepted nor archived, after %d deliveries", n, fate.deliveries.Load())
		}
	}
	if beyond > 0 && !*peer {
		t.Errorf("%d records were delivered more than %d times", beyond, deliveryLimit)
	}
	t.Logf("%d records in %v: %.0f records/s, %v of the brokers' CPU; %d deliveries, %d dead letters, %d above the limit; %d kills of brokers, %d of members",
		count, took.Round(time.Millisecond), float64(count)/took.Seconds(), cpu, deliveries, len(archived), beyond, *shareKills, 3**shareKills)
}

// deadLetters returns the numbers of the records with a dead letter.
func deadLetters(t *testing.T, b *txnBrokers, topic string) map[int]bool {
	var ends kadm.ListedOffsets
	wait.ForNoError(t, "the end of the dead letters", func() (err error) {
		ends, err = b.admin.ListEndOffsets(t.Context(), topic)
		return errors.Join(err, ends.Error())
	})
	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
	defer cancel()
	found, cl := map[int]bool{}, connect(t, b.addr, kgo.ConsumeTopics(topic))
	for next := int64(0); next < ends[topic][0].Offset; {
		if ctx.Err() != nil {
			t.Fatalf("the dead letters end at %d", next)
		}
		for r := range cl.PollFetches(ctx).RecordsAll() {
			found[int(number(strings.TrimSpace(string(r.Value))))], next = true, r.Offset+1
		}
	}
	return found
}
