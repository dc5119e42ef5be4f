package iosched_test

import (
	"cmp"
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/storage/journal"
	"github.com/millrace/millrace/internal/storage/writepath"
)

// This file models a broker on a volume in virtual time. The scheduler, the rules of writepath and
// the sizes of the journal are the real ones. The producers, the committer's two lanes, write-back,
// checkpoints and ext4 are imitated. The model has no CPU, no readers and no kernel write-back.

const ms = time.Millisecond

// profile describes a volume as bench/internal/volume does.
type profile struct {
	iops, mib      float64
	latency        time.Duration
	varies, merges bool
}

// load is what the producers offer, in MB/s. Spikes last for 3 s of every 10, from the fifth second on.
type load struct {
	rate, spike           float64
	partitions, producers int
	keys                  bool // each record goes to a random partition, and not each batch
}

func (p profile) String() string {
	return fmt.Sprintf("%.0f IOPS, %.0f MiB/s, %v, varies: %t, merges: %t", p.iops, p.mib, p.latency, p.varies, p.merges)
}

type policy int

const (
	byTheRules policy = iota
	neverBypass
	alwaysBypass
	disturbed // by the rules, while the volume has a third of its limits for the first 3 s
)

// The measurement begins after the first spike.
const warmUp, runTime = 13 * time.Second, 33 * time.Second

// result has the produce latencies, and the time in the bypass mode after the warm-up.
type result struct{ median, p99, bypassed time.Duration }

func (r result) String() string {
	return fmt.Sprintf("%v/%v (%v in the mode)", r.median, r.p99, r.bypassed)
}

// task is a coroutine. It continues at its time, or as soon as ready is true.
type task struct {
	at     time.Duration
	ready  func() bool
	resume func() (struct{}, bool)
	yield  func(struct{}) bool
}

type request struct {
	first, last time.Duration // the times at which its records were due
	records     int
	waitsFor    int // batches that are not durable
}

type producer struct {
	next     time.Duration // the time of the first record that it has not sent
	inFlight []*request
}

type partition struct {
	waiting             []*request
	fresh, unwritten    int64 // bytes without a flush, and those that the segment's file lacks
	recent              [2]int64
	queued              bool
	syncing, writing    bool
	inJournal, writeAll bool
}

type world struct {
	profile
	load
	r       *rand.Rand
	now     time.Duration
	tasks   []*task
	running *task
	disk    *iosched.Disk

	isDisturbed bool

	byRequests, byBytes, pauseFrom, pauseTo time.Duration
	requests, journalEnd                    int // the number of requests, and its value after the journal's last one

	logs                                   []partition
	forJournal, forRound, forWrite, synced []*partition
	writes                                 int // of the journal, in flight
	usage                                  journal.Usage
	grows                                  bool
	writers, permits                       int // partitions in write-back, and the permits so far

	latencies [400]int // records by the logarithm of their latency
	bypassed  time.Duration
}

const bucketsPerE = 20

func simulate(p profile, l load, how policy, seed uint64) result {
	w := &world{profile: p, load: l, r: rand.New(rand.NewPCG(seed, 1)), logs: make([]partition, l.partitions)}
	w.disk = (&iosched.Disks{Serial: true, Clock: func() int64 { return int64(w.now) }}).Of(1)
	w.isDisturbed = how == disturbed
	if how == neverBypass || how == alwaysBypass {
		iosched.ForceBypass(w.disk, how == alwaysBypass)
	}
	w.usage.Size = 2 << 20
	producers := make([]producer, l.producers)
	for i := range producers {
		producers[i].next = time.Duration(w.r.Int64N(int64(5 * ms)))
	}
	steps := []func(){func() { w.produce(producers) }, w.tick, w.commit, w.commit, w.round, w.checkpoint, w.grow}
	for _, step := range append(steps, slices.Repeat([]func(){w.writeBack}, 6)...) {
		defer w.start(step)()
	}
	for w.now < runTime {
		w.runNext()
	}
	for _, p := range producers { // records without an acknowledgement count with their age
		for _, r := range p.inFlight {
			w.count(r)
		}
		w.count(&request{first: p.next, last: w.now, records: int((w.now - p.next) / w.gap(w.now))})
	}
	return result{w.quantile(0.5), w.quantile(0.99), w.bypassed}
}

