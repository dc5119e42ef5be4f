package broker

import (
	"github.com/millrace/millrace/internal/storage/filler"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire/record"
)

// A filler takes the place of lost records, and is alone in its segment. Some consumers misread a
// response with only such an empty batch: kafkajs 2.2 never advances, and kafka-go 0.4 jumps back to
// offset 1. So a fetch continues behind a filler, unless Millrace's own tools send it, which copy
// fillers.
//
// A filler at the end of the log has nothing behind it. A consumer that does not get it never reaches
// the end offset, for which many applications wait. So consumers get that one, with two precautions
// for a client that may be one of the two:
//
//   - kafka-go does not get it, and is recognised by its version of Fetch.
//   - kafkajs cannot be told from aiokafka, which needs the filler. Both get it, but it does not
//     end the wait for records. kafkajs then repeats its fetch no faster than at the end of any log.
const (
	fillerFetchVersion  = 12 // the first version that the two clients lack
	kafkaGoFetchVersion = 10
)

// mayMisreadFillers reports whether the client may be kafkajs or kafka-go. Neither names its
// software in ApiVersions. It must be called on the event loop.
func (c *call) mayMisreadFillers() bool {
	return c.header.Version < fillerFetchVersion && c.client.software == ""
}

// skipFillers continues a read whose result may be a filler. It changes the offset in o.
func (s *fetch) skipFillers(part *fetchPart, o *replica.ReadOptions) {
	part.isUncounted = false
	for part.err == nil && part.got.Slice.Length == record.HeaderSize {
		h := make(record.Batch, record.HeaderSize)
		if _, err := part.got.Slice.ReadAt(h, 0); err != nil || !filler.OfAnyRelease(h) || h.NextOffset() <= o.Offset {
			return
		}
		isLast := h.NextOffset() >= part.got.Bound
		if s.isOwnClient || (isLast && !s.mayMisreadFillers) {
			return
		}
		if isLast && s.c.header.Version != kafkaGoFetchVersion {
			part.isUncounted = true
			return
		}
		part.release()
		if isLast {
			return
		}
		o.Offset, o.LastFetchedEpoch = h.NextOffset(), -1 // the first read has compared the epoch
		part.err = part.p.Read(o, &part.got)
	}
}
