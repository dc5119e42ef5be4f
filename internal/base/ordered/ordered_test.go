package ordered

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
)

func TestAWalkInStepsVisitsEachKeyOnceWhileKeysAreDeleted(t *testing.T) {
	r := rand.New(rand.NewPCG(uint64(effort.Seed(t)), 0))
	var s Set
	model := map[string]bool{}
	for round := range 20 {
		for range r.IntN(2000) {
			key := strconv.Itoa(r.IntN(3000))[1:] // sometimes empty
			if r.IntN(4) > 0 {
				s.Add(key)
				model[key] = true
			} else {
				s.Delete(key)
				delete(model, key)
			}
		}
		want := slices.Sorted(maps.Keys(model))
		var got []string
		for from, more := "", true; more; more = from != "" {
			before := len(got)
			from = s.Walk(from, 10, func(key string) int {
				got = append(got, key)
				if r.IntN(4) <= round%4 {
					s.Delete(key)
					delete(model, key)
				}
				return 3
			})
			if n := len(got) - before; n > 4 {
				t.Fatalf("a step has visited %d keys", n)
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("round %d: visited %q, want %q", round, got, want)
		}
	}
}

func TestAWalkVisitsOnlyTheAddedKeysThatAreAhead(t *testing.T) {
	var s Set
	var got, want []string
	for i := 1000; i < 2000; i++ {
		key := strconv.Itoa(i)
		s.Add(key)
		want = append(want, key, key+"+")
	}
	s.Walk("", len(want)+1, func(key string) int {
		got = append(got, key)
		s.Add(key[:4] + "+")
		if len(got)%3 == 0 {
			s.Add("0" + key)
		}
		return 1
	})
	if !slices.Equal(got, want) {
		t.Errorf("visited %q", got)
	}
}
