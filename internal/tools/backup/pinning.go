package backup

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire/record"
)

// A mistake may be noticed only after days, when thinning has left the state of midnight. So the
// last state before a deletion is pinned, which exempts it from thinning until it expires. An
// application may trim its topics all the time, so each hour gets only one such state. That is the
// first one, because it also has the older records of the later deletions in its hour.

// pinned returns the field Pinned of the new manifest m.
func (s *saver) pinned(m *manifest) []time.Time {
	if s.history.keep == 0 {
		return nil
	}
	pins := slices.DeleteFunc(slices.Clone(s.history.pinned), func(pin time.Time) bool {
		return !slices.ContainsFunc(s.history.states, func(one state) bool { return one.moment.Equal(pin) })
	})
	hour := s.previous.Moment.Truncate(time.Hour)
	if !slices.ContainsFunc(pins, func(pin time.Time) bool { return pin.Truncate(time.Hour).Equal(hour) }) && s.followsDeletion(m) {
		pins = append(pins, s.previous.Moment)
	}
	return pins
}

// followsDeletion reports whether the new manifest m lacks a topic or records of the previous one,
// for a reason other than retention and compaction.
func (s *saver) followsDeletion(m *manifest) bool {
	now := map[partitionID]*partition{}
	for _, p := range m.Partitions {
		now[p.id()] = p
	}
	defaults := s.previous.Settings.merged()
	return slices.ContainsFunc(s.previous.Partitions, func(was *partition) bool {
		is := now[was.id()]
		switch {
		case meta.Internal(was.Topic):
			return false
		case is == nil || s.replicas[is.id()].replacedFor == LossAccepted:
			return true
		case min(is.Start, was.End) <= was.Start:
			return false
		}
		// These are the earlier settings, so a retention that was lowered by mistake explains
		// nothing.
		settings := maps.Clone(defaults)
		maps.Copy(settings, s.previous.image.TopicByID(was.TopicID).Config)
		return !s.retentionExplains(was, is, settings)
	})
}

// retentionExplains reports whether the settings of a topic allow the deletion of the records that
// the copy was has below the start of the copy is.
func (s *saver) retentionExplains(was, is *partition, settings map[string]string) bool {
	if !strings.Contains(settings["cleanup.policy"], "delete") {
		return false
	}
	limit := func(name string) (value int64, isSet bool) {
		value, err := strconv.ParseInt(strings.TrimSpace(settings[name]), 10, 64)
		return value, err == nil && value >= 0
	}
	ms, limitsAge := limit("retention.ms")
	bytes, limitsSize := limit("retention.bytes")
	if !limitsAge && !limitsSize {
		return false
	}
	newest, deletedBytes := s.dir.lastDeleted(was, min(is.Start, was.End))
	left := is.bytes() + is.referredBytes()
	if len(is.Files) > 0 && is.Files[0].Base < is.Start { // that file still has the deleted batches
		left -= deletedBytes
	}
	return (limitsAge && newest >= 0 && time.Now().UnixMilli()-newest >= ms) || (limitsSize && left >= bytes)
}

// lastDeleted looks at the last file or segment of a copy that has records below an offset. It
// returns their largest timestamp, or -1 if that is not known, and their size in that file.
func (f *folder) lastDeleted(p *partition, below int64) (timestamp, bytes int64) {
	if below <= p.TieredTo {
		return p.list.At(p.list.Find(below - 1)).MaxTimestamp, 0
	}
	timestamp = -1
	for i, one := range slices.Backward(p.Files) {
		if one.Base >= below {
			continue
		}
		// After an error the timestamp is not known, which keeps the state.
		_ = f.eachBatch(&partition{Topic: p.Topic, Number: p.Number, Files: p.Files[i : i+1]}, new([]byte), func(b record.Batch) error {
			if b.BaseOffset() >= below {
				return errFound
			}
			bytes += int64(len(b))
			if b.NextOffset() > p.Start {
				timestamp = max(timestamp, b.MaxTimestamp())
			}
			return nil
		})
		break
	}
	return timestamp, bytes
}
