package observe

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/base/text"
)

// Bucket is the tiered storage of one node. Its counters begin at the start of the node. A node of
// 0.3.0 reports none, and passes none on.
type Bucket struct {
	Node int32  `json:"node"`
	URL  string `json:"url,omitempty"` // "": the node has no bucket, and reports only the cluster's part
	// Endpoint is the S3 server that the node uses, also if only its AWS variables name it.
	Endpoint string `json:"endpoint,omitempty"`

	// The cluster's part, as this node knows it.
	TieredTopics int `json:"tiered_topics,omitempty"`
	Segments     int `json:"segments,omitempty"`
	SegmentLimit int `json:"segment_limit"`

	UploadedBytes    int64 `json:"uploaded_bytes,omitempty"`
	UploadedSegments int64 `json:"uploaded_segments,omitempty"`
	DownloadedBytes  int64 `json:"downloaded_bytes,omitempty"`
	DeletedObjects   int64 `json:"deleted_objects,omitempty"`
	Requests         int64 `json:"requests,omitempty"`
	FailedRequests   int64 `json:"failed_requests,omitempty"`
	CacheBytes       int64 `json:"cache_bytes,omitempty"`
	CacheLimit       int64 `json:"cache_limit,omitempty"`

	// Failure is the last error of the bucket or the cache while they fail, with its remedy.
	Failure string        `json:"failure,omitempty"`
	Failing time.Duration `json:"failing_ns,omitempty"`
	// Unchecked reports that the check which the query has asked for has not ended in time.
	Unchecked bool `json:"unchecked,omitempty"`

	BacklogBytes int64     `json:"backlog_bytes,omitempty"`
	Backlogs     []Backlog `json:"backlogs,omitempty"` // backlogs, the longest wait first
	Stalled      int       `json:"stalled,omitempty"`  // backlogs without progress for StalledFrom
	LostObjects  int       `json:"lost_objects,omitempty"`
	Losses       []Loss    `json:"losses,omitempty"`

	DeleteDelay time.Duration `json:"delete_delay_ns,omitempty"`
	Backup      *Backup       `json:"backup,omitempty"` // only the controller's node has it
}

// Backlog is a partition that a node leads, and that has closed segments to upload.
type Backlog struct {
	Topic     string        `json:"topic"`
	Partition int32         `json:"partition"`
	Bytes     int64         `json:"bytes"`
	Stalled   time.Duration `json:"stalled_ns,omitempty"` // time since the last progress
	Problem   string        `json:"problem,omitempty"`    // the reason, if it is not the bucket
}

// Loss is an object that a read has found missing or damaged, or that the store has refused.
type Loss struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	From      int64  `json:"from"` // the offsets of its segment
	To        int64  `json:"to"`
	Object    string `json:"object"`
	Problem   string `json:"problem,omitempty"` // the error of the store; "": the object is missing or damaged
}

// Backup is the last backup of the cluster in its own bucket.
type Backup struct {
	Exists  bool          `json:"exists"`
	Age     time.Duration `json:"age_ns,omitempty"`
	Problem string        `json:"problem,omitempty"` // why it is unknown
}

const (
	// StalledFrom is the time without an upload from which a backlog is a problem.
	StalledFrom = 5 * time.Minute
	// BucketPatience is the longest wait of a report for the check of a bucket.
	BucketPatience = reportPatience * 3 / 4
	// MostOfBucket limits the backlogs and the losses in the report of a node.
	MostOfBucket = 3
)

// hideTopics removes the names of the topics that a user may not describe.
func (b *Bucket) hideTopics(hidden func(topic string) bool) {
	const name = "(hidden)"
	for i := range b.Backlogs {
		if hidden(b.Backlogs[i].Topic) {
			b.Backlogs[i].Topic, b.Backlogs[i].Problem = name, ""
		}
	}
	for i := range b.Losses {
		if hidden(b.Losses[i].Topic) {
			b.Losses[i].Topic, b.Losses[i].Object = name, name
			if b.Losses[i].Problem != "" {
				b.Losses[i].Problem = name // it may have the name of the object
			}
		}
	}
}

// The subjects of findings. They are the names of the checks of millrace doctor.
const (
	OfAccess   = "bucket"
	OfUploads  = "uploads"
	OfObjects  = "objects in the bucket"
	OfSegments = "segments in the bucket"
	OfBackup   = "backup in the bucket"
)

// A Finding is a problem or a weakness of tiered storage.
type Finding struct {
	Subject string `json:"subject"`
	Problem bool   `json:"problem"` // false: a weakness, with which everything works
	Text    string `json:"text"`
	Remedy  string `json:"remedy"`
}

// UsesBucket reports whether a node has a bucket, or a topic needs one.
func UsesBucket(nodes []Bucket) bool {
	return slices.ContainsFunc(nodes, func(b Bucket) bool { return b.URL != "" || b.TieredTopics > 0 })
}

// AssessBuckets returns the findings in the reports of nodes, ordered by subject.
func AssessBuckets(nodes []Bucket) []Finding {
	if !UsesBucket(nodes) {
		return nil
	}
	return slices.Concat(assessAccess(nodes), assessUploads(nodes), assessObjects(nodes), assessSegments(nodes), assessBackup(nodes))
}

