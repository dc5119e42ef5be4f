package engine

import "testing"

// The high watermark may be ahead of the log's own flush. After a power cut it must not cover the
// records that take the lost offsets.
func TestARecoveryLowersAHighWatermarkAboveTheEnd(t *testing.T) {
	w := memWorld(t).open()
	l := w.writeLetters(Config{Durable: true}, "aa")
	w.mustAppend(l, batch(3, 10, w.now), 0)
	l.NoteHighWatermark(5)
	w.succeed(l.note(noteForce))
	w.succeed(w.d.table.Sync())

	w = w.cut()
	l = w.mustBeReady(w.d.Log("t", testID, 0, Config{Durable: true}))
	if _, lost := l.LostEnd(); l.LogEnd() != 2 || l.LoweredFrom() != 5 || lost {
		t.Fatalf("the log ends at %d, its high watermark was %d, and it has a lost end: %t", l.LogEnd(), l.LoweredFrom(), lost)
	}
	w.mustAppend(l, batch(3, 10, w.now), 1)
	w.flush(l)
	if l.HighWatermark() != 2 {
		t.Errorf("the high watermark is %d", l.HighWatermark())
	}
	next := w.cut()
	if again := next.mustBeReady(next.d.Log("t", testID, 0, Config{Durable: true})); again.LogEnd() != 5 || again.HighWatermark() != 2 {
		t.Errorf("after another power cut the log ends at %d, and the high watermark is %d", again.LogEnd(), again.HighWatermark())
	}
	l.ClearLostEnd()
	if l.LoweredFrom() != 0 {
		t.Errorf("a replica in sync still reports the high watermark %d", l.LoweredFrom())
	}
}

func TestTheBrokerEpochSurvivesOnlyCleanStops(t *testing.T) {
	w := memWorld(t).open()
	expect := func(after string, want int64) {
		t.Helper()
		if got := w.open().d.BrokerEpoch(); got != want {
			t.Errorf("after %s the broker epoch is %d, want %d", after, got, want)
		}
	}
	w.d.SetBrokerEpoch(7)
	w.close()
	expect("a clean stop", 7)
	w.close()
	expect("a second one without a registration", 7)
	w.kill()
	expect("a crash", -1)
	w.close()
	expect("a crash and a clean stop", -1)
}
