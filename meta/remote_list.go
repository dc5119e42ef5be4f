package meta

import (
	"encoding/binary"
	"math"
	"slices"
	"sort"

	"github.com/millrace/millrace/wire"
)

// RemoteList lists the segments of one partition in the bucket. It is immutable. The segments have
// no gap and no overlap. Its methods accept a nil list, which is empty.
type RemoteList struct {
	TopicID   wire.UUID
	Topic     string
	Partition int32
	// Generation rises when tiering is turned off. Each generation has its own folder, so the
	// deletion of old segments cannot meet new ones with the same offsets.
	Generation int32
	// Start is the start of the log. It lies in the first segment, if there is one.
	Start   int64
	Epochs  []RemoteEpoch  // the leader epochs of the segments
	Writers []RemoteWriter // the clusters in whose folders the segments lie
	Drops   []RemoteDrop   // drops, oldest first

	local     *localStarts // nil: unknown
	droppedTo int64        // Before of the newest drop of this generation, also if it is forgotten
	// chunks holds the packed segments, so that a change copies one chunk. All chunks except the
	// first and the last have chunkSegments entries.
	chunks []string
	count  int
	bytes  int64
}

// RemoteSegment is one entry of a RemoteList. Its first batch may begin above Base, if those
// offsets are missing. It may also begin below Base, if the log starts inside that batch. Its last
// batch ends at End.
type RemoteSegment struct {
	Base, End int64
	Bytes     int64
	// FirstTimestamp is the first timestamp of a batch, and MaxTimestamp the largest one. If no record
	// has a timestamp, they are -1 and the time of the last write.
	FirstTimestamp, MaxTimestamp int64
	Name                         uint64 // random; it separates the uploads of different leaders
}

// RemoteEpoch is the first offset of a leader epoch.
type RemoteEpoch struct {
	Epoch int32
	Start int64
}

// RemoteWriter names the Image.BucketFolder of the cluster that has written the segments from an
// offset on. A restored cluster reads the older segments in the folder of the old one.
type RemoteWriter struct {
	Cluster string
	From    int64
}

// RemoteDrop stands for segments that have left the list, and whose objects still exist. Their base
// offsets are at least From and below Before.
type RemoteDrop struct {
	Generation   int32
	From, Before int64
	Bytes        int64
	At           int64 // ms since 1970 from which the delay of the deletion counts; 0: not yet set
}

const (
	segmentSize   = 6 * 8
	chunkSegments = 256
	chunkSize     = chunkSegments * segmentSize
)

func (s *RemoteSegment) append(dst []byte) []byte {
	for _, n := range [...]int64{s.Base, s.End, s.Bytes, s.FirstTimestamp, s.MaxTimestamp, int64(s.Name)} {
		dst = binary.BigEndian.AppendUint64(dst, uint64(n))
	}
	return dst
}

func unpackSegment(packed string) RemoteSegment {
	var b [segmentSize]byte
	copy(b[:], packed)
	field := func(i int) int64 { return int64(binary.BigEndian.Uint64(b[8*i:])) }
	return RemoteSegment{field(0), field(1), field(2), field(3), field(4), uint64(field(5))}
}

// Len returns the number of segments.
func (l *RemoteList) Len() int {
	if l == nil {
		return 0
	}
	return l.count
}

// Bytes returns the size of all segments.
func (l *RemoteList) Bytes() int64 {
	if l == nil {
		return 0
	}
	return l.bytes
}

// End returns the first offset above the segments. For an empty list that is Start.
func (l *RemoteList) End() int64 {
	switch {
	case l == nil:
		return 0
	case l.count == 0:
		return l.Start
	}
	return l.At(l.count - 1).End
}

// At returns the segment with index i.
func (l *RemoteList) At(i int) RemoteSegment {
	at := i * segmentSize
	if at < len(l.chunks[0]) {
		return unpackSegment(l.chunks[0][at:])
	}
	at -= len(l.chunks[0])
	return unpackSegment(l.chunks[1+at/chunkSize][at%chunkSize:])
}

// Find returns the index of the first segment that ends above offset, or Len if there is none.
func (l *RemoteList) Find(offset int64) int {
	return sort.Search(l.Len(), func(i int) bool { return l.At(i).End > offset })
}

// EndsAt reports whether a segment ends at offset.
func (l *RemoteList) EndsAt(offset int64) bool {
	i := l.Find(offset - 1)
	return i < l.Len() && l.At(i).End == offset
}

// Writer returns the folder of the cluster that has written the segment with this base offset.
func (l *RemoteList) Writer(base int64) string {
	i := sort.Search(len(l.Writers), func(i int) bool { return l.Writers[i].From > base })
	return l.Writers[max(0, i-1)].Cluster
}

// EpochAt returns the leader epoch of the record at offset, or -1 if the list does not know it.
func (l *RemoteList) EpochAt(offset int64) int32 {
	if l.Len() == 0 || offset >= l.End() {
		return -1
	}
	i := sort.Search(len(l.Epochs), func(i int) bool { return l.Epochs[i].Start > offset })
	if i == 0 {
		return -1
	}
	return l.Epochs[i-1].Epoch
}

