package engine

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// TestTransactionsFollowTheModel compares a log with a model that keeps no state but the list of all
// batches. For each question the model reads the whole list. The random steps include batches in
// the wrong order, late markers, verifications that a marker overtakes, truncations, restarts and
// power failures.
func TestTransactionsFollowTheModel(t *testing.T) {
	skipIfShort(t)
	seeds, steps := 15, 1200
	count := map[string]int{}
	for seed := range seeds {
		m := &txnModel{t: t, r: rand.New(rand.NewPCG(uint64(seed), 23)), count: count, world: newWorld(t, vfs.NewMem(), "/data"), guards: map[int64]txnGuard{}}
		m.reopen()
		for range steps {
			m.step()
			m.check()
			if t.Failed() {
				t.Fatalf("seed %d, after %d batches", seed, len(m.log))
			}
		}
		m.close()
	}
	t.Log(count)
	for _, event := range []string{"ok", "duplicate", "begins", "commit", "abort", "truncate", "kill", "power failure", "stop", "roll", "guard overtaken",
		wire.InvalidProducerEpoch.String(), wire.OutOfOrderSequenceNumber.String(), wire.InvalidTxnState.String(), wire.TransactionCoordinatorFenced.String()} {
		if count[event] < seeds/4 {
			t.Errorf("only %d times: %s", count[event], event)
		}
	}
}

// txnEntry is a batch in the model.
type txnEntry struct {
	base, last    int64
	pid           int64
	epoch         int16
	first         int32 // sequence
	transactional bool
	marker        bool
	commit        bool
	coordinator   int32
	repeated      bool // a marker that was written before
	settled       bool // the log was opened since, so it may treat the marker as committed
}

func (e *txnEntry) lastSequence() int32 { return record.AddSequence(e.first, int32(e.last-e.base)) }

type txnGuard struct {
	guard Guard
	at    int // length of the list at the first question
	epoch int16
	bump  bool
	low   int32
}

type txnModel struct {
	*world
	t             *testing.T
	r             *rand.Rand
	count         map[string]int
	l             *Log
	log           []txnEntry
	guards        map[int64]txnGuard
	leaderEpoch   int32
	highWatermark int64
}

// txnProducer is the state of a producer at the end of the list.
type txnProducer struct {
	known       bool
	epoch       int16
	coordinator int32
	open        int64 // first offset of the open transaction; -1: none
	batches     []txnEntry
}

func (m *txnModel) producer(pid int64) txnProducer {
	p := txnProducer{epoch: -1, coordinator: -1, open: -1}
	for _, e := range m.log {
		if e.pid != pid {
			continue
		}
		p.known = true
		if e.epoch != p.epoch {
			p.epoch, p.batches = e.epoch, nil
		}
		if e.marker {
			p.coordinator, p.open = e.coordinator, -1
			continue
		}
		if e.transactional && p.open < 0 {
			p.open = e.base
		}
		p.batches = append(p.batches, e)
		if len(p.batches) > 5 {
			p.batches = p.batches[1:]
		}
	}
	return p
}

// guardHolds reports whether no batch of a transaction and no marker of the producer came since the
// question, except late ones, and the marker that the client did not wait for.
func (m *txnModel) guardHolds(pid int64) bool {
	g, ok := m.guards[pid]
	if !ok {
		return false
	}
	for _, e := range m.log[min(g.at, len(m.log)):] {
		if e.pid == pid && e.transactional && e.epoch >= g.epoch && !e.repeated && !(g.bump && e.marker && e.epoch == g.epoch) {
			return false
		}
	}
	return true
}

// overtaken reports whether a late batch or marker with at least this epoch came since the question.
func (m *txnModel) overtaken(pid int64, epoch int16) bool {
	g := m.guards[pid]
	return slices.ContainsFunc(m.log[min(g.at, len(m.log)):], func(e txnEntry) bool {
		return e.pid == pid && e.transactional && e.epoch >= epoch && e.epoch < g.epoch
	})
}

