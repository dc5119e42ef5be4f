package writepath

import "time"

const (
	SampleTime = 10 * time.Millisecond  // the least duration of a Sample
	span       = 400 * time.Millisecond // rates are measured over so long, because commits end in lumps
	shortQueue = span / 3               // outlasts the stalls of a healthy volume
	longQueue  = 4 * span               // outlasts the queues that a busy CPU causes
	longCommit = 8                      // a long queue also outlasts so many commits, or one stall would do
	widenAfter = 5 * span               // hundreds of logs ride out a shorter overload better in the journal
	lastRounds = 3                      // after the mode, its fsyncs stay in the queue for this many rounds

	// These are shares of the bandwidth. The journal writes each byte twice, so it is full a little
	// below half. Up to nearShare, an error of the estimate could hide that it has room.
	endShare, beginShare = 0.43, 0.47
	nearShare            = 0.55

	noise, change     = 1.05, 1.25 // two rates count as equal within the first ratio, and as unrelated beyond the second
	slower            = 2          // the longest commit of a span varies by less than this ratio
	fewLogs, mostLogs = 128, 4096  // in a round; at a request each, 128 take 40 ms with 3,000 IOPS

	// Trying the journal again costs a queue, so it soon becomes rare. Attempts of the mode also become
	// rarer after each failure.
	firstTrust, leastTrust  = 2 * span, 2 * time.Minute
	longest                 = 32 * time.Minute
	doubt                   = 40 // trust expires so many times faster if the journal may carry the load
	firstPause, pauseGrowth = span / 4, 8
)

type state uint8

const (
	learning  state = iota // the bandwidth is only a lower bound, so only a queue starts the mode
	watching               // the disk was saturated at its bandwidth, so an excess starts the mode, too
	avoiding               // the rounds were no better, so only a higher load or saturation start the mode
	bypassing              // busy logs sync their own files
	pausing                // the mode has ended, and may not begin yet
)

// Mode decides whether the busy logs of a disk stay out of the journal, which can take only half of the
// bandwidth. docs/design/write-path.md has the transitions of this bypass mode.
type Mode struct {
	state, next      state         // next follows pausing
	since, pause     time.Duration // the time in this state, and the penalty for failed attempts
	trust, trustLeft time.Duration // the time in the mode until the journal is tried again
	logs             float64       // a busy log has 1/logs of the load
	narrower         time.Duration // the longest commit before logs was raised
	lastSecond       float64       // the committed bytes of about that time
	journalLoad      float64       // bytes a second that the journal committed in the queue before the mode
	trustedBandwidth float64       // the estimated bandwidth when the mode began
	evidence
}

// evidence is what a state has seen so far.
type evidence struct {
	span, queue Sample        // the current span, and the samples since queued was 0
	queued      time.Duration // for which the journal has lately had a queue
	growing     time.Duration // the same for a queue that full writes could not empty
	excess      float64       // committed bytes beyond the room of the journal
}

// BusyFrom returns the value of Disk.BusyFrom.
func (m *Mode) BusyFrom() int64 {
	if m.state != bypassing {
		return 0
	}
	return int64(m.lastSecond/max(m.logs, fewLogs)) + 1
}

// Next counts a sample, also for the estimate. d is the state of the disk at its end.
func (m *Mode) Next(e *Estimate, d Disk, s Sample) {
	m.since += s.Time
	m.span.add(s)
	m.lastSecond = m.lastSecond*max(1-s.Time.Seconds(), 0) + float64(s.Committed)
	if s.Largest >= fullWrite {
		m.growing = min(m.growing+s.Time, 2*widenAfter)
	} else {
		m.growing = max(m.growing-s.Time, 0)
	}
	if m.state == bypassing {
		m.judgeRounds(e, d)
		return
	}
	if m.span.Time >= span {
		e.noteSpan(m.span, false)
		if !d.hasQueue(m.span.Slowest) {
			e.noteCalm(m.span)
		}
		if m.span.load() < min(endShare*e.bandwidth, noise*e.round.load) { // the load fell by itself
			m.pause = 0
		}
		m.span = Sample{}
	}
	switch {
	case m.state != pausing:
		if (m.noteExcess(e, d, s) && m.state == watching) || m.isSaturated(e, d, s) {
			m.enter(bypassing)
		}
	case m.since >= m.pause+m.settlingTime(e):
		m.enter(m.next)
	}
}

// settlingTime returns how long the last fsyncs of the mode may count as a queue of the journal. After
// rounds that have filled the disk it is cut short, because a spike would add to its backlog meanwhile.
func (m *Mode) settlingTime(e *Estimate) time.Duration {
	if m.next == learning && change*e.round.load >= e.bandwidth {
		return min(lastRounds*e.round.wait, firstPause)
	}
	return lastRounds * e.round.wait
}

func (m *Mode) enter(next state) {
	m.state, m.since = next, 0
	m.evidence = evidence{}
}

