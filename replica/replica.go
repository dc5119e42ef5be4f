// Package replica keeps the partitions of one broker. For each partition it knows whether this
// broker is the leader or a follower, the high watermark, and the requests that wait for it or for
// new records.
//
// A broker makes one Table and calls Table.Apply with each new image of the cluster. Request
// handlers find a partition with Table.Lookup or Table.Topic. They call Partition.Append for a
// produce request and Partition.Read for a fetch. A produce request with acks=all waits in an
// AckWaiter. A fetch without enough bytes waits in a Parked.
//
// Records travel from the leader to its followers like this:
//
//   - A Receiver is the follower's end of the stream to one leader. It subscribes to partitions,
//     appends the records that arrive, and acknowledges them.
//   - A Sender is the leader's end of the stream that one follower has opened. It compares the
//     follower's log with the leader's. Then it sends records without waiting for the
//     acknowledgements of earlier ones. Under a high load it spreads the partitions over additional
//     streams (SenderStream, ReceiverStream).
//   - A Flusher makes appended records durable: small ones of many partitions together in the
//     journal (engine.Dir.Commit), large ones by a sync of their partition.
//   - The leader removes slow followers from the ISR and adds followers that have caught up. It
//     asks the controller for each change with an ISRChange.
//
// The package starts no goroutine and reads no clock. Options.Go and FlusherOptions.Go run the jobs
// that block, and the time arrives as an argument. So a simulator can run this code from a seed.
//
// docs/design/cluster.md describes the design as a whole.
package replica

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/cluster/demotion"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// Options of a Table.
type Options struct {
	Dirs   engine.Dirs
	NodeID int32
	// Config returns the settings of a topic: set, over the defaults of the broker. It leaves out
	// the settings that are not valid and names them in the error.
	Config func(set map[string]string) (config.TopicConfig, error)
	Flush  *Flusher
	// Go runs a job that may block, such as the removal of a log.
	Go  func(job func())
	Log *slog.Logger
	// LagMax is how long, in ms, a follower may be behind and stay in the ISR. 0 means 30,000.
	LagMax int64
	// Place returns the log directory of a replica without a partition directory, which the image
	// assigns to the log directory in. It must not block. nil: the image decides.
	Place func(topic *Topic, partition int32, in wire.UUID) wire.UUID

	// Remote reads the records of tiered topics that have left this disk. nil: there is no bucket.
	Remote Remote

	// Follow is called once for each broker that leads a partition followed here. It opens a stream
	// to r.Leader, and opens it again after each failure. It must not block. A broker without peers
	// leaves Follow and AlterISR nil.
	Follow func(r *Receiver)
	// AlterISR sends a change of the ISR to the controller. The controller gets it within AskMax or
	// never. The response goes to Partition.ISRAnswered. AlterISR must not block.
	AlterISR func(change *ISRChange)
	AskMax   int64 // ms; 0 means LagMax
	// LogEndsChanged asks for a call of Table.LogEnds on another goroutine, whose result goes to the
	// controller. It must not block.
	LogEndsChanged func()
	// Watch finds the replicas that are slower than the others. nil: nothing is measured.
	Watch *demotion.Watch
	// Incarnation identifies this start of the broker. While a broker starts, it sees images that
	// are older than the logs on its disk. In such an image this broker may be the only replica in
	// sync, and would commit records that the others never had. Or the image may take a replica
	// away that has come back since and is the only complete one. So before an image has registered
	// this incarnation, no partition leads or follows, and no replica that an image takes away is
	// deleted.
	//
	// A node without peers leaves it zero. Then all images count, and none deletes a replica.
	Incarnation wire.UUID
}

// Table finds partitions by topic name and by topic ID. Lookups take no lock and allocate nothing.
// Only Apply adds and removes partitions.
type Table struct {
	o       Options
	mu      sync.Mutex          // held by Apply and Reconfigure
	shared  *config.TopicConfig // settings that were made last, which most topics share; guarded by mu
	byName  [shards]atomic.Pointer[map[string]*Topic]
	byID    [shards]atomic.Pointer[map[wire.UUID]*Topic]
	image   atomic.Pointer[meta.Image] // the newest image
	gone    removed
	damaged atomic.Pointer[[]meta.Replica] // the result of Damaged

	unprotectedAt     atomic.Int64 // see UnprotectedAt
	additionalStreams atomic.Int32

	repairs    repairs
	throttle   throttle
	isrChanges isrChanges
	unready    unready
	removals   removals
	reach      reachability

	unsendables unsendables

	registered bool                // an image has registered Options.Incarnation; guarded by mu
	receivers  map[int32]*Receiver // receivers by leader; guarded by mu
	unlisted   int                 // elements of replicated that pruneReplicated will remove; guarded by mu
	replicated []*Partition        // partitions with more than one replica, oldest first; guarded by mu

	compared []*Partition // partitions that may have a meta.Comparison; guarded by mu
	compares atomic.Bool  // compared is not empty

	// epochsBeforeLoss has meta.Partition.EpochBeforeLoss as of the registration, for the replicas
	// that have not been in sync since. It is guarded by mu.
	epochsBeforeLoss map[*Partition]int32
}

