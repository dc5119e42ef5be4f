package staleness

// Times in ms.
const (
	// stalledAfter is the time without progress after which a broker cannot replace another one.
	stalledAfter = 1000
	// exemptFor is the time for which an exemption outlasts its cause, because the brokers reconnect
	// one by one when the network recovers.
	exemptFor = 3000
)

// CanReplace reports whether this broker gets the metadata that another one lacks, so that it would
// learn of the leaderships that it inherits.
func (w *Watch) CanReplace(other *Watch) bool {
	return w.applied > other.applied && w.waited < stalledAfter
}

// Exempt reports whether a broker that gets no metadata keeps serving, because no other broker could
// take over. The controller calls it after Note. replaceable is called only for a stalled broker.
func (w *Watch) Exempt(replaceable func() bool) bool {
	if (w.waited >= stalledAfter || w.Stale()) && !replaceable() {
		w.exemptUntil = w.heardAt + exemptFor
	}
	return w.heardAt < w.exemptUntil
}
