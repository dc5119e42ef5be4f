package engine

import (
	"slices"
	"testing"
)

func TestATickDeletesAShareOfTheTrash(t *testing.T) {
	const mib = 1 << 20
	for _, tc := range []struct {
		name  string
		files int
		bytes int64
		low   bool
		want  []int // files that the first ticks delete
	}{
		{"small files", 100, mib, false, []int{100, 0}},
		{"large files", 3, 1024 * mib, false, []int{1, 1, 1, 0}},
		{"many files", 600, 100 * mib, false, []int{10, 9, 9}},
		{"a full volume", 3, 1024 * mib, true, []int{3, 0}},
	} {
		w := memWorld(t).open()
		deleted := 0
		for range tc.files {
			w.d.deleteLater(trash{at: w.now, bytes: tc.bytes, unlink: func() error { deleted++; return nil }})
		}
		w.d.space.low.Store(tc.low)
		var got []int
		for range tc.want {
			before := deleted
			must(t, w.d.Tick(w.now))
			w.pump()
			got = append(got, deleted-before)
		}
		if !slices.Equal(got, tc.want) {
			t.Errorf("%s: the ticks delete %v, want %v", tc.name, got, tc.want)
		}
		w.close()
		w.pump()
		if deleted != tc.files {
			t.Errorf("%s: a clean stop leaves %d files", tc.name, tc.files-deleted)
		}
	}
}
