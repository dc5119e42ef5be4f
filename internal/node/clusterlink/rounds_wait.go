package clusterlink

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/node/linkapi"
	"github.com/millrace/millrace/meta"
)

// The waiter asks the leaders for their progress after pauses that grow from minPoll to maxPoll, or
// to commandPoll while a command waits.
const (
	minPoll     = 10 * time.Millisecond
	commandPoll = 50 * time.Millisecond
	maxPoll     = time.Second
)

// runWaiter follows the progress of the copies, and ends the rounds whose ends they have reached.
func (r *rounds) runWaiter(ctx context.Context) {
	for delay := maxPoll; r.wakeWaiter.Sleep(ctx, delay); {
		began := time.Now()
		delay = r.advance(ctx)
		delay = min(max(delay, 2*time.Since(began)), maxPoll) // reports on many partitions are costly
	}
}

// advance makes one pass of the waiter, and returns the time until the next one.
func (r *rounds) advance(ctx context.Context) time.Duration {
	r.mu.Lock()
	latest := r.latest
	limit := maxPoll
	waiting := map[*snapshot][]*round{latest: nil}
	for _, rd := range r.unfinishedLocked() {
		if rd.snapshot != nil {
			waiting[rd.snapshot] = append(waiting[rd.snapshot], rd)
		}
		if r.isRequested(rd) {
			limit = commandPoll
		}
	}
	r.mu.Unlock()
	if latest == nil {
		return maxPoll
	}
	s := r.service
	im := s.o.Image()
	idle := len(waiting) == 1 && len(waiting[latest]) == 0
	if idle && len(r.awaitingCaughtUp(latest)) == 0 {
		return maxPoll
	}
	copies := positionsOf(im, s.askAll(ctx, im, nodeRequest{Report: &reportRequest{Link: r.name, AllFollowing: true}}), func(t *meta.Topic) bool {
		return t.Copy.Follows() && t.Copy.Link == r.name
	})
	oldestFirst := slices.SortedFunc(maps.Keys(waiting), func(a, b *snapshot) int { return cmp.Compare(a.stamp.Sequence, b.stamp.Sequence) })
	for _, snap := range slices.Backward(oldestFirst) {
		r.reportCaughtUp(ctx, snap, copies)
	}
	// A topic gets offsets only in the state in which it was judged, so both steps use one image.
	topics := s.o.Image().LinkedTopics(r.name)
	for _, snap := range oldestFirst {
		var ready []*round
		for _, rd := range waiting[snap] {
			if v := snap.judge(topics, copies, latest, rd.copying); len(v.progress.Behind) > 0 {
				r.noteVerdict(rd, snap, v)
			} else {
				ready = append(ready, rd)
			}
		}
		if len(ready) > 0 {
			r.finish(ctx, snap, topics, ready)
		}
	}
	return min(max(time.Since(latest.began)/2, minPoll), limit)
}

// renewalsPerMinute limits the metadata records with which a link renews TopicCopy.CurrentAt.
const renewalsPerMinute = 1000

// awaitingCaughtUp returns the topics for which the metadata should note that they have the records
// of a snapshot. That ends an initial copy, and later renews TopicCopy.CurrentAt, the recovery
// point that survives a restart. From that time a new leader of a compacted topic also learns that
// it cannot have missed a tombstone.
func (r *rounds) awaitingCaughtUp(snap *snapshot) []*meta.Topic {
	const minute = 60_000
	topics := r.service.o.Image().LinkedTopics(r.name)
	interval := minute * int64(len(topics)) / renewalsPerMinute
	isDue := func(t *meta.Topic) bool {
		age := snap.sourceAt - t.Copy.CurrentAt
		switch {
		case !t.Copy.Follows() || age < minute:
			return t.Copy.State == meta.Copying
		case t.Copy.State == meta.Copying || age >= interval:
			return true
		}
		settings, err := r.service.o.Config.TopicConfig(t.Config)
		return err == nil && settings.CleanupCompact && age >= settings.DeleteRetentionMs/4
	}
	return slices.DeleteFunc(topics, func(t *meta.Topic) bool { return !isDue(t) })
}

func (r *rounds) reportCaughtUp(ctx context.Context, snap *snapshot, copies positions) {
	s := r.service
	findings := &meta.LinkFindings{SourceCluster: r.definition.Load().SourceCluster, At: snap.sourceAt}
	for _, t := range r.awaitingCaughtUp(snap) {
		if snap.hasRecords(t, copies[t.ID]) {
			findings.Changed = append(findings.Changed, meta.CopyChange{ID: t.ID, CaughtUp: true})
		}
	}
	if len(findings.Changed) == 0 {
		return
	}
	if _, err := s.changeLink(ctx, &meta.LinkChange{Link: r.name, Findings: findings}, nil); err != nil {
		return // the next pass repeats it
	}
	// A topic that follows may be failed over, so it needs the offsets that the last round left out.
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.periodic.snapshot == nil && r.latest.groups != nil {
		r.periodic.snapshot = r.latest
		r.wakeWaiter.Notify()
	}
}

// finish stores the offsets of a snapshot for the rounds that have reached its ends.
func (r *rounds) finish(ctx context.Context, snap *snapshot, topics []*meta.Topic, ready []*round) {
	progress, err := r.storeOffsets(ctx, snap, topics)
	// One group that fails must not keep newer offsets from the others.
	v := verdict{progress: progress, replaceable: err != nil}
	overtaken := errors.Is(err, errOutdated.Code)
	if !overtaken {
		v.progress.Error = messageOf(err)
	}
	for _, rd := range ready {
		r.noteVerdict(rd, snap, v)
	}
	if overtaken {
		r.wakeReader.Notify()
	}
}

func (r *rounds) storeOffsets(ctx context.Context, snap *snapshot, topics []*meta.Topic) (linkapi.Round, error) {
	if snap.stamp.before(r.stored) {
		return linkapi.Round{}, errOutdated
	}
	r.stored = snap.stamp
	offsets, partial := snap.offsets(topics)
	moved, err := r.service.store(ctx, storeRequest{Link: r.name, Stamp: snap.stamp, Groups: offsets})
	if err != nil {
		return linkapi.Round{}, err
	}
	done := linkapi.Round{Done: true, Groups: len(offsets), MovedGroups: moved, PartialGroups: partial}
	for _, g := range offsets {
		done.GroupNames = append(done.GroupNames, g.Group)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.offsetsAt = snap.began
	r.moved = moved
	return done, nil
}

// noteVerdict updates a round, unless the reader has given it another snapshot meanwhile.
func (r *rounds) noteVerdict(rd *round, snap *snapshot, v verdict) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case rd.snapshot != snap:
	case !v.progress.Done:
		rd.progress = v.progress
		rd.replaceable = v.replaceable
	case r.isRequested(rd):
		rd.progress = v.progress
		rd.snapshot = nil
	default:
		rd.progress = linkapi.Round{} // the periodic round begins again with the next snapshot
		rd.snapshot = nil
	}
}
