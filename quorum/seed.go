package quorum

import (
	"cmp"
	"errors"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
)

// Seed creates the metadata log of a new cluster that begins with an image, in a new directory. All
// nodes of the cluster must get the same image and the same initial voters, with their directories.
// The image must have no members, because the first leader records them with their addresses.
// initialVoters is nil for a node that runs alone. A node that is not an initial voter joins as an
// observer.
//
// The directory counts as a copy, because its node may have voted in another directory from the same
// seed. So the node votes only after all other voters have responded.
func Seed(dir *engine.Dir, node int32, im *meta.Image, initialVoters []meta.Node) error {
	first := snapshot{next: 1, term: firstTerm, image: im}
	if err := metadataLog(dir).ResetTo(first.next); err != nil {
		return err
	}
	store := snapshots{fs: vfs.OS, dir: partitionDir(dir.Path())}
	if _, _, err := store.write(first); err != nil || initialVoters == nil {
		return err
	}
	b := ballot{term: first.term, commit: uint64(first.next)}
	for _, m := range initialVoters {
		b.voters = append(b.voters, voterID{m.ID, m.Directory})
	}
	slices.SortFunc(b.voters, func(a, b voterID) int { return cmp.Compare(a.id, b.id) })
	if !slices.Contains(b.voters, voterID{node, dir.ID()}) {
		b.voters = append(b.voters, voterID{^node, dir.ID()})
	}
	file := ballotFile{fs: vfs.OS, path: dir.Path(), copied: true, ownEnd: im.Index() + 1}
	return errors.Join(file.save(b), file.close())
}

// metadataLog returns the metadata log in a directory.
func metadataLog(dir *engine.Dir) *engine.Log {
	return dir.Log(Topic, TopicID, 0, engine.Config{SegmentBytes: segmentBytes, RetentionMs: -1, RetentionBytes: -1, Durable: true})
}
