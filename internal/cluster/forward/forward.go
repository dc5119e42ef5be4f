// Package forward lets a request take effect once, although a broker sends it to the controller
// several times. It reads no clock and sends nothing.
//
// A broker repeats a request when it has got no response. The controller may have decided the first
// copy, or may still get it. These steps make that harmless:
//
//  1. The broker numbers the request (Sender). Each copy has that number, and the number of the
//     oldest request for which the broker still waits (ID).
//  2. The controller writes number and response into the same entry of the metadata log as the
//     decision (Once). So each later controller has both or none, and responds to a copy from
//     there.
//  3. The image forgets the requests below the oldest one, and refuses late copies of them. The
//     next request of the broker raises that number. An idle broker sends a release instead.
//  4. The controller forgets the requests of a broker that has died (Expiry).
//
// No step needs a clock to be safe. A request that is forgotten too early gets ErrUnknown.
package forward

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// Level is the level from which a cluster remembers requests.
const Level int16 = 7

// Limits of the memory for one broker.
const (
	// Window is the largest distance between the oldest and the newest number.
	Window = 4096
	// MaxBytes is the size of all responses. A request beyond it is remembered without its
	// response.
	MaxBytes = 4 << 20
)

// ID identifies a request in all its copies. The nodes exchange it as JSON, so the names of the
// fields must stay.
type ID struct {
	Broker      int32
	Incarnation wire.UUID
	Sequence    int64 // 0 in a release
	Oldest      int64 // lowest number for which the broker still waits
	// Repeated reports that an earlier copy may be decided, or on its way.
	Repeated bool `json:",omitempty"`
}

// These errors have the code REQUEST_TIMED_OUT. After NOT_CONTROLLER a client would repeat the
// request.
var (
	// ErrUnknown is the result of a request that may have taken effect, or may still do so.
	ErrUnknown = &meta.Refusal{Code: wire.RequestTimedOut,
		Message: "The controller has not confirmed the request, which may still have taken effect. Check that before you repeat it."}
	errResponseLost = &meta.Refusal{Code: wire.RequestTimedOut, Message: fmt.Sprintf(
		"The request was decided, but its lost response exceeds the %d bytes that the controller keeps. Check its effect before you repeat it.", MaxBytes)}
)

// Decided is the error of a copy whose request was decided before.
type Decided struct {
	Response []byte // it must not be changed
}

func (*Decided) Error() string { return "forward: the request was decided before" }

// Propose is quorum.Quorum.Propose.
type Propose func(decide func(im *meta.Image, now int64) ([]meta.Record, error), done func(im *meta.Image, err error))

// Once returns a Propose that decides the request only if no other copy of it was decided.
// Otherwise done gets a *Decided. A request may make several proposals, of which only the last may
// succeed.
//
// response runs right after the decision, with its error. It returns the response for later copies,
// which must have no secrets and must not be empty. Without an id, Once returns propose.
func Once(propose Propose, id *ID, response func(err error) []byte) Propose {
	if id == nil {
		return propose
	}
	return func(decide func(*meta.Image, int64) ([]meta.Record, error), done func(*meta.Image, error)) {
		var result error // it is valid only when the entries that the decision has seen are committed
		propose(func(im *meta.Image, now int64) (records []meta.Record, _ error) {
			if result = id.check(im); result != nil {
				return nil, nil
			}
			if records, result = decide(im, now); result != nil {
				records = nil
			}
			// A decision without effect is remembered only if an earlier copy could still have one.
			if len(records) == 0 && (!id.Repeated || !isFinal(result)) {
				return nil, nil
			}
			return append(slices.Clip(records), id.record(im, response(result))), nil
		}, func(im *meta.Image, err error) { done(im, cmp.Or(err, result)) })
	}
}

// isFinal reports whether the broker passes a result on. Otherwise it repeats the request.
func isFinal(err error) bool {
	var code wire.Code
	return err == nil || (errors.As(err, &code) && code != wire.NotController)
}

// remembered returns the lowest number that the image accepts from this process, and its requests.
func (id *ID) remembered(im *meta.Image) (oldest int64, requests []meta.ForwardedRecord) {
	if list := im.Forwarded()[id.Broker]; list != nil && list[0].Incarnation == id.Incarnation {
		return list[0].Oldest, list[1:]
	}
	return 1, nil
}

// isCurrent reports whether the cluster remembers the requests of this process.
func (id *ID) isCurrent(im *meta.Image) bool {
	b := im.Broker(id.Broker)
	return im.Level() >= Level && b != nil && b.Incarnation == id.Incarnation && !id.Incarnation.IsZero()
}

// check returns an error if the request must not be decided.
func (id *ID) check(im *meta.Image) error {
	oldest, requests := id.remembered(im)
	at, found := slices.BinarySearchFunc(requests, id.Sequence, func(r meta.ForwardedRecord, sequence int64) int { return cmp.Compare(r.Sequence, sequence) })
	oldest = max(oldest, id.Oldest)
	switch {
	case found && len(requests[at].Response) == 0:
		return errResponseLost
	case found:
		return &Decided{requests[at].Response}
	case !id.isCurrent(im) || id.Sequence < oldest || id.Sequence-oldest >= Window:
		return ErrUnknown
	}
	return nil
}

func (id *ID) record(im *meta.Image, response []byte) meta.Record {
	size := len(response)
	_, requests := id.remembered(im)
	for i := range requests {
		if requests[i].Sequence >= id.Oldest {
			size += len(requests[i].Response)
		}
	}
	if size > MaxBytes {
		response = nil
	}
	return meta.ForwardedRecord{Broker: id.Broker, Incarnation: id.Incarnation, Oldest: id.Oldest, Sequence: id.Sequence, Response: response}
}

// Release returns the records that forget the requests below id.Oldest, and refuse their late
// copies.
func Release(im *meta.Image, id *ID) []meta.Record {
	if oldest, _ := id.remembered(im); id.Oldest <= oldest || !id.isCurrent(im) {
		return nil
	}
	return []meta.Record{meta.ForwardedRecord{Broker: id.Broker, Incarnation: id.Incarnation, Oldest: id.Oldest}}
}
