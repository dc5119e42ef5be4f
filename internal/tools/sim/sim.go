// Package sim simulates the replication of a few brokers from one seed. Partitions, streams and
// logs are the code of the real broker, and package meta makes the controller's decisions. The
// disks are in memory and lose unsynced data. The seed decides network, time and faults. A seed
// that fails once fails again in the same way.
//
// After every event these invariants are checked. A violation names the broken one:
//
//   - leader completeness: a leader has every committed record, unless the election was unclean.
//   - candidate completeness: so has every broker that may be elected. After an outage in which one
//     broker has lost the end of its log, one of them has (see type outage).
//   - commit quorum: the high watermark rises only when all in-sync replicas have the records, and
//     there are at least min.insync.replicas. "Have" follows the leader's mode, which may change.
//   - log matching: equal offset and leader epoch mean equal bytes on all replicas.
//   - durability: a broker keeps the records that it has stored durably.
//   - consistent reads: clients read only committed records.
//   - truncation: a follower never cuts its log below its own high watermark.
//   - leader epochs: they never go down, and each has one leader.
//   - no regression: high watermark and log end never go back for a client.
//   - idempotence: a producer's batch is stored once and in order, and repeated requests get the
//     same offset.
//   - failed sync: a broker acknowledges nothing after a sync has failed.
//
// Then all faults end, and no client sends new records. Two more invariants apply:
//
//   - liveness: all replicas get in sync, on the streams that they have.
//   - progress without new records: a throttled move of a partition with large batches ends.
//
// Some runs end with random damage to files, whose invariants are at type damaging.
//
// With Options.Transactions the brokers also run the coordinators of transactions and groups, for
// producers that commit, abort, die and are fenced. Type transactions has their invariants. Type
// consumers has those of a consumer group and a streams group that run beside them, and type shares
// has those of a share partition.
//
// Two of seven seeds have a bucket, and their brokers run the tiered storage. Type tiering has its
// invariants. Three of eleven seeds have separate controllers with faults. Type quorum has theirs.
// Their brokers also forward admin requests, whose invariants are at type forwarding. With six of
// thirteen seeds the brokers submit writes to the journal, which end late, fail or are torn. In
// some runs the topic is the copy of a cluster link, as type linkSource describes. Each broker has an
// I/O scheduler, and with five of seventeen seeds the disks fall behind (see type overload). With six
// of nineteen seeds one replica may flush late (see type lateness).
package sim

