package txn

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/wire"
)

// The model has producers that behave as clients do, and partitions that behave as Kafka's. Between
// them is a coordinator that crashes and replays its log. Records, answers and markers are lost or
// come late. The model checks:
//   - a transaction has one outcome, in all its partitions and in the answer to the client;
//   - when a producer has its id and epoch, an earlier producer with the same transactional id can
//     no longer end a transaction;
//   - in the end no transaction is open, in no partition and not in the coordinator;
//   - a follower that replays the records has the same state, and counts the same memory;
//   - the same seed gives the same records.
func TestModel(t *testing.T) {
	seeds, steps := 60, 2500
	if testing.Short() {
		seeds = 15
	}
	total := map[string]int{}
	for seed := range seeds {
		first := runModel(t, uint64(seed), steps, total)
		if seed < 5 && !t.Failed() {
			if second := runModel(t, uint64(seed), steps, map[string]int{}); !slices.Equal(first, second) {
				t.Fatalf("seed %d gives other records the second time", seed)
			}
		}
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
	t.Log(total)
	for _, event := range []string{"commit", "abort", "fenced", "crash", "timed out", "new producer id", "epochs used up", "marker again", "late marker", "late request"} {
		if total[event] < seeds/5 {
			t.Errorf("only %d times: %s; all: %v", total[event], event, total)
		}
	}
}

// modelPartition is what a partition knows of one producer id.
type modelPartition struct {
	epoch            int16
	coordinatorEpoch int32
	open             []int // transactions with data and without a marker
	markers          int   // number of markers so far
}

type partitionProducer struct {
	partition Partition
	id        int64
}

// producer is one instance of a client.
type producer struct {
	name    string
	id      string
	version int16 // version of the protocol: 1 or 2
	pid     int64 // -1: it has to ask for an id
	epoch   int16
	tx      int // number of its transaction; 0: none
	ending  bool
	commit  bool
	waits   bool   // the producer waits for an answer
	repeat  func() // the last request, to repeat after a lost answer
}

// decided is a call of the shard whose records are not durable yet.
type decided struct {
	records []Record
	markers []*Marker
	answer  func()
}

type sentMarker struct {
	*Marker
	partition int
	shard     *Shard // sender of the marker
	epoch     int32  // epoch of the coordinator
	again     bool   // a copy that came late
}

type model struct {
	t          *testing.T
	r          *rand.Rand
	options    Options
	version    int16
	shard      *Shard
	follower   *Shard
	epoch      int32
	log        []string
	records    []Record
	queue      []decided
	sent       []sentMarker
	producers  []*producer
	owners     map[string]*producer // got an id and epoch last, by transactional id
	partitions map[partitionProducer]*modelPartition
	outcomes   map[int]bool // committed, by transaction
	old        []EndRequest
	now        int64
	nextID     int64
	lastTx     int
	count      map[string]int
}

func runModel(t *testing.T, seed uint64, steps int, count map[string]int) []string {
	m := &model{t: t, r: rand.New(rand.NewPCG(seed, 11)), version: 2, now: 1_000_000, nextID: 1000, count: count,
		owners: map[string]*producer{}, partitions: map[partitionProducer]*modelPartition{}, outcomes: map[int]bool{}}
	m.options = Options{IDExpirationMs: 400_000, Version: func() int16 { return m.version },
		NewProducerID: func() (int64, bool) { m.nextID++; return m.nextID, m.nextID%13 != 0 }}
	m.follower = New(m.options)
	m.start()
	for i := range 6 {
		p := &producer{name: fmt.Sprint("producer", i), id: []string{"a", "b", "c"}[i%3], version: int16(1 + m.r.IntN(2)), pid: -1}
		m.producers = append(m.producers, p)
	}
	for _, id := range []string{"a", "b"} { // their epochs are used up soon
		m.nextID++
		v := value{producerID: m.nextID, previousID: -1, nextID: -1, producerEpoch: int16(lastClientEpoch - m.r.IntN(30)), timeoutMs: 1000, startedAt: -1, updatedAt: m.now}
		r := Record{appendKey(nil, id), appendValue(nil, &v, 1)}
		m.durable([]Record{r})
	}
	m.crash()
	for range steps {
		m.step()
		if t.Failed() {
			return nil
		}
	}
	m.end()
	return m.log
}

func (m *model) step() {
	p := m.producers[m.r.IntN(3)]
	if m.r.IntN(40) == 0 { // another client with the same transactional id
		p = m.producers[3+m.r.IntN(3)]
	}
	switch n := m.r.IntN(1000); {
	case n < 500:
		m.produce(p)
	case n < 700:
		m.flush(1 + m.r.IntN(3))
	case n < 900:
		m.deliverMarker()
	case n < 950:
		m.advance([]int64{1, 20, 100, 2000}[m.r.IntN(4)])
	case n < 960:
		m.abortTimedOut()
	case n < 961:
		m.advance(200_000)
		m.do(func() func() { m.shard.Expire(m.now); return nil })
	case n < 965:
		m.crash()
	case n < 967:
		m.version = 3 - m.version
	case n < 977 && len(m.old) > 0: // a request of version 2 comes a second time, much later
		r := m.old[m.r.IntN(len(m.old))]
		m.count["late request"]++
		m.do(func() func() { m.shard.End(m.now, &r); return nil })
	case n < 980: // the client ends, and another begins
		*p = producer{name: p.name + "'", id: p.id, version: int16(1 + m.r.IntN(2)), pid: -1}
	}
}

// do calls the shard. The returned func has the effect of the answer.
func (m *model) do(call func() func()) {
	answer := call()
	m.queue = append(m.queue, decided{m.shard.TakeRecords(), m.shard.TakeMarkers(), answer})
}

// flush makes the results of n calls durable. Their answers and markers leave.
func (m *model) flush(n int) {
	for ; n > 0 && len(m.queue) > 0; n-- {
		d := m.queue[0]
		m.queue = m.queue[1:]
		m.durable(d.records)
		for _, marker := range d.markers {
			for i := range marker.Partitions {
				m.sent = append(m.sent, sentMarker{marker, i, m.shard, m.epoch, false})
			}
		}
		if d.answer != nil {
			d.answer()
		}
	}
	if len(m.queue) == 0 {
		if live, copied := states(m.shard), states(m.follower); live != copied {
			m.t.Errorf("the coordinator has\n%sits follower\n%s", live, copied)
		}
		if m.shard.memory.Bytes() != m.follower.memory.Bytes() {
			m.t.Errorf("%d bytes here, %d on the follower", m.shard.memory.Bytes(), m.follower.memory.Bytes())
		}
	}
}

// states is the part of a shard that its records have.
func states(s *Shard) string {
	var b strings.Builder
	for _, t := range sorted(s.ids, func(*transaction) bool { return true }) {
		fmt.Fprintf(&b, "%s: %s\n", t.id, &t.value)
	}
	return b.String()
}

func (m *model) durable(rs []Record) {
	for _, r := range rs {
		m.records = append(m.records, r)
		m.log = append(m.log, r.String())
		if err := m.follower.Replay(r.Key, r.Value); err != nil {
			m.t.Errorf("%s: %v", r, err)
		}
	}
}

func (m *model) start() {
	m.shard = New(m.options)
	for _, r := range m.records {
		if err := m.shard.Replay(r.Key, r.Value); err != nil {
			m.t.Errorf("%s: %v", r, err)
		}
	}
	m.epoch++
	m.do(func() func() { m.shard.Loaded(m.now); return nil })
}

// crash replaces the coordinator. Some records are in the log although no answer has left.
func (m *model) crash() {
	m.count["crash"]++
	for _, d := range m.queue[:m.r.IntN(len(m.queue)+1)] {
		m.durable(d.records)
	}
	m.queue = nil
	for _, p := range m.producers {
		p.waits = false
	}
	m.start()
}

func (m *model) abortTimedOut() {
	m.do(func() func() {
		m.shard.AbortTimedOut(m.now)
		m.count["timed out"] += len(m.shard.records)
		return nil
	})
}

func (m *model) advance(ms int64) {
	m.now += ms
	if at := m.shard.Deadline(); at != -1 && at <= m.now {
		m.do(func() func() { m.shard.Advance(m.now); return nil })
	}
}

// ask sends a request of a producer. If the answer is lost, the producer sends it again.
func (m *model) ask(p *producer, call func() func()) {
	name := p.name
	p.repeat = func() {
		p.waits = true
		m.do(func() func() {
			answer := call()
			return func() {
				if p.name == name { // else the client has ended
					p.waits, p.repeat = false, nil
					answer()
				}
			}
		})
	}
	p.repeat()
}

func (m *model) produce(p *producer) {
	switch {
	case p.waits:
	case p.repeat != nil:
		p.repeat()
	case p.pid == -1 || (p.tx == 0 && m.r.IntN(40) == 0):
		m.init(p)
	case p.ending:
		m.finish(p)
	case p.tx != 0 && m.r.IntN(3) == 0, p.tx == 0 && p.version == 2 && m.r.IntN(20) == 0:
		p.ending, p.commit = true, p.tx != 0 && m.r.IntN(3) > 0
	default:
		m.add(p)
	}
}

func (m *model) init(p *producer) {
	r := &InitRequest{Version: 5, TransactionalID: p.id, TimeoutMs: int32(1000 + m.r.IntN(20000)), ProducerID: -1, ProducerEpoch: -1}
	if p.pid != -1 && m.r.IntN(2) == 0 {
		r.ProducerID, r.ProducerEpoch = p.pid, p.epoch
	}
	m.ask(p, func() func() {
		a := m.shard.InitProducerID(m.now, r)
		return func() {
			switch a.Code {
			case wire.None:
				if a.ProducerEpoch == 0 {
					m.count["new producer id"]++
				}
				p.pid, p.epoch = a.ProducerID, a.ProducerEpoch
				m.owners[p.id] = p
			case wire.ConcurrentTransactions, wire.CoordinatorLoadInProgress:
			case wire.ProducerFenced:
				m.fenced(p)
			default:
				m.t.Errorf("%s: InitProducerId: %s", p.name, a.Code)
			}
		}
	})
}

// fenced makes a new client of one that cannot continue.
func (m *model) fenced(p *producer) {
	m.count["fenced"]++
	*p = producer{name: p.name + "'", id: p.id, version: p.version, pid: -1}
}

// add adds a partition to the transaction and writes to it.
func (m *model) add(p *producer) {
	if p.tx == 0 {
		m.lastTx++
		p.tx = m.lastTx
	}
	to := Partition{"t", m.r.Int32N(5)}
	r := &PartitionsRequest{Version: 3, TransactionalID: p.id, ProducerID: p.pid, ProducerEpoch: p.epoch, Topics: []TopicPartitions{{to.Topic, []int32{to.Partition}}}}
	if p.version == 2 {
		r.Version = 5
	}
	m.ask(p, func() func() {
		code := m.shard.AddPartitions(m.now, r)
		return func() {
			switch code {
			case wire.None:
				m.write(p, to, r)
			case wire.ConcurrentTransactions:
			case wire.ProducerFenced, wire.InvalidProducerIDMapping:
				m.fenced(p)
			default:
				m.t.Errorf("%s: AddPartitionsToTxn: %s", p.name, code)
			}
		}
	})
}

func (m *model) partition(p Partition, id int64) *modelPartition {
	at := partitionProducer{p, id}
	if m.partitions[at] == nil {
		m.partitions[at] = &modelPartition{epoch: -1, coordinatorEpoch: -1}
	}
	return m.partitions[at]
}

// write appends data of a transaction. The partition asks the coordinator before the first batch.
// If a marker comes between the question and the batch, the batch is refused.
func (m *model) write(p *producer, to Partition, r *PartitionsRequest) {
	at := m.partition(to, p.pid)
	tx := p.tx
	epoch := p.epoch
	if epoch == at.epoch && len(at.open) > 0 {
		at.open = append(at.open, tx)
		return
	}
	markers := at.markers
	m.ask(p, func() func() {
		codes := m.shard.Verify(r)
		return func() {
			switch code := codes[0]; {
			case code == wire.ProducerFenced, code == wire.InvalidProducerIDMapping, epoch < at.epoch:
				m.fenced(p)
			case code != wire.None || at.markers != markers:
				p.ending, p.commit = true, false
			default:
				if len(at.open) > 0 && at.epoch != epoch {
					m.t.Errorf("%s writes with epoch %d to %v, where a transaction of epoch %d is open", p.name, epoch, to, at.epoch)
				}
				at.epoch, at.open = epoch, append(at.open, tx)
			}
		}
	})
}

// finish commits or aborts the transaction of a producer.
func (m *model) finish(p *producer) {
	r := &EndRequest{Version: 4, TransactionalID: p.id, ProducerID: p.pid, ProducerEpoch: p.epoch, Commit: p.commit}
	if p.version == 2 {
		r.Version = 5
	}
	m.ask(p, func() func() {
		a := m.shard.End(m.now, r)
		return func() {
			switch a.Code {
			case wire.None:
				if m.owners[p.id] != p {
					m.t.Errorf("%s has ended a transaction after %s had its epoch", p.name, m.owners[p.id].name)
				}
				m.decide(p.tx, p.commit, "the answer to "+p.name)
				if p.version == 2 {
					m.old = append(m.old, *r)
					if a.ProducerEpoch == 0 {
						m.count["epochs used up"]++
					}
					p.pid, p.epoch = a.ProducerID, a.ProducerEpoch
				}
				p.tx, p.ending = 0, false
			case wire.ConcurrentTransactions, wire.CoordinatorLoadInProgress:
			case wire.ProducerFenced, wire.InvalidProducerIDMapping, wire.InvalidTxnState:
				m.fenced(p)
			default:
				m.t.Errorf("%s: EndTxn: %s", p.name, a.Code)
			}
		}
	})
}

// decide notes the outcome of a transaction, which must always be the same.
func (m *model) decide(tx int, commit bool, who string) {
	if tx == 0 {
		return
	}
	if before, ok := m.outcomes[tx]; ok && before != commit {
		m.t.Errorf("transaction %d: committed is %t by %s, and %t before", tx, commit, who, before)
	} else if !ok {
		m.count[map[bool]string{true: "commit", false: "abort"}[commit]]++
	}
	m.outcomes[tx] = commit
}

// deliverMarker brings one marker to its partition, in any order. It or its answer may be lost.
func (m *model) deliverMarker() {
	if len(m.sent) == 0 {
		return
	}
	i := m.r.IntN(len(m.sent))
	s := m.sent[i]
	m.sent = slices.Delete(m.sent, i, i+1)
	if m.r.IntN(10) == 0 {
		m.answerMarker(s, []wire.Code{wire.NotLeaderOrFollower, wire.UnknownTopicOrPartition, wire.KafkaStorageError}[m.r.IntN(3)])
		return
	}
	code := m.writeMarker(s)
	if s.Version >= 2 && m.r.IntN(10) == 0 { // only strict epochs protect from such copies (KIP-1228)
		late := s
		late.again = true
		m.sent = append(m.sent, late)
	}
	if code == wire.None && m.r.IntN(10) == 0 {
		code = wire.RequestTimedOut
		m.count["marker again"]++
	}
	m.answerMarker(s, code)
}

func (m *model) answerMarker(s sentMarker, code wire.Code) {
	if s.again {
		m.count["late marker"]++
	} else if s.shard == m.shard {
		m.do(func() func() { m.shard.MarkerWritten(m.now, s.Marker, s.partition, code); return nil })
	}
}

func (m *model) writeMarker(s sentMarker) wire.Code {
	to := s.Partitions[s.partition]
	at := m.partition(to, s.ProducerID)
	repeated := s.ProducerEpoch == at.epoch && (len(at.open) == 0 || at.epoch == 1<<15-1)
	switch {
	case s.epoch < at.coordinatorEpoch:
		return wire.TransactionCoordinatorFenced
	case s.ProducerEpoch < at.epoch, s.Version >= 2 && s.ProducerEpoch == at.epoch && !repeated:
		return wire.InvalidProducerEpoch
	}
	for _, tx := range at.open {
		m.decide(tx, s.Commit, fmt.Sprintf("the marker of %v", to))
	}
	at.epoch = s.ProducerEpoch
	at.coordinatorEpoch = s.epoch
	at.open = nil
	at.markers++
	return wire.None
}

// end lets all transactions end: the clients are gone, and everything is delivered.
func (m *model) end() {
	m.producers = nil
	for i := 0; i < 50 || len(m.sent) > 0; i++ {
		m.flush(1 << 30)
		m.deliverMarker()
		m.advance(1000)
		m.abortTimedOut()
	}
	for at, p := range m.partitions {
		if len(p.open) > 0 {
			m.t.Errorf("transactions %v are open for ever in %v", p.open, at)
		}
	}
	for _, t := range sorted(m.shard.ids, func(t *transaction) bool { return t.state == Ongoing || t.state.prepared() }) {
		m.t.Errorf("%s is %s for ever", t.id, t.state)
	}
	if m.shard.Deadline() != -1 {
		m.t.Errorf("a marker is planned for ever")
	}
}
