package diagnosis

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

const (
	ms    = time.Millisecond
	java  = "apache-kafka-java 4.4.0"
	franz = "kgo 1.22.2"
)

var app = Client{ID: "app", Principal: "User:a", Host: "10.0.0.1"}

// each returns steps in which each request takes the same time.
func each(steps, count int, own, wait time.Duration) []Step {
	n := time.Duration(count)
	return slices.Repeat([]Step{{Count: int64(count), Total: n * (own + wait), Wait: n * wait}}, steps)
}

// throttled returns steps in which each request takes 1 ms, and is followed by a delay.
func throttled(count int, delay time.Duration) []Step {
	n := time.Duration(count)
	return slices.Repeat([]Step{{Count: int64(count), Total: n * ms, Throttle: n * delay}}, 30)
}

// node returns a part whose newest step is almost complete.
func node(id int32, role Role, steps []Step, pushes ...Push) Part {
	p := Part{Node: id, StepLength: 5 * time.Second, StepAge: 4900 * ms, Pushes: pushes}
	r := Requests{Client: app, Role: role}
	for _, s := range steps {
		r.Steps = s.Append(r.Steps)
	}
	p.Requests = []Requests{r}
	return p
}

func push(software string, role Role, v Values, latencies ...Latency) Push {
	v.Latencies[role] = latencies
	return Push{Client: app, Instance: "i", Software: software, Interval: 10 * time.Second, Values: v}
}

func queue(d time.Duration) Values { return Values{Queue: &d} }

func polls(between time.Duration, idle float64) Values {
	return Values{BetweenPolls: &between, PollIdle: &idle}
}

// summary returns the verdict, the broker, and the times in the client, the network and the broker.
func summary(r Row) string {
	s := string(r.Cause)
	if r.Node != nil {
		s += fmt.Sprint(" at ", *r.Node)
	}
	for _, d := range []*time.Duration{r.InClient, r.Network, r.InBroker} {
		if d == nil {
			s += " -"
		} else {
			s += fmt.Sprint(" ", d.Milliseconds())
		}
	}
	return s
}

