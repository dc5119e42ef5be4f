//go:build linux

package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/wire/record"
)

// readLoop is a thread that runs several consumers.
type readLoop struct {
	*run
	loop  *loop
	rec   *recorder
	links []*readLink // links by their number in the loop
	it    record.Iterator
	now   time.Duration // arrival time of the current response
	live  bool          // the run consumes while it produces
}

// readLink is the connection of a consumer to one leader. It has one fetch in flight for all its
// partitions. It sends the next fetch before it verifies the received records, so that the broker
// works at the same time.
type readLink struct {
	*link
	*readLoop
	topicName string
	assigned  []*assignment
	number    map[int32]int // index in assigned, by partition
	session   fetchSession
	moved     []*assignment // partitions with a new offset since the last fetch

	frame       []byte
	correlation int32
	asked       time.Duration
	waiting     bool
	again       time.Duration      // earliest time of the next fetch after an error
	received    []fetchedPartition // partitions of the current response
	// method value of onPartition, stored to avoid an allocation per fetch
	onPartitionFunc func(partitionData)
}

// assignment is a partition of a consumer.
type assignment struct {
	*tracker
	next   int64 // next offset to fetch
	moved  bool  // next has changed since the last fetch
	failed bool  // the last fetch returned an error, which was noted
}

// fetchedPartition holds the fetched records of one partition.
type fetchedPartition struct {
	a       *assignment
	from    int64 // requested offset; the first batch may contain earlier records
	behind  bool  // the consumer is still reading the backlog
	records []byte
}

func newReadLoop(r *run) (*readLoop, error) {
	l := &readLoop{run: r, rec: r.collect.recorder(endToEndKind, catchUpKind), live: r.spec.Consume == "live"}
	var err error
	l.loop, err = newLoop(r.clock)
	return l, err
}

func (k *readLink) assign(t *tracker) {
	if k.number == nil {
		k.number = map[int32]int{}
		k.onPartitionFunc = k.onPartition
	}
	k.number[t.partition] = len(k.assigned)
	k.assigned = append(k.assigned, &assignment{tracker: t, next: t.position.Load()})
}

// work reads until the context ends.
func (l *readLoop) work(ctx context.Context, sp span) error {
	l.loop.lockThread()
	defer l.loop.unlockThread()
	l.loop.span = sp
	now := l.clock.now()
	l.rec.start(sp, now)
	defer l.rec.end()
	defer l.it.Close()
	for _, k := range l.links {
		k.again = l.readFrom()
	}
	for ctx.Err() == nil {
		wake := l.rec.until
		for _, k := range l.links {
			if !k.waiting && k.broken == nil {
				if now >= k.again {
					k.sendFetch(now)
				} else {
					wake = min(wake, k.again)
				}
			}
		}
		ready, woken, err := l.loop.wait(wake)
		if err != nil {
			return err
		}
		now = woken
		l.rec.turn(now)
		for _, e := range ready {
			if e.Fd >= 0 {
				l.links[e.Fd].handleEvents(e.Events)
			}
		}
	}
	if l.live {
		l.worked(l.loop.busy(ctx))
	}
	return nil
}

// sendFetch sends the next fetch request.
func (k *readLink) sendFetch(now time.Duration) {
	s := &k.spec
	say := k.moved
	if k.session.epoch == 0 {
		say = k.assigned
	}
	p := appendFetch(k.frame[:0], k.topicName, int32(s.FetchMaxWait.Milliseconds()), int32(s.FetchMinBytes), int32(s.FetchMaxBytes), k.session, len(say))
	for _, a := range say {
		p = appendFetchPartition(p, a.partition, a.next, int32(s.FetchMaxBytes))
	}
	for _, a := range k.moved {
		a.moved = false
	}
	k.moved = k.moved[:0]
	p = appendFetchEnd(p)
	putSize(p)
	k.correlation++
	be.PutUint32(p[atCorrelation:], uint32(k.correlation))
	k.frame = p
	k.asked, k.waiting = now, true
	k.send(p)
	k.flush()
}

func (k *readLink) handleEvents(events uint32) {
	if k.broken != nil {
		return
	}
	if events&unix.EPOLLOUT != 0 {
		k.writable()
	}
	if events&^unix.EPOLLOUT != 0 {
		k.read()
		if response, ok := k.next(); ok {
			k.handleResponse(response, k.clock.now())
		}
	}
	if k.broken != nil {
		k.errors.note("consumer: %v", k.broken)
	}
}

