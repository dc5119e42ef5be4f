package group

import (
	"strings"

	"github.com/millrace/millrace/wire"
)

// Kind is the protocol by which the members of a group get their work.
type Kind byte

const (
	Classic  Kind = iota // JoinGroup and SyncGroup; a member assigns
	Consumer             // KIP-848
	Share                // KIP-932
	Streams              // KIP-1071
)

var kindNames = [...]string{Classic: "classic", Consumer: "consumer", Share: "share", Streams: "streams"}

// String returns the type of the group as in ListGroups.
func (k Kind) String() string { return kindNames[k] }

// membership is the part of a group that depends on its kind. The offsets know only these methods.
type membership interface {
	kind() Kind
	listing() Listing
	count() int // members
	isEmpty() bool
	emptySince() int64 // wall time at which the last member left; 0 or -1: unknown

	// The checks return the code with which a whole request is refused, or None.
	checkCommit(now int64, r *CommitRequest) wire.Code
	checkFetch(r *FetchRequest) wire.Code
	checkDeleteOffsets() wire.Code
	// wants reports whether members may use the offsets of a topic.
	wants(topic string) bool
	retention() retention

	// loaded starts the timers after a replay.
	loaded(now int64)
	// emitTombstones emits a tombstone for each record of the membership, and applies none.
	emitTombstones()
	// release stops the timers. The membership is not used afterwards.
	release()
	print(b *strings.Builder)
}

// retention says what may expire in a group now. Times are wall times in ms.
type retention struct {
	ofOffsets bool // offsets of topics that no member wants may expire
	ofGroup   bool // the group is removed when it has neither members nor offsets
	// from is the start of the retention of all offsets. With -1 each offset counts from its commit,
	// or from notBefore if that is later.
	from, notBefore int64
}

// find returns the membership of a group if it has the type T, or else nil.
func find[T membership](s *Shard, groupID string) (m T) {
	if g := s.groups[groupID]; g != nil {
		m, _ = g.membership.(T)
	}
	return m
}
