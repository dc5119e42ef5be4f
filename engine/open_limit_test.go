package engine

import (
	"errors"
	"testing"
)

func TestAnIdleLogMakesRoomBelowTheOpenLimit(t *testing.T) {
	w := memWorld(t).open()
	w.d.o.OpenLimit.Most = 1
	first, second := w.d.Log("t", testID, 0, Config{}), w.d.Log("t", testID, 1, Config{})
	w.mustAppend(first, batch(1, 10, w.now), 1)
	if _, err := w.append(second, batch(1, 10, w.now), 1); !errors.Is(err, ErrTooManyOpen) {
		t.Fatalf("append above the limit: %v", err)
	}
	first.Idle(w.now, 0)
	w.mustAppend(second, batch(1, 10, w.now), 1)
	if _, err := w.read(first, 0, 1); !errors.Is(err, ErrTooManyOpen) {
		t.Fatalf("read above the limit: %v", err)
	}
	w.mustAppend(w.d.Log("__consumer_offsets", testID, 0, Config{}), batch(1, 10, w.now), 1)
	w.close()
}
