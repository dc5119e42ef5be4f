package observe

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/recorder"
)

// play samples a group for a time. Its consumer commits every five seconds, at another moment than
// the samples. in and out are records a second, and backlog is the lag at the start.
func play(length time.Duration, in, out, backlog int64) (*Lags, GroupTopic) {
	l, start := new(Lags), time.Now()
	var t GroupTopic
	for at := time.Duration(0); at <= length; at += 4700 * time.Millisecond {
		seconds, committedAt := int64(at/time.Second), int64(at/commitInterval)*5
		end, committed := backlog+in*seconds, min(out*committedAt, backlog+in*committedAt)
		age := time.Hour
		if in > 0 {
			age = time.Duration((end - committed) * int64(time.Second) / in)
		}
		g := []Group{{Name: "g", Topics: []GroupTopic{{Topic: "t", Partitions: []Committed{{Offset: committed, Lag: end - committed, Age: age}}}}}}
		l.Update(g, start.Add(at), start.Add(at), time.Hour)
		t = g[0].Topics[0]
	}
	return l, t
}

func TestTrends(t *testing.T) {
	for _, c := range []struct {
		length           time.Duration
		in, out, backlog int64
		want             string
	}{
		{0, 100, 100, 500, ""},
		{time.Minute, 0, 100, 0, "caught up"},
		{40 * time.Second, 4000, 20, 0, "falling behind"},
		{time.Minute, 1000, 0, 0, "falling behind"},
		{time.Minute, 0, 0, 500, "not reading"},
		{time.Minute, 0, 1000, 300_000, "caught up in 4 min"},
		{10 * time.Minute, 1000, 950, 0, "falling behind"}, // only the longer window shows it
		{10 * time.Minute, 1000, 1000, 100_000, "not catching up"},
	} {
		if _, topic := play(c.length, c.in, c.out, c.backlog); topic.Progress().Verdict() != c.want {
			t.Errorf("%+v: %s", c, topic.Progress().Sentence())
		}
	}
	// The commits of a healthy consumer come in steps, which must raise no alarm at any moment.
	for length := time.Duration(0); length < 6*time.Minute; length += 4700 * time.Millisecond {
		if _, topic := play(length, 1000, 5000, 0); Worse(topic.Progress().Trend, "") > 0 {
			t.Errorf("after %v: %s", length, topic.Progress().Sentence())
		}
	}
	behind := GroupTopic{Partitions: []Committed{{Lag: 160_000, Age: 40 * time.Second}}, Recent: Flow{3000, 20, recentWindow}}
	well := GroupTopic{Partitions: []Committed{{}}, Recent: Flow{1000, 0, recentWindow}}
	if got := (&Group{Topics: []GroupTopic{well, behind}}).Progress().Sentence(); got != "40 s behind; 4,000/s in, 20/s out; falling behind" {
		t.Error(got)
	}
}

// One partition gets only aborted records, while the group reads the other one in time.
func TestAbortedRecordsOfOnePartitionDoNotChangeTheTrend(t *testing.T) {
	for _, aborted := range []Flow{{In: 0}, {In: 1000}} {
		topic := GroupTopic{
			Partitions: []Committed{{Lag: 1_000_000}, {Partition: 1, Lag: 20, Age: 2 * time.Second}},
			Recent:     Flow{10 + aborted.In, 10, recentWindow},
		}
		if p := topic.Progress(); p.Trend != KeepingUp || p.Lag != 1_000_020 {
			t.Errorf("%v aborted records a second: lag %d, %s", aborted.In, p.Lag, p.Sentence())
		}
	}
}

