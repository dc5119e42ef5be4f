package threshold

import "testing"

func TestOnlyShrinkChangesAThreshold(t *testing.T) {
	defer Shrink(0)
	for _, c := range []struct{ by, usual, want int }{{1, 1 << 20, 1024}, {4, 1 << 20, 256}, {16, 32, 1}, {0, 1 << 20, 1 << 20}} {
		Shrink(c.by)
		if got := Count(c.usual); got != c.want {
			t.Errorf("after Shrink(%d), %d is %d, want %d", c.by, c.usual, got, c.want)
		}
	}
}
