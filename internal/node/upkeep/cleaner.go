// Package upkeep knows when and how fast a node compacts its logs in the background.
package upkeep

import (
	"errors"
	"log/slog"
	"maps"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/diskspace"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/replica"
)

// CleanerOptions has the parts of a node that the cleaner uses. All fields are required.
type CleanerOptions struct {
	Table  *replica.Table
	Config *config.Config // the settings log.cleaner.* are read at each use
	Now    func() int64   // monotonic time in ms
	Log    *slog.Logger
	// KeyBytes returns the memory for the keys of all cleanings together.
	KeyBytes func() int64
	// Copying reports whether a partition is being copied to another log directory. Such a
	// partition is not cleaned.
	Copying func(*replica.Partition) bool
}

// A Cleaner compacts the logs of compacted topics, the dirtiest first. Its goroutine looks for work
// and runs up to log.cleaner.threads cleanings. When there is no work, it sleeps for
// log.cleaner.backoff.ms. Memory is allocated for each cleaning, so an idle cleaner takes none.
type Cleaner struct {
	o     CleanerOptions
	stop  chan struct{}
	done  chan struct{}
	ended chan cleaning // receives each cleaning when it has finished

	busy        map[partitionDir]bool
	uncleanable map[*replica.Partition]error // partitions with an error that remains until a restart
	postponed   map[*replica.Partition]postponement
	throttle    throttle
	filledAt    time.Time // the last time that a cleaning has run out of space
	progress    progress
}

// A postponement keeps a log whose cleaning has failed from starving the others. The pause doubles
// with each failure.
type postponement struct {
	pause time.Duration
	until time.Time
	err   error // the error of the last attempt
	// enoughFree is the free space of the disk, in bytes, with which the next attempt begins earlier.
	// It is 0 unless the disk was full.
	enoughFree int64
}

// lackedRoom reports whether the log has run out of space since its last successful cleaning.
func (x postponement) lackedRoom() bool { return x.enoughFree > 0 }

const (
	longestPostponement = time.Hour
	spaceCheckBytes     = 256 << 10 // read or written between two checks of the free space
	// freeingTime is long enough to free the unfinished files of a cleaning on a full disk.
	freeingTime = 15 * time.Second
)

type cleaning struct {
	p   *replica.Partition
	err error
	// free is the free space of the disk before the cleaning, in bytes. After a failure the disk is
	// still full, because the unfinished files are freed in the background.
	free int64
}

// partitionDir identifies the directory of a partition. When a topic is deleted during a cleaning,
// another topic with the same name may be created before the cleaning ends. Its logs must wait,
// because the new files would have the same names.
type partitionDir struct {
	topic string
	index int32
}

func dirOf(p *replica.Partition) partitionDir { return partitionDir{p.Topic.Name, p.Index} }

// StartCleaner starts the goroutine of a cleaner.
func StartCleaner(o CleanerOptions) *Cleaner {
	c := newCleaner(o)
	go c.run()
	return c
}

func newCleaner(o CleanerOptions) *Cleaner {
	c := &Cleaner{o: o, stop: make(chan struct{}), done: make(chan struct{}), ended: make(chan cleaning)}
	c.busy, c.uncleanable = map[partitionDir]bool{}, map[*replica.Partition]error{}
	c.postponed = map[*replica.Partition]postponement{}
	c.throttle.stop = c.stop
	return c
}

// Stop stops the cleaner and waits for the running cleanings.
func (c *Cleaner) Stop() {
	close(c.stop)
	<-c.done
}

func (c *Cleaner) run() {
	defer close(c.done)
	if !c.o.Config.Bool("log.cleaner.enable") {
		<-c.stop
		return
	}
	pause := time.NewTimer(c.Backoff())
	defer pause.Stop()
	for {
		select {
		case <-c.stop:
			for len(c.busy) > 0 {
				c.finished(<-c.ended)
			}
			return
		case e := <-c.ended:
			c.finished(e)
		case <-pause.C:
		}
		if len(c.busy) >= c.o.Config.Int("log.cleaner.threads") {
			c.survey() // Status stays current during a long cleaning
		}
		for len(c.busy) < c.o.Config.Int("log.cleaner.threads") && c.next() {
		}
		pause.Reset(c.Backoff())
	}
}

// Backoff returns the pause between two searches for a log to clean.
func (c *Cleaner) Backoff() time.Duration {
	return max(c.o.Config.Duration("log.cleaner.backoff.ms"), time.Millisecond)
}

// survey measures the compacted logs, also those that cannot be cleaned now, and notes their
// progress. It returns the dirtiest log that is due and can be cleaned, or nil.
func (c *Cleaner) survey() (dirtiest *replica.Partition) {
	var most float64
	maps.DeleteFunc(c.uncleanable, func(p *replica.Partition, _ error) bool { return p.Removed() })
	maps.DeleteFunc(c.postponed, func(p *replica.Partition, _ postponement) bool { return p.Removed() })
	logs := map[*replica.Partition]logProgress{}
	c.o.Table.Each(func(p *replica.Partition) bool {
		select {
		case <-c.stop:
			return false
		default:
		}
		if !p.Topic.Config().CleanupCompact {
			return true
		}
		l, ratio := c.examine(p)
		if l.dirtyBytes > 0 || l.cause != "" {
			logs[p] = l
		}
		if ratio > most {
			dirtiest, most = p, ratio
		}
		return true
	})
	c.progress.replace(logs)
	return dirtiest
}