func TestHistoryOfALagIsBounded(t *testing.T) {
	l, busy := play(3*time.Hour, 1000, 900, 0)
	if n := len(l.series[[2]string{"g", "t"}].samples); n > 160 || len(busy.History) < 110 || busy.History[len(busy.History)-1].At-busy.History[0].At != time.Hour.Milliseconds() {
		t.Errorf("%d samples, %d points", n, len(busy.History))
	}
	if l, _ = play(3*time.Hour, 0, 0, 5); len(l.series[[2]string{"g", "t"}].samples) != 2 {
		t.Errorf("an idle group has %d samples", len(l.series[[2]string{"g", "t"}].samples))
	}
	later := time.Now().Add(4 * time.Hour)
	l.Update(nil, later, later, 0)
	if len(l.series) != 0 {
		t.Error("a deleted group is remembered")
	}
}

func TestResetsAndNewPartitionsAreNoTraffic(t *testing.T) {
	var l Lags
	start := time.Now()
	for i, partitions := range [][]Committed{{{Offset: 1000}}, {{Lag: 1000}}, {{Partition: 1, Offset: 1e6, Lag: 5}, {Lag: 1000}}, {{Lag: -1}}} {
		g, at := []Group{{Topics: []GroupTopic{{Partitions: partitions}}}}, start.Add(time.Duration(i)*SampleEvery)
		l.Update(g, at, at, 0)
		if g[0].Topics[0].Recent.In != 0 || g[0].Topics[0].Recent.Out != 0 {
			t.Errorf("step %d: %+v", i, g[0].Topics[0].Recent)
		}
	}
}

// threeNodes has a node that answers, one that is paused and one that is down.
func threeNodes() *Cluster {
	return &Cluster{
		Serving: []int32{1, 2}, Down: []int32{3}, Go: func(f func()) { go f() },
		Leader: func(string, int32) int32 { return 1 },
		Ask: func(ctx context.Context, node int32, q *Query) (*Report, error) {
			if node == 2 {
				<-ctx.Done()
				return nil, errors.New("paused")
			}
			if len(q.Records) > 0 {
				r := q.Records[0]
				r.Timestamp = time.Now().Add(-time.Minute).UnixMilli()
				return &Report{Records: []Record{r}}, nil
			}
			lagging := []GroupTopic{{Topic: "open", Partitions: []Committed{{Offset: 7, Lag: 3, Age: -1}}}, {Topic: "secret"}}
			return &Report{
				Nodes: []Node{{ID: 1}}, Pauses: []recorder.Pause{{}}, Latency: []recorder.Step{{}}, Topics: []Topic{{Name: "open"}, {Name: "secret"}},
				Slow:    []recorder.Slow{{Principal: "alice", Topic: "open", Directory: "/d", Lost: 3}, {Principal: "bob", Topic: "open", Lost: 2}, {Principal: "bob", Topic: "secret", Lost: 1}},
				Clients: []Client{{Principal: "alice", Writes: []string{"open", "secret"}}, {Principal: "bob"}},
				Groups:  []Group{{Name: "open", Topics: lagging}, {Name: "secret"}},
			}, nil
		},
	}
}

func TestAUserSeesOnlyWhatItMayDescribe(t *testing.T) {
	open := func(name string) bool { return name == "open" }
	for _, c := range []struct {
		user Rights
		want string
	}{
		{AllRights(), "3 of the cluster; topics 2; slow alice/open/d bob/open bob/secret; clients alice[open secret] bob[]; groups open/2 secret/0"},
		{Rights{Principal: "alice", Cluster: true, Alter: false, Topic: open, Group: open}, "3 of the cluster; topics 1; slow alice/open/d bob/open; clients alice[open] bob[]; groups open/1"},
		{Rights{Principal: "alice", Cluster: false, Alter: false, Topic: open, Group: open}, "0 of the cluster; topics 1; slow alice/open; clients alice[open]; groups open/1"},
		{Rights{Principal: "carol", Cluster: false, Alter: false, Topic: open, Group: open}, "0 of the cluster; topics 1; slow; clients; groups open/1"},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := threeNodes().Gather(t.Context(), &Query{Ages: true}, c.user)
			got := fmt.Sprintf("%d of the cluster; topics %d; slow", len(r.Nodes)+len(r.Pauses)+len(r.Latency), len(r.Topics))
			for _, s := range r.Slow {
				got += " " + s.Principal + "/" + s.Topic + s.Directory
			}
			got += "; clients"
			for _, client := range r.Clients {
				got += fmt.Sprint(" ", client.Principal, client.Writes)
			}
			got += "; groups"
			for _, g := range r.Groups {
				got += fmt.Sprint(" ", g.Name, "/", len(g.Topics))
			}
			if got != c.want || r.Restricted == c.user.Cluster {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
			if age := r.Groups[0].Topics[0].Partitions[0].Age; !slices.Equal(r.Silent, []int32{2, 3}) || age != time.Minute {
				t.Errorf("silent %v, age %v", r.Silent, age)
			}
		})
	}
}

