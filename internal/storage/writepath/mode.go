package writepath

import "time"

// Sample describes the work of a disk between two commits that are at least SampleTime apart.
type Sample struct {
	Time                 time.Duration
	Committed, Journaled int64         // bytes that commits have made durable, and the journal's part of them
	Moved, Read, Largest int64         // bytes of all work, of its reads, and of the largest commit
	Slowest              time.Duration // the longest write of the journal, or round of fsyncs
}

func (s *Sample) add(x Sample) {
	*s = Sample{s.Time + x.Time, s.Committed + x.Committed, s.Journaled + x.Journaled,
		s.Moved + x.Moved, s.Read + x.Read, max(s.Largest, x.Largest), max(s.Slowest, x.Slowest)}
}

// These return bytes a second. A disk with a queue below 20 MB/s is sick, not saturated. Only writes
// prove a bandwidth, because the page cache may have served the reads.
func (s Sample) load() float64    { return float64(s.Committed) / s.Time.Seconds() }
func (s Sample) rate() float64    { return max(float64(s.Moved)/s.Time.Seconds(), 20e6) }
func (s Sample) written() float64 { return max(float64(s.Moved-s.Read)/s.Time.Seconds(), 20e6) }

const (
	SampleTime           = 10 * time.Millisecond  // the least duration of a Sample
	span                 = 400 * time.Millisecond // rates are measured over so long, because commits end in lumps
	endShare, beginShare = 0.43, 0.47             // of the limit: the journal has room, and it is full
	nearShare            = 0.55                   // the journal is only a little too small
	fewLogs, mostLogs    = 128, 4096              // in a round; at a request each, 128 take 40 ms with 3,000 IOPS
	leastTrust, longest  = 2 * time.Minute, 32 * time.Minute
)

type state uint8

const (
	learning  state = iota // the limit is only a lower bound of the bandwidth
	watching               // the disk was saturated at the limit, so an excess starts the mode
	bypassing              // busy logs sync their own files
	pausing                // the mode has ended, and may not begin yet
)

// Mode decides whether the busy logs of a disk stay out of the journal, which writes each byte
// twice and so can take half of the bandwidth. docs/design/write-path.md has its transitions.
type Mode struct {
	Bandwidth          float64 // the limit when the mode was last on, in bytes a second; 0: never
	state              state
	span, queue        Sample        // the current span, and the samples since queued was 0
	since, queued      time.Duration // since the last change, and lately with commits in the disk's queue
	lastSecond, excess float64       // committed bytes: recent ones, and those above beginShare
	limit, carried     float64       // the estimate of the bandwidth, and the highest load without a queue
	proven             bool          // the limit is from a long queue
	used, trust        time.Duration // time in the mode with this limit, and its bound; 0: the limit is new
	logs, roundsLoad   float64       // a busy log has 1/logs of the load; the load of the mode's last span
	narrower, pause    time.Duration // Slowest before logs was raised; the length of the state pausing
}

// BusyFrom returns the value of Disk.BusyFrom.
func (m *Mode) BusyFrom() int64 {
	if m.state != bypassing {
		return 0
	}
	return int64(m.lastSecond/max(m.logs, fewLogs)) + 1
}

// Next counts a sample. d is the state of the disk at its end.
func (m *Mode) Next(d Disk, s Sample) {
	m.since += s.Time
	m.span.add(s)
	m.lastSecond = m.lastSecond*max(1-s.Time.Seconds(), 0) + float64(s.Committed)
	if m.state == bypassing {
		m.judgeRounds()
		return
	}
	if m.span.Time >= span {
		m.limit = max(m.limit, m.span.written())
		if !d.hasQueue(m.span.Slowest) { // a commit counts only with its write-back
			m.carried = max(m.carried, min(m.span.load(), m.span.written()/2))
		}
		if m.span.load() < min(endShare*m.limit, 1.1*m.roundsLoad) {
			m.pause = 0
		}
		m.span = Sample{}
	}
	above := float64(s.Committed) - beginShare*m.limit*s.Time.Seconds()
	m.excess += above
	if above < 0 { // a stall or a gap saves up room for the rush that follows it
		m.excess = max(m.excess, -m.lastSecond*(SampleTime+max(s.Time, m.queue.Slowest)).Seconds())
	}
	// An fsync takes as long as four writes, so it would slow down producers with less in flight.
	isSpike := d.isVolume() && m.excess > 0 && float64(s.Largest) > beginShare*m.limit*4*time.Duration(d.Latency).Seconds()
	if m.state == pausing && m.since >= m.pause {
		m.enter(watching)
	} else if m.state != pausing && d.Latency < fewIOPS && ((m.state == watching && isSpike) || m.isSaturated(d, s)) {
		m.enter(bypassing)
	}
}