func brokers(ids []int32) string {
	if len(ids) == 1 {
		return fmt.Sprint("broker ", ids[0])
	}
	return "brokers " + text.JoinNumbers(ids)
}

func assessAccess(nodes []Bucket) (found []Finding) {
	var without, failing []int32
	var urls []string
	var longest *Bucket
	tiered, segments := false, false
	for i := range nodes {
		b := &nodes[i]
		tiered, segments = tiered || b.TieredTopics > 0, segments || b.Segments > 0
		if b.URL == "" {
			without = append(without, b.Node)
		} else if url := strings.TrimSuffix(b.URL, "/"); !slices.Contains(urls, url) {
			urls = append(urls, url)
		}
		if b.Failure != "" {
			failing = append(failing, b.Node)
			if longest == nil || b.Failing > longest.Failing {
				longest = b
			}
		}
	}
	if longest != nil {
		since := ""
		if longest.Failing >= time.Second {
			since = " for " + text.Duration(longest.Failing)
		}
		found = append(found, Finding{OfAccess, true, fmt.Sprintf("the bucket has failed%s on %s (%s)", since, brokers(failing), longest.Failure),
			"the brokers try again by themselves; until then tiered topics grow on the disks, and readers of the bucket wait"})
	}
	const same = "restart the nodes with the same millrace.bucket"
	if without != nil {
		found = append(found, Finding{OfAccess, tiered, "no bucket is set on " + brokers(without), same})
	}
	// With segments, a node with another bucket fails, because it lacks the mark.
	if len(urls) > 1 && !segments {
		found = append(found, Finding{OfAccess, false, "the brokers name different buckets: " + strings.Join(urls, ", "), same})
	}
	return found
}

func assessUploads(nodes []Bucket) (found []Finding) {
	for _, b := range nodes {
		if b.Stalled == 0 || len(b.Backlogs) == 0 {
			continue
		}
		first, reason := b.Backlogs[0], "the uploads are slower than the producers"
		if b.Failure != "" {
			reason = "the bucket fails"
		}
		found = append(found, Finding{OfUploads, true,
			fmt.Sprintf("the uploads of %s stall on broker %d with a backlog of %s (%s/%d for %s: %s)", text.Counted(b.Stalled, "partition"), b.Node,
				text.Size(b.BacklogBytes), first.Topic, first.Partition, text.Duration(first.Stalled), cmp.Or(first.Problem, reason)),
			"remove the reason before the disks fill; millrace txn list shows transactions, and remote.log.manager.copy.max.bytes.per.second limits uploads"})
	}
	return found
}

func assessObjects(nodes []Bucket) (found []Finding) {
	for _, b := range nodes {
		if len(b.Losses) == 0 {
			continue
		}
		first, count := b.Losses[0], text.Counted(b.LostObjects, "object")
		which := fmt.Sprintf("(%s/%d from offset %d to %d): %s", first.Topic, first.Partition, first.From, first.To-1, first.Object)
		if first.Problem != "" {
			found = append(found, Finding{OfObjects, true, fmt.Sprintf("broker %d cannot read %s of the bucket %s (%s)", b.Node, count, which, first.Problem),
				"its readers wait; make it readable, and remove any rule that archives objects, or delete its records with millrace topic trim"})
			continue
		}
		found = append(found, Finding{OfObjects, true, fmt.Sprintf("broker %d has found %s of the bucket missing or damaged %s", b.Node, count, which),
			"millrace bucket status --verify lists the objects; restore them and read their records again, or delete these with millrace topic trim"})
	}
	return found
}

func assessSegments(nodes []Bucket) []Finding {
	b := slices.MaxFunc(nodes, func(a, b Bucket) int { return cmp.Compare(a.Segments, b.Segments) })
	if b.Segments <= b.SegmentLimit/10*9 {
		return nil
	}
	return []Finding{{OfSegments, b.Segments >= b.SegmentLimit,
		fmt.Sprintf("the bucket has %s, and uploads stop at %s", text.Counted(b.Segments, "segment"), text.Thousands(int64(b.SegmentLimit))),
		"lower the retention of tiered topics, and raise their segment.bytes and segment.ms"}}
}

// assessBackup finds only weaknesses, because the cluster may have backups elsewhere.
func assessBackup(nodes []Bucket) []Finding {
	for _, b := range nodes {
		remedy := fmt.Sprintf("run millrace backup %s every few minutes", b.URL)
		switch {
		case b.Backup != nil && b.Backup.Problem != "" && b.Failure == "":
			return []Finding{{OfBackup, false,
				fmt.Sprintf("the bucket cannot be listed, so its last backup is unknown and deletions will fail (%s)", b.Backup.Problem),
				"try the bucket with millrace doctor --bucket " + b.URL}}
		case b.Backup == nil || b.Backup.Problem != "" || b.Segments == 0:
		case !b.Backup.Exists:
			return []Finding{{OfBackup, false, "the bucket has no backup of this cluster, so its segments alone cannot restore it", remedy}}
		case b.Backup.Age > b.DeleteDelay:
			return []Finding{{OfBackup, false, fmt.Sprintf(
				"the last backup in the bucket is %s old, and may lack segments after %s (millrace.bucket.delete.delay.ms)",
				text.Duration(b.Backup.Age), text.Duration(b.DeleteDelay)), remedy}}
		}
	}
	return nil
}
