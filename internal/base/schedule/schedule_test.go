package schedule

import (
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
)

// Each timer fires once and exactly at its last planned time, and the heap stays consistent.
func TestTimersFireAtTheirTime(t *testing.T) {
	r := rand.New(rand.NewPCG(effort.Seed(t), 0))
	var q Queue[int]
	timers := make([]Timer[int], 20)
	due := map[*Timer[int]]int64{}
	for now := range int64(5000) {
		x := &timers[r.IntN(len(timers))]
		if r.IntN(5) == 0 {
			q.Cancel(x)
			delete(due, x)
		} else {
			due[x] = now + r.Int64N(40)
			q.Plan(x, due[x])
		}
		for x := q.Next(now); x != nil; x = q.Next(now) {
			if at, ok := due[x]; !ok || at != now || x.Planned() {
				t.Fatalf("a timer for %d (planned: %t) fires at %d", at, ok, now)
			}
			delete(due, x)
		}
		for x, at := range due {
			if at <= now || at < q.Deadline() || x.Due() != at {
				t.Fatalf("a timer for %d waits at %d, with the deadline %d", at, now, q.Deadline())
			}
		}
		for i, x := range q.heap {
			if x.index != i+1 || x.due < x.at {
				t.Fatalf("timer %d says it is %d, due %d at %d", i, x.index-1, x.due, x.at)
			}
		}
	}
}

func TestEqualTimesKeepTheirOrder(t *testing.T) {
	var q Queue[int]
	for i := range 10 {
		q.Plan(&Timer[int]{Owner: i}, 5)
	}
	for i := range 10 {
		if x := q.Next(5); x.Owner != i {
			t.Errorf("timer %d fires in place %d", x.Owner, i)
		}
	}
	if q.Deadline() != -1 {
		t.Errorf("an empty queue has the deadline %d", q.Deadline())
	}
}
