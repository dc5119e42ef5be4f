package quorum

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/millrace/millrace/internal/cluster/quorumfile"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// ballotName is the file with the ballot of a voter. It lies beside the directory of the metadata
// log. So a voter that has lost that directory can still detect the loss.
const ballotName = quorumfile.Ballot

// A ballot file has two slots of one page each. They are written in turn, so a torn write leaves
// the other slot intact. The list of voters always names the owner of the file. Older releases
// ignore the origin and the applied entry, and write zeros there. docs/format.md has the layout
// under "The ballot".
const (
	ballotMagic   = "MRQUORM\x01" // the last byte is the version
	ballotPage    = 4096
	ballotHeader  = 16
	ballotFixed   = 36 // bytes covered by the checksum, without the voters
	ballotVoter   = 20
	ballotSlots   = 2
	ballotOrigin  = 12 // bytes of the identity of the file and of its checksum
	ballotApplied = 20 // bytes of the applied entry and of its checksum
	maxVoters     = (ballotPage - ballotHeader - ballotFixed) / ballotVoter
	ballotTmpName = ballotName + ".tmp"
)

// ballot is the state that a voter must not forget: the newest term that it knows, its vote in that
// term, and an index up to which all entries were committed. It also holds the initial voters of
// the quorum and their directories.
type ballot struct {
	term, vote, commit uint64
	// voters is ordered by id, except for the last one if the owner joined later.
	voters []voterID
	// origin is the identity of the file to which the ballot was written, or 0. See copyMark.
	origin uint64
	// applied is a later committed entry than commit, or zero. It only serves to refuse a leader
	// without it, so a log that has lost it does not count as damaged.
	applied entryID
}

// copyMark is set in the origin of a ballot whose directory is known to be a copy. The other bits
// then hold ballotFile.ownEnd.
const copyMark = 1 << 63

type voterID struct {
	id        int32
	directory wire.UUID
}

// initialVoters returns the voters with which the log begins.
func (b *ballot) initialVoters() (list []meta.Node) {
	for _, v := range b.voters {
		if v.id >= 0 {
			list = append(list, initialVoter(v.id, v.directory))
		}
	}
	return list
}

// owner returns the Raft id and the directory of the given node, if this is its ballot. ok is false
// if the ballot belongs to another node.
func (b *ballot) owner(node int32) (id uint64, directory wire.UUID, ok bool) {
	// An initial voter that has lost its disk occurs twice; the last entry counts.
	for _, v := range slices.Backward(b.voters) {
		switch v.id {
		case ^node:
			return RaftID(node, v.directory), v.directory, true
		case node:
			return initialVoterID(node), v.directory, true
		}
	}
	return 0, directory, false
}

// ballotFile reads and writes a ballot.
type ballotFile struct {
	fs       vfs.FS
	path     string // path of the log directory
	file     vfs.File
	sequence uint64
	ballot   ballot
	known    bool // the file exists, so this voter may have voted

	slotDamaged bool // The damaged slot may have had a later vote.

	identify func(vfs.File) uint64 // see fileIdentity; nil: files have no identity
	copied   bool                  // the directory is a copy, and each save keeps that mark
	// ownEnd is the offset from which the log may have records about later runs of the original. It
	// is stored with the mark of a copy, so that it outlasts a start that ends early.
	ownEnd int64
	// renew makes the next save replace the file. An earlier copy then differs from the file, also if
	// it is restored by overwriting the file.
	renew bool
}

var errBallot = errors.New("both copies of this voter's ballot are damaged: it may have voted, and must not vote again")

