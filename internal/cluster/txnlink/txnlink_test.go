package txnlink

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/txn"
	"github.com/millrace/millrace/wire"
)

// network records requests. A test answers them when it wants.
type network struct{ requests []request }

type request struct {
	node   int32
	lane   nodecall.Lane
	answer func(response []byte)
}

func (n *network) call(node int32, api nodecall.API, _ []byte, done func([]byte, error)) {
	n.requests = append(n.requests, request{node, api.Lane, func(response []byte) { done(response, nil) }})
}

func TestOneRequestToANodeIsInFlight(t *testing.T) {
	var n network
	var answered []string
	q := queues[byte]{call: n.call, maxItems: 3,
		size: func(item byte) int {
			if item == 'L' {
				return maxRequestBytes
			}
			return 1
		},
		body:   func(items []byte) []byte { return items },
		handle: func(items, response []byte) { answered = append(answered, string(items)+string(response)) },
	}
	q.add(1, 'a')
	q.add(1, []byte("bcdeLf")...)
	q.add(2, 'x')
	if len(n.requests) != 2 || n.requests[1].node != 2 {
		t.Fatalf("before the first answer: %v", n.requests)
	}
	for i := 0; i < len(n.requests); i++ {
		n.requests[i].answer([]byte("!"))
	}
	q.add(1, 'g') // the queue is idle again
	n.requests[len(n.requests)-1].answer(nil)
	if want := []string{"a!", "x!", "bcd!", "eL!", "f!", "g"}; !slices.Equal(answered, want) {
		t.Errorf("got %q, want %q", answered, want)
	}
}

