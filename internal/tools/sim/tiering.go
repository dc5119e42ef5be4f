package sim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node/tier"
	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

const (
	bucketURL = "file:///sim"
	// timestampAge is the age in ms of a new record by a wall clock that was not set.
	timestampAge = mostClockSteps * hourMs
)

// isTiered reports whether the cluster of a seed has a bucket. It draws no random number, so the
// other seeds keep their events.
func isTiered(seed uint64) bool { return seed%7 == 3 || seed%7 == 5 }

// BucketResult counts the events of tiered storage.
type BucketResult struct {
	Segments    int `json:"segments"`     // segments added to a list
	Read        int `json:"batches_read"` // batches read through a cache
	AbortedRead int `json:"aborted_read"` // batches of Read that a reader of committed records has dropped
	// FollowerResets and LeaderResets count the replicas that began at the end of a remote segment.
	FollowerResets int `json:"follower_resets"`
	LeaderResets   int `json:"leader_resets"`
	Expired        int `json:"starts_moved_by_retention"`
	Trimmed        int `json:"starts_moved_by_request"`
	Deleted        int `json:"objects_deleted"`
	Disabled       int `json:"turned_off"`
	Outages        int `json:"outages"`
	DeadWriters    int `json:"puts_of_dead_writers"`
	Repeated       int `json:"commits_repeated"`
}

func (s *BucketResult) add(r *BucketResult) {
	s.Segments += r.Segments
	s.Read += r.Read
	s.AbortedRead += r.AbortedRead
	s.FollowerResets += r.FollowerResets
	s.LeaderResets += r.LeaderResets
	s.Expired += r.Expired
	s.Trimmed += r.Trimmed
	s.Deleted += r.Deleted
	s.Disabled += r.Disabled
	s.Outages += r.Outages
	s.DeadWriters += r.DeadWriters
	s.Repeated += r.Repeated
}

// tiering is the tiered storage of a cluster: each broker runs the real tier.Service. The tiered
// topic is that of the transactions, if there are any. These invariants are checked:
//
//   - remote list: a list has no gap or overlap. Its objects exist and have the committed bytes.
//   - retention: no replica deletes a record before its copy is committed, and the start of the log
//     moves only as far as the settings or DeleteRecords allow.
//   - remote reads: a reader gets exactly the committed history, and with read_committed no aborted
//     batch. It gets no OFFSET_OUT_OF_RANGE above the start of the log.
//   - remote producers: a replica that lacks the records in the bucket knows their producers.
//   - the bucket wins: a leader continues the list, also after an unclean election.
//   - outage: producers and elections do not need the bucket.
//   - liveness: at the end all closed segments are uploaded, and dropped objects are gone.
type tiering struct {
	w          *world
	topic      string
	topicID    wire.UUID
	partitions int32
	bucket     bucket
	settings   []string // settings of each broker
	// The limits of the topic while it is tiered. -1: none.
	localBytes, localMs, totalBytes, totalMs int64

	collector int32 // the broker that takes itself for the controller, unless those are separate
	changes   []*remoteChange
	readers   []*historyReader
	segments  map[uint64][]place // the batches of each segment that was in a list, by its name
	// expendable is the offset below which records may be missing: they were deleted, or local
	// retention had released them when tiering was turned off. Only the topic without transactions loses records.
	expendable   int64
	latestClocks int64 // the largest node.clockSteps so far
}

// remoteChange is a request to the controller, on its way there or back.
type remoteChange struct {
	from    *tierNode
	change  *meta.RemoteChange
	done    func(error) // nil: the sender has got a response or has given up
	decided bool
	err     error
	image   int // the index of the image with the decision
}

func newTiering(w *world) *tiering {
	t := &tiering{w: w, topic: topicName, topicID: topicID, partitions: 1, collector: 1, segments: map[uint64][]place{},
		localMs: -2, totalBytes: -1, totalMs: -1}
	t.bucket = bucket{w: w, objects: map[string][]byte{}, deleted: map[string]bool{}, doomed: map[string]bool{}}
	t.settings = []string{config.Bucket + "=" + bucketURL, "millrace.bucket.delete.delay.ms=500", fmt.Sprint("millrace.bucket.cache.bytes=", 16<<20),
		fmt.Sprint("follower.fetch.last.tiered.offset.enable=", w.r.IntN(3) > 0)}
	t.localBytes = []int64{0, 0, 1500, 4000}[w.r.IntN(4)]
	if w.r.IntN(4) == 0 {
		t.localMs = timestampAge + 1000
	}
	if w.o.Transactions {
		t.topic = dataTopic
		t.topicID = dataTopicID()
		t.partitions = dataPartitions
	} else if w.policy.deletes && w.r.IntN(4) == 0 {
		t.totalMs = timestampAge + 4000
	} else if w.policy.deletes && w.r.IntN(3) > 0 {
		t.totalBytes = 8000
	}
	for i := range max(t.partitions, 2) {
		t.readers = append(t.readers, &historyReader{t: t, partition: i % t.partitions})
	}
	w.tell("tiered storage: %v; local retention %d bytes, %d ms; total retention %d bytes, %d ms", t.settings, t.localBytes, t.localMs, t.totalBytes, t.totalMs)
	return t
}

