package diskspace

import (
	"math"
	"testing"

	"golang.org/x/sys/unix"
)

func TestSizesAreThoseOfDf(t *testing.T) {
	for _, st := range []unix.Statfs_t{{Bsize: 1 << 20, Frsize: 4096}, {Bsize: 4096, Frsize: 4096}, {Bsize: 4096}} {
		st.Blocks, st.Bavail = 1000, 10
		if total, free := Total(&st), Free(&st); total != 4_096_000 || free != 40_960 {
			t.Errorf("%+v: %d of %d bytes are free", st, free, total)
		}
	}
	endless := &unix.Statfs_t{Frsize: 4096, Blocks: math.MaxUint64, Bavail: math.MaxUint64}
	if Free(endless) <= KeptFree(Total(endless)) {
		t.Error("a volume without a limit counts as full")
	}
}
