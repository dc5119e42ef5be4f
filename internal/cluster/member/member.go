// Package member makes a node a member of its cluster. It opens the metadata log, connects the
// nodes, and does the work of the controller while this node leads the metadata quorum. If the node
// has a broker, the package registers it and replicates its partitions.
//
//	m := member.New(options)
//	b, table := m.AddBroker(o)        // a node that is only a controller may leave this out
//	err := m.Open()                   // listens, finds the other nodes, opens the metadata log
//	err = m.Join()                    // takes part in the quorum, and registers the broker
//	...
//	b.Leave(timeout); m.Resign(); m.Client.Stop(); err = m.Close()
//
// A Member opens, drives and closes these parts:
//
//	Links, locator   connections to the other nodes, and their addresses
//	Controller       decisions: sessions of brokers, elections, topics, voters
//	Client           requests to the controller, on this node or another
//	Broker           registration, heartbeats, in-sync replicas, replication
//
// A node that runs alone is a cluster of one. It leads the quorum, decides everything itself, and
// has neither a controller listener nor heartbeats. Users of this package need no special case.
//
// The nodes talk over their controller listeners (listener.go): Raft messages, heartbeats every 100
// ms, requests that only the controller can decide (requests.go), client requests that belong to
// the controller (forward.go), and streams of replicated records (replication.go). The other
// voters get heartbeats too, so a new controller knows at once which brokers live. Brokers may use another
// listener among themselves (inter_broker.go). A node whose controller listener cannot be reached opens
// the connections for the other nodes (offers.go).
//
// These goroutines belong to a Member: one for the heartbeats, two for each stream, and those of
// its links and of its listener. The metadata log has its own (package quorum).
//
// docs/design/cluster.md describes the design as a whole.
package member

import (
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/machine"
	"github.com/millrace/millrace/internal/cluster/changes"
	"github.com/millrace/millrace/internal/cluster/forward"
	"github.com/millrace/millrace/internal/cluster/wallclock"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/quorum"
	"github.com/millrace/millrace/wire"
)

// Options has the parts of a node that its membership uses.
type Options struct {
	Config      *config.Config
	Incarnation wire.UUID // random ID of this start
	FS          vfs.FS
	Log         *slog.Logger
	Now         func() int64     // ms on a monotonic clock
	Wall        func() int64     // ms since 1970
	Clock       *wallclock.Clock // gets the times of the other nodes
	Fatal       func(error)      // called when the metadata log or the controller listener has failed
	// Cancel ends a start that waits for other nodes, when it is closed. nil: such a start ends only
	// with its time limit.
	Cancel <-chan struct{}
	// Removed is called when the running node has been unregistered. It may be nil.
	Removed func()

	Metadata *engine.Dir   // directory of the metadata log
	All      []*engine.Dir // all log directories
	Dirs     engine.Dirs   // directories for partitions

	// ReplicateByDefault lets a new cluster of three or more voters keep three replicas by default.
	ReplicateByDefault bool
	// RaftHeartbeat is quorum.Options.Heartbeat.
	RaftHeartbeat time.Duration

	// Opened receives the metadata log before the first image. It may be nil.
	Opened func(*quorum.Quorum)
	// NoteImage receives each new cluster image before OnImage. It may be nil.
	NoteImage func(*meta.Image)
	// OnImage receives the new cluster images, except some during the start. See quorum.Options.OnImage.
	OnImage func(old, new *meta.Image)
	// Changes reports the decisions of this controller as events. It may be nil.
	Changes *changes.Watcher
	// Clients handles the requests of clients that other nodes forward to this one.
	Clients netio.Handler
	// Admit handles the frames of a login at the controller listener. It returns true for all other
	// frames of a node that is logged in. nil: the nodes do not log in.
	Admit func(c *netio.Conn, r *netio.Reply) bool

	// TLS returns the configuration of the controller listener. nil, also as a result: it has no TLS.
	TLS    func(listener string) *tls.Config
	Dialer peer.Dialer // dialer for connections to the controller listeners of other nodes
	// BrokerDialer returns the dialer for a listener for clients of other brokers. CheckBrokerLogin
	// returns an error if this broker has no login there.
	BrokerDialer     func(listener string) peer.Dialer
	CheckBrokerLogin func(listener string) error
	// LessProtected reports whether the controller listener must refuse streams. nil: it never does.
	LessProtected func() bool
}

