package member

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/cluster/demotion"
	"github.com/millrace/millrace/internal/cluster/staleness"
	"github.com/millrace/millrace/meta"
)

// With each heartbeat a broker looks whether its event loops, its images, its metadata or its disks
// stand still. Package staleness decides what follows. A look waits for no disk, and for no lock that
// a blocked write may hold. While the broker stands still, it asks other brokers how they are, and what
// their images say about it, because its own image may be old.

// Times in ms.
const (
	leastBetweenLooks = 50
	loopStep          = 150  // see staleness.Timer.Look
	diskStep          = 1500 // A single node looks once a second.
	standingLasts     = 1000 // time for which the response of another broker counts
)

// maxAsked is the number of other brokers that a broker asks.
const maxAsked = 4

// Clients controls the server for clients without waiting for its event loops.
type Clients struct {
	EachLoop     func(f func(index int, passes int64, busy bool))
	Refuse       func(refuse bool)
	CloseWaiting func(longerThan time.Duration)
}

// standing is the response of a broker to one that stands still. Nodes exchange it as JSON.
type standing struct {
	Stuck    bool `json:",omitempty"` // the responding broker stands still, too
	Replaced bool `json:",omitempty"` // see staleness.Standing
	Fenced   bool `json:",omitempty"` // the asking broker is fenced; false below level 8
}

// heardStanding is the last response of another broker.
type heardStanding struct {
	standing
	index  int64 // index of its image
	until  int64 // time in ms at which the response expires
	asking bool
}

// selfWatch is the state of the looks of a broker.
type selfWatch struct {
	noHeartbeats atomic.Bool
	refusing     atomic.Bool // written under mu
	guard        *time.Timer // continues the looks while the goroutine of the heartbeats is blocked
	guarding     atomic.Bool

	mu            sync.Mutex
	clients       Clients // zero before the broker serves
	lookedAt      int64
	closedAt      int64 // last time at which CloseWaiting was called or was not due
	loops         []staleness.Timer
	image         staleness.Timer
	metadataWrite staleness.Timer
	disks         []watchedDisk // by index in Options.All
	heard         map[int32]*heardStanding

	known struct { // the last result of standingIn
		index int64
		staleness.Standing
	}
}

type watchedDisk struct {
	staleness.Timer
	logged bool
}

// Oversee gives the broker the control of the server for clients.
func (br *Broker) Oversee(c Clients) {
	br.watch.mu.Lock()
	defer br.watch.mu.Unlock()
	br.watch.clients = c
}

// RefusesClients reports whether the broker stands still, and closes all connections of clients.
func (br *Broker) RefusesClients() bool { return br.watch.refusing.Load() }

// FencedForDisk reports whether the broker has stopped its heartbeats because a disk hangs, and the
// controller has fenced it.
func (br *Broker) FencedForDisk() bool {
	self := br.image().Broker(br.id)
	return br.watch.noHeartbeats.Load() && self != nil && self.Fenced
}

// watchDuring looks at this broker, and then runs work. That may wait for the lock of a partition, so
// a timer continues the looks meanwhile.
func (br *Broker) watchDuring(work func()) {
	br.Look()
	w := &br.watch
	if w.guard == nil {
		w.guard = time.AfterFunc(time.Hour, br.lookWhileBlocked)
	}
	w.guarding.Store(true)
	w.guard.Reset(heartbeatEvery)
	work()
	w.guarding.Store(false)
	w.guard.Stop()
}

func (br *Broker) lookWhileBlocked() {
	if br.watch.guarding.Load() {
		br.watch.guard.Reset(heartbeatEvery)
		br.Look()
	}
}