// shards is the number of maps that hold the topics. A change copies one map, so that creating a
// topic copies 1/shards of all topics.
const shards = 256

// Topic holds the state that all partitions of a topic share on this broker. The pointer stays the
// same while the topic exists.
type Topic struct {
	Name     string
	ID       wire.UUID
	Internal bool // only the coordinators write to the topic

	config atomic.Pointer[config.TopicConfig]
	copied atomic.Pointer[meta.TopicCopy]
	// partitions is in the order of partition numbers. It has nil where this broker has no replica.
	partitions atomic.Pointer[[]*Partition]
}

// Config returns the current settings of the topic. The pointer is shared: the caller must not
// change them.
func (t *Topic) Config() *config.TopicConfig { return t.config.Load() }

// Partition returns this broker's replica of a partition, or nil. exists reports whether the topic
// has such a partition, here or on another broker.
func (t *Topic) Partition(index int32) (p *Partition, exists bool) {
	ps := *t.partitions.Load()
	if index < 0 || int(index) >= len(ps) {
		return nil, false
	}
	return ps[index], true
}

// Partitions returns the number of partitions of the topic, including those of other brokers.
func (t *Topic) Partitions() int32 { return int32(len(*t.partitions.Load())) }

// NewTable returns an empty table.
func NewTable(o Options) *Table {
	o.LagMax = cmp.Or(o.LagMax, 30_000)
	o.AskMax = cmp.Or(o.AskMax, o.LagMax)
	return &Table{o: o, registered: o.Incarnation.IsZero(), receivers: map[int32]*Receiver{}}
}

func shardOfName(name string) uint32 {
	h := uint32(2166136261) // FNV-1a
	for i := 0; i < len(name); i++ {
		h = (h ^ uint32(name[i])) * 16777619
	}
	return (h ^ h>>16) % shards
}

func shardOfID(id wire.UUID) uint32 { return uint32(id[15]^id[7]) % shards }

// Topic returns the topic with that name, or nil. name may be a view of a frame.
func (t *Table) Topic(name string) *Topic {
	if m := t.byName[shardOfName(name)].Load(); m != nil {
		return (*m)[name]
	}
	return nil
}

// TopicByID returns the topic with that ID, or nil.
func (t *Table) TopicByID(id wire.UUID) *Topic {
	if m := t.byID[shardOfID(id)].Load(); m != nil {
		return (*m)[id]
	}
	return nil
}

// Lookup returns this broker's replica of a partition, or nil.
func (t *Table) Lookup(topic string, partition int32) *Partition {
	if tp := t.Topic(topic); tp != nil {
		p, _ := tp.Partition(partition)
		return p
	}
	return nil
}

// Each calls f for every replica on this broker, in no particular order, until f returns false.
func (t *Table) Each(f func(p *Partition) bool) {
	for i := range t.byName {
		m := t.byName[i].Load()
		if m == nil {
			continue
		}
		for _, tp := range *m {
			for _, p := range *tp.partitions.Load() {
				if p != nil && !f(p) {
					return
				}
			}
		}
	}
}