func (m *txnModel) step() {
	pid := int64(1 + m.r.IntN(5))
	switch n := m.r.IntN(1000); {
	case n < 600:
		m.produce(pid)
	case n < 800:
		m.end(pid)
	case n < 860:
		m.highWatermark += m.r.Int64N(m.l.LogEnd() - m.highWatermark + 1)
		m.l.NoteHighWatermark(m.highWatermark)
	case n < 900:
		m.must(m.l.Roll())
		m.count["roll"]++
	case n < 940:
		m.flush(m.l)
	case n < 960:
		m.truncate()
	case n < 980:
		m.count["kill"]++
		m.kill()
		m.reopen()
	case n < 990:
		m.count["stop"]++
		m.close()
		m.reopen()
	default:
		m.count["power failure"]++
		m.jobs = nil
		clone := m.mem().CrashClone(rand.New(rand.NewPCG(m.r.Uint64(), 0)), m.r.IntN(101))
		durable := m.l.FlushedTo()
		_ = m.d.Close(false)
		m.jobs = nil
		m.fs, m.boot = clone, fmt.Sprint("boot-", m.r.Uint64())
		m.reopen()
		if m.l.LogEnd() < durable {
			m.t.Fatalf("the log ends at %d, and was durable up to %d", m.l.LogEnd(), durable)
		}
		m.cut(m.l.LogEnd())
	}
}

func (m *txnModel) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

// reopen opens the directory. Verifications end with the process.
func (m *txnModel) reopen() {
	m.open()
	m.l = m.d.Log("t", testID, 0, Config{SegmentBytes: 4000, IndexInterval: 1, Durable: m.r.IntN(2) == 0})
	m.must(m.ready(m.l))
	clear(m.guards)
	for i := range m.log {
		m.log[i].settled = true
	}
	m.leaderEpoch++
}

func (m *txnModel) truncate() {
	to := m.l.LogEnd() - m.r.Int64N(min(20, m.l.LogEnd()-m.l.LogStart())+1)
	m.must(m.l.TruncateTo(to))
	m.cut(m.l.LogEnd())
	m.leaderEpoch++
	m.count["truncate"]++
}

// cut removes the batches from an offset on. The log loses whole batches.
func (m *txnModel) cut(to int64) {
	m.log = slices.DeleteFunc(m.log, func(e txnEntry) bool { return e.last >= to })
	if n := len(m.log); n > 0 && m.log[n-1].last+1 != to {
		m.t.Fatalf("cut at %d, after a batch that ends at %d", to, m.log[n-1].last)
	}
	for i := range m.log {
		m.log[i].settled = true
	}
	m.highWatermark = min(m.highWatermark, to)
	clear(m.guards) // they belong to the old leader epoch
}

// produce sends a batch, which is often the wrong one.
func (m *txnModel) produce(pid int64) {
	p := m.producer(pid)
	e := txnEntry{pid: pid, epoch: max(0, p.epoch), transactional: m.r.IntN(10) > 0}
	if m.r.IntN(10) == 0 {
		e.epoch = max(0, e.epoch+int16(m.r.IntN(3)-1))
	}
	if n := len(p.batches); n > 0 && e.epoch == p.epoch {
		e.first = record.AddSequence(p.batches[n-1].lastSequence(), 1)
		if m.r.IntN(10) == 0 { // a repetition
			again := p.batches[m.r.IntN(n)]
			e.first, e.last = again.first, again.last-again.base
		}
	}
	if m.r.IntN(15) == 0 {
		e.first += int32(m.r.IntN(3))
	}
	if e.last == 0 {
		e.last = m.r.Int64N(3)
	}
	c := Checks{Verify: true}
	ongoing := p.open >= 0 && p.epoch == e.epoch
	if e.transactional && !ongoing && m.r.IntN(8) > 0 {
		bump := pid%2 == 0
		g, needed, err := m.verify(e, bump)
		if want := m.wantVerify(p, e); err != want || (err == nil && !needed) {
			m.t.Errorf("verify %+v: %t %v, want %v", e, needed, err, want)
			return
		}
		if err != nil {
			return
		}
		if is, ok := m.guards[pid]; !ok || is.guard != g {
			if ok && m.guardHolds(pid) && !m.overtaken(pid, e.epoch) {
				m.t.Errorf("another guard: %+v, then %d", is, g)
			}
			m.guards[pid] = txnGuard{guard: g, at: len(m.log), epoch: e.epoch, bump: bump, low: e.first}
		} else if e.epoch > is.epoch || (e.epoch == is.epoch && e.first < is.low) {
			is.epoch, is.low = e.epoch, e.first
			m.guards[pid] = is
		}
		c.Guard = g
		if m.r.IntN(5) == 0 { // the batch comes after other events, or never
			m.end(pid)
			p = m.producer(pid)
			if !m.guardHolds(pid) {
				m.count["guard overtaken"]++
			}
		}
	}
	m.send(p, e, c)
}

