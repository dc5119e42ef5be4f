package engine

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"strings"

	"github.com/millrace/millrace/wire/record"
)

// ManifestName is the name of the manifest in a partition directory. A tool that changes segments
// removes the file.
const ManifestName = "millrace-segments"

// manifest says which old segments a log must have. Each deletion and each compaction is durable
// in it before a file goes. A segment that differs from it is therefore damaged (holes.go).
//
// A log gets the file before its first roll or deletion. A log without a valid file is accepted as
// it is, because Kafka and earlier releases write none. The metadata log has none.
type manifest struct {
	start int64 // first readable offset
	// inherited means that start was found in a log without a manifest, and was not decided since.
	inherited bool
	segments  []listedSegment // the sealed segments that are synced, in ascending order
	// pending may have replaced the segments in its range. Its end is 0 if no change is in progress.
	pending listedSegment
}

// listedSegment describes a sealed segment.
type listedSegment struct {
	base, end int64 // end is the base offset of the next segment
	size      int64 // anySize: segments that are accepted as they are, and not synced yet
	// checkEnd means that the last batch must end at end. An older copy of a compacted segment may
	// have the same size as the present one, but then it ends earlier.
	checkEnd bool
}

const anySize = -1

func (m *manifest) encode() []byte {
	b := fmt.Appendf(nil, "version: 0\nstart: %d %t\n", m.start, m.inherited)
	for _, s := range m.segments {
		b = fmt.Appendf(b, "segment: %d %d %d %t\n", s.base, s.end, s.size, s.checkEnd)
	}
	if s := m.pending; s.end > 0 {
		b = fmt.Appendf(b, "pending: %d %d %d %t\n", s.base, s.end, s.size, s.checkEnd)
	}
	return appendChecksumLine(b)
}

func appendChecksumLine(b []byte) []byte { return fmt.Appendf(b, "crc: %08x\n", record.CRC32C(b)) }

// parseManifest accepts only the bytes that encode writes.
func parseManifest(b []byte) (m manifest, ok bool) {
	end := int64(0)
	for line := range strings.Lines(string(b)) {
		var s listedSegment
		switch key, value, _ := strings.Cut(line, ": "); key {
		case "start":
			_, _ = fmt.Sscan(value, &m.start, &m.inherited) // the comparison below finds all errors
		case "segment", "pending":
			_, _ = fmt.Sscan(value, &s.base, &s.end, &s.size, &s.checkEnd)
			if s.base < 0 || s.end <= s.base || s.size < anySize {
				return manifest{}, false
			}
			if key == "pending" {
				m.pending = s
			} else if s.base >= end {
				m.segments, end = append(m.segments, s), s.end
			}
		}
	}
	if m.start < 0 || !bytes.Equal(b, m.encode()) {
		return manifest{}, false
	}
	return m, true
}

// end returns the offset below which the manifest lists the segments.
func (m *manifest) end() int64 {
	if len(m.segments) == 0 {
		return 0
	}
	return m.segments[len(m.segments)-1].end
}

// from returns the listed segments that end above an offset.
func (m *manifest) from(offset int64) []listedSegment {
	i, _ := slices.BinarySearchFunc(m.segments, offset, func(s listedSegment, offset int64) int {
		if s.end <= offset {
			return -1
		}
		return 1
	})
	return m.segments[i:]
}

// find returns the listed segment with a base offset.
func (m *manifest) find(base int64) (s listedSegment, ok bool) {
	if rest := m.from(base); len(rest) > 0 && rest[0].base == base {
		return rest[0], true
	}
	return s, false
}

func (pf *partitionFiles) hasManifest() bool { return pf.topic != metadataTopic }

// readManifest returns the manifest. ok is false if the file is missing or invalid.
func (pf *partitionFiles) readManifest() (m manifest, ok bool, err error) {
	if !pf.hasManifest() {
		return m, false, nil
	}
	b, err := readFile(pf.dir.fs, pf.path(ManifestName))
	if errors.Is(err, fs.ErrNotExist) {
		return m, false, nil
	} else if err != nil {
		return m, false, err
	}
	if m, ok = parseManifest(b); !ok {
		pf.logWarn("a file is damaged; it is written again from the present segments", "file", ManifestName)
	}
	return m, ok, nil
}

