package peer

import "time"

const (
	// targetDelay is the queueing delay that a Pacer aims at. It keeps the link busy through short
	// pauses of both nodes, and is far below the delay for which a follower is demoted.
	targetDelay = 8 * time.Millisecond
	// partTime is the time that one part should take on the link.
	partTime = 2 * time.Millisecond

	// A queueing delay that stays above foreignDelay for foreignAfter, although the window has shrunk,
	// comes from other traffic or a new route. It then counts as part of the path for foreignFor, so
	// that the copy does not starve.
	foreignDelay = targetDelay * 3 / 2
	foreignAfter = time.Second
	foreignFor   = 20 * time.Second

	// On paths longer than drainBelow the queue is not drained, because the window would never settle.
	drainBelow = 50 * time.Millisecond

	// restartAfter is the pause after which the window is outdated.
	restartAfter = time.Second

	// These sizes are in bytes.
	minPart   = 8 << 10
	maxPart   = 1 << 20
	maxWindow = 8 << 20
)

// Pacer limits the bytes of Part frames that are in transit, so that they fill the link but not the
// queues of sockets and routers, where other frames would wait behind them. It is a delay-based
// congestion control like LEDBAT (RFC 6817).
//
// All bytes that are in transit when a part leaves have arrived when its receipt returns. So each
// receipt measures the throughput. The window is the best recent throughput, multiplied by the
// round-trip time of the empty path plus targetDelay.
//
// A copy that begins beside others takes their queue for a part of the path, and adds its own. So the
// queue is left to drain for one round trip whenever a new second begins on the clock of the leader or
// of the follower. All copies that share the link of either node then see the empty path together.
//
// The zero value is ready for use. All times are readings of one monotonic clock.
type Pacer struct {
	parts     []sentPart // parts without a receipt, oldest first
	inTransit int

	// The window is the larger of the best estimates in this round trip and in the previous one.
	estimate, previous int
	roundEnds          time.Duration

	lowest    time.Duration // lowest round-trip time so far
	base      time.Duration // round-trip time without this Pacer's queue
	baseUntil time.Duration // time at which base returns to lowest
	// delayedLowest is the lowest round-trip time since delayedFrom, or 0 without a foreign delay.
	delayedFrom, delayedLowest time.Duration

	seconds   [2]int64 // the clocks of the leader and the follower at the last receipt
	draining  bool
	drainEnds time.Duration
}

type sentPart struct {
	at        time.Duration
	bytes     int
	inTransit int  // includes this part
	drained   bool // it was sent into a queue that was left to drain
}

func (p *Pacer) window() int { return max(p.estimate, p.previous, minPart) }

// PartSize returns the largest body of the next part.
func (p *Pacer) PartSize() int {
	return min(max(scale(p.window(), partTime, p.base+targetDelay), minPart), maxPart)
}

// HasRoom reports whether another part may be sent.
func (p *Pacer) HasRoom() bool {
	window := p.window()
	if p.draining {
		window = scale(window, p.base-targetDelay, p.base+targetDelay)
	}
	return p.inTransit == 0 || p.inTransit+p.PartSize() <= window
}

// InTransit returns the bytes of the parts without a receipt.
func (p *Pacer) InTransit() int { return p.inTransit }

// Sent counts a part with a body of that size.
func (p *Pacer) Sent(bytes int, now time.Duration) {
	if p.inTransit == 0 && now > p.roundEnds+restartAfter {
		p.estimate, p.previous = 0, 0
		p.delayedLowest = 0
	}
	p.inTransit += bytes
	p.parts = append(p.parts, sentPart{now, bytes, p.inTransit, now < p.drainEnds+targetDelay})
}

// Received handles the Receipt for the oldest part.
func (p *Pacer) Received(receipt *Header, now time.Duration) error {
	if len(p.parts) == 0 {
		return bad("a receipt without a part")
	}
	part := p.parts[0]
	p.parts = p.parts[1:]
	p.inTransit -= part.bytes
	rtt := max(now-part.at, time.Microsecond)
	p.updateBase(rtt, now)
	if seconds := [2]int64{int64(now / time.Second), receipt.BaseOffset}; seconds != p.seconds && p.base < drainBelow {
		p.seconds = seconds
		p.drainEnds = now + p.base + targetDelay
	}
	p.draining = now < p.drainEnds

	estimate := scale(part.inTransit, p.base+targetDelay, rtt)
	switch delay := rtt - p.base; {
	case delay < targetDelay/2 && part.drained:
		estimate = p.window()
	case delay < targetDelay/2, p.waitedForTCP(part, rtt):
		// The link has room. On a long path targetDelay alone would open the window slowly. Growth is
		// limited, because a traffic shaper lets a first burst pass at any speed.
		estimate = min(max(estimate, part.inTransit*4/3), 2*part.inTransit)
		estimate = max(estimate+minPart, p.window())
	case delay < foreignDelay:
		estimate += minPart // Equal steps let several leaders converge to equal shares.
	}
	if now >= p.roundEnds {
		p.previous, p.estimate = p.estimate, 0
		p.roundEnds = now + p.base + targetDelay
	}
	p.estimate = min(max(p.estimate, estimate, minPart), maxWindow)
	return nil
}

// waitedForTCP reports whether the delay of a part may come from the pacing of TCP, which spreads a few
// parts over the whole round trip. TCP raises its rate only while further bytes wait in the socket.
// On a short path that delay is too small to stop the growth of the window.
func (p *Pacer) waitedForTCP(part sentPart, rtt time.Duration) bool {
	queued := scale(part.inTransit, rtt-p.lowest, rtt)
	return p.lowest > 3*foreignDelay && rtt < 2*p.lowest && queued < 2*minPart
}

func (p *Pacer) updateBase(rtt, now time.Duration) {
	if p.lowest == 0 || rtt < p.lowest {
		p.lowest = rtt
	}
	p.base = min(p.base, rtt)
	if now >= p.baseUntil {
		p.base = p.lowest
	}
	switch {
	case rtt < p.base+foreignDelay:
		p.delayedLowest = 0
	case p.delayedLowest == 0:
		p.delayedFrom, p.delayedLowest = now, rtt
	case now-p.delayedFrom < foreignAfter:
		p.delayedLowest = min(p.delayedLowest, rtt)
	default:
		p.base, p.baseUntil = min(p.delayedLowest, rtt), now+foreignFor
		p.delayedLowest = 0
	}
}

// scale returns bytes * to / from.
func scale(bytes int, to, from time.Duration) int {
	return int(min(float64(bytes)*float64(to)/float64(from), maxWindow))
}