// local has the facts about this node that all parts read. Only Open and Join change them.
type local struct {
	o     Options
	id    int32    // node.id
	named []string // configured addresses of the quorum
	alone bool     // the configuration names no other nodes

	controllerOnly bool // the node lacks the broker role

	lastSetupError atomic.Pointer[peer.SetupError] // kept for the error of a start

	// refetchSource is the node that had the metadata log when this one lost it, or nil.
	refetchSource *quorum.Introduction
	catchUp       catchUp

	quorum     *quorum.Quorum
	quorumOpen atomic.Bool // the quorum is open, so the node takes part in it

	standsStill atomic.Bool // the last look of the broker has found a part of it stuck
}

// image returns the newest cluster image of this node. Options.OnImage may still be running for it.
func (n *local) image() *meta.Image { return n.quorum.Image() }

// ownCluster returns the id of this node's cluster, or "" until its metadata log is open and has one.
func (n *local) ownCluster() string {
	if n.quorum == nil {
		return ""
	}
	return n.image().ClusterID()
}

// holdsPartitions reports whether a log directory has the directory of a partition.
func (n *local) holdsPartitions() bool { return len(n.o.Dirs.Partitions()) > 0 }

// wantsReplicas reports whether this node wants a new cluster to keep three replicas by default. With
// fewer replicas by an explicit setting, min.insync.replicas=2 would let no broker fail.
func (n *local) wantsReplicas() bool {
	const factor = "default.replication.factor"
	c := n.o.Config
	if c.Int("offsets.topic.replication.factor") == 2 || c.Int("transaction.state.log.replication.factor") == 2 {
		return false
	}
	return n.o.ReplicateByDefault && (c.Source(factor) == config.Default || c.Int(factor) >= config.DefaultReplicas)
}

func (n *local) isInitialVoter() bool {
	return slices.ContainsFunc(n.quorum.Founders(), func(f meta.Node) bool { return f.ID == n.id })
}

// Member is the membership of this node in its cluster.
type Member struct {
	Links      *Links
	Controller *Controller
	Client     *Client

	*local
	start   *start
	images  images
	locator *locator
	role    role
	server  *netio.Server // the controller listener

	// adopt serves a socket as if the listener with that name had accepted it.
	adopt       func(listener string, socket *net.TCPConn)
	unreachable unreachable

	replacesVoter bool // this start has taken the place of a voter whose disk is lost
	hasVoted      bool // this start was a voter; it belongs to run

	formerVoters []int32 // These nodes get their votes back. The list belongs to run.

	refusesClients atomic.Bool // MayDecideForClients has logged its reason

	stop      chan struct{} // ends run
	running   sync.WaitGroup
	closeOnce sync.Once
}