func TestVerdicts(t *testing.T) {
	fast := each(30, 20, ms, 0)
	with := func(p Part, change func(*Part)) Part {
		change(&p)
		return p
	}
	for _, c := range []struct {
		name     string
		parts    []Part
		want     string
		sentence string
	}{
		{"all is fast", []Part{node(1, Producer, fast, push(java, Producer, queue(5*ms), Latency{1, 2 * ms}))}, "none at 1 5 1 1", "No part takes 10 ms"},
		{"linger", []Part{node(1, Producer, fast, push(java, Producer, queue(200*ms), Latency{1, 2 * ms}))}, "client at 1 200 1 1", "linger.ms"},
		{"a slow link", []Part{node(1, Producer, fast, push(java, Producer, queue(5*ms), Latency{1, 81 * ms}))}, "network at 1 5 80 1", "80 ms between"},
		{"a slow broker that gets no push", []Part{
			node(1, Producer, fast, push(java, Producer, queue(5*ms), Latency{1, 2 * ms}, Latency{2, 61 * ms})), node(2, Producer, each(30, 20, 60*ms, 0)),
		}, "broker at 2 5 1 60", "Broker 2 takes 60 ms"},
		{"a queue behind a slow link", []Part{node(1, Producer, each(30, 300, ms, 0), push(java, Producer, queue(3000*ms), Latency{1, 81 * ms}))},
			"network at 1 3000 80 1", "behind the requests in flight"},
		{"a queue behind many fast requests", []Part{node(1, Producer, each(30, 8000, 2*ms, 0), push(java, Producer, queue(900*ms), Latency{1, 3 * ms}))},
			"broker at 1 900 1 2", "behind the requests in flight"},
		{"linger of a busy producer", []Part{node(1, Producer, each(30, 2500, ms, 0), push(java, Producer, queue(100*ms), Latency{1, 2 * ms}))},
			"client at 1 100 1 1", "linger.ms"},
		{"a quota", []Part{node(1, Producer, slices.Repeat([]Step{{Count: 10, Total: 10 * ms, Throttle: 4000 * ms}}, 30),
			push(java, Producer, queue(700*ms), Latency{1, 2 * ms}))}, "broker at 1 700 0 2", "A quota"},
		{"requests in flight behind a quota", []Part{node(1, Producer, throttled(1, 1000*ms), push(franz, Producer, Values{}, Latency{1, 4001 * ms}))},
			"broker at 1 - 0 4001", "A quota on broker 1 delays the client by 4 s"},
		{"more than five requests behind a quota", []Part{node(1, Producer, throttled(50, 100*ms), push(franz, Producer, Values{}, Latency{1, 9001 * ms}))},
			"broker at 1 - 0 9001", "A quota"},
		{"a full buffer behind a quota", []Part{node(1, Producer, throttled(800, 5*ms), push(java, Producer, queue(30000*ms), Latency{1, 2 * ms}))},
			"broker at 1 30000 0 2", "A quota"},
		{"a slow link and a quota that hardly acts", []Part{node(1, Producer, throttled(10, 2*ms), push(java, Producer, queue(ms), Latency{1, 201 * ms}))},
			"network at 1 1 190 11", ""},
		{"a consumer behind a quota", []Part{node(1, Consumer, throttled(1, 4000*ms), push(franz, Consumer, Values{}, Latency{1, 4001 * ms}))},
			"broker at 1 - 0 4001", "A quota"},
		{"a fast broker and a slow one that is silent", []Part{node(1, Producer, fast,
			push(java, Producer, queue(ms), Latency{1, 2 * ms}, Latency{2, 900 * ms}))},
			"unknown at 2 1 - -", "the time in broker 2 is not known"},
		{"the same for a consumer", []Part{node(1, Consumer, fast, push(franz, Consumer, Values{}, Latency{1, 2 * ms}, Latency{2, 900 * ms}))},
			"unknown at 2 - - -", "the time in broker 2 is not known"},
		{"a consumer with a slow link and a silent broker", []Part{node(1, Consumer, fast,
			push(franz, Consumer, Values{}, Latency{1, 81 * ms}, Latency{2, 580 * ms}))},
			"network at 1 - 80 1", ""},
		{"connections without such requests", []Part{
			node(1, Consumer, fast, push(java, Consumer, Values{}, Latency{1, 2 * ms}, Latency{2, 900 * ms}, Latency{1<<31 - 2, 900 * ms})),
			node(2, Consumer, nil),
		}, "none at 1 - 1 1", ""},
		{"a queue after the failure of a leader", []Part{node(1, Producer, fast,
			push(java, Producer, Values{Queue: new(800 * ms), Retries: new(0.1)}, Latency{1, 2 * ms}))},
			"unknown at 1 800 1 1", "includes retries"},
		{"acks=0 in Java", []Part{node(1, Producer, fast, push(java, Producer, queue(200*ms)))}, "client at 1 200 - 1", "network is not known"},
		{"a broker that was slow a minute ago, and Java", []Part{node(1, Producer, slices.Concat(each(12, 20, ms, 0), each(6, 20, 298*ms, 0), fast[:12]),
			push(java, Producer, queue(ms), Latency{1, 101 * ms}))}, "broker at 1 1 0 105", ""},
		{"the same, and a client with a short window", []Part{node(1, Producer, slices.Concat(each(12, 20, ms, 0), each(6, 20, 298*ms, 0)),
			push(franz, Producer, Values{}, Latency{1, 101 * ms}))}, "network at 1 - 100 1", "does not report the time in its queue"},
		{"an old push", []Part{with(node(1, Producer, slices.Concat(each(5, 20, ms, 0), each(20, 20, 50*ms, 0)), push(franz, Producer, Values{}, Latency{1, 50 * ms})),
			func(p *Part) { p.Pushes[0].Age = 26 * time.Second })}, "broker at 1 - 0 50", "last push is 26 s old"},
		{"a paused broker", []Part{with(node(1, Producer, fast, push(java, Producer, queue(ms), Latency{1, 41 * ms})),
			func(p *Part) { p.Pauses = []Pause{{20 * time.Second, 4 * time.Second}} })}, "broker at 1 1 0 41", ""},
		{"a silent broker", []Part{node(1, Producer, nil, push(java, Producer, queue(ms), Latency{2, 90 * ms}))}, "unknown at 2 1 - -", "not known"},
		{"only the latency of all brokers", []Part{node(1, Producer, fast, push(java, Producer, Values{}, Latency{AllNodes, 52 * ms})),
			node(2, Producer, each(30, 20, 3*ms, 0))}, "network - 50 2", "the brokers"},
		{"no push", []Part{node(1, Producer, fast)}, "unknown at 1 - - 1", "pushes no telemetry"},
		{"a push without values", []Part{node(1, Producer, fast, push(franz, Producer, Values{}))}, "unknown at 1 - - 1", "network is not known"},
		{"librdkafka", []Part{node(1, Producer, fast, push("confluent-kafka-python 2.16.1", Producer, queue(0), Latency{1, ms}))},
			"none at 1 0 0 1", "does not include linger.ms"},
		{"an idle consumer", []Part{node(1, Consumer, each(30, 10, ms, 500*ms), push(java, Consumer, polls(1000*ms, 0.5), Latency{1, 502 * ms}))},
			"none at 1 - 1 1", ""},
		{"an idle consumer with some short polls", []Part{node(1, Consumer, each(30, 10, ms, 500*ms), push(java, Consumer, polls(200*ms, 0.2), Latency{1, 502 * ms}))},
			"none at 1 - 0 1", ""},
		{"a consumer that was busy just before its window", []Part{node(1, Consumer, slices.Concat(each(2, 10, ms, 500*ms), each(20, 4000, ms, 0)),
			push(franz, Consumer, Values{}, Latency{1, 501 * ms}))}, "none at 1 - 0 1", ""},
		{"a consumer behind a slow link", []Part{node(1, Consumer, each(30, 50, ms, 20*ms), push(java, Consumer, polls(100*ms, 0.5), Latency{1, 101 * ms}))},
			"network at 1 - 80 1", ""},
		{"a slow application", []Part{node(1, Consumer, each(30, 10, ms, 0), push(java, Consumer, polls(400*ms, 0), Latency{1, 400 * ms}))},
			"client at 1 400 - 1", "between two polls"},
		{"a consumer with a window shorter than the steps", []Part{with(node(1, Consumer, each(30, 1000, ms, 2*ms), push(franz, Consumer, Values{}, Latency{1, 500 * ms})),
			func(p *Part) { p.Pushes[0].Interval = time.Second })}, "unknown at 1 - - 1", ""},
		{"a client that has changed its broker", []Part{
			with(node(1, Producer, fast, push(java, Producer, queue(900*ms), Latency{1, ms})), func(p *Part) { p.Pushes[0].Age = 11 * time.Second }),
			node(2, Producer, nil, push(java, Producer, queue(2*ms), Latency{1, ms})),
		}, "none at 1 2 0 1", ""},
	} {
		rows := Join(c.parts)
		if len(rows) != 1 || summary(rows[0]) != c.want || !strings.Contains(rows[0].Sentence, c.sentence) {
			t.Errorf("%s: want one row with %q and %q", c.name, c.want, c.sentence)
			for _, r := range rows {
				t.Logf("%s: %s", summary(r), r.Sentence)
			}
		}
	}
}

