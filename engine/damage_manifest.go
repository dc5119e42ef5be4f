package engine

import (
	"bytes"
	"errors"
	"io/fs"

	"github.com/millrace/millrace/internal/storage/manifest"
)

// ManifestName is the name of the manifest in a partition directory. A tool that changes segments
// removes the file.
const ManifestName = "millrace-segments"

func (pf *partitionFiles) hasManifest() bool { return pf.topic != metadataTopic }

// readManifest returns the manifest. ok is false if the file is missing or invalid.
func (pf *partitionFiles) readManifest() (m manifest.Manifest, ok bool, err error) {
	if !pf.hasManifest() {
		return m, false, nil
	}
	b, err := readFile(pf.dir.fs, pf.path(ManifestName))
	if errors.Is(err, fs.ErrNotExist) {
		return m, false, nil
	} else if err != nil {
		return m, false, err
	}
	if m, ok = manifest.Parse(b); !ok {
		pf.logWarn("a file is damaged; it is written again from the present segments", "file", ManifestName)
	}
	return m, ok, nil
}

// writeManifest durably replaces the manifest. A full disk must not prevent a deletion, so the log
// then goes on without a manifest. The caller holds slot.mu.
func (pf *partitionFiles) writeManifest(m *manifest.Manifest) error {
	if !pf.hasManifest() {
		return nil
	}
	err := writeFile(pf.dir.fs, pf.path(ManifestName), m.Encode())
	if isFull(err) {
		return pf.removeManifest()
	} else if err != nil {
		return pf.fail(err)
	}
	if err := pf.syncDir(); err != nil {
		return pf.dir.fail(err)
	}
	return nil
}

// removeManifest durably removes the manifest, if there is one.
func (pf *partitionFiles) removeManifest() error {
	err := pf.dir.fs.Remove(pf.path(ManifestName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return pf.fail(err)
	}
	if err := pf.syncDir(); err != nil {
		return pf.dir.fail(err)
	}
	return nil
}

// relist returns the manifest for the segments of a view that are synced below an offset. A segment
// that lacks records keeps its old entries, so that the next open finds the damage again.
func relist(m *manifest.Manifest, v *view, missing missingList, start, synced int64) manifest.Manifest {
	next := manifest.Manifest{Start: max(m.Start, start), Inherited: m.Inherited}
	for i, s := range v.segments[:len(v.segments)-1] {
		now := manifest.Segment{Base: s.Base(), End: v.nextBase(i), Size: s.Size()}
		if now.End <= next.Start || now.End > max(synced, m.End()) {
			continue
		}
		if missing.in(v, i) != nil {
			next.Segments = append(next.Segments, m.EntriesOfDamaged(now)...)
			continue
		}
		for _, was := range [...]manifest.Segment{m.EntryAt(now.Base), m.Pending} {
			if was.Base == now.Base && was.End == now.End && was.Size == now.Size {
				now.CheckEnd = was.CheckEnd
			}
		}
		if b := s.Loss(); b != nil { // all fillers have the same size
			now.CheckEnd = b.NextOffset() == now.End
		}
		next.Segments = append(next.Segments, now)
	}
	if m.Pending.Size == manifest.AnySize && max(next.End(), next.Start) < m.Pending.End {
		next.Pending = m.Pending // those segments are not synced yet
	}
	return next
}

// updateManifest lists the present segments of an open log, applies change unless that is nil, and
// makes the result durable. It writes nothing if nothing has changed.
func (l *Log) updateManifest(o *opened, change func(*manifest.Manifest)) error {
	l.slot.mu.Lock()
	defer l.slot.mu.Unlock()
	l.mu.Lock()
	current, v := l.mu.o == o && !o.isCut, o.list.newView()
	l.mu.Unlock()
	if !current {
		return nil
	}
	old, ok, err := l.files.readManifest()
	if err != nil {
		return l.files.fail(err)
	}
	m := relist(&old, v, l.missingRanges(), l.offsets.logStart.Load(), l.offsets.syncedTo.Load())
	if pending := old.Pending; change == nil && pending.Size != manifest.AnySize && m.EntryAt(pending.Base) != pending {
		m.Pending = pending // a compaction is between its two steps
	}
	if change != nil {
		change(&m)
	}
	l.mu.setStartOrigin(m.Inherited)
	if ok && bytes.Equal(m.Encode(), old.Encode()) {
		return nil
	}
	return l.files.writeManifest(&m)
}

// decideStart durably notes that the records below an offset are deleted on purpose. The caller
// holds work.
func (l *Log) decideStart(o *opened, start int64) error {
	return l.updateManifest(o, func(m *manifest.Manifest) {
		if start > l.LogStart() {
			m.Start, m.Inherited = max(m.Start, start), false
		}
		m.Segments = m.From(start)
	})
}

// beforeRoll makes sure that a log with several segments has a manifest and a durable slot. Without
// the slot, a start could take an unsynced first segment for a damaged one. The caller holds work.
func (l *Log) beforeRoll(o *opened) error {
	if len(o.list.segments) > 1 || l.LogStart() > 0 {
		return nil
	}
	if err := l.files.dir.syncTable(); err != nil {
		return err
	}
	// No earlier roll can be writing the file, so this one need not wait for slot.mu.
	return l.files.writeManifest(&manifest.Manifest{})
}

// listAfterRoll adds the sealed segments to the manifest, after their flush. A long log lists them
// in steps, because the file grows with the log. An open checks the ends of the other segments.
func (l *Log) listAfterRoll(r *rolled) error {
	const segmentsPerStep = 64
	n := len(r.view.segments)
	if step := 1 + n/segmentsPerStep; n%step != 0 && !l.hasOffsetGaps.Load() {
		return nil
	}
	return l.updateManifest(r.o, nil)
}

// lowerManifest runs before a log is cut at offset. mark is that of lowerMarks. gaps means that
// segments may end before the next one begins. The caller holds slot.mu.
func (pf *partitionFiles) lowerManifest(offset, mark int64, gaps bool) error {
	m, ok, err := pf.readManifest()
	if err != nil {
		return pf.fail(err)
	}
	if ok && offset == 0 { // a reset removes the first segment, too
		return pf.removeManifest()
	}
	if !ok || (m.Start <= offset && m.End() <= offset && mark == offset) {
		return nil
	}
	m.Start = min(m.Start, offset)
	cut, end := m.From(mark), max(m.End(), m.Pending.End) // until the next segment exists, the files may end at mark
	m.Segments = m.Segments[:len(m.Segments)-len(cut)]
	switch {
	case len(cut) > 0 && (gaps || mark < offset):
		// A crash may leave the segments behind the cut. Without an entry, their gaps would count
		// as damage.
		m.Pending = manifest.Segment{Base: min(mark, cut[0].Base), End: end, Size: manifest.AnySize}
	case mark < offset:
		m.Pending = manifest.Segment{Base: mark, End: offset, Size: manifest.AnySize}
	}
	return pf.writeManifest(&m)
}

// dropManifests removes the manifests of all logs, after a program that ignores them has used the
// log directory.
func (d *Dir) dropManifests(entries []fs.DirEntry) error {
	for _, e := range entries {
		if !e.IsDir() && e.Type()&fs.ModeSymlink == 0 {
			continue
		}
		if d.fs.Remove(d.path(e.Name(), ManifestName)) != nil {
			continue // there is none, or the open of the log meets the error again
		}
		if err := d.fs.SyncDir(d.path(e.Name())); err != nil {
			return err
		}
	}
	return nil
}
