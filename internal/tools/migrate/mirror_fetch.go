package migrate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/fetch"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire/record"
)

const (
	mirrorBytes = 32 << 20 // largest response
	mirrorShare = 4 << 20  // largest part of one partition in a response
	// mirrorFlush: bytes of a partition between two flushes, which a power cut can lose
	mirrorFlush    = 64 << 20
	mirrorPatience = 500 * time.Millisecond
)

// errSourceChanged means that the leaders or topics of the source have changed and must be read
// again.
var errSourceChanged = errors.New("look again")

// follow copies from one leader while more returns true. With exit it ends when everything was
// copied that existed at the start.
func (m *Mirror) follow(ctx context.Context, leader int32, list []*copied, more func() bool, exit bool) error {
	for more() {
		if exit && !slices.ContainsFunc(list, func(p *copied) bool { return !p.done() }) {
			return nil
		}
		err := m.verifyAll(ctx, list)
		if err == nil {
			err = m.compareLosses(ctx, leader, list)
		}
		if err == nil {
			err = m.fetch(ctx, leader, nextTurn(list))
		}
		if err != nil {
			for _, p := range list {
				p.verified = false
			}
			return err
		}
	}
	return nil
}

// nextTurn returns the partitions of the next request. A full response leaves out the last ones, so
// those that have waited longest come first. A slow partition holds back the whole response, so it
// gets only half of the time while others have a backlog.
func nextTurn(list []*copied) []*copied {
	list = slices.Clone(list)
	now := time.Now()
	if slices.ContainsFunc(list, func(p *copied) bool { return p.behind > 0 && !p.slow }) {
		resting := slices.ContainsFunc(list, func(p *copied) bool { return now.Before(p.restUntil) })
		list = slices.DeleteFunc(list, func(p *copied) bool { return p.slow && resting })
	}
	slices.SortStableFunc(list, func(a, b *copied) int { return a.pace.Compare(&b.pace) })
	return list
}

// readLogEnds sets the field written of the partitions that do not have it yet. The end of the
// present leader epoch is that of the log.
func (m *Mirror) readLogEnds(ctx context.Context) error {
	var asked []*copied
	var epochs []fetch.Epoch
	for _, p := range m.copies {
		switch {
		case !p.waitUntil.IsZero():
		case meta.Internal(p.topic.Name): // a coordinator responds only for records below the high watermark
			p.waitUntil = time.Now()
		default:
			asked = append(asked, p)
			epochs = append(epochs, fetch.Epoch{Topic: p.topic.Name, Partition: p.number, LeaderEpoch: p.sourceEpoch})
		}
	}
	var err error
	for i, end := range fetch.LogEnds(ctx, m.options.Source, epochs) {
		p := asked[i]
		if end.Err == nil {
			p.written, p.waitUntil = end.Offset, time.Now().Add(m.options.Timeout)
		} else if err == nil {
			err = fmt.Errorf("the end of the log of %s: %w", p, end.Err)
		}
	}
	return err
}

// pause limits the rate of requests to a cluster that is not ready.
func pause(ctx context.Context) { _ = clock.Sleep(ctx, mirrorPatience) } // the caller checks the context

func newFetchRequest() *fetch.Many {
	many := fetch.NewMany(mirrorBytes)
	many.KeepOrder = true
	many.Request.MinBytes, many.Request.MaxWaitMillis = 1, int32(mirrorPatience.Milliseconds())
	return many
}

func (p *copied) at(offset int64) fetch.Position {
	return fetch.Position{Topic: p.topic.Name, TopicID: p.sourceID, Partition: p.number, Offset: offset}
}

// fetch requests the next batches of some partitions from a leader, and appends them.
func (m *Mirror) fetch(ctx context.Context, leader int32, list []*copied) error {
	many, sent := newFetchRequest(), time.Now()
	for _, p := range list {
		one := many.Add(p.at(p.next()), p.pace.Limit(mirrorShare))
		if !p.omitsEpoch && one.FetchOffset > max(p.start, p.log.LogStart(), p.lostTo) {
			err := WhenReady(p.log, func() (err error) {
				// Lets the leader detect that its log has diverged.
				one.LastFetchedEpoch, err = p.log.EpochAt(one.FetchOffset - 1)
				return err
			})
			if err != nil {
				return fmt.Errorf("%s: %w", p, err)
			}
		}
	}
	response, err := fetch.Send(ctx, m.options.Source.Broker(int(leader)), many.Request)
	took := time.Since(sent)
	if ctx.Err() != nil {
		return nil
	}
	for _, p := range list {
		p.unanswered = err
	}
	if err != nil {
		m.noteOnce("broker %d does not respond: %v", leader, err)
		for _, p := range list { // the broker may come back with other files
			p.lossesCompared = false
		}
		return errSourceChanged
	}
	if err := kerr.ErrorForCode(response.ErrorCode); err != nil {
		return fmt.Errorf("broker %d: %w", leader, err)
	}
	if i := many.Starved(response); i >= 0 && list[i].pace.NoteStarved(mirrorShare, took) {
		list[i].slow = true
	}
	for _, p := range list {
		if p.slow {
			p.restUntil = time.Now().Add(took)
		}
	}
	again, fed := false, false
	for i, r := range many.Partitions(response) {
		if i < 0 {
			return fmt.Errorf("the response of broker %d contains a partition that was not requested", leader)
		}
		if len(r.RecordBatches) > 0 {
			fed = true
			list[i].pace.NoteServed(took)
		}
		err := m.take(ctx, list[i], r, sent)
		if errors.Is(err, errSourceChanged) {
			again = true
		} else if err != nil {
			return fmt.Errorf("%s: %w", list[i], err)
		}
	}
	m.noteStarved(list, fed, sent)
	if again {
		return errSourceChanged
	}
	m.confirmStarts(ctx, leader, list)
	return nil
}

