package group

import "github.com/millrace/millrace/wire"

// checkCommit accepts a commit with the epoch of the member. It accepts an older epoch if the
// member has held each partition since then (KIP-1251), because a heartbeat may overtake a commit.
func (g *epochGroup[D]) checkCommit(_ int64, r *CommitRequest) wire.Code {
	return g.checkCommitWith(r, g.holdsPartition)
}

// checkCommitWith is checkCommit with a func that tells whether a member has held a partition since
// an epoch.
func (g *epochGroup[D]) checkCommitWith(
	r *CommitRequest, holds func(m *epochMember[D], epoch int32, topic string, id wire.UUID, partition int32) bool,
) wire.Code {
	transactional := r.Producer != nil
	if (r.Generation < 0 && len(g.members) == 0) || (transactional && r.Generation == -1 && r.Member == "" && !r.Instance.Valid) {
		return wire.None
	}
	m := g.members[r.Member]
	switch {
	case m == nil:
		return wire.UnknownMemberID
	case !transactional && !r.KnowsGroupIDs && m.classicSessionMs == 0:
		return wire.UnsupportedVersion
	case r.Generation == m.epoch:
		return wire.None
	}
	stale := wire.StaleMemberEpoch
	if m.classicSessionMs != 0 || !r.KnowsGroupIDs {
		stale = wire.IllegalGeneration
	}
	if r.Generation > m.epoch {
		return stale
	}
	for i := range r.Topics {
		t := &r.Topics[i]
		for j := range t.Partitions {
			if !holds(m, r.Generation, t.Name, t.ID, t.Partitions[j].Partition) {
				return stale
			}
		}
	}
	return wire.None
}

func (g *epochGroup[D]) holdsPartition(m *epochMember[D], epoch int32, _ string, id wire.UUID, partition int32) bool {
	return m.holdsSince(epoch, slot{set: topicSet(id), partition: partition})
}

// holdsSince reports whether the member has held a slot since an epoch or longer.
func (m *epochMember[D]) holdsSince(epoch int32, x slot) bool {
	held, ok := m.assigned.find(x)
	if !ok {
		held, ok = m.revoked.find(x)
	}
	return ok && held.epoch <= epoch
}

// checkFetch accepts a request without a member, or with the epoch of its member. Unlike Kafka, it
// accepts an older epoch under the rule for commits. Epochs move sooner here, and some clients that
// get STALE_MEMBER_EPOCH start at the end of the log.
func (g *epochGroup[D]) checkFetch(r *FetchRequest) wire.Code {
	return g.checkFetchWith(r, g.holdsPartition)
}

// checkFetchWith is checkFetch with the func of checkCommitWith.
func (g *epochGroup[D]) checkFetchWith(
	r *FetchRequest, holds func(m *epochMember[D], epoch int32, topic string, id wire.UUID, partition int32) bool,
) wire.Code {
	if !r.Member.Valid || (r.Member.Value == "" && r.MemberEpoch < 0) {
		return wire.None
	}
	m := g.members[r.Member.Value]
	switch {
	case m == nil:
		return wire.UnknownMemberID
	case r.MemberEpoch == m.epoch:
		return wire.None
	case m.classicSessionMs != 0:
		return wire.IllegalGeneration
	case r.MemberEpoch > m.epoch || r.All:
		return wire.StaleMemberEpoch
	}
	for i := range r.Topics {
		t := &r.Topics[i]
		for _, p := range t.Partitions {
			if !holds(m, r.MemberEpoch, t.Name, t.ID, p) {
				return wire.StaleMemberEpoch
			}
		}
	}
	return wire.None
}

func (g *epochGroup[D]) checkDeleteOffsets() wire.Code { return wire.None }

// retention keeps the offsets of an empty group for the whole retention after its last member left.
// Kafka counts from the commit, so a consumer of a quiet topic can lose its offsets during a
// restart.
func (g *epochGroup[D]) retention() retention {
	r := retention{ofOffsets: true, ofGroup: true, from: -1}
	if len(g.members) == 0 {
		r.notBefore = g.targetAt
	}
	return r
}
