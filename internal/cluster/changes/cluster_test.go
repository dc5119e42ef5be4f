package changes

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

func TestFirstRegistrationIsNoReturn(t *testing.T) {
	w, im := NewWatcher(nil, nil), meta.Empty()
	for i, step := range []struct {
		start  byte
		fenced bool
		want   []events.Kind
	}{
		{1, true, nil},
		{1, false, nil},
		{1, true, []events.Kind{events.NodeFenced}},
		{1, false, []events.Kind{events.NodeBack}},
		{2, true, []events.Kind{events.NodeFenced}},
		{2, false, []events.Kind{events.NodeBack}},
	} {
		b := meta.Broker{ID: 1, Incarnation: wire.UUID{step.start}, Fenced: step.fenced}
		next, err := im.Apply([]meta.Record{meta.BrokerRegistrationRecord{Broker: b}}, int64(i))
		if err != nil {
			t.Fatal(err)
		}
		var got []events.Kind
		w.describeBrokers(im, next, func(e events.Event) { got = append(got, e.Kind) })
		if !slices.Equal(got, step.want) {
			t.Errorf("step %d has the events %v, want %v", i, got, step.want)
		}
		im = next
	}
}
