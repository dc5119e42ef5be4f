package share

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
)

// A world has a share partition, its coordinator and three members. Writes are delayed, repeated
// and lost, and leader and coordinator crash. The world knows for each record what the members were
// told.
type world struct {
	t        *testing.T
	random   *rand.Rand
	settings Settings
	now      int64
	log      []Batch
	logStart int64
	records  map[int64]*history // the records that members may get

	shard    *Shard
	stateLog []Record
	late     []State // writes that may reach the coordinator again

	p           *Partition
	leaderEpoch int32
	write       *State     // the write in progress
	responses   []response // responses that wait for a write
	held        map[string][]int64
}

type history struct {
	deliveries int16 // count in the last response
	acquired   int16 // count of the last lock, also if its response was lost
	holder     string
	until      int64
	attempted  bool // a leader has applied an acceptance or a rejection
	confirmed  bool // the member has the response to an acceptance or a rejection
	rejected   bool
	lettered   bool
}

type response struct {
	version int64
	member  string
	got     []Range
	done    []int64
}

var members = []string{"a", "b", "c"}

func newWorld(t *testing.T, seed, run uint64) *world {
	random := rand.New(rand.NewPCG(seed, run))
	w := &world{t: t, random: random, records: map[int64]*history{}, held: map[string][]int64{}}
	w.settings = Settings{LockMs: 100, DeliveryLimit: int16(2 + random.IntN(5)), MaxLocks: 5 + random.Int64N(30), Renewable: true, DeadLetters: run%2 == 0}
	for next := int64(0); len(w.log) < 40; {
		if random.IntN(8) == 0 {
			next += random.Int64N(50)
		}
		b := Batch{First: next, Last: next + random.Int64N(6), Bytes: 100, Hidden: random.IntN(6) == 0}
		for ; next <= b.Last; next++ {
			if !b.Hidden {
				w.records[next] = new(history)
			}
		}
		w.log = append(w.log, b)
	}
	w.restartCoordinator()
	w.ask(OpInitialize, State{StateEpoch: 1, Start: NoOffset})
	w.restartLeader()
	return w
}

func (w *world) restartCoordinator() {
	s := newShard(Options{UpdatesPerSnapshot: 5, CheckpointBytes: 500})
	for _, r := range w.stateLog {
		if err := s.Replay(r.Key, r.Value); err != nil {
			w.t.Fatal(err)
		}
	}
	s.Loaded()
	if w.shard != nil {
		if was, is := w.shard.states[key], s.states[key]; is == nil || was.text() != is.text() || was.StateEpoch != is.StateEpoch {
			w.t.Fatalf("the replay gives %v in place of %v", is, was)
		}
	}
	w.shard = s
}

func (w *world) ask(op Op, arg State) (State, *Error) {
	result, err := w.shard.Do(op, key, &arg)
	end := len(w.stateLog)
	checkpoint := w.shard.Checkpoint()
	w.stateLog = append(w.stateLog, w.shard.TakeRecords()...)
	if checkpoint {
		w.stateLog = w.stateLog[end:]
	}
	return result, err
}

func (w *world) restartLeader() {
	if w.write != nil {
		w.late = append(w.late, *w.write)
	}
	w.leaderEpoch++
	stored, err := w.ask(OpRead, State{LeaderEpoch: w.leaderEpoch})
	if err != nil {
		w.t.Fatal(err)
	}
	w.p = Load(stored, 0, w.settings)
	w.write = nil
	w.responses = nil
	for _, h := range w.records {
		h.holder = ""
	}
}

// handOver replaces the leader as planned. The records that members hold get their attempt back.
func (w *world) handOver() {
	if w.write != nil && w.random.IntN(2) == 0 { // otherwise it has failed
		_, _ = w.ask(OpWrite, *w.write)
	}
	if change, ok := w.p.HandOver(); ok {
		change.LeaderEpoch = w.leaderEpoch
		for range 1 + w.random.IntN(2) {
			if _, err := w.ask(OpWrite, change); err != nil {
				w.t.Fatal(err)
			}
		}
	}
	for _, h := range w.records {
		if h.holder != "" && h.until > w.now {
			h.acquired--
			h.deliveries = min(h.deliveries, h.acquired)
		}
	}
	w.restartLeader()
}

func (w *world) fetch(member string) {
	w.p.SkipTo(w.logStart)
	d := Demand{member, 1 + w.random.Int64N(12), w.random.IntN(2) == 0}
	got := fetch(w.p, w.now, w.log, d)
	if d.Exact && got.Records > d.MaxRecords {
		w.t.Fatalf("%d records for %v", got.Records, d)
	}
	for _, r := range got.Ranges {
		for o := r.First; o <= r.Last; o++ {
			h := w.records[o]
			switch {
			case h == nil || o < w.logStart:
				w.t.Fatalf("offset %d is no record for members", o)
			case h.confirmed || h.lettered:
				w.t.Fatalf("record %d is delivered after its end", o)
			case h.holder != "" && h.until > w.now:
				w.t.Fatalf("%s gets record %d, which %s holds", member, o, h.holder)
			}
			if r.Deliveries == w.settings.DeliveryLimit && got.Records > 1 {
				w.t.Fatalf("the last attempt of record %d is one of %v", o, got.Ranges)
			}
			h.holder = member
			h.until = w.now + w.settings.LockMs
			h.acquired = r.Deliveries
		}
	}
	w.responses = append(w.responses, response{version: w.p.Version(), member: member, got: got.Ranges})
}

