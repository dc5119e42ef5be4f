package record

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/millrace/millrace/internal/testing/effort"
)

const window128MiB = 17 << 3 // what zstd declares at level 22

func noise(n int) []byte {
	p := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(p)
	return p
}

// similar returns count records with one random value and the keys 0, 1, 2 and so on.
func similar(count, size int) (p []byte) {
	value := noise(size)
	p = make([]byte, 0, count*(size+30))
	for i := range count {
		p = appendRecord(p, int64(i), int64(i), fmt.Append(nil, i), value)
	}
	return p
}

func TestAZstdBlockMayCrossTheEndOfTheBuffer(t *testing.T) {
	plain := records(7000)
	for _, flushAt := range []int{1, 100_000, 150_000, windowSize - 1, windowSize} {
		var buf bytes.Buffer
		w, err := zstd.NewWriter(&buf, zstd.WithEncoderConcurrency(1))
		must(t, err)
		_, err = w.Write(plain[:flushAt])
		must(t, err)
		must(t, w.Flush())
		mustWrite(w, plain[flushAt:])
		if o := limits(); wrap(Zstd, 7000, buf.Bytes()).Check(&o) != nil {
			t.Errorf("a frame with a flush after %d bytes is refused", flushAt)
		}
	}
}

func TestADeclaredWindowChoosesNoAllocation(t *testing.T) {
	for count, most := range map[int]uint64{10: 2 << 20, 1500: 12 << 20} {
		b, o := wrap(Zstd, int32(count), zstdStreamed(similar(count, 8000), window128MiB)), limits()
		if used := allocated(func() { must(t, b.Check(&o)) }); used > most {
			t.Errorf("%d records: %d bytes allocated", count, used)
		}
	}
}

func TestAMatchMayReachBeyondThePooledWindow(t *testing.T) {
	effort.Costly(t)
	value := slices.Concat(noise(100<<10), make([]byte, 10<<20))
	plain := appendRecord(appendRecord(nil, 0, 0, nil, value), 0, 1, nil, value[:100<<10])
	for _, single := range []bool{false, true} {
		frame := zstded(plain, zstd.WithWindowSize(16<<20), zstd.WithSingleSegment(single), zstd.WithEncoderLevel(zstd.SpeedBetterCompression))
		if len(frame) > 150<<10 {
			t.Fatal("the encoder has not found the match")
		}
		if got, _, err := Decompress(nil, Zstd, frame, 64<<20); err != nil || !bytes.Equal(got, plain) {
			t.Errorf("%d of %d bytes: %v", len(got), len(plain), err)
		}
		if err := wrap(Zstd, 2, frame).Check(&CheckOptions{MaxHeld: 8 << 20}); !IsTooLarge(err) {
			t.Errorf("with a limit below the distance of the match: %v", err)
		}
		frame[len(frame)-1]++
		if err := wrap(Zstd, 2, frame).Check(&CheckOptions{}); codeOf(t, err) != codeInvalidRecord {
			t.Errorf("with a wrong checksum: %v", err)
		}
	}
}

func TestOnlyWhatIsHeldWholeCountsTowardsMaxHeld(t *testing.T) {
	effort.Costly(t)
	l := Limits{MaxRaw: 1 << 30, MaxHeld: 8 << 20}
	many, large := similar(1100, 8000), make([]byte, l.MaxHeld+1)
	for name, c := range map[string]struct {
		b                         Batch
		producer, iterate, stream int16 // the codes of a producer's check, of Iterate, and of Skim
	}{
		"many records":  {b: wrap(Zstd, 1100, zstded(many))},
		"snappy chunks": {b: wrap(Snappy, 1100, appendSnappy(nil, many))},
		"a wide frame":  {b: wrap(Zstd, 1100, zstdStreamed(many, window128MiB)), producer: codeMessageTooLarge},
		"a value":       {b: bomb(LZ4, len(large)), producer: codeMessageTooLarge, iterate: codeMessageTooLarge},
		"a key":         {wrap(Zstd, 1, zstded(appendRecord(nil, 0, 0, large, nil))), codeMessageTooLarge, codeMessageTooLarge, codeMessageTooLarge},
		"a block":       {wrap(Snappy, 1100, s2.EncodeSnappy(nil, many)), codeMessageTooLarge, codeMessageTooLarge, codeMessageTooLarge},
		"a wrong length": {
			wrap(Zstd, 1, zstded(appendRecord(nil, 0, 0, large, nil)[:1<<20])), codeInvalidRecord, codeInvalidRecord, codeInvalidRecord,
		},
	} {
		ignore := func(Record) error { return nil }
		o := CheckOptions{MaxRaw: l.MaxRaw, MaxHeld: l.MaxHeld, FromClient: true, ZstdAllowed: true}
		got := []int16{codeOf(t, c.b.Check(&o)), codeOf(t, c.b.Iterate(l, ignore)), codeOf(t, c.b.Skim(l, ignore))}
		if want := []int16{c.producer, c.iterate, c.stream}; !slices.Equal(got, want) {
			t.Errorf("%s: the codes are %v, not %v", name, got, want)
		}
	}
}

