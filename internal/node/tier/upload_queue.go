package tier

import (
	"cmp"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/storage/remote"
	"github.com/millrace/millrace/replica"
)

const (
	maxUploads = 4 // segments of a node that are uploaded at the same time
	maxPuts    = 4 // parts of a node that are in memory
)

// uploader decides which partition uploads next, and owns the buffers of the uploads.
type uploader struct {
	s         *Service
	partBytes int
	speed     speed
	segments  atomic.Int64 // segments committed since the start

	mu       sync.Mutex
	backlogs map[*replica.Partition]*backlog
	queue    []*backlog
	running  int // number of running uploads
	puts     int // buffers in use
	fillers  []*upload
	buffers  buffers
	pace     pace
}

// backlog belongs to a partition that this broker leads and that has closed segments above its list.
// uploader.mu guards it, except for the last fields.
type backlog struct {
	p     *replica.Partition
	bytes int64
	// since is the time in ms of the last progress. It is 0 while remote.copy.lag.* delays the upload.
	since   int64
	problem string // why the last attempt has stopped, apart from the bucket
	busy    bool   // an upload is queued or running
	seen    bool   // the present tick has seen the partition
	// The next attempt is made at notBefore, or earlier if the log grows beyond unlessAbove.
	notBefore, unlessAbove int64

	// The running upload owns these fields.
	previous  *remote.Index // index of the last upload
	emptyTo   int64         // the closed segments have no batch from the end of the list up to here
	emptyIn   int32         // the leader epoch of emptyTo
	loggedFor string        // the last problem that was logged
}

func (u *uploader) init(s *Service) {
	u.speed.s = s
	u.s = s
	u.partBytes = cmp.Or(s.o.PartBytes, remote.PartBytes)
	u.backlogs = map[*replica.Partition]*backlog{}
}

// pendingBytes returns the size of the closed segments that a partition has to upload.
func pendingBytes(p *replica.Partition) int64 {
	if c := p.Topic.Config(); !c.Tiered || c.CopyDisabled || !leads(p) {
		return 0
	}
	from := max(p.Log().LogStart(), p.RemoteList().End())
	if end, bytes := engine.SegmentsOf(p.Log()).Sealed(from); end > from {
		return max(bytes, 1)
	}
	return 0
}

// tick updates the backlogs and starts uploads. It may wait for the disk.
func (u *uploader) tick(led []*replica.Partition) {
	if len(led) > 0 {
		u.speed.tick()
	}
	now := u.s.o.Now()
	for _, p := range led {
		if bytes := pendingBytes(p); bytes > 0 {
			u.mu.Lock()
			u.noteLocked(p, bytes, now).seen = true
			u.mu.Unlock()
		}
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	for p, b := range u.backlogs {
		if !b.seen && !b.busy {
			delete(u.backlogs, p)
		}
		b.seen = false
	}
	if len(u.backlogs) == 0 {
		u.buffers.free = nil
	}
	u.startLocked()
}

// noteLocked records the pending bytes of a partition, and queues it if an attempt is due.
func (u *uploader) noteLocked(p *replica.Partition, bytes, now int64) *backlog {
	b := u.backlogs[p]
	if b == nil {
		b = &backlog{p: p, since: now}
		u.backlogs[p] = b
	}
	b.bytes = bytes
	if !b.busy && (now >= b.notBefore || (b.unlessAbove > 0 && p.Log().LogEnd() > b.unlessAbove)) {
		b.busy, u.queue = true, append(u.queue, b)
	}
	return b
}

func (u *uploader) startLocked() {
	for ; u.running < maxUploads && len(u.queue) > 0; u.running++ {
		up := &upload{s: u.s, backlog: u.queue[0], p: u.queue[0].p}
		u.queue[0], u.queue = nil, u.queue[1:]
		u.s.o.Go(up.begin)
	}
}

// outcome says why an upload has ended.
type outcome struct {
	progress bool // the next upload can begin at once
	delayed  bool // remote.copy.lag.* delays the upload
	problem  string
	pause    int64 // ms until the next attempt; 0: the next tick
}

// finish ends an upload whose buffers are back. It may wait for the disk.
func (u *uploader) finish(b *backlog, o outcome) {
	bytes, now := pendingBytes(b.p), u.s.o.Now()
	u.mu.Lock()
	defer u.mu.Unlock()
	u.running--
	b.busy = false
	b.bytes = bytes
	b.problem = o.problem
	b.notBefore = now + o.pause
	b.unlessAbove = 0
	switch {
	case bytes == 0:
		delete(u.backlogs, b.p)
	case o.progress:
		b.since = now
		u.noteLocked(b.p, bytes, now)
	case o.delayed:
		b.since = 0
		b.unlessAbove = b.p.Log().LogEnd()
		b.previous = nil
	default:
		b.since, b.previous = cmp.Or(b.since, now), nil
	}
	u.startLocked()
}

// wantBuffer calls up.fill with a buffer as soon as one is free.
func (u *uploader) wantBuffer(up *upload) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.fillers = append(u.fillers, up)
	u.lendLocked()
}

func (u *uploader) returnBuffer(buf []byte) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.buffers.put(buf, u.partBytes)
	u.puts--
	u.lendLocked()
}

func (u *uploader) lendLocked() {
	for ; u.puts < maxPuts && len(u.fillers) > 0; u.puts++ {
		up, buf := u.fillers[0], u.buffers.take()
		u.fillers[0], u.fillers = nil, u.fillers[1:]
		u.s.o.Go(func() {
			if buf == nil {
				buf = make([]byte, 0, u.partBytes)
			}
			up.fill(buf)
		})
	}
}

// delay counts a part and returns 0 if the rate of uploads allows it now. Otherwise it returns the
// time in ms until the part asks again. That is short, so that a new rate applies soon.
func (u *uploader) delay(bytes int) int64 {
	rate := u.s.o.Config.Int64(copyRateSetting)
	u.mu.Lock()
	defer u.mu.Unlock()
	return min(u.pace.admit(u.s.o.Now(), bytes, rate, 5), 200)
}
