package broker

// Fetch, ListOffsets, OffsetForLeaderEpoch, ShareFetch and ShareAcknowledge are served on the event
// loop, because most of them name few partitions. Decoding and encoding cannot pause, so a worker
// does them for a request with many partitions.

const (
	// maxPartsAtOnce is the number of partitions that an event loop decodes, lists or encodes without
	// a pause. That takes less than half a millisecond.
	maxPartsAtOnce = 1024
	// fetchEntryBytes is about the size of a partition in a Fetch, and smallEntryBytes that in one of
	// the other requests.
	fetchEntryBytes = 40
	smallEntryBytes = 16
)

// computeFor gives a worker a job that handles so many partitions in memory.
func (n *common) computeFor(partitions int, job func()) {
	if partitions <= 4*maxPartsAtOnce {
		n.workers.Check.Go(job)
	} else {
		n.workers.Large.Go(job)
	}
}

// decodeBySize calls decode, on a worker if the request is large, and then serve on the event loop.
// Views of the frame are valid until serve returns. An error of decode fails the call instead.
func (c *call) decodeBySize(decode func() error, serve func()) {
	finish := func(err error) {
		if err != nil {
			c.fail(err)
			return
		}
		serve()
	}
	partitions := len(c.body) / smallEntryBytes
	if partitions <= maxPartsAtOnce || c.client.node { // other nodes divide their requests, and must not wait
		finish(decode())
		return
	}
	conn, reply := c.conn, c.reply // the call may be in use again when serve returns
	c.keep()
	conn.Hold()
	c.node.computeFor(partitions, func() {
		err := decode()
		conn.Post(func() {
			conn.Unhold()
			finish(err)
			reply.ReleaseFrame()
		})
	})
}

// encodeBySize calls respond, on a worker if the response has many partitions.
func (c *call) encodeBySize(partitions int, respond func()) {
	if partitions <= maxPartsAtOnce {
		respond()
		return
	}
	c.node.computeFor(partitions, respond)
}
