// Package quorum stores the controller's decisions in the metadata log, on a majority of the
// voters. It applies the committed decisions and publishes the resulting image of the cluster.
//
// Open replays the log of this node and starts one goroutine, which owns it. Propose queues a
// decision, a func that reads an image and returns records. Options.OnImage receives each new
// image, and Image returns the newest one:
//
//	q, err := quorum.Open(quorum.Options{Dir: dir, Path: path, OnImage: publish})
//	q.Propose(decide, done)
//
// Each decision is one record batch of the log and one entry of Raft. The leader takes all
// proposals that have queued while it was busy. It decides them in order, each on the image that
// results from the previous one, and appends a batch for each. Only administration may have to wait
// for a later round (inbox.go). One fdatasync makes all of them
// durable, while the followers write them, too. Then the leader publishes the last image and
// responds to the proposals. So an acknowledged or published decision is always committed. A
// decision without a response may be lost.
//
// Snapshots of the image limit the part of the log that a start must replay. The two newest are
// kept, with the log after the older one. So one damaged snapshot costs time, but no data. The
// ballot is a file beside the log with the term and the vote of this voter.
//
// docs/design/cluster.md describes the design as a whole.
package quorum

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/base/deadline"
	"github.com/millrace/millrace/internal/base/stack"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// Topic is the topic whose partition 0 is the metadata log.
const Topic = meta.MetadataTopic

// TopicID is the id of that topic. It is the same in every cluster, as in Kafka.
var TopicID = wire.UUID{15: 1}

const (
	segmentBytes = 32 << 20
	keptBytes    = 64 << 10 // maximum size of buffers that are kept between proposals
	// maxReceived is the maximum number of queued messages from other voters.
	// Further ones are dropped.
	maxReceived = 4096
)

// Options configures the metadata log of a node.
type Options struct {
	Dir *engine.Dir
	// FS is the file system of the snapshots and the ballot. nil stands for vfs.OS.
	FS vfs.FS
	// Path is the log directory. Snapshots lie in the directory of the metadata log in it.
	Path      string
	NodeID    int32
	Transport Transport     // connection to the other members; nil for a single node
	Log       *slog.Logger  // nil: no log messages
	Now       func() int64  // returns ms for decisions; nil: a monotonic clock that begins at Wall
	Wall      func() int64  // returns ms since 1970 for timestamps; nil: Now, or the system clock
	Rand      func() uint64 // nil: math/rand/v2
	// Opened receives the result of Open before the first call of OnImage. The only voter of a cluster
	// can elect itself and publish images before Open has returned. Opened may be nil.
	Opened func(*Quorum)
	// OnImage receives each new image. It runs on the quorum's goroutine, before the done funcs of
	// the proposals that the image contains. The first call is made by Open. OnImage must not
	// block.
	OnImage func(old, new *meta.Image)
	// Fatal is called when the metadata log has failed and the process must end. nil: panic.
	Fatal func(error)

	// Found returns the initial voters of the quorum that this node belongs to, with their
	// directories. Open calls it if the directory does not belong to a quorum yet, and waits for
	// it. It is needed only with a Transport.
	Found func() ([]meta.Node, error)
	// HasPartitions reports whether the node has partitions on its disks. Without a metadata log it
	// has then lost one, and may have voted before. nil: it has none.
	HasPartitions func() bool
	// OthersVote reports whether a running node knows another voter of that cluster than this one. Open
	// calls it if this node is the only voter in its own log, which may be a backup from before the
	// others joined. nil: no node does.
	OthersVote func(cluster string) bool
	// OnDamage is called by Open if the log, the snapshots or the ballot of a member are damaged. If it
	// returns nil, Open puts them aside, and the node fetches the log again. nil: Open fails.
	OnDamage func(damage error) error
	// TrustCopy states that the directory has the last state of this node, even if it is a copy. The
	// node then votes without the responses of all other voters.
	TrustCopy bool

	// LeaderTimeout is the silence after which a voter gives up its leader, and a leader its majority.
	// ElectionTimeout is the time for which a candidate waits for votes. A random time below
	// ElectionBackoff follows both, before the next election. 0 stands for 6 heartbeats in each.
	LeaderTimeout, ElectionTimeout, ElectionBackoff time.Duration

	// Heartbeat is the interval of the leader's heartbeats. 0: 75 ms.
	Heartbeat       time.Duration
	SnapshotBytes   int64 // a snapshot is written after so many bytes of records; 0: 4 MiB
	SnapshotRecords int64 // a snapshot is also written after so many records; 0: 100,000
}