func (k *readLink) handleResponse(response []byte, now time.Duration) {
	k.received = k.received[:0]
	k.waiting, k.readLoop.now = false, now
	correlation, session, err := fetched(response, k.onPartitionFunc)
	switch {
	case errors.Is(err, errResponse) || correlation != k.correlation:
		k.fail(fmt.Errorf("fetch: %w", errResponse))
	// the broker gave the session's place to another client
	case errors.Is(err, kerr.FetchSessionIDNotFound) || errors.Is(err, kerr.InvalidFetchSessionEpoch):
		k.session = fetchSession{}
	case err == nil && session != 0:
		k.session = fetchSession{session, k.session.epoch + 1}
	case err != nil:
		k.errors.note("fetch from %s: %v", k.addr, err)
		k.session, k.again = fetchSession{}, now+errorPause
	}
	if k.broken == nil && now >= k.again {
		k.sendFetch(now)
	}
	for _, c := range k.received {
		k.verify(c, now)
	}
}

// errorPause is the time that a consumer waits after an error.
const errorPause = 100 * time.Millisecond

// onPartition handles the result of one partition as far as the next fetch needs it. verify does
// the rest.
func (k *readLink) onPartition(p partitionData) {
	i, ok := k.number[p.partition]
	if !ok {
		return
	}
	a := k.assigned[i]
	if p.err != nil {
		if !a.failed {
			k.errors.note("partition %d, fetch from offset %d: %v", p.partition, a.next, p.err)
		}
		a.failed = true
		k.again = k.now + errorPause
		return
	}
	a.failed = false
	if len(p.records) == 0 {
		a.reached(k.now, a.next, p.highWatermark)
		return
	}
	k.received = append(k.received, fetchedPartition{a, a.next, k.spec.Backlog > 0 && a.caughtUp.Load() == 0, p.records})
	for b, rest, err := record.Next(p.records); err == nil; b, rest, err = record.Next(rest) {
		a.next = max(a.next, b.NextOffset())
	}
	a.reached(k.now, a.next, p.highWatermark)
	if !a.moved {
		a.moved = true
		k.moved = append(k.moved, a)
	}
}

// verify checks every record of a fetched partition.
func (k *readLink) verify(c fetchedPartition, now time.Duration) {
	var (
		t       = c.a.tracker
		records int64
		bytes   int64
		due     time.Duration // due time of the last n records, which are counted together
		n       int
	)
	for rest := c.records; ; {
		b, after, err := record.Next(rest)
		if err != nil {
			if !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
				t.unreadable(c.from, 1, err)
			}
			break
		}
		rest = after
		if err := b.CheckHeader(); err != nil {
			t.unreadable(b.BaseOffset(), int(b.Count()), err)
			continue
		}
		if b.Control() {
			continue
		}
		t.startBatch(b)
		if d, size, ok := t.verifyWhole(b); ok {
			records += int64(b.Count())
			bytes += size
			k.timed(c.behind, now, d, int(b.Count()))
			continue
		}
		k.it.Reset(b, record.LimitsFor(0))
		for k.it.Next() {
			r := k.it.Record()
			if r.Offset < c.from {
				continue
			}
			records++
			bytes += int64(len(r.Key) + len(r.Value))
			d, ok := k.verifyRecord(t, &r)
			if !ok || !k.live {
				continue
			}
			if n > 0 && d != due {
				k.timed(c.behind, now, due, n)
				n = 0
			}
			due = d
			n++
		}
		if err := k.it.Err(); err != nil {
			t.unreadable(b.BaseOffset(), 1, err)
		}
	}
	if n > 0 {
		k.timed(c.behind, now, due, n)
	}
	k.rec.fetched(int(records), bytes)
	t.consumed.Add(records)
	t.position.Store(c.a.next)
}

func (l *readLoop) verifyRecord(t *tracker, r *record.Record) (due time.Duration, ok bool) {
	if l.spec.PayloadFile == "" {
		return t.verify(r.Offset, r.Key, r.Value)
	}
	var header []byte
	for _, h := range r.Headers {
		if h.Key == stampHeader {
			header = h.Value
		}
	}
	return t.verifyLine(r.Offset, r.Key, r.Value, header)
}

func (l *readLoop) timed(behind bool, now, due time.Duration, n int) {
	if due == never {
		return
	}
	if behind {
		l.rec.catchingUp(now, due, n)
	} else {
		l.rec.consumed(now, due, n)
	}
}
