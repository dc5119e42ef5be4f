// Package tier moves the closed segments of tiered topics to a bucket, and reads them from there.
//
//   - The leader of a partition uploads a closed segment, and the controller adds it to the list of
//     the partition in the cluster image. That is the only commit (upload.go).
//   - Each replica then applies local retention below the end of the list. The leader applies the
//     total retention: it moves the start of the list through the controller (retention.go).
//     The controller knows the local starts before they rise (local_start.go).
//   - Readers get the records from a cache of downloaded parts (cache.go, read.go).
//   - After a delay, the controller's node deletes the objects that the lists have dropped
//     (collect.go).
//
// No caller waits for the bucket. All requests run in jobs, and are repeated without end. The
// package starts no goroutine and reads no clock, so a simulator can run it. NewOnNode gives it
// goroutines and timers.
//
// docs/design/storage.md describes the design as a whole.
package tier

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

// Options of a Service.
type Options struct {
	// Open returns the store. A job calls it at the first request, and again after an error.
	Open   func(context.Context) (objstore.Store, error)
	Config *config.Config
	NodeID int32
	FS     vfs.FS
	Dirs   engine.Dirs // the first one that works gets the files of the cache
	// Commit sends a change to the controller. done runs on any goroutine, after Apply has got the
	// image with the decision. Commit does not block.
	Commit func(c *meta.RemoteChange, done func(error))
	// Controls reports whether this node is the controller.
	Controls func() bool
	// Expired is called when the total retention has deleted records of a partition that this node
	// leads. bytesLeft counts the segments in the bucket and the local ones after them. It may be
	// nil.
	Expired func(p *replica.Partition, records, bytesLeft int64)
	// Go runs a job that may wait for the bucket or the disk. After runs one after a time in ms.
	// Neither runs the job in the caller.
	Go    func(job func())
	After func(ms int64, job func())
	Sleep func(ms int64) // pauses a job; nil: jobs make no pauses
	Now   func() int64   // ms, on the monotonic clock of the logs
	Wall  func() int64   // ms since 1970
	// MayExpire reports whether Wall can be trusted for deletions. nil: it always can.
	MayExpire func() bool
	// RetentionTime replaces Wall for retention while MayExpire is false. It returns a time that has
	// certainly passed, or 0. nil: retention deletes nothing by age meanwhile.
	RetentionTime func() int64
	Rand          func() uint64
	Log           *slog.Logger
	// PartBytes is the largest size of a part. 0: remote.PartBytes.
	PartBytes int
}

// Service is the tiered storage of one node. Any goroutine may call its methods.
type Service struct {
	o         Options
	table     *replica.Table
	image     atomic.Pointer[meta.Image]
	bucket    *bucket
	uploader  uploader
	retention retention
	collector collector
	cache     *cache
	checker   checker
	losses    losses
	starts    localStarts

	cancel  context.CancelFunc
	started atomic.Bool
	ticking atomic.Bool
	wait    func() // waits for the jobs; nil: the owner runs them

	mu     sync.Mutex
	topics map[wire.UUID]bool // the tiered topics
}

// New returns a service that does no work before Start.
func New(o Options) *Service {
	s := &Service{o: o, topics: map[wire.UUID]bool{}}
	s.image.Store(meta.Empty())
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel, s.bucket = cancel, &bucket{s: s, ctx: ctx}
	s.uploader.init(s)
	s.starts = localStarts{s: s, sending: map[*replica.Partition]bool{}}
	s.retention.s = s
	s.collector.s = s
	s.cache = newCache(s)
	return s
}

// Start begins the work for the partitions of a table, whose Options.Remote is Reader.
func (s *Service) Start(table *replica.Table) {
	s.table = table
	s.started.Store(true)
	s.o.Go(s.cache.files.removeLeft)
	s.Tick()
}

// Reader returns the part of the service that the partitions read from.
func (s *Service) Reader() replica.Remote { return s.cache }

// Stop ends all requests and removes the files of the cache. The next leader repeats an upload.
func (s *Service) Stop() {
	s.cancel()
	if s.wait != nil {
		s.wait()
	}
	s.cache.close()
}

func (s *Service) stopped() bool { return s.bucket.ctx.Err() != nil }