// options returns those of a node in a cluster in which broker 1 leads everything.
func options(t *testing.T, node int32) Options {
	im := meta.Empty()
	apply := func(records []meta.Record, err error) {
		if err == nil {
			im, err = im.Apply(records, im.Index()+1)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	apply(meta.Bootstrap("cluster"), nil)
	apply(meta.RegisterBroker(im, meta.Broker{ID: 1}))
	for i, name := range []string{"t", meta.TransactionsTopic} {
		records, _ := meta.CreateTopics(im, []meta.NewTopic{{Name: name, Partitions: 2, ReplicationFactor: 1}}, &meta.Rules{}, func() uint64 { return uint64(7 + i) })
		apply(records, nil)
		if im.TopicByName(name) == nil {
			t.Fatalf("%s was not created", name)
		}
	}
	return Options{NodeID: node, Image: func() *meta.Image { return im }, Unverified: func() bool { return false }, RetryFor: time.Hour}
}

// verify asks about the partition t-0. The result is nil until the answer has come.
func verify(l *Link, rules Rules) *[]wire.Code {
	got := new([]wire.Code)
	l.Verify(&Question{TransactionalID: "id", Rules: rules, Topics: []txn.TopicPartitions{{Topic: "t", Partitions: []int32{0}}},
		Done: func(codes []wire.Code) { *got = codes }})
	return got
}

// The markers of the last transaction may take longer than one question to the coordinator. The
// broker then asks again, and the batch is not refused.
func TestABatchIsVerifiedAgainAfterTheLastTransaction(t *testing.T) {
	for retryFor, want := range map[time.Duration]wire.Code{time.Hour: wire.None, 0: wire.ConcurrentTransactions} {
		o, answers := options(t, 1), []wire.Code{wire.ConcurrentTransactions, wire.None}
		o.RetryFor = retryFor
		o.Decide = func(_ *Question, done func([]wire.Code)) {
			code := answers[0]
			answers = answers[1:]
			done([]wire.Code{code})
		}
		if got := *verify(New(o), Adds); !slices.Equal(got, []wire.Code{want}) {
			t.Errorf("with retries for %v the client gets %v, want %v", retryFor, got, want)
		}
	}
}

func TestABatchWaitsForACoordinatorThatMoves(t *testing.T) {
	for takes, want := range map[time.Duration]wire.Code{coordinatorMoveWait / 2: wire.None, time.Hour: wire.NotEnoughReplicas} {
		for _, meanwhile := range []wire.Code{wire.NotCoordinator, wire.CoordinatorLoadInProgress} {
			synctest.Test(t, func(t *testing.T) {
				o, began := options(t, 1), time.Now()
				o.Decide = func(_ *Question, done func([]wire.Code)) {
					code := wire.None
					if time.Since(began) < takes {
						code = meanwhile
					}
					done([]wire.Code{code})
				}
				result := make(chan wire.Code, 1)
				New(o).Verify(&Question{TransactionalID: "id", Done: func(codes []wire.Code) { result <- codes[0] }})
				if got := <-result; got != want || time.Since(began) > coordinatorMoveWait {
					t.Errorf("with %v for %v the client gets %v after %v", meanwhile, takes, got, time.Since(began))
				}
			})
		}
	}
}

func TestAnUnreachableCoordinatorMakesTheClientRetry(t *testing.T) {
	o := options(t, 2)
	o.Call = func(_ int32, _ nodecall.API, _ []byte, done func([]byte, error)) { done(nil, nodecall.ErrUnknownNode) }
	l := New(o)
	for range 2 { // the failure does not block the queue
		if got := *verify(l, Verifies); !slices.Equal(got, []wire.Code{wire.NotEnoughReplicas}) {
			t.Errorf("the client gets %v", got)
		}
	}
	if l.FailedVerifications() != 2 {
		t.Errorf("%d failures are counted", l.FailedVerifications())
	}
}

// A question may wait for the end of a transaction, so the markers must overtake it.
func TestMarkersDoNotWaitForQuestions(t *testing.T) {
	var n network
	o := options(t, 2)
	o.Call = n.call
	l := New(o)
	verify(l, Adds)
	got := map[int]wire.Code{}
	m := &txn.Marker{ProducerID: 5, Partitions: []txn.Partition{{Topic: "t"}, {Topic: "t", Partition: 1}}}
	l.WriteMarkers([]*txn.Marker{m}, 0, func(results []coord.Written) {
		for _, r := range results {
			got[r.Index] = r.Code
		}
	})
	if len(n.requests) != 2 || n.requests[0].lane == n.requests[1].lane {
		t.Fatalf("the requests are %v", n.requests)
	}
	resp := new(wire.WriteTxnMarkersResponse)
	written := resp.AddMarker()
	written.ProducerID = 5
	topic := written.AddTopic()
	topic.Name = "t"
	topic.AddPartition() // the response lacks partition 1
	n.requests[1].answer(resp.Append(2, nil))
	if want := map[int]wire.Code{0: wire.None, 1: wire.NetworkException}; !maps.Equal(got, want) {
		t.Errorf("the coordinator gets %v, want %v", got, want)
	}
}

func TestABatchOutwaitsTheLastTransactionOnALongPath(t *testing.T) {
	for want, settings := range map[wire.Code][]string{
		wire.None:                   nil,
		wire.ConcurrentTransactions: {"add.partitions.to.txn.retry.backoff.max.ms=100"},
	} {
		c, err := config.Load("", settings)
		if err != nil {
			t.Fatal(err)
		}
		synctest.Test(t, func(t *testing.T) {
			const rtt = 80 * time.Millisecond
			o, began := options(t, 1), time.Now()
			o.RetryFor = RetryFor(c)
			o.Decide = func(_ *Question, done func([]wire.Code)) {
				time.Sleep(rtt)
				code := wire.None
				if time.Since(began) < 4*rtt {
					code = wire.ConcurrentTransactions
				}
				done([]wire.Code{code})
			}
			if got := *verify(New(o), Adds); !slices.Equal(got, []wire.Code{want}) {
				t.Errorf("with %v the client gets %v, want %v", settings, got, want)
			}
		})
	}
}
