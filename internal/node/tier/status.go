package tier

import (
	"cmp"
	"slices"
)

// Status describes the tiered storage of one node. Counters begin with its start.
type Status struct {
	Endpoint                        string // address of the S3 server, from any source; "": Amazon S3, or a directory
	UploadedBytes, UploadedSegments int64
	DownloadedBytes, DeletedObjects int64
	Requests, FailedRequests        int64
	// LostObjects counts the reads that have found an object missing or damaged. LastLost names the
	// last one.
	LostObjects int64
	LastLost    string
	Losses      []Loss // losses that still matter
	// Failure is the last error of a kind of request that fails, or of the cache. FailingMs is the
	// time since the first failed request of that series.
	Failure                string
	FailingMs              int64
	CacheBytes, CacheLimit int64
	Backlogs               []Backlog // backlogs, the longest wait first
	Backup                 *Backup   // result from the last Check, if this node was the controller
}

// Backlog describes a partition that this node leads and that has closed segments to upload.
type Backlog struct {
	Topic     string
	Partition int32
	Bytes     int64
	// StalledMs is the time since the last upload, or since the first segment became due. It is 0
	// while remote.copy.lag.* delays the upload.
	StalledMs int64
	Problem   string // the reason, if it is not the bucket
}

// Status returns the present state. It does not block.
func (s *Service) Status() Status {
	b := s.bucket
	c := s.cache
	u := &s.uploader
	now := s.o.Now()
	st := Status{
		UploadedBytes: b.uploaded.Load(), UploadedSegments: u.segments.Load(), DownloadedBytes: b.downloaded.Load(), DeletedObjects: b.deleted.Load(),
		Requests: b.requests.Load(), FailedRequests: b.errors.Load(), LostObjects: c.lost.Load(), Losses: s.losses.list(),
	}
	st.Endpoint, _ = b.endpoint.Load().(string)
	s.checker.mu.Lock()
	st.Backup = s.checker.backup
	s.checker.mu.Unlock()
	if err := c.files.failure.Load(); err != nil {
		st.Failure = "the cache cannot be written: " + (*err).Error()
	}
	refusal := s.collector.oldestRefusal(now)
	b.mu.Lock()
	for _, f := range append(b.failures[:], refusal) {
		if f.err != nil && now-f.since >= st.FailingMs {
			st.Failure, st.FailingMs = f.err.Error(), now-f.since
		}
	}
	b.mu.Unlock()
	c.mu.Lock()
	st.CacheBytes = c.parts.used
	st.CacheLimit = c.parts.limit
	st.LastLost = c.lastLost.text
	c.mu.Unlock()
	u.mu.Lock()
	for p, l := range u.backlogs {
		st.Backlogs = append(st.Backlogs, Backlog{p.Topic.Name, p.Index, l.bytes, now - cmp.Or(l.since, now), l.problem})
	}
	u.mu.Unlock()
	slices.SortFunc(st.Backlogs, func(a, b Backlog) int {
		return cmp.Or(cmp.Compare(b.StalledMs, a.StalledMs), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return st
}
