package sim

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/storage/remote"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// history returns the batches of a partition that are known to be committed, from offset 0 on. It
// is empty after an unclean election.
func (t *tiering) history(partition int32) []place {
	switch {
	case t.w.check.unclean:
		return nil
	case t.w.transactions != nil:
		return t.w.transactions.readers[partition].history
	}
	return t.w.check.committed
}

// checkNext checks that b is the batch that follows an offset in the history.
func (t *tiering) checkNext(invariant string, partition int32, offset int64, b place) {
	if b.next <= offset || b.base > max(offset, t.expendable) {
		t.w.fail("%s: the batch [%d,%d) follows offset %d of partition %d", invariant, b.base, b.next, offset, partition)
	}
	if known := since(t.history(partition), b.base); len(known) > 0 && known[0] != b {
		t.w.fail("%s: partition %d has %+v where %+v was committed", invariant, partition, b, known[0])
	}
	if t.w.transactions == nil && !t.w.check.unclean && b.next > t.w.check.committedEnd() {
		t.w.fail("%s: %+v is not committed", invariant, b)
	}
}

// checkSegment checks the segment by which a list has grown, and remembers its batches.
func (t *tiering) checkSegment(was, l *meta.RemoteList) {
	const invariant = "remote list"
	w, s := t.w, l.At(l.Len()-1)
	w.sum.Bucket.Segments++
	if s.Base != was.End() && (was.Len() > 0 || s.Base < was.End() || s.Base > t.expendable) {
		w.fail("%s: a segment at offset %d follows a list that ends at %d", invariant, s.Base, was.End())
	}
	folder := remote.Folder(l, s)
	x, err := remote.ParseIndexOf(s, t.bucket.objects[remote.IndexName(folder)])
	if err != nil {
		w.fail("%s: the index in %s: %v", invariant, folder, err)
		return
	}
	offset := s.Base
	size := int64(0)
	epoch := was.EpochAt(was.End() - 1)
	for i := range x.Parts {
		data := t.bucket.objects[remote.PartName(folder, &x.Parts[i])]
		if _, err := x.Parts[i].Check(data); err != nil {
			w.fail("%s: part %d in %s: %v", invariant, i, folder, err)
		}
		size += int64(len(data))
		for batch, rest, err := record.Next(data); err == nil; batch, rest, err = record.Next(rest) {
			b := placeOf(batch)
			t.checkNext(invariant, l.Partition, offset, b)
			if b.epoch < epoch || l.EpochAt(b.next-1) != b.epoch {
				w.fail("%s: %+v follows epoch %d in %s", invariant, b, epoch, l)
			}
			t.segments[s.Name] = append(t.segments[s.Name], b)
			offset = b.next
			epoch = b.epoch
		}
	}
	if offset != s.End || size != s.Bytes {
		w.fail("%s: %+v has %d bytes up to offset %d", invariant, s, size, offset)
	}
}

// noteDrops marks the objects of new drops, which must be gone at the end.
func (t *tiering) noteDrops(old, im *meta.Image) {
	meta.EachRemoteChange(old, im, func(l *meta.RemoteList) {
		for _, d := range l.Drops {
			if was := old.RemoteList(l.TopicID, l.Partition); d.At != 0 || (was != nil && slices.Contains(was.Drops, d)) {
				continue
			}
			folder := remote.PartitionFolder(im.ClusterID(), l, d.Generation)
			for _, name := range t.bucket.names(folder) {
				if base, _, _ := remote.SegmentOf(folder, name); base >= d.From && base < d.Before {
					t.bucket.doomed[name] = true
				}
			}
		}
	})
}

// checkDeletion checks that no list needs an object.
func (t *tiering) checkDeletion(name string) {
	t.w.controller.newest().EachRemoteList(func(l *meta.RemoteList) bool {
		for i := range l.Len() {
			if strings.HasPrefix(name, remote.Folder(l, l.At(i))) {
				t.w.fail("remote list: %s is deleted, and belongs to %s", name, l)
			}
		}
		return true
	})
}