// acknowledge sends some of the records that a member has got. Their locks may have ended.
func (w *world) acknowledge(member string, kind func() int8) {
	held := w.held[member]
	n := min(len(held), 1+w.random.IntN(8))
	offsets := slices.Compact(slices.Sorted(slices.Values(held[:n])))
	w.held[member] = held[n:]
	var acks []Ack
	valid := true
	offsets = slices.DeleteFunc(offsets, func(o int64) bool { return o < w.p.Start() })
	for _, o := range offsets {
		if last := len(acks) - 1; last >= 0 && acks[last].Last == o-1 {
			acks[last].Last, acks[last].Types = o, append(acks[last].Types, kind())
		} else {
			acks = append(acks, Ack{o, o, []int8{kind()}})
		}
		valid = valid && w.records[o].holder == member && w.records[o].until > w.now
	}
	if _, err := w.p.Acknowledge(w.now, member, acks); (err == nil) != valid {
		w.t.Fatalf("%s acknowledges %v of %s: %v", member, acks, w.p, err)
	} else if err != nil {
		return
	}
	r := response{version: w.p.Version()}
	for _, a := range acks {
		for i, kind := range a.Types {
			o := a.First + int64(i)
			switch h := w.records[o]; kind {
			case AckRenew:
				h.until, w.held[member] = w.now+w.settings.LockMs, append(w.held[member], o)
			case AckRelease:
				h.holder = ""
			default:
				h.holder = ""
				h.attempted = true
				h.rejected = kind == AckReject
				r.done = append(r.done, o)
			}
		}
	}
	w.responses = append(w.responses, r)
}

// store moves the write of the leader on by one step, and sends the responses that are due.
func (w *world) store() {
	if w.write == nil {
		if change, ok := w.p.TakeWrite(); ok {
			change.LeaderEpoch = w.leaderEpoch
			w.write = &change
		}
	} else if _, err := w.ask(OpWrite, *w.write); err != nil {
		w.t.Fatal(err)
	} else if w.random.IntN(4) > 0 { // otherwise the answer is lost
		w.late, w.write = append(w.late, *w.write), nil
		w.p.Written()
	}
	for ; len(w.responses) > 0 && w.responses[0].version <= w.p.Durable(); w.responses = w.responses[1:] {
		r := w.responses[0]
		for _, o := range r.done {
			w.records[o].confirmed = true
		}
		for _, got := range r.got {
			for o := got.First; o <= got.Last; o++ {
				h := w.records[o]
				if got.Deliveries <= h.deliveries || got.Deliveries > w.settings.DeliveryLimit {
					w.t.Fatalf("record %d has delivery %d after %d", o, got.Deliveries, h.deliveries)
				}
				h.deliveries, w.held[r.member] = got.Deliveries, append(w.held[r.member], o)
			}
		}
	}
}

func (w *world) sendLetters() {
	letters := w.p.DeadLetters()
	for _, l := range letters {
		for o := l.First; o <= l.Last; o++ {
			w.records[o].lettered = true
		}
	}
	w.p.Archive(letters)
}

func (w *world) step() {
	member := members[w.random.IntN(len(members))]
	w.now += w.random.Int64N(5)
	w.p.Expire(w.now)
	switch n := w.random.IntN(100); {
	case n < 20:
		w.fetch(member)
	case n < 45:
		w.acknowledge(member, func() int8 { return []int8{AckAccept, AckAccept, AckRelease, AckReject, AckRenew}[w.random.IntN(5)] })
	case n < 85:
		w.store()
	case n < 89:
		w.sendLetters()
	case n < 92 && len(w.late) > 0:
		_, _ = w.ask(OpWrite, w.late[w.random.IntN(len(w.late))]) // it may be fenced
	case n < 94:
		w.p.Release(member)
		for _, h := range w.records {
			if h.holder == member {
				h.holder = ""
			}
		}
	case n < 95:
		w.handOver()
	case n < 96:
		w.restartLeader()
	case n < 99:
		w.restartCoordinator()
	default:
		w.logStart = min(w.logStart+w.random.Int64N(10), w.log[len(w.log)-1].Last)
	}
}

// finish lets one member accept the rest without faults, and checks the fate of each record.
func (w *world) finish() {
	end := w.log[len(w.log)-1].Last + 1
	for steps := 0; w.p.Start() < end || w.p.Durable() < w.p.Version(); steps++ {
		if steps > 5_000 {
			w.t.Fatalf("the partition stands still at %s", w.p)
		}
		w.now++
		w.p.Expire(w.now)
		w.fetch("a")
		w.store()
		w.acknowledge("a", func() int8 { return AckAccept })
		w.sendLetters()
	}
	if summary, _ := w.ask(OpSummarize, State{}); summary.Lag(end) != 0 || len(w.shard.states[key].Ranges) > 0 {
		w.t.Fatalf("the coordinator has %s", w.shard.states[key].text())
	}
	for o, h := range w.records {
		exhausted := h.acquired == w.settings.DeliveryLimit
		switch {
		case o >= w.logStart && !h.attempted && !exhausted:
			w.t.Fatalf("record %d was skipped: %+v", o, h)
		case w.settings.DeadLetters && !h.lettered && ((h.confirmed && h.rejected) || (o >= w.logStart && !h.attempted)):
			w.t.Fatalf("record %d has no dead letter: %+v", o, h)
		}
	}
}

func TestNoRecordIsSkippedOrExceedsItsLimit(t *testing.T) {
	seed := effort.Seed(t)
	for run := range uint64(effort.Pick(150, 20_000)) {
		w := newWorld(t, seed, run)
		for range 600 {
			w.step()
		}
		w.finish()
	}
}