// found raises the level of the cluster. Most clusters begin with tiering.
func (t *tiering) found() {
	level := meta.LocalStartLevel
	if t.w.o.Seed%3 == 0 {
		level = meta.BucketLevel
	}
	if c := &t.w.controller; c.newest().Level() < level {
		c.commit("the level of the bucket", meta.FeatureLevelRecord{Name: meta.LevelFeature, Level: level})
	}
	if t.w.r.IntN(4) > 0 {
		t.turn(true)
	}
}

func (t *tiering) isOn() bool { return t.w.controller.newest().TopicByID(t.topicID).Tiered() }

// list returns the newest list of a partition, or nil.
func (t *tiering) list(partition int32) *meta.RemoteList {
	return t.w.controller.newest().RemoteList(t.topicID, partition)
}

// turn turns tiering on or off. The total retention applies only while it is on.
func (t *tiering) turn(on bool) {
	c := &t.w.controller
	totalBytes := t.totalBytes
	totalMs := t.totalMs
	if !on {
		totalBytes, totalMs = -1, -1
	}
	change := meta.ResourceChange{Resource: meta.Resource{Type: meta.TopicResource, Name: t.topic}, Changes: []meta.ConfigChange{
		{Name: "remote.storage.enable", Value: strconv.FormatBool(on)}, {Name: "remote.log.delete.on.disable", Value: "true"},
		{Name: "local.retention.bytes", Value: fmt.Sprint(t.localBytes)}, {Name: "local.retention.ms", Value: fmt.Sprint(t.localMs)},
		{Name: "retention.bytes", Value: fmt.Sprint(totalBytes)}, {Name: "retention.ms", Value: fmt.Sprint(totalMs)},
	}}
	rs, results := meta.AlterConfigs(c.newest(), []meta.ResourceChange{change}, 1, &c.rules)
	if !on && (strings.Contains(results[0].Message, "lacks the offsets") || strings.Contains(results[0].Message, "may lack the older records")) {
		t.w.tell("tiering stays on: %+v", results[0])
		return
	}
	if results[0].Code != wire.None {
		t.w.fail("controller: change of the tiering: %+v", results[0])
	}
	if !on {
		// Without local starts, any record in the bucket may be missing on some disk.
		local, _ := t.list(0).LocalStart(meta.AllReplicas)
		t.expendable = max(t.expendable, local)
		t.w.sum.Bucket.Disabled++
	}
	c.commit(fmt.Sprint("tiering is on: ", on), rs...)
}

// tierNode is the tiered storage of a broker in one life.
type tierNode struct {
	replica.Remote
	n       *node
	service *tier.Service
	threads threads // one for each job
	// metDeleted is set when the broker has asked for an object that was deleted after its drop.
	// Its image is then older than the delay of the deletion.
	metDeleted bool
	resets     bool // the broker has got the producers for a reset in this event
}

func newTierNode(n *node, c *config.Config, log *slog.Logger) *tierNode {
	w, x := n.w, &tierNode{n: n}
	x.service = tier.New(tier.Options{
		Open:   func(context.Context) (objstore.Store, error) { return bucketClient{&w.tiering.bucket, x}, nil },
		Config: c, NodeID: n.id, FS: n.disk, Dirs: engine.Dirs{n.dir}, Log: log, Wall: n.wall, Rand: w.r.Uint64, PartBytes: 700,
		Commit: func(change *meta.RemoteChange, done func(error)) {
			w.tiering.checkExpiry(n, change.Trim)
			w.tiering.changes = append(w.tiering.changes, &remoteChange{from: x, change: change, done: done})
		},
		Controls: n.actsForController,
		Go:       x.threads.start,
		After: func(ms int64, job func()) {
			due := w.now + ms/4 // a run lasts only a few seconds
			x.threads.startWhen(func() bool { return w.now >= due }, job)
		},
		Now: func() int64 { return w.now },
	})
	x.Remote = x.service.Reader()
	return x
}

