package reach

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/meta"
)

// bench is broker 1 of three, whose controller is node 3.
type bench struct {
	*testing.T
	monitor    *Monitor
	im         *meta.Image
	now        int64
	signs      Signs
	state      State
	sent       int
	wantsFence bool

	small, large []int32 // nodes that respond to heartbeats and questions, and to probes
}

func newBench(t *testing.T) *bench {
	b := &bench{T: t, monitor: NewMonitor(1, 1000), im: meta.Empty(), small: []int32{2, 3}, large: []int32{2, 3}}
	b.apply(meta.Bootstrap("c")...)
	for id := range int32(3) {
		b.apply(meta.BrokerRegistrationRecord{Broker: meta.Broker{ID: id + 1}})
	}
	b.expectAfter(1000, Connected)
	return b
}

func (b *bench) apply(rs ...meta.Record) {
	var err error
	if b.im, err = b.im.Apply(rs, b.im.Index()+1); err != nil {
		b.Fatal(err)
	}
}

func (b *bench) expectAfter(ms int64, isolation Isolation, unreachable ...int32) {
	b.Helper()
	for end := b.now + ms; b.now < end; b.now += 100 {
		var work Work
		b.state, work = b.monitor.Look(b.im, b.signs, b.now)
		b.sent += len(work.Probe) + len(work.Ask)
		for _, id := range b.large {
			if slices.Contains(work.Probe, id) {
				b.monitor.ProbeAnswered(id)
			}
		}
		for _, id := range b.small {
			if slices.Contains(work.Ask, id) {
				b.monitor.NodeAnswered(b.im.Index(), false)
			}
		}
		if slices.Contains(b.small, 3) {
			b.monitor.ControllerAnswered(3)
		}
	}
	if want := (State{isolation, unreachable, b.wantsFence || isolation == Replaced}); !b.state.Equal(want) {
		b.Fatalf("at %d ms the state is %+v, want %+v", b.now, b.state, want)
	}
}

func TestAHealthyBrokerSendsNothing(t *testing.T) {
	b := newBench(t)
	b.expectAfter(60_000, Connected)
	b.now += 60_000 // a pause of the process
	b.expectAfter(100, Connected)
	b.apply(meta.BrokerFenceRecord{ID: 2, Epoch: b.im.Broker(2).Epoch, Fenced: true})
	b.signs.Stalled = []int32{2}
	b.expectAfter(60_000, Connected)
	if b.sent > 0 {
		t.Errorf("%d requests were sent", b.sent)
	}
}

func TestOnlyProbesDecideAboutAPath(t *testing.T) {
	b := newBench(t)
	b.signs.Stalled = []int32{2}
	b.expectAfter(10_000, Connected)
	b.large = []int32{3}
	b.expectAfter(restAfterAnswer+brokenAfter, Connected, 2)
	b.signs.Stalled = nil
	b.expectAfter(10_000, Connected, 2)
	b.large = []int32{2, 3}
	b.expectAfter(500, Connected)
}

func TestIsolationEndsWithAnyResponse(t *testing.T) {
	b := newBench(t)
	b.small, b.large = nil, nil
	b.expectAfter(isolatedAfter-100, Connected, 2, 3)
	b.expectAfter(100, Alone, 2, 3)
	b.large = []int32{2} // the brokers have a network of their own
	b.expectAfter(500, NoController, 3)
	for range 100 {
		b.expectAfter(100, NoController, 3)
	}
}

func TestABrokerIsReplacedUntilItHasTheNewerImage(t *testing.T) {
	b := newBench(t)
	b.monitor.NodeAnswered(b.im.Index()+1, true)
	b.expectAfter(10_000, Replaced)
	b.apply(meta.BrokerFenceRecord{ID: 1, Epoch: b.im.Broker(1).Epoch, Fenced: true})
	b.expectAfter(100, Connected)
}

func TestAPathThatCarriesOnlyHeartbeatsLeadsToAFence(t *testing.T) {
	b := newBench(t)
	b.signs.MetadataBehind = suspectAfter
	b.expectAfter(10_000, Connected)
	b.large = nil
	b.wantsFence = true
	b.expectAfter(restAfterAnswer+brokenAfter, Connected, 3)
}
