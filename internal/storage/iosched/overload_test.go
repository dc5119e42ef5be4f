package iosched

import (
	"testing"
	"time"
)

func TestOverloadCountsEachSecondOnceAndForgets(t *testing.T) {
	var now time.Duration
	d := New(func() int64 { return int64(now) })
	pass := func(length time.Duration, each func()) {
		for end := now + length; now < end; now += 100 * time.Millisecond {
			d.Committed(4096, 1e6, true)
			each()
		}
	}
	check := func(when string, total, lately time.Duration) {
		if got := OverloadOf(d); got != (Overload{total, lately}) {
			t.Errorf("%s: %+v", when, got)
		}
	}
	pass(time.Minute, func() { NoteBackpressure(d) })
	check("with backpressure", time.Minute, time.Minute)
	pass(time.Minute, func() {})
	check("without it", time.Minute, time.Minute)
	ForceBypass(d, true)
	pass(time.Minute, func() {})
	pass(time.Minute, func() { NoteBackpressure(d) })
	check("in the bypass mode", 3*time.Minute, 3*time.Minute)
	now += OverloadMemory - 2*time.Minute - time.Second
	check("later", 3*time.Minute, 2*time.Minute)
	now += time.Hour
	check("much later", 3*time.Minute, 0)
}