// checkExpiry checks the start that a leader asks for. trim may be nil.
func (t *tiering) checkExpiry(n *node, trim *meta.RemoteTrim) {
	if trim == nil || trim.Start <= t.expendable {
		return
	}
	w := t.w
	t.expendable = trim.Start
	w.sum.Bucket.Expired++
	w.check.look(n)
	s := &w.check.logs[n.id]
	if w.check.unclean || !s.known {
		return
	}
	log, kept := slices.Concat(below(w.check.committed, s.start), s.batches), int64(0)
	for _, b := range since(log, trim.Start) {
		kept += int64(b.size)
	}
	gone := below(log, trim.Start)
	bySize := t.totalBytes >= 0 && kept >= t.totalBytes
	byAge := t.totalMs >= 0 && len(gone) > 0 && n.wall()-gone[len(gone)-1].timestamp > t.totalMs
	if (!bySize && !byAge) || trim.Start > w.check.committedEnd() {
		w.fail("retention: leader %d moves the start to %d, and keeps %d bytes", n.id, trim.Start, kept)
	}
}

// checkStarts checks that each record which has left a disk is in the list.
func (t *tiering) checkStarts() {
	for _, n := range t.w.nodes {
		t.latestClocks = max(t.latestClocks, n.clockSteps)
		for i := int32(0); n.up && i < t.partitions; i++ {
			p := n.table.Lookup(t.topic, i)
			if p == nil {
				continue
			}
			start := p.Log().LogStart()
			if start > max(t.list(i).End(), t.expendable) {
				t.w.fail("retention: partition %d of broker %d begins at %d, and the list ends at %d", i, n.id, start, t.list(i).End())
			}
			n.tier.resets = false
		}
	}
}

// keepsProducers reports whether all replicas must know all producers.
func (t *tiering) keepsProducers() bool {
	return t.expendable == 0 && !t.w.check.unclean
}

// checkProducers checks that a replica of the topic without transactions knows the last batch of
// each producer, also if that is only in the bucket.
func (t *tiering) checkProducers(n *node, s *seen) {
	if !t.keepsProducers() || s.start == 0 || s.start > s.end {
		return
	}
	list, err := n.partition().Log().Producers()
	if err != nil {
		return
	}
	want, got := map[int64]int64{}, map[int64]int64{}
	for _, b := range slices.Concat(below(t.w.check.committed, s.start), s.batches) {
		if b.producer >= 0 {
			want[b.producer] = b.next - 1
		}
	}
	for _, p := range list {
		got[p.ID] = p.LastOffset
	}
	if !maps.Equal(got, want) {
		t.w.fail("remote producers: broker %d with the log [%d,%d) knows the last offsets %v instead of %v", n.id, s.start, s.end, got, want)
	}
}

// checkListed checks a batch on the disk of a broker against the same offsets in a list.
func (t *tiering) checkListed(n *node, l *meta.RemoteList, b place) {
	if l.Len() == 0 || b.next <= max(l.Start, t.expendable) || b.base >= l.End() {
		return
	}
	if listed := t.segments[l.At(l.Find(b.base)).Name]; !slices.Contains(listed, b) {
		t.w.fail("the bucket wins: broker %d has %+v where the list has %+v", n.id, b, listed)
	}
}

// checkAppend checks that a leader which has appended at an offset continues its list.
func (t *tiering) checkAppend(n *node, offset int64) {
	l := n.partition().RemoteList()
	if offset < l.End() {
		t.w.fail("the bucket wins: leader %d appends at %d, and the list ends at %d", n.id, offset, l.End())
	}
	t.w.check.look(n)
	if s := &t.w.check.logs[n.id]; s.known && s.end > offset {
		for _, b := range s.batches {
			t.checkListed(n, l, b)
		}
	}
}

// checkAtRest checks a cluster that has done all its work.
func (t *tiering) checkAtRest() {
	w := t.w
	if len(t.bucket.doomed) > 0 {
		w.fail("liveness: the drop of %s is forgotten, and the object exists", slices.Min(slices.Collect(maps.Keys(t.bucket.doomed))))
	}
	for i := int32(0); i < t.partitions && w.failure == nil; i++ {
		want, leaderErr := w.leading(t.topic, i).Log().Producers()
		for _, id := range w.controller.newest().TopicByID(t.topicID).Partition(i).Replicas {
			n := w.node(id)
			for _, b := range w.check.logs[id].batches {
				t.checkListed(n, t.list(i), b)
			}
			p := n.table.Lookup(t.topic, i)
			if p == nil || leaderErr != nil || !t.keepsProducers() || p.Log().LogEnd() != w.leading(t.topic, i).Log().LogEnd() {
				continue
			}
			if got, err := p.Log().Producers(); err == nil && !slices.Equal(got, want) {
				w.fail("remote producers: broker %d has %+v in partition %d, and its leader %+v", id, got, i, want)
			}
		}
	}
}

