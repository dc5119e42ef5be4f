package engine

import (
	"slices"
	"testing"
)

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

// lowered returns a log with two records whose stored high watermark was 5, after two power cuts.
func lowered(t *testing.T, c Config) (*world, *Log) {
	w := memWorld(t).open()
	l := w.writeLetters(c, "aa")
	w.mustAppend(l, batch(3, 10, w.now), 0)
	l.NoteHighWatermark(5)
	w.succeed(l.note(noteForce))
	w.succeed(w.d.table.Sync())
	for start := range 2 {
		w = w.cut()
		l = w.mustBeReady(w.d.Log("t", testID, 0, c))
		if l.LoweredFrom() != 5 {
			t.Fatalf("start %d reports the high watermark %d", start, l.LoweredFrom())
		}
		w.succeed(w.d.table.Sync())
	}
	return w, l
}

func TestAHighWatermarkOutlastsADirectoryThatWasNeverSynced(t *testing.T) {
	w := memWorld(t).open()
	l := w.d.Log("t", testID, 0, Config{Durable: true})
	w.mustAppend(l, batch(5, 10, w.now), 0)
	l.NoteHighWatermark(5)
	w.succeed(l.note(noteForce))
	w.succeed(w.d.table.Sync())
	for start := range 2 {
		w = w.cut()
		l = w.mustBeReady(w.d.Log("t", testID, 0, Config{Durable: true}))
		if l.LogEnd() != 0 || l.LoweredFrom() != 5 {
			t.Fatalf("at start %d the log ends at %d, and its high watermark was %d", start, l.LogEnd(), l.LoweredFrom())
		}
	}
}

func TestALoweredHighWatermarkIsComparedWithTheElectedLog(t *testing.T) {
	for name, test := range map[string]struct {
		isDurable bool
		epochs    []int32 // of the records that the replica fetches
		want      []Loss
	}{
		"the records return":      {true, []int32{0, 0, 1, 2}, nil},
		"some are missing":        {true, []int32{0}, []Loss{{From: 3, To: 5}}},
		"others have their place": {true, []int32{1, 2, 2, 3}, []Loss{{From: 3, To: 5}}},
		"outside fsync mode":      {false, []int32{2, 2, 2}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			c := Config{Durable: test.isDurable}
			w, l := lowered(t, c)
			for _, epoch := range test.epochs {
				w.mustAppend(l, batch(1, 10, w.now), epoch)
			}
			l.ClearLostEndAfter(1)
			w.pump()
			w.close()
			l = w.mustBeReady(w.open().d.Log("t", testID, 0, c))
			if got := Losses(l); !slices.Equal(got, test.want) || l.LoweredFrom() != 0 {
				t.Errorf("the losses are %v, and the high watermark was %d", got, l.LoweredFrom())
			}
		})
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
