package logdirs

// stallAfter is the time in ms after which a disk counts as stalled, if a sync waits and none ends.
const stallAfter = 10_000

// stall distinguishes a disk that has stopped from a slow one.
type stall struct {
	ended uint64 // number of finished syncs at the last look
	since int64  // ms: the last time at which a sync ended or none was waiting
	told  bool
}

// look reports whether the disk is stalled.
func (s *stall) look(ended uint64, waiting bool, now int64) bool {
	if !waiting || ended != s.ended || s.since == 0 {
		s.ended, s.since = ended, now
	}
	return now-s.since >= stallAfter
}

// Stalled reports whether a disk does not respond, and logs each change. now is in ms. Only one
// goroutine may call it.
func (s *Set) Stalled(now int64) (found bool) {
	for i, d := range s.All {
		ended, waiting := d.Syncs()
		stalled := s.stalls[i].look(ended, waiting, now)
		if stalled != s.stalls[i].told {
			s.stalls[i].told = stalled
			if stalled {
				s.o.Dir.Log.Error("a disk does not respond: a sync has been waiting for ten seconds, and none has ended", "dir", d.Path())
			} else {
				s.o.Dir.Log.Info("the disk responds again", "dir", d.Path())
			}
		}
		found = found || stalled
	}
	return found
}