func (m *Mode) enter(next state) {
	m.state, m.since = next, 0
	m.span, m.queue = Sample{}, Sample{}
	m.excess, m.queued = 0, 0
}

// isSaturated reports whether commits have filled the disk, and then notes the limit. A stall, a
// checkpoint or a reader cause a queue too, but do not raise the load. A busy CPU can look like a
// limit for a moment, so a short queue counts only for a load that is new or far too high.
func (m *Mode) isSaturated(d Disk, s Sample) bool {
	q := &m.queue
	q.add(s)
	if d.hasQueue(s.Slowest) && q.Time < 15*span {
		m.queued = min(m.queued+min(s.Time, 3*SampleTime), span) // one stall is not enough
	} else if m.queued > s.Time {
		m.queued -= s.Time
	} else {
		*q, m.queued = Sample{}, 0
	}
	limit := max(m.limit, 0.95*q.rate()) // a volume saves up some bandwidth while it is idle
	switch {
	case m.queued < span/3 || q.load() < beginShare*q.rate():
		return false
	case d.Congested && q.Time >= max(4*span, 8*q.Slowest):
		m.limit, m.proven = q.rate(), true
	case d.isVolume() && m.excess > 0 && q.load() >= beginShare*limit && (q.load() > 1.25*m.roundsLoad || m.roundsLoad > nearShare*limit):
		m.limit, m.proven = limit, false
	default:
		return false
	}
	m.used = 0
	return true
}

// judgeRounds may end the mode. Rounds cause a queue at any load, so the queue tells nothing.
func (m *Mode) judgeRounds() {
	rounds, load := m.span, m.span.load()
	if m.used == 0 && rounds.Time >= span/4 { // the first rounds drain a backlog at full speed
		m.limit = max(m.limit, rounds.written())
	}
	if rounds.Time < max(span, 4*rounds.Slowest) {
		return
	}
	if m.used == 0 && min(m.limit, m.Bandwidth) < 0.8*max(m.limit, m.Bandwidth) {
		m.trust = 0
	}
	if m.since > rounds.Time && (load >= nearShare*m.limit || m.since >= 25*span) { // the rounds have paid
		m.pause = 0
	}
	usual := max(load, m.roundsLoad) // the last span of a spike has a lower load
	m.span, m.roundsLoad = Sample{}, load
	m.limit, m.Bandwidth = max(m.limit, load), max(m.limit, load)
	m.used += min(rounds.Time, 5*span)
	switch {
	case load < endShare*m.limit || (m.narrower > 0 && rounds.Slowest > 2*m.narrower && load < nearShare*m.limit):
		m.pause, m.trust = min(8*m.pause+span/4, longest), min(m.trust, leastTrust)
		m.logs, m.narrower = 0, 0
		m.enter(pausing)
	case m.used >= max(m.trust, leastTrust) || (m.used >= 2*span && m.trust == 0 && !m.proven):
		m.trust = min(max(2*m.used, leastTrust), longest)
		m.enter(learning)
	case m.since >= 5*span && 4*rounds.Journaled > rounds.Committed && m.logs < mostLogs:
		m.logs = 2 * max(m.logs, fewLogs)
		m.narrower, m.since = rounds.Slowest, 0
	case usual < 1.05*m.carried || (usual < nearShare*m.limit && !m.proven): // the journal may carry it
		m.used += 40 * rounds.Time
	}
}
