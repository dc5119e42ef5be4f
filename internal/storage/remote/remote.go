// Package remote is the format of the segments in a bucket. It does no I/O.
//
// A remote segment is a folder with parts and an index. A part has whole batches, byte for byte as
// in the log. The index describes the parts, the aborted transactions and the producers. Each
// object is written and read whole. docs/format.md has the layouts under "Segments in a bucket".
package remote

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// PartBytes is the largest size of a part. A larger batch is a part of its own.
const PartBytes = 8 << 20

// longestTopic is the number of bytes of a topic's name in its folder. With the topic id the name
// of the folder must fit into the 255 bytes of a file name.
const longestTopic = 200

// TopicsFolder returns the folder with all segments that a cluster has written. Like all folders
// here it ends with a slash. The argument cluster is always a result of meta.Image.BucketFolder.
func TopicsFolder(cluster string) string { return cluster + "/topics/" }

// PartitionFolder returns the folder of one generation of a list.
func PartitionFolder(cluster string, l *meta.RemoteList, generation int32) string {
	folder := fmt.Sprintf("%s%.*s-%s/%d", TopicsFolder(cluster), longestTopic, l.Topic, l.TopicID, l.Partition)
	if generation > 0 {
		folder += "." + strconv.Itoa(int(generation))
	}
	return folder + "/"
}

// SegmentFolder returns the folder of a segment in the folder of its partition.
func SegmentFolder(partitionFolder string, base int64, name uint64) string {
	return fmt.Sprintf("%s%020d-%016x/", partitionFolder, base, name)
}

// Folder returns the folder of a segment that is in a list.
func Folder(l *meta.RemoteList, s meta.RemoteSegment) string {
	return SegmentFolder(PartitionFolder(l.Writer(s.Base), l, l.Generation), s.Base, s.Name)
}

// IndexName returns the name of the index in the folder of a segment.
func IndexName(folder string) string { return folder + "index" }

// PartName returns the name of a part in the folder of its segment. It is that of a segment file
// of Kafka, so that Kafka's tools can dump it.
func PartName(folder string, p *Part) string { return fmt.Sprintf("%s%020d.log", folder, p.Base) }

// MarkName returns the name of an object by which nodes recognise the bucket of their cluster.
func MarkName(cluster string, random uint64) string {
	return fmt.Sprintf("%s%016x", MarkPrefix(cluster), random)
}

// MarkPrefix returns the prefix of all marks in the folder of a cluster.
func MarkPrefix(cluster string) string { return cluster + "/mark-" }

// FolderOfMark returns the folder of the cluster that has written a mark.
func FolderOfMark(mark string) string {
	cluster, _, _ := strings.Cut(mark, "/")
	return cluster
}

// PartitionOf returns an empty list with the topic, the partition and the generation in whose folder
// an object lies. ok is false for any other object.
func PartitionOf(cluster, object string) (l *meta.RemoteList, ok bool) {
	const idLength = 22
	rest, _ := strings.CutPrefix(object, TopicsFolder(cluster))
	topic, rest, _ := strings.Cut(rest, "/")
	numbers, _, _ := strings.Cut(rest, "/")
	first, second, _ := strings.Cut(numbers, ".")
	partition, _ := strconv.ParseUint(first, 10, 30) // the comparison below finds all errors
	generation, _ := strconv.ParseUint(second, 10, 30)
	l = &meta.RemoteList{Topic: topic[:max(len(topic)-idLength-1, 0)], Partition: int32(partition), Generation: int32(generation)}
	l.TopicID, _ = wire.ParseUUID(topic[max(len(topic)-idLength, 0):])
	return l, meta.CheckName(l.Topic) == "" && !l.TopicID.IsZero() && strings.HasPrefix(object, PartitionFolder(cluster, l, l.Generation))
}

// SegmentOf returns the segment to which an object belongs. ok is false for any other object.
func SegmentOf(partitionFolder, object string) (base int64, name uint64, ok bool) {
	rest, _ := strings.CutPrefix(object, partitionFolder)
	rest, _, _ = strings.Cut(rest, "/")
	first, second, _ := strings.Cut(rest, "-")
	base, _ = strconv.ParseInt(first, 10, 64) // the comparison below finds all errors
	name, _ = strconv.ParseUint(second, 16, 64)
	return base, name, strings.HasPrefix(object, SegmentFolder(partitionFolder, base, name))
}

// PrefixOf returns a prefix of all objects in a partition's folder whose segments have a base
// offset from from up to before, exclusive.
func PrefixOf(partitionFolder string, from, before int64) string {
	first, last := fmt.Sprintf("%020d", from), fmt.Sprintf("%020d", before-1)
	n := 0
	for n < len(first) && first[n] == last[n] {
		n++
	}
	return partitionFolder + first[:n]
}