// Apply moves the table from one cluster image to the next. It creates and removes partitions and
// changes their roles and settings.
func (t *Table) Apply(old, new *meta.Image) {
	t.mu.Lock()
	defer t.mu.Unlock()
	defer t.logEndsChanged()
	t.image.Store(new)
	t.shareGivenUpAfterUpgrade(old, new)
	t.reportStartsAfterUpgrade(old, new)
	t.throttle.plan.Store(planThrottle(new, t.o.NodeID, t.throttle.plan.Load()))
	if new.SkipsRecordsAfter(old) {
		t.keepFilesOfMissingReplicas(new)
	}
	// Removals first: a topic may have been deleted and created again under its name.
	t.removeTopics(old, new)
	if b := new.Broker(t.o.NodeID); !t.registered && b != nil && b.Incarnation == t.o.Incarnation {
		t.registered, old = true, nil // without an old image, every partition takes its role now
	}
	edit := edits{}
	meta.EachTopicChange(old, new, func(was, is *meta.Topic) {
		if new.SkipsRecordsAfter(old) {
			was = nil // equal epochs may belong to another history
		}
		if is != nil {
			t.change(&edit, was, is, new)
		}
	})
	edit.publish(t)
	t.pruneReplicated()
	meta.EachRemoteChange(old, new, func(l *meta.RemoteList) {
		if tp := t.TopicByID(l.TopicID); tp != nil {
			if p, _ := tp.Partition(l.Partition); p != nil {
				p.setRemoteList(l)
			}
		}
	})
}

// keepFilesOfMissingReplicas protects the replicas that a snapshot lacks. It does not show why they
// are missing: voters that were restored from older copies have never known them.
func (t *Table) keepFilesOfMissingReplicas(im *meta.Image) {
	t.Each(func(p *Partition) bool {
		if is := im.TopicByID(p.Topic.ID); is == nil || is.Partition(p.Index) == nil || !slices.Contains(is.Partition(p.Index).Replicas, t.o.NodeID) {
			p.Log().KeepFiles()
		}
		return true
	})
}

// edits collects new or deleted topics, so that an image with thousands of them copies each shard
// once. A nil value removes its key.
type edits struct {
	names [shards]map[string]*Topic
	ids   [shards]map[wire.UUID]*Topic
	any   bool
}

// set gives the name and the ID of tp a value: tp itself, or nil.
func (e *edits) set(tp, value *Topic) {
	i, j := shardOfName(tp.Name), shardOfID(tp.ID)
	if e.names[i] == nil {
		e.names[i] = map[string]*Topic{}
	}
	if e.ids[j] == nil {
		e.ids[j] = map[wire.UUID]*Topic{}
	}
	e.names[i][tp.Name] = value
	e.ids[j][tp.ID] = value
	e.any = true
}

func (e *edits) publish(t *Table) {
	if !e.any {
		return
	}
	for i := range shards {
		if e.names[i] != nil {
			t.byName[i].Store(merged(t.byName[i].Load(), e.names[i]))
		}
		if e.ids[i] != nil {
			t.byID[i].Store(merged(t.byID[i].Load(), e.ids[i]))
		}
	}
}

func merged[K comparable](old *map[K]*Topic, changes map[K]*Topic) *map[K]*Topic {
	var was map[K]*Topic
	if old != nil {
		was = *old
	}
	m := make(map[K]*Topic, len(was)+len(changes))
	maps.Copy(m, was)
	for k, tp := range changes {
		if tp == nil {
			delete(m, k)
		} else {
			m[k] = tp
		}
	}
	return &m
}

// change creates a topic or updates it. was is the topic as the table has it, or nil if all its
// partitions have to be visited.
func (t *Table) change(e *edits, was, is *meta.Topic, im *meta.Image) {
	tp := t.TopicByID(is.ID)
	created := tp == nil
	if created {
		tp = &Topic{Name: is.Name, ID: is.ID, Internal: meta.Internal(is.Name)}
		tp.partitions.Store(&[]*Partition{})
	}
	tp.copied.Store(is.Copy)
	if t.configure(tp, is.Config) || !t.registered || (was != nil && was.Copy != is.Copy) {
		was = nil
	}
	logConfig := tp.logConfig()

	published := *tp.partitions.Load()
	have := make([]*Partition, len(is.Partitions)) // readers keep the slice they loaded
	copy(have, published)
	for i := range is.Partitions {
		m := &is.Partitions[i]
		if have[i] != nil && was != nil && was.Partitions[i].PartitionEpoch == m.PartitionEpoch {
			have[i].keepState(m)
			continue
		}
		if !slices.Contains(m.Replicas, t.o.NodeID) {
			if have[i] != nil {
				t.removeReassigned(have[i], m, im)
				have[i] = nil
			}
			continue
		}
		logConfig.Alone = len(m.Replicas) == 1
		in := m.Directory(t.o.NodeID)
		if t.o.Place != nil {
			in = t.o.Place(tp, int32(i), in)
		}
		if have[i] != nil && t.o.Dirs.Replaced(have[i].Log(), in) {
			t.drop(have[i])
			have[i] = nil
		}
		if have[i] == nil {
			have[i] = newPartition(t, tp, int32(i), t.o.Dirs.Log(tp.Name, tp.ID, int32(i), logConfig, in))
		} else if !created {
			have[i].Log().SetConfig(logConfig)
		}
		if len(m.Replicas) > 1 && !have[i].listed {
			have[i].listed = true
			t.replicated = append(t.replicated, have[i])
		}
		have[i].setRemoteList(im.RemoteList(is.ID, int32(i))) // before the role, which depends on it
		if t.registered {
			t.noteInSync(have[i], m)
			have[i].become(t.o.NodeID, m, im, t.receiver(t.leaderToFollow(m)))
			t.noteComparison(have[i], m)
		}
	}
	tp.partitions.Store(&have)
	if created {
		e.set(tp, tp)
	}
}