// The broker's mean is that of the busy instance, so the waits of the idle one would look like a
// slow network.
func TestInstancesWithOneClientIDBlameNoNetwork(t *testing.T) {
	idle, busy := push(franz, Consumer, Values{}, Latency{1, 501 * ms}), push(franz, Consumer, Values{}, Latency{1, 2 * ms})
	busy.Instance = "j"
	rows := Join([]Part{node(1, Consumer, each(30, 2500, ms, 2*ms), idle, busy)})
	if len(rows) != 2 || rows[0].Cause != None || rows[1].Cause != None || *rows[0].Latency != 501*ms || !strings.Contains(rows[0].Sentence, "2 instances") {
		t.Errorf("%+v", rows)
	}
}

// Some programs open a client for each record (KAFKA-17778).
func TestClosedInstancesDoNotFillTheTable(t *testing.T) {
	var pushes []Push
	for i := range 20 {
		p := push(java, Producer, queue(200*ms), Latency{1, 2 * ms})
		p.Instance = fmt.Sprint(i)
		p.Closed = true
		p.Age = time.Duration(20-i) * time.Second
		pushes = append(pushes, p)
	}
	rows := Join([]Part{node(1, Producer, each(30, 20, ms, 0), pushes...)})
	if len(rows) != 1 || rows[0].Push.Instance != "19" || !strings.Contains(rows[0].Sentence, "has closed") {
		t.Errorf("%+v", rows)
	}
	pushes[3].Closed, pushes[4].Closed = false, false
	rows = Join([]Part{node(1, Producer, each(30, 20, ms, 0), pushes...)})
	if len(rows) != 2 || rows[0].Push.Instance != "3" || rows[1].Push.Instance != "4" || strings.Contains(rows[0].Sentence, "has closed") {
		t.Errorf("%+v", rows)
	}
}

// The last push of librdkafka may cover only one idle fetch, whose wait the mean of the broker hides.
func TestTheLastPushOfAConsumerDoesNotBlameTheNetwork(t *testing.T) {
	for closed, want := range map[bool]Cause{false: InNetwork, true: Unknown} {
		p := push("librdkafka 2.12.0", Consumer, Values{}, Latency{1, 500 * ms})
		p.Closed = closed
		if rows := Join([]Part{node(1, Consumer, each(30, 50, ms, 100*ms), p)}); len(rows) != 1 || rows[0].Cause != want {
			t.Errorf("closed %t: %+v", closed, rows)
		}
	}
}

func TestClientsAreJoinedByIDPrincipalAndHost(t *testing.T) {
	for _, other := range []Client{{"x", app.Principal, app.Host}, {app.ID, "User:x", app.Host}, {app.ID, app.Principal, "10.0.0.2"}} {
		p := push(java, Producer, queue(200*ms), Latency{1, 2 * ms})
		p.Client = other
		rows := Join([]Part{node(1, Producer, each(30, 20, ms, 0), p)})
		if len(rows) != 2 || rows[0].Client != other || rows[0].InBroker != nil || rows[1].Push != nil {
			t.Errorf("%v: %+v", other, rows)
		}
	}
}
