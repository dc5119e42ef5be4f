package bench

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/wire/record"
)

// The table holds the compression ratio of each codec by entropy, for 64 values of 1000 bytes. It
// covers the bodies alone, without the keys and the 36 bytes for verification.
func TestEntropyDeterminesCompression(t *testing.T) {
	const values, size = 64, 1000
	ratio := func(codec record.Codec, entropy float64) float64 {
		source := newValues("", entropy, rand.NewPCG(1, 1))
		var plain, packed record.Builder
		plain.Reset(record.BuildOptions{})
		packed.Reset(record.BuildOptions{Codec: codec})
		value := make([]byte, size)
		for range values {
			source.Fill(value)
			plain.Add(0, nil, value)
			packed.Add(0, nil, value)
		}
		_, batch, err := packed.Build(nil)
		if err != nil {
			t.Fatal(err)
		}
		return float64(batch.Size()) / float64(plain.Size())
	}
	// With an entropy of 0.5 a perfect codec needs half of the bytes. Switching between text and
	// random bytes costs the rest. At a high entropy a codec stores the bytes without compression.
	half := map[record.Codec]float64{record.Zstd: 0.54, record.Gzip: 0.56, record.Snappy: 0.57, record.LZ4: 0.58}
	for codec, want := range half {
		last := 0.0
		for _, entropy := range []float64{0, 0.1, 0.25, 0.5, 0.75, 0.9, 1} {
			r := ratio(codec, entropy)
			t.Logf("%-6s entropy %.2f: %.3f", codec, entropy, r)
			if r < last || (r == last && entropy < 0.9) {
				t.Errorf("%s: a ratio of %.3f at entropy %v, after %.3f for less", codec, r, entropy, last)
			}
			last = r
			switch entropy {
			case 0:
				if r > 0.1 {
					t.Errorf("%s: text alone is compressed to %.3f only", codec, r)
				}
			case 0.5:
				if math.Abs(r-want) > 0.02 {
					t.Errorf("%s: half random is compressed to %.3f, want %.2f", codec, r, want)
				}
			case 1:
				if r < 0.98 {
					t.Errorf("%s: random bytes are compressed to %.3f", codec, r)
				}
			}
		}
	}
}

// The share is exact for bodies of any length. Short ones reach it together.
func TestEntropyIsTheShareOfRandomBytes(t *testing.T) {
	inText := map[byte]bool{}
	for i := range len(filler) {
		inText[filler[i]] = true
	}
	for _, size := range []int{1, 5, 63, 64, 65, 1000} {
		const bytes = 1_000_000
		v := newValues("", 0.3, rand.NewPCG(9, 9))
		body := make([]byte, size)
		strange := 0
		total := 0
		for total < bytes {
			v.Fill(body)
			for _, b := range body {
				if !inText[b] {
					strange++
				}
			}
			total += size
		}
		// a random byte may also occur in the text
		share := float64(strange) / float64(total) / (1 - float64(len(inText))/256)
		if share < 0.295 || share > 0.305 {
			t.Errorf("bodies of %d bytes: %.4f of the bytes are random, want 0.3", size, share)
		}
	}
}

// The text of each kind is compressed as real text is, and not as repetitions or random bytes are.
func TestTextIsCompressedLikeText(t *testing.T) {
	for data := range shapes {
		for codec, limit := range map[record.Codec][2]float64{record.Zstd: {0.15, 0.40}, record.LZ4: {0.25, 0.60}} {
			source := newValues(data, 1, rand.NewPCG(1, 1))
			var packed record.Builder
			packed.Reset(record.BuildOptions{Codec: codec})
			value, size := make([]byte, 1000), 0
			for range 64 {
				source.Fill(value)
				packed.Add(0, nil, value)
				size += len(value)
			}
			_, batch, err := packed.Build(nil)
			if err != nil {
				t.Fatal(err)
			}
			ratio := float64(batch.Size()) / float64(size)
			t.Logf("%s, %s: %.3f", data, codec, ratio)
			if ratio < limit[0] || ratio > limit[1] {
				t.Errorf("%s, %s: compressed to %.3f, want %v", data, codec, ratio, limit)
			}
		}
	}
}
