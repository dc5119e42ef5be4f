package quorum

import (
	"encoding/binary"

	"github.com/millrace/millrace/wire/record"
	"go.etcd.io/raft/v3/raftpb"
)

// Raft takes two entries with the same index and term for equal, because a term has one leader. A
// voter that returns from an unrecognised snapshot of its volume has forgotten its vote, and can
// help to elect a second leader in that term. A member with entries of the first leader would then
// keep them, and apply those of the second one on top. So a member compares the contents, too: of
// the entries that it gets and already has, and of those before them, whose checksums the leader
// sends.
//
// The checksums are the context of a MsgApp, which Raft and older releases ignore. Each has four
// bytes. The first is that of the entry at the index of the message, and the others go backwards.
// They end with an entry that has a timestamp, which no other history shares.

// maxChecksums limits the checksums in a message.
const maxChecksums = 16

// sentChecksums keeps the last list of a leader, because most members get the same one.
type sentChecksums struct {
	of   entryID
	list []byte
}

func hasTimestamp(e *raftpb.Entry) bool {
	return e.GetType() == raftpb.EntryNormal && len(e.GetData()) > 0
}

// checksumOf leaves out the offset and the term of a batch, which only the stored copy has.
func checksumOf(e *raftpb.Entry) uint32 {
	if hasTimestamp(e) {
		return record.Batch(e.GetData()).CRC()
	}
	return record.CRC32C(e.GetData())
}

// entryAt returns an entry of the log. It returns nil if the log lacks it, or if a read of the
// files might wait for a blocked write.
func (d *disk) entryAt(index uint64) *raftpb.Entry {
	if index <= d.first || index > d.known || (d.inMemory(d.known) && !d.inMemory(index-1)) {
		return nil
	}
	entries, err := d.Entries(index, index+1, 1)
	if err != nil { // Raft reports the error if it needs the entry
		return nil
	}
	return entries[0]
}

// addChecksums adds the checksums to a MsgApp of the leader, until the receiver has got entries
// after the first one that it has acknowledged. It has compared or received all later ones.
func (v *voter) addChecksums(m *raftpb.Message) {
	if c := v.contacts[m.GetTo()]; c != nil && c.end > 0 && m.GetIndex() > c.firstEnd {
		return
	}
	if of := (entryID{m.GetLogTerm(), m.GetIndex()}); v.checksums.of != of || v.checksums.list == nil {
		v.checksums = sentChecksums{of: of}
		for back := range min(of.index, maxChecksums) {
			e := v.disk.entryAt(of.index - back)
			if e == nil {
				break
			}
			v.checksums.list = binary.BigEndian.AppendUint32(v.checksums.list, checksumOf(e))
			if hasTimestamp(e) {
				break
			}
		}
	}
	m.Context = v.checksums.list
}

// showsAnotherHistory reports whether a MsgApp proves that the leader's log has another content
// than this one at the same index and term.
func (v *voter) showsAnotherHistory(m *raftpb.Message) bool {
	for _, e := range m.GetEntries() {
		own := v.disk.entryAt(e.GetIndex())
		if own != nil && own.GetTerm() == e.GetTerm() && checksumOf(own) != checksumOf(e) {
			return true
		}
	}
	sums := m.GetContext()
	for index := m.GetIndex(); len(sums) >= 4; index-- {
		own := v.disk.entryAt(index)
		if own == nil || (index == m.GetIndex() && own.GetTerm() != m.GetLogTerm()) {
			break
		}
		if checksumOf(own) != binary.BigEndian.Uint32(sums) {
			return true
		}
		sums = sums[4:]
	}
	return false
}
