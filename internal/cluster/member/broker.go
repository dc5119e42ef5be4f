package member

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/base/deadline"
	"github.com/millrace/millrace/internal/cluster/demotion"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/internal/solo"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/replica"
)

// BrokerOptions has the parts of a node that only its broker uses.
type BrokerOptions struct {
	// Partitions are the options of the table of partitions. AddBroker sets those for replication.
	Partitions replica.Options
	// Cordons returns the cordoned log directories. It must not block. nil: there are none.
	Cordons func() meta.CordonReport
	Missing bool // a configured log directory could not be opened
	// OpenListeners is called in a cluster before the registration, when this node has the current
	// settings. An error ends the start. It may be nil.
	OpenListeners func() error
	// Soon runs f at the end of the current pass of an event loop for clients. It returns false if
	// none is running. nil: no event loop ever runs f.
	Soon    func(f func()) bool
	Visitor *netio.Visitor // visitor of the server for clients; nil: none
	Solo    *solo.Thread   // reads the streams under a light load; nil: none
}

// Broker keeps the broker of this node registered, and replicates its partitions. Its exported
// methods may be called on any goroutine.
type Broker struct {
	*local
	options BrokerOptions
	start   *start
	client  *Client
	address func() (host string, port int, ok bool) // locator.address
	session time.Duration                           // broker.session.timeout.ms

	table        *replica.Table
	replication  *replication
	replicaWatch *demotion.Watch // nil on a node that runs alone
	controller   controllerChange
	prober       *prober
	successors   successors

	paused      atomic.Bool // no heartbeats are sent
	heardLeader atomic.Bool // the controller has responded to a heartbeat since the last look
	leaving     atomic.Bool // the broker asks for permission to shut down
	removed     atomic.Bool // the controller has unregistered this running broker
	mayLeave    chan struct{}
	leaveOne    sync.Once

	ownMetadata ownWatch
	logEnds     logEndSender
	watch       selfWatch
	lag         demotionLag

	endpointsUnknown atomic.Bool // the last request of UpdateEndpoints has had no result

	reportsCordons atomic.Bool // repeatCordons waits for a response
}

// AddBroker gives the node a broker, and returns it with its table of partitions. It must be called
// before Open. Join then registers the broker, and Close ends its streams. The broker of a node with only
// the controller role is never registered, so its table gets no replicas.
func (m *Member) AddBroker(o BrokerOptions) (*Broker, *replica.Table) {
	br := &Broker{local: m.local, options: o, start: m.start, client: m.Client, address: m.locator.address, mayLeave: make(chan struct{})}
	br.session = deadline.Milliseconds(br.o.Config.Int64("broker.session.timeout.ms"))
	br.prober = newProber(br.id, br.session)
	p := &o.Partitions
	if !br.alone {
		p.LagMax, p.AskMax = br.o.Config.Int64("replica.lag.time.max.ms"), alterWithin
		p.Follow = func(r *replica.Receiver) {
			if !br.controllerOnly { // an old image may have replicas from the node's time as a broker
				br.replication.follow(r)
			}
		}
		p.Incarnation = br.o.Incarnation
		p.LogEndsChanged = br.reportLogEnds
		br.replicaWatch = br.newWatch()
		p.Watch = br.replicaWatch
		p.AlterISR = (&isrChanges{client: br.client, epoch: br.start.epoch.Load}).add
	}
	br.table = replica.NewTable(o.Partitions)
	br.replication = newReplication(replicationOptions{
		Table:       br.table,
		NodeID:      br.id,
		ClusterID:   func() string { return br.image().ClusterID() },
		BrokerEpoch: br.start.epoch.Load,
		Stale: func(id *peer.Identity) bool {
			b := br.image().Broker(id.Follower)
			return b != nil && b.Epoch > id.BrokerEpoch
		},
		Now:     br.o.Now,
		Dial:    m.Links.dialStream,
		Soon:    o.Soon,
		Visitor: o.Visitor,
		Solo:    o.Solo,
		Log:     br.o.Log,

		HasStreamLevel: m.Links.hasStreamLevel,
		FollowerReads:  br.o.Config.String("replica.selector.class") != "",
	})
	if !br.controllerOnly {
		m.role = br
	}
	return br, br.table
}

func (br *Broker) unfencedIn(im *meta.Image) bool {
	b := im.Broker(br.id)
	return b != nil && !b.Fenced
}

func (br *Broker) started() bool              { return br.start.epoch.Load() >= 0 && br.unfencedIn(br.image()) }
func (br *Broker) lostContact() bool          { return !br.heardLeader.Swap(false) }
func (br *Broker) acceptStream(c *netio.Conn) { c.Detach(br.replication.accept) }

func (br *Broker) closeStreams() {
	br.prober.close()
	br.replication.close()
}

// DirectoryFailed tells the controller that a log directory of this node has failed.
func (br *Broker) DirectoryFailed() {
	if !br.alone {
		return // the next heartbeat reports the directory
	}
	br.quorum.Propose(func(im *meta.Image, _ int64) ([]meta.Record, error) {
		return meta.FailDirectories(im, im.Broker(br.id), br.o.Dirs.Failed(), br.client.controller.Rules()), nil
		// If the proposal fails, each request still returns the error.
	}, func(*meta.Image, error) {})
}

// role is the part of a Member that depends on process.roles: a *Broker, or a *controllerRole.
type role interface {
	register() error              // the last step of Join
	started() bool                // the start waits for no further tick
	tick(count int, leader int32) // called once per heartbeatEvery
	lostContact() bool            // the controller has not been heard since the last call
	onRemoved()
	acceptStream(c *netio.Conn)
	closeStreams()
}
