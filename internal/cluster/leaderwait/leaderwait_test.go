package leaderwait

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const ms = time.Millisecond

// waitOf returns the time for which a call waits.
func waitOf(leaders ...*Leader) time.Duration {
	began, waited := time.Now(), make(chan time.Duration, 1)
	After(leaders, func(int32) { waited <- time.Since(began) })
	return <-waited
}

// running returns a leader that responds to each probe after a delay, and the count of the probes.
func running(delay time.Duration) (*Leader, *atomic.Int64) {
	probes := new(atomic.Int64)
	probe := func(done func(bool)) {
		probes.Add(1)
		time.AfterFunc(delay, func() { done(true) })
	}
	return &Leader{Probe: probe, ElectionPending: func() bool { return false }}, probes
}

// dead returns a leader that responds to no probe. Its connection is lost after lost, and its
// election is pending from then until elected.
func dead(lost, elected time.Duration) *Leader {
	began := time.Now()
	return &Leader{
		Probe:           func(done func(bool)) { time.AfterFunc(lost-time.Since(began), func() { done(false) }) },
		ElectionPending: func() bool { return time.Since(began) >= lost && time.Since(began) < elected },
	}
}

func TestACallWaitsForTheElectionOrUntilALimit(t *testing.T) {
	for name, c := range map[string]struct{ lost, elected, want time.Duration }{
		"the connection was lost before": {0, 20 * ms, 20 * ms},
		"the client has noticed first":   {6 * ms, 20 * ms, 20 * ms},
		"no election comes":              {6 * ms, time.Hour, 6*ms + ElectionLimit},
		"the broker has been replaced":   {0, 0, 0},
		"the host is silent":             {time.Minute, time.Hour, ProbeLimit},
	} {
		synctest.Test(t, func(t *testing.T) {
			other, _ := running(0)
			if got := waitOf(other, dead(c.lost, c.elected)); got != c.want {
				t.Errorf("%s: the call waited %v, want %v", name, got, c.want)
			}
			time.Sleep(time.Hour)
		})
	}
}

func TestCallsShareAProbeThatIsSentAfterThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, probes := running(3 * ms)
		After([]*Leader{l}, func(int32) {})
		time.Sleep(ms)
		for range 100 {
			After([]*Leader{l}, func(int32) {})
		}
		if got, want := waitOf(l), 5*ms; got != want {
			t.Errorf("the call waited %v, want %v", got, want)
		}
		time.Sleep(time.Hour)
		if got := probes.Load(); got != 2 {
			t.Errorf("%d probes were sent, want 2", got)
		}
	})
}

func TestASilentBrokerDelaysNoLaterCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _ := running(time.Second)
		for range 2 { // The response to the probe ends the exception.
			After([]*Leader{l}, func(int32) {})
			time.Sleep(ms)
			if got, want := waitOf(l), ProbeLimit-ms; got != want {
				t.Errorf("a call during the probe waited %v, want %v", got, want)
			}
			time.Sleep(ms)
			if got := waitOf(l); got != 0 {
				t.Errorf("a later call waited %v", got)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestADistantLeaderCostsACallAtMostTenMilliseconds(t *testing.T) {
	for _, distance := range []time.Duration{ProbeLimit, 9 * ms, 20 * ms, 80 * ms} {
		synctest.Test(t, func(t *testing.T) {
			l, _ := running(distance)
			for range 200 {
				began := time.Now()
				After([]*Leader{l}, func(int32) {
					if waited := time.Since(began); waited > 10*ms {
						t.Errorf("a call waited %v for a leader that is %v away", waited, distance)
					}
				})
				time.Sleep(3 * ms)
			}
			time.Sleep(time.Hour)
		})
	}
}

// measured returns a leader that Measure has probed, and that then behaves like another one.
func measured(distance time.Duration, afterwards func() *Leader) *Leader {
	l, _ := running(distance)
	l.Measure()
	time.Sleep(time.Second)
	synctest.Wait()
	other := afterwards()
	l.Probe, l.ElectionPending = other.Probe, other.ElectionPending
	return l
}

func TestOnlyANearLeaderGetsTimeToCloseItsSockets(t *testing.T) {
	for distance, want := range map[time.Duration]time.Duration{0: 120 * ms, 7 * ms: 120 * ms, 9 * ms: ProbeLimit} {
		synctest.Test(t, func(t *testing.T) {
			if got := waitOf(measured(distance, func() *Leader { return dead(90*ms, 120*ms) })); got != want {
				t.Errorf("the call waited %v for a leader that was %v away, want %v", got, distance, want)
			}
			time.Sleep(time.Hour)
		})
	}
}

func TestAFrozenLeaderCostsItsLimitOnceAndStaysNear(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := measured(ms, func() *Leader { l, _ := running(time.Minute); return l })
		for range 2 {
			if first, second := waitOf(l), waitOf(l); first != NearProbeLimit || second != 0 {
				t.Errorf("the calls waited %v and %v", first, second)
			}
			time.Sleep(time.Hour)
		}
	})
}

func TestMeasureFindsOutThatALeaderHasBecomeDistant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := measured(ms, func() *Leader { l, _ := running(80 * ms); return l })
		waitOf(l)
		for range lastResponses {
			time.Sleep(time.Second)
			l.Measure()
		}
		time.Sleep(time.Second)
		if got := waitOf(l); got != ProbeLimit {
			t.Errorf("the call waited %v", got)
		}
		time.Sleep(time.Hour)
	})
}

func TestAProbeWithoutAConnectionIsNoRoundTrip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := measured(80*ms, func() *Leader { return dead(0, 0) })
		waitOf(l)
		synctest.Wait()
		returned, _ := running(80 * ms)
		l.Probe = returned.Probe
		if got := waitOf(l); got != ProbeLimit {
			t.Errorf("the call waited %v", got)
		}
		time.Sleep(time.Hour)
	})
}

func TestMeasureLeavesANearLeaderAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, probes := running(ms)
		for range 10 {
			l.Measure()
			time.Sleep(time.Second)
		}
		if got := probes.Load(); got != 1 {
			t.Errorf("%d probes were sent", got)
		}
	})
}
