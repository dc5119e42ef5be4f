package ops

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
)

// checkBuckets returns one result for each subject of observe.AssessBuckets. A cluster without a
// bucket has none.
func checkBuckets(s *Snapshot) []Result {
	gaps := []error{s.Gaps.Buckets}
	if !observe.UsesBucket(s.Buckets) {
		if s.Gaps.Buckets == nil || (client.IsDenial(s.Gaps.Buckets) && s.Gaps.Disks != nil) { // the disks have the same denial
			return nil
		}
		return []Result{{Check: observe.OfAccess, Gaps: gaps}}
	}
	var url string
	var backlog int64
	var segments int
	for _, b := range s.Buckets {
		url = max(url, b.URL)
		backlog += b.BacklogBytes
		segments = max(segments, b.Segments)
	}
	limit := s.Buckets[0].SegmentLimit
	results := []Result{
		{Check: observe.OfAccess, Gaps: gaps, Passed: fmt.Sprintf("%s responds to %s", url, text.Counted(len(s.Buckets), "broker"))},
		{Check: observe.OfUploads, Gaps: gaps,
			Passed: fmt.Sprintf("a backlog of %s; none has waited for %s", text.Size(backlog), text.Duration(observe.StalledFrom))},
		{Check: observe.OfObjects, Gaps: gaps, Passed: "no read has met a lost one; millrace bucket status --verify checks all"},
		{Check: observe.OfSegments, Gaps: gaps, Passed: fmt.Sprintf("%s of at most %s", text.Thousands(int64(segments)), text.Thousands(int64(limit)))},
		lastBackup(s.Buckets),
	}
	for _, f := range observe.AssessBuckets(s.Buckets) {
		at := slices.IndexFunc(results, func(r Result) bool { return r.Check == f.Subject })
		if at < 0 {
			at = len(results)
			results = append(results, Result{Check: f.Subject})
		}
		severity := Weak
		if f.Problem {
			severity = Failing
		}
		results[at].add(Finding{Severity: severity, Text: f.Text, Remedy: f.Remedy})
	}
	return results
}

// lastBackup describes the backup in the bucket. Only the node of the controller reports it.
func lastBackup(nodes []observe.Bucket) Result {
	r := Result{Check: observe.OfBackup}
	at := slices.IndexFunc(nodes, func(b observe.Bucket) bool { return b.Backup != nil })
	switch {
	case at < 0:
		r.Skipped = "the controller has not reported it"
	case nodes[at].Backup.Problem != "":
		r.Skipped = nodes[at].Backup.Problem
	case nodes[at].Backup.Exists:
		r.Passed = text.Duration(nodes[at].Backup.Age) + " old"
	default:
		r.Passed = "none, and the bucket has no segments"
	}
	return r
}
