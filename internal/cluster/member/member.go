// Package member makes a node a member of its cluster. It opens the metadata log, connects the
// nodes, registers this broker and keeps it registered. It also does the work of the controller
// while this node leads the metadata quorum.
//
//	m := member.New(options)
//	m.Connect(&o)                     // sets the callbacks in o, which are replica.Options
//	table := replica.NewTable(o)
//	q, err := m.Open(table)           // listens, finds the other nodes, opens the metadata log
//	err = m.Join()                    // registers this broker
//	...
//	m.Leave(timeout); m.Stop(); err = m.Close()
//
// A node that runs alone is a cluster of one. It leads the quorum, decides everything itself, and
// has neither a controller listener nor heartbeats. Users of this package need no special case.
//
// The nodes talk over their controller listeners (listener.go): Raft messages, heartbeats every 100
// ms, requests that only the controller can decide (requests.go), client requests that belong to
// the controller (forward.go), and streams of replicated records (replication.go). Every voter
// gets every heartbeat, so a new controller knows at once which brokers live.
//
// These goroutines belong to a Member: one for the heartbeats, two for each stream, and those of
// its links and of its listener. The metadata log has its own (package quorum).
package member

import (
	"crypto/tls"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/quorum"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

// Options has the parts of a node that its membership uses.
type Options struct {
	Config      *config.Config
	Incarnation wire.UUID // random ID of this start
	FS          vfs.FS
	Log         *slog.Logger
	Now         func() int64 // ms on a monotonic clock
	Wall        func() int64 // ms since 1970
	Fatal       func(error)  // called when the metadata log or the controller listener has failed
	Removed     func()       // called when the running broker has been unregistered; may be nil
	// Cancel ends a start that waits for other nodes, when it is closed. nil: such a start ends only
	// with its time limit.
	Cancel <-chan struct{}

	Metadata *engine.Dir   // directory of the metadata log
	All      []*engine.Dir // all log directories
	Dirs     engine.Dirs   // directories for partitions
	Missing  bool          // a configured log directory could not be opened

	// ReplicateByDefault lets a new cluster of three or more voters keep three replicas by default.
	ReplicateByDefault bool
	// RaftHeartbeat is quorum.Options.Heartbeat.
	RaftHeartbeat time.Duration

	// OnImage receives each new cluster image. See quorum.Options.OnImage.
	OnImage func(old, new *meta.Image)
	// Clients handles the requests of clients that other nodes forward to this one.
	Clients netio.Handler
	// Admit handles the frames of a login at the controller listener. It returns true for all other
	// frames of a node that is logged in. nil: the nodes do not log in.
	Admit func(c *netio.Conn, r *netio.Reply) bool
	// Soon runs f at the end of the current pass of an event loop for clients. It returns false if
	// none is running. nil: no event loop ever runs f.
	Soon    func(f func()) bool
	Visitor *netio.Visitor // of the server for clients; nil: none

	// TLS returns the configuration of the controller listener. nil, also as a result: it has no TLS.
	TLS    func(listener string) *tls.Config
	Dialer peer.Dialer // for connections to the controller listeners of other nodes
}

// Member is the membership of this node in its cluster. Its methods may be called on any goroutine,
// except for those of the start and the end.
type Member struct {
	o     Options
	id    int32 // node.id
	alone bool  // the configuration names no other nodes

	table         *replica.Table
	quorum        *quorum.Quorum
	previousEpoch int64 // epoch of this broker before this start; -1: it was not registered

	search      *search
	locator     *locator
	links       atomic.Pointer[map[int32]*links] // replaced by connectNodes only
	linkedImage *meta.Image                      // image from which links were made
	server      *netio.Server                    // the controller listener
	quorumOpen  atomic.Bool                      // the quorum is open, so the node takes part in it

	replication *replication
	changes     isrChanges

	sessions struct {
		sync.Mutex
		*meta.Sessions
	}
	epoch    atomic.Int64 // broker epoch of this start; -1: not registered yet
	paused   atomic.Bool  // no heartbeats are sent
	leaving  atomic.Bool  // the broker asks for permission to shut down
	removed  atomic.Bool  // the controller has unregistered this running broker
	mayLeave chan struct{}
	leaveOne sync.Once

	// aborted is closed when a start cannot succeed any more.
	aborted struct {
		once sync.Once
		done chan struct{}
		err  error
	}
	lastRefusal   atomic.Pointer[string] // the controller's last reason against this node, for messages
	heardLeader   atomic.Bool            // the controller has answered a heartbeat since the last look
	replacesVoter bool                   // this start has taken the place of a voter whose disk is lost
	hasVoted      bool                   // this start was a voter; it belongs to the heartbeats

	stopped   atomic.Bool // requests to the controller are not repeated any more
	closeOnce sync.Once

	heartbeats struct{ stop, done chan struct{} }

	failover  failoverWait
	elections elections
	// uncleanElections counts the partitions while this node was the controller.
	uncleanElections atomic.Int64

	applied atomic.Pointer[meta.Image] // see Applied
	waiting struct {
		sync.Mutex
		list []*imageWaiter
	}
}

// New returns the membership of a node. It starts nothing.
func New(o Options) *Member {
	m := &Member{o: o, id: int32(o.Config.Int("node.id")), alone: o.Config.Voters() == nil, previousEpoch: -1, mayLeave: make(chan struct{})}
	m.epoch.Store(-1)
	m.locator, m.aborted.done = newLocator(), make(chan struct{})
	m.links.Store(&map[int32]*links{})
	m.changes.member = m
	m.sessions.Sessions = m.newSessions()
	return m
}

func (m *Member) newSessions() *meta.Sessions {
	return meta.NewSessions(m.o.Config.Int64("broker.session.timeout.ms"), m.o.Now())
}

// Connect completes the options of the table of partitions, so that the partitions are replicated
// between the brokers of the cluster.
func (m *Member) Connect(o *replica.Options) {
	if m.alone {
		return
	}
	o.LagMax, o.AskMax = m.o.Config.Int64("replica.lag.time.max.ms"), alterWithin
	o.Follow = func(r *replica.Receiver) { m.replication.follow(r) }
	o.Incarnation = m.o.Incarnation
	o.AlterISR = m.changes.add
}

// Open opens the metadata log and returns it. In a cluster it first opens the controller listener,
// and a node with a new directory waits until it has found the quorum. After an error nothing stays
// open. Close closes the log.
func (m *Member) Open(table *replica.Table) (q *quorum.Quorum, err error) {
	m.table = table
	m.replication = newReplication(replicationOptions{
		Table:       table,
		NodeID:      m.id,
		ClusterID:   func() string { return m.image().ClusterID() },
		BrokerEpoch: m.epoch.Load,
		Stale: func(id *peer.Identity) bool {
			b := m.image().Broker(id.Follower)
			return b != nil && b.Epoch > id.BrokerEpoch
		},
		Now:     m.o.Now,
		Dial:    m.dialStream,
		Soon:    m.o.Soon,
		Visitor: m.o.Visitor,
		Log:     m.o.Log,

		FollowerReads: m.o.Config.String("replica.selector.class") != "",
	})
	defer func() {
		if err != nil {
			_ = m.Close() // the first error is reported
		}
	}()
	o := quorum.Options{
		Dir:     m.o.Metadata,
		FS:      m.o.FS,
		Path:    m.o.Metadata.Path(),
		NodeID:  m.id,
		Log:     m.o.Log,
		Now:     m.o.Now,
		Wall:    m.o.Wall,
		OnImage: m.onImage,
		Fatal:   m.fatal,

		Heartbeat: m.o.RaftHeartbeat,
	}
	if !m.alone {
		if err = m.listen(); err != nil {
			return nil, err
		}
		o.Transport, o.TrustCopy = transport{m}, m.o.Config.Bool(trustCopy)
		o.Found, o.HasPartitions, o.OthersVote = m.search.found, m.holdsPartitions, m.othersVote
	}
	m.quorum, err = quorum.Open(o)
	return m.quorum, err
}

// trustCopy is the setting with which a node votes at once although its directory is a copy.
const trustCopy = "millrace.quorum.trust.copy"

// holdsPartitions reports whether a log directory has the folder of a partition.
func (m *Member) holdsPartitions() bool { return len(m.o.Dirs.Partitions()) > 0 }

// Applied returns the newest image for which Options.OnImage has returned. The partitions of this
// node have their roles in it.
func (m *Member) Applied() *meta.Image {
	if im := m.applied.Load(); im != nil {
		return im
	}
	return meta.Empty()
}

// image returns the newest cluster image of this node. Options.OnImage may still be running for it.
func (m *Member) image() *meta.Image { return m.quorum.Image() }

// onImage passes a new cluster image on. It runs on the quorum's goroutine.
func (m *Member) onImage(old, new *meta.Image) {
	if new.ReplicatesByDefault() && !old.ReplicatesByDefault() {
		m.o.Config.ReplicateByDefault()
	}
	m.o.OnImage(old, new)
	m.applied.Store(new)
	m.noteUncleanElections(old, new)
	m.wakeWaiters(new)
}

// listen opens the controller listener. Until the quorum is open, it only answers the question
// which node this is.
func (m *Member) listen() (err error) {
	l := m.o.Config.ControllerListener()
	m.search = newSearch(m)
	m.server, err = netio.Listen(netio.Options{
		Listeners:   []netio.Listener{{Name: l.Name, Host: l.Host, Port: l.Port}},
		MaxFrame:    peer.MaxMessage,
		Budget:      4 * peer.MaxMessage,
		IdleTimeout: -1,
		// The streams between nodes wait in Go's network poller. It runs late if further event loops
		// keep Go's processors.
		Shared:      true,
		TLS:         m.o.TLS,
		Unencrypted: func(string) bool { return m.o.Dialer.Plain != nil && m.o.Dialer.Plain() },
		Log:         m.o.Log,
		Fatal:       m.fatal,
	}, controllerListener{m})
	return err
}

// DirectoryFailed tells the controller that a log directory of this node has failed.
func (m *Member) DirectoryFailed() {
	if !m.alone {
		return // the next heartbeat reports the directory
	}
	m.quorum.Propose(func(im *meta.Image, _ int64) ([]meta.Record, error) {
		return meta.FailDirectories(im, im.Broker(m.id), m.o.Dirs.Failed(), m.Rules()), nil
		// If the proposal fails, each request still returns the error.
	}, func(*meta.Image, error) {})
}

// Stop makes this node give up requests for which it finds no controller. Otherwise it repeats
// them.
func (m *Member) Stop() { m.stopped.Store(true) }

// Close ends the heartbeats, the listener, the streams, the connections and the metadata log. It
// may be called more than once, and after a start that has failed at any point.
func (m *Member) Close() (err error) {
	m.Stop()
	m.closeOnce.Do(func() {
		if m.heartbeats.stop != nil {
			close(m.heartbeats.stop)
			<-m.heartbeats.done
		}
		if m.server != nil {
			err = m.server.Close()
		}
		m.locator.close()
		m.replication.close()
		for _, l := range *m.links.Load() {
			l.close()
		}
		if m.search != nil {
			m.search.close()
		}
		if m.quorum != nil {
			err = errors.Join(err, m.quorum.Close())
		}
	})
	return err
}