func TestTheClientOfAnOccupantNeedsTheRightToDescribeTheCluster(t *testing.T) {
	of := func(principal string) recorder.Occupant {
		return recorder.Occupant{API: "Metadata", Took: time.Second, Connections: 1, ClientID: "tool", Principal: principal,
			Address: netip.MustParseAddrPort("192.0.2.1:7")}
	}
	for _, c := range []struct {
		cluster        bool
		occupant, want recorder.Occupant
	}{
		{true, of("bob"), of("bob")},
		{false, of("alice"), of("alice")},
		{false, of("bob"), recorder.Occupant{API: "Metadata", Took: time.Second, Connections: 1}},
	} {
		r := &Report{Slow: []recorder.Slow{{Principal: "alice", Occupant: c.occupant}}}
		r.restrict(Rights{Principal: "alice", Cluster: c.cluster})
		if got := r.Slow[0].Occupant; got != c.want {
			t.Errorf("got %+v, want %+v", got, c.want)
		}
	}
}

func TestRatesIgnoreRestartsAndSilence(t *testing.T) {
	at := time.Now()
	node := func(id int32, uptime time.Duration, in int64) Node {
		return Node{ID: id, Uptime: uptime, Busy: uptime / 4, Traffic: Traffic{BytesIn: in}}
	}
	before := &Report{At: at, Silent: []int32{3}, Nodes: []Node{node(1, time.Second, 100), node(2, time.Hour, 1e9)},
		Topics: []Topic{{"t", 1, Traffic{BytesIn: 100}, 1, 0}}, Clients: []Client{{Node: 1, Connection: 1, BytesIn: 100}}}
	now := &Report{At: at.Add(2 * time.Second), Nodes: []Node{node(1, 3*time.Second, 300), node(2, time.Second, 5), node(3, time.Hour, 1e9)},
		Topics:  []Topic{{"t", 1, Traffic{BytesIn: 300}, 1, 0}, {"t", 3, Traffic{BytesIn: 1e9}, 1, 0}},
		Clients: []Client{{Node: 1, Connection: 1, Address: "10.0.0.1:1", BytesIn: 200}, {Node: 1, Connection: 2, Address: "10.0.0.1:2", BytesIn: 100}}}
	r := Between(before, now)
	if r.Total.BytesIn != 100 || len(r.Nodes) != 1 || r.Nodes[1].Busy != 0.25 || r.Topics["t"].BytesIn != 100 || len(r.Clients) != 1 || r.Clients[0].BytesIn != 100 {
		t.Errorf("%+v", r)
	}
}

func TestBadQueriesAreRefused(t *testing.T) {
	for body, want := range map[string]string{
		"": "not valid", `{"since_ns":"x"}`: "not valid", strings.Repeat(" ", MaxQuery+1): "the limit is",
		`{"records":[{}` + strings.Repeat(",{}", MostRecords) + "]}":      "the limit is",
		`{"group_names":[""` + strings.Repeat(`,""`, mostValues+1) + "]}": "the limit is",
	} {
		if _, err := DecodeQuery([]byte(body)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.20q: %v", body, err)
		}
	}
}