// New returns the membership of a node. It starts nothing.
func New(o Options) *Member {
	n := &local{o: o, id: int32(o.Config.Int("node.id")), alone: o.Config.Voters() == nil, controllerOnly: config.ControllerOnly(o.Config)}
	for _, v := range o.Config.Voters() {
		n.named = append(n.named, v.Address())
	}
	n.o.Dialer.Resolver = peer.NewResolver(o.Log)
	n.o.Dialer.Failed = func(err *peer.SetupError) {
		n.lastSetupError.Store(err)
		if o.Dialer.Failed != nil {
			o.Dialer.Failed(err)
		}
	}
	m := &Member{local: n, Links: &Links{image: n.image, dialer: &n.o.Dialer, log: o.Log}, stop: make(chan struct{})}
	m.images.applied.Store(meta.Empty())
	m.start = &start{local: n, images: &m.images, previousEpoch: -1}
	m.start.epoch.Store(-1)
	m.start.aborted.done = make(chan struct{})
	m.locator = newLocator(m.start, m.Links)
	m.locator.listenPort = func() int { return int(m.server.Addr(m.o.Config.ControllerListener().Name).Port()) }
	m.Client = &Client{local: n, links: m.Links, images: &m.images, sender: forward.NewSender(n.id, o.Incarnation)}
	m.Controller = &Controller{local: n, links: m.Links, search: &m.locator.search, repeats: m.Client.Repeats}
	m.Controller.sessions.Sessions = m.Controller.newSessions()
	m.Client.controller = m.Controller
	m.Links.died = m.Controller.onNodeDied
	m.Links.stopped = m.Client.stopped.Load
	m.role = &controllerRole{start: m.start, client: m.Client}
	m.Controller.sessions.watches = map[int32]*brokerWatch{}
	m.Links.offerTo = m.offerTo
	m.Links.all.Store(&map[int32]*nodeLinks{})
	m.Links.brokers.Store(&map[int32]*nodeLinks{})
	return m
}

// Open opens the metadata log. In a cluster it first opens the controller listener, and a node with
// a new directory waits until it has found the quorum. After an error nothing stays open. Close
// closes the log.
func (m *Member) Open() (err error) {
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
		Opened:  m.onOpened,
		OnImage: m.onImage,
		Fatal:   m.fatal,

		Heartbeat: m.o.RaftHeartbeat,
	}
	setElectionTimeouts(&o, m.o.Config)
	if !m.alone {
		if err = errors.Join(m.checkPlaceOfTakeOver(), m.readRefetchMark()); err != nil {
			return err
		}
		if err = m.listen(); err != nil {
			return err
		}
		o.Transport, o.TrustCopy = raftTransport{m.Links, m.local}, m.o.Config.Bool(trustCopy)
		o.OnDamage = m.onDamage
		o.Found = m.findQuorum
		o.HasPartitions = m.holdsPartitions
		o.OthersVote = m.locator.othersVote
	}
	_, err = quorum.Open(o)
	return err
}

func (m *Member) onOpened(q *quorum.Quorum) {
	m.quorum = q
	if m.o.Opened != nil {
		m.o.Opened(q)
	}
}

// Join makes the node take part in the quorum, and registers its broker. If there is no cluster
// yet, it creates one. In a cluster it waits for a majority of the voters, and until the broker is
// unfenced, at most for initial.broker.registration.timeout.ms.
func (m *Member) Join() error {
	if !m.alone {
		if b := m.image().Broker(m.id); b != nil && m.quorum.OwnsEpoch(b.Epoch) {
			m.start.previousEpoch = b.Epoch
		} else if c := m.image().Controller(m.id); c != nil && m.controllerOnly {
			m.start.previousEpoch = c.Epoch
		}
		if err := m.locator.checkNotRunning(); err != nil {
			return err
		}
		m.readFormerVoters()
		m.locator.connectNodes()
		m.quorumOpen.Store(true)
		m.running.Go(m.run)
	}
	if err := m.awaitOwnName(); err != nil {
		return err
	}
	if err := m.role.register(); err != nil {
		return err
	}
	return m.endRefetch()
}