// receiver returns this broker's end of the stream to a leader. It is nil if there is no leader, or
// if this broker leads.
func (t *Table) receiver(leader int32) *Receiver {
	if leader == meta.NoLeader || leader == t.o.NodeID || t.o.Follow == nil {
		return nil
	}
	r := t.receivers[leader]
	if r == nil {
		r = newReceiver(t, leader)
		t.receivers[leader] = r
		t.o.Follow(r)
	}
	return r
}

// Tick removes slow followers from the ISR of the partitions that this broker leads. It repeats
// changes of the ISR that got no response, and updates Damaged. It is called about once a second
// with the time in ms.
func (t *Table) Tick(now int64) {
	t.mu.Lock()
	all := append([]*Partition(nil), t.replicated...)
	t.mu.Unlock()
	var damaged []meta.Replica
	found := new(reachFindings)
	for _, p := range all {
		p.tickReach(found)
		p.tick(now)
		counted := ((p.needsCopy() || p.Log().Unreachable()) && p.replaceDamaged(t.o.NodeID)) || p.isOutdatedAndCounted(t.o.NodeID)
		if counted && len(damaged) < maxDamaged {
			damaged = append(damaged, meta.Replica{TopicID: p.Topic.ID, Partition: p.Index, LeaderEpoch: p.LeaderEpoch()})
		}
	}
	t.damaged.Store(&damaged)
	t.reach.found.Store(found)
	t.unsendables.tick(now)
	t.logEndsChanged()
	t.tickRepairs()
}

// maxDamaged limits the replicas that one heartbeat reports. The others follow when these are
// repaired.
const maxDamaged = 1000

// Damaged returns the damaged replicas of this broker that the cluster still counts on. The
// heartbeats report them until the controller has removed them from the ISR and the ELR.
func (t *Table) Damaged() []meta.Replica {
	if list := t.damaged.Load(); list != nil {
		return *list
	}
	return nil
}

// configure updates the settings of a topic and reports whether they have changed.
func (t *Table) configure(tp *Topic, set map[string]string) bool {
	c, err := t.o.Config(set)
	if err != nil {
		// The controller has accepted these settings. This broker may run another release, or the
		// broker's defaults have changed since.
		t.o.Log.Warn("some settings of a topic are not valid here", "topic", tp.Name, "err", err)
	}
	if tp.Internal {
		// Offsets and transactions are flushed whatever the settings say. Only the broker's setting
		// lets one of their replicas be late.
		defaults, _ := t.o.Config(nil) // without settings of a topic there is no error
		c.Durability, c.AllButOne = config.Fsync, defaults.AllButOne
	}
	if c.IsFsynced() {
		c.Durability = config.Fsync
	}
	if was := tp.Config(); was != nil && *was == c {
		return false
	}
	if t.shared == nil || *t.shared != c {
		t.shared = &c
	}
	tp.config.Store(t.shared)
	return true
}

// Reconfigure applies new defaults of the broker to every topic of the image. A topic whose
// settings stay the same costs one comparison.
func (t *Table) Reconfigure(im *meta.Image) {
	t.mu.Lock()
	defer t.mu.Unlock()
	im.EachTopic(func(is *meta.Topic) bool {
		tp := t.TopicByID(is.ID)
		if tp == nil || !t.configure(tp, is.Config) {
			return true
		}
		logConfig := tp.logConfig()
		for i, p := range *tp.partitions.Load() {
			if p != nil {
				logConfig.Alone = i < len(is.Partitions) && len(is.Partitions[i].Replicas) == 1
				p.Log().SetConfig(logConfig)
				p.reconfigure()
			}
		}
		return true
	})
}

