package record

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/klauspost/compress/snappy"

	"github.com/millrace/millrace/internal/testing/effort"
)

// compareSnappy requires that decodeSnappy agrees with the scan and with the strict decoder of the library.
func compareSnappy(t *testing.T, block []byte) (valid bool) {
	raw, body, ok := snappyLength(block)
	if !ok || raw > 1<<20 {
		return false
	}
	room := snappyRoom(body, raw)
	window := bytes.Repeat([]byte{0xee}, int(room))[:room:room]
	valid = decodeSnappy(window, body, raw)
	want, err := snappy.DecodeStrict(nil, block)
	if valid != (err == nil) || valid != snappyScan(body, raw) || (valid && (!bytes.Equal(window[:raw], want) || raw > snappyMaxRatio*len(body))) {
		t.Fatalf("valid: %t; the library says %v, and the scan %t:\n%x", valid, err, snappyScan(body, raw), block)
	}
	return valid
}

// The blocks have each kind of element with each length, and offsets around the sizes of the copies.
func TestSnappyDecoderAgreesWithTheLibrary(t *testing.T) {
	r := rand.New(rand.NewPCG(effort.Seed(t), 1))
	refused := 0
	for range effort.Pick(5000, 200_000) {
		var body []byte
		raw := 0
		for range 1 + r.IntN(12) {
			length, offset := 1+r.IntN(64), 1+r.IntN(max(1, min(raw, []int{20, 80, 2047}[r.IntN(3)])))
			switch kind := r.IntN(5); {
			case raw == 0 || kind == 0:
				length = 1 + r.IntN(100)
				following := 1 + r.IntN(4)
				if length > 60 || r.IntN(8) == 0 {
					body = append(append(body, byte(59+following)<<2, byte(length-1)), make([]byte, following-1)...)
				} else {
					body = append(body, byte(length-1)<<2)
				}
				for range length {
					body = append(body, byte(r.Uint32()))
				}
			case kind == 1:
				length = 4 + r.IntN(8)
				body = append(body, byte(offset>>8<<5|(length-4)<<2|1), byte(offset))
			case kind == 2:
				body = append(body, byte((length-1)<<2|3), byte(offset), byte(offset>>8), 0, 0)
			default:
				body = append(body, byte((length-1)<<2|2), byte(offset), byte(offset>>8))
			}
			raw += length
		}
		block := append([]byte{byte(raw) | 0x80, byte(raw >> 7)}, body...)
		if !compareSnappy(t, block) {
			t.Fatalf("a valid block was refused: %x", block)
		}
		compareSnappy(t, block[:r.IntN(len(block))])
		block[r.IntN(len(block))] ^= 1 << r.IntN(8)
		if !compareSnappy(t, block) {
			refused++
		}
	}
	if refused < 100 {
		t.Errorf("only %d changed blocks were refused", refused)
	}
}
