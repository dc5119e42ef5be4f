package bench

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Setup is the input of a run besides the workload.
type Setup struct {
	Target  Target     // Brokers and Name; the run fills in the rest
	Pids    []int      // broker processes, for their resource usage; may be empty
	Command []string   // value of Result.Command
	Version string     // version of the generator
	Live    func(Live) // called once a second, never concurrently; may be nil
	Client  []kgo.Opt  // options of every client except the connections of mode raw
	// Connect opens a connection of mode raw, with TLS and a login if the brokers need them. nil: a
	// plain connection.
	Connect func(ctx context.Context, address string) (net.Conn, error)
	Keep    bool // do not delete the topic
	// Append allows records in Spec.Topic. The run reads only its own. It needs mode raw.
	Append bool
	// Unread ends the run without reading its records, for a topic whose retention deletes them.
	// Nothing is verified, and the verdict has only the failed records. Spec.Consume must be after.
	Unread bool
	// Shard selects a part of the workload, and needs StartAt. Merge adds the results of all parts.
	Shard Shard
	// StartAt is the time of the first record. Zero: when the run is ready.
	StartAt time.Time
	Notes   []string // notes that go into Result.Notes
	// Interrupted gets the figures so far if the context ends after the warm-up. Run then returns
	// the error of the context. It may be nil.
	Interrupted func(*Result)
}

// Live is the state of a running run.
type Live struct {
	Phase          string // setup, backlog, waiting, warm-up, measure, drain, verify
	Elapsed, Total time.Duration
	Second         Second // the last complete second
	Errors         int64
	Verified       int64 // records read back and checked, of all groups
}

// driver produces and consumes the records of a run, either raw or with franz-go. The methods are
// called in the order in which they are declared.
type driver interface {
	// connect opens the connections and creates the recorders of all workers. It sends no records.
	connect(ctx context.Context) error
	// consume reads until ctx ends. It runs during produce or after it.
	consume(ctx context.Context) error
	// produce sends records on the schedule of the run's span. Without a rate it sends as fast as
	// the broker responds, until the end of the span. It returns when every request has a response
	// or has failed.
	produce(ctx context.Context) error
	close()
}

// run holds the state of one run that its parts share.
type run struct {
	spec     Spec
	workload *workload // workload of the spec; each worker draws from its own copy
	setup    Setup
	id       uint64
	clock    runClock
	span     span // set before produce and consume begin
	topic    *testTopic
	prepared *prepared // nil unless the batches are compressed before the run

	sentLogs []*sentLog   // logs by the number of the producer, also for the producers of other shards
	trackers [][]*tracker // trackers by group and by the partition's number among those of all topics
	collect  *collector
	acked    atomic.Int64
	// records that were due and never sent, because the broker was too far behind
	unsent atomic.Int64
	errors errorLog
	// highest share of the window that a thread was busy, as math.Float64bits
	busiest atomic.Uint64
	phase   atomic.Value // string; "" while the schedule runs
	churn   *churn       // may be nil
	// the time at which the last response arrived, and at which the end offsets were read
	producedAt, endsAt time.Duration
	redelivered        atomic.Int64 // records that a share group delivered again
	network            networkSamples
	interruption       *interruption // nil unless the context has ended during drive
}

// ErrBrokerEnded is the cause with which a caller cancels the context of Run when the broker
// process has ended. Run then does not wait for the broker to delete the topic.
var ErrBrokerEnded = errors.New("the broker process ended")

// errorLog counts the errors of requests and keeps the first few.
type errorLog struct {
	n           atomic.Int64
	leaderMoved atomic.Bool // a broker has responded that it no longer leads a partition

	mu struct {
		sync.Mutex
		first []string
	}
}

func (m *errorLog) note(format string, args ...any) {
	m.n.Add(1)
	if slices.Contains(args, any(kerr.NotLeaderForPartition)) {
		m.leaderMoved.Store(true)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.mu.first) < maxExamples {
		m.mu.first = append(m.mu.first, fmt.Sprintf(format, args...))
	}
}