// Look looks whether this broker stands still, and reacts to that. A single node has no heartbeats,
// so it calls Look with its periodic work.
func (br *Broker) Look() {
	w, now := &br.watch, br.o.Now()
	w.mu.Lock()
	if now-w.lookedAt < leastBetweenLooks {
		w.mu.Unlock()
		return
	}
	w.lookedAt = now
	signs, disk := br.signsLocked(now)
	br.standsStill.Store(signs.Stuck())
	var place staleness.Standing
	var ask []int32
	if signs.Stuck() && br.demotes() {
		place, ask = br.standingLocked(now), br.takeBrokersToAskLocked()
		at := br.table.UnprotectedAt()
		place.Unprotected = at > 0 && now-at < 2*staleness.Patience
	} else {
		w.heard = nil
	}
	place.Silent = w.noHeartbeats.Load()
	steps := staleness.Decide(signs, place)
	w.noHeartbeats.Store(steps.StopHeartbeats)
	if steps.StopHeartbeats && !place.Silent && signs.Disk < staleness.FenceAfter {
		br.o.Log.Error("a disk does not respond: a write to the metadata log has been waiting for ten seconds", "dir", br.o.Metadata.Path())
	}
	br.sendClientsAwayLocked(steps, signs, disk, now)
	heard := w.heard
	w.mu.Unlock()
	for _, id := range ask {
		br.askStanding(id, heard)
	}
	if steps.Report {
		evidence, late := describeSigns(signs, disk)
		cause := demotion.CauseDisk
		if late == signs.Metadata {
			cause = demotion.CauseReplication
		}
		br.client.Suspect(demotion.Suspicion{
			Node: br.id, Epoch: br.start.epoch.Load(), Step: meta.DemotedFromLeading, Cause: cause, Evidence: evidence, Late: late,
			Blocked: steps.Failover,
		})
	}
}

// signsLocked returns the signs of this broker, and the path of the disk that has stood still for the
// longest time.
func (br *Broker) signsLocked(now int64) (s staleness.Signs, disk string) {
	w := &br.watch
	if w.clients.EachLoop != nil && !br.alone {
		w.clients.EachLoop(func(index int, passes int64, busy bool) {
			if index == len(w.loops) {
				w.loops = append(w.loops, staleness.Timer{})
			}
			s.Loop = max(s.Loop, w.loops[index].Look(uint64(passes), busy, now, loopStep))
		})
	}
	newest, applied := br.image().Index(), br.client.images.applied.Load().Index()
	s.Image = w.image.Look(uint64(applied), newest > applied, now, loopStep)
	s.Metadata = br.ownMetadata.behind(newest)
	written, writing := br.quorum.BackgroundWrites()
	s.MetadataWrite = w.metadataWrite.Look(written, writing, now, diskStep)
	if w.disks == nil {
		w.disks = make([]watchedDisk, len(br.o.All))
	}
	for i, d := range br.o.All {
		ended, waiting := d.Syncs()
		stuck := w.disks[i].Look(ended, waiting, now, diskStep)
		if stuck > s.Disk {
			s.Disk, disk = stuck, d.Path()
		}
		stalled := stuck >= staleness.FenceAfter
		if stalled && !w.disks[i].logged {
			br.o.Log.Error("a disk does not respond: a sync has been waiting for ten seconds, and none has ended", "dir", d.Path())
		} else if !stalled && w.disks[i].logged {
			br.o.Log.Info("the disk responds again", "dir", d.Path())
		}
		w.disks[i].logged = stalled
	}
	return s, disk
}

// describeSigns returns a sentence about the sign that has lasted for the longest time, and that time.
func describeSigns(s staleness.Signs, disk string) (evidence string, ms int64) {
	switch ms = max(s.Loop, s.Image, s.Metadata, s.Disk); ms {
	case s.Loop:
		return fmt.Sprintf("an event loop has been blocked for %d ms, as by a write to a frozen file system", ms), ms
	case s.Disk:
		return fmt.Sprintf("no sync has ended for %d ms in %.200s", ms, disk), ms
	case s.Image:
		return fmt.Sprintf("its partitions have taken no new metadata for %d ms", ms), ms
	}
	return fmt.Sprintf("it has applied no metadata for %d ms, although the controller has newer", ms), ms
}