import (
	"hash/fnv"
	"io"
	"math/rand/v2"

	"github.com/millrace/millrace/internal/cluster/forward"
	"github.com/millrace/millrace/internal/storage/threshold"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// Options of a run.
type Options struct {
	Seed  uint64
	Nodes int // number of brokers, Fewest to Most; 0: chosen by the seed
	// Events is the number of events with faults for each three brokers. Then all faults end. 0:
	// 4000, or 8000 with a bucket or a late replica, or 20,000 with transactions.
	Events int
	// Transactions adds producers and consumers of transactions, and their coordinators.
	Transactions bool
	// AllButOne gives every seed millrace.fsync.replicas=all-but-one, which otherwise only some have.
	AllButOne bool
	Trace     io.Writer // gets a line for each event; may be nil
}

// Limits for the number of brokers.
const (
	Fewest = 3
	Most   = 7
)

// Result describes a run without a violation.
type Result struct {
	Nodes     int    `json:"nodes"`
	Hash      uint64 `json:"-"` // hash of all events; the same seed gives the same hash
	Events    int    `json:"events"`
	Simulated int64  `json:"simulated_ms"` // simulated time without leaps of the clocks
	Committed int64  `json:"committed"`    // offsets
	Acked     int    `json:"acknowledged"` // batches with acks=all
	Read      int64  `json:"read"`         // records read by consumers
	Epochs    int32  `json:"leader_epochs"`
	Crashes   int    `json:"crashes"`
	// Disks counts lost disks, disks replaced by an old copy, and lost page caches that no other
	// promise covers.
	Disks      int `json:"disks_lost"`
	Errors     int `json:"disk_errors"`
	Full       int `json:"disks_full"`
	Pauses     int `json:"pauses"`
	Moves      int `json:"reassignments"`
	Kept       int `json:"kept_batches"` // committed batches that a replica has kept when it truncated them
	Unclean    int `json:"unclean_elections"`
	ClockSteps int `json:"clock_steps"`
	Cuts       int `json:"logs_cut"` // truncated logs without acknowledged records
	// BuffersLost counts the crashes at which batches waited for their direct write.
	BuffersLost int `json:"buffers_lost"`
	// OnlyInJournal counts the crashes at which a segment file lacked durable batches.
	OnlyInJournal int `json:"only_in_journal"`
	// Submitted counts the writes to the journal that have ended in a later event.
	Submitted int `json:"writes_submitted"`
	// Unfinished counts the part of them that was cut short.
	Unfinished int `json:"writes_unfinished"`
	// CrashesInWrite counts the crashes at which such a write was running.
	CrashesInWrite int `json:"crashes_in_write"`
	ModeChanges    int `json:"mode_changes"` // changes of millrace.durability
	Damages        int `json:"damaged_files"`
	// Outages counts the times that all brokers have ended, and one has lost the end of its log.
	Outages   int `json:"outages"`
	Demotions int `json:"demotions"`
	// Additional counts the frames with records that have arrived on an additional stream.
	Additional int `json:"frames_on_additional_streams"`
	// Committed and aborted transactions, and those whose producer has died or was fenced.
	TxnsCommitted int `json:"transactions_committed"`
	TxnsAborted   int `json:"transactions_aborted"`
	TxnsLeft      int `json:"transactions_left"`
	// Handovers counts the partitions that members of the consumer group have taken over.
	Handovers int `json:"handovers"`
	// TaskHandovers counts the same for the streams group.
	TaskHandovers int `json:"task_handovers"`
	// Shared counts the confirmed deliveries of records in the share partition.
	Shared int `json:"share_deliveries"`
	// Checkpoints counts the requests to cut the log of the share coordinator.
	Checkpoints int            `json:"share_checkpoints"`
	Bucket      BucketResult   `json:"bucket"`
	Quorum      QuorumResult   `json:"controllers"`
	Overload    OverloadResult `json:"overload"`
	Late        LateResult     `json:"late"`
}

const topicName = "t"

var topicID = wire.UUID{1, 2, 3, 4, 5, 6, 0x47, 8, 0x89, 10, 11, 12, 13, 14, 15, 16}

// world is the simulated cluster with its clients.
type world struct {
	o   Options
	r   *rand.Rand
	now int64 // monotonic time in ms
	// clocksMisledAt is the last time at which a wall clock was set forward or differed from another.
	clocksMisledAt int64
	// deposedFencedAt is the last time at which a coordinator that had been replaced fenced a producer.
	deposedFencedAt int64
	hash            interface {
		io.Writer
		Sum64() uint64
	}
	line       []byte
	last       tail
	event      int
	nodes      []*node
	conns      []*conn
	streams    *streams                 // nil without additional streams
	cut        [Most + 1][Most + 1]bool // no connection and no frame passes from one to the other
	controller controller
	calls      []*call
	check      checker
	producers  []*producer
	consumer   consumer
	// transactions is nil if there are none
	transactions *transactions
	tiering      *tiering    // nil without a bucket
	quorum       *quorum     // nil without separate controllers
	forwarding   *forwarding // nil without separate controllers
	demotions    *demotions  // nil if no broker is demoted
	overload     *overload   // nil if no disk falls behind
	late         *lateness   // nil unless a replica may flush late
	linkSource   *linkSource // nil unless the topic is a copy
	policy       policy
	outage       outage
	healing      bool
	produced     int
	sum          Result
	failure      *Violation
}

// policy has the conditions that a seed chooses for the whole run.
type policy struct {
	lagMax int64 // replica.lag.time.max.ms; 0: the constant lagMax

	// durability is the mode of the topic. With fsync a power cut must remove nothing. In other
	// modes the other candidates have the records that one of them loses.
	durability string
	// the mode changes during the run, so a power cut may remove records at any time
	changesMode bool
	replicas    int
	minISR      int
	// unclean is unclean.leader.election.enable. Acknowledged records may be lost, but the replicas
	// must still agree.
	unclean bool
	// records are deleted from the start of the log, with the state of their producers
	deletes   bool
	calm      bool // fewer faults, so that more work is done between them
	throttled bool // replication to replicas out of sync is throttled
	// the run ends with large batches and a move, and frames arrive while a leader reads its log
	idleMove bool
	// the brokers submit writes to the journal, and take their ends later
	submits bool
	// logs roll rarely
	largeSegments bool
	// frames are lost, repeated and reordered within a stream, which TCP does not do
	hostile bool
}

// fsync reports whether the topic has the mode fsync during the whole run.
func (p *policy) fsync() bool { return p.durability == "fsync" && !p.changesMode }

func settle(r *rand.Rand, nodes int) policy {
	p := policy{durability: []string{"fsync", "fsync", "fsync", "replicated", "os"}[r.IntN(5)], replicas: 3, minISR: 2,
		unclean: r.IntN(8) == 0, deletes: r.IntN(2) == 0, calm: r.IntN(2) == 0, hostile: r.IntN(4) == 0}
	if nodes >= 5 && r.IntN(4) == 0 {
		p.replicas, p.minISR = 5, 2+r.IntN(2)
	}
	if r.IntN(6) == 0 {
		p.minISR = 1
	}
	return p
}

// Run simulates the cluster of one seed. The error is a *Violation. Some seeds change the thresholds
// of the storage code, so no other storage code may run in the process meanwhile.
func Run(o Options) (Result, error) {
	w := &world{o: o, r: rand.New(rand.NewPCG(o.Seed, 1)), now: 1_000_000, hash: fnv.New64a()}
	if w.o.Events == 0 {
		w.o.Events = 4000
		if o.Transactions {
			w.o.Events = 20_000
		} else if isTiered(o.Seed) || o.AllButOne || allowsLate(o.Seed) {
			w.o.Events = 8000
		}
	}
	count := []int{3, 3, 3, 4, 5, 5, 6, 7}[w.r.IntN(8)]
	if o.Nodes != 0 {
		count = o.Nodes
	}
	w.policy = settle(w.r, count)
	w.policy.throttled = o.Seed%4 == 3 // not drawn at random, so that older seeds keep their events
	w.policy.submits = submits(o.Seed)
	w.policy.changesMode = o.Seed%5 == 1 && !o.Transactions
	w.policy.idleMove = o.Seed%8 == 7 && !o.Transactions && !isTiered(o.Seed)
	if isTiered(o.Seed) && w.r.IntN(5) == 0 {
		w.policy.unclean = true
	}
	if o.Transactions {
		w.policy.unclean = false // nothing is promised after an unclean election
	}
	if o.AllButOne || allowsLate(o.Seed) {
		w.late = newLateness(w)
	}
	w.tell("%d brokers; the topic has %d replicas, min.insync.replicas=%d, durability %s, unclean elections %v, records deleted %v, hostile network %v",
		count, w.policy.replicas, w.policy.minISR, w.policy.durability, w.policy.unclean, w.policy.deletes, w.policy.hostile)
	w.assemble(count)
	if w.hasOutages() && isLinked(o.Seed) {
		w.linkSource = &linkSource{w: w}
	}
	if isOverloaded(o.Seed) {
		w.overload = &overload{w: w, r: rand.New(rand.NewPCG(o.Seed, 9))}
		threshold.Shrink(1)
		defer threshold.Shrink(0)
	}
	if hasSeveralStreams(o.Seed) {
		w.streams = &streams{w: w, r: rand.New(rand.NewPCG(o.Seed, 21))}
	}
	defer w.end()
	w.begin()
	for ; w.event < w.o.Events*count/Fewest && w.failure == nil; w.event++ {
		if w.linkSource != nil && w.event == w.o.Events*count/Fewest*2/3 {
			w.linkSource.failOver()
		}
		w.step()
		w.after()
	}
	w.conclude()
	if w.promisesRepair() && w.failure == nil {
		w.damageFiles()
	}
	if w.failure != nil {
		return Result{}, w.failure
	}
	s := w.sum
	s.Nodes = count
	s.Hash = w.hash.Sum64()
	s.Events = w.event
	s.Committed = w.check.committedEnd()
	s.Epochs = w.controller.partition().LeaderEpoch % meta.RestoreEpochs // a copy begins in that epoch
	s.Cuts = w.check.cuts
	return s, nil
}

// assemble creates the parts of a cluster with so many brokers.
func (w *world) assemble(count int) {
	w.check.init(w)
	w.controller.init(w)
	if isSeparate(w.o.Seed) {
		w.quorum = newQuorum(w)
		w.forwarding = &forwarding{w: w, senders: map[wire.UUID]*forward.Sender{}}
	}
	if demotes(w.o.Seed) {
		w.demotions = newDemotions(w)
	}
	w.meet()
	if w.o.Transactions {
		w.transactions = newTransactions(w)
	}
	if isTiered(w.o.Seed) {
		w.tiering = newTiering(w)
	}
	for id := int32(1); id <= int32(count); id++ {
		w.nodes = append(w.nodes, newNode(w, id))
	}
}

// conclude ends all faults, lets the cluster settle and checks its final state.
func (w *world) conclude() {
	w.heal()
	if w.forwarding != nil {
		w.runUntil("forgetting", w.forwarding.settled)
	}
	w.runUntil("liveness", w.settled)
	if w.policy.idleMove && w.failure == nil {
		w.moveIdle()
	}
	if w.tiering != nil && w.failure == nil {
		w.tiering.finish()
	}
	w.agreed()
	if w.transactions != nil {
		w.transactions.agreed()
	}
}

// end ends the threads of the brokers.
func (w *world) end() {
	for _, n := range w.nodes {
		n.up = false
		if n.coordinators != nil {
			n.coordinators.stop()
		}
		if n.tier != nil {
			n.tier.threads.abandon()
		}
	}
}

func (w *world) hasNewestLevel() bool { return w.hasOutages() || w.late != nil }

// begin starts and registers the brokers, and creates the topic.
func (w *world) begin() {
	if w.hasNewestLevel() {
		w.controller.commit("the newest level", meta.FirstLevel(w.controller.newest(), Fewest)...)
	}
	for _, n := range w.nodes {
		n.start()
		w.controller.register(n)
	}
	for _, n := range w.nodes {
		n.apply(w.controller.image())
		w.controller.heartbeat(n)
	}
	w.controller.found()
	if w.tiering != nil {
		w.tiering.found()
	}
	for _, n := range w.nodes {
		n.apply(w.controller.image())
	}
	if w.transactions != nil {
		w.transactions.addOldProducer()
	}
}

func (w *world) node(id int32) *node { return w.nodes[id-1] }

func (w *world) anyNode() *node { return w.nodes[w.r.IntN(len(w.nodes))] }

// pick returns a random index below n. With transactions, which need many messages, it prefers
// those with work.
func (w *world) pick(n int, hasWork func(i int) bool) int {
	i := w.r.IntN(n)
	for at := range n {
		if w.transactions == nil {
			break
		}
		if j := (i + at) % n; hasWork(j) {
			return j
		}
	}
	return i
}

// step runs one random event. An event that is impossible now is skipped.
func (w *world) step() {
	if w.demotions != nil {
		w.demotions.step()
	}
	if w.overload != nil {
		w.overload.step()
	}
	if w.late != nil {
		w.late.step()
	}
	if w.quorum != nil && w.r.IntN(100) < 4 {
		w.quorum.step()
		return
	}
	if w.forwarding != nil && w.r.IntN(100) < 4 {
		w.forwarding.step()
		return
	}
	if w.tiering != nil && w.r.IntN(100) < w.tiering.share() {
		w.tiering.step()
		return
	}
	x := w.r.IntN(1000)
	if w.transactions != nil && x < 770 {
		w.transactions.step()
		return
	}
	switch {
	case x < 290:
		w.deliver()
	case x < 490:
		w.pump()
	case x < 700:
		if n := w.anyNode(); n.work() {
			w.hitWrite(n)
		}
	case x < 755:
		w.produce()
	case x < 770:
		w.consume()
	case x < 800:
		w.controller.heartbeat(w.anyNode())
	case x < 840:
		w.learn()
	case x < 870:
		w.dial()
	case x < 900:
		w.controller.serve()
	case x < 930:
		w.deliverResponse()
	case x < 960:
		w.tick()
	case x < 975:
		w.controller.notice()
	default:
		w.fault()
	}
}

// after runs after every event.
func (w *world) after() {
	for _, n := range w.nodes {
		n.breakDown()
		n.checkWatcher()
	}
	w.check.all()
	if w.tiering != nil {
		w.tiering.checkStarts()
	}
	if w.transactions != nil && w.healing {
		w.transactions.checkWaits()
	}
}

// learn gives a broker a newer image of the cluster, which may not be the newest.
func (w *world) learn() {
	n := w.anyNode()
	if !w.quorum.serves(n) {
		return
	}
	if w.quorum != nil && n.runs() {
		n.quorumLeader = w.quorum.leader.id
	}
	if newest := w.controller.image(); n.runs() && n.at < newest {
		n.apply(n.at + 1 + w.r.IntN(newest-n.at))
	}
}

// pass lets less than the given number of ms pass.
func (w *world) pass(longest int) {
	passed := int64(w.r.IntN(longest))
	w.now += passed
	w.sum.Simulated += passed
}

func (w *world) tick() {
	n := w.anyNode()
	longest := 100
	if w.transactions != nil {
		longest = 12 // there are more messages in the same time
	}
	w.pass(longest)
	if n.runs() {
		n.tick()
	}
}

// tick runs the timers of a broker.
func (n *node) tick() {
	w := n.w
	w.tell("tick of %d", n.id)
	_ = n.dir.Tick(w.now) // an error takes the directory offline
	n.table.Tick(w.now)
	n.table.Refill(w.now)
	w.streams.tick(n)
	for _, r := range n.receivers {
		r.Tick()
	}
}
