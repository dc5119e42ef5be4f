package secondreader

import (
	"fmt"
	"strings"
)

// manifest is the content of millrace-segments.
type manifest struct {
	start    int64
	segments []listed
	pending  listed
}

type listed struct{ base, end, size int64 }

// end returns the end of the last listed segment, or 0.
func (m *manifest) end() int64 {
	if len(m.segments) == 0 {
		return 0
	}
	return m.segments[len(m.segments)-1].end
}

// note returns the fields of the note that counts, behind the headers of the table.
func note(table []byte) (starts uint64, oldStarts bool) {
	for at := 128; at < 1024 && len(table) >= 1024; at += 512 {
		if b := table[at : at+16]; u32(b, 0) == crc32c(b[4:]) && u64(b, 8) > starts {
			starts, oldStarts = u64(b, 8), u32(b, 4)&1 != 0
		}
	}
	return starts, oldStarts
}

// readManifest returns the manifest of the log, or nil if it has none that counts.
func (r *recovery) readManifest() *manifest {
	table := r.read("millrace-logs")
	header, _ := tableHeader(table)
	if starts, _ := note(table); starts > 0 && (r.stop == stopKafka || starts < header.starts) {
		return nil
	}
	text := string(r.read(r.dirName + "/millrace-segments"))
	body, sum, found := strings.Cut(text, "crc: ")
	if !found || sum != fmt.Sprintf("%08x\n", crc32c([]byte(body))) {
		return nil
	}
	m := &manifest{}
	for line := range strings.Lines(body) {
		var s listed
		if _, err := fmt.Sscanf(line, "segment: %d %d %d", &s.base, &s.end, &s.size); err == nil {
			m.segments = append(m.segments, s)
		} else if _, err := fmt.Sscanf(line, "pending: %d %d %d", &s.base, &s.end, &s.size); err == nil {
			m.pending = s
		} else if _, err := fmt.Sscanf(line, "start: %d", &s.base); err == nil {
			m.start = s.base
		}
	}
	return m
}

// compareManifest is step 6. first is the base offset of the first segment.
func (r *recovery) compareManifest(first int64) error {
	log, m := r.log, r.readManifest()
	if m == nil {
		exact := r.stop == stopClean || (r.stop == stopCrash && r.isPresentBoot(r.slot.boot))
		log.HasUnseenDamage = log.HasUnseenDamage || (r.hasSlot && exact && log.Start < min(first, r.slot.written))
		return nil
	}
	log.Start = max(log.Start, m.start)
	log.HasUnseenDamage = log.HasUnseenDamage || log.Start < first
	for _, s := range m.segments {
		if s.end > log.End {
			return damaged("it ends at %d, but a listed segment at %d", log.End, s.end)
		}
		size := int64(0)
		for _, b := range log.Batches {
			if b.End() > s.base && b.End() <= s.end {
				size += int64(len(b))
			}
		}
		isPending := m.pending.base <= s.base && s.end <= m.pending.end
		log.HasUnseenDamage = log.HasUnseenDamage || (size != s.size && s.end > log.Start && !isPending)
	}
	return nil
}