// writeManifest durably replaces the manifest. A full disk must not prevent a deletion, so the log
// then goes on without a manifest. The caller holds slot.mu.
func (pf *partitionFiles) writeManifest(m *manifest) error {
	if !pf.hasManifest() {
		return nil
	}
	err := writeFile(pf.dir.fs, pf.path(ManifestName), m.encode())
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
// with a hole keeps its old entries, so that the next open finds the hole again.
func (m *manifest) relist(v *view, holes holeList, start, synced int64) manifest {
	next := manifest{start: max(m.start, start), inherited: m.inherited}
	for i, s := range v.segments[:len(v.segments)-1] {
		now := listedSegment{base: s.Base(), end: v.nextBase(i), size: s.Size()}
		if now.end <= next.start || now.end > max(synced, m.end()) {
			continue
		}
		if holes.in(v, i) != nil {
			next.segments = append(next.segments, m.entriesOfHole(now)...)
			continue
		}
		for _, was := range [...]listedSegment{m.entryAt(now.base), m.pending} {
			if was.base == now.base && was.end == now.end && was.size == now.size {
				now.checkEnd = was.checkEnd
			}
		}
		next.segments = append(next.segments, now)
	}
	if m.pending.size == anySize && max(next.end(), next.start) < m.pending.end {
		next.pending = m.pending // those segments are not synced yet
	}
	return next
}

func (m *manifest) entryAt(base int64) listedSegment {
	s, _ := m.find(base)
	return s
}

// entriesOfHole returns entries that a damaged segment does not match. They are the old ones if
// possible, so that an operator can put the right files back.
func (m *manifest) entriesOfHole(damaged listedSegment) []listedSegment {
	old := m.from(damaged.base)
	n := slices.IndexFunc(old, func(s listedSegment) bool { return s.end == damaged.end })
	if n >= 0 && old[0].base == damaged.base && m.pending.end == 0 {
		return old[:n+1]
	}
	return []listedSegment{{base: damaged.base, end: damaged.end, size: math.MaxInt64}}
}

// updateManifest lists the present segments of an open log, applies change unless that is nil, and
// makes the result durable. It writes nothing if nothing has changed.
func (l *Log) updateManifest(o *opened, change func(*manifest)) error {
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
	m := old.relist(v, l.holes(), l.offsets.logStart.Load(), l.offsets.syncedTo.Load())
	if pending := old.pending; change == nil && pending.size != anySize && m.entryAt(pending.base) != pending {
		m.pending = pending // a compaction is between its two steps
	}
	if change != nil {
		change(&m)
	}
	l.mu.setStartOrigin(m.inherited)
	if ok && bytes.Equal(m.encode(), old.encode()) {
		return nil
	}
	return l.files.writeManifest(&m)
}

// decideStart durably notes that the records below an offset are deleted on purpose. The caller
// holds work.
func (l *Log) decideStart(o *opened, start int64) error {
	return l.updateManifest(o, func(m *manifest) {
		if start > l.LogStart() {
			m.start, m.inherited = max(m.start, start), false
		}
		m.segments = m.from(start)
	})
}

// beforeRoll makes sure that a log with several segments has a manifest. The caller holds work.
func (l *Log) beforeRoll(o *opened) error {
	if len(o.list.segments) > 1 || l.LogStart() > 0 {
		return nil
	}
	// No earlier roll can be writing the file, so this one need not wait for slot.mu.
	return l.files.writeManifest(&manifest{})
}

// listAfterRoll adds the sealed segments to the manifest, after their flush. A long log lists them
// in steps, because the file grows with the log. An open checks the ends of the other segments.
func (l *Log) listAfterRoll(r *rolled) error {
	const segmentsPerStep = 64
	if step := 1 + len(r.bases)/segmentsPerStep; len(r.bases)%step != 0 && !l.hasOffsetGaps.Load() {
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
	if !ok || (m.start <= offset && m.end() <= offset && mark == offset) {
		return nil
	}
	m.start = min(m.start, offset)
	cut, end := m.from(mark), max(m.end(), m.pending.end) // until the next segment exists, the files may end at mark
	m.segments = m.segments[:len(m.segments)-len(cut)]
	switch {
	case len(cut) > 0 && (gaps || mark < offset):
		// A crash may leave the segments behind the cut. Without their entries a gap would be a hole.
		m.pending = listedSegment{base: min(mark, cut[0].base), end: end, size: anySize}
	case mark < offset:
		m.pending = listedSegment{base: mark, end: offset, size: anySize}
	}
	return pf.writeManifest(&m)
}

// acceptGapBefore lets the last of the given segments end before end. The earlier ones stay listed, so
// that their holes are not forgotten. The caller holds slot.mu.
func (pf *partitionFiles) acceptGapBefore(end int64, bases []int64) error {
	m, ok, err := pf.readManifest()
	if err != nil || !ok || m.pending.end > 0 || len(bases) == 0 || bases[len(bases)-1] >= end {
		return pf.removeManifest()
	}
	last := bases[len(bases)-1]
	m.segments = m.segments[:len(m.segments)-len(m.from(last))]
	m.pending = listedSegment{base: last, end: end, size: anySize}
	return pf.writeManifest(&m)
}

// endPendingAt notes that a truncation has durably removed the segments behind offset.
func (m *manifest) endPendingAt(offset int64) {
	p := &m.pending
	if p.size != anySize {
		return
	}
	p.end = min(p.end, offset)
	if p.end <= max(p.base, m.end(), m.start) {
		*p = listedSegment{}
	}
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