// start repeats step in a task until the caller stops it.
func (w *world) start(step func()) (stop func()) {
	t := &task{}
	t.resume, stop = iter.Pull(func(yield func(struct{}) bool) {
		defer func() {
			if reason := recover(); reason != t {
				panic(reason)
			}
		}()
		t.yield = yield
		for {
			step()
		}
	})
	w.tasks = append(w.tasks, t)
	return stop
}

func (w *world) runNext() {
	next := w.tasks[0] // the producers only sleep
	for _, t := range w.tasks {
		if t.ready != nil && t.ready() {
			t.at, t.ready = w.now, nil
			next = t
			break
		}
		if t.ready == nil && t.at < next.at {
			next = t
		}
	}
	w.now, w.running = next.at, next
	next.resume()
}

func (w *world) suspend(until time.Duration, ready func() bool) {
	t := w.running
	t.at, t.ready = until, ready
	if !t.yield(struct{}{}) {
		panic(t)
	}
}

func (w *world) sleepUntil(at time.Duration) { w.suspend(at, nil) }

func (w *world) await(ready func() bool) {
	if !ready() {
		w.suspend(0, ready)
	}
}

// submit queues a write in the volume, and returns the time of its end.
func (w *world) submit(bytes int64, sequential bool) (end time.Duration) {
	const burst, overhead = 20 * ms, 150 * time.Microsecond
	for ; bytes > 0; bytes -= iosched.Request {
		size, cost := float64(min(bytes, iosched.Request)), 1.0
		if sequential && w.merges {
			cost = size / iosched.Request
		}
		if w.isDisturbed && w.now < 3*time.Second {
			size, cost = 3*size, 3*cost
		}
		sequential = true
		w.requests++
		w.byRequests = max(w.byRequests, w.now-burst) + time.Duration(1e9*cost/w.iops)
		w.byBytes = max(w.byBytes, w.now-burst) + time.Duration(1e9*size/(w.mib*(1<<20)))
		begin, latency := max(w.now, w.byRequests, w.byBytes), w.latency
		if w.varies {
			for w.pauseTo <= begin {
				w.pauseFrom = w.pauseTo + time.Duration(w.r.ExpFloat64()*5e9)
				w.pauseTo = w.pauseFrom + 10*ms + time.Duration(w.r.Int64N(int64(40*ms)))
			}
			if begin > w.pauseFrom {
				begin = w.pauseTo
			}
			latency = time.Duration(float64(latency) * math.Exp(0.47*w.r.NormFloat64()))
		}
		end = max(end, begin+latency+overhead+time.Duration(size))
	}
	return max(end, w.now)
}

// recordSize grows with very high loads, so that the run stays short.
func (w *world) recordSize() int64 { return int64(40 * max(100, w.rate, w.spike)) }

// gap returns the time between two records of a producer.
func (w *world) gap(at time.Duration) time.Duration {
	rate := w.rate
	if w.spike > 0 && (at+6*time.Second)%(10*time.Second) < 3*time.Second {
		rate = w.spike
	}
	return time.Duration(float64(w.recordSize()) * float64(w.producers) * 1e3 / rate)
}

// produce imitates Java's defaults: a linger of 5 ms, batches of four records, five requests in flight.
func (w *world) produce(producers []producer) {
	const linger = 5 * ms
	const perBatch, inFlight = 4, 5
	for i := range producers {
		p := &producers[i]
		for len(p.inFlight) > 0 && p.inFlight[0].waitsFor == 0 {
			w.count(p.inFlight[0])
			p.inFlight = p.inFlight[1:]
		}
		for len(p.inFlight) < inFlight {
			gap, together := w.gap(p.next), perBatch
			due := min(int((w.now-p.next+gap)/gap), perBatch*w.partitions)
			if w.now-p.next < linger && (due < perBatch || (w.keys && due < perBatch*w.partitions)) {
				break
			}
			if w.keys {
				together = 1
			}
			r := &request{first: p.next, last: p.next + time.Duration(due-1)*gap, records: due}
			p.next = r.last + gap
			p.inFlight = append(p.inFlight, r)
			for ; due > 0; due -= together {
				w.append(&w.logs[w.r.IntN(len(w.logs))], r, int64(min(due, together))*w.recordSize())
			}
		}
	}
	w.sleepUntil(w.now + ms/2)
}