// actsForController reports whether the broker believes that it has to delete dropped objects.
func (n *node) actsForController() bool {
	if n.w.quorum == nil {
		return n.w.tiering.collector == n.id
	}
	return n.image.ActingBroker(n.quorumLeader) == n.id
}

func (x *tierNode) alive() bool { return x.n.up && x.n.tier == x }

// Producers counts the resets.
func (x *tierNode) Producers(p *replica.Partition, l *meta.RemoteList, i int) ([]byte, error) {
	producers, err := x.Remote.Producers(p, l, i)
	_, leads := p.Leads()
	if err == nil {
		x.n.w.tell("broker %d begins partition %d at offset %d, as leader %v", x.n.id, p.Index, l.At(i).End, leads)
		x.resets = true
		if leads {
			x.n.w.sum.Bucket.LeaderResets++
		} else {
			x.n.w.sum.Bucket.FollowerResets++
		}
	}
	return producers, err
}

// share returns the percentage of the events that belong to the tiered storage.
func (t *tiering) share() int {
	if t.w.transactions != nil {
		return 15
	}
	return 40
}

// step runs one random event.
func (t *tiering) step() {
	w, n := t.w, t.w.anyNode()
	switch x := w.r.IntN(100); {
	case x < 55:
		t.runThread()
	case x < 67:
		t.serve()
	case x < 82:
		t.readers[w.r.IntN(len(t.readers))].read(n)
	case x < 87:
		w.produce()
	case x < 92 && n.runs():
		n.tier.service.Tick()
	case x < 97 && n.runs():
		if p := n.table.Lookup(t.topic, w.r.Int32N(t.partitions)); p != nil {
			n.tier.service.Retain(p)
		}
	case x == 97:
		t.bucket.completeLate()
	case x > 97 && !w.healing:
		t.fault(n)
	}
}

// runThread continues a random job that does not wait.
func (t *tiering) runThread() {
	w := t.w
	first := w.r.IntN(len(w.nodes))
	for i := range w.nodes {
		n := w.nodes[(first+i)%len(w.nodes)]
		if !n.runs() || len(n.tier.threads.all) == 0 {
			continue
		}
		all := len(n.tier.threads.all)
		at := w.r.IntN(all)
		for j := range all {
			if n.tier.threads.run((at + j) % all) {
				return
			}
		}
	}
}

// fault causes an outage, or an action of an operator.
func (t *tiering) fault(n *node) {
	w := t.w
	switch x := w.r.IntN(48); {
	case x < 2:
		t.bucket.downUntil = w.now + int64(w.r.IntN(1000))
		w.sum.Bucket.Outages++
		w.tell("the bucket is down for %d ms", t.bucket.downUntil-w.now)
	case x < 6:
		t.collector = n.id
	case x < 13 && !w.quorum.decides():
	case x < 12 && !t.isOn():
		t.turn(true)
	case x == 12 && t.isOn() && w.policy.deletes && w.transactions == nil:
		t.turn(false)
	case (x == 13 || x == 14) && w.leading(topicName, 0) != nil:
		w.deleteRecords(w.node(w.controller.partition().Leader))
	case x == 15:
		w.loseDisk(n)
	case x > 42 && w.policy.unclean:
		t.forceUncleanElection()
	}
}

// forceUncleanElection stops the replicas in sync, if another one runs.
func (t *tiering) forceUncleanElection() {
	w, p := t.w, t.w.controller.partition()
	if t.list(0).Len() == 0 || !slices.ContainsFunc(p.Replicas, func(id int32) bool { return w.node(id).runs() && !slices.Contains(p.ISR, id) }) {
		return
	}
	for _, id := range p.ISR {
		if n := w.node(id); n.up {
			w.sum.Crashes++
			n.crash()
			w.unplug(n)
		}
	}
}