func (m *txnModel) verify(e txnEntry, bump bool) (g Guard, needed bool, err error) {
	err = m.eventually(func() (err error) {
		g, needed, err = m.l.BeginVerification(e.pid, e.epoch, e.first, bump, m.leaderEpoch, m.now)
		return err
	})
	return g, needed, err
}

func (m *txnModel) wantVerify(p txnProducer, e txnEntry) error {
	if e.epoch < p.epoch {
		return wire.InvalidProducerEpoch
	}
	return nil
}

// send appends a batch, and compares the result with the one that the model expects.
func (m *txnModel) send(p txnProducer, e txnEntry, c Checks) {
	b := produced(e.pid, e.epoch, e.first, int(e.last-e.base)+1, m.now)
	if e.transactional {
		b = transactional(e.pid, e.epoch, e.first, int(e.last-e.base)+1, m.now)
	}
	original, want := m.want(p, e, c)
	var a Appended
	err := m.eventually(func() (err error) {
		a, err = m.l.AppendChecked(b, m.leaderEpoch, m.now, c)
		return err
	})
	switch {
	case !errors.Is(err, want) || (err == nil) != (want == nil):
		m.t.Errorf("append %+v with %+v: %v, want %v; producer %+v, guard %+v", e, c, err, want, p, m.guards[e.pid])
	case err != nil:
		m.count[err.(wire.Code).String()]++
	case a.Duplicate != (original != nil) || (original != nil && a.BaseOffset != original.base):
		m.t.Errorf("append %+v: %+v, original %+v", e, a, original)
	case a.Duplicate:
		m.count["duplicate"]++
	default:
		m.count["ok"]++
		if e.transactional && p.open < 0 {
			m.count["begins"]++
		}
		e.last += a.BaseOffset - e.base
		e.base = a.BaseOffset
		m.log = append(m.log, e)
	}
}

// want has Kafka's rules for a batch, in Kafka's order. One differs: a late verification of an old
// batch does not keep a known producer from its next one.
func (m *txnModel) want(p txnProducer, e txnEntry, c Checks) (*txnEntry, error) {
	for i := range p.batches {
		if is := &p.batches[i]; is.epoch == e.epoch && is.first == e.first && is.last-is.base == e.last-e.base {
			return is, nil
		}
	}
	g, held := m.guards[e.pid], m.guardHolds(e.pid)
	if p.known && e.epoch < p.epoch {
		return nil, wire.InvalidProducerEpoch
	}
	if e.transactional && !(p.open >= 0 && p.epoch == e.epoch) && !(held && c.Guard == g.guard && !m.overtaken(e.pid, e.epoch)) {
		return nil, wire.InvalidTxnState
	}
	if held && !p.known && (e.first > g.low || (g.bump && e.first != 0)) {
		return nil, wire.OutOfOrderSequenceNumber
	}
	next := int32(0)
	if n := len(p.batches); n > 0 && p.epoch == e.epoch {
		next = record.AddSequence(p.batches[n-1].lastSequence(), 1)
	}
	if p.known && e.first != next {
		return nil, wire.OutOfOrderSequenceNumber
	}
	if p.open >= 0 && !e.transactional {
		return nil, wire.InvalidTxnState
	}
	return nil, nil
}

