package losses

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/lossapi"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/testing/secondreader"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/wire/record"
)

// entry is a record. No two records of a topic have the same value.
type entry struct{ key, value string }

// view is the content of a replica or a copy.
type view struct {
	start, end int64 // -1 in the view of files
	records    map[int64]entry
	filled     map[int64]bool
	refused    []int64 // offsets at which a fetch has failed for damage
}

func newView() *view {
	return &view{start: -1, end: -1, records: map[int64]entry{}, filled: map[int64]bool{}}
}

func (v *view) add(b secondreader.Batch) error {
	if !b.ChecksumIsRight() {
		return fmt.Errorf("the batch at offset %d has a wrong checksum", b.Base())
	}
	for offset := b.Base(); record.Batch(b).IsFiller() && offset < b.End(); offset++ {
		v.filled[offset] = true
	}
	records, err := b.Records()
	for _, r := range records {
		v.records[r.Offset] = entry{string(r.Key), string(r.Value)}
	}
	return err
}

func (v *view) String() string {
	return fmt.Sprintf("offsets [%d,%d) with records at %v, fillers at %v, and errors at %v",
		v.start, v.end, slices.Sorted(maps.Keys(v.records)), slices.Sorted(maps.Keys(v.filled)), v.refused)
}

// ledger is the truth about a topic.
type ledger struct {
	acked []entry // by offset
	// deletedTo is the highest start that a trim or the retention allows.
	deletedTo int64
	// cleanedTo is the end of the log at the time when compaction was last allowed.
	cleanedTo int64
	// destroyed has the offsets that no replica had in its files at the last start of the source.
	destroyed map[int64]bool
	// reused is set if the log has gone back to an earlier end. Copies may then have other records.
	reused bool
}

func (l *ledger) end() int64 { return int64(len(l.acked)) }

// isReplaced reports whether compaction may have removed a record in favour of one that is in a
// set.
func (l *ledger) isReplaced(offset int64, in func(later int64) bool) bool {
	for later := offset + 1; offset < l.cleanedTo && later < l.end(); later++ {
		if l.acked[later].key == l.acked[offset].key && in(later) {
			return true
		}
	}
	return false
}

// allowReuse shortens the ledger to the end of a log, if no replica has kept a later record. That
// is the exception to the invariant: an election among such replicas lets new records reuse
// offsets.
func (l *ledger) allowReuse(end int64) {
	for offset := max(end, l.deletedTo); offset < l.end(); offset++ {
		if !l.destroyed[offset] {
			return
		}
	}
	if end < l.end() {
		l.acked, l.reused = l.acked[:end], true
		maps.DeleteFunc(l.destroyed, func(offset int64, _ bool) bool { return offset >= end })
	}
}

func (l *ledger) isDestroyed(offset int64) bool { return l.destroyed[offset] }

func anywhere(int64) bool { return true }

// explain returns an error if a view has a wrong start or a wrong record. Otherwise it returns the
// offsets that have no record, were not compacted, and lie in no filler. They must be reported as
// damage.
func (l *ledger) explain(v *view) (unexplained []int64, err error) {
	if v.start > l.deletedTo {
		return nil, fmt.Errorf("the start has moved, although only offsets below %d were deleted: %v", l.deletedTo, v)
	}
	for offset, got := range v.records {
		if offset >= l.end() || got != l.acked[offset] {
			return nil, fmt.Errorf("offset %d has the record %v, which was not acknowledged there: %v", offset, got, v)
		}
	}
	for offset := l.deletedTo; offset < min(v.end, l.end()); offset++ {
		if _, has := v.records[offset]; !has && !v.filled[offset] && !l.isReplaced(offset, anywhere) {
			unexplained = append(unexplained, offset)
		}
	}
	return unexplained, nil
}

// lacking returns the offsets of some records that a view must have and does not. A record may go
// only by deletion, or for a later one with the same key that the view has.
func (l *ledger) lacking(v *view, records map[int64]entry) (offsets []int64) {
	has := func(offset int64) bool { return v.records[offset] != entry{} }
	for _, offset := range slices.Sorted(maps.Keys(records)) {
		if offset >= l.deletedTo && v.records[offset] != records[offset] && !l.isReplaced(offset, has) {
			offsets = append(offsets, offset)
		}
	}
	return offsets
}

// checkReplicas waits until the replicas fulfil the invariant.
func (p *topic) checkReplicas(t *testing.T) {
	wait.ForNoError(t, "the replicas", func() error { return p.compareReplicas(t.Context()) })
}