// serve moves a request to the controller one step on. It may be lost, or be decided after its
// sender has given up, or twice.
func (t *tiering) serve() {
	w := t.w
	if len(t.changes) == 0 {
		return
	}
	i := w.r.IntN(len(t.changes))
	c := t.changes[i]
	switch n := c.from.n; {
	case c.done == nil && !w.healing && w.r.IntN(4) > 0: // nobody waits, so it takes longer
	case !c.decided && c.done != nil && !w.healing && w.r.IntN(10) == 0:
		if w.r.IntN(2) == 0 {
			t.changes = append(t.changes, &remoteChange{from: c.from, change: c.change})
		}
		c.decided, c.err = true, wire.NotController
	case !c.decided && !w.quorum.serves(n):
	case !c.decided:
		t.decide(c)
	case c.done == nil || !c.from.alive():
		t.changes = slices.Delete(t.changes, i, i+1)
	case n.runs():
		t.changes = slices.Delete(t.changes, i, i+1)
		if n.at < c.image {
			n.apply(c.image)
		}
		c.done(c.err)
	}
}

func (t *tiering) decide(c *remoteChange) {
	w := t.w
	rs, err := meta.ChangeRemote(w.controller.newest(), c.change)
	what := fmt.Sprintf("broker %d changes nothing in the lists: %v", c.from.n.id, err)
	if len(rs) == 0 {
		w.tell("%s", what)
	} else {
		what = meta.Describe(rs[0])
	}
	old := w.controller.newest()
	w.controller.commit(what, rs...)
	if a := c.change.Add; a != nil && len(rs) > 0 {
		t.checkSegment(old.RemoteList(a.TopicID, a.Partition), t.list(a.Partition))
	}
	c.decided = true
	c.err = err
	c.image = w.controller.image()
	if !w.healing && w.r.IntN(8) == 0 {
		t.changes = append(t.changes, &remoteChange{from: c.from, change: c.change})
		w.sum.Bucket.Repeated++
	}
	if !w.healing && w.r.IntN(10) == 0 {
		c.err, c.image = wire.RequestTimedOut, 0
	}
}

// deleteRecords completes a DeleteRecords of a partition, which has returned err.
func (t *tiering) deleteRecords(n *node, p *replica.Partition, to int64, err error) {
	if errors.As(err, new(wire.Code)) {
		return
	}
	t.expendable = max(t.expendable, to)
	if errors.Is(err, replica.ErrRemote) {
		t.w.tell("broker %d asks to delete the records below %d", n.id, to)
		t.w.sum.Bucket.Trimmed++
		n.tier.service.MoveStart(p, p.LeaderEpoch(), to, func(error) {})
	}
}

// heal ends the faults. The delay of a deletion counts by the wall clock, so no clock stays behind.
func (t *tiering) heal() {
	t.bucket.downUntil = 0
	if !t.isOn() {
		t.turn(true)
	}
	for _, n := range t.w.nodes {
		if t.w.transactions == nil {
			n.clockSteps = t.latestClocks
		}
	}
	for _, r := range t.readers {
		r.position, r.finished = 0, false
	}
}

// state describes what a healed cluster has still to do. It is empty if there is nothing.
func (t *tiering) state() (s string) {
	w := t.w
	for i := range t.partitions {
		l, p := t.list(i), w.leading(t.topic, i)
		if p == nil || p.RemoteList() != l {
			return fmt.Sprintf(" partition %d has no leader with the newest list;", i)
		}
		from := max(l.End(), p.Log().LogStart())
		if end, _ := engine.SegmentsOf(p.Log()).Sealed(from); end > from {
			s += fmt.Sprintf(" [%d,%d) of partition %d is not uploaded;", from, end, i)
		}
	}
	if drops := w.controller.newest().RemoteDrops(); drops > 0 {
		s += fmt.Sprintf(" %d drops are not forgotten;", drops)
	}
	for _, r := range t.readers {
		if !r.finished {
			s += fmt.Sprintf(" a reader of partition %d stands at offset %d;", r.partition, r.position)
		}
	}
	return s
}

// finish lets a settled cluster complete its work in the bucket. Then it must take records and
// change its leader during an outage.
func (t *tiering) finish() {
	w := t.w
	w.runUntil("liveness", func() bool { return w.settled() && t.state() == "" })
	t.checkAtRest()
	if w.transactions != nil {
		return
	}
	w.tell("the bucket is down for ever")
	t.bucket.downUntil = math.MaxInt64
	for range 2 {
		w.controller.move()
		acked, sentAt := false, int64(0)
		w.runUntil("outage", func() bool {
			if p := w.leading(topicName, 0); p != nil && !acked && w.now > sentAt+200 {
				batch, _ := w.build(record.BuildOptions{})
				sentAt = w.now
				w.node(w.controller.partition().Leader).append(batch, true, func(engine.Appended) { acked = true })
			}
			return acked && w.settled()
		})
	}
}