// noteExcess counts the excess, and reports whether rounds would commit it faster than the journal.
func (m *Mode) noteExcess(e *Estimate, d Disk, s Sample) (isSpike bool) {
	room := beginShare * e.bandwidth
	if m.state == avoiding {
		room = max(room, change*e.round.load)
	}
	above := float64(s.Committed) - room*s.Time.Seconds()
	m.excess += above
	if above < 0 { // a stall or a gap saves up room for the rush that follows it
		m.excess = max(m.excess, -m.lastSecond*(SampleTime+max(s.Time, m.queue.Slowest)).Seconds())
	}
	inFlight := room * time.Duration(d.Latency).Seconds()
	if m.pause > 0 { // rounds have just failed, as they do for producers that wait for each fsync
		inFlight *= fsyncWrites
	}
	return e.suitsRounds(d) && m.excess > 0 && float64(s.Largest) > inFlight
}

// isSaturated reports whether commits have filled the disk, and then notes its bandwidth. A stall, a
// checkpoint or a reader cause a queue too, but do not raise the load.
func (m *Mode) isSaturated(e *Estimate, d Disk, s Sample) bool {
	q := &m.queue
	q.add(s)
	if d.hasQueue(s.Slowest) && q.Time < 4*longQueue { // older samples would hide a rise of the load
		m.queued = min(m.queued+min(s.Time, shortQueue/4), span) // one stall is not enough
	} else if m.queued -= s.Time; m.queued <= 0 {
		*q, m.queued = Sample{}, 0
	}
	// A queue that does not grow is better than slow rounds. Rounds are expected to be slow if the disk
	// lacks IOPS, or if the last ones were slow and took twice as long as these commits.
	grows := m.growing >= longQueue && 4*q.Journaled > q.Committed
	isBearable := !grows && (e.lacksIOPS(d) || (m.state == avoiding && !e.hasQuickRounds() && slower*s.Slowest <= e.round.wait))
	trust := min(max(2*m.trust, leastTrust), longest)
	switch {
	case m.queued < shortQueue || q.load() < beginShare*q.rate():
		return false
	case d.Congested && q.Time >= max(longQueue, longCommit*q.Slowest) && !isBearable:
		if e.noteSaturation(q.rate()) {
			trust = leastTrust
		}
		if m.state == avoiding && e.carried.age > m.since { // the journal no longer carries that load
			e.carried.wait = longest
		}
	case e.suitsRounds(d) && m.excess > 0 && q.load() >= beginShare*e.bandwidth:
		// A volume saves up bandwidth while it is idle.
		measured := q.rate() / noise
		if q.Time < q.Slowest && 2*q.Journaled < q.Committed { // these rounds began before the queue
			measured = 0
		}
		if e.noteSaturation(max(e.bandwidth, measured)) {
			trust = firstTrust
		}
	default:
		return false
	}
	m.trust, m.trustLeft = trust, trust
	m.trustedBandwidth = e.bandwidth
	m.journalLoad = min(q.load(), q.rate()/2) // the journal can outrun its write-back for a while
	return true
}

// judgeRounds may end the mode. Rounds cause a queue at any load, so the queue tells nothing.
func (m *Mode) judgeRounds(e *Estimate, d Disk) {
	s := m.span
	if s.Time < max(span, 2*s.Slowest) {
		return
	}
	usual := max(s.load(), e.round.load) // the last span of a spike has a lower load
	e.noteSpan(s, true)
	m.span = Sample{}
	if e.bandwidth > change*m.trustedBandwidth { // the disk can do more than was measured
		m.trustLeft = min(m.trustLeft, firstTrust)
	}
	isBacklog := m.since == s.Time
	isNear, wasCarried := usual < nearShare*e.bandwidth, e.hasCarried(usual)
	// With few IOPS, rounds can commit less than the journal did although they write each byte once.
	isWorse := d.AlwaysSlow && !isBacklog && noise*usual < m.journalLoad
	if !isBacklog && !isWorse && s.load() >= nearShare*e.bandwidth { // the journal could not commit as much
		m.pause = 0
	}
	if !isWorse && 4*s.Journaled > s.Committed && m.growing > 0 && m.logs < mostLogs { // too few logs are busy
		if m.growing >= widenAfter {
			m.logs, m.narrower = 2*max(m.logs, fewLogs), s.Slowest
			m.enter(bypassing)
		}
		return
	}
	m.growing = 0
	spent, next := min(s.Time, widenAfter), learning // an idle time proves nothing
	// With few IOPS, a wrong bandwidth would keep slow rounds going, which never correct it.
	hasSlowRounds := d.AlwaysSlow && !isBacklog && !e.hasQuickRounds()
	if wasCarried || ((isNear || hasSlowRounds) && m.trust <= leastTrust) {
		spent, next = doubt*spent, avoiding
	}
	switch {
	case isWorse || s.load() < endShare*e.bandwidth || (isNear && m.narrower > 0 && s.Slowest > slower*m.narrower):
		m.pause = min(pauseGrowth*m.pause+firstPause, longest)
		m.logs, m.narrower = 0, 0
		next = watching
	case wasCarried && !isBacklog && s.Slowest > slower*e.carried.wait: // the journal was better
	case m.trustLeft > spent:
		m.trustLeft -= spent
		return
	}
	m.next = next
	m.enter(pausing)
}