// noteStarved says so if a leader withholds records for the time-out, as it does while its bucket
// fails. fed tells whether the last response had records.
func (m *Mirror) noteStarved(list []*copied, fed bool, now time.Time) {
	for _, p := range list {
		if fed || p.behind == 0 || p.fedAt.IsZero() {
			p.fedAt = now
		} else if now.Sub(p.fedAt) > m.options.Timeout {
			m.noteOnce("%s: the source has records from offset %d on and sends none; if they are in a bucket, that may fail; waiting", p, p.log.LogEnd())
		}
	}
}

// take appends the response for one partition. sent is the time of the request.
func (m *Mirror) take(ctx context.Context, p *copied, r *kmsg.FetchResponseTopicPartition, sent time.Time) error {
	verdict, refusal := fetch.Judge(r)
	if (verdict == fetch.Diverged || verdict == fetch.OutOfRange) && !p.omitsEpoch {
		if lost, err := m.endsInLoss(ctx, p); lost || err != nil {
			return err
		}
	}
	switch verdict {
	case fetch.Served:
	case fetch.Diverged:
		p.verified = false
		return m.diverge(ctx, p, r.DivergingEpoch.Epoch, r.DivergingEpoch.EndOffset)
	case fetch.OutOfRange:
		p.verified = false
		return m.reposition(ctx, p)
	case fetch.Unreadable:
		return &Error{"damaged", fmt.Sprintf("the source cannot read %s at offset %d: the records are damaged, or missing in its bucket", p, p.log.LogEnd()),
			"see the log of its leader; millrace cluster health names the remedy for damage, and millrace bucket status --verify names lost objects"}
	case fetch.Moved:
		return errSourceChanged
	default:
		return refusal
	}
	p.start = r.LogStartOffset
	// The batches of one response are from one moment, so an empty copy can take them all.
	empty := p.log.LogStart() == p.log.LogEnd()
	if empty {
		p.currentAt = sent
	}
	err := fetch.EachBatch(r.RecordBatches, p.log.LogEnd(), func(b record.Batch) error {
		switch end := p.log.LogEnd(); {
		case !empty && p.mayMissRemoval(b):
			return errMayMiss
		case b.NextOffset() <= end:
			return nil
		case b.IsFiller():
			return m.appendFiller(ctx, p, b)
		case b.BaseOffset() < end && p.omitsEpoch: // the source has got the records of the last filler back
			p.lossesCompared, p.omitsEpoch = false, false
			return errSourceChanged
		}
		return m.append(p, b)
	})
	if errors.Is(err, errMayMiss) {
		p.noteEnd(m, r.HighWatermark)
		err = m.mend(ctx, p, r.HighWatermark)
	} else if err == nil && p.log.LogEnd() >= r.HighWatermark {
		p.currentAt, p.compared = sent, false
	}
	if err != nil {
		return err
	}
	p.noteEnd(m, r.HighWatermark)
	p.log.NoteHighWatermark(min(p.end, p.log.LogEnd()))
	return nil
}

var errMayMiss = errors.New("the copy may miss a tombstone or a marker")

// noteEnd records the end offset of the source, and updates the lag.
func (p *copied) noteEnd(m *Mirror, highWatermark int64) {
	if p.end < 0 {
		p.goal = highWatermark
	}
	p.end = highWatermark
	behind := max(0, p.end-p.next())
	m.behind.Add(behind - p.behind)
	p.behind = behind
	p.slow = p.slow && behind > 0
}

// diverge truncates the copy after an unclean election in the source. epoch and end are the latest
// epoch that both logs can have in common, and its end offset (KIP-279).
func (m *Mirror) diverge(ctx context.Context, p *copied, epoch int32, end int64) error {
	here := int64(-1)
	err := WhenReady(p.log, func() (err error) {
		_, here, err = p.log.EpochEnd(epoch)
		return err
	})
	if err != nil {
		return err
	}
	if here >= 0 {
		end = min(end, here)
	}
	if end >= p.log.LogEnd() {
		return errSourceChanged
	}
	return m.dropEnd(ctx, p, end, " in an unclean election")
}