func TestMaxRatioStopsOnlyBatchesThatExpandFar(t *testing.T) {
	effort.Costly(t)
	for _, codec := range []Codec{Gzip, LZ4, Zstd} {
		if err := bomb(codec, 3<<20).Check(&CheckOptions{MaxRatio: 64}); err != ErrSlow {
			t.Errorf("%s: 3 MiB of zeros: %v", codec, err)
		}
		must(t, bomb(codec, 1_000_000).Check(&CheckOptions{MaxRatio: 64}))
		_, ordinary, err := builderOf(codec, noise(9<<20)).Build(nil)
		must(t, err)
		must(t, ordinary.Check(&CheckOptions{MaxRatio: 64}))
	}
	must(t, wrap(Snappy, 3, s2.EncodeSnappy(nil, similar(3, 1<<20))).Check(&CheckOptions{MaxRatio: 64}))
}

func builderOf(codec Codec, value []byte) *Builder {
	w := new(Builder)
	w.Reset(BuildOptions{Codec: codec})
	w.Add(now, nil, value)
	return w
}

func TestRetainStreamsAndKeepsTheRatio(t *testing.T) {
	effort.Costly(t)
	const count = 400
	plain := similar(count, 100<<10)
	for _, b := range []Batch{wrap(Zstd, count, zstded(plain)), wrap(LZ4, count, lz4Framed(similar(count, 50<<10), lz4.BlockSizeOption(lz4.Block4Mb)))} {
		var out Batch
		var err error
		used := allocated(func() {
			out, _, err = new(Retainer).Retain(nil, b, RetainOptions{}, func(offset int64, _ []byte, _ bool) bool { return offset != 7 })
		})
		must(t, err)
		must(t, out.Check(&CheckOptions{}))
		if out.Count() != count-1 || len(out) > 2*len(b) || used > 60<<20 {
			t.Errorf("%s: %d records in %d bytes, from %d bytes; %d bytes allocated", b.Codec(), out.Count(), len(out), len(b), used)
		}
	}
}

func TestABatchWithoutItsLargestTimestampIsCheckedInFull(t *testing.T) {
	for _, wrong := range []int64{NoTimestamp, 0} {
		b := edit(wrap(Gzip, 2000, gzipped(similar(2000, 100))), func(b Batch) { put64(b[atMaxTimestamp:], wrong) })
		o := limits()
		o.HeaderOnly, o.Quick = true, true
		if err := b.Check(&o); err != ErrSlow {
			t.Errorf("on an event loop: %v", err)
		}
		o.Quick = false
		must(t, b.Check(&o))
		if want := b.BaseTimestamp() + 1999; b.MaxTimestamp() != want {
			t.Errorf("the largest timestamp is %d, not %d", b.MaxTimestamp(), want)
		}
	}
}

func TestRetainMakesNoBatchBeyondTheLimit(t *testing.T) {
	plain := appendRecord(appendRecord(nil, 0, 0, []byte("a"), make([]byte, keptRecords)), 0, 1, []byte("b"), nil)
	o := RetainOptions{Horizon: now + 86_400_000, MaxRaw: int64(len(plain))}
	out, _, err := new(Retainer).Retain(nil, wrap(Zstd, 2, zstded(plain)), o, func(int64, []byte, bool) bool { return true })
	if !IsTooLarge(err) || len(out) != 0 {
		t.Errorf("a batch of %d bytes, %v", len(out), err)
	}
}

func TestARewrittenZstdFrameDeclaresItsSize(t *testing.T) {
	for _, size := range []int{300, 60_000, 70_000, 200_000, 1 << 20} {
		b := wrap(Zstd, 3, zstded(similar(3, size)))
		retained, _, err := new(Retainer).Retain([]byte("x"), b, RetainOptions{}, func(offset int64, _ []byte, _ bool) bool { return offset != 1 })
		must(t, err)
		recompressed, err := b.Recompress(RecompressOptions{Codec: Zstd})
		must(t, err)
		for _, out := range []Batch{retained[1:], recompressed} {
			must(t, out.Check(&CheckOptions{}))
			raw, err := out.RawSize(Limits{})
			must(t, err)
			var h zstd.Header
			must(t, h.Decode(out.Records()))
			if !h.HasFCS || h.FrameContentSize != uint64(raw) {
				t.Errorf("a frame of %d bytes declares %d", raw, h.FrameContentSize)
			}
		}
	}
}
