package quorum

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// Transport carries messages to other voters. It may lose, repeat and reorder them. It must not
// block.
type Transport interface {
	// Send sends a message to the voter with that id. The transport may keep the slice.
	Send(to int32, message []byte)
}

// A message is a message of Raft between two voters, with the ids of their log directories. to is
// zero while the sender does not know it:
//
//	0        4      20   36
//	| crc32c | from | to | raftpb.Message |     the checksum covers all bytes after it
const messageHeader = 36

// Prepare makes protobuf initialise itself, which it otherwise does in Open. A program may call it
// while it waits for its disks. Only speed depends on it.
func Prepare() {
	proto.Equal(&raftpb.ConfState{}, &raftpb.ConfState{})
	proto.Size(&raftpb.Entry{})
}

func appendMessage(dst []byte, from, to wire.UUID, m *raftpb.Message) ([]byte, error) {
	at := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	dst = append(dst, from[:]...)
	dst = append(dst, to[:]...)
	dst, err := proto.MarshalOptions{}.MarshalAppend(dst, m)
	if err != nil {
		return nil, err
	}
	sealMessage(dst[at:])
	return dst, nil
}

// sealMessage writes the checksum into the message.
func sealMessage(b []byte) []byte {
	binary.BigEndian.PutUint32(b, record.CRC32C(b[4:]))
	return b
}

// received is a message from another voter.
type received struct {
	from, to wire.UUID // ids of the log directories
	message  *raftpb.Message
}

// parseMessage decodes a message. It checks everything on which the voter relies later.
func parseMessage(b []byte) (r received, err error) {
	if len(b) < messageHeader || record.CRC32C(b[4:]) != binary.BigEndian.Uint32(b) {
		return r, errors.New("quorum: a message whose checksum does not match")
	}
	r.from = wire.UUID(b[4:20])
	r.to = wire.UUID(b[20:messageHeader])
	r.message = &raftpb.Message{}
	if err := proto.Unmarshal(b[messageHeader:], r.message); err != nil {
		return r, fmt.Errorf("quorum: %w", err)
	}
	m := r.message
	switch m.GetType() {
	case raftpb.MsgApp:
		for i, e := range m.GetEntries() {
			if e == nil || e.GetIndex() != m.GetIndex()+1+uint64(i) {
				return r, fmt.Errorf("quorum: entry %d of a message does not follow index %d", i, m.GetIndex())
			}
			if err := checkEntry(e); err != nil {
				return r, fmt.Errorf("quorum: entry %d: %w", e.GetIndex(), err)
			}
		}
	case raftpb.MsgSnap:
		if _, err := decodeSnapshot(m.GetSnapshot().GetData()); err != nil {
			return r, fmt.Errorf("quorum: %w", err)
		}
	case raftpb.MsgAppResp, raftpb.MsgVote, raftpb.MsgVoteResp, raftpb.MsgPreVote, raftpb.MsgPreVoteResp, raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp,
		raftpb.MsgTimeoutNow:
	default:
		return r, fmt.Errorf("quorum: a message has the unexpected type %s", m.GetType())
	}
	return r, nil
}

// checkEntry checks the content of an entry: nothing, one batch, or a change of the members.
func checkEntry(e *raftpb.Entry) error {
	data := e.GetData()
	switch {
	case e.GetType() == raftpb.EntryConfChange:
		_, _, err := decodeChange(data)
		return err
	case e.GetType() != raftpb.EntryNormal:
		return fmt.Errorf("an entry has the unexpected type %s", e.GetType())
	case len(data) == 0:
		return nil
	}
	b, rest, err := record.Next(data)
	if err == nil {
		err = b.CheckHeader()
	}
	if err != nil {
		return err
	}
	kind, _, err := kindOf(b)
	if err == nil && ((kind != decisionEntry && kind != hashEntry) || len(rest) > 0) {
		err = errors.New("a batch that is not an entry")
	}
	return err
}

// sendMessage sends a message to a member. If the message depends on writes in the backlog, it
// leaves after them.
func (v *voter) sendMessage(m *raftpb.Message) {
	if v.disk.backlog != nil && !early(m) {
		v.disk.backlog.hold(m)
		return
	}
	v.deliver(m)
}

// deliver sends a message at once. Raft also sends votes and acknowledgements to this voter itself.
func (v *voter) deliver(m *raftpb.Message) {
	if m.GetTo() == v.id {
		_ = v.raft.Step(m) // it fails only if this voter is no longer a member
		return
	}
	b, err := appendMessage(nil, v.o.Dir.ID(), v.members[m.GetTo()].Directory, m)
	if err != nil {
		v.o.Log.Error("a message of the metadata quorum could not be encoded", "type", m.GetType().String(), "err", err)
		return
	}
	v.send(nodeID(m.GetTo()), b)
}

// receive takes a message from another member. It ignores the message if one of the two directories
// is not the expected one. A voter with another directory has lost its votes, or belongs to another
// cluster. Messages of unknown members are accepted, because such a member may have joined, and
// even lead, since the last entry that this voter has.
func (v *voter) receive(r received) {
	m := r.message
	if m.GetTo() != v.id || v.dead != nil || v.sole || (!r.to.IsZero() && r.to != v.o.Dir.ID()) {
		return
	}
	if known := v.members[m.GetFrom()].Directory; !known.IsZero() && known != r.from {
		if v.unknownMembers[m.GetFrom()] != r.from {
			v.unknownMembers[m.GetFrom()] = r.from
			v.o.Log.Error("a node claims to be a member of this metadata quorum, but has another directory; its messages are ignored",
				"node", nodeID(m.GetFrom()), "directory", r.from.String(), "known", known.String())
		}
		return
	}
	v.step(m)
}
