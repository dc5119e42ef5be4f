package sim

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

// allowsLate reports whether the topics of a seed have millrace.fsync.replicas=all-but-one.
func allowsLate(seed uint64) bool { return seed%19%3 == 1 }

// LateResult counts what millrace.fsync.replicas=all-but-one has caused.
type LateResult struct {
	Commits       int `json:"commits"`        // commits without the flush of one replica
	LeaderCommits int `json:"leader_commits"` // the part of them in which that replica was the leader
	Outages       int `json:"outages"`        // times that all brokers have ended while one was late
	Suspects      int `json:"short_suspects"` // starts at which an eligible replica lacked committed records
}

func (s *LateResult) add(r *LateResult) {
	s.Commits += r.Commits
	s.LeaderCommits += r.LeaderCommits
	s.Outages += r.Outages
	s.Suspects += r.Suspects
}

// lateness has the faults of a world in which one replica may flush late: disks stall, the setting
// changes, and all brokers end while one is late. late_check.go has the invariants.
type lateness struct {
	w *world
	r *rand.Rand
	// racks is the number of racks. With two, every third broker is in the second one.
	racks int
	// committedAt has the time in ms at which each batch of checker.committed was committed.
	committedAt []int64
	// hadStored is the largest end of the stored records that each broker has had before a loss.
	hadStored [Most + 1]int64
}

// timer is the last call of FlusherOptions.After. job is nil if it has run or was cancelled.
type timer struct {
	at  int64
	job func()
}

func newLateness(w *world) *lateness {
	l := &lateness{w: w, r: rand.New(rand.NewPCG(w.o.Seed, 33)), racks: 1}
	if l.r.IntN(4) == 0 {
		l.racks = 2
	}
	w.policy.durability = "fsync"
	return l
}

// rack returns the rack of a broker. l may be nil.
func (l *lateness) rack(id int32) string {
	if l == nil || l.racks == 1 || id%3 != 0 {
		return ""
	}
	return "second"
}

// settings returns the records that give the setting to a new topic. l may be nil.
func (l *lateness) settings(topic string) []meta.Record {
	if l == nil {
		return nil
	}
	resource := meta.Resource{Type: meta.TopicResource, Name: topic}
	return []meta.Record{meta.ConfigRecord{Resource: resource, Name: meta.FsyncReplicasSetting, Value: "all-but-one"}}
}

func wantsLate(t *meta.Topic) bool { return t.Config[meta.FsyncReplicasSetting] == "all-but-one" }

// flusherOptions returns the options for a new life. Its flushes wait while the disk is stalled.
func (n *node) flusherOptions(later func(job func())) replica.FlusherOptions {
	if n.w.late == nil {
		return replica.FlusherOptions{Go: later, Later: later, Inline: n.newInline(later)}
	}
	n.stalled, n.timer = 0, timer{}
	var onDisk func(job func())
	onDisk = func(job func()) {
		later(func() {
			if n.stalled > n.w.now {
				onDisk(job)
			} else {
				job()
			}
		})
	}
	return replica.FlusherOptions{
		Go: onDisk, Later: later, Inline: n.newInline(onDisk),
		Clock: func() int64 { return n.w.now * int64(time.Millisecond) },
		After: func(delay time.Duration, job func()) {
			n.timer = timer{}
			if delay > 0 {
				n.timer = timer{n.w.now + delay.Milliseconds(), job}
			}
		},
	}
}

// step runs before each other event.
func (l *lateness) step() {
	w := l.w
	for _, n := range w.nodes {
		if due := n.timer; due.job != nil && due.at <= w.now && n.runs() {
			n.timer = timer{}
			w.tell("timer of %d", n.id)
			due.job()
		}
	}
	rarity := 1
	if w.transactions != nil {
		rarity = 10
	}
	switch x := l.r.IntN(2000 * rarity); {
	case w.healing:
	case x < 1 && w.quorum.decides():
		l.changeSetting()
	case x < 10:
		if n := l.lateMember(); n != nil {
			l.stopAll(n)
		}
	case x < 30:
		l.stall()
	case x < 130 && w.controller.partition().AllowsLate:
		w.produce()
	}
}

// stall stops the flushes of one member of the ISR, for up to twice the bound.
func (l *lateness) stall() {
	w := l.w
	p := w.controller.partition()
	if !p.AllowsLate || len(p.ISR) < Fewest || slices.ContainsFunc(w.nodes, func(n *node) bool { return n.up && n.stalled > w.now }) {
		return
	}
	n := w.node(p.ISR[l.r.IntN(len(p.ISR))])
	n.stalled = w.now + l.r.Int64N(2*replica.MaxLate.Milliseconds())
	w.tell("the disk of broker %d stalls for %d ms", n.id, n.stalled-w.now)
}