func (o Options) withDefaults() Options {
	if o.FS == nil {
		o.FS = vfs.OS
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	if o.Wall == nil {
		o.Wall = o.Now
	}
	if o.Wall == nil {
		o.Wall = clock.Wall
	}
	if o.Now == nil {
		o.Now = clock.Start().Now
	}
	if o.Rand == nil {
		o.Rand = rand.Uint64
	}
	if o.OnImage == nil {
		o.OnImage = func(old, new *meta.Image) {}
	}
	if o.Fatal == nil {
		o.Fatal = func(err error) { panic(err) }
	}
	o.Heartbeat = cmp.Or(o.Heartbeat, defaultHeartbeat*time.Millisecond)
	o.SnapshotBytes = cmp.Or(o.SnapshotBytes, 4<<20)
	o.SnapshotRecords = cmp.Or(o.SnapshotRecords, 100_000)
	return o
}

func (o *Options) validate() error {
	switch {
	case o.NodeID < 0:
		return fmt.Errorf("quorum: %d is not a node id", o.NodeID)
	case o.Transport != nil && o.Found == nil:
		return errors.New("quorum: a node with a Transport must be able to find its quorum")
	case o.Heartbeat < time.Millisecond:
		return fmt.Errorf("quorum: Heartbeat is %s, at least 1ms is needed", o.Heartbeat)
	case min(o.LeaderTimeout, o.ElectionTimeout, o.ElectionBackoff) < 0:
		return errors.New("quorum: LeaderTimeout, ElectionTimeout and ElectionBackoff must not be negative")
	}
	return nil
}

// send returns the func that sends messages to other voters. It is nil for a single node.
func (o *Options) send() func(to int32, message []byte) {
	if o.Transport == nil {
		return nil
	}
	return o.Transport.Send
}

// Quorum is the metadata log of this node.
type Quorum struct {
	options       Options
	voter         *voter
	initialVoters []meta.Node
	began         time.Time

	wake    chan struct{} // holds one value if there is work for the goroutine
	stopped chan struct{} // closed when the goroutine has ended
	// snapshotDone delivers the result of the snapshot that is being written. It is nil if there is
	// none. It belongs to the goroutine.
	snapshotDone chan snapshotResult
	// writeDone is closed at the end of the write that runs in the background. It is nil if there is
	// none. It belongs to the goroutine.
	writeDone chan struct{}
	// writesBegun and writesEnded count the writes that run in the background.
	writesBegun, writesEnded atomic.Uint64
	background               sync.WaitGroup // jobs of runBackground

	mu struct {
		sync.Mutex
		inbox    []proposal
		received []received
		died     []int32
		calls    []func(v *voter)
		closed   bool
	}
	// resigned holds the done funcs of Resign. It belongs to the goroutine.
	resigned []func()
}

// ErrClosed is the error of proposals after Close.
var ErrClosed = errors.New("quorum: closed")

// Open replays the metadata log. Before it returns, it calls OnImage on the caller's goroutine if
// the log has records. With one voter the image is complete. With several it holds the decisions
// that are known to be committed. The image of a new directory is empty, and the first proposal
// creates the cluster.
func Open(o Options) (*Quorum, error) {
	o = o.withDefaults()
	if err := o.validate(); err != nil {
		return nil, err
	}
	q := &Quorum{
		options: o,
		began:   time.Now(),
		wake:    make(chan struct{}, 1),
		stopped: make(chan struct{}),
	}
	v, err := openOrRefetch(&q.options, environment{
		await: func(l *engine.Log) { l.Await(nil) }, send: o.send(), takeProposals: q.takeProposals, clock: q.clock, identify: fileIdentity,
		runWrite: q.runWrite, awaitWrite: q.awaitWrite, runBackground: q.runBackground,
	})
	if err != nil {
		return nil, err
	}
	q.voter, q.initialVoters = v, v.disk.ballot.ballot.initialVoters()
	if o.Opened != nil {
		o.Opened(q)
	}
	if im := q.Image(); im.Index() >= 0 {
		o.OnImage(meta.Empty(), im)
	}
	go q.run()
	return q, nil
}

// Image returns the newest committed image. It is never nil.
func (q *Quorum) Image() *meta.Image { return q.voter.status.image.Load() }

// RaftID returns the id of this node in Raft.
func (q *Quorum) RaftID() uint64 { return q.voter.id }

// Founders returns the first voters of the quorum. The metadata log begins with them.
func (q *Quorum) Founders() []meta.Node { return q.initialVoters }

// Propose queues a decision. Any goroutine may call it, and it does not block.
//
// decide runs on the quorum's goroutine with the newest image and the time in ms. It must not
// change the image. When its records are committed and applied, done runs there with an image that
// contains them, and perhaps later ones.
//
// If decide returns no records, done is called as well. If decide returns an error, done receives
// it and nothing changes. If this node is not the leader, done receives a *NotLeaderError. After
// Close, done runs at once on the caller's goroutine with ErrClosed.
func (q *Quorum) Propose(decide func(im *meta.Image, now int64) ([]meta.Record, error), done func(im *meta.Image, err error)) {
	q.queue(proposal{decide: decide, done: done})
}

// ProposeAdministration is Propose for a decision that may be large and is not urgent, such as the
// creation of topics. Later proposals of Propose may be decided before it. The proposals of this
// method keep their order among each other.
func (q *Quorum) ProposeAdministration(decide func(im *meta.Image, now int64) ([]meta.Record, error), done func(im *meta.Image, err error)) {
	q.queue(proposal{decide: decide, done: done, administrative: true})
}

func (q *Quorum) queue(p proposal) {
	q.mu.Lock()
	closed := q.mu.closed
	if !closed {
		q.mu.inbox = append(q.mu.inbox, p)
	}
	q.mu.Unlock()
	if closed {
		p.done(q.Image(), ErrClosed)
		return
	}
	q.signal()
}

// Receive takes a message that the Transport of another voter has sent to this node. Any goroutine
// may call it, and it does not block. The quorum keeps the slice. An error means that the message
// is invalid.
func (q *Quorum) Receive(message []byte) error {
	r, err := parseMessage(message)
	if err != nil {
		return err
	}
	q.mu.Lock()
	if len(q.mu.received) < maxReceived {
		q.mu.received = append(q.mu.received, r)
	}
	q.mu.Unlock()
	q.signal()
	return nil
}

// Died reports that the process of a voter has ended, because its host refuses connections. Any
// goroutine may call it.
func (q *Quorum) Died(node int32) {
	q.mu.Lock()
	if !slices.Contains(q.mu.died, node) {
		q.mu.died = append(q.mu.died, node)
	}
	q.mu.Unlock()
	q.signal()
}

// Remember stores on disk that all decisions in Image are committed. So the next start of this node
// begins with an image that contains them, before it reaches another node. done runs on the
// quorum's goroutine. It does not run if the quorum is closed. Any goroutine may call Remember.
func (q *Quorum) Remember(done func(err error)) {
	q.call(func(v *voter) { done(v.remember()) })
}

// Resign hands the leadership to the voter with the longest log, if this node leads. done runs on
// the quorum's goroutine after the change, or when it has failed within the time of an election.
// Any goroutine may call Resign.
func (q *Quorum) Resign(done func()) {
	q.call(func(v *voter) {
		v.resign()
		q.resigned = append(q.resigned, done)
	})
}

// Replicas passes the progress of all members to done, ordered by node id. Only the leader knows
// it. done runs on the quorum's goroutine. Any goroutine may call Replicas.
func (q *Quorum) Replicas(done func(list []Replica, err error)) {
	q.call(func(v *voter) { done(v.replicas()) })
}

// call runs f on the quorum's goroutine.
func (q *Quorum) call(f func(v *voter)) {
	q.mu.Lock()
	q.mu.calls = append(q.mu.calls, f)
	q.mu.Unlock()
	q.signal()
}

func (q *Quorum) signal() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// Close ends the goroutine. A single voter first completes all queued proposals. With several
// voters, proposals that are not committed fail. A snapshot that is being written is finished.
func (q *Quorum) Close() error {
	q.mu.Lock()
	q.mu.closed = true
	q.mu.Unlock()
	q.signal()
	<-q.stopped
	return q.voter.disk.ballot.close()
}

// now returns the time in ms by which heartbeats are sent and missed.
func (q *Quorum) now() int64   { return time.Since(q.began).Milliseconds() }
func (q *Quorum) clock() int64 { return int64(time.Since(q.began)) }

// takeProposals returns the queued proposals and empties the queue. After Close no more are added.
func (q *Quorum) takeProposals() []proposal {
	q.mu.Lock()
	defer q.mu.Unlock()
	inbox := q.mu.inbox
	q.mu.inbox = nil
	return inbox
}

func (q *Quorum) run() {
	defer close(q.stopped)
	defer q.background.Wait()
	stack.Grow()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		if q.voter.sole {
			timer.Stop() // a single voter sends no heartbeats
		} else {
			timer.Reset(deadline.Milliseconds(max(0, q.voter.next()-q.now())))
		}
		select {
		case <-q.wake:
		case <-timer.C:
		case r := <-q.snapshotDone:
			q.snapshotDone = nil
			q.voter.snapshotWritten(r)
		case <-q.writeDone:
			q.writeDone = nil
			q.voter.written()
		}
		if q.round() {
			break
		}
	}
	if q.snapshotDone != nil {
		q.voter.snapshotWritten(<-q.snapshotDone)
	}
}