// run does the periodic work of all parts, each heartbeatEvery.
func (m *Member) run() {
	// The loop runs faster until the broker is unfenced, because Join waits for that.
	tick := time.NewTicker(heartbeatEvery / 10)
	defer tick.Stop()
	entered := false
	leader := quorum.NoLeader
	for count := 1; ; count++ {
		select {
		case <-m.stop:
			return
		case <-tick.C:
		}
		if !entered && m.role.started() {
			tick.Reset(heartbeatEvery)
			entered = true
		}
		if source := m.refetchSource; source != nil && !entered { // The log may lack the addresses.
			m.locator.noteIntroduction(source, "")
		}
		m.locator.connectNodes()
		if now := m.quorum.Leader(); now != leader {
			if l := m.Links.to(leader); l != nil {
				l.resetControllerLanes() // requests to the previous leader are repeated to the new one
			}
			leader = now
			m.Controller.elections = elections{}
			m.Controller.judge.Reset(m.o.Now())
		}
		if count%joinEvery == 0 && m.start.epoch.Load() >= 0 {
			m.requestVote()
			m.returnVotes()
		}
		if count%contactEvery == 0 {
			m.keepInTouch(m.role.lostContact())
			m.logUnreachable(leader)
		} else if count < contactEvery {
			m.locator.search.ask() // finds out at which configured address this node responds
		}
		if count%measureEvery == 0 {
			m.Links.measureLeaders()
		}
		if leader == m.id {
			m.Controller.tick()
		}
		if count%releaseEvery == 0 {
			m.Client.releaseRequests()
		}
		if leader == m.id && count%forgetEvery == 0 {
			m.Controller.forgetRequests()
		}
		m.role.tick(count, leader)
		m.compareClocks(count)
	}
}

// trustCopy is the setting with which a node votes at once although its directory is a copy.
const trustCopy = "millrace.quorum.trust.copy"

// Applied returns the newest image for which Options.OnImage has returned. The partitions of this
// node have their roles in it.
func (m *Member) Applied() *meta.Image { return m.images.applied.Load() }

// onImage passes a new cluster image on. It runs on the quorum's goroutine.
func (m *Member) onImage(old, new *meta.Image) {
	if new.ReplicatesByDefault() && !old.ReplicatesByDefault() {
		m.o.Config.ReplicateByDefault()
	}
	if m.controllerOnly {
		m.adoptDefaults(old, new)
	} else if !m.alone {
		m.Links.connectBrokers(new, m.id, m.o.BrokerDialer)
	}
	m.Controller.logDemotions(old, new) // first, because a frozen node blocks in the next call
	if m.o.NoteImage != nil {
		m.o.NoteImage(new)
	}
	m.passImage(old, new)
	m.images.applied.Store(new)
	m.Controller.noteUncleanElections(old, new)
	m.images.wakeWaiters(new)
}

// listen opens the controller listener. Until the quorum is open, it only responds to the question
// which node this is.
func (m *Member) listen() (err error) {
	l := m.o.Config.ControllerListener()
	m.locator.search.open()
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
		Expected:    m.expectedErrors(),
		Log:         m.o.Log,
		Fatal:       m.fatal,

		HasDescriptor: machine.NodeConnection.HasDescriptor,
	}, controllerListener{m})
	return err
}

// ListenAddress returns the address of the controller listener, or "" for a node that runs alone.
func (m *Member) ListenAddress() string {
	if m.alone {
		return ""
	}
	return m.server.Addr(m.o.Config.ControllerListener().Name).String()
}

// fatal is called when the metadata log or the controller listener has failed.
func (m *Member) fatal(err error) {
	m.start.abort(err)
	m.o.Fatal(err)
}

// Resign hands the leadership of the quorum to another voter, if this node has it, and waits for
// that.
func (m *Member) Resign() {
	if m.alone {
		return
	}
	resigned := make(chan struct{})
	m.quorum.Resign(func() { close(resigned) })
	select {
	case <-resigned:
	case <-time.After(leaveFor): // the quorum may be waiting for the disk
	}
}

// Close ends the heartbeats, the listener, the streams, the connections and the metadata log. It
// may be called more than once, and after a start that has failed at any point.
func (m *Member) Close() (err error) {
	m.Client.Stop()
	m.closeOnce.Do(func() {
		close(m.stop)
		m.running.Wait()
		m.Links.endOffers()
		if m.server != nil {
			err = m.server.Close()
		}
		m.locator.close()
		m.role.closeStreams()
		m.Links.close()
		m.locator.search.close()
		if m.quorum != nil {
			err = errors.Join(err, m.quorum.Close())
		}
		m.Links.closeBrokers() // no further image can add any
		m.o.Dialer.Resolver.Close()
	})
	return err
}
