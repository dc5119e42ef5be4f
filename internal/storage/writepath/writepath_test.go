package writepath

import "testing"

func TestWhenALogBypassesTheJournal(t *testing.T) {
	for logs, limit := range map[int]int64{1: 48 << 10, 2: 96 << 10, 3: 128 << 10, 2000: 128 << 10} {
		if Bypasses(limit, logs) || !Bypasses(limit+1, logs) {
			t.Errorf("the limit for %d logs is not %d", logs, limit)
		}
	}
	for latency, limit := range map[int64]int64{100e3: 32 << 10, 1e6: 64 << 10, 10e6: 256 << 10} {
		if KeepsBypassing(limit, 0, latency) || !KeepsBypassing(limit+1, 0, latency) || !KeepsBypassing(2, 2*limit, latency) {
			t.Errorf("the limit for a latency of %d ns is not %d", latency, limit)
		}
	}
}

func TestDirectWritesFollowTheCredit(t *testing.T) {
	limits := Limits{Batch: 100, Credit: 1600, First: 1600}
	var s Stream
	for _, step := range []struct {
		what                      string
		batches, bytes            int
		mayWait                   bool
		lagged                    int64
		starts, continues, spills bool
	}{
		{"almost a stream", 15, 100, true, 0, false, true, false},
		{"a stream", 2, 100, true, 0, true, true, false},
		{"some small batches", SmallBatches - 1, 99, true, 0, false, true, false},
		{"one more", 1, 99, true, 0, false, false, false},
		{"a stream again", 16, 100, true, 0, true, true, false},
		{"a batch that may not wait", 1, 100, false, 0, false, false, false},
		{"a lagging reader", 1, 100, true, 1 << 30, false, false, true},
		{"its debt has a limit", 16*(largestDebt+1) - 1, 100, true, 0, true, true, false},
	} {
		var spills bool
		for range step.batches {
			spills = s.Append(limits, step.bytes, step.mayWait, step.lagged)
		}
		if s.Starts(limits) != step.starts || s.Continues(false) != step.continues || spills != step.spills {
			t.Errorf("%s: starts %v, continues %v, spills %v", step.what, s.Starts(limits), s.Continues(false), spills)
		}
	}
}

func TestOnlyTheFirstStartIsEarly(t *testing.T) {
	limits := Limits{Batch: 100, Credit: 1600, First: 300}
	var s Stream
	for start, want := range []int{3, 16, 16} {
		batches := 0
		for ; !s.Starts(limits) && batches < 100; batches++ {
			s.Append(limits, 100, true, 0)
		}
		if batches != want {
			t.Errorf("start %d comes after %d batches, want %d", start, batches, want)
		}
		s.End()
	}
}

// A large credit carries many small batches, such as the markers between medium ones.
func TestASmallBatchCostsAtMostItsBlocks(t *testing.T) {
	limits := Limits{Batch: 100, Credit: 100 * smallBatchCost}
	var s Stream
	s.Append(limits, int(limits.Credit), true, 0)
	batches := 0
	for ; s.Continues(false) && batches < 1000; batches++ {
		s.Append(limits, 99, true, 0)
	}
	if batches != 100 {
		t.Errorf("%d small batches end the direct writes, want 100", batches)
	}
}

func TestManyLightStreamsWriteDirectlyOnlyWithSpareIOPS(t *testing.T) {
	s := Stream{credit: 1}
	if !s.Joins(15, 4096, 0, false) || !s.Continues(false) {
		t.Error("one of the first streams depends on spare IOPS")
	}
	if s.Joins(16, 4096, 0, false) {
		t.Error("a further stream joins without spare IOPS")
	}
	if !s.Joins(16, 4096, 0, true) || !s.Continues(true) || s.Continues(false) {
		t.Error("a further stream does not follow the spare IOPS")
	}
}