// round does all work that is due. It returns true after Close.
func (q *Quorum) round() (closed bool) {
	q.mu.Lock()
	closed = q.mu.closed
	messages := q.mu.received
	died := q.mu.died
	calls := q.mu.calls
	q.mu.received = nil
	q.mu.died = nil
	q.mu.calls = nil
	q.mu.Unlock()
	v := q.voter
	if !v.sole {
		// During a long sync this voter sends no heartbeats, and the others elect another leader.
		// Log the cause before the sync ends.
		slow := time.AfterFunc(time.Duration(v.election())*time.Millisecond, func() {
			q.options.Log.Warn("the disk has delayed the metadata log for longer than the election timeout", "dir", q.options.Path)
		})
		defer slow.Stop()
	}
	v.tick(q.now())
	for _, node := range died {
		v.died(node)
	}
	for _, m := range messages {
		v.receive(m)
	}
	v.runDueWork()
	for _, f := range calls {
		f(v)
	}
	if len(calls) > 0 {
		v.runDueWork()
	}
	if !v.handingOver() {
		for _, done := range q.resigned {
			done()
		}
		q.resigned = nil
	}
	if v.needsAnotherRound() {
		q.signal()
		closed = closed && !v.sole // a single voter completes its proposals first
	}
	if closed {
		v.failAll(ErrClosed)
		_ = v.drain() // nothing was promised about the writes that fail
		v.noteFirstCommit()
		if v.drain() == nil {
			v.noteLastCommit()
		}
		return true
	}
	if s, due := v.snapshotDue(); due {
		done := make(chan snapshotResult, 1)
		q.snapshotDone = done
		go func() { done <- v.disk.writeSnapshot(s) }()
	}
	return false
}

