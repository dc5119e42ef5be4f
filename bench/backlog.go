package bench

import "time"

// readFrom returns the time from which consumers may read. With a backlog that is the start of the
// window.
func (r *run) readFrom() time.Duration {
	if r.spec.Backlog > 0 {
		return r.span.from
	}
	return 0
}

// caughtUp returns the time from the start of the window until every group had read every partition
// to its end. It returns 0 if a group never did.
func (r *run) caughtUp() time.Duration {
	var last time.Duration
	for _, group := range r.trackers {
		for _, t := range group {
			if !r.reads(t) {
				continue
			}
			at := time.Duration(t.caughtUp.Load())
			if at == 0 {
				return 0
			}
			last = max(last, at)
		}
	}
	return max(0, last-r.span.from)
}

// noteBacklogEnds tells the trackers of a share group where the backlog ends.
func (r *run) noteBacklogEnds() {
	if r.spec.Backlog == 0 || r.spec.GroupType != "share" {
		return
	}
	for _, group := range r.trackers {
		for _, t := range group {
			t.backlogEnd = t.position.Load()
			for _, log := range partOf(r.sentLogs, t.topic, r.spec.Producers) {
				t.backlogEnd += log.partitions[t.partition].next
			}
		}
	}
}