// startDelay is the time between the start of the schedule and its first record.
const startDelay = 20 * time.Millisecond

// Run creates a topic, drives the target with the workload, verifies every record and measures. It
// returns an error when the run could not be done. Faults of the target are in the result.
func Run(ctx context.Context, s Setup, spec Spec) (res *Result, err error) {
	spec = spec.WithDefaults()
	if err := spec.Validate(); err != nil {
		return nil, err
	}
	if (s.Append && spec.Mode != "raw") || (s.Unread && spec.Consume != "after") {
		return nil, errors.New("a run that appends needs mode raw, and a run that leaves its records unread needs consume after")
	}
	words, err := newWorkload(spec, 0)
	if err != nil {
		return nil, err
	}
	if spec.Rate == 0 {
		spec.Rate = words.arrivals.Rate() // the rate of a trace
	}
	r := &run{spec: spec, workload: words, setup: s, id: rand.Uint64(), clock: runClock{time.Now()}, collect: newCollector()}
	if err := r.planStart(); err != nil {
		return nil, err
	}
	r.setPhase("setup")
	if r.topic, err = openTestTopic(ctx, r); err != nil {
		return nil, err
	}
	defer func() {
		left := r.topic.cleanUp(ctx)
		// the measurement is valid even if the topic could not be deleted
		if left != nil && res != nil {
			// before the examples of failed records, which may be many
			at := min(1, len(res.Verdict.Examples))
			res.Verdict.Examples = slices.Insert(res.Verdict.Examples, at, "a topic of this run remains: "+left.Error())
			return
		}
		err = errors.Join(err, left)
	}()
	r.spec.Partitions = r.topic.partitions()
	r.sentLogs = newSentLogs(r.producers(), r.spec.Partitions)
	r.trackers = newTrackers(r.spec, r.id, r.topic.starts)
	if err := r.prepareBatches(ctx); err != nil {
		return nil, err
	}
	d := r.driver()
	defer d.close()
	if err := d.connect(ctx); err != nil {
		return nil, err
	}
	idle, err := openIdle(ctx, r.setup.Connect, r.topic.target.Brokers, r.setup.Shard.share(r.spec.Idle))
	if err != nil {
		return nil, err
	}
	defer idle.close()
	if err := r.fill(ctx); err != nil {
		return nil, wrap("backlog", err)
	}
	r.noteBacklogEnds()
	if err := r.awaitStart(ctx); err != nil {
		return nil, err
	}
	w, err := r.drive(ctx, d)
	if err != nil {
		r.reportInterrupted(ctx, w)
		return nil, err
	}
	if n := idle.closed(); n > 0 {
		r.errors.note("the broker closed %d of %d idle connections", n, r.spec.Idle)
	}
	r.setPhase("verify")
	return r.result(w), nil
}

// newTrackers returns the trackers of a run. starts has the first offset of each partition.
func newTrackers(s Spec, run uint64, starts []int64) [][]*tracker {
	all := make([][]*tracker, s.Groups)
	for group := range all {
		for i, offset := range starts {
			t := newTracker(group, int32(i%s.Partitions), run, s.Producers, offset)
			t.topic, t.topics = i/s.Partitions, s.Topics
			t.firstProducer = int32(t.topic * s.Producers)
			t.shared = s.GroupType == "share"
			all[group] = append(all[group], t)
		}
	}
	return all
}

// producers returns the number of producers of all topics and shards. They are numbered topic after
// topic.
func (r *run) producers() int { return r.spec.topics() * r.spec.Producers }

func (r *run) driver() driver {
	if r.spec.Mode == "raw" {
		return newRawDriver(r)
	}
	return &kgoDriver{run: r}
}