// runBackground implements environment.runBackground.
func (q *Quorum) runBackground(job func()) {
	q.background.Go(func() {
		job()
		q.signal()
	})
}

// writePatience is the time for which a voter waits for a write before it continues with a backlog.
const writePatience = 10 * time.Millisecond

// impatientTransport is a Transport of a node that does not always wait for its disk. With other
// transports the voter waits for each write.
type impatientTransport interface {
	// AvoidsSlowDisks is called before each write.
	AvoidsSlowDisks() bool
}

// runWrite implements environment.runWrite.
func (q *Quorum) runWrite(job func()) (ended bool) {
	if t, ok := q.options.Transport.(impatientTransport); !ok || !t.AvoidsSlowDisks() {
		job()
		return true
	}
	done := make(chan struct{})
	q.writesBegun.Add(1)
	go func() {
		defer close(done)
		job()
		q.writesEnded.Add(1)
	}()
	patience := time.NewTimer(writePatience)
	defer patience.Stop()
	select {
	case <-done:
		return true
	case <-patience.C:
		q.writeDone = done
		return false
	}
}

// BackgroundWrites returns the number of finished writes for which the voter did not have to wait, and
// whether one is running. The node keeps applying metadata during such a write, so its image does not
// show that the disk hangs. Any goroutine may call BackgroundWrites.
func (q *Quorum) BackgroundWrites() (ended uint64, running bool) {
	ended = q.writesEnded.Load()
	return ended, q.writesBegun.Load() > ended
}

// awaitWrite implements environment.awaitWrite.
func (q *Quorum) awaitWrite() {
	<-q.writeDone
	q.writeDone = nil
}
