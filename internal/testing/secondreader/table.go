package secondreader

// header is a header of the table of logs.
type header struct {
	sequence, starts uint64
	directory        ID
	running, lost    bool
	bootID           string
}

// tableHeader returns the header that counts.
func tableHeader(table []byte) (best header, found bool) {
	if len(table) < 1024 {
		return best, false
	}
	for _, b := range [][]byte{table[:128], table[512:640]} {
		if string(b[:4]) != "MRlt" || u32(b, 4) != crc32c(b[8:]) || u16(b, 40) != 1 ||
			b[42] > 3 || b[43] > 84 {
			continue
		}
		if !found || u64(b, 8) > best.sequence {
			best, found = header{
				sequence: u64(b, 8), starts: u64(b, 16), directory: ID(b[24:]),
				running: b[42]&1 != 0, lost: b[42]&2 != 0, bootID: string(b[44 : 44+b[43]]),
			}, true
		}
	}
	return best, found
}

// slot is one copy of a slot of the table of logs.
type slot struct {
	sequence, boot             uint32
	key                        uint64
	topic                      ID
	logStart, durable, written int64
	through, snapshot          int64
	activeBase, activeSize     int64
	clean, gaps                bool
}

// tableSlots returns the copies that count, by their keys.
func tableSlots(table []byte) map[uint64]slot {
	slots := map[uint64]slot{}
	for at := 1024; at < len(table); at += 256 {
		s, valid := slotCopy(table, at)
		second, secondValid := slotCopy(table, at+128)
		if secondValid && (!valid || int32(second.sequence-s.sequence) > 0) {
			s, valid = second, true
		}
		if earlier, taken := slots[s.key]; valid && (!taken || s.written > earlier.written) {
			slots[s.key] = s
		}
	}
	return slots
}

func slotCopy(table []byte, at int) (s slot, valid bool) {
	if at+128 > len(table) {
		return s, false
	}
	b := table[at : at+128]
	flags := u32(b, 112)
	through := i64(b, 64)
	snapshot := i64(b, 72)
	s = slot{
		sequence: u32(b, 4), key: u64(b, 8), topic: ID(b[16:]),
		logStart: i64(b, 32), durable: i64(b, 48), written: i64(b, 56),
		through: through, snapshot: snapshot,
		activeBase: i64(b, 80), activeSize: i64(b, 88),
		clean: flags&1 != 0, gaps: flags&2 != 0, boot: u32(b, 116),
	}
	return s, u32(b, 0) == crc32c(b[4:]) && flags < 8 &&
		min(s.logStart, s.durable, s.activeBase, s.activeSize, i64(b, 96), i64(b, 120)) >= 0 &&
		min(through, snapshot) >= -1 && max(s.durable, through) <= s.written
}