// examine measures a compacted log. ratio is its dirty share if a cleaning should begin, else 0.
func (c *Cleaner) examine(p *replica.Partition) (l logProgress, ratio float64) {
	if c.uncleanable[p] != nil || p.Log().Damaged() {
		return c.progressOfBroken(p), 0
	}
	copying := c.o.Copying(p)
	eligible := !c.busy[dirOf(p)] && !copying && !c.isPostponed(p)
	dirt, err := p.Cleanable(c.o.Now())
	if err != nil {
		if eligible {
			c.failed(p, err)
		}
		return c.progress.last(p), 0
	}
	if eligible && dirt.Due {
		ratio = dirt.Ratio()
	}
	return c.progressOf(p, dirt, copying), ratio
}

// next starts a cleaning of the dirtiest log that is due. It returns false if there is none.
func (c *Cleaner) next() bool {
	dirtiest := c.survey()
	if dirtiest == nil {
		return false
	}
	c.busy[dirOf(dirtiest)] = true
	options, free := c.NextCleaning(), freeBytes(dirtiest)
	if c.postponed[dirtiest].lackedRoom() && hasRoomForProducers(dirtiest.Log().Dir()) {
		options.Pace = sparingProducers(dirtiest.Log().Dir(), options.Pace)
	}
	engineCleaner := engine.NewCleaner(options)
	go func() {
		_, err := dirtiest.Clean(engineCleaner, c.o.Now())
		c.ended <- cleaning{dirtiest, err, free}
	}()
	return true
}

// hasRoomForProducers asks the file system, because Log.NearlyFull may still show the previous attempt.
func hasRoomForProducers(d *engine.Dir) bool {
	total, free, err := d.Space()
	return err == nil && free >= diskspace.KeptFree(total)
}

// sparingProducers returns a pace that ends a cleaning before the disk refuses producers. It is for a
// log that has filled the disk before. More free space is no proof that it fits now, not least
// because a full disk deletes its old segments early, so the failed attempt had their space, too.
func sparingProducers(d *engine.Dir, pace func(int) error) func(int) error {
	unchecked := 0
	return func(bytes int) error {
		unchecked += bytes
		if unchecked >= spaceCheckBytes {
			unchecked = 0
			total, free, err := d.Space()
			if kept := diskspace.KeptFree(total); err == nil && free < kept+kept/4 {
				return engine.ErrDiskFull
			}
		}
		return pace(bytes)
	}
}

// NextCleaning returns the settings for a cleaning that begins now. The cleanings share the
// configured memory.
func (c *Cleaner) NextCleaning() engine.CleanerOptions {
	threads := max(c.o.Config.Int64("log.cleaner.threads"), 1)
	p := &pacer{throttle: &c.throttle, rate: func() float64 { return c.o.Config.Float("log.cleaner.io.max.bytes.per.second") }}
	return engine.CleanerOptions{
		KeyBytes:   max(c.o.KeyBytes()/threads, 1),
		LoadFactor: c.o.Config.Float("log.cleaner.io.buffer.load.factor"),
		IOBytes:    max(int(c.o.Config.Int64("log.cleaner.io.buffer.size")/threads/2), 1),
		Pace:       p.pace,
	}
}

// finished handles a cleaning that has finished.
func (c *Cleaner) finished(e cleaning) {
	delete(c.busy, dirOf(e.p))
	if e.err == nil {
		delete(c.postponed, e.p)
		c.progress.noteCleaned(e.p)
		return
	}
	c.postpone(e)
	c.failed(e.p, e.err)
}

func (c *Cleaner) postpone(e cleaning) {
	next := c.postponed[e.p]
	next.pause = max(min(2*next.pause, longestPostponement), c.Backoff())
	next.err = e.err
	next.until = time.Now().Add(next.pause)
	if errors.Is(e.err, engine.ErrDiskFull) {
		next.enoughFree = max(next.enoughFree, e.free+max(e.free/4, 1<<20))
		c.filledAt = time.Now()
	}
	c.postponed[e.p] = next
}

func (c *Cleaner) isPostponed(p *replica.Partition) bool {
	x := c.postponed[p]
	// A cleaning may use all space of a disk that refuses producers anyway. But a disk that is full
	// of the unfinished files of a cleaning is about to accept them again.
	if x.lackedRoom() && time.Since(c.filledAt) < freeingTime && !hasRoomForProducers(p.Log().Dir()) {
		return true
	}
	return time.Now().Before(x.until) && (!x.lackedRoom() || freeBytes(p) < x.enoughFree)
}

// freeBytes returns the free space on the disk of a partition, or 0 if that is unknown.
func freeBytes(p *replica.Partition) int64 {
	_, free, err := p.Log().Dir().Space()
	if err != nil {
		return 0
	}
	return free
}

func (c *Cleaner) failed(p *replica.Partition, err error) {
	switch {
	case errors.Is(err, errStopping) || errors.Is(err, engine.ErrOffline) || errors.Is(err, engine.ErrWait) || p.Removed():
	case engine.IsCleanerPaused(err):
		c.o.Log.Info("compaction will be tried again later", "topic", p.Topic.Name, "partition", p.Index, "err", err)
	case p.Log().Damaged() && !p.Log().Failed():
		c.o.Log.Error("compaction has failed; it waits for the repair of the partition", "topic", p.Topic.Name, "partition", p.Index, "err", err)
	default:
		c.uncleanable[p] = err
		c.o.Log.Error("compaction has failed; the partition is not compacted until a restart", "topic", p.Topic.Name, "partition", p.Index, "err", err)
	}
}
