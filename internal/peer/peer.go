// Package peer connects brokers with each other. A [Link] carries messages and responses. A
// [Stream] carries the records of partitions from a leader to a follower.
//
// The follower opens a stream and identifies itself (Hello). It subscribes to each partition with
// the end of its log and the epoch of its last record (Subscribe). The leader compares them with
// its own log. It responds with Subscribed, or tells the follower how to change its log first
// (Diverge, OutOfRange, Compacted), or Refused. After Subscribed the leader sends batches from its
// log (Data), several ahead of the follower's cumulative acknowledgements (Ack). Each Data frame
// has the high watermark. Marks carry it when there is no data.
//
// A handle names one subscription. The follower chooses a larger one each time. So frames of an
// earlier subscription, which may belong to an old leader epoch or to a log that was truncated
// since, are recognised and dropped.
//
// From level 9 on, a leader whose stream is saturated asks for additional ones (Widen); see [Width].
// They carry Data, Part, Gap, GivenUp and Ping for the subscriptions of the first stream, and Receipt
// and Echo in the other direction. All other frames stay on the first stream. The leader closes an
// additional stream when it no longer needs it, or when the first one ends.
package peer

import "github.com/millrace/millrace/wire"

// Kind of a frame.
type Kind uint8

const (
	Hello     Kind = iota + 1 // follower: its identity and the expected leader; the first frame
	Subscribe                 // follower: the end of its log
	// Leader: Data follows. BaseOffset is the end of its log when its epoch began. Detail is
	// CompactionChecked or 0. Code is AwaitsFlush or 0.
	Subscribed
	// Leader: Detail is its largest epoch up to the follower's last one, and BaseOffset the end of
	// that epoch. The Code OffsetOutOfRange means that compaction may have removed later epochs there.
	Diverge
	// Leader: the records behind the follower's end were deleted. BaseOffset is the first batch
	// that is left. With the Code OffsetMovedToTieredStorage it is the end of a segment in the bucket,
	// whose index has the producers there. Detail is LostStart or 0.
	OutOfRange
	Refused // leader: Code is the reason; handle 0 means the whole stream
	// Leader: batches. Detail is the number of offsets from BaseOffset on. Code is AwaitsFlush or 0.
	Data
	Ack   // follower: the ends of its logs; Detail is Buffered or 0
	Marks // leader: high watermarks without Data
	// Follower: it rejects the data at BaseOffset. Code says whether the data is wrong or the disk
	// is full.
	Nack
	Heartbeat // both: nothing else was sent for a while; see liveness
	// Leader, only to a follower that has reported its Compaction. Without a Code, the follower
	// stores LogStart as its RemovedTo and HighWatermark as its CompactedTo. With a Code it may have
	// missed a tombstone or a marker: after OffsetOutOfRange it is copied again from BaseOffset,
	// and after ReplicaNotAvailable it asks again later.
	Compacted
	Want    // both: a request for a range of offsets; see piece.go
	Piece   // both: the response to a Want
	Part    // leader: a part of a Data frame; see parts.go
	Receipt // follower: one more Part has arrived; BaseOffset is its clock in seconds
	GivenUp // both: BaseOffset is the time in ms at which an operator has last given up records
	// Leader: BaseOffset is the number of bytes of records before this frame on its stream, and HighWatermark
	// the leader's clock in µs. See Meter.
	Ping
	Echo  // follower: a Ping has arrived; the other fields are those of the Ping
	Widen // leader: Detail is the number of additional streams that the follower should open
	Start // follower: LogStart is the first offset that it can serve to consumers
	// Leader, from level 13 on: its log has no records from BaseOffset up to HighWatermark, exclusive, and
	// no Data frame can span that gap. The follower raises the end of its log and acknowledges it.
	Gap
	lastKind = Gap
)

// Additional is the Detail of the Hello of a stream that the follower has opened after a Widen.
const Additional = 1

// AwaitsFlush is the Code of Subscribed and Data from a leader that counts only flushed records. The
// follower then flushes, even if its own settings give the topic another durability. Release 0.3.0
// and earlier ones do not read the Code of these frames.
const AwaitsFlush wire.Code = 1

func (k Kind) String() string {
	names := [...]string{
		"none", "hello", "subscribe", "subscribed", "diverge", "out of range", "refused", "data", "ack", "marks", "nack", "heartbeat", "compacted",
		"want", "piece", "part", "receipt", "given up", "ping", "echo", "widen", "start", "gap",
	}
	if int(k) < len(names) {
		return names[k]
	}
	return "unknown"
}

// Limits of a frame's body.
const (
	MaxData    = 128 << 20 // a batch that is larger than the window travels alone
	MaxEntries = 2048      // entries of an Ack or Marks
)