// recovers takes the place of most faults while no replica may be late. That needs a full ISR, which
// would otherwise be rare. l may be nil.
func (l *lateness) recovers() bool {
	if l == nil || l.w.policy.minISR < 2 || l.r.IntN(8) == 0 {
		return false
	}
	w := l.w
	if p := w.controller.partition(); p.AllowsLate && len(p.ISR) > w.policy.minISR {
		return l.r.IntN(2) == 0
	}
	w.cut = [Most + 1][Most + 1]bool{}
	for _, n := range w.nodes {
		n.empty()
	}
	w.restart()
	return true
}

// changeSetting turns the setting on, or now and then off.
func (l *lateness) changeSetting() {
	c, value := &l.w.controller, "all-but-one"
	if wantsLate(c.newest().TopicByName(topicName)) && l.r.IntN(2) == 0 {
		value = "all"
	}
	change := meta.ResourceChange{
		Resource: meta.Resource{Type: meta.TopicResource, Name: topicName}, Changes: []meta.ConfigChange{{Name: meta.FsyncReplicasSetting, Value: value}},
	}
	rs, results := meta.AlterConfigs(c.newest(), []meta.ResourceChange{change}, 1, &c.rules)
	if results[0].Code != wire.None {
		l.w.fail("controller: change of the setting: %+v", results[0])
	}
	c.commit("flushes of "+value, rs...)
}

// lateMember returns the running member of the ISR that lacks committed records on its disk, or nil.
func (l *lateness) lateMember() *node {
	for _, id := range l.w.controller.partition().ISR {
		if n := l.w.node(id); n.up && !n.lossy && !l.w.check.hasStored(id) {
			return n
		}
	}
	return nil
}

// stopAll ends all brokers while one is late. That one returns first. Each other broker stays away for
// a while, in which the waits of the comparison run out, and one may lose its disk or its log.
func (l *lateness) stopAll(late *node) {
	w := l.w
	w.tell("all brokers end while broker %d is late", late.id)
	w.sum.Late.Outages++
	inTurn := l.r.IntN(2) == 0
	for _, i := range l.r.Perm(len(w.nodes)) {
		n := w.nodes[i]
		if n.up {
			n.crash()
			w.unplug(n)
		}
		if inTurn {
			w.controller.fence(n)
		}
		if n != late {
			n.away = w.now + int64(l.r.IntN(6*witnessPatience))
		}
	}
	w.again(late)
	replicas := w.controller.partition().Replicas
	other := w.node(replicas[l.r.IntN(len(replicas))])
	switch x := l.r.IntN(4); {
	case other == late || !w.spare(other):
	case x == 0:
		w.loseDisk(other)
	case x == 1 && w.transactions == nil && w.tiering == nil:
		other.loseLogKnowingly()
	}
}

// loseLogKnowingly removes the partition directory of a broker that does not run, and leaves the marker
// of a lost end. Without the marker the loss might go unnoticed, which is the fault of type outage.
func (n *node) loseLogKnowingly() {
	n.w.tell("broker %d loses the directory of its partition, and knows that", n.id)
	n.w.check.forget(n)
	n.lossy = true
	n.away = 0
	marker, err := n.disk.OpenFile("/d/millrace-lost-end-0-0-"+topicID.String(), os.O_RDWR|os.O_CREATE, 0o644)
	if err == nil {
		err = errors.Join(marker.Close(), n.disk.RemoveAll("/d/"+topicName+"-0"))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // the broker may never have started on this disk
		n.w.fail("damage of broker %d: %v", n.id, err)
	}
	n.disk = n.disk.CrashClone(n.w.r, 100)
}

// countSuspect runs when a broker has registered. l may be nil.
func (l *lateness) countSuspect(n *node) {
	if l == nil || l.w.controller.newest().TopicByName(topicName) == nil {
		return
	}
	if x := l.w.controller.partition().Comparison; x != nil && slices.Contains(x.Suspects, n.id) && !l.w.check.hasStored(n.id) {
		l.w.sum.Late.Suspects++
	}
}

// spares is the part of world.spare for late replicas: without the broker, a replica still has all
// committed records on its disk. Only the flushes of one partition are known, so the partitions of
// transactions need a full ISR. l may be nil.
func (l *lateness) spares(n *node) bool {
	if l == nil {
		return true
	}
	w := l.w
	if w.transactions != nil {
		return w.inSync()
	}
	return slices.ContainsFunc(w.controller.partition().Replicas, func(id int32) bool {
		return id != n.id && !w.check.logs[id].doubt && w.check.hasStored(id)
	})
}