// removeTopics takes the deleted topics out of the table, fails the requests that wait for them, and
// has their logs removed.
func (t *Table) removeTopics(old, new *meta.Image) {
	var edit edits
	var deleted []*Topic
	meta.EachTopicChange(old, new, func(was, is *meta.Topic) {
		if is != nil {
			return
		}
		if tp := t.TopicByID(was.ID); tp != nil {
			edit.set(tp, nil)
			deleted = append(deleted, tp)
		}
	})
	edit.publish(t)
	for _, tp := range deleted {
		for _, p := range *tp.partitions.Load() {
			if p != nil {
				p.remove()
				t.unlist(p)
				t.removeLog(p)
			}
		}
	}
}

// removeReassigned takes out a replica that was reassigned to other brokers, and has its log
// removed.
func (t *Table) removeReassigned(p *Partition, m *meta.Partition, im *meta.Image) {
	keep := p.mayBeBestCopy(m)
	// Waiting requests fail, so that their clients look for the new leader.
	p.become(t.o.NodeID, m, im, nil)
	p.remove()
	t.unlist(p)
	if !t.registered || t.o.Incarnation.IsZero() {
		return
	}
	p.Log().Leave()
	if !keep {
		t.removeLog(p)
		return
	}
	p.Log().KeepFiles()
	t.o.Go(func() {
		p.noteKeptDir()
		t.removeLog(p)
	})
}

// drop takes out a replica whose log directory was not found at the start, because the image has
// given the replica another directory.
func (t *Table) drop(p *Partition) {
	p.remove()
	t.unlist(p)
	p.Log().Leave()
	p.Log().KeepFiles() // the replica stays on this broker, and must remember a lost end
	t.removeLog(p)
}

func (t *Table) unlist(p *Partition) {
	if p.listed {
		p.listed = false
		t.unlisted++
	}
	delete(t.epochsBeforeLoss, p)
	t.gone.add(p)
}

// pruneReplicated removes the unlisted partitions from replicated, in one pass for the whole image.
func (t *Table) pruneReplicated() {
	if t.unlisted > 0 {
		t.replicated = slices.DeleteFunc(t.replicated, func(p *Partition) bool { return !p.listed })
		t.unlisted = 0
	}
}

// logConfig returns the settings for the logs of the topic. A read-only copy has no retention of its
// own, because its log start follows that of the source.
func (t *Topic) logConfig() engine.Config {
	e := engineConfig(t.Config())
	if c := t.Copy(); c != nil {
		e.OwnFrom = c.OwnFrom
		e.KeepAll = e.KeepAll || c.ReadOnly()
	}
	return e
}

// engineConfig converts Kafka's settings to those of package engine. There a zero selects the
// default, while a zero of Kafka means "at once" or "nothing".
func engineConfig(c *config.TopicConfig) engine.Config {
	e := engine.Config{
		SegmentBytes:      c.SegmentBytes,
		SegmentMs:         c.SegmentMs,
		SegmentJitterMs:   c.SegmentJitterMs,
		SegmentIndexBytes: c.SegmentIndexBytes,
		IndexInterval:     max(c.IndexIntervalBytes, 1),
		RetentionMs:       c.RetentionMs,
		RetentionBytes:    c.RetentionBytes,
		FileDeleteDelayMs: c.FileDeleteDelayMs,
		KeepAll:           !c.CleanupDelete,
		Compacted:         c.CleanupCompact,
		MaxMessageBytes:   c.MaxMessageBytes,
		Durable:           c.Durability == config.Fsync,
		GroupCommit:       c.Durability == config.Replicated,
		FlushMs:           c.FlushMs,
		DeleteRetentionMs: c.DeleteRetentionMs,
		MinCompactionLag:  c.MinCompactionLagMs,
		MaxCompactionLag:  c.MaxCompactionLagMs,
		MinCleanableRatio: c.MinCleanableRatio,
	}
	if c.CleanupCompact {
		// Records of the active segment are not compacted, so it has to be rolled in time.
		e.SegmentMs = min(e.SegmentMs, c.MaxCompactionLagMs)
	}
	e.DeleteRetentionMs = cmp.Or(e.DeleteRetentionMs, -1)
	e.MinCleanableRatio = cmp.Or(e.MinCleanableRatio, -1)
	e.RetentionMs = cmp.Or(e.RetentionMs, 1)
	e.RetentionBytes = cmp.Or(e.RetentionBytes, 1)
	e.FileDeleteDelayMs = cmp.Or(e.FileDeleteDelayMs, -1)
	return e
}
