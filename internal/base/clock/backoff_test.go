package clock

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestPausesDoubleUpToTheirLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pause := Backoff{First: time.Second, Longest: 5 * time.Second}
		var took []time.Duration
		for i := range 6 {
			if i == 5 {
				pause.Reset()
			}
			begin := time.Now()
			if err := pause.Sleep(t.Context()); err != nil {
				t.Fatal(err)
			}
			took = append(took, time.Since(begin))
		}
		if got := fmt.Sprint(took); got != "[1s 2s 4s 5s 5s 1s]" {
			t.Error(got)
		}
	})
}
