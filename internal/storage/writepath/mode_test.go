package writepath

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// volume answers a load with samples, as a disk does. Rates are in MB/s, and sizes in MB.
type volume struct {
	Mode
	Estimate
	bandwidth      float64
	latency        time.Duration
	hasQuickWrites bool // although its latency is high
	// mostInRounds is the most that rounds commit, and round their duration.
	mostInRounds float64
	round        time.Duration
	reads        float64 // what other work wants
	inFlight     float64 // the most that producers send before they wait
	logs         float64 // with equal shares of the load

	waiting, unwritten float64 // appended but not committed, and journaled but not written back
	r                  *rand.Rand
}

func newVolume() *volume {
	return &volume{bandwidth: 65, latency: time.Millisecond, mostInRounds: 60, round: 10 * time.Millisecond, inFlight: 2, logs: 12, r: rand.New(rand.NewPCG(1, 2))}
}

// knownVolume returns a volume that two spikes have saturated.
func knownVolume(t *testing.T) *volume {
	v := newVolume()
	v.run(time.Second, 12)
	v.run(3*time.Second, 45)
	v.run(5*time.Second, 12)
	if got := v.Saturated / 1e6; got < 58 || got > 70 {
		t.Fatalf("the bandwidth of 65 MB/s was learned as %v", got)
	}
	return v
}

func (v *volume) disk(isCongested bool) Disk {
	return Disk{Latency: int64(v.latency), Congested: isCongested, AlwaysSlow: v.latency >= fewIOPS && !v.hasQuickWrites}
}

func (v *volume) step(load float64) {
	dt := SampleTime.Seconds()
	budget := v.bandwidth * dt
	v.waiting = min(v.waiting+load*dt*(0.9+0.2*v.r.Float64()), v.inFlight+budget/2)
	var committed, journaled, moved float64
	slowest := v.round
	if from := float64(v.BusyFrom()); from > 0 && v.lastSecond/v.logs >= from {
		committed = min(v.waiting, v.mostInRounds*dt, budget)
		moved = committed
	} else {
		committed = min(v.waiting, budget, (budget+1-v.unwritten)/2) // write-back may lag by 1 MB
		journaled = committed
		written := min(v.unwritten+committed, budget-committed)
		v.unwritten += committed - written
		moved = committed + written
		slowest = v.latency + time.Duration(2*(v.waiting-committed)/v.bandwidth*1e9)
		if moved+v.reads*dt > budget {
			slowest += 8 * time.Millisecond
		}
	}
	largest := min(v.waiting, v.inFlight)
	v.waiting -= committed
	read := min(v.reads*dt, budget-moved)
	moved += read
	v.Next(&v.Estimate, v.disk(slowest > v.latency+LongQueue),
		Sample{SampleTime, int64(committed * 1e6), int64(journaled * 1e6), int64(moved * 1e6), int64(read * 1e6), int64(largest * 1e6), slowest})
}

// stall stops the disk while the load goes on.
func (v *volume) stall(length time.Duration, load float64) {
	v.waiting += load * length.Seconds()
	v.Next(&v.Estimate, v.disk(true), Sample{length, 4096, 4096, 4096, 0, 4096, length})
}

// run offers a load, and returns a character for each sample: B in the bypass mode, and else a dot.
func (v *volume) run(length time.Duration, load float64) string {
	var modes strings.Builder
	for range length / SampleTime {
		v.step(load)
		modes.WriteByte(".B"[min(v.BusyFrom(), 1)])
	}
	return modes.String()
}

// lengths returns the seconds of each stretch in which the mode is on, or of each in which it is off.
func lengths(modes string, on bool) (seconds []float64) {
	for _, stretch := range strings.FieldsFunc(modes, func(mode rune) bool { return (mode == 'B') != on }) {
		seconds = append(seconds, float64(len(stretch))*SampleTime.Seconds())
	}
	return seconds
}

// until returns the time to the first sample with this mode, or an hour if there is none.
func until(modes string, mode byte) time.Duration {
	if at := strings.IndexByte(modes, mode); at >= 0 {
		return time.Duration(at) * SampleTime
	}
	return time.Hour
}

func TestASpikeStartsTheModeAtOnce(t *testing.T) {
	v := newVolume()
	v.run(time.Second, 12)
	if v.Saturated != 0 {
		t.Errorf("a disk that was never full has a bandwidth of %v", v.Saturated)
	}
	if got := until(v.run(3*time.Second, 45), 'B'); got > 400*time.Millisecond {
		t.Errorf("the first spike starts the mode after %v", got)
	}
	for i, length := range slices.Repeat([]time.Duration{3 * time.Second, 500 * time.Millisecond, 500 * time.Millisecond}, 8) {
		if after := v.run(1500*time.Millisecond, 12); strings.Contains(after[90:], "B") {
			t.Errorf("before spike %d: %s", i, after)
		}
		if during := v.run(length, 45); until(during, 'B') > 50*time.Millisecond || strings.Contains(during, "B.") {
			t.Errorf("spike %d: %s", i, during)
		}
	}
}