// setPhase reports the phase. During drive, publish reports it once a second.
func (r *run) setPhase(phase string) {
	r.phase.Store(phase)
	if r.setup.Live != nil && phase != "drain" {
		r.setup.Live(Live{Phase: phase, Total: r.spec.Warmup + r.spec.Duration, Errors: r.errors.n.Load(), Verified: r.consumed()})
	}
}

// drive produces and consumes, and returns when every record was read or the wait for them ended.
func (r *run) drive(outer context.Context, d driver) (*watch, error) {
	r.span.begin = r.clock.now() + startDelay
	if !r.setup.StartAt.IsZero() {
		r.span.begin = startLead
	}
	r.span.from = r.span.begin + r.spec.Warmup
	r.span.to = r.span.from + r.spec.Duration
	r.phase.Store("")
	ctx, release := r.untilInterrupted(outer)
	defer release()
	w := r.watch(ctx)
	r.collect.observe = w.second
	if r.setup.Live != nil {
		tell, stop := r.publish()
		r.collect.publish = tell
		defer stop()
	}
	collected := make(chan struct{})
	go func() { r.collect.run(r.span); close(collected) }()
	var churning sync.WaitGroup
	if r.spec.Churn > 0 {
		r.churn = &churn{brokers: r.topic.target.Brokers, connect: r.setup.Connect, rate: r.spec.Churn / float64(max(1, r.setup.Shard.Count))}
		churning.Go(func() { r.churn.run(ctx, r.clock.zero.Add(r.span.begin), r.span.to-r.span.begin) })
	}
	reading, stop := context.WithCancel(ctx)
	defer stop()
	consumed := make(chan error, 1)
	consume := func() { consumed <- d.consume(reading) }
	if r.spec.Consume == "live" {
		go consume()
	}
	err := d.produce(ctx)
	r.producedAt = r.clock.now()
	r.setPhase("drain")
	if r.setup.Unread {
		stop() // the consumers end at once
	}
	if r.spec.Consume == "after" {
		go consume()
	}
	if err == nil && !r.setup.Unread {
		r.drain(ctx)
	}
	stop()
	err = errors.Join(err, <-consumed)
	<-collected
	if err == nil || ctx.Err() != nil {
		churning.Wait()
		<-w.done
	}
	return w, errors.Join(err, outer.Err())
}

// publish reports each second to Setup.Live on a goroutine of its own. A slow callback misses
// seconds and delays nothing else.
func (r *run) publish() (tell func(Second), stop func()) {
	seconds, done := make(chan Live, 1), make(chan struct{})
	go func() {
		defer close(done)
		for l := range seconds {
			r.setup.Live(l)
		}
	}()
	tell = func(s Second) {
		if r.span.end(s.Second) > r.clock.now() {
			return // the remaining seconds of a run that ended early are empty
		}
		select {
		case seconds <- r.progress(s):
		default:
		}
	}
	return tell, func() { close(seconds); <-done }
}

// progress returns the state of the run after a second.
func (r *run) progress(s Second) Live {
	phase := r.phase.Load().(string)
	switch {
	case s.Second >= r.span.seconds(): // the schedule is over, also if the producers still have a backlog
		phase = "drain"
	case phase != "":
	case s.Second < 0:
		phase = "warm-up"
	default:
		phase = "measure"
	}
	return Live{
		Phase: phase, Elapsed: r.span.end(s.Second) - r.span.begin, Total: r.span.to - r.span.begin,
		Second: s, Errors: r.errors.n.Load(), Verified: r.consumed(),
	}
}

// consumed returns the number of records read, of all groups.
func (r *run) consumed() int64 {
	var n int64
	for _, group := range r.trackers {
		for _, t := range group {
			n += t.consumed.Load()
		}
	}
	return n
}

// worked notes the share of the window that a thread was busy. The highest share counts.
func (r *run) worked(share float64) {
	for {
		old := r.busiest.Load()
		if math.Float64frombits(old) >= share || r.busiest.CompareAndSwap(old, math.Float64bits(share)) {
			return
		}
	}
}