func TestTimestampsInTheFutureHideNoLag(t *testing.T) {
	for want, c := range map[Trend]struct {
		lag     int64
		in, out float64
	}{Stalled: {5, 0, 0}, FallingBehind: {100_000, 1000, 600}, "": {1, 1.0 / 30, 0}} {
		topic := GroupTopic{Partitions: []Committed{{Lag: c.lag, Age: time.Millisecond}}, Recent: Flow{c.in, c.out, recentWindow}}
		if got := topic.Progress().Trend; got != want {
			t.Errorf("%+v: trend %q, want %q", c, got, want)
		}
	}
}

func TestNodesAcceptEveryQueryThatIsPassedOn(t *testing.T) {
	c := Cluster{Serving: []int32{1}, Go: func(f func()) { f() }, Ask: func(_ context.Context, _ int32, q *Query) (*Report, error) {
		request := Request(q)
		if _, err := DecodeQuery(request[slices.Index(request, '{'):]); err != nil {
			return nil, err
		}
		return &Report{Groups: q.Select([]Group{{Name: "a"}, {Name: "b"}})}, nil
	}}
	synctest.Test(t, func(t *testing.T) {
		r := c.Gather(t.Context(), &Query{GroupNames: []string{"b", strings.Repeat("<", MaxQuery/4)}}, AllRights())
		if len(r.Silent) > 0 || len(r.Groups) != 1 || r.Groups[0].Name != "b" {
			t.Errorf("silent %v, groups %v", r.Silent, r.Groups)
		}
	})
}

func TestOnlyAUserWhoMayAlterTheClusterBeginsACheck(t *testing.T) {
	for _, alter := range []bool{false, true} {
		user, ordered := AllRights(), false
		user.Alter, user.Topic = alter, func(string) bool { return false }
		c := &Cluster{Serving: []int32{1}, Go: func(f func()) { f() }, Ask: func(_ context.Context, _ int32, q *Query) (*Report, error) {
			ordered = q.Scrub != nil
			return &Report{Nodes: []Node{{Scrub: &Scrub{Findings: []ScrubFinding{{Topic: "secret", Unread: "open secret-0"}}}}}}, nil
		}}
		r := c.Gather(t.Context(), &Query{Nodes: true, Scrub: &ScrubOrder{}}, user)
		if found := fmt.Sprint(r.Nodes[0].Scrub.Findings); ordered != alter || r.ScrubDenied == alter || strings.Contains(found, "secret") {
			t.Errorf("alter=%v: ordered=%v, denied=%v, findings %s", alter, ordered, r.ScrubDenied, found)
		}
	}
}

func TestAStuckCompactionNamesNoHiddenTopic(t *testing.T) {
	user := AllRights()
	user.Topic = func(name string) bool { return name != "secret" }
	r := &Report{Nodes: []Node{{Compaction: &Compaction{Stuck: []StuckLog{{Topic: "secret", Error: "open secret-0"}, {Topic: "public"}}}}}}
	r.restrict(user)
	if stuck := r.Nodes[0].Compaction.Stuck; len(stuck) != 1 || stuck[0].Topic != "public" {
		t.Errorf("%+v", stuck)
	}
}

func TestARebalancingGroupShowsOnlyWhatTheUserMayDescribe(t *testing.T) {
	user := AllRights()
	user.Topic = func(name string) bool { return name != "secret" }
	user.Group = user.Topic
	shared := &events.Event{Kind: events.Rejoined, Object: events.Object{Group: "public"}, Reason: "secret has changed", Mentions: []string{"secret"}}
	r := &Report{Nodes: []Node{{Rebalancing: []RebalancingGroup{{Last: shared}, {Last: &events.Event{Object: events.Object{Group: "secret"}}}}}}}
	r.restrict(user)
	if g := r.Nodes[0].Rebalancing; g[0].Last.Group != "public" || strings.Contains(fmt.Sprint(*g[0].Last), "secret") || g[1].Last != nil {
		t.Errorf("%+v and %+v", g[0].Last, g[1].Last)
	}
	if shared.Reason == "" {
		t.Error("the event of the node was changed")
	}
}