func TestGapsInAHighLoadDoNotCountAsFailures(t *testing.T) {
	for _, gap := range []time.Duration{250 * time.Millisecond, 500 * time.Millisecond} {
		v := knownVolume(t)
		for i := range 10 {
			if off := lengths(v.run(10*time.Second, 45), false); len(off) > 0 && slices.Max(off) > 1 {
				t.Errorf("after gap %d of %v, the mode is off for %v s", i, gap, off)
			}
			v.run(gap, 0.01)
		}
	}
}

func TestASteadyLoadKeepsItsMode(t *testing.T) {
	for load := 20.0; load < 45; load += 0.5 {
		for _, v := range []*volume{newVolume(), knownVolume(t)} {
			v.run(15*time.Second, load)
			got := v.run(100*time.Second, load)
			if len(lengths(got, true)) > 6 || (load < 26 && strings.Contains(got, "B")) || (load > 37 && strings.Contains(got, ".")) {
				t.Errorf("%v MB/s: on for %v s, off for %v s", load, lengths(got, true), lengths(got, false))
			}
		}
	}
}

func TestOtherCausesOfCongestionDoNotStartTheMode(t *testing.T) {
	for name, cause := range map[string]func(v *volume) string{
		"a reader or a checkpoint": func(v *volume) string {
			v.reads = 100
			return v.run(time.Minute, 25)
		},
		"a queue that does not grow, on a disk that may have few IOPS": func(v *volume) string {
			v.inFlight = 0.4
			v.latency, v.round = 2*time.Millisecond, 400*time.Millisecond
			v.Estimate.round.wait = v.round
			return v.run(time.Minute, 40)
		},
		"the same with stalls": func(v *volume) (modes string) {
			v.inFlight = 0.4
			v.latency, v.round = 2*time.Millisecond, 400*time.Millisecond
			v.Estimate.round.wait = v.round
			for range 20 {
				modes += v.run(time.Second, 40)
				v.Next(&v.Estimate, v.disk(true), Sample{40 * time.Millisecond, 1 << 20, 1 << 20, 2 << 20, 0, 1 << 20, 40 * time.Millisecond})
			}
			return modes
		},
		"a sick disk": func(v *volume) string {
			v.bandwidth = 5
			return v.run(time.Minute, 4)
		},
		"stalls, and the rush after each": func(v *volume) (modes string) {
			modes = v.run(3*time.Second, 23)
			for length := 10 * time.Millisecond; length < 100*time.Millisecond; length += 10 * time.Millisecond {
				v.stall(length, 23)
				modes += v.run(2*time.Second, 23)
			}
			return modes
		},
		"a short queue on a local disk": func(v *volume) string {
			v.latency = 100 * time.Microsecond
			return v.run(time.Second, 60) + v.run(time.Second, 10)
		},
	} {
		for _, v := range []*volume{newVolume(), knownVolume(t)} {
			v.run(time.Second, 1)
			if got := cause(v); strings.Contains(got, "B") {
				t.Errorf("%s, with the bandwidth %v: on for %v s", name, v.Saturated, lengths(got, true))
			}
		}
	}
}

// Its few bytes in flight look like the start of a spike, and only an attempt shows the difference.
func TestOneProducerThatFillsTheJournalCostsOneAttempt(t *testing.T) {
	for attempts, v := range []*volume{newVolume(), knownVolume(t)} {
		v.run(time.Second, 1)
		v.inFlight = 0.08
		v.mostInRounds = v.inFlight / (fsyncWrites * v.latency).Seconds()
		if on := lengths(v.run(time.Minute, 500), true); len(on) > attempts || (len(on) > 0 && on[0] > (leastTrust/doubt+span).Seconds()) {
			t.Errorf("with the bandwidth %v: on for %v s", v.Saturated, on)
		}
	}
}

func TestFailedAttemptsAreShortAndEverRarer(t *testing.T) {
	for name, worsen := range map[string]func(v *volume){
		"slow rounds": func(v *volume) {
			v.logs = 200
			v.mostInRounds, v.round = 30, 400*time.Millisecond
		},
		"rounds that commit little": func(v *volume) { v.mostInRounds = 20 },
	} {
		v := knownVolume(t)
		worsen(v)
		modes := v.run(time.Hour, 34)
		attempts, pauses := lengths(modes, true), lengths(modes, false)
		if len(attempts) > 8 || slices.Max(attempts) > 6 || slices.Max(pauses) > longest.Seconds()+1 {
			t.Errorf("%s: attempts of %v s between pauses of %v s", name, attempts, pauses)
		}
		v.logs = 12
		v.mostInRounds, v.round = 60, 10*time.Millisecond
		v.run(2*time.Second, 10)
		if got := until(v.run(time.Second, 45), 'B'); got > 50*time.Millisecond {
			t.Errorf("%s: after that load, a spike starts the mode after %v", name, got)
		}
	}
}