func (p *copied) truncate(end int64) error {
	p.deletedTo = 0 // it may belong to an earlier topic without an id
	p.omitsEpoch = false
	if end < p.log.LogStart() {
		return p.log.ResetTo(end)
	}
	return p.log.TruncateTo(end)
}

// append appends one batch. A batch in message format 0 or 1 has no leader epoch and gets the latest
// one of the log. So does a filler with a lower epoch.
func (m *Mirror) append(p *copied, b record.Batch) error {
	end := p.log.LogEnd()
	if b.NextOffset() <= end {
		return nil // the batch contains the offset before, and was copied already
	}
	if b.LeaderEpoch() < 0 || b.MarksLoss() {
		var epoch int32
		if err := WhenReady(p.log, func() (err error) { epoch, err = p.log.LatestEpoch(); return err }); err != nil {
			return err
		}
		if b = fetch.Fit(b, end, epoch); b.LeaderEpoch() < 0 {
			b.Stamp(b.BaseOffset(), epoch)
		}
	}
	switch {
	// The copy begins in the middle of this batch.
	case b.BaseOffset() < end && p.log.LogStart() == end:
		if err := p.log.ResetTo(b.BaseOffset()); err != nil {
			return err
		}
	case b.BaseOffset() > end && !p.allowsGaps:
		if err := p.log.ExpectHoles(); err != nil {
			return err
		}
		p.allowsGaps = true
	}
	if b.LeaderEpoch() >= p.epoch {
		if err := m.raiseEpoch(p, b.LeaderEpoch()); err != nil {
			return err
		}
	}
	if err := m.reserveProducerIDsOf(p.topic.Name, b); err != nil {
		return err
	}
	if engine.NeedsSkip(p.log.LogEnd(), b) {
		if err := engine.SkipTo(p.log, b.BaseOffset()); err != nil {
			return err
		}
	}
	if err := WhenReady(p.log, func() error { return p.log.AppendFollower(b, time.Now().UnixMilli()) }); err != nil {
		return err
	}
	p.omitsEpoch = b.MarksLoss()
	if b.NextOffset() > p.counted {
		m.bytes.Add(int64(len(b)))
		m.records.Add(int64(b.Count()))
	}
	if p.dirty += int64(len(b)); p.dirty < mirrorFlush {
		return nil
	}
	p.dirty = 0
	_, err := p.log.Flush()
	return err
}

// raiseEpoch updates the leader epoch in the metadata before the log contains it.
func (m *Mirror) raiseEpoch(p *copied, epoch int32) error {
	want := *p.topic
	want.Partitions = slices.Clone(want.Partitions)
	want.Partitions[p.number].LeaderEpoch = epoch
	err := m.updateTopic(&want)
	p.epoch = epoch + 1
	return err
}

// reposition moves the copy to the start of the source, or truncates it to the end of the source.
func (m *Mirror) reposition(ctx context.Context, p *copied) error {
	start, end, err := m.bounds(ctx, p)
	if err != nil {
		if ctx.Err() == nil { // otherwise the round has ended for another reason
			m.noteOnce("%s: %v; trying again", p, err)
		}
		return errSourceChanged
	}
	p.start = start
	p.lostTo = min(p.lostTo, start) // the source may have got its files back
	switch here := p.log.LogEnd(); {
	case here < start:
		m.confirmStarts(ctx, p.leader, []*copied{p})
		if p.hasUnconfirmedStart() {
			return errSourceChanged
		}
		if p.keepsLost() {
			return nil
		}
		if here > p.log.LogStart() {
			m.noteOnce("%s: records %d to %d were deleted in the source cluster before they were copied; the copy begins again at offset %d",
				p, here, start-1, start)
		}
		return p.log.ResetTo(start)
	case here > end:
		return m.dropEnd(ctx, p, end, "")
	}
	return errSourceChanged
}

// bounds returns the start and end offset of a partition in the source. It asks only the leader, because
// a request for the whole topic would wait for the unreachable leader of another partition.
func (m *Mirror) bounds(ctx context.Context, p *copied) (start, end int64, err error) {
	const earliest, latest = -2, -1
	leader := m.options.Source.Broker(int(p.leader))
	list := []fetch.Epoch{{Topic: p.topic.Name, Partition: p.number, LeaderEpoch: -1}}
	first := fetch.ListOffsets(ctx, leader, list, earliest)[0]
	if first.Err != nil {
		return 0, 0, first.Err
	}
	last := fetch.ListOffsets(ctx, leader, list, latest)[0]
	return first.Offset, last.Offset, last.Err
}
