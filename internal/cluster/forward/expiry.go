package forward

import (
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// forgetAfter is the time in ms after which no broker repeats a request, with room for slow clocks.
const forgetAfter = int64(2 * Longest / time.Millisecond)

// Expiry finds the requests that a broker does not release, because it has died. The zero value is
// ready for use. Each node has its own, so a new controller may wait again.
type Expiry struct {
	seen map[int32]sighting // sightings by broker
}

// sighting is the first time at which a request was the newest one of its broker.
type sighting struct {
	incarnation wire.UUID
	sequence    int64 // 0: the broker has no request
	at          int64
}

// Due returns the records that forget such requests. now is in ms on a monotonic clock.
func (e *Expiry) Due(im *meta.Image, now int64) (records []meta.Record) {
	all := im.Forwarded()
	before := e.seen
	e.seen = make(map[int32]sighting, len(all))
	for _, id := range slices.Sorted(maps.Keys(all)) {
		newest := all[id][len(all[id])-1]
		s := before[id]
		if s.incarnation != newest.Incarnation || s.sequence != newest.Sequence {
			s = sighting{newest.Incarnation, newest.Sequence, now}
		}
		e.seen[id] = s
		b, expired := im.Broker(id), now-s.at >= forgetAfter
		restarted := b != nil && b.Incarnation != s.incarnation
		// A broker that has unregistered itself may still repeat that request.
		if restarted || (b == nil && expired) {
			records = append(records, meta.ForwardedRecord{Broker: id})
		} else if expired && s.sequence != 0 {
			records = append(records, meta.ForwardedRecord{Broker: id, Incarnation: s.incarnation, Oldest: s.sequence + 1})
		}
	}
	return records
}
