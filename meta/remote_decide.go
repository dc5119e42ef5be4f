package meta

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/wire"
)

// MaxRemoteSegments limits the segments of all lists, because a snapshot must fit into one message
// between nodes.
const MaxRemoteSegments = 2_000_000

// RemoteChange is a request that concerns the bucket, with one field set. It may be repeated. The
// nodes exchange it as JSON, so the names of the fields must stay.
type RemoteChange struct {
	Add    *RemoteAddition     `json:",omitempty"`
	Trim   *RemoteTrim         `json:",omitempty"`
	Time   *RemoteTimeRecord   `json:",omitempty"`
	Forget *RemoteForgetRecord `json:",omitempty"`
	Mark   *BucketMarkChange   `json:",omitempty"`
	Folder *BucketFolderChange `json:",omitempty"`
	Local  *LocalStartChange   `json:",omitempty"`
}

// RemoteAddition is the request of a leader that has uploaded a segment.
type RemoteAddition struct {
	RemoteSegmentRecord
	LeaderEpoch int32
	Generation  int32  // generation of the list when the upload began
	Mark        string // the mark that the leader has found in its bucket
}

// RemoteTrim is the request of a leader to raise the start of a tiered partition.
type RemoteTrim struct {
	RemoteStartRecord
	LeaderEpoch int32
}

// BucketMarkChange replaces the mark of the bucket, if that is still Was. The mark under which
// this cluster has segments stays.
type BucketMarkChange struct {
	Was, Name string
}

const bucketNeedsUpgrade = "Tiered storage can be used when all nodes of the cluster are upgraded."

// ChangeRemote decides on a change. It returns no records for a change that was made before.
func ChangeRemote(im *Image, c *RemoteChange) ([]Record, error) {
	if c.Folder != nil {
		return c.Folder.decide(im), nil
	}
	rs, ok := NeedLevel(im, BucketLevel)
	if !ok {
		return nil, refused(wire.UnsupportedVersion, bucketNeedsUpgrade)
	}
	var r Record
	var err error
	switch {
	case c.Add != nil:
		r, err = c.Add.decide(im)
	case c.Local != nil:
		r, err = c.Local.decide(im)
	case c.Trim != nil:
		r, err = c.Trim.decide(im)
	case c.Time != nil && c.Time.At > 0:
		im.EachRemoteList(func(l *RemoteList) bool {
			if l.lacksTime() {
				r = *c.Time
			}
			return r == nil
		})
	case c.Forget != nil:
		l := im.RemoteList(c.Forget.TopicID, c.Forget.Partition)
		named := func(d RemoteDrop) bool { return d.Generation == c.Forget.Generation && d.Before == c.Forget.Before }
		if l != nil && slices.ContainsFunc(l.Drops, named) {
			r = *c.Forget
		}
	case c.Mark != nil && c.Mark.Was == im.remote.mark && im.isInOwnFolder(c.Mark.Name) && (im.remote.segments == 0 || !im.OwnsBucketMark()):
		r = BucketMarkRecord{c.Mark.Name}
	}
	if r == nil || err != nil {
		return nil, err
	}
	return append(rs, r), nil
}

func (a *RemoteAddition) decide(im *Image) (Record, error) {
	l, err := im.listOfLeader(a.TopicID, a.Partition, a.LeaderEpoch)
	if err != nil {
		return nil, err
	}
	switch i := l.Find(a.Segment.Base); {
	case i < l.count && l.At(i) == a.Segment:
		return nil, nil
	case a.Generation != l.Generation || a.Mark != im.remote.mark:
		return nil, refused(wire.InvalidUpdateVersion, "Tiering was turned off, or the bucket has changed, during the upload.")
	case im.remote.folder.Name != "" && !im.OwnsBucketMark():
		return nil, refused(wire.InvalidUpdateVersion, "The cluster has chosen its folder in the bucket during the upload.")
	case im.remote.segments >= MaxRemoteSegments:
		return nil, refused(wire.PolicyViolation,
			"The cluster has %d segments in the bucket, which is the limit. Lower the retention, and raise segment.bytes.", im.remote.segments)
	}
	if err := l.checkNext(a.Segment, a.Epochs); err != nil {
		return nil, refused(wire.InvalidUpdateVersion, "%v", err)
	}
	return a.RemoteSegmentRecord, nil
}

func (t *RemoteTrim) decide(im *Image) (Record, error) {
	l, err := im.listOfLeader(t.TopicID, t.Partition, t.LeaderEpoch)
	if err != nil || t.Start <= l.Start {
		return nil, err
	}
	return t.RemoteStartRecord, nil
}

// listOfLeader returns the list of a tiered partition whose leader epoch is the given one.
func (im *Image) listOfLeader(topic wire.UUID, partition, leaderEpoch int32) (*RemoteList, error) {
	t := im.TopicByID(topic)
	switch {
	case t == nil || t.Partition(partition) == nil:
		return nil, wire.UnknownTopicOrPartition
	case t.Partition(partition).LeaderEpoch != leaderEpoch:
		return nil, wire.FencedLeaderEpoch
	case !t.Tiered():
		return nil, refused(wire.InvalidUpdateVersion, "The topic %s is not tiered.", t.Name)
	}
	return im.listOf(topic, partition)
}

// checkTiering checks a change of the settings of a topic from was to set. It returns the records
// that must precede the settings, or the reason for a refusal.
func checkTiering(im *Image, topic string, was, set map[string]string) (rs []Record, refusal string) {
	switch before, after := isTrue(was[tieredSetting]), isTrue(set[tieredSetting]); {
	case before && !after && !isTrue(set[deleteOnDisableSetting]):
		return nil, "It is invalid to disable remote storage without deleting remote data. If you want to keep the remote data and turn to read only, " +
			"please set `remote.storage.enable=true,remote.log.copy.disable=true`. If you want to disable remote storage and delete all remote data, " +
			"please set `remote.storage.enable=false,remote.log.delete.on.disable=true`."
	case before && !after:
		return nil, checkReplicasAreWhole(im, im.TopicByName(topic))
	case before || !after:
		return nil, ""
	case Internal(topic):
		return nil, fmt.Sprintf("The internal topic %s cannot be tiered, because its coordinators read it from the local disk.", topic)
	}
	rs, ok := NeedLevel(im, BucketLevel)
	if !ok {
		return nil, bucketNeedsUpgrade
	}
	return rs, ""
}
