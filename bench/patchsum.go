package bench

import "hash/crc32"

// patchSum updates the CRC32C of a batch after a few bytes have changed, without reading the rest
// of the batch. CRC32C is linear except for its inversions: the sum changes by the sum of the
// changed bytes, multiplied by x^8 for each byte that follows them.
type patchSum struct {
	sum    uint32
	places []patchPlace
	rest   *shift // shift for the bytes after the last place
}

// patchPlace is a range of bytes that change.
type patchPlace struct {
	from, next int
	was        uint32 // sum of the previous bytes
	move       *shift // shift from the end of the previous place to the end of this one
}

// patchFrom is the minimum number of bytes per place. Below it, reading the whole batch is cheaper.
const patchFrom = 512

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// plainSum is CRC32C without its inversions. It continues from state.
func plainSum(state uint32, p []byte) uint32 { return ^crc32.Update(^state, castagnoli, p) }

// newPatchSum returns the sum of p. The pairs are the start and end of each range that will change,
// in order.
func newPatchSum(p []byte, pairs [][2]int, by shifts) *patchSum {
	s := &patchSum{sum: crc32.Checksum(p, castagnoli)}
	end := 0
	for _, at := range pairs {
		s.places = append(s.places, patchPlace{from: at[0], next: at[1], was: plainSum(0, p[at[0]:at[1]]), move: by.over(at[1] - end)})
		end = at[1]
	}
	s.rest = by.over(len(p) - end)
	return s
}

// update returns the new sum after the bytes have changed.
func (s *patchSum) update(p []byte) uint32 {
	change := uint32(0)
	for i := range s.places {
		at := &s.places[i]
		now := plainSum(0, p[at.from:at.next])
		change = at.move.times(change) ^ at.was ^ now
		at.was = now
	}
	s.sum ^= s.rest.times(change)
	return s.sum
}

// shift multiplies by x^8 to the power of a number of bytes.
type shift struct {
	power uint32
	// products of each byte; nil when more tables would not fit into the processor's cache
	table *[4][256]uint32
}

// shifts holds the shifts of a thread by number of bytes. With records of one size there are three.
type shifts map[int]*shift

func (s shifts) over(bytes int) *shift {
	if known := s[bytes]; known != nil {
		return known
	}
	t := &shift{power: 1 << 31} // x^0: the highest bit is the lowest power
	var zeros [4 << 10]byte
	for left := bytes; left > 0; left -= min(left, len(zeros)) {
		t.power = plainSum(t.power, zeros[:min(left, len(zeros))])
	}
	if len(s) < 4 {
		t.table = new([4][256]uint32)
		for i := range t.table {
			for b := range t.table[i] {
				t.table[i][b] = multiply(uint32(b)<<(8*i), t.power)
			}
		}
		s[bytes] = t
	}
	return t
}

func (t *shift) times(v uint32) uint32 {
	if t.table == nil {
		return multiply(v, t.power)
	}
	return t.table[0][byte(v)] ^ t.table[1][byte(v>>8)] ^ t.table[2][byte(v>>16)] ^ t.table[3][v>>24]
}

// multiply returns the product of two polynomials modulo the Castagnoli polynomial.
func multiply(a, b uint32) uint32 {
	var product uint32
	for ; a != 0; a <<= 1 {
		product ^= b & -(a >> 31)
		b = b>>1 ^ crc32.Castagnoli&-(b&1)
	}
	return product
}
