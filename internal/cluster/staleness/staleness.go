// Package staleness finds a broker that stands still while its process runs, and decides what the
// broker does about it. The package is pure.
//
// A Watch follows its metadata: the link from the controller may fail in that direction only, and the
// broker would lead and authenticate with old metadata. A Timer follows a disk or an event loop.
// Decide turns their times into steps: a demotion, sending clients away, and at last a fence.
package staleness

// steps is the least number of heartbeats after which a broker is stale. So a pause of the observer
// makes no broker stale.
const steps = 10

// A Watch follows the metadata of one broker. The controller and the broker each have one. The zero
// value is ready for use.
type Watch struct {
	applied int64 // index of the broker's image at the last heartbeat
	heardAt int64 // time of the last heartbeat, in ms
	waited  int64 // ms for which the broker has been behind without progress
	needed  int64 // index that ends the staleness; 0 while the broker is not stale

	exemptUntil int64 // end of the exemption from the fence, in ms
}

// Note records a heartbeat. applied and newest are the indexes of the images of the broker and of the
// controller. The broker becomes stale when it has been behind for limit ms without any progress. It stays
// stale until it has applied all that it has missed meanwhile. Note reports whether Stale has changed.
func (w *Watch) Note(applied, newest, now, limit int64) (changed bool) {
	was := w.Stale()
	if applied != w.applied || applied >= newest {
		w.waited = 0
	} else {
		w.waited += min(now-w.heardAt, limit/steps)
	}
	w.applied, w.heardAt = applied, now
	if w.waited >= limit {
		w.needed = newest
	} else if applied >= w.needed {
		w.needed = 0
	}
	return w.Stale() != was
}

// Behind returns the time in ms for which the broker has been behind without progress. applied is the
// index of its present image.
func (w *Watch) Behind(applied int64) int64 {
	if applied != w.applied {
		return 0
	}
	return w.waited
}

// Stale reports whether the broker must neither lead nor serve clients.
func (w *Watch) Stale() bool { return w.needed > 0 }
