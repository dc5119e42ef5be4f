package iosched

import (
	"testing"
	"time"
)

func TestOverloadCountsEachMomentOnceAndForgets(t *testing.T) {
	var now time.Duration
	d := New(func() int64 { return int64(now) })
	commit := func(length, every, took time.Duration) {
		for end := now + length; now < end; {
			now += every
			d.Committed(2*Request, int64(took), true)
		}
	}
	check := func(when string, total, lately time.Duration) {
		if got := OverloadOf(d); (got.Total-total).Abs() > 2*time.Second || (got.Lately-lately).Abs() > 2*time.Second {
			t.Errorf("%s: %+v", when, got)
		}
	}
	commit(time.Minute, time.Second, time.Millisecond)
	NoteBackpressure(d, true)
	now += 30 * time.Second
	check("during one long wait", 30*time.Second, 30*time.Second)
	now += 30 * time.Second
	NoteBackpressure(d, false)
	commit(time.Minute, time.Second, time.Millisecond)
	check("after it", time.Minute, time.Minute)

	for range 100 {
		ForceBypass(d, true)
		NoteBackpressure(d, true)
		commit(600*time.Millisecond, 20*time.Millisecond, time.Millisecond)
		NoteBackpressure(d, false)
		ForceBypass(d, false)
		commit(400*time.Millisecond, 20*time.Millisecond, time.Millisecond)
	}
	check("with both causes at once", 2*time.Minute, 2*time.Minute)
	ForceBypass(d, true)
	commit(time.Minute, 20*time.Millisecond, time.Millisecond)
	check("in the bypass mode", 3*time.Minute, 3*time.Minute)

	ForceBypass(d, false)
	now += time.Hour
	check("much later", 3*time.Minute, 0)
	commit(time.Minute, 200*time.Millisecond, 200*time.Millisecond)
	check("on a throttled disk", 4*time.Minute-time.Second, time.Minute-time.Second)
}

func TestTheFastestWriteIsNotShownAsTypical(t *testing.T) {
	var now int64
	d := New(func() int64 { now += 2e6; return now })
	d.Committed(2*Request, 300e3, true)
	before := TypicalLatencyOf(d)
	for range 5 {
		d.Committed(0, 1e6, true)
	}
	if after := TypicalLatencyOf(d); before != 0 || after != time.Millisecond {
		t.Errorf("the latency is %v, and then %v", before, after)
	}
}
