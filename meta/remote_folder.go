package meta

import (
	"fmt"
	"strings"
)

// A cluster writes and deletes only in its own folder of a bucket, which has its id as a name. But
// two restores of one backup, or two imports of one Kafka, have the same cluster id and the same
// topic ids. Such a cluster chooses a folder with a random suffix before its first upload or
// backup.
//
// Release 0.4.0 had no such choice, so a cluster that it has restored may share its former folder.
// The image keeps the lists from the moment of the choice, to identify the cluster's segments
// there.

// IDFeature is the name of the feature that says whether another cluster may have the same id.
// Clients do not see it, and earlier releases ignore it.
const IDFeature = "millrace.id"

// The levels of IDFeature.
const (
	UniqueID int16 = 1
	SharedID int16 = 2
)

// RestoreEpochs is the distance by which a restore raises the leader epochs. It is the only trace
// that the restores of earlier releases leave in the metadata.
const RestoreEpochs = 100_000

// BucketFolderRecord gives the cluster its own folder. It needs FolderLevel.
type BucketFolderRecord struct {
	Name string
	// FormerMark is the mark of the cluster in the folder that has its id as a name. It is "" if
	// the cluster has written no segments there.
	FormerMark string
}

// FormerListRecord sets the result of Image.FormerList. Only snapshots have it.
type FormerListRecord struct {
	List *RemoteList
}

// BucketFolderChange asks for a folder, unless the cluster needs none.
type BucketFolderChange struct {
	Random uint64
}

// BucketFolder returns the name of the folder in which the cluster writes segments and backups.
func (im *Image) BucketFolder() string {
	if im.remote.folder.Name == "" {
		return im.clusterID
	}
	return im.remote.folder.Name
}

// NeedsBucketFolder reports whether another cluster may write to the result of BucketFolder. It
// may look at all partitions.
func (im *Image) NeedsBucketFolder() (needs bool) {
	if im.remote.folder.Name != "" {
		return false
	}
	if id := im.Feature(IDFeature); id != 0 {
		return id == SharedID
	}
	im.EachTopic(func(t *Topic) bool {
		needs = t.Copy == nil && len(t.Partitions) > 0 && t.Partitions[0].LeaderEpoch >= RestoreEpochs
		return !needs
	})
	return needs
}

// CanChooseBucketFolder reports whether the cluster needs a folder and has the level for it.
func (im *Image) CanChooseBucketFolder() bool {
	return im.ReachableLevel() >= FolderLevel && im.NeedsBucketFolder()
}

// FormerMark returns BucketFolderRecord.FormerMark.
func (im *Image) FormerMark() string { return im.remote.folder.FormerMark }

// FormerList returns a list as it was when the cluster chose its folder, without the segments whose
// drops are forgotten. It is nil if no such segment is left.
func (im *Image) FormerList(of *RemoteList) *RemoteList {
	l, _ := getKey(im.remote.former, remoteKey{of.TopicID, of.Partition})
	return l
}

// ClusterOfFolder returns the id of the cluster to which a folder of a bucket belongs.
func ClusterOfFolder(folder string) string {
	id, _, _ := strings.Cut(folder, ".")
	return id
}

func (c *BucketFolderChange) decide(im *Image) []Record {
	if !im.CanChooseBucketFolder() {
		return nil
	}
	r := BucketFolderRecord{Name: fmt.Sprintf("%s.%016x", im.clusterID, c.Random)}
	if im.OwnsBucketMark() {
		r.FormerMark = im.remote.mark
	}
	return append(raiseTo(im, FolderLevel), r)
}

func (e *edit) setBucketFolder(r BucketFolderRecord) {
	e.remote.folder = r
	if r.FormerMark == "" {
		return
	}
	e.EachRemoteList(func(l *RemoteList) bool {
		e.putFormerList(l)
		return true
	})
}

func (e *edit) putFormerList(l *RemoteList) {
	key := remoteKey{l.TopicID, l.Partition}
	if l.count == 0 {
		e.remote.former = withoutKey(e.remote.former, key)
		return
	}
	c := *l
	c.Drops, c.local = nil, nil
	e.remote.former = withKey(e.remote.former, key, &c)
}

// forgetFormer removes the segments of a drop from the former list.
func (e *edit) forgetFormer(r RemoteForgetRecord) {
	l, _ := getKey(e.remote.former, remoteKey{r.TopicID, r.Partition})
	if l != nil && l.Generation == r.Generation && r.Before > l.Start {
		e.putFormerList(l.from(r.Before))
	}
}
