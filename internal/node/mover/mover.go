// Package mover moves replicas between the log directories of a running node (KIP-113).
//
// Mover.Alter begins, redirects or cancels the move of a replica. One goroutine then copies the
// replicas, one after the other, at the permitted rate. engine.Move does the file work and explains
// why a crash is harmless.
//
// The controller learns the new directory after the move. Until the image names it, the old
// directory stays as an engine.Departure, and Place uses it to correct the image.
//
// A move that a stop has interrupted begins again after the next start.
package mover

import (
	"errors"
	"log/slog"
	"slices"
	"sync"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

// Options of a Mover. All fields are required.
type Options struct {
	Dirs   engine.Dirs
	NodeID int32
	Log    *slog.Logger
	Rate   func() int64 // returns the most bytes a second that all moves together may copy
	// Cordoned reports whether the directory with this path takes no new replicas. It must not block.
	Cordoned func(path string) bool
	// Report tells the controller the directories of replicas. It must not block. It calls done
	// when the image has them, or when it gives up.
	Report func(found []meta.Found, done func())
}

// Mover moves the replicas of one node. Any goroutine may call its methods.
type Mover struct {
	o     Options
	table *replica.Table // set once, while changing is held
	wake  chan struct{}
	stop  chan struct{}
	done  chan struct{}

	// changing is held while a move begins or ends, which includes file work. It is locked before
	// mu and before the locks of package replica.
	changing sync.Mutex
	futures  []*engine.Future // futures that the start has found and that are not handled yet; guarded by changing

	// mu is held only for work in memory, and locked after the locks of package replica.
	mu struct {
		sync.Mutex
		image *meta.Image
		moves map[name]*move
		queue []*move // the moves in the order of their requests, and some that have ended
		// current is the replica that is being copied; nil: none.
		current    *replica.Partition
		preferred  map[name]*engine.Dir // directories for replicas that do not exist yet
		placed     map[name]placement   // replicas that were created in their preferred directory
		departures map[name][]*engine.Departure
		// stranded holds the directories of moves that cannot continue, because their replica is
		// offline.
		stranded  []*engine.Future
		changed   bool // the image or the departures have changed since the last comparison
		reporting bool // a call of Options.Report is not done
		started   bool // Start was called
		turn      int  // counts the directories that avoidCordonLocked has tried
	}
}

// name identifies a partition, also one whose topic does not exist yet.
type name struct {
	topic     string
	partition int32
}

func nameOf(p *replica.Partition) name { return name{p.Topic.Name, p.Index} }

// move is a move that has begun and not ended.
type move struct {
	*engine.Move
	name      name
	partition *replica.Partition
}

// New completes the moves that were committed before a crash. It is called before any log of the
// directories is used. It blocks.
func New(o Options) *Mover {
	m := &Mover{o: o, wake: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{})}
	m.mu.moves = map[name]*move{}
	m.mu.preferred, m.mu.placed = map[name]*engine.Dir{}, map[name]placement{}
	m.mu.departures = map[name][]*engine.Departure{}
	var departures []*engine.Departure
	m.futures, departures = o.Dirs.FinishMoves()
	for _, x := range departures {
		m.addDeparture(x)
	}
	return m
}

// Start starts the goroutine that copies. The table has the image in which this node is registered.
func (m *Mover) Start(table *replica.Table) {
	m.changing.Lock()
	m.table = table
	m.changing.Unlock()
	m.mu.Lock()
	m.mu.started = true
	m.mu.Unlock()
	go m.run()
}

// Stop ends the goroutine of Start. The directories of unfinished moves stay for the next start.
func (m *Mover) Stop() {
	close(m.stop)
	<-m.done
	m.changing.Lock()
	defer m.changing.Unlock()
	for _, x := range m.pending() {
		x.Close()
	}
}

