package sim

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/cluster/demotion"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/internal/tools/simdisk"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire"
)

const lagMax = 2000 // ms

// node is one broker in one life, and its disk through all lives.
type node struct {
	w      *world
	id     int32
	disk   *vfs.Mem
	timing *simdisk.Disk // the latency of the disk in this life
	boots  int           // starts of the operating system
	lives  int           // starts of the process
	epoch  int64         // broker epoch on its disk; -1: a new disk

	clockSteps int64 // hours by which its wall clock was set

	lossy bool // records were lost, and the controller does not know yet

	copy   *vfs.Mem // a copy of the disk
	copied int64    // broker epoch at the time of the copy

	arming, broken bool  // the disk will fail; it has failed
	failsRead      bool  // the failure is that of a read
	given          bool  // unsynced data was lost in the failure
	flushed        int64 // end of the flushed log at that moment
	full           bool
	tolerant       bool  // errors are expected in this life
	slow, paused   int64 // end of the state, in ms
	stalled, away  int64 // the same for a disk that takes no flush, and for a broker that is not started

	up        bool
	at        int         // index in controller.images of the newest one in its metadata log
	image     *meta.Image // the image with the index at
	known     *meta.Image // the newest image in which this life is registered
	dir       *engine.Dir
	table     *replica.Table
	watch     *demotion.Watch // nil without demotions
	watcher   *watcher        // nil while no consumer is at the end of its replica
	writes    vfs.ManualQueue // the submitted writes to the journal
	jobs      []func()        // background work, run in any order
	timer     timer
	receivers []*replica.Receiver
	requests  []*request // requests on their way to the controller

	quorumLeader int32 // the separate controller that it takes for the leader

	reporting bool // a job will read the ends of its logs

	coordinators *coordinators // nil without transactions
	tier         *tierNode     // nil without a bucket
}

func newNode(w *world, id int32) *node {
	return &node{w: w, id: id, disk: vfs.NewMem(), boots: 1, epoch: -1}
}

// runs reports whether the process is running and not paused.
func (n *node) runs() bool { return n.up && n.paused <= n.w.now }

// work runs a random background job. It returns false if there is none.
func (n *node) work() bool {
	if !n.runs() || len(n.jobs) == 0 || (n.slow > n.w.now && n.w.r.IntN(20) > 0) {
		return false
	}
	i := n.w.r.IntN(len(n.jobs))
	job := n.jobs[i]
	n.jobs = append(n.jobs[:i:i], n.jobs[i+1:]...)
	n.w.tell("job of %d", n.id)
	job()
	return true
}

// start begins a life with an old image of the cluster.
func (n *node) start() {
	later := func(job func()) { n.jobs = append(n.jobs, job) }
	n.lives++
	n.up = true
	n.jobs = nil
	n.receivers = nil
	n.requests = nil
	n.known = nil
	n.paused = 0
	n.slow = 0
	n.tolerant = n.w.outage.victim == n
	n.reporting = false
	n.quorumLeader = meta.NoLeader
	n.empty()
	log := slog.New(&alarm{n})
	// Names that an earlier life has left on the disk must not repeat.
	seed := rand.New(rand.NewPCG(n.w.o.Seed, uint64(n.lives)<<8|uint64(n.id)))
	n.timing = n.newTiming()
	disks, clock := n.timing.Options()
	iosched.ForceOverlap(disks.Of(0), overlaps(n.w.o.Seed))
	dir, err := engine.OpenDir(engine.DirOptions{
		FS: n.disk, Path: "/d", Go: later, Log: log, NodeID: n.id, BootID: fmt.Sprint("boot ", n.boots), Rand: seed.Uint64,
		JournalBytes: 64 << 10, // so that the files are used again
		Wall:         n.wall,
		Disks:        disks,
		Clock:        clock,
		// The sizes are so small that logs change often between direct writes and the page cache.
		Cache: segment.NewCache(segment.CacheOptions{Bytes: 1 << 20, BufferBytes: 64 << 10, BatchBytes: 1, StreamBytes: 300, CrowdLogs: 1}),
	})
	if err != nil {
		n.w.fail("broker %d does not start: %v", n.id, err)
		return
	}
	var settings []string
	if n.w.tiering != nil {
		settings = n.w.tiering.settings
	}
	if n.w.late != nil { // for the internal topics
		settings = append(slices.Clip(settings), meta.FsyncReplicasSetting+"=all-but-one")
	}
	c, err := config.Load("", settings)
	if err != nil {
		n.w.fail("settings: %v", err)
		return
	}
	n.dir = dir
	var remote replica.Remote
	if n.w.tiering != nil {
		n.tier = newTierNode(n, c, log)
		remote = n.tier
	}
	n.watch = n.w.demotions.newWatch(n)
	n.table = replica.NewTable(replica.Options{
		Dirs: engine.Dirs{dir}, NodeID: n.id, Go: later, Log: log, LagMax: cmp.Or(n.w.policy.lagMax, lagMax), Remote: remote, Watch: n.watch,
		Config: func(set map[string]string) (config.TopicConfig, error) {
			t, err := c.TopicConfig(set)
			t.SegmentBytes = 4096 // so that logs roll; a direct write needs a whole block
			if n.w.policy.idleMove || n.w.policy.largeSegments {
				t.SegmentBytes = 3 * largeBatch
			} else if n.w.tiering != nil && (t.Tiered || n.w.transactions == nil) {
				t.SegmentBytes = 900 + 200*n.id // so that the replicas roll at different offsets
			}
			return t, err
		},
		Flush:          replica.NewFlusher(n.flusherOptions(later)),
		Incarnation:    n.incarnation(),
		LogEndsChanged: n.reportLogEnds,
		Follow:         func(r *replica.Receiver) { n.receivers = append(n.receivers, r) },
		AlterISR: func(c *replica.ISRChange) {
			n.requests = append(n.requests, &request{n: n, table: n.table, epoch: n.epoch, change: c, at: n.w.now})
		},
	})
	n.w.tell("broker %d starts", n.id)
	n.image = nil
	if n.w.transactions != nil {
		n.coordinators = newCoordinators(n)
	}
	// The broker starts with any image up to the newest that its metadata log knows to be
	// committed.
	n.apply(n.w.r.IntN(n.at + 1))
	if n.coordinators != nil {
		n.coordinators.load()
	}
	if n.tier != nil {
		n.tier.service.Start(n.table)
	}
}

