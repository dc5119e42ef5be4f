package meta

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/wire"
)

// The records in this file need BucketLevel. The removal of a tiered topic, and the end of its
// tiering, need no record of their own: they retire the lists of the topic.

// RemoteListRecord sets a whole list. Only snapshots and restores have it.
type RemoteListRecord struct {
	List *RemoteList
}

// RemoteSegmentRecord adds a segment to the end of a list. This cluster has written it.
type RemoteSegmentRecord struct {
	TopicID   wire.UUID
	Partition int32
	Segment   RemoteSegment
	Epochs    []RemoteEpoch // leader epochs of the segment's batches
}

// RemoteStartRecord raises the start of a list, and drops the segments below it.
type RemoteStartRecord struct {
	TopicID   wire.UUID
	Partition int32
	Start     int64
}

// RemoteTimeRecord gives a time to all drops that have none.
type RemoteTimeRecord struct {
	At int64 // ms since 1970
}

// RemoteForgetRecord states that the objects of a drop, and of the earlier ones, are deleted.
type RemoteForgetRecord struct {
	TopicID    wire.UUID
	Partition  int32
	Generation int32
	Before     int64
}

// BucketMarkRecord names the object by which a node recognises the bucket of the cluster. A node
// with another bucket would upload segments that no other node can read.
type BucketMarkRecord struct {
	Name string
}

// remoteKey identifies a list.
type remoteKey struct {
	topic     wire.UUID
	partition int32
}

// remoteState is the part of an image that describes the bucket.
type remoteState struct {
	lists           sorted[remoteKey, *RemoteList]
	segments, drops int // totals of all lists
	mark            string
	folder          BucketFolderRecord
	former          sorted[remoteKey, *RemoteList]
}

// Topic settings of tiered storage that the controller itself uses.
const (
	tieredSetting          = "remote.storage.enable"
	deleteOnDisableSetting = "remote.log.delete.on.disable"
)

func isTrue(text string) bool { return strings.EqualFold(strings.TrimSpace(text), "true") }

// Tiered reports whether the topic has remote.storage.enable=true.
func (t *Topic) Tiered() bool { return isTrue(t.Config[tieredSetting]) }

// RemoteList returns the list of a partition, or nil.
func (im *Image) RemoteList(topic wire.UUID, partition int32) *RemoteList {
	l, _ := getKey(im.remote.lists, remoteKey{topic, partition})
	return l
}

// EachRemoteList calls f for every list, ordered by topic id and partition, until f returns false.
// The list of a removed topic stays until its drops are forgotten.
func (im *Image) EachRemoteList(f func(*RemoteList) bool) {
	im.remote.lists.each(func(_ remoteKey, l *RemoteList) bool { return f(l) })
}

// RemoteSegments returns the number of segments in all lists.
func (im *Image) RemoteSegments() int { return im.remote.segments }

// RemoteDrops returns the number of drops in all lists.
func (im *Image) RemoteDrops() int { return im.remote.drops }

// BucketMark returns the name of the last BucketMarkRecord, or "".
func (im *Image) BucketMark() string { return im.remote.mark }

// OwnsBucketMark reports whether the mark lies in the folder of this cluster. After a restore it
// lies in that of the old cluster.
func (im *Image) OwnsBucketMark() bool { return im.isInOwnFolder(im.remote.mark) }

func (im *Image) isInOwnFolder(object string) bool {
	return strings.HasPrefix(object, im.BucketFolder()+"/")
}

// EachRemoteChange calls f for every list that is new or has changed. old may be nil.
func EachRemoteChange(old, new *Image, f func(*RemoteList)) {
	if old == nil {
		old = Empty()
	}
	eachChange(old.remote.lists, new.remote.lists, func(_, is *RemoteList) {
		if is != nil {
			f(is)
		}
	})
}

func (s *remoteState) eachRecord(f func(Record)) {
	if s.folder.Name != "" {
		f(s.folder) // before the lists, which would otherwise become former lists
	}
	s.former.each(func(_ remoteKey, l *RemoteList) bool {
		f(FormerListRecord{l})
		return true
	})
	if s.mark != "" {
		f(BucketMarkRecord{s.mark})
	}
	s.lists.each(func(_ remoteKey, l *RemoteList) bool {
		f(RemoteListRecord{l})
		l.eachLocalStart(f)
		return true
	})
}

// putList adds or replaces a list. It removes the list of a removed topic that has no drops.
func (e *edit) putList(l *RemoteList) {
	s, key := &e.remote, remoteKey{l.TopicID, l.Partition}
	if old, had := getKey(s.lists, key); had {
		s.segments, s.drops = s.segments-old.count, s.drops-len(old.Drops)
	}
	if len(l.Drops) == 0 && !hasKey(e.ids, l.TopicID) {
		s.lists = withoutKey(s.lists, key)
		return
	}
	s.lists = withKey(s.lists, key, l)
	s.segments = s.segments + l.count
	s.drops = s.drops + len(l.Drops)
}

