package broker

import (
	"errors"
	"sync"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/replica"
)

// cleaner compacts the logs of compacted topics, the dirtiest first. Its goroutine looks for work
// and runs up to log.cleaner.threads cleanings. When there is no work, it sleeps for
// log.cleaner.backoff.ms. Memory is allocated for each cleaning, so an idle cleaner takes none.
type cleaner struct {
	n     *Node
	stop  chan struct{}
	done  chan struct{}
	ended chan cleaning // receives each cleaning when it has finished

	busy        map[folder]bool
	uncleanable map[*replica.Partition]bool // partitions with an error that remains until a restart
	throttle    throttle
}

type cleaning struct {
	p   *replica.Partition
	err error
}

// folder identifies the directory of a partition. When a topic is deleted during a cleaning,
// another topic with the same name may be created before the cleaning ends. Its logs must wait,
// because the new files would have the same names.
type folder struct {
	topic string
	index int32
}

func folderOf(p *replica.Partition) folder { return folder{p.Topic.Name, p.Index} }

var errStopping = errors.New("the node is shutting down")

func newCleaner(n *Node) *cleaner {
	c := &cleaner{n: n, stop: make(chan struct{}), done: make(chan struct{}), ended: make(chan cleaning)}
	c.busy, c.uncleanable = map[folder]bool{}, map[*replica.Partition]bool{}
	c.throttle.stop = c.stop
	return c
}

// end stops the cleaner and waits for the running cleanings.
func (c *cleaner) end() {
	close(c.stop)
	<-c.done
}

func (c *cleaner) run() {
	defer close(c.done)
	if !c.n.config.Bool("log.cleaner.enable") {
		<-c.stop
		return
	}
	pause := time.NewTimer(c.backoff())
	defer pause.Stop()
	for {
		select {
		case <-c.stop:
			for len(c.busy) > 0 {
				c.finished(<-c.ended)
			}
			return
		case e := <-c.ended:
			if c.finished(e); e.err != nil {
				continue // the next cleaning waits for the pause
			}
		case <-pause.C:
		}
		for len(c.busy) < c.n.config.Int("log.cleaner.threads") && c.next() {
		}
		pause.Reset(c.backoff())
	}
}

func (c *cleaner) backoff() time.Duration {
	return max(c.n.config.Duration("log.cleaner.backoff.ms"), time.Millisecond)
}

// next starts a cleaning of the dirtiest log that is due. It returns false if there is none.
func (c *cleaner) next() bool {
	var filthiest *replica.Partition
	var most float64
	for p := range c.uncleanable {
		if p.Removed() {
			delete(c.uncleanable, p)
		}
	}
	c.n.table.Each(func(p *replica.Partition) bool {
		select {
		case <-c.stop:
			return false
		default:
		}
		if !p.Topic.Config().CleanupCompact || c.busy[folderOf(p)] || c.uncleanable[p] || c.n.mover.Copying(p) {
			return true
		}
		dirt, err := p.Cleanable(c.n.now())
		if err != nil {
			c.failed(p, err)
		} else if dirt.Due && dirt.Ratio() > most {
			filthiest, most = p, dirt.Ratio()
		}
		return true
	})
	if filthiest == nil {
		return false
	}
	c.busy[folderOf(filthiest)] = true
	engineCleaner := engine.NewCleaner(c.options())
	go func() {
		_, err := filthiest.Clean(engineCleaner, c.n.now())
		c.ended <- cleaning{filthiest, err}
	}()
	return true
}

// options returns the settings of one cleaning. The cleanings share the configured memory.
func (c *cleaner) options() engine.CleanerOptions {
	threads := max(c.n.config.Int64("log.cleaner.threads"), 1)
	p := &pacer{throttle: &c.throttle, rate: func() float64 { return c.n.config.Float("log.cleaner.io.max.bytes.per.second") }}
	return engine.CleanerOptions{
		KeyBytes:   max(c.n.memoryBudgets().cleanerKeys/threads, 1),
		LoadFactor: c.n.config.Float("log.cleaner.io.buffer.load.factor"),
		IOBytes:    max(int(c.n.config.Int64("log.cleaner.io.buffer.size")/threads/2), 1),
		Pace:       p.pace,
	}
}

// finished handles a cleaning that has finished.
func (c *cleaner) finished(e cleaning) {
	delete(c.busy, folderOf(e.p))
	if e.err != nil {
		c.failed(e.p, e.err)
	}
}

func (c *cleaner) failed(p *replica.Partition, err error) {
	switch {
	case errors.Is(err, errStopping) || errors.Is(err, engine.ErrOffline) || isWait(err) || p.Removed():
	case engine.IsCleanerPaused(err):
		c.n.log.Info("compaction will be tried again later", "topic", p.Topic.Name, "partition", p.Index, "err", err)
	default:
		c.uncleanable[p] = true
		c.n.log.Error("compaction has failed; the partition is not compacted until a restart", "topic", p.Topic.Name, "partition", p.Index, "err", err)
	}
}

// pacer limits the speed of one cleaning. It observes the limit of all cleanings together, and adds
// rests.
type pacer struct {
	throttle *throttle
	rate     func() float64
	bytes    int       // since the clock was last read
	began    time.Time // end of the last rest
}

const (
	// lookBytes is the number of bytes after which the cleaner reads the clock.
	lookBytes = 16 << 10
	// A cleaning works for about workFor and then rests for restShare times as long. So it takes at
	// most a quarter of a processor and of the disk's time. If other work has delayed it, the rest
	// is longer, up to longestRest.
	workFor     = 500 * time.Microsecond
	restShare   = 3
	longestRest = 50 * time.Millisecond
	// throttleWindow is the time for which unused capacity is counted.
	throttleWindow = time.Second
	// shortestWait is the shortest time for which a throttled cleaner sleeps.
	shortestWait = 5 * time.Millisecond
)

// pace is called for every batch that is read or written. It sleeps if the cleaning is too fast.
func (p *pacer) pace(bytes int) error {
	if p.bytes += bytes; p.bytes < lookBytes {
		return nil
	}
	now := time.Now()
	wait := p.throttle.take(p.bytes, p.rate(), now)
	p.bytes = 0
	if wait < shortestWait {
		wait = 0
	}
	if p.began.IsZero() {
		p.began = now
	}
	if took := now.Sub(p.began); took >= workFor {
		wait = max(wait, min(restShare*took, longestRest))
	}
	err := p.throttle.sleep(wait)
	if wait > 0 {
		p.began = time.Now()
	}
	return err
}

// throttle limits all cleanings together to log.cleaner.io.max.bytes.per.second.
type throttle struct {
	stop <-chan struct{}

	mu      sync.Mutex
	counted int // bytes since began
	began   time.Time
}

// take counts bytes and returns the time to wait after them.
func (t *throttle) take(bytes int, rate float64, now time.Time) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	due := func() time.Duration { return time.Duration(min(float64(t.counted)/rate, 3600) * float64(time.Second)) }
	passed := now.Sub(t.began)
	if passed > max(due(), throttleWindow) {
		t.began, t.counted, passed = now, 0, 0
	}
	t.counted += bytes
	return due() - passed
}

// sleep waits. It returns errStopping early when the node stops.
func (t *throttle) sleep(wait time.Duration) error {
	if wait > 0 {
		timer := time.NewTimer(wait)
		defer timer.Stop()
		select {
		case <-t.stop:
		case <-timer.C:
		}
	}
	select {
	case <-t.stop:
		return errStopping
	default:
		return nil
	}
}