// Apply takes the next cluster image, after the table has got it. It does not block.
func (s *Service) Apply(old, new *meta.Image) {
	s.image.Store(new)
	s.mu.Lock()
	meta.EachTopicChange(old, new, func(was, is *meta.Topic) {
		if is != nil && is.Tiered() {
			s.topics[is.ID] = true
		} else if was != nil {
			delete(s.topics, was.ID)
		}
	})
	s.mu.Unlock()
	if !s.started.Load() {
		return
	}
	meta.EachRemoteChange(old, new, func(l *meta.RemoteList) {
		var was *meta.RemoteList
		if old != nil {
			was = old.RemoteList(l.TopicID, l.Partition)
		}
		if t := s.table.TopicByID(l.TopicID); t != nil && (was == nil || boundsOf(was) != boundsOf(l)) {
			if p, _ := t.Partition(l.Partition); p != nil {
				s.retention.add(p, false)
			}
		}
	})
}

// boundsOf returns the offsets of a list on which the retention of its replicas depends.
func boundsOf(l *meta.RemoteList) [3]int64 {
	local, _ := l.LocalStart(meta.AllReplicas)
	return [3]int64{l.Start, local, l.End()}
}

// Tick looks for new work. The owner calls it about once a second. It does not block.
func (s *Service) Tick() {
	if !s.started.Load() || s.ticking.Swap(true) {
		return
	}
	s.o.Go(func() {
		defer s.ticking.Store(false)
		// The choice does not wait for an upload, because the deletion of topics removes the traces
		// of a restore by an earlier release.
		if im := s.image.Load(); im.RemoteSegments() > 0 {
			_ = s.bucket.chooseFolder(im) // the next tick tries again
		}
		s.bucket.tick()
		var led []*replica.Partition
		for _, p := range s.partitions() {
			s.starts.check(p)
			if leads(p) {
				s.endDecided(p)
				led = append(led, p)
			}
		}
		s.uploader.tick(led)
		s.collector.tick()
		s.cache.tick()
		s.retryRefused()
	})
}

// partitions returns the tiered partitions of this broker, in a fixed order.
func (s *Service) partitions() (all []*replica.Partition) {
	s.mu.Lock()
	ids := slices.Collect(maps.Keys(s.topics))
	s.mu.Unlock()
	slices.SortFunc(ids, func(a, b wire.UUID) int { return slices.Compare(a[:], b[:]) })
	for _, id := range ids {
		t := s.table.TopicByID(id)
		for i := int32(0); t != nil && i < t.Partitions(); i++ {
			if p, _ := t.Partition(i); p != nil {
				all = append(all, p)
			}
		}
	}
	return all
}

func leads(p *replica.Partition) bool {
	_, leads := p.Leads()
	return leads
}

// listOf returns the list of a partition, which is empty if the image has none.
func listOf(p *replica.Partition) *meta.RemoteList {
	if l := p.RemoteList(); l != nil {
		return l
	}
	return &meta.RemoteList{TopicID: p.Topic.ID, Topic: p.Topic.Name, Partition: p.Index}
}

// backoff returns the pause in ms after a number of failed attempts.
func backoff(failures int) int64 { return min(int64(50)<<min(failures, 7), 5000) }

// pace spreads requests so that their bytes stay below a rate. Its owner guards it.
type pace struct {
	rate   int64   // bytes per second
	freeAt float64 // ms
}

// admit counts a request and returns 0, if it may begin within slack ms. Otherwise it returns the time
// in ms until then. A new rate forgets the earlier requests.
func (p *pace) admit(now int64, bytes int, rate, slack int64) (wait int64) {
	if rate != p.rate {
		*p = pace{rate: rate}
	}
	if wait = int64(p.freeAt) - now - slack; wait > 0 {
		return wait
	}
	p.freeAt = max(p.freeAt, float64(now)) + float64(bytes)*1000/float64(rate)
	return 0
}

// buffers keeps the memory of parts for the next request. Its owner guards it.
type buffers struct{ free [][]byte }

// take returns an empty buffer, or nil if there is none.
func (b *buffers) take() (buf []byte) {
	if n := len(b.free); n > 0 {
		buf = b.free[n-1]
		b.free[n-1] = nil
		b.free = b.free[:n-1]
	}
	return buf
}

// put takes a buffer back, unless a large batch has made it grow.
func (b *buffers) put(buf []byte, size int) {
	if cap(buf) == size {
		b.free = append(b.free, buf[:0])
	}
}
