package backup

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/internal/storage/remote"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// foundTopic is what the names of the objects in a bucket say about a topic.
type foundTopic struct {
	name       string
	id         wire.UUID
	modified   time.Time // time of the topic's newest object
	partitions map[int32]*foundPartition
}

// foundPartition has the segments of the last generation. Earlier ones were deleted on purpose.
type foundPartition struct {
	generation int32
	segments   map[string]*foundSegment // segments by folder
	gaps       []string                 // These texts describe the records that the restore leaves out.
}

// foundSegment is the folder of an upload. Its End is 0 unless it has a valid index.
type foundSegment struct {
	meta.RemoteSegment
	folder         string
	listedBytes    int64 // size of the segment's parts
	indexedAt      time.Time
	lastPart       remote.Part
	lastPartIsLost bool          // It is known only for the last segment of a chain.
	abortedLater   []transaction // aborted transactions whose markers are above the segment

	// The best chain that ends with this segment begins at chainStart.
	chainStart int64
	previous   *foundSegment
}

// A transaction is identified within its partition.
type transaction struct{ producerID, firstOffset int64 }

// findTopics lists the segments in the folder of a cluster, and reads their indexes.
func findTopics(r *requests, cluster string) ([]*foundTopic, error) {
	var topics map[wire.UUID]*foundTopic
	err := r.try(func(ctx context.Context) error {
		topics = map[wire.UUID]*foundTopic{}
		return r.store.List(ctx, remote.TopicsFolder(cluster), func(o objstore.Object) error {
			addObject(topics, cluster, o)
			return nil
		})
	})
	if err != nil {
		return nil, err
	}
	var segments []*foundSegment
	for _, t := range topics {
		for _, p := range t.partitions {
			segments = slices.AppendSeq(segments, maps.Values(p.segments))
		}
	}
	return slices.Collect(maps.Values(topics)), inParallel(segments, func(s *foundSegment) error { return s.readIndex(r) })
}

// addObject notes an object, unless no cluster would give it that name.
func addObject(topics map[wire.UUID]*foundTopic, cluster string, o objstore.Object) {
	l, ok := remote.PartitionOf(cluster, o.Name)
	if !ok {
		return
	}
	partitionFolder := remote.PartitionFolder(cluster, l, l.Generation)
	base, name, ok := remote.SegmentOf(partitionFolder, o.Name)
	if !ok {
		return
	}
	t := topics[l.TopicID]
	if t == nil {
		t = &foundTopic{name: l.Topic, id: l.TopicID, partitions: map[int32]*foundPartition{}}
		topics[l.TopicID] = t
	}
	if o.Modified.After(t.modified) {
		t.modified = o.Modified
	}
	p := t.partitions[l.Partition]
	if p == nil || p.generation < l.Generation {
		p = &foundPartition{generation: l.Generation, segments: map[string]*foundSegment{}}
		t.partitions[l.Partition] = p
	}
	if p.generation > l.Generation {
		return
	}
	folder := remote.SegmentFolder(partitionFolder, base, name)
	s := p.segments[folder]
	if s == nil {
		s = &foundSegment{RemoteSegment: meta.RemoteSegment{Base: base, Name: name}, folder: folder}
		p.segments[folder] = s
	}
	if o.Name == remote.IndexName(folder) {
		s.indexedAt = o.Modified
	} else if strings.HasSuffix(o.Name, ".log") {
		s.listedBytes += o.Size
	}
}

func (s *foundSegment) readIndex(r *requests) error {
	var x *remote.Index
	data, err := r.get(remote.IndexName(s.folder), nil, remote.MaxIndexBytes)
	if err == nil {
		x, err = remote.ParseIndex(data)
	}
	switch {
	case isLost(err):
		return nil
	case err != nil:
		return err
	case x.Base != s.Base || x.Name != s.Name:
		return nil
	}
	s.End = x.End
	s.FirstTimestamp, s.MaxTimestamp = -1, -1
	for _, part := range x.Parts {
		s.Bytes += int64(part.Size)
		s.MaxTimestamp = max(s.MaxTimestamp, part.MaxTimestamp)
		if s.FirstTimestamp < 0 {
			s.FirstTimestamp = part.FirstTimestamp
		}
	}
	if s.MaxTimestamp < 0 {
		s.MaxTimestamp = s.indexedAt.UnixMilli()
	}
	s.lastPart = x.Parts[len(x.Parts)-1]
	for _, a := range x.Aborted {
		if a.LastOffset == x.End {
			s.abortedLater = append(s.abortedLater, transaction{a.ProducerID, a.FirstOffset})
		}
	}
	return nil
}

// isBetter reports whether a segment is preferred to another one with the same end. A deposed leader
// may have uploaded the same offsets. Its segment leads nowhere, or is the older one.
func (s *foundSegment) isBetter(other *foundSegment) bool {
	missing := func(s *foundSegment) int64 { return max(s.Bytes-s.listedBytes, 0) }
	return cmp.Or(cmp.Compare(other.chainStart, s.chainStart), cmp.Compare(missing(other), missing(s)),
		s.indexedAt.Compare(other.indexedAt), cmp.Compare(s.Name, other.Name)) > 0
}

// chain returns segments without overlap that lead to the highest end. A list has no gaps, so a
// segment without objects stands for offsets that the bucket lacks. Its readers get an error, and the
// records before it stay readable.
func (p *foundPartition) chain() (chain []*foundSegment) {
	finished := slices.DeleteFunc(slices.Collect(maps.Values(p.segments)), func(s *foundSegment) bool { return s.End == 0 })
	if len(finished) == 0 {
		return nil
	}
	slices.SortFunc(finished, func(a, b *foundSegment) int { return cmp.Compare(a.End, b.End) })
	best := map[int64]*foundSegment{} // best segment for each end offset
	var ends []int64
	for _, s := range finished {
		s.chainStart = s.Base
		if s.previous = best[s.Base]; s.previous != nil {
			s.chainStart = s.previous.chainStart
		}
		if best[s.End] == nil {
			ends = append(ends, s.End)
		}
		if best[s.End] == nil || s.isBetter(best[s.End]) {
			best[s.End] = s
		}
	}
	for s := best[ends[len(ends)-1]]; s != nil; s = s.previous {
		chain = append(chain, s)
		if below, _ := slices.BinarySearch(ends, s.Base); s.previous == nil && below > 0 {
			s.previous = p.lostSegment(best[ends[below-1]], s.Base)
		}
	}
	slices.Reverse(chain)
	return chain
}

// lostSegment returns the entry for the offsets from the end of a segment up to end. It has the name
// of an upload whose index is lost, if there is one, so that the index can be put back.
func (p *foundPartition) lostSegment(previous *foundSegment, end int64) *foundSegment {
	lost := &foundSegment{previous: previous, RemoteSegment: meta.RemoteSegment{
		Base: previous.End, End: end, Bytes: 1, FirstTimestamp: previous.MaxTimestamp, MaxTimestamp: previous.MaxTimestamp}}
	for _, s := range p.segments {
		if s.Base == lost.Base && s.End == 0 && s.listedBytes > lost.Bytes {
			lost.Name, lost.Bytes = s.Name, s.listedBytes
		}
	}
	return lost
}