// open reads the ballot if the file exists.
func (f *ballotFile) open() error {
	if err := f.fs.Remove(filepath.Join(f.path, ballotTmpName)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	file, err := f.fs.OpenFile(filepath.Join(f.path, ballotName), os.O_RDWR|vfs.Own, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	page := make([]byte, ballotSlots*ballotPage)
	n, err := file.ReadAt(page, 0)
	if n < len(page) {
		err = fmt.Errorf("%w (%d bytes, %v)", errBallot, n, err)
		return errors.Join(fmt.Errorf("%s: %w", file.Name(), err), file.Close())
	}
	for slot := range ballotSlots {
		sequence, b, ok := parseBallot(page[slot*ballotPage : (slot+1)*ballotPage])
		f.slotDamaged = f.slotDamaged || (!ok && slices.Max(page[slot*ballotPage:(slot+1)*ballotPage]) != 0)
		if ok && sequence > f.sequence {
			f.sequence = sequence
			f.ballot = b
			f.known = true
		}
	}
	if !f.known {
		return errors.Join(fmt.Errorf("%s: %w", file.Name(), errBallot), file.Close())
	}
	f.file = file
	origin, identity := f.ballot.origin, f.originIn(file)
	f.copied = origin&copyMark != 0 || (origin != 0 && identity != 0 && origin != identity)
	return nil
}

// originIn returns the origin of a ballot that is written to the file.
func (f *ballotFile) originIn(file vfs.File) uint64 {
	switch {
	case f.copied:
		return copyMark | uint64(f.ownEnd)
	case f.identify == nil:
		return 0
	}
	return f.identify(file) &^ copyMark
}

// save writes a ballot durably. The first call creates the file.
func (f *ballotFile) save(b ballot) error {
	sequence := f.sequence + 1
	if f.file == nil || f.renew {
		// On a full disk the old file serves on, because its pages exist.
		if err := f.create(b, sequence); f.file == nil || !errors.Is(err, vfs.ErrNoSpace) {
			return err
		}
	}
	b.origin = f.originIn(f.file)
	if _, err := f.file.WriteAt(b.append(nil, sequence), int64(sequence%ballotSlots)*ballotPage); err != nil {
		return err
	}
	if err := f.file.Sync(); err != nil {
		return err
	}
	f.sequence, f.ballot = sequence, b
	return nil
}

// create writes the file under a temporary name and renames it. So a file with the final name
// always has a valid slot.
func (f *ballotFile) create(b ballot, sequence uint64) error {
	tmp, name := filepath.Join(f.path, ballotTmpName), filepath.Join(f.path, ballotName)
	file, err := f.fs.OpenFile(tmp, os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o644)
	if err != nil {
		return err
	}
	whole := make([]byte, ballotSlots*ballotPage)
	b.origin = f.originIn(file)
	copy(whole[int(sequence%ballotSlots)*ballotPage:], b.append(nil, sequence))
	if _, err = file.WriteAt(whole, 0); err == nil {
		err = file.Sync()
	}
	if err == nil {
		err = f.fs.Rename(tmp, name)
	}
	if err == nil {
		_ = f.close() // the replaced file has no unsynced data
		err = f.fs.SyncDir(f.path)
	}
	if err != nil {
		return errors.Join(err, file.Close())
	}
	f.file = file
	f.sequence = sequence
	f.ballot = b
	f.known = true
	f.renew = false
	return nil
}

func (f *ballotFile) close() error {
	if f.file == nil {
		return nil
	}
	err := f.file.Close()
	f.file = nil
	return err
}

// append appends a slot with the ballot to dst.
func (b *ballot) append(dst []byte, sequence uint64) []byte {
	at := len(dst)
	dst = append(dst, ballotMagic...)
	dst = append(dst, make([]byte, 8)...)
	for _, n := range []uint64{sequence, b.term, b.vote, b.commit} {
		dst = binary.BigEndian.AppendUint64(dst, n)
	}
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(b.voters)))
	for _, v := range b.voters {
		dst = binary.BigEndian.AppendUint32(dst, uint32(v.id))
		dst = append(dst, v.directory[:]...)
	}
	covered := dst[at+ballotHeader:]
	binary.BigEndian.PutUint32(dst[at+8:], record.CRC32C(covered))
	binary.BigEndian.PutUint32(dst[at+12:], uint32(len(covered)))
	hasApplied := b.applied.index > b.commit && len(dst)+ballotOrigin+ballotApplied <= at+ballotPage
	if hasApplied || (b.origin != 0 && len(dst)+ballotOrigin <= at+ballotPage) {
		dst = binary.BigEndian.AppendUint64(dst, b.origin)
		dst = binary.BigEndian.AppendUint32(dst, record.CRC32C(dst[len(dst)-8:]))
	}
	if hasApplied {
		dst = binary.BigEndian.AppendUint64(dst, b.applied.index)
		dst = binary.BigEndian.AppendUint64(dst, b.applied.term)
		dst = binary.BigEndian.AppendUint32(dst, record.CRC32C(dst[len(dst)-16:]))
	}
	return append(dst, make([]byte, at+ballotPage-len(dst))...)
}

func parseBallot(page []byte) (sequence uint64, b ballot, ok bool) {
	if !bytes.HasPrefix(page, []byte(ballotMagic)) {
		return 0, b, false
	}
	length := binary.BigEndian.Uint32(page[12:])
	if length < ballotFixed || length > ballotPage-ballotHeader {
		return 0, b, false
	}
	covered := page[ballotHeader : ballotHeader+length]
	if record.CRC32C(covered) != binary.BigEndian.Uint32(page[8:]) {
		return 0, b, false
	}
	sequence = binary.BigEndian.Uint64(covered)
	b.term = binary.BigEndian.Uint64(covered[8:])
	b.vote = binary.BigEndian.Uint64(covered[16:])
	b.commit = binary.BigEndian.Uint64(covered[24:])
	list := covered[ballotFixed:]
	if count := binary.BigEndian.Uint32(covered[32:]); int(count)*ballotVoter != len(list) {
		return 0, b, false
	}
	for ; len(list) > 0; list = list[ballotVoter:] {
		b.voters = append(b.voters, voterID{int32(binary.BigEndian.Uint32(list)), wire.UUID(list[4:ballotVoter])})
	}
	if rest := page[ballotHeader+length:]; len(rest) >= ballotOrigin && record.CRC32C(rest[:8]) == binary.BigEndian.Uint32(rest[8:]) {
		b.origin = binary.BigEndian.Uint64(rest)
	}
	rest := page[min(ballotHeader+length+ballotOrigin, ballotPage):]
	if len(rest) >= ballotApplied && record.CRC32C(rest[:16]) == binary.BigEndian.Uint32(rest[16:]) {
		b.applied = entryID{index: binary.BigEndian.Uint64(rest), term: binary.BigEndian.Uint64(rest[8:])}
	}
	return sequence, b, sequence > 0
}
