package sim

import (
	"slices"

	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/share"
	"github.com/millrace/millrace/wire"
)

const (
	shareMember   = "worker"
	deliveryLimit = 3
)

// shares is one share partition over an endless log. Its leaders deliver records, take
// acknowledgements, and store both at the share coordinator while brokers fail. A replaced leader
// goes on until it is fenced, and the requests of leaders may arrive late. These invariants are
// checked:
//
//   - a record is not delivered after its acceptance was confirmed.
//   - no record is delivered more often than the limit.
//   - a new leader skips only records that were accepted, or that may have reached the limit.
//   - at the end a new leader delivers records.
type shares struct {
	w           *world
	initialized bool
	leaders     [2]*shareLeader // the last two; the second may be nil
	records     map[int64]sharedRecord
	healed      bool // a leader has begun since the faults have ended
}

// sharedRecord is the history of one record.
type sharedRecord struct {
	acquired, delivered int // deliveries that were tried, and confirmed ones
	accepted, confirmed bool
}

type shareLeader struct {
	epoch     int32
	partition *share.Partition // nil until it is loaded
	held      []int64          // records that the member has got
	// The write in progress, with the results that wait for it.
	change             *share.State
	acquired, accepted []int64
	repeats            bool // one of the acquired records was confirmed as accepted before

	served bool // a delivery was confirmed
	fenced bool
	busy   bool
	pause  int64 // no request before this time, in ms
}

// shareOptions makes snapshots and checkpoints frequent.
func shareOptions(n *node, o coord.Options) coord.ShareOptions {
	return coord.ShareOptions{Options: o,
		Share: share.Options{
			UpdatesPerSnapshot: 4, CheckpointBytes: 1, Memory: &share.Memory{Max: 1 << 20}, Exists: func(share.TopicPartition) bool { return true },
		},
		Go: func(job func()) {
			n.w.sum.Checkpoints++
			n.jobs = append(n.jobs, job)
		}}
}

func newShares(w *world) *shares {
	return &shares{w: w, leaders: [2]*shareLeader{{}}, records: map[int64]sharedRecord{}}
}

// act lets a leader send its next request. It returns false if that leader waits.
func (s *shares) act() bool {
	w := s.w
	l := s.leaders[w.r.IntN(len(s.leaders))]
	at := w.controller.newest().TopicByName(meta.ShareStateTopic).Partition(0).Leader
	if l == nil || l.fenced || l.busy || l.pause > w.now || at == meta.NoLeader {
		return false
	}
	switch to := w.node(at); {
	case !s.initialized:
		s.ask(l, to, share.OpInitialize, share.State{}, func(share.State) { s.initialized = true })
	case l == s.leaders[0] && ((w.healing && !s.healed) || (!w.healing && w.r.IntN(10) == 0)):
		s.leaders, s.healed = [2]*shareLeader{{epoch: l.epoch + 1}, l}, w.healing
	case l.partition == nil:
		s.ask(l, to, share.OpRead, share.State{}, func(stored share.State) { s.load(l, stored) })
	default:
		if l.change == nil {
			s.serve(l)
		}
		if l.change != nil {
			s.ask(l, to, share.OpWrite, *l.change, func(share.State) { s.confirm(l) })
		}
	}
	return true
}

// ask sends a request of a leader, and calls done if the coordinator has accepted it.
func (s *shares) ask(l *shareLeader, to *node, op share.Op, arg share.State, done func(share.State)) {
	w, code := s.w, wire.NotCoordinator
	var result share.State
	var refusal *share.Error
	l.busy, arg.LeaderEpoch = true, l.epoch
	w.ask(nil, to, op != share.OpInitialize, func(x *call) {
		t := &coord.Task[share.Shard]{Quick: w.r.IntN(2) == 0}
		t.Decide = func(states *share.Shard, _ int64) {
			result, refusal = states.Do(op, share.Key{Group: "share", TopicPartition: share.TopicPartition{Topic: dataTopicID()}}, &arg)
			t.Ready()
		}
		t.Respond = func(is wire.Code) {
			code = is
			x.respond()
		}
		x.to.coordinators.shares.SubmitTo(0, t)
	}, func(ok bool) {
		l.busy, l.pause = false, w.now+10+int64(w.r.IntN(50))
		switch {
		case !ok || code != wire.None:
		case refusal == nil:
			done(result)
		case refusal.Code == wire.FencedLeaderEpoch && l != s.leaders[0]:
			l.fenced = true
		default:
			w.fail("shares: the leader of epoch %d is refused: %v", l.epoch, refusal)
		}
	})
}