// end sends one to three markers together.
func (m *txnModel) end(pid int64) {
	n := 1 + m.r.IntN(3)
	ms, errs := make([]Marker, n), make([]error, n)
	for i := range ms {
		p := m.producer(pid)
		ms[i].ProducerID = pid
		ms[i].Commit = m.r.IntN(2) == 0
		ms[i].Version = int16(2 * ((pid + 1) % 2))
		ms[i].ProducerEpoch, ms[i].CoordinatorEpoch = max(0, p.epoch), max(0, p.coordinator)
		if pid%2 == 0 {
			ms[i].ProducerEpoch++
		}
		if m.r.IntN(8) == 0 {
			ms[i].ProducerEpoch = max(0, ms[i].ProducerEpoch+int16(m.r.IntN(3)-1))
		}
		if m.r.IntN(8) == 0 {
			ms[i].CoordinatorEpoch = max(0, ms[i].CoordinatorEpoch+int32(m.r.IntN(4)-2))
		}
		pid = int64(1 + m.r.IntN(5))
	}
	var a Appended
	m.must(m.eventually(func() (err error) {
		a, _, err = m.l.AppendMarkers(ms, m.leaderEpoch, m.now, errs)
		return err
	}))
	at := a.BaseOffset
	for i := range ms {
		p, k := m.producer(ms[i].ProducerID), &ms[i]
		var want error
		switch {
		case p.known && (k.ProducerEpoch < p.epoch || (k.Version == 2 && k.ProducerEpoch == p.epoch && p.open >= 0 && k.ProducerEpoch != math.MaxInt16)):
			want = wire.InvalidProducerEpoch
		case k.CoordinatorEpoch < p.coordinator:
			want = wire.TransactionCoordinatorFenced
		}
		if errs[i] != want {
			m.t.Errorf("marker %+v: %v, want %v; producer %+v", k, errs[i], want, p)
			return
		}
		if want != nil {
			m.count[want.(wire.Code).String()]++
			continue
		}
		m.log = append(m.log, txnEntry{base: at, last: at, pid: k.ProducerID, epoch: k.ProducerEpoch, transactional: true, marker: true, commit: k.Commit, coordinator: k.CoordinatorEpoch,
			repeated: p.known && k.Version == 2 && k.ProducerEpoch == p.epoch && p.open < 0})
		at++
		if p.open >= 0 {
			m.count[map[bool]string{true: "commit", false: "abort"}[k.Commit]]++
		}
	}
}

// txnRange is a transaction of the model. end is the offset of its marker, or MaxInt64.
type txnRange struct {
	pid, first, end int64
	aborted         bool
	settled         bool
}

func (m *txnModel) transactions() (list []txnRange) {
	open := map[int64]int{}
	for _, e := range m.log {
		i, is := open[e.pid]
		switch {
		case e.marker && is:
			list[i].end = e.base
			list[i].aborted = !e.commit
			list[i].settled = e.settled
			delete(open, e.pid)
		case e.transactional && !e.marker && !is:
			open[e.pid] = len(list)
			list = append(list, txnRange{pid: e.pid, first: e.base, end: math.MaxInt64})
		}
	}
	return list
}

// check compares what readers see.
func (m *txnModel) check() {
	end := m.l.LogEnd()
	if n := len(m.log); n > 0 && m.log[n-1].last+1 != end {
		m.t.Errorf("the log ends at %d, the model at %d", end, m.log[n-1].last+1)
		return
	}
	txns := m.transactions()
	least, most := m.highWatermark, m.highWatermark
	for _, x := range txns {
		if x.end >= m.highWatermark {
			least = min(least, x.first)
			if !x.settled {
				most = min(most, x.first)
			}
		}
	}
	if got := m.l.LastStable(m.highWatermark); got < least || got > most {
		m.t.Errorf("last stable offset %d at high watermark %d, want %d to %d; %+v", got, m.highWatermark, least, most, txns)
	}
	if m.r.IntN(10) > 0 || end == 0 {
		return
	}
	from := m.r.Int64N(end)
	to := from + 1 + m.r.Int64N(end-from)
	var got []AbortedTxn
	m.must(m.eventually(func() (err error) {
		got, err = m.l.Aborted(nil, from, to)
		return err
	}))
	var want []AbortedTxn
	for _, x := range txns { // ordered by first offset
		if x.aborted && x.end >= from && x.first < to {
			want = append(want, AbortedTxn{x.pid, x.first})
		}
	}
	if !slices.Equal(got, want) {
		m.t.Errorf("aborted in [%d, %d): %+v, want %+v", from, to, got, want)
	}
	for pid := int64(1); pid <= 5; pid++ {
		want := m.producer(pid)
		m.l.mu.Lock()
		if o := m.l.mu.o; o != nil {
			if p := o.producers.Find(pid); (p != nil) != want.known ||
				(p != nil && (p.Epoch != want.epoch || p.TxnFirst != want.open || p.CoordinatorEpoch != want.coordinator || len(p.Window()) != len(want.batches))) {
				m.t.Errorf("producer %d: %+v, want %+v", pid, p, want)
			}
		}
		m.l.mu.Unlock()
	}
}