func (w *world) append(l *partition, r *request, bytes int64) {
	r.waitsFor++
	l.waiting = append(l.waiting, r)
	l.fresh += bytes
	l.unwritten += bytes
	l.recent[0] += bytes
	w.queue(l)
}

// queue chooses the lane of a partition.
func (w *world) queue(l *partition) {
	if l.queued || l.syncing || l.fresh == 0 {
		return
	}
	l.queued = true
	if d := iosched.StateOf(w.disk); d.Bypasses(l.fresh, false) || (d.BusyFrom > 0 && l.recent[0]+l.recent[1] >= d.BusyFrom) {
		w.forRound = append(w.forRound, l)
	} else {
		w.forJournal = append(w.forJournal, l)
	}
}

// take begins the flush of a partition, and adds the requests that wait for it.
func (l *partition) take(requests []*request) []*request {
	requests = append(requests, l.waiting...)
	l.waiting = l.waiting[:0]
	l.fresh, l.queued = 0, false
	return requests
}

func acknowledge(requests []*request) {
	for _, r := range requests {
		r.waitsFor--
	}
}

// commit is a group commit of the journal.
func (w *world) commit() {
	const mostWrite = 1 << 20
	w.await(func() bool {
		return len(w.forJournal) > 0 && w.usage.Used < w.usage.Size && (w.writes == 0 || iosched.StateOf(w.disk).Overlaps)
	})
	var requests []*request
	var bytes int64
	queued, isSecond := w.forJournal, w.writes > 0
	w.forJournal = nil
	w.writes++
	for _, l := range queued {
		if iosched.StateOf(w.disk).Bypasses(l.fresh, len(queued) == 1) {
			w.forRound = append(w.forRound, l)
			continue
		}
		bytes += l.fresh
		requests = l.take(requests)
		w.usage.Entries++
		if !l.inJournal {
			l.inJournal = true
			w.synced = append(w.synced, l)
		}
		if l.unwritten >= iosched.Request {
			w.writeSoon(l)
		}
	}
	for ; bytes > 0; bytes -= mostWrite {
		began, size := w.now, min(bytes, mostWrite)&^4095+4096
		w.usage.Used += size
		end := w.submit(size, w.requests-w.journalEnd < 8)
		w.journalEnd = w.requests
		w.sleepUntil(end)
		iosched.NoteDirectWrite(w.disk, int64(w.now-began), isSecond, int64(w.now))
		w.disk.Committed(size, int64(w.now-began), true)
	}
	w.writes--
	acknowledge(requests)
}

// commitMetadata is a commit of ext4's journal: the blocks of so many files, and then its commit block.
func (w *world) commitMetadata(files int) {
	w.sleepUntil(w.submit(int64(3+files/4)*4096, false))
	w.sleepUntil(w.submit(4096, true))
}

// round syncs the files of the queued partitions, 24 at a time.
func (w *world) round() {
	w.await(func() bool { return len(w.forRound) > 0 })
	queued, roundBegan := w.forRound, w.now
	w.forRound = nil
	for wave := range slices.Chunk(queued, 24) {
		var requests []*request
		var sizes [24]int64
		began, end := w.now, w.now
		for i, l := range wave {
			sizes[i], l.unwritten = l.unwritten, 0
			requests = l.take(requests)
			l.syncing = true
			end = max(end, w.submit(sizes[i]+4096, false))
		}
		w.sleepUntil(end)
		w.commitMetadata(len(wave))
		acknowledge(requests)
		for i, l := range wave {
			w.disk.Committed(sizes[i], int64(w.now-began), false)
			l.syncing = false
			w.queue(l)
		}
	}
	iosched.NoteRound(w.disk, int64(w.now-roundBegan))
}

func (w *world) writeSoon(l *partition) {
	if !l.writing {
		l.writing = true
		w.forWrite = append(w.forWrite, l)
	}
}