// compareReplicas returns nil if all replicas are in sync, and each has all records that any of them
// has kept. Damage that only an operator can end may delay that, if health reports it.
func (p *topic) compareReplicas(ctx context.Context) error {
	c := p.w.source
	at, err := c.locate(ctx, p.name)
	if err != nil {
		return err
	}
	p.condition = condition{replicas: at.Replicas, atLeader: newView(), lacksReplicas: len(at.ISR) < len(at.Replicas)}
	if p.isOffline(ctx, at) {
		p.damaged, p.offline = true, true
		return nil
	}
	var damage error
	// The leader comes first, because its end decides which offsets are reused.
	if i := slices.Index(at.ISR, at.Leader); i > 0 {
		at.ISR[0], at.ISR[i] = at.ISR[i], at.ISR[0]
	}
	for _, node := range at.ISR {
		v, err := read(ctx, c.tool.Raw, at, node)
		if err != nil {
			return err
		}
		if node == at.Leader {
			p.atLeader = v
			if len(at.Replicas) > 1 && v.start >= 0 {
				p.allowReuse(v.end)
			}
		}
		unexplained, err := p.explain(v)
		if err == nil && !p.lacksReplicas {
			err = p.checkHealed(v)
		}
		if err != nil {
			return fmt.Errorf("broker %d: %w", node, err)
		}
		if len(unexplained) > 0 || len(v.refused) > 0 {
			damage = fmt.Errorf("broker %d lacks the offsets %v, and health does not say so: %v", node, unexplained, v)
		}
	}
	// A follower cannot catch up across damage of its leader.
	if p.lacksReplicas && !slices.ContainsFunc(p.atLeader.refused, p.isDestroyed) {
		return fmt.Errorf("the leader is %d, and of the replicas %v only %v are in sync", at.Leader, at.Replicas, at.ISR)
	}
	p.damaged = damage != nil
	if !p.damaged {
		if err := p.checkConsumer(read(ctx, c.consumer, at, at.Leader)); err != nil {
			return err
		}
		// A single replica serves fillers for a lost beginning or end while they are still damage.
		if damage = p.checkListed(ctx, at.Leader); damage == nil {
			return nil
		}
	}
	p.unaccepted = true
	if reported, err := c.reportsDamage(ctx, p.name); !reported {
		return errors.Join(damage, err)
	}
	return nil
}

// isOffline reports whether all replicas have lost the last record, the leader serves nothing, and
// health says so. The partition then waits for an operator.
func (p *topic) isOffline(ctx context.Context, at placement) bool {
	if !p.destroyed[p.end()-1] || len(at.Replicas) == 1 {
		return false
	}
	if at.Leader >= 0 {
		if v, err := read(ctx, p.w.source.tool.Raw, at, at.Leader); err != nil || v.start >= 0 {
			return false
		}
	}
	reported, _ := p.w.source.reportsDamage(ctx, p.name)
	return reported
}

// checkHealed returns an error if a view lacks a record that some replica has kept. A repair takes a
// whole range, so a view with damage that cannot be repaired may refuse other offsets, too.
func (l *ledger) checkHealed(v *view) error {
	mayRefuse := slices.ContainsFunc(v.refused, l.isDestroyed)
	if v.end != l.end() {
		return fmt.Errorf("the log must end at %d: %v", l.end(), v)
	}
	for offset := l.deletedTo; offset < l.end(); offset++ {
		if mayRefuse && slices.Contains(v.refused, offset) {
			continue
		}
		if _, has := v.records[offset]; !has && !l.destroyed[offset] && !l.isReplaced(offset, anywhere) {
			return fmt.Errorf("the record at offset %d is missing, although a replica had it: %v", offset, v)
		}
	}
	return nil
}

// checkListed compares the accepted losses that `cluster losses` lists with the fillers of the
// leader.
func (p *topic) checkListed(ctx context.Context, leader int32) error {
	if len(p.atLeader.filled) == 0 {
		return nil
	}
	losses, err := ops.ListLosses(ctx, p.w.source.tool, client.Selection{p.name: nil})
	if err != nil {
		return err
	}
	var listed []lossapi.Accepted
	for _, replica := range losses.Partitions {
		if replica.Broker == leader {
			listed = replica.Accepted
		}
	}
	for offset := p.deletedTo; offset < p.end(); offset++ {
		isListed := slices.ContainsFunc(listed, func(a lossapi.Accepted) bool { return a.From <= offset && offset < a.To })
		if isListed != p.atLeader.filled[offset] {
			return fmt.Errorf("the list of losses is %v, and the leader has %v", listed, p.atLeader)
		}
	}
	return nil
}

// checkConsumer checks the view of an application. It has the same records, and a filler only at
// the end of the log, where no record can take the application past it.
func (l *ledger) checkConsumer(v *view, err error) error {
	if err != nil {
		return err
	}
	trailing := 0
	for v.filled[v.end-1-int64(trailing)] {
		trailing++
	}
	if len(v.filled) > trailing || len(v.refused) > 0 {
		return fmt.Errorf("an application gets %v", v)
	}
	return l.checkHealed(v)
}
