package admin

import (
	"math"

	"github.com/millrace/millrace/broker"
)

// seriesOfTiering is the number of further series of a tiered partition, for the limit.
const seriesOfTiering = 3

// bucket writes the series of a node with a bucket that do not grow with the number of topics.
func bucket(out *sink, b *broker.ReportBucket) {
	// As in Kafka, topic="" is the sum of all topics. There are no such counters for single ones.
	out.counter("kafka_server_brokertopicmetrics_remotecopybytes_total", "Bytes uploaded to the bucket.", float64(b.UploadedBytes), "topic", "")
	out.counter("kafka_server_brokertopicmetrics_remotecopyrequests_total", "Segments that were uploaded to the bucket and committed.",
		float64(b.UploadedSegments), "topic", "")
	out.counter("kafka_server_brokertopicmetrics_remotefetchbytes_total", "Bytes downloaded from the bucket.", float64(b.DownloadedBytes), "topic", "")

	out.counter("millrace_bucket_requests_total", "Requests to the bucket.", float64(b.Requests))
	out.counter("millrace_bucket_failed_requests_total", "Requests to the bucket that have failed. The broker repeats them.", float64(b.FailedRequests))
	out.counter("millrace_bucket_deleted_objects_total", "Objects that this node has deleted in the bucket.", float64(b.DeletedObjects))
	out.gauge("millrace_bucket_failing", "1 when the last read, write or deletion in the bucket has failed, or the last write to its cache; else 0.",
		truth(b.Failure != ""))
	out.gauge("millrace_bucket_lost_objects",
		"Objects that reads have found missing, damaged or refused, until they are read again or their segment is deleted.",
		float64(b.LostObjects))
	out.gauge("millrace_bucket_backlog_bytes", "Closed segments that this broker has yet to upload.", float64(b.BacklogBytes))
	stalled := 0.0
	if len(b.Backlogs) > 0 {
		stalled = b.Backlogs[0].Stalled.Seconds()
	}
	out.gauge("millrace_bucket_stalled_seconds", "Longest time for which a partition with a segment that is due has uploaded none.", stalled)
	out.gauge("millrace_bucket_cache_bytes", "Disk space of the records that were downloaded from the bucket.", float64(b.CacheBytes))
	out.gauge("millrace_bucket_cache_limit_bytes", "Limit of that space. It falls on a disk that is nearly full.", float64(b.CacheLimit))
	out.gauge("millrace_bucket_segments", "Segments of the whole cluster in the bucket. Each node reports the same number.", float64(b.Segments))
	out.gauge("millrace_bucket_segments_limit", "Number of segments in the bucket at which uploads stop.", float64(b.SegmentLimit))
	out.gauge("millrace_bucket_delete_delay_seconds", "The setting millrace.bucket.delete.delay.ms. An older backup in the bucket may lack segments.",
		b.DeleteDelay.Seconds())
	if b.Backup != nil && b.Backup.Problem == "" {
		age := math.Inf(1)
		if b.Backup.Exists {
			age = b.Backup.Age.Seconds()
		}
		out.gauge("millrace_bucket_backup_age_seconds",
			"Age of the last backup of the cluster in its own bucket; +Inf without one. The active controller looks for it every five minutes.", age)
	}
}

// backlogs has the bytes to upload by topic and partition, which are empty in the key of a sum. It
// is nil on a node without a bucket.
type backlogs map[[2]string]int64

func backlogsOf(b *broker.ReportBucket) backlogs {
	if b == nil {
		return nil
	}
	all := backlogs{{}: b.BacklogBytes}
	for _, l := range b.Backlogs {
		all[[2]string{l.Topic, number(l.Partition)}] = l.Bytes
		all[[2]string{l.Topic}] += l.Bytes
	}
	return all
}

// partition writes the series of a tiered partition that this broker leads, or of a sum of them.
func (all backlogs) partition(out *sink, topic, index string, p *broker.PartitionStats) {
	if all == nil || p.Tiered == 0 {
		return
	}
	put := func(name, help string, value int64) {
		out.gauge(name, help, float64(value), "topic", topic, "partition", index)
	}
	put("kafka_server_brokertopicmetrics_remotelogsizebytes", "Bytes of a tiered partition in the bucket.", p.RemoteSize)
	put("kafka_server_brokertopicmetrics_remotelogmetadatacount", "Segments of a tiered partition in the bucket.", int64(p.RemoteSegments))
	put("kafka_server_brokertopicmetrics_remotecopylagbytes", "Closed segments of a tiered partition that are not uploaded yet.", all[[2]string{topic, index}])
}

// sumOf writes the sum of the topics without series of their own, with topic="".
func (all backlogs) sumOf(out *sink, shown []chosenTopic, others *broker.PartitionStats) {
	if all == nil {
		return
	}
	backlog := all[[2]string{}]
	for i := range shown {
		backlog -= all[[2]string{shown[i].Name}]
	}
	backlogs{{}: backlog}.partition(out, "", "", others)
}