func (s *shares) load(l *shareLeader, stored share.State) {
	l.partition = share.Load(stored, 0, share.Settings{LockMs: 1 << 50, DeliveryLimit: deliveryLimit, MaxLocks: 16})
	s.w.tell("the share leader of epoch %d loads %s", l.epoch, l.partition)
	for _, done := range append([]share.Range{{Last: stored.Start - 1, State: share.Archived}}, stored.Ranges...) {
		for offset := done.First; offset <= done.Last && done.State != share.Available; offset++ {
			if r := s.records[offset]; !r.accepted && r.acquired < deliveryLimit {
				s.w.fail("shares: the leader of epoch %d skips offset %d after %d deliveries", l.epoch, offset, r.acquired)
			}
		}
	}
}

// serve handles one fetch. It accepts or releases the records of the last one, and acquires some.
func (s *shares) serve(l *shareLeader) {
	w, p := s.w, l.partition
	var acks []share.Ack
	for _, offset := range l.held {
		kind := share.AckRelease
		if w.r.IntN(3) > 0 {
			r := s.records[offset]
			kind, r.accepted = share.AckAccept, true
			s.records[offset], l.accepted = r, append(l.accepted, offset)
		}
		acks = append(acks, share.Ack{First: offset, Last: offset, Types: []int8{kind}})
	}
	if _, err := p.Acknowledge(w.now, shareMember, acks); err != nil {
		w.fail("shares: the acknowledgement of %v in %s: %v", l.held, p, err)
	}
	l.held = nil
	next, _ := p.Next()
	log := slices.Values([]share.Batch{{First: next, Last: next + 100}})
	for _, got := range p.Acquire(w.now, share.Demand{Member: shareMember, MaxRecords: 1 + w.r.Int64N(5), Exact: true}, log).Ranges {
		for offset := got.First; offset <= got.Last; offset++ {
			r := s.records[offset]
			r.acquired++
			s.records[offset] = r
			l.acquired = append(l.acquired, offset)
			l.repeats = l.repeats || r.confirmed
		}
	}
	if change, ok := p.TakeWrite(); ok {
		l.change = &change
	}
}

// confirm sends the response that has waited for a write.
func (s *shares) confirm(l *shareLeader) {
	s.w.tell("the share leader of epoch %d confirms %v and delivers %v", l.epoch, l.accepted, l.acquired)
	if l.repeats {
		s.w.fail("shares: the leader of epoch %d delivers %v, of which one was accepted before", l.epoch, l.acquired)
	}
	for _, offset := range l.accepted {
		r := s.records[offset]
		r.confirmed = true
		s.records[offset] = r
	}
	for _, offset := range l.acquired {
		r := s.records[offset]
		if r.delivered++; r.delivered > deliveryLimit {
			s.w.fail("shares: offset %d is delivered %d times", offset, r.delivered)
		}
		s.records[offset], l.served = r, true
		s.w.sum.Shared++
	}
	l.partition.Written()
	l.change = nil
	l.held = l.acquired
	l.acquired = nil
	l.accepted = nil
}

func (s *shares) settled() bool { return s.healed && s.leaders[0].served }

// state describes what settled waits for.
func (s *shares) state() string {
	if s.settled() {
		return ""
	}
	return " the new leader of the share partition has delivered no record;"
}