func (m *Mover) signal() {
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

// Alter moves a replica to a directory. It cancels a move to any other directory, so the present
// directory of the replica only cancels. If this node has no such replica, Alter remembers the
// directory for it and returns wire.ReplicaNotAvailable. A cordoned directory gets
// wire.InvalidReplicaAssignment, unless it has the replica. The topic may be a view of a frame. Alter
// blocks.
func (m *Mover) Alter(topic string, partition int32, to *engine.Dir) error {
	if err := to.Err(); err != nil {
		return err
	}
	m.changing.Lock()
	defer m.changing.Unlock()
	if m.table == nil { // the controller listener serves before the node is registered
		return wire.ReplicaNotAvailable
	}
	m.resume()
	p := m.table.Lookup(topic, partition)
	if m.o.Cordoned(to.Path()) && (p == nil || p.Log().Dir() != to) {
		return wire.InvalidReplicaAssignment
	}
	if p == nil {
		m.prefer(topic, partition, to)
		return wire.ReplicaNotAvailable
	}
	err := m.alter(p, to)
	if err != nil {
		m.o.Log.Warn("a partition cannot move to another log directory", "topic", p.Topic.Name, "partition", p.Index, "to", to.Path(), "err", err)
	}
	return err
}

// alter does the work of Alter for a replica that exists. The caller holds changing.
func (m *Mover) alter(p *replica.Partition, to *engine.Dir) error {
	if x := m.moveOf(p); x != nil {
		if x.Target() == to && x.partition == p {
			return nil
		}
		m.o.Log.Info("the move of a partition is cancelled", "topic", p.Topic.Name, "partition", p.Index, "to", x.Target().Path())
		m.cancel(x)
	}
	l := p.Log()
	if l.Failed() {
		return engine.ErrOffline
	}
	if l.Dir() == to {
		return nil
	}
	begun, err := engine.BeginMove(l, to)
	if err != nil {
		return err
	}
	m.add(p, begun)
	return nil
}

// add queues a move. The caller holds changing.
func (m *Mover) add(p *replica.Partition, begun *engine.Move) {
	m.o.Log.Info("a partition begins to move to another log directory", "topic", p.Topic.Name, "partition", p.Index,
		"from", p.Log().Dir().Path(), "to", begun.Target().Path(), "bytes", p.Size())
	x := &move{begun, nameOf(p), p}
	m.mu.Lock()
	m.mu.moves[x.name], m.mu.queue = x, append(m.mu.queue, x)
	m.mu.Unlock()
	m.signal()
}

// cancel ends a move and deletes its copy. The caller holds changing.
func (m *Mover) cancel(x *move) {
	m.forget(x)
	// The failure of a directory was logged before.
	if err := x.Cancel(); err != nil && !errors.Is(err, engine.ErrOffline) {
		m.o.Log.Warn("the copy of a partition cannot be deleted", "topic", x.name.topic, "partition", x.name.partition, "dir", x.Target().Path(), "err", err)
	}
}

func (m *Mover) forget(x *move) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.moves[x.name] == x {
		delete(m.mu.moves, x.name)
	}
	if len(m.mu.queue) > 2*len(m.mu.moves) {
		m.mu.queue = slices.DeleteFunc(m.mu.queue, func(x *move) bool { return m.mu.moves[x.name] != x })
	}
}

// moveOf returns the move of a replica, or that of a deleted one with the same name.
func (m *Mover) moveOf(p *replica.Partition) *move {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.moves[nameOf(p)]
}

// pending returns the moves that have not ended.
func (m *Mover) pending() []*move {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(m.mu.queue), func(x *move) bool { return m.mu.moves[x.name] != x })
}

// Future returns the move of a replica, or nil if it does not move.
func (m *Mover) Future(p *replica.Partition) *engine.Move {
	if x := m.moveOf(p); x != nil && x.partition == p {
		return x.Move
	}
	return nil
}

// Copying reports whether a replica is being copied now. Compaction leaves it out, because each
// compacted segment would have to be copied again.
func (m *Mover) Copying(p *replica.Partition) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.current == p
}

// resume begins the moves again whose directories the start has found. The caller holds changing.
func (m *Mover) resume() {
	for _, f := range m.futures {
		p := m.table.Lookup(f.Topic, f.Partition)
		var err error
		switch {
		case p == nil || !f.Of(p.Topic.Name, p.Topic.ID, p.Index) || m.moveOf(p) != nil:
			err = f.Discard()
		case p.Log().Failed():
			// The directory stays: the move may be committed in a directory that this start has not
			// found.
			m.o.Log.Warn("the move of an offline partition does not continue; its copy is kept and may be incomplete",
				"topic", f.Topic, "partition", f.Partition, "to", f.Dir().Path())
			m.mu.Lock()
			m.mu.stranded = append(m.mu.stranded, f)
			m.mu.Unlock()
		default:
			var begun *engine.Move
			if begun, err = f.Resume(p.Log()); begun != nil {
				m.add(p, begun)
			}
		}
		if err != nil {
			m.o.Log.Error("the move of a partition cannot continue", "topic", f.Topic, "partition", f.Partition, "to", f.Dir().Path(), "err", err)
		}
	}
	m.futures = nil
}

// discardStranded deletes the copies of offline replicas that this node does not have any more.
func (m *Mover) discardStranded() {
	var gone []*engine.Future
	m.mu.Lock()
	m.mu.stranded = slices.DeleteFunc(m.mu.stranded, func(f *engine.Future) bool {
		if id, _, ok := m.assignedLocked(name{f.Topic, f.Partition}); ok && f.Of(f.Topic, id, f.Partition) {
			return false
		}
		gone = append(gone, f)
		return true
	})
	m.mu.Unlock()
	for _, f := range gone {
		m.changing.Lock()
		// A move of a new replica may use the same directory.
		if p := m.table.Lookup(f.Topic, f.Partition); p == nil || m.moveOf(p) == nil {
			if err := f.Discard(); err != nil && !errors.Is(err, engine.ErrOffline) {
				m.o.Log.Warn("the copy of a partition cannot be deleted", "topic", f.Topic, "partition", f.Partition, "dir", f.Dir().Path(), "err", err)
			}
		}
		m.changing.Unlock()
	}
}
