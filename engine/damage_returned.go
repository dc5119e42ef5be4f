package engine

import (
	"cmp"
	"io/fs"
	"math"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/internal/storage/damagelist"
	"github.com/millrace/millrace/internal/storage/manifest"
)

// An operator may put missing files back while the log is open, so a log looks for such files before
// it reports or fills a range.

// adoptReturnedFiles opens a log again if a segment file has appeared or grown in one of its
// missing ranges. That open finds what is still missing. The caller holds work.
func (l *Log) adoptReturnedFiles() error {
	o, missing := l.mu.current(), l.missingRanges()
	if o == nil || len(missing) == 0 || l.files.offline() != nil {
		return nil
	}
	entries, err := l.files.dir.fs.ReadDir(l.files.path("")) // list would remove the spare and temporary files in use
	if err != nil {
		return nil // the directory was removed, which the check of the last segment reports
	}
	hasReturned := func(e fs.DirEntry) bool {
		base, isSegment := parseOffsetName(e.Name(), logSuffix)
		i := o.list.find(base)
		if !isSegment || i < 0 || missing.in(&o.list.view, i) == nil {
			return false
		}
		info, err := l.files.dir.fs.Stat(l.files.path(e.Name()))
		return err == nil && (o.list.segments[i].Base() != base || info.Size() > o.list.segments[i].Size())
	}
	returned := slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return !hasReturned(e) })
	if len(returned) == 0 {
		return nil
	}
	l.files.syncReturned(returned)
	return l.reopen(func() error {
		for _, r := range missing {
			l.files.forgetDamage(r.From, r.To, damagelist.Missing)
		}
		return nil
	})
}

// syncReturned syncs segments that were put back, because the table marks their records as durable. An
// error is only a warning: the files may be on a read-only volume, and they are better than no files.
func (pf *partitionFiles) syncReturned(segments []fs.DirEntry) {
	err := pf.syncDir()
	for _, e := range segments {
		for _, suffix := range []string{logSuffix, indexSuffix, timeIndexSuffix, txnIndexSuffix} {
			err = cmp.Or(err, pf.syncFile(strings.TrimSuffix(e.Name(), logSuffix)+suffix))
		}
	}
	if err != nil {
		pf.logWarn("a segment that was put back cannot be synced", "err", err)
	}
}

// forgetReturnedEnds removes the alarm for a lost end whose records are back, while the log is
// being opened. Records at those offsets may also be new ones that have reused them. The old
// manifest m tells the difference, because it lists the range as damaged only if the log has
// continued behind it.
func (o *opened) forgetReturnedEnds(m *manifest.Manifest, missing missingList) error {
	return o.files.removeAlarms(func(alarm batchcheck.Range) bool {
		if m.EntryAt(alarm.From) != (manifest.Segment{Base: alarm.From, End: alarm.To, Size: math.MaxInt64}) {
			return false
		}
		for i := o.list.findOrFirst(alarm.From); i+1 < len(o.list.segments) && o.list.segments[i].Base() < alarm.To; i++ {
			if missing.in(&o.list.view, i) != nil || recordsLoss(o.list.segments[i]) {
				return false
			}
		}
		return true
	})
}
