package shareleader

import (
	"slices"

	"github.com/millrace/millrace/share"
	"github.com/millrace/millrace/wire"
)

// This file applies a request to its session, and lists its partitions. A request with many of them
// unlocks Leader.mu in between. If its session ends or gets a later request meanwhile, the request is
// cancelled, and only its acknowledgements still apply.

// maxRefusalWait limits the delay of SHARE_SESSION_LIMIT_REACHED, in ms.
const maxRefusalWait = 10_000

// Serve handles a request. It must be called on the event loop of the connection. Group and Member
// need to be valid only during the call.
func (l *Leader) Serve(r *Request) {
	r.l = l
	r.arriving = true
	var later calls
	l.mu.Lock()
	code := r.openLocked(&later)
	l.mu.Unlock()
	later.run()
	switch {
	case code != wire.None:
		r.refuse(code)
	case r.Fetch != nil && r.Epoch != share.CloseEpoch:
		r.addPartitions()
	default:
		r.listAcknowledged()
	}
}

func (r *Request) refuse(code wire.Code) {
	r.arrived()
	if code == wire.ShareSessionLimitReached { // the client asks again at once
		r.l.after(min(r.Fetch.MaxWaitMs, maxRefusalWait), func() { r.Done(code, nil) })
		return
	}
	r.Done(code, nil)
}

func (r *Request) hasAcks() bool {
	for i := range r.Named {
		if len(r.Named[i].Acks) > 0 {
			return true
		}
	}
	return false
}

// openLocked finds the session, and makes this request its current one.
func (r *Request) openLocked(later *calls) (code wire.Code) {
	l := r.l
	switch {
	case r.Fetch == nil || r.Epoch != share.OpenEpoch:
		r.session, code = l.sessions.Continue(r.Group, r.Member, r.Epoch)
	case r.hasAcks():
		code = wire.InvalidRequest
	default:
		r.session, code = l.sessions.Open(r.Group, r.Member, r.Conn.ID())
	}
	if code != wire.None {
		return code
	}
	r.Group, r.Member = r.session.Group, r.session.Member
	l.serial++
	r.serial = l.serial
	l.endFetchLocked(r.session, later)
	r.session.Data.waiting = r
	return wire.None
}

// addPartitions adds the named partitions to the session. It ends the session if there is no room.
func (r *Request) addPartitions() {
	fits := true
	r.underLock(len(r.Named), func(i int, _ *calls) {
		fits = fits && (r.cancelled.Load() || r.session.Add(r.Named[i].TopicPartition))
	}, func() {
		if fits {
			r.forgetPartitions()
		} else {
			r.closeSession(func() { r.refuse(wire.ShareSessionLimitReached) })
		}
	})
}

func (r *Request) forgetPartitions() {
	r.underLock(len(r.Fetch.Forgotten), func(i int, _ *calls) {
		if !r.cancelled.Load() {
			r.session.Forget(r.Fetch.Forgotten[i])
		}
	}, r.listFetched)
}

// listFetched lists the partitions of the session.
func (r *Request) listFetched() {
	var later calls
	var all []*sessionPart
	first := 0
	r.l.mu.Lock()
	if !r.cancelled.Load() {
		r.pruneLocked(&later)
		if r.Fetch.MaxRecords > 0 && r.Fetch.MaxBytes > 0 {
			all = r.session.Parts()
			first = r.session.Data.nextFirstLocked(all)
		}
	}
	r.l.mu.Unlock()
	r.parts = make([]Part, 0, len(all))
	r.makeCalls(later, func() {
		r.underLock(len(all), func(i int, later *calls) {
			if !r.cancelled.Load() { // otherwise all may have changed
				r.addFetchedLocked(all[(first+i)%len(all)], later)
			}
		}, r.listAcknowledged)
	})
}

// pruneLocked removes the forgotten partitions in which the member has no record.
func (r *Request) pruneLocked(later *calls) {
	r.session.Prune(func(sp *sessionPart) bool {
		if p := sp.Data.p; p != nil && p.holds(r.Member) {
			return false
		}
		r.l.detachLocked(sp, later)
		return true
	})
}

