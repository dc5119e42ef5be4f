package record

import (
	"slices"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"

	"github.com/millrace/millrace/internal/testing/effort"
)

func TestReadersThatHoldMuchTakeTurns(t *testing.T) {
	effort.Costly(t)
	value := slices.Concat(noise(100<<10), make([]byte, 9<<20))
	plain := appendRecord(appendRecord(nil, 0, 0, nil, value), 0, 1, nil, value[:100<<10])
	block := wrap(Snappy, 2, s2.EncodeSnappy(nil, plain))
	frame := wrap(Zstd, 2, zstded(plain, zstd.WithWindowSize(16<<20), zstd.WithEncoderLevel(zstd.SpeedBetterCompression)))
	key := wrap(Zstd, 2, zstded(appendRecord(appendRecord(nil, 0, 0, value, nil), 0, 1, nil, nil)))
	for name, b := range map[string]Batch{"block": block, "frame": frame, "key": key} {
		must(t, b.Skim(Limits{}, func(r Record) error {
			if r.Offset == 0 {
				return nil
			}
			for _, other := range []Batch{block, frame} {
				if err := other.Check(&CheckOptions{MaxRatio: 1 << 20}); err != ErrSlow {
					t.Errorf("a check of %s while a search holds a %s: %v", other.Codec(), name, err)
				}
			}
			must(t, bomb(Zstd, 9<<20).Check(&CheckOptions{}))
			return block.Iterate(Limits{}, func(Record) error { return nil })
		}))
		must(t, block.Check(&CheckOptions{MaxRatio: 1 << 20}))
	}
}
