package broker

import (
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// checkPlace says where the batches of a request are checked. The request begins at the place that
// its estimated cost suggests. The output of a decompression is limited there, and a batch that
// exceeds the limit moves the rest of the request to the next place.
type checkPlace uint8

const (
	onLoop   checkPlace = iota // the limits are those of record.CheckOptions.Quick
	smallJob                   // a worker, which decompresses up to smallJobRaw of a batch
	largeJob                   // a worker for large jobs, which no small job waits for
	hugeJob                    // the one worker for batches beyond largeJobRaw or jobRatio
)

// The cost of a check is counted in bytes of uncompressed batches with large records.
const (
	smallCheck     = 4 << 20 // most that an event loop or a small job checks; about a millisecond
	recordCost     = 32
	decompressCost = 64 << 10 // least cost of a compressed batch
	compressCost   = 1 << 20  // least cost of a recompression

	// A small job decompresses a batch to at most smallJobRaw bytes, or to smallRewriteRaw if it
	// recompresses them.
	smallJobRaw     = 4 << 20
	smallRewriteRaw = 64 << 10

	// A large job decompresses a batch to at most largeJobRaw bytes.
	largeJobRaw = 64 << 20

	// Small and large jobs give up as soon as a batch expands by more than jobRatio, so that such a
	// batch costs them no more than an ordinary one.
	jobRatio = 64
)

// checkCost estimates the cost of checking the batch.
func (it *produceItem) checkCost() int {
	size := len(it.batch)
	cost := size
	if it.foreign() {
		cost += max(compressCost, 128*size)
	}
	if it.config.HeaderOnly && !it.batch.LacksMaxTimestamp() {
		return cost
	}
	switch it.batch.Codec() {
	case record.None:
		return cost + recordCost*min(max(int(it.batch.Count()), 0), size)
	case record.Gzip:
		return cost + max(decompressCost, 64*size)
	case record.Zstd:
		return cost + max(4*decompressCost, 16*size)
	}
	return cost + max(decompressCost, 8*size)
}

// firstPlace returns the place at which the check of the request begins.
func (s *produce) firstPlace() checkPlace {
	switch {
	case s.cost > smallCheck:
		return largeJob
	case s.needsRecompression:
		return smallJob
	}
	return onLoop
}

// checkLater checks batches on a worker. Then it calls ready, on any goroutine.
func (s *produce) checkLater(ready func()) {
	l, limiter := clientLarge, &s.n.recompressions
	switch s.place {
	case smallJob:
		l = clientSmall
	case hugeJob:
		l, limiter = clientHuge, &s.n.hugeRecompressions
	}
	job := s.c.tracedJob(l, func() {
		s.check()
		ready()
	})
	if l == clientSmall || !s.needsRecompression {
		l.queue(s.n.workers, job)
		return
	}
	limiter.Acquire(func() {
		s.recompressing = limiter
		l.queue(s.n.workers, job)
	})
}

// setLimits sets how far a batch may decompress at the current place.
func (s *produce) setLimits(o *record.CheckOptions, topic record.Limits) {
	o.MaxRaw, o.MaxHeld = topic.MaxRaw, topic.MaxHeld
	switch s.place {
	case onLoop:
		o.Quick = true
	case smallJob:
		o.MaxRaw, o.MaxRatio = smallJobRaw, jobRatio
		if o.Rewritten {
			o.MaxRaw = smallRewriteRaw
		}
	case largeJob:
		o.MaxRaw, o.MaxRatio = largeJobRaw, jobRatio
	}
}

// expandsTooFar reports whether the check has refused the batch for the size of its decompressed
// records.
func (it *produceItem) expandsTooFar() bool {
	return it.err != nil && record.IsTooLarge(it.err) && len(it.batch) <= maxBatch(it.config)
}

// needsNextPlace reports whether the check of a batch may have failed only for the limit of its
// place.
func (s *produce) needsNextPlace(it *produceItem) bool {
	return it.err == record.ErrSlow || ((s.place == smallJob || s.place == largeJob) && it.expandsTooFar())
}

// foreign reports whether the compression of the batch differs from the topic's compression.type.
func (it *produceItem) foreign() bool {
	return it.config.Recompress && record.Codec(it.config.Codec) != it.batch.Codec()
}

// recompressAtOnce is the number of recompressed bytes after which a worker stops, so that they are
// appended and freed first.
const recompressAtOnce = 4 << 20

// maxRecompressions limits the large jobs that hold recompressed batches at the same time. Each holds
// at most recompressAtOnce bytes and one more batch.
const maxRecompressions = 16

// maxHugeRecompressions is the same limit for huge jobs. They are counted apart, because they may
// wait for a long time.
const maxHugeRecompressions = 2

// checkTurn is the time after which a worker stops between two batches of a request, so that the
// jobs of other clients come next. The size of a request does not tell how far its batches expand.
const checkTurn = 10 * time.Millisecond

// check validates the batches and recompresses some of them. It runs on the event loop, or on a
// worker while the connection is held. It stops at the first batch that needs the next place.
func (s *produce) check() {
	recompressed := 0
	hasOldNodes := s.n.image().ReachableLevel() < meta.LargeBatchLevel
	var began time.Time
	if s.place != onLoop {
		began = time.Now()
	}
	for first := s.checked; s.checked < len(s.items) && recompressed < recompressAtOnce; s.checked++ {
		if s.place != onLoop && s.checked > first && time.Since(began) > checkTurn {
			return
		}
		it := &s.items[s.checked]
		if it.err != nil {
			continue
		}
		c := it.config
		foreign := it.foreign()
		oneTime := it.batch.LogAppendTime()
		timestamp := it.batch.MaxTimestamp()
		rewritten := foreign || it.needsRecount
		limits := record.LimitsFor(c.MaxMessageBytes)
		if hasOldNodes {
			limits.MaxRaw = limits.MaxHeld // their readers hold a whole batch
		}
		options := record.CheckOptions{
			Now:                s.wall,
			TimestampBeforeMax: c.TimestampBeforeMaxMs,
			TimestampAfterMax:  c.TimestampAfterMaxMs,
			LogAppendTime:      c.LogAppendTime,
			Compacted:          c.CleanupCompact,
			HeaderOnly:         c.HeaderOnly && !rewritten && maxRecord(c) == 0,
			ZstdAllowed:        s.c.header.Version >= 7,
			MaxBytes:           maxBatch(c),
			MaxRecord:          maxRecord(c),
			FromClient:         true,
			Rewritten:          rewritten,
		}
		s.setLimits(&options, limits)
		it.err = it.batch.Check(&options)
		if s.needsNextPlace(it) {
			it.err = nil
			s.place++
			return
		}
		if it.expandsTooFar() {
			remedy := "; send smaller batches and records, or raise max.message.bytes to at least half of their size"
			if hasOldNodes {
				remedy += "; a batch may expand further when all nodes run Millrace 0.10.0 or later"
			}
			it.err = &refusal{wire.MessageTooLarge, it.err.Error() + remedy}
		}
		if it.err == record.ErrOffsetDeltas {
			it.err = nil
			it.needsRecount = true
			s.needsRecompression = true
			s.place = max(s.place, largeJob) // the estimate has not counted this
			return
		}
		if it.err == nil && rewritten {
			o := record.RecompressOptions{MaxRaw: limits.MaxRaw, MaxHeld: limits.MaxHeld, OneTime: oneTime, Time: timestamp}
			if foreign { // otherwise the batch stays uncompressed and may grow by a few bytes
				o.Codec = record.Codec(c.Codec)
				o.Level = codecLevel(c)
				o.MaxBytes = int(c.MaxMessageBytes)
			}
			it.batch, it.err = it.batch.Recompress(o)
			it.recompressed = true
			recompressed += len(it.batch)
		}
		if it.err == nil && len(it.batch) > int(c.SegmentBytes) {
			it.err = wire.RecordListTooLarge
		}
	}
}

// maxBatch converts max.message.bytes for record.CheckOptions, where 0 means no limit. Here 0
// refuses every batch.
func maxBatch(c *config.TopicConfig) int {
	if c.MaxMessageBytes == 0 {
		return -1
	}
	return int(c.MaxMessageBytes)
}

// noRecordLimit is the default of max.decompressed.message.bytes, in bytes: the largest record that
// a Java client can hold.
const noRecordLimit = 2147483639

// maxRecord returns max.decompressed.message.bytes. It returns 0 for the default, so that the check
// need not read the records.
func maxRecord(c *config.TopicConfig) int64 {
	if c.MaxDecompressedBytes == noRecordLimit {
		return 0
	}
	return int64(c.MaxDecompressedBytes)
}

func codecLevel(c *config.TopicConfig) int {
	switch record.Codec(c.Codec) {
	case record.Gzip:
		return int(c.GzipLevel)
	case record.LZ4:
		return int(c.LZ4Level)
	case record.Zstd:
		return int(c.ZstdLevel)
	}
	return record.DefaultLevel
}

// endRecompression frees the recompressed batches, which are in the log now, and lets the next
// request recompress.
func (s *produce) endRecompression() {
	limiter := s.recompressing
	if limiter == nil {
		return
	}
	s.recompressing = nil
	for i := range s.items[:s.checked] {
		if it := &s.items[i]; it.recompressed {
			it.batch = nil
		}
	}
	limiter.Release()
}