func TestSlowRoundsStayIfTheyCommitMore(t *testing.T) {
	v := knownVolume(t)
	v.logs, v.round = 200, 400*time.Millisecond
	if got := v.run(40*time.Second, 500); strings.Contains(got, "B.") {
		t.Errorf("on for %v s", lengths(got, true))
	}
}

func TestTheModeNoticesMoreBandwidth(t *testing.T) {
	modes := knownVolume(t).run(16*time.Minute, 45)
	periods, gaps := lengths(modes, true), lengths(modes, false)
	if len(periods) != 4 || periods[0] > 120 || periods[1] < 239 || periods[2] < 479 || slices.Max(gaps) > 0.4 {
		t.Errorf("periods of %v s between gaps of %v s", periods, gaps)
	}
	v := knownVolume(t)
	v.bandwidth = 130
	if periods := lengths(v.run(15*time.Minute, 45), true); len(periods) != 1 || periods[0] > leastTrust.Seconds() {
		t.Errorf("with twice the bandwidth, the mode is on for %v s", periods)
	}
	v = knownVolume(t)
	v.bandwidth = 130
	for range 50 {
		v.run(3*time.Second, 45)
		v.run(7*time.Second, 12)
	}
	if got := v.run(3*time.Second, 45); strings.Contains(got, "B") {
		t.Errorf("spikes that fit now still start the mode: %s", got)
	}
}

func TestTheModeNoticesLessBandwidth(t *testing.T) {
	v := knownVolume(t)
	v.bandwidth = 32
	if got := until(v.run(3*time.Second, 22), 'B'); got > 2*time.Second || v.Saturated > 35e6 {
		t.Errorf("the mode begins after %v, with the bandwidth %v", got, v.Saturated)
	}
	v.run(5*time.Second, 5)
	if got := until(v.run(time.Second, 22), 'B'); got > 50*time.Millisecond {
		t.Errorf("the next spike starts the mode after %v", got)
	}
}

// A busy CPU or the creation of many files can look like a full disk.
func TestAFirstMeasurementIsSoonRepeated(t *testing.T) {
	v := newVolume()
	v.bandwidth = 30
	v.run(400*time.Millisecond, 24)
	v.bandwidth = 65
	if periods := lengths(v.run(time.Minute, 24), true); len(periods) != 1 || periods[0] > 1 {
		t.Errorf("on for %v s", periods)
	}
}

// Equal logs become busy however many they are, but hundreds of them not during a short spike.
func TestManyLogsStayInTheJournalAtFirst(t *testing.T) {
	for logs, within := range map[float64]time.Duration{100: 0, 600: 7 * time.Second, 2000: 11 * time.Second} {
		v := knownVolume(t)
		v.logs = logs
		each := int64(36e6 / logs)
		v.run(3*time.Second, 36)
		if busy := v.BusyFrom() <= each; busy != (within == 0) {
			t.Errorf("%v logs have %d bytes a second each, and are busy from %d after 3 s", logs, each, v.BusyFrom())
		}
		v.run(within, 36)
		if got := v.BusyFrom(); got > each || got <= each/5 {
			t.Errorf("%v logs have %d bytes a second each, and are busy from %d", logs, each, got)
		}
	}
}

// The scheduler does not see another program, so its writes look like a volume with little bandwidth.
func TestTheModeEndsSoonAfterTheWritesOfAnotherProgram(t *testing.T) {
	for _, length := range []time.Duration{4 * time.Second, 30 * time.Second} {
		for _, v := range []*volume{newVolume(), knownVolume(t)} {
			v.run(10*time.Second, 14)
			v.bandwidth = 26
			during := v.run(length, 14)
			v.bandwidth = 65
			after := v.run(5*time.Minute, 14)
			if last := time.Duration(strings.LastIndex(after, "B")) * SampleTime; !strings.Contains(during, "B") || last > length+2*time.Second {
				t.Errorf("%v of writes: on for %v s, and then until %v", length, lengths(during, true), last)
			}
		}
	}
}

func TestSaturationStartsTheModeOnADiskWithAHighLatency(t *testing.T) {
	v := newVolume()
	v.latency = 2 * time.Millisecond
	if got := until(v.run(3*time.Second, 45), 'B'); got < longQueue || got > 2*time.Second {
		t.Errorf("the first spike starts the mode after %v", got)
	}
	v.run(5*time.Second, 12)
	if got := until(v.run(3*time.Second, 45), 'B'); got > 100*time.Millisecond {
		t.Errorf("the rounds were quick, and the next spike starts the mode after %v", got)
	}
}

