package meta

import (
	"encoding/binary"
	"errors"
	"fmt"
)

func (RemoteListRecord) kind() kind    { return kindRemoteList }
func (RemoteSegmentRecord) kind() kind { return kindRemoteSegment }
func (RemoteStartRecord) kind() kind   { return kindRemoteStart }
func (RemoteTimeRecord) kind() kind    { return kindRemoteTime }
func (RemoteForgetRecord) kind() kind  { return kindRemoteForget }
func (BucketMarkRecord) kind() kind    { return kindBucketMark }
func (BucketFolderRecord) kind() kind  { return kindBucketFolder }
func (FormerListRecord) kind() kind    { return kindFormerList }
func (LocalStartRecord) kind() kind    { return kindLocalStart }

func appendVarints(dst []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		dst = binary.AppendVarint(dst, n)
	}
	return dst
}

func appendEpochs(dst []byte, epochs []RemoteEpoch) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(epochs)))
	for _, e := range epochs {
		dst = appendVarints(dst, int64(e.Epoch), e.Start)
	}
	return dst
}

func (l *RemoteList) append(dst []byte) []byte {
	dst = appendString(append(dst, l.TopicID[:]...), l.Topic)
	dst = appendVarints(dst, int64(l.Partition), int64(l.Generation), l.Start, l.droppedTo)
	dst = appendEpochs(dst, l.Epochs)
	dst = binary.AppendUvarint(dst, uint64(len(l.Writers)))
	for _, w := range l.Writers {
		dst = appendVarints(appendString(dst, w.Cluster), w.From)
	}
	dst = binary.AppendUvarint(dst, uint64(len(l.Drops)))
	for _, d := range l.Drops {
		dst = appendVarints(dst, int64(d.Generation), d.From, d.Before, d.Bytes, d.At)
	}
	dst = binary.AppendUvarint(dst, uint64(l.count))
	for _, chunk := range l.chunks {
		dst = append(dst, chunk...)
	}
	return dst
}

func (d *decoder) epochs() (epochs []RemoteEpoch) {
	for n := d.length(2); n > 0 && d.err == nil; n-- {
		epochs = append(epochs, RemoteEpoch{d.int32(), d.int64()})
	}
	return epochs
}

var errRemoteList = errors.New("meta: a list of remote segments has a gap, an overlap or an impossible value")

func (d *decoder) remoteList() *RemoteList {
	l := &RemoteList{TopicID: d.uuid(), Topic: d.string(), Partition: d.int32(), Generation: d.int32(), Start: d.int64(), droppedTo: d.int64()}
	l.Epochs = d.epochs()
	for n := d.length(2); n > 0 && d.err == nil; n-- {
		l.Writers = append(l.Writers, RemoteWriter{d.string(), d.int64()})
	}
	for n := d.length(5); n > 0 && d.err == nil; n-- {
		l.Drops = append(l.Drops, RemoteDrop{d.int32(), d.int64(), d.int64(), d.int64(), d.int64()})
	}
	l.setSegments(string(d.take(d.length(segmentSize) * segmentSize)))
	if !l.valid() {
		d.fail(errRemoteList)
	}
	return l
}

// String prints the list without its single segments.
func (l *RemoteList) String() string {
	return fmt.Sprintf("remote list %s %s/%d generation=%d offsets=[%d,%d) segments=%d bytes=%d epochs=%v writers=%v drops=%v",
		l.Topic, l.TopicID, l.Partition, l.Generation, l.Start, l.End(), l.count, l.bytes, l.Epochs, l.Writers, l.Drops)
}
