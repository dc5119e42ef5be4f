package demotion

// All times are in ms.
const (
	// longDelay is the length from which one delay is evidence by itself. Linux retransmits a lost packet
	// after 200 ms and a round trip, and that is no sickness.
	longDelay = 240
	// retransmitAfter is that timeout with the slack of the kernel's timers, and maxRoundTrip the largest
	// round-trip time that is added to it.
	retransmitAfter = 220
	maxRoundTrip    = 200
	// repeatWithin is the largest gap between the delays of one series.
	repeatWithin = 3000
	// A node's delays count as the noise of the cluster for noiseWithin, up to a number of maxNoise.
	noiseWithin = 60_000
	maxNoise    = 100
)

// longDelayAt returns longDelay for a follower with this round-trip time. One lost packet costs up to
// three round trips: one in the timeout, one for the packet itself, and one for the data behind it,
// because TCP restarts with a window of one packet.
func longDelayAt(roundTrip int64) int64 {
	return max(longDelay, retransmitAfter+3*min(roundTrip, maxRoundTrip))
}

// delays is the recent history of the delays of one node.
type delays struct {
	from, to int64   // start and end of the last delay
	series   int     // number of delays in the series that ends with the last one
	noise    []int64 // times of the recent delays during which the node was not demoted
}

// add notes a new delay. The series of a demoted node continues for as long as its demotion does.
func (d *delays) add(from, to int64, demoted bool) {
	if from-d.to > repeatWithin && !demoted {
		d.series = 0
	}
	d.series++
	d.from, d.to = from, to
	if !demoted {
		d.noise = append(d.noise, to)
	}
	d.countNoise(to)
}

// countNoise forgets the old part of noise, and returns the length of the rest.
func (d *delays) countNoise(now int64) int {
	for len(d.noise) > 0 && (now-d.noise[0] > noiseWithin || len(d.noise) > maxNoise) {
		d.noise = d.noise[1:]
	}
	return len(d.noise)
}

// delaysByNode has one kind of delays for all nodes.
type delaysByNode map[int32]*delays

func (all *delaysByNode) of(node int32) *delays {
	if *all == nil {
		*all = delaysByNode{}
	}
	if (*all)[node] == nil {
		(*all)[node] = new(delays)
	}
	return (*all)[node]
}

// repeats reports whether the last series of a node has at least so many delays, and stands out from the
// noise. A lossy network or a busy host delays each node now and then, and some of these delays fall
// close together by chance. So the series must be longer than any other node's delays of a whole minute.
func (all *delaysByNode) repeats(node int32, least int, now int64) bool {
	for other, d := range *all {
		if other != node {
			least = max(least, d.countNoise(now)+1)
		}
	}
	return all.of(node).series >= least
}
