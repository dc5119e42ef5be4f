package list

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
)

type item struct{ link Link[item] }

func TestListsEqualSlices(t *testing.T) {
	r := rand.New(rand.NewPCG(effort.Seed(t), 0))
	var lists [2]List[item]
	var models [2][]*item
	for step := range 2000 {
		i, x := r.IntN(2), new(item)
		l, model := &lists[i], models[i]
		switch r.IntN(6) {
		case 0:
			l.PushFront(x, &x.link)
			model = slices.Insert(model, 0, x)
		case 1:
			l.PushBack(x, &x.link)
			model = append(model, x)
		case 2:
			l.Join(&lists[1-i])
			model, models[1-i] = append(model, models[1-i]...), nil
		case 3:
			if got := l.Pop(); len(model) > 0 && got == model[0] {
				model = model[1:]
			}
		default:
			if at := r.IntN(len(model) + 1); at < len(model) { // otherwise x is on no list
				x = model[at]
				model = slices.Delete(model, at, at+1)
			}
			l.Remove(&x.link)
			if x.link.Linked() {
				t.Fatalf("step %d: a removed element is linked", step)
			}
		}
		models[i] = model
		var got []*item
		var last *item
		for x := l.First(); x != nil; x = x.link.Next() {
			got, last = append(got, x), x
		}
		if !slices.Equal(got, model) || l.Last() != last || l.Empty() != (last == nil) {
			t.Fatalf("step %d: the list is %v and ends with %p, want %v", step, got, l.Last(), model)
		}
	}
}