// A checkpoint or the kernel's write-back can make a disk with few IOPS look full at any load.
func TestTheModeMustPay(t *testing.T) {
	const load = 15
	// queue lets the journal commit the load with a queue that does not grow.
	queue := func(v *volume, length time.Duration) (modes string) {
		const bytes = load * 1e6 / int64(time.Second/SampleTime)
		for v.BusyFrom() == 0 && length > 0 {
			v.Next(&v.Estimate, v.disk(true), Sample{SampleTime, bytes, bytes, 2 * bytes, 0, bytes, 20 * time.Millisecond})
			length -= SampleTime
		}
		return v.run(5*time.Second, load)
	}
	misled := func() *volume {
		v := newVolume()
		v.logs, v.round = 60, 200*time.Millisecond
		v.run(5*time.Second, load)
		if on := lengths(queue(v, 3*time.Second), true); len(on) != 1 || on[0] > 1 {
			t.Fatalf("rounds that are slower than the journal was last for %v s", on)
		}
		return v
	}
	v := misled()
	for i := range 100 {
		if got := queue(v, 5*time.Second); strings.Contains(got, "B") {
			t.Fatalf("queue %d starts the mode again for the same load", i)
		}
	}
	v.run(longest, load)
	if got := queue(v, 5*time.Second); !strings.Contains(got, "B") {
		t.Error("the failed rounds are never forgotten")
	}

	v = misled()
	if got := until(v.run(3*time.Second, 45), 'B'); got > time.Second {
		t.Errorf("a higher load starts the mode after %v", got)
	}

	v = misled()
	v.bandwidth = 26
	if got := v.run(time.Minute, load); strings.Count(got, "B") < len(got)*3/4 {
		t.Errorf("the journal no longer carries the load, and the mode is on for only %v s", lengths(got, true))
	}
}

// Both paths are saturated. The journal commits 10 MB/s, and writes each byte twice.
func TestWithFewIOPSRoundsMustCommitMoreThanTheJournal(t *testing.T) {
	const step, length = 100 * time.Millisecond, 10 * time.Minute
	for bytesInRounds, wanted := range map[int64]bool{900_000: false, 1_200_000: true} {
		var m Mode
		var e Estimate
		var inMode time.Duration
		for range length / step {
			s := Sample{Time: step, Committed: 1e6, Journaled: 1e6, Moved: 2e6, Largest: 1e6, Slowest: step}
			if m.BusyFrom() > 0 {
				s = Sample{Time: step, Committed: bytesInRounds, Moved: bytesInRounds, Largest: 40_000, Slowest: time.Second}
				inMode += step
			}
			m.Next(&e, Disk{Latency: 4e6, Limited: true, Congested: true, AlwaysSlow: true}, s)
		}
		if (wanted && inMode < length*9/10) || (!wanted && inMode > length/10) {
			t.Errorf("with %d MB/s in rounds, the mode was on for %v of %v", bytesInRounds/1e5, inMode, length)
		}
	}
}

// Rounds that drain a backlog are slow on any disk. Only those that leave bandwidth unused show a lack of IOPS.
func TestSlowRoundsCountOnlyWithBandwidthToSpare(t *testing.T) {
	for load, staysOff := range map[float64]bool{60e6: false, 10e6: true} {
		v := knownVolume(t)
		v.inFlight = 0.4
		v.latency, v.hasQuickWrites = 2*time.Millisecond, true
		v.Estimate.round = record{load: load, wait: 300 * time.Millisecond}
		if got := until(v.run(time.Minute, 40), 'B'); (staysOff && got < time.Minute) || (!staysOff && got > 100*time.Millisecond) {
			t.Errorf("after slow rounds with %v MB/s, the mode begins after %v", load/1e6, got)
		}
	}
}

func TestTheSecondMeasurementInterruptsASpikeOnlyBriefly(t *testing.T) {
	v := newVolume()
	v.round = 200 * time.Millisecond
	v.run(time.Second, 12)
	if off := lengths(v.run(3*time.Second, 58), false); len(off) != 2 || off[1] > 0.3 {
		t.Errorf("the mode is off for %v s", off)
	}
}

func TestRoundsThatEndInAQueueDoNotRaiseTheBandwidth(t *testing.T) {
	m, e := Mode{}, Estimate{bandwidth: 50e6}
	for range 6 { // each round has run for 300 ms, and they end in a lump
		m.Next(&e, Disk{Latency: 1e6, Congested: true}, Sample{30 * time.Millisecond, 3e6, 0, 3e6, 0, 200e3, 300 * time.Millisecond})
	}
	if m.BusyFrom() == 0 || e.bandwidth != 50e6 {
		t.Errorf("the state is %v, and the bandwidth %v", m.state, e.bandwidth)
	}
}