func (br *Broker) sendClientsAwayLocked(steps staleness.Steps, signs staleness.Signs, disk string, now int64) {
	w := &br.watch
	if w.clients.Refuse == nil {
		return
	}
	if !steps.CloseWaiting || steps.RefuseClients {
		w.closedAt = now // most requests get their response when the leaderships move
	} else if now-w.closedAt >= staleness.CloseAfter {
		w.closedAt = now
		w.clients.CloseWaiting(staleness.CloseAfter * time.Millisecond)
	}
	if w.refusing.Swap(steps.RefuseClients) == steps.RefuseClients {
		return
	}
	w.clients.Refuse(steps.RefuseClients)
	if !steps.RefuseClients {
		br.o.Log.Info("this broker accepts clients again")
		return
	}
	evidence, _ := describeSigns(signs, disk)
	br.o.Log.Warn("this broker stands still and other brokers have taken over, so it closes the connections of clients", "evidence", evidence)
}

// standingLocked combines the image of this broker with the responses of the others.
func (br *Broker) standingLocked(now int64) staleness.Standing {
	w, im := &br.watch, br.image()
	if w.known.index != im.Index() {
		w.known.index = im.Index()
		w.known.Standing = standingIn(im, br.id)
	}
	place, newest := w.known.Standing, im.Index()
	for _, h := range w.heard {
		if h.index > newest { // it does not expire, so that a slow response admits no clients
			newest, place.Replaced = h.index, h.Replaced
		}
		switch {
		case now >= h.until:
		case h.Stuck:
			place.Stuck++
		default:
			place.Well++
		}
	}
	return place
}

// standingIn returns what an image says about a broker.
func standingIn(im *meta.Image, id int32) (s staleness.Standing) {
	b := im.Broker(id)
	if b == nil || (!b.Fenced && im.Demotion(id).Step < meta.DemotedFromLeading) {
		return s
	}
	im.EachTopic(func(t *meta.Topic) bool {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			s.Leads = s.Leads || p.Leader == id
			s.HandsOver = s.HandsOver || (p.Leader == id && p.Handover != meta.NoHandover)
			s.Replaced = s.Replaced || (p.Leader != id && p.Leader != meta.NoLeader && slices.Contains(p.Replicas, id))
		}
		return true
	})
	return s
}

// takeBrokersToAskLocked returns the other serving brokers that have responded to the last question.
func (br *Broker) takeBrokersToAskLocked() (ids []int32) {
	w, count := &br.watch, 0
	if w.heard == nil {
		w.heard = map[int32]*heardStanding{}
	}
	br.image().EachBroker(func(b *meta.Broker) bool {
		if b.ID == br.id || b.Fenced || br.client.links.to(b.ID) == nil {
			return true
		}
		if w.heard[b.ID] == nil {
			w.heard[b.ID] = new(heardStanding)
		}
		if h := w.heard[b.ID]; !h.asking {
			h.asking = true
			ids = append(ids, b.ID)
		}
		count++
		return count < maxAsked
	})
	return ids
}

// askStanding asks another broker, and puts its response into heard.
func (br *Broker) askStanding(id int32, heard map[int32]*heardStanding) {
	done := func(b *controllerResponse) {
		br.watch.mu.Lock()
		defer br.watch.mu.Unlock()
		h := heard[id]
		h.asking = false
		if b.Standing != nil {
			*h = heardStanding{standing: *b.Standing, index: b.Index, until: br.o.Now() + standingLasts}
		}
	}
	if l := br.client.links.to(id); l != nil {
		askOver(l.ask, (&controllerRequest{Standing: &br.id}).encode(), done)
	} else {
		done(new(controllerResponse))
	}
}

// standingOf responds to the question of a broker that stands still or has lost the controller.
func (n *local) standingOf(id int32) *controllerResponse {
	im := n.image()
	s := &standing{Stuck: n.standsStill.Load(), Replaced: standingIn(im, id).Replaced}
	if b := im.Broker(id); b != nil && im.Level() >= meta.PathLevel {
		s.Fenced = b.Fenced
	}
	return &controllerResponse{Index: im.Index(), Standing: s}
}

// raftTransport is the quorum.Transport of a node.
type raftTransport struct {
	*Links
	node *local
}

// AvoidsSlowDisks lets the quorum continue without the disk of this node. That belongs to the
// automatic demotions.
func (t raftTransport) AvoidsSlowDisks() bool { return t.node.demotes() }
