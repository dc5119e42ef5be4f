package meta

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/wire"
)

// ForwardedRecord remembers that the controller has decided a request which a broker may send
// again. It is part of that decision. Each process of a broker numbers its requests from 1 on.
type ForwardedRecord struct {
	Broker int32
	// Incarnation identifies the process. Another one replaces all that the image has for the
	// broker, and zero removes it.
	Incarnation wire.UUID
	// Oldest is the lowest number that the broker still waits for. The image forgets the lower
	// ones.
	Oldest int64
	// Sequence is the number of the decided request. 0: the record only raises Oldest.
	Sequence int64
	// Response is the response for a repetition. It is empty if it was too large.
	Response []byte
}

func (ForwardedRecord) kind() kind { return kindForwarded }

// Forwarded returns the remembered requests by broker. The first element of each list has Oldest
// and no request. The others are ordered by Sequence. The caller must not change the map or the
// lists.
func (im *Image) Forwarded() map[int32][]ForwardedRecord { return im.forwarded }

func (r *ForwardedRecord) append(dst []byte) []byte {
	dst = appendVarints(dst, int64(r.Broker))
	dst = append(dst, r.Incarnation[:]...)
	dst = appendVarints(dst, r.Oldest, r.Sequence)
	return appendBytes(dst, r.Response)
}

func (d *decoder) forwarded() ForwardedRecord {
	return ForwardedRecord{Broker: d.int32(), Incarnation: d.uuid(), Oldest: d.int64(), Sequence: d.int64(), Response: d.bytes()}
}

func (r *ForwardedRecord) describe() string {
	return fmt.Sprintf("forwarded broker=%d incarnation=%s oldest=%d sequence=%d bytes=%d", r.Broker, r.Incarnation, r.Oldest, r.Sequence, len(r.Response))
}

func (e *edit) rememberForwarded(r ForwardedRecord) error {
	all := map[int32][]ForwardedRecord{}
	maps.Copy(all, e.forwarded)
	e.forwarded = all
	if r.Incarnation.IsZero() {
		delete(all, r.Broker)
		return nil
	}
	head := ForwardedRecord{Broker: r.Broker, Incarnation: r.Incarnation, Oldest: max(r.Oldest, 1)}
	var requests []ForwardedRecord
	if old := all[r.Broker]; old != nil && old[0].Incarnation == r.Incarnation {
		head.Oldest = max(head.Oldest, old[0].Oldest)
		requests = old[1:]
	}
	bySequence := func(r ForwardedRecord, sequence int64) int { return cmp.Compare(r.Sequence, sequence) }
	first, _ := slices.BinarySearchFunc(requests, head.Oldest, bySequence)
	list := append([]ForwardedRecord{head}, requests[first:]...)
	if r.Sequence != 0 {
		at, found := slices.BinarySearchFunc(list, r.Sequence, bySequence)
		if found || r.Sequence < head.Oldest {
			return fmt.Errorf("the request %d of broker %d is decided or has ended", r.Sequence, r.Broker)
		}
		r.Oldest = 0
		list = slices.Insert(list, at, r)
	}
	all[r.Broker] = list
	return nil
}

// eachForwarded calls f with the records that create the remembered requests.
func (im *Image) eachForwarded(f func(Record)) {
	for _, id := range slices.Sorted(maps.Keys(im.forwarded)) {
		for _, r := range im.forwarded[id] {
			f(r)
		}
	}
}