// nextFirstLocked returns the index of the partition with which a fetch begins. Each request begins
// with another one, so that the limits of the requests starve none of them. A last attempt needs a
// response of its own, so its partition goes first once it was passed over.
func (s *sessionData) nextFirstLocked(all []*sessionPart) int {
	first := -1
	if s.withheld != nil {
		first, s.withheld = slices.Index(all, s.withheld), nil
	}
	if first < 0 {
		first, s.turn = s.turn, (s.turn+1)%max(len(all), 1)
	}
	return first
}

func (r *Request) addFetchedLocked(sp *sessionPart, later *calls) {
	if !sp.Fetched {
		return
	}
	sp.Data.serial, sp.Data.index = r.serial, len(r.parts)
	part, leaderEpoch := r.add(sp.TopicPartition)
	part.Fetched = true
	if part.Err != nil {
		return
	}
	if part.p = r.l.attachLocked(r, sp, part.Log, leaderEpoch, later); part.p == nil {
		part.Err = wire.UnknownServerError
	}
}

// listAcknowledged adds the acknowledgements to the partitions.
func (r *Request) listAcknowledged() {
	others := r.hasAcks() // as in Kafka, a partition without acknowledgements is reported only beside others
	named := r.Named
	if r.Fetch != nil && !others {
		named = nil
	}
	r.underLock(len(named), func(i int, _ *calls) { r.addAcknowledgedLocked(&named[i], others) }, func() {
		if r.Epoch == share.CloseEpoch {
			r.visit(func() { r.closeSession(r.begin) }) // the acknowledgements come before the release
		} else {
			r.begin()
		}
	})
}

func (r *Request) addAcknowledgedLocked(named *Named, others bool) {
	var part *Part
	if sp := r.session.Part(named.TopicPartition); sp != nil && sp.Data.serial == r.serial && !r.parts[sp.Data.index].Acknowledged {
		part = &r.parts[sp.Data.index]
	} else if part, _ = r.add(named.TopicPartition); part.Err == nil {
		part.p = r.l.partitions[share.Key{Group: r.Group, TopicPartition: named.TopicPartition}]
	}
	switch part.Acknowledged = true; {
	case part.Known != nil && !share.ValidAcks(named.Acks, r.Renew):
		part.AckErr = wire.InvalidRequest
	case part.Err != nil:
		part.AckErr = part.Err
	case len(named.Acks) == 0:
		part.Acknowledged = others
	case part.p == nil:
		part.AckErr = errNotLoaded
	default:
		part.acks = named.Acks
	}
	if !part.Fetched {
		part.Err = nil
	}
}

// closeSession ends the session and releases its records, unless it has ended or begun again since
// this request arrived.
func (r *Request) closeSession(done func()) {
	var later calls
	r.l.mu.Lock()
	if !r.cancelled.Load() {
		r.l.closeLocked(r.session, &later)
	}
	r.l.mu.Unlock()
	r.makeCalls(later, done)
}

func (r *Request) makeCalls(later calls, done func()) {
	r.inTurns(len(later), partsPerLock, func(from, to int) { later[from:to].run() }, done)
}

// errNotLoaded is Kafka's response to acknowledgements for a partition that nobody has fetched
// here.
var errNotLoaded = &share.Error{Code: wire.UnknownTopicOrPartition, Message: wire.UnknownTopicOrPartition.Message()}

// add adds a partition and looks it up. The result is valid until the next call.
func (r *Request) add(key share.TopicPartition) (part *Part, leaderEpoch int32) {
	r.parts = append(r.parts, Part{TopicPartition: key, Known: r.l.o.Table.TopicByID(key.Topic), r: r})
	part = &r.parts[len(r.parts)-1]
	if part.Known == nil {
		part.Err = wire.UnknownTopicID
		return part, 0
	}
	log, exists := part.Known.Partition(key.Index)
	leads := false
	if log != nil {
		leaderEpoch, leads = log.Leads()
	}
	switch {
	case !r.MayRead(part.Known):
		part.Err = wire.TopicAuthorizationFailed
	case !exists:
		part.Err = wire.UnknownTopicOrPartition
	case !leads:
		part.Err = wire.NotLeaderOrFollower
	default:
		part.Log = log
	}
	return part, leaderEpoch
}
