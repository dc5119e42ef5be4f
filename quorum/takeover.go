package quorum

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/millrace/millrace/internal/cluster/quorumfile"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// A takeover makes one voter the only one, after a majority has lost its disks. Its log becomes a
// snapshot of the chosen copy, followed by entries that change the members one by one. So the log of
// each member that is not ahead of that copy is a beginning of the new one, and Raft completes it.

// takeOverTerms is the distance to the term of a takeover. No lost voter has used that term.
const takeOverTerms = 1000

// Copy is the readable part of the metadata log in one log directory.
type Copy struct {
	Image *meta.Image
	// Term and End are the term of the last entry and the offset after it. The copy with the highest
	// term, and then the highest end, has each committed entry that any other copy has.
	Term uint64
	End  int64
}

// ReadCopy is Look with the position of the image in the log.
func ReadCopy(fsys vfs.FS, dir string) Copy {
	s := look(fsys, dir)
	return Copy{s.image, s.term, s.next}
}

// PlanTakeOver makes the node with that log directory the only voter at its next start, with this copy
// as its metadata. The node must be a voter in the copy, and must not run.
func (c Copy) PlanTakeOver(fsys vfs.FS, dir string) error {
	return quorumfile.Write(vfs.OrOS(fsys), dir, quorumfile.TakeOver, snapshot{c.End, c.Term, c.Image}.append(nil))
}

// takeOver carries out the plan in the directory, if there is one. After a crash it begins again.
func takeOver(o *Options, env environment) error {
	plan, err := quorumfile.Read(o.FS, o.Path, quorumfile.TakeOver)
	if plan == nil {
		return err
	}
	s, err := decodeSnapshot(plan)
	if err != nil {
		return fmt.Errorf("%w: run `%s` again", err, quorumfile.Command)
	}
	was := s.image.Node(o.NodeID)
	if was == nil || !was.Votes {
		return fmt.Errorf("node %d is not a voter in the chosen metadata: start with the node.id of a voter, or remove %s",
			o.NodeID, filepath.Join(o.Path, quorumfile.TakeOver))
	}
	self := *was
	if self.Directory != o.Dir.ID() {
		self.Raft, self.Directory = RaftID(o.NodeID, o.Dir.ID()), o.Dir.ID()
	}
	var members []meta.Node
	var others []int32
	s.image.EachNode(func(n *meta.Node) bool {
		members = append(members, *n)
		if n.Votes && n.ID != self.ID {
			others = append(others, n.ID)
		}
		return true
	})
	entries, err := takeOverEntries(members, *was, self)
	if err != nil {
		return err
	}
	file := ballotAfterTakeOver(o, env, s.image, members, self)
	file.ballot.term, file.ballot.commit = s.term+takeOverTerms, uint64(s.next)+uint64(len(entries))
	if err := putAside(o, s.next); err != nil {
		return err
	}
	d := &disk{log: metadataLog(o.Dir), store: snapshots{fs: o.FS, dir: partitionDir(o.Path)}, await: env.await}
	if _, _, err := d.store.write(s); err != nil {
		return err
	}
	for i, e := range entries {
		e.Index, e.Term = new(uint64(s.next)+uint64(i)+1), &file.ballot.term
		if err := d.append(e, o.Now()); err != nil {
			return err
		}
	}
	ids, _ := json.Marshal(others)   // Numbers can always be encoded.
	if err = d.flush(); err == nil { // the ballot calls these entries committed
		err = file.save(file.ballot)
	}
	if err := errors.Join(err, file.close()); err != nil {
		return err
	}
	if err := quorumfile.Write(o.FS, o.Path, quorumfile.Voters, ids); err != nil {
		return err
	}
	if err := quorumfile.Remove(o.FS, o.Path, quorumfile.Refetch); err != nil {
		return err
	}
	o.Log.Warn("this node takes over as the only voter; the others get their votes back when they have caught up", "others", others, "offset", s.next)
	return quorumfile.Remove(o.FS, o.Path, quorumfile.TakeOver)
}

// ballotAfterTakeOver returns a ballot file that is not written yet. A directory that is an older copy
// keeps that mark, and must not claim the records of a later run.
func ballotAfterTakeOver(o *Options, env environment, im *meta.Image, members []meta.Node, self meta.Node) *ballotFile {
	old := ballotFile{fs: o.FS, path: o.Path, identify: env.identify}
	_ = old.open() // A damaged ballot shows no copy.
	_ = old.close()
	file := &ballotFile{fs: o.FS, path: o.Path, identify: env.identify, copied: old.copied}
	if own, newest := Look(o.FS, o.Path).Broker(self.ID), im.Broker(self.ID); own != nil && newest != nil && own.Epoch == newest.Epoch {
		file.ownEnd = im.Index() + 1
	}
	for _, m := range members {
		if m.Raft == initialVoterID(m.ID) {
			file.ballot.voters = append(file.ballot.voters, voterID{m.ID, m.Directory})
		}
	}
	if file.ballot.voters == nil { // An introduction without initial voters is that of a new node.
		file.ballot.voters = []voterID{{id: self.ID}}
	}
	if self.Raft != initialVoterID(self.ID) {
		file.ballot.voters = append(file.ballot.voters, voterID{^self.ID, self.Directory})
	}
	return file
}

// takeOverEntries returns the entries after which self is the only voter, without indexes and terms.
// was is that node in members. Each entry changes one member, and leaves a voter.
func takeOverEntries(members []meta.Node, was, self meta.Node) (entries []*raftpb.Entry, err error) {
	entries = []*raftpb.Entry{{}}
	add := func(kind raftpb.ConfChangeType, id uint64, r meta.Record) {
		data, failed := proto.Marshal(&raftpb.ConfChange{Type: kind.Enum(), NodeId: &id, Context: new(encoder).records([]meta.Record{r})})
		err = errors.Join(err, failed)
		entries = append(entries, &raftpb.Entry{Type: raftpb.EntryConfChange.Enum(), Data: data})
	}
	others := slices.DeleteFunc(slices.Clone(members), func(n meta.Node) bool { return n.ID == self.ID })
	if self.Raft != was.Raft {
		if len(others) == 0 {
			return nil, errors.New("the chosen metadata is that of a single node, which has another directory")
		}
		if first := &others[0]; !first.Votes {
			first.Votes = true
			add(raftpb.ConfChangeAddNode, first.Raft, meta.NodeRecord{Node: *first})
		}
		add(raftpb.ConfChangeRemoveNode, was.Raft, meta.RemoveNodeRecord{ID: was.ID})
		add(raftpb.ConfChangeAddNode, self.Raft, meta.NodeRecord{Node: self})
	}
	for _, n := range others {
		if n.Votes {
			n.Votes = false
			add(raftpb.ConfChangeAddLearnerNode, n.Raft, meta.NodeRecord{Node: n})
		}
	}
	return entries, err
}