// EpochEnd returns the result of OffsetForLeaderEpoch for an epoch below the last one of the list.
// ok is false for all others, which may end above the list.
func (l *RemoteList) EpochEnd(epoch int32) (found int32, end int64, ok bool) {
	if l == nil {
		return -1, -1, false
	}
	switch i := sort.Search(len(l.Epochs), func(i int) bool { return l.Epochs[i].Epoch > epoch }); i {
	case len(l.Epochs):
		return -1, -1, false
	case 0:
		return epoch, l.Epochs[0].Start, true
	default:
		return l.Epochs[i-1].Epoch, l.Epochs[i].Start, true
	}
}

// Until returns the list without the segments that end above end, and without drops. A restore
// gives it to a new cluster, which deletes nothing in the folders of the old one.
func (l *RemoteList) Until(end int64) *RemoteList {
	c := *l
	c.Drops = nil
	c.chunks = nil
	c.count = 0
	c.bytes = 0
	c.local = nil
	var packed []byte
	for i := range l.Find(end) {
		s := l.At(i)
		packed = s.append(packed)
	}
	c.setSegments(string(packed))
	end = c.End()
	if c.count == 0 {
		end = math.MinInt64
	}
	c.Epochs = slices.DeleteFunc(slices.Clone(l.Epochs), func(e RemoteEpoch) bool { return e.Start >= end })
	c.Writers = slices.DeleteFunc(slices.Clone(l.Writers), func(w RemoteWriter) bool { return w.From >= end })
	return &c
}

// setSegments gives an empty list its packed segments.
func (l *RemoteList) setSegments(packed string) {
	for l.count = len(packed) / segmentSize; packed != ""; {
		n := min(len(packed), chunkSize)
		l.chunks, packed = append(l.chunks, packed[:n]), packed[n:]
	}
	for i := range l.count {
		l.bytes += l.At(i).Bytes
	}
}

// with returns the list with one more segment. epochs are those of its batches.
func (l *RemoteList) with(s RemoteSegment, epochs []RemoteEpoch, writer string) *RemoteList {
	c := *l
	if l.count == 0 {
		c.Start = s.Base
	}
	packed := string(s.append(nil))
	if last := len(l.chunks) - 1; last >= 0 && len(l.chunks[last]) < chunkSize {
		c.chunks = slices.Clone(l.chunks)
		c.chunks[last] += packed
	} else {
		c.chunks = append(slices.Clip(l.chunks), packed)
	}
	c.count, c.bytes = l.count+1, l.bytes+s.Bytes
	for _, e := range epochs {
		if n := len(c.Epochs); n == 0 || e.Epoch > c.Epochs[n-1].Epoch {
			c.Epochs = append(slices.Clip(c.Epochs), e)
		}
	}
	if n := len(l.Writers); n == 0 || l.Writers[n-1].Cluster != writer {
		c.Writers = append(slices.Clip(l.Writers), RemoteWriter{writer, s.Base})
	}
	return &c
}

// from returns the list with a higher start. The segments below it become a drop.
func (l *RemoteList) from(start int64) *RemoteList {
	c := *l
	c.Start = start
	dropped := l.Find(start)
	if dropped == l.count {
		c.chunks = nil
		c.count = 0
		c.bytes = 0
		c.Epochs = nil
		c.Writers = nil
		if dropped > 0 {
			c.drop(start, l.bytes)
		}
		return &c
	}
	if i := sort.Search(len(l.Epochs), func(i int) bool { return l.Epochs[i].Start > start }); i > 0 {
		c.Epochs = slices.Clone(l.Epochs[i-1:])
		c.Epochs[0].Start = start
	}
	if dropped == 0 {
		return &c
	}
	for i := range dropped {
		c.bytes -= l.At(i).Bytes
	}
	c.count -= dropped
	cut := dropped * segmentSize
	for cut >= len(c.chunks[0]) {
		cut, c.chunks = cut-len(c.chunks[0]), c.chunks[1:]
	}
	c.chunks = slices.Clone(c.chunks)
	c.chunks[0] = c.chunks[0][cut:]
	first := c.At(0).Base
	for len(c.Writers) > 1 && c.Writers[1].From <= first {
		c.Writers = c.Writers[1:]
	}
	c.drop(first, l.bytes-c.bytes)
	return &c
}

// retired returns the list after tiering has ended: all objects of its generation are to be deleted.
// The log then begins where all replicas have it.
func (l *RemoteList) retired() *RemoteList {
	c := *l
	if start, known := l.LocalStart(AllReplicas); known {
		c.Start, c.local = start, nil
	}
	c.chunks = nil
	c.count = 0
	c.bytes = 0
	c.Epochs = nil
	c.Writers = nil
	c.droppedTo = 0
	c.drop(math.MaxInt64, l.bytes)
	c.Generation, c.droppedTo = l.Generation+1, 0
	return &c
}

// drop adds a drop to a list that no image has yet.
func (l *RemoteList) drop(before, bytes int64) {
	d := RemoteDrop{Generation: l.Generation, From: l.droppedTo, Before: before, Bytes: bytes}
	l.Drops, l.droppedTo = slices.Clone(l.Drops), before
	if n := len(l.Drops); n > 0 && l.Drops[n-1].At == 0 && l.Drops[n-1].Generation == d.Generation {
		d.From, d.Bytes = min(d.From, l.Drops[n-1].From), d.Bytes+l.Drops[n-1].Bytes
		l.Drops = l.Drops[:n-1]
	}
	l.Drops = append(l.Drops, d)
}