// withPermit writes some of the wanted bytes as background work. It calls taken before the write.
func (w *world) withPermit(class iosched.Class, bytes func() int64, taken func(int64)) {
	const growthWeight = 4 // it gets every fourth permit while write-back waits
	w.await(func() bool {
		return iosched.HasRoom(w.disk) && (class != iosched.Growth || w.writers == 0 || w.permits%growthWeight == 0)
	})
	w.permits++
	permit := w.disk.Begin(class, bytes())
	if permit.Bytes == 0 {
		permit.Cancel()
		return
	}
	taken(permit.Bytes)
	w.sleepUntil(w.submit(permit.Bytes, class == iosched.Growth))
	permit.End(permit.Bytes)
}

func (w *world) writeBack() {
	w.await(func() bool { return len(w.forWrite) > 0 })
	l := w.forWrite[0]
	w.forWrite = w.forWrite[1:]
	w.writers++
	for left := l.unwritten; left >= iosched.Request || (l.writeAll && left > 0); left = min(left, l.unwritten) {
		w.withPermit(iosched.WriteBack, func() int64 {
			left = min(left, l.unwritten)
			if l.writeAll {
				return left
			}
			return left - left%iosched.Request
		}, func(bytes int64) {
			left -= bytes
			l.unwritten -= bytes
		})
	}
	l.writing, l.writeAll = false, false
	w.writers--
}

func (w *world) checkpoint() {
	since, u := w.now, &w.usage
	w.await(func() bool {
		u.Logs = max(u.Logs, len(w.synced))
		return u.Used > 0 && (u.CheckpointIsDue(w.grows) || (w.now-since).Milliseconds() > u.MaxAge())
	})
	logs, used := w.synced, u.Used
	w.synced = nil
	u.Logs, u.Entries = len(logs), 0
	for _, l := range logs {
		l.inJournal = false
	}
	for step := range slices.Chunk(logs, journal.Step) {
		for _, l := range step {
			l.writeAll = true
			w.writeSoon(l)
		}
		w.await(func() bool { return !slices.ContainsFunc(step, func(l *partition) bool { return l.writeAll }) })
		for files := range slices.Chunk(step, 6) { // each sync writes an index, without a permit
			var end time.Duration
			for range files {
				end = max(end, w.submit(4096, false))
			}
			w.sleepUntil(end)
		}
		w.commitMetadata(len(step))
	}
	u.Used -= used
	u.DuringCheckpoint = u.Used
}

// grow adds a file to the journal. A congested disk gets no zeros.
func (w *world) grow() {
	w.await(func() bool { return w.usage.IsHalfFull() && w.usage.MayGrow() })
	w.grows = true
	size := w.usage.NextFile()
	for left := size; left > 0 && !iosched.StateOf(w.disk).Congested; {
		w.withPermit(iosched.Growth, func() int64 { return min(left, 1<<20) }, func(bytes int64) { left -= bytes })
	}
	w.commitMetadata(1)
	w.usage.Size += size
	w.grows = false
}

func (w *world) tick() {
	for range time.Second / writepath.SampleTime {
		w.sleepUntil(w.now + writepath.SampleTime)
		if w.now > warmUp && iosched.StateOf(w.disk).BusyFrom > 0 {
			w.bypassed += writepath.SampleTime
		}
	}
	for i := range w.logs {
		w.logs[i].recent = [2]int64{0, w.logs[i].recent[0]}
	}
}

// count notes the latencies of the records of a request that is acknowledged now.
func (w *world) count(r *request) {
	points := min(r.records, 8)
	for i := 0; i < points && w.now > warmUp; i++ {
		due := r.first + (r.last-r.first)*time.Duration(i)/time.Duration(cmp.Or(points-1, 1))
		w.latencies[int(bucketsPerE*math.Log1p(float64(w.now-due)/1e3))] += 8 * r.records / points
	}
}

func (w *world) quantile(q float64) time.Duration {
	left := 0.0
	for _, n := range w.latencies {
		left += q * float64(n)
	}
	bucket := 0
	for ; left > float64(w.latencies[bucket]); bucket++ {
		left -= float64(w.latencies[bucket])
	}
	return (time.Duration(math.Exp((float64(bucket)+0.5)/bucketsPerE)) * time.Microsecond).Round(ms / 10)
}