// listOf returns the list of an existing partition. It is empty if the image has none.
func (im *Image) listOf(topic wire.UUID, partition int32) (*RemoteList, error) {
	t := im.TopicByID(topic)
	if t == nil || t.Partition(partition) == nil {
		return nil, fmt.Errorf("no topic with id %s has a partition %d", topic, partition)
	}
	if l := im.RemoteList(topic, partition); l != nil {
		return l, nil
	}
	return &RemoteList{TopicID: topic, Topic: t.Name, Partition: partition}, nil
}

func (e *edit) addRemoteSegment(r RemoteSegmentRecord) error {
	l, err := e.listOf(r.TopicID, r.Partition)
	if err == nil {
		err = l.checkNext(r.Segment, r.Epochs)
	}
	if err != nil {
		return err
	}
	isFirst := l.count == 0
	l = l.with(r.Segment, r.Epochs, e.BucketFolder())
	if isFirst && e.Level() >= LocalStartLevel {
		l = l.withLocalStart(AllReplicas, l.Start)
	}
	e.putList(l)
	return nil
}

func (e *edit) raiseRemoteStart(r RemoteStartRecord) error {
	l, err := e.listOf(r.TopicID, r.Partition)
	if err == nil && r.Start > l.Start {
		e.putList(l.from(r.Start))
	}
	return err
}

func (e *edit) setDropTimes(at int64) {
	e.remote.lists = mapValues(e.remote.lists, func(l *RemoteList) *RemoteList {
		if !l.lacksTime() {
			return l
		}
		c := *l
		c.Drops = slices.Clone(l.Drops)
		for i := range c.Drops {
			if c.Drops[i].At == 0 {
				c.Drops[i].At = at
			}
		}
		return &c
	})
}

func (l *RemoteList) lacksTime() bool { return len(l.Drops) > 0 && l.Drops[len(l.Drops)-1].At == 0 }

func (e *edit) forgetDrops(r RemoteForgetRecord) {
	e.forgetFormer(r)
	if l := e.RemoteList(r.TopicID, r.Partition); l != nil {
		c := *l
		c.Drops = slices.DeleteFunc(slices.Clone(l.Drops), func(d RemoteDrop) bool { return d.Generation == r.Generation && d.Before <= r.Before })
		e.putList(&c)
	}
}

// retireLists handles a topic that was just removed, or is not tiered any more. wasTiered tells
// whether its partitions may have objects. A partition without a list may have those of a failed
// upload.
func (e *edit) retireLists(t *Topic, wasTiered bool) {
	if e.Level() < BucketLevel {
		return
	}
	for i := range int32(len(t.Partitions)) {
		l := e.RemoteList(t.ID, i)
		if l == nil {
			l = &RemoteList{TopicID: t.ID, Topic: t.Name, Partition: i}
		}
		if wasTiered {
			l = l.retired()
		}
		e.putList(l)
	}
}

var errRemoteSegment = errors.New("the offsets, the size or the leader epochs of a remote segment are impossible")

// checkNext returns an error if a segment cannot be added to the list.
func (l *RemoteList) checkNext(s RemoteSegment, epochs []RemoteEpoch) error {
	if end := l.End(); s.Base < end || (s.Base > end && l.count > 0) {
		return fmt.Errorf("a remote segment at offset %d cannot follow a list that ends at %d", s.Base, end)
	}
	if !s.valid() || !validEpochs(epochs, s.Base, s.End) {
		return errRemoteSegment
	}
	return nil
}

// maxRemoteBytes limits the size of one segment, so that no sum overflows.
const maxRemoteBytes = 1 << 40

func (s *RemoteSegment) valid() bool {
	return 0 <= s.Base && s.Base < s.End && 0 < s.Bytes && s.Bytes <= maxRemoteBytes
}

// validEpochs reports whether both fields of the epochs rise, within the offsets from base to end.
func validEpochs(epochs []RemoteEpoch, base, end int64) bool {
	last := RemoteEpoch{-1, base - 1}
	for _, e := range epochs {
		if e.Epoch <= last.Epoch || e.Start <= last.Start || e.Start >= end {
			return false
		}
		last = e
	}
	return true
}

// valid reports whether a decoded list has the properties on which its methods rely.
func (l *RemoteList) valid() bool {
	for i := range l.count {
		if s := l.At(i); !s.valid() || (i > 0 && s.Base != l.At(i-1).End) {
			return false
		}
	}
	if l.count > 0 && (l.Start < l.At(0).Base || l.Start >= l.At(0).End) {
		return false
	}
	return l.Start >= 0 && l.Partition >= 0 && l.Generation >= 0 && CheckName(l.Topic) == "" &&
		(l.count > 0) == (len(l.Writers) > 0) && validEpochs(l.Epochs, l.Start, l.End())
}
