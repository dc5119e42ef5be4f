// Package share decides for share groups (KIP-932), whose members read the same partitions and
// acknowledge single records. It has three parts:
//
//   - A [Partition] lives at the leader of a partition. It knows which member has locked which
//     records, and how often each record was delivered.
//   - [Sessions] has the share sessions of one broker.
//   - A [Shard] is the share coordinator of one partition of __share_group_state. It stores the
//     states of share partitions, so that a new leader continues where the last one stopped.
//
// The package is pure. It gets the time as an argument, starts no goroutine and takes no lock. The
// members of a share group and their assignments belong to package group.
//
// docs/design/coordinators.md describes the design as a whole.
package share

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/wire"
)

// TopicPartition identifies a partition. It has the id of the topic, so that a new topic with the
// name of a deleted one starts without state.
type TopicPartition struct {
	Topic wire.UUID
	Index int32
}

// Key identifies a share partition: the state of one group in one partition.
type Key struct {
	Group string
	TopicPartition
}

// String returns the key as FindCoordinator has it. Its hash selects the share coordinator.
func (k Key) String() string {
	return k.Group + ":" + k.Topic.String() + ":" + strconv.Itoa(int(k.Index))
}

// ParseKey reads the result of Key.String. The id of the group may contain colons.
func ParseKey(s string) (k Key, ok bool) {
	last := strings.LastIndexByte(s, ':')
	first := strings.LastIndexByte(s[:max(last, 0)], ':')
	if first < 0 || strings.TrimSpace(s[:first]) == "" {
		return Key{}, false
	}
	topic, errTopic := wire.ParseUUID(s[first+1 : last])
	index, errIndex := strconv.ParseInt(s[last+1:], 10, 32)
	if errTopic != nil || errIndex != nil {
		return Key{}, false
	}
	return Key{s[:first], TopicPartition{topic, int32(index)}}, true
}

func (k Key) compare(other Key) int {
	return cmp.Or(cmp.Compare(k.Group, other.Group), slices.Compare(k.Topic[:], other.Topic[:]), cmp.Compare(k.Index, other.Index))
}

// RecordState is the state of a record in a share partition. The numbers are Kafka's.
type RecordState int8

// The states of a record. Acknowledged and Archived are final.
const (
	Available    RecordState = iota // the next fetch may acquire the record
	Acquired                        // a member holds a lock; in a write: the delivery does not count
	Acknowledged                    // a member has accepted the record
	Archiving                       // the record waits for its dead letter
	Archived                        // the record is not delivered again
)

func (s RecordState) final() bool { return s == Acknowledged || s == Archived }

// String returns the name of the state.
func (s RecordState) String() string {
	if s < Available || s > Archived {
		return fmt.Sprintf("state %d", int8(s))
	}
	return [...]string{"available", "acquired", "acknowledged", "archiving", "archived"}[s]
}

// Range has records with the same state and delivery count. Last is inclusive, as in Kafka's
// requests and records.
type Range struct {
	First, Last int64
	State       RecordState
	Deliveries  int16
}

// String returns the range as text, such as "5-9 available x2".
func (r Range) String() string {
	return fmt.Sprintf("%d-%d %s x%d", r.First, r.Last, r.State, r.Deliveries)
}

// NoOffset is the start offset of a share partition that no leader has read yet.
const NoOffset = -1

// State is the stored state of a share partition, or a change of it.
type State struct {
	// StateEpoch rises when the group coordinator sets the start offset. It fences older states.
	StateEpoch int32
	// LeaderEpoch is that of the last leader that has read the state. It fences older leaders.
	LeaderEpoch int32
	Start       int64   // all records below this offset are final; NoOffset: unknown, or unchanged
	Complete    int32   // number of final records from Start on; -1: unknown
	Ranges      []Range // ascending; a record that is in none of them was never delivered
}

// Lag returns the number of records below end that are not final, or -1 if it is unknown.
func (s *State) Lag(end int64) int64 {
	if s.Start < 0 || s.Complete < 0 || end < 0 {
		return -1
	}
	return max(end-s.Start-int64(s.Complete), 0)
}

// Error is an error code with a message for the client.
type Error struct {
	Code    wire.Code
	Message string
}

// Error returns the message.
func (e *Error) Error() string { return e.Message }

// Unwrap returns the code.
func (e *Error) Unwrap() error { return e.Code }