// historyReader reads a partition from its start to its end, again and again, from any replica.
// With transactions it reads only committed records.
type historyReader struct {
	t         *tiering
	partition int32
	position  int64
	waitsFor  *tierNode // node whose download wakes the reader; nil: the reader does not wait
	finished  bool      // the reader has reached the end
}

// readersAdvance reports whether a reader that has not finished has passed its place in furthest,
// and updates that.
func (t *tiering) readersAdvance(furthest map[*historyReader]int64) (advanced bool) {
	for _, r := range t.readers {
		if !r.finished && r.position > furthest[r] {
			furthest[r], advanced = r.position, true
		}
	}
	return advanced
}

func (r *historyReader) read(n *node) {
	const invariant = "remote reads"
	t, w := r.t, r.t.w
	p := n.table.Lookup(t.topic, r.partition)
	if !n.runs() || p == nil || (r.waitsFor != nil && r.waitsFor.alive()) {
		return
	}
	var got replica.ReadResult
	o := replica.ReadOptions{Offset: r.position, LeaderEpoch: -1, LastFetchedEpoch: -1, MaxBytes: w.r.IntN(1500), MinOne: true, Block: true,
		Followers: true, Committed: w.transactions != nil}
	_, leads := p.Leads()
	switch err := p.Read(&o, &got); {
	case errors.Is(err, replica.ErrRemote):
		r.waitsFor = n.tier
		p.WhenDownloaded(&got, func() { r.waitsFor = nil })
	case errors.Is(err, wire.OffsetOutOfRange) && r.position < got.LogStart:
		r.position = got.LogStart
		if got.LogStart > t.expendable {
			w.fail("%s: partition %d of broker %d begins at %d, although no such record was deleted", invariant, r.partition, n.id, got.LogStart)
		}
	case errors.Is(err, wire.OffsetOutOfRange):
		if r.position <= p.Log().LogEnd() {
			w.fail("%s: offset %d is out of range on broker %d, whose log begins at %d", invariant, r.position, n.id, got.LogStart)
		}
		if w.check.unclean {
			r.position = 0
		}
	case errors.Is(err, replica.ErrWait), errors.Is(err, engine.ErrOffline):
	case errors.Is(err, wire.CorruptMessage) && !n.tier.metDeleted, err != nil && !errors.As(err, new(wire.Code)) && !n.tolerant:
		w.fail("%s: offset %d of partition %d on broker %d: %v", invariant, r.position, r.partition, n.id, err)
	case err != nil:
	case got.Slice.Length > 0:
		r.take(n, p, &got, leads)
	case leads && r.position >= got.Bound:
		r.position, r.finished = 0, true
	}
}

// take checks the batches of a read.
func (r *historyReader) take(n *node, p *replica.Partition, got *replica.ReadResult, leads bool) {
	t, w := r.t, r.t.w
	aborted, abortedErr := p.AbortedIn(nil, r.position, got)
	b, err := copyOf(got.Slice)
	got.Slice.Release()
	if err != nil || abortedErr != nil {
		return // the disk has failed, or the log has background work
	}
	w.check.look(n)
	w.check.advance(n)
	w.tell("a reader gets %d bytes of partition %d at %d from broker %d, remote %v", len(b), r.partition, r.position, n.id, got.Remote)
	eachBatch(b, aborted, func(batch record.Batch, visible bool) {
		at := placeOf(batch)
		if !w.check.unclean {
			t.checkNext("remote reads", r.partition, r.position, at)
		} else if leads {
			t.checkListed(n, p.RemoteList(), at)
		}
		if x := w.transactions; x != nil && at.next <= x.readers[r.partition].position && visible != x.readers[r.partition].visible[at.base] {
			w.fail("remote reads: the batch at %d of partition %d on broker %d is committed: %v, and was not so before", at.base, r.partition, n.id, visible)
		}
		r.position = at.next
		if got.Remote {
			w.sum.Bucket.Read++
		}
		if got.Remote && !visible && !batch.Control() {
			w.sum.Bucket.AbortedRead++
		}
	})
}