// incarnation returns the id of this life.
func (n *node) incarnation() wire.UUID {
	return wire.UUID{byte(n.id), byte(n.lives >> 8), byte(n.lives), 1}
}

// apply gives the broker an image of the cluster.
func (n *node) apply(at int) {
	im := n.w.controller.images[at]
	n.w.tell("broker %d learns image %d", n.id, at)
	was := n.image
	n.image, n.at = im, at
	if n.registered(im) {
		n.known = im
	}
	n.table.Apply(was, im)
	if n.tier != nil {
		n.tier.service.Apply(was, im)
	}
	if n.coordinators != nil {
		n.coordinators.learn(was, im)
	}
}

// registered reports whether an image has the registration of this life.
func (n *node) registered(im *meta.Image) bool {
	if im == nil {
		return false
	}
	b := im.Broker(n.id)
	return b != nil && b.Incarnation == n.incarnation()
}

// partition returns nil while the broker knows of no replica of its own.
func (n *node) partition() *replica.Partition {
	if n.table == nil {
		return nil
	}
	return n.table.Lookup(topicName, 0)
}

// leads returns the epoch in which the broker believes that it leads.
func (n *node) leads() (epoch int32, ok bool) {
	p := n.partition()
	if p == nil || !n.runs() || n.known == nil {
		return 0, false
	}
	return p.Leads()
}

// view returns the partition in the broker's image.
func (n *node) view() *meta.Partition { return n.known.TopicByName(topicName).Partition(0) }

// alarm reports an error in a broker's log as a violation. Apart from failures of the disk and
// the loss in an unclean election, no fault here should need a human.
type alarm struct{ n *node }

func (a *alarm) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelError }
func (a *alarm) WithAttrs([]slog.Attr) slog.Handler           { return a }
func (a *alarm) WithGroup(string) slog.Handler                { return a }
func (a *alarm) Handle(_ context.Context, r slog.Record) error {
	text := r.Message
	r.Attrs(func(x slog.Attr) bool { text += " " + x.String(); return true })
	if a.n.tier != nil && a.n.tier.metDeleted && strings.Contains(text, objstore.ErrNotFound.Error()) {
		a.n.w.tell("broker %d says: %s", a.n.id, text)
		return nil
	}
	if a.n.w.check.unclean && strings.HasPrefix(text, "the partition continues without committed records") {
		a.n.w.tell("broker %d says: %s", a.n.id, text)
		return nil
	}
	if a.n.tolerant {
		a.n.w.tell("broker %d says: %s", a.n.id, text)
		if a.n.tier != nil && a.n.tier.resets && a.n.w.transactions == nil {
			a.n.w.check.logs[a.n.id] = seen{resetFailed: true}
		}
		a.n.w.check.halfCut(a.n, r.Message == "cannot cut a log")
		return nil
	}
	a.n.w.fail("broker %d says: %s", a.n.id, text)
	return nil
}
