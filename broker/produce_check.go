package broker

import (
	"errors"

	"github.com/millrace/millrace/internal/config"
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
)

// checkCost estimates the cost of checking the batch.
func (it *produceItem) checkCost() int {
	size := len(it.batch)
	cost := size
	if it.foreign() {
		cost += max(compressCost, 128*size)
	}
	if it.config.HeaderOnly {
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
	l := clientLarge
	if s.place == smallJob {
		l = clientSmall
	}
	job := s.c.tracedJob(l, func() {
		s.check()
		ready()
	})
	if l == clientSmall || !s.needsRecompression {
		l.queue(s.n.workers, job)
		return
	}
	s.n.recompressions.Acquire(func() {
		s.recompressing = true
		l.queue(s.n.workers, job)
	})
}

// rawLimit returns the size to which a batch may decompress at the current place.
func (s *produce) rawLimit(c *config.TopicConfig, rewritten bool) int64 {
	switch {
	case s.place != smallJob:
		return maxRaw(c)
	case rewritten:
		return smallRewriteRaw
	}
	return smallJobRaw
}

// needsNextPlace reports whether the check of a batch may have failed only for the limit of its place.
func (s *produce) needsNextPlace(err error) bool {
	if s.place != smallJob || err == nil {
		return err == record.ErrSlow
	}
	refusal, ok := errors.AsType[*record.CheckError](err)
	return ok && wire.Code(refusal.Code) == wire.MessageTooLarge
}

// rawAtLeast is the size to which every batch may decompress, in bytes. A topic that allows larger
// messages raises the limit. It bounds the work and the memory of a worker.
const rawAtLeast = 64 << 20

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

// check validates the batches and recompresses some of them. It runs on the event loop, or on a
// worker while the connection is held. It stops at the first batch that needs the next place.
func (s *produce) check() {
	recompressed := 0
	for ; s.checked < len(s.items) && recompressed < recompressAtOnce; s.checked++ {
		it := &s.items[s.checked]
		if it.err != nil {
			continue
		}
		c := it.config
		foreign := it.foreign()
		oneTime := it.batch.LogAppendTime()
		time := it.batch.MaxTimestamp()
		rewritten := foreign || it.needsRecount
		it.err = it.batch.Check(&record.CheckOptions{
			Now:                s.wall,
			TimestampBeforeMax: c.TimestampBeforeMaxMs,
			TimestampAfterMax:  c.TimestampAfterMaxMs,
			LogAppendTime:      c.LogAppendTime,
			Compacted:          c.CleanupCompact,
			HeaderOnly:         c.HeaderOnly && !rewritten && maxRecord(c) == 0,
			ZstdAllowed:        s.c.header.Version >= 7,
			MaxBytes:           maxBatch(c),
			MaxRecord:          maxRecord(c),
			MaxRaw:             s.rawLimit(c, rewritten),
			FromClient:         true,
			Rewritten:          rewritten,
			Quick:              s.place == onLoop,
		})
		if s.needsNextPlace(it.err) {
			it.err = nil
			s.place++
			return
		}
		if it.err == record.ErrOffsetDeltas {
			it.err = nil
			it.needsRecount = true
			s.needsRecompression = true
			s.place = largeJob // the estimate has not counted this
			return
		}
		if it.err == nil && rewritten {
			o := record.RecompressOptions{MaxRaw: maxRaw(c), OneTime: oneTime, Time: time}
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

func maxRaw(c *config.TopicConfig) int64 { return max(rawAtLeast, 2*int64(c.MaxMessageBytes)) }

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
	if !s.recompressing {
		return
	}
	s.recompressing = false
	for i := range s.items[:s.checked] {
		if it := &s.items[i]; it.recompressed {
			it.batch = nil
		}
	}
	s.n.recompressions.Release()
}
