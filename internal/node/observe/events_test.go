package observe

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/events"
)

func TestEventsOfAllNodes(t *testing.T) {
	at := time.Unix(1000, 0)
	c := &Cluster{Serving: []int32{1, 2, 3}, Down: []int32{4}, Controllers: []int32{8, 9}, Go: func(f func()) { go f() }}
	c.Ask = func(_ context.Context, node int32, q *Query) (*Report, error) {
		switch {
		case node == 2:
			return &Report{}, nil // an earlier release ignores the field
		case node == 9:
			return nil, errors.New("down")
		case node == 8 && q.Nodes:
			t.Error("a controller is asked for more than events")
		}
		last := at.Add(-time.Duration(node) * time.Second)
		return &Report{Events: &Events{CompleteSince: last, List: []events.Event{{Kind: events.Joined, Node: node, Last: last}}}}, nil
	}
	r := c.Gather(t.Context(), &Query{Nodes: true, Events: &events.Filter{}}, AllRights())
	var order []int32
	for _, e := range r.Events.List {
		order = append(order, e.Node)
	}
	if e := r.Events; !slices.Equal(order, []int32{8, 3, 1}) || !slices.Equal(e.Silent, []int32{4, 9}) || !slices.Equal(e.Unable, []int32{2}) ||
		!slices.Equal(r.Silent, []int32{4}) || !e.CompleteSince.Equal(at.Add(-time.Second)) || e.Denied {
		t.Errorf("got %+v, and the silent brokers %v", e, r.Silent)
	}
	if r = c.Gather(t.Context(), &Query{Events: &events.Filter{Kinds: []string{events.OfGroups}}}, AllRights()); len(r.Events.Silent) != 1 {
		t.Errorf("the events of groups lack the nodes %v", r.Events.Silent)
	}
}

func TestRightsForEvents(t *testing.T) {
	bob := events.Client{ClientID: "@bob", Principal: "User:bob"}
	all := []events.Event{
		{Kind: events.Left, Object: events.Object{Group: "mine"}, Client: bob, Cause: "a", Reason: "r", Mentions: []string{"mine"}},
		{Kind: events.Left, Object: events.Object{Group: "mine"}, Cause: "b", Reason: "secret", Mentions: []string{"mine", "secret"}},
		{Kind: events.SettingChanged, Object: events.Object{Topic: "mine"}, Client: events.Client{Principal: "User:alice"}, Cause: "c", Detail: "secret"},
		{Kind: events.ProducerFenced, Object: events.Object{Transaction: "mine"}, Cause: "d"},
		{Kind: events.TopicDeleted, Object: events.Object{Topic: "old"}, Client: bob, Cause: "e"},
		{Kind: events.Left, Object: events.Object{Group: "secret"}},
		{Kind: events.OffsetsMoved, Object: events.Object{Group: "shared", Topic: "secret"}},
		{Kind: events.TopicDeleted, Object: events.Object{Topic: "secret"}},
		{Kind: events.ProducerFenced, Object: events.Object{Transaction: "secret"}},
		{Kind: events.ACLChanged, Object: events.Object{Topic: "mine"}, Cause: "secret"},
		{Kind: events.UserChanged, Object: events.Object{Resource: "user secret"}},
	}
	for i := range all {
		all[i].Sequence = int64(i)
	}
	may := func(name string) bool { return name != "secret" }
	alice := Rights{Principal: "User:alice", Topic: may, Group: may, Transaction: may, Settings: func(events.Object) bool { return false }}
	for _, test := range []struct {
		filter events.Filter
		want   string
		denied bool
	}{
		{events.Filter{}, `a: "r"@bob; b; cUser:alice; d; e`, true},
		{events.Filter{Group: "mine"}, `a: "r"@bob; b`, false},
		{events.Filter{Topic: "mine"}, "cUser:alice", false},
		{events.Filter{Topic: "old", Client: "@bob"}, "", true},
		{events.Filter{Group: "shared"}, "", true},
		{events.Filter{Group: "secret"}, "", true},
		{events.Filter{Group: "mine", User: "bob"}, "", true},
		{events.Filter{Topic: "mine", User: "alice"}, "cUser:alice", false},
	} {
		got := Events{List: slices.Clone(all)}
		got.finish(&test.filter, &alice)
		var shown []string
		for _, e := range got.List {
			shown = append(shown, e.Text()+e.ClientID+e.Principal+strings.Join(e.Mentions, ","))
		}
		if text := strings.Join(shown, "; "); text != test.want || got.Denied != test.denied {
			t.Errorf("%+v: got %s and %t, want %s and %t", test.filter, text, got.Denied, test.want, test.denied)
		}
	}
}
