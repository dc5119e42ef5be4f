package broker

import (
	"context"
	"time"

	"github.com/millrace/millrace/internal/base/deadline"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/meta"
)

// bucketCheckAge is the age in ms at which a view begins the next check of the bucket.
const bucketCheckAge = 5 * 60_000

// Bucket returns the state of the tiered storage, or nil for a node without a bucket. It does not
// wait for the bucket. Every five minutes a call begins a check, whose result later calls have.
func (v View) Bucket() *ReportBucket {
	if v.n.tier == nil {
		return nil
	}
	v.n.tier.Check(bucketCheckAge)
	return v.bucketState()
}

// reportBucket is reporter.Options.Bucket.
func (v View) reportBucket(ctx context.Context, check bool) observe.Bucket {
	unchecked := false
	if tier := v.n.tier; tier != nil && check {
		ctx, cancel := context.WithTimeout(ctx, observe.BucketPatience)
		defer cancel()
		select {
		case <-tier.Check(0):
		case <-ctx.Done():
			unchecked = true
		}
	} else if tier != nil {
		tier.Check(bucketCheckAge)
	}
	b := v.bucketState()
	b.Unchecked = unchecked
	b.Backlogs, b.Losses = b.Backlogs[:min(len(b.Backlogs), observe.MostOfBucket)], b.Losses[:min(len(b.Losses), observe.MostOfBucket)]
	return *b
}

func (v View) bucketState() *observe.Bucket {
	n, im := v.n, v.n.image()
	b := &observe.Bucket{Node: n.id, Segments: im.RemoteSegments(), SegmentLimit: meta.MaxRemoteSegments}
	im.EachTopic(func(t *meta.Topic) bool {
		b.TieredTopics += oneIf(t.Tiered())
		return true
	})
	if n.tier == nil {
		return b
	}
	s := n.tier.Status()
	b.URL, b.DeleteDelay = n.config.String(config.Bucket), n.config.Duration("millrace.bucket.delete.delay.ms")
	b.Endpoint = s.Endpoint
	b.UploadedBytes = s.UploadedBytes
	b.UploadedSegments = s.UploadedSegments
	b.DownloadedBytes = s.DownloadedBytes
	b.DeletedObjects = s.DeletedObjects
	b.Requests = s.Requests
	b.FailedRequests = s.FailedRequests
	b.CacheBytes = s.CacheBytes
	b.CacheLimit = s.CacheLimit
	b.Failure = s.Failure
	b.Failing = deadline.Milliseconds(s.FailingMs)
	b.LostObjects = len(s.Losses)
	for _, l := range s.Backlogs {
		one := observe.Backlog{Topic: l.Topic, Partition: l.Partition, Bytes: l.Bytes, Stalled: deadline.Milliseconds(l.StalledMs), Problem: l.Problem}
		b.Backlogs = append(b.Backlogs, one)
		b.BacklogBytes = b.BacklogBytes + l.Bytes
		b.Stalled = b.Stalled + oneIf(one.Stalled >= observe.StalledFrom)
	}
	for _, l := range s.Losses {
		b.Losses = append(b.Losses, observe.Loss(l))
	}
	if s.Backup != nil && n.actsForController() {
		if b.Backup = (&observe.Backup{Exists: s.Backup.At != 0, Problem: s.Backup.Problem}); b.Backup.Exists {
			b.Backup.Age = max(time.Since(time.UnixMilli(s.Backup.At)), 0)
		}
	}
	return b
}
