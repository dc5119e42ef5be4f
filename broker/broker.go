// Package broker runs one complete node: its log directories, its metadata, its partitions, its
// listeners and its background work.
//
//	o := broker.Options{Properties: "listeners=PLAINTEXT://127.0.0.1:0", DataDir: dir}
//	n, err := broker.Start(o)
//	...
//	err = n.Shutdown(ctx)
//
// Start raises the process's limit of open files, unless Options.Shared is set. Options.Fatal
// panics by default.
//
// Each Kafka API has one file, api_NN_name.go, which begins with its versions, its behaviour and
// its missing parts. A request passes dispatch.go, the file of its API, and the packages replica
// and engine. ARCHITECTURE.md describes that path and the goroutines of a node.
package broker

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/base/loglevel"
	"github.com/millrace/millrace/internal/base/stack"
	"github.com/millrace/millrace/internal/base/work"
	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/internal/cluster/member"
	"github.com/millrace/millrace/internal/cluster/txnlink"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node/fetchsession"
	"github.com/millrace/millrace/internal/node/logdirs"
	"github.com/millrace/millrace/internal/node/login"
	"github.com/millrace/millrace/internal/node/mover"
	"github.com/millrace/millrace/internal/node/reporter"
	"github.com/millrace/millrace/internal/node/throttle"
	"github.com/millrace/millrace/internal/node/upkeep"
	"github.com/millrace/millrace/internal/recorder"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/quorum"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

// Options has the settings of a node in addition to its configuration.
type Options struct {
	// Properties is the configuration as text, with a setting in each line, as in Kafka's
	// server.properties. Without it a node listens on 127.0.0.1:9092.
	Properties string
	Config     *Config // a configuration that was read before; Properties is ignored then

	DataDir string       // the only log directory; default: log.dirs of the configuration
	FS      FS           // default: the file system of the operating system
	Log     *slog.Logger // default: no log; clients may change its level (broker-loggers)
	Version string       // version of the binary
	// Fatal is called when the node cannot continue, because its listeners, its metadata log or its
	// last log directory have failed. Default: panic.
	Fatal func(error)
	// Removed is called once if the cluster unregisters this node while it runs. It must not block.
	// The node gets no more metadata from then on, so the program should shut it down.
	Removed func()
	Now     func() int64 // milliseconds since 1970, for records and retention; default: the clock
	BootID  string       // identifies the current run of the operating system; default: BootID()
	// Shared means that the process does other work than this node, such as a Go test with clients.
	// The node then does not keep Go's processors (GOMAXPROCS) while it waits for requests, and leaves
	// the limits of the process alone.
	Shared bool
	// MemoryLimit is the memory in bytes that the process may use. Below 4 GiB the node lowers its
	// budgets for requests, groups, transactions and compaction in proportion. 0: no limit.
	MemoryLimit int64
	// Intercept is called for each request of a client, before its handler. It must not block.
	// Tests use it to make requests fail. nil: every request is handled as usual.
	Intercept func(*Request) Fate
	// Cancel ends a start that waits for other nodes, when it is closed.
	Cancel <-chan struct{}
	// Join answers the request of a new node for a certificate, which comes over the controller
	// listener from anybody who can reach it. An error closes the connection. It may be called on
	// several goroutines. nil: this node gives no certificates.
	Join func(request []byte, from netip.Addr) (answer []byte, err error)
	// ReplicateByDefault applies when a cluster is founded with three or more voters that all set it.
	// The defaults of that cluster are then three replicas and min.insync.replicas=2, on all its nodes.
	ReplicateByDefault bool

	skipped func() int64 // ms that a test adds to the monotonic clock
	// Tests make these two times longer, so that a busy machine does not miss them. 0: the default.
	raftHeartbeat, redirectFor time.Duration
}

// ErrCancelled is returned by Start when Options.Cancel has ended its wait for other nodes.
var ErrCancelled = member.ErrCancelled

func (o Options) withDefaults() Options {
	if o.FS == nil {
		o.FS = vfs.OS
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	if o.Fatal == nil {
		o.Fatal = func(err error) { panic(err) }
	}
	if o.BootID == "" {
		o.BootID = BootID()
	}
	return o
}

// A Node is a running broker. Start sets its fields, and afterwards only those change that are
// atomic or have a lock of their own. So the handlers on all event loops use the Node without a
// lock.
//
// Start opens the log directories, the table of partitions and the metadata log. Meanwhile another
// goroutine creates the listeners. Start then registers the broker, and accepts connections last.
// In a cluster it waits for a majority of the voters, at most for
// initial.broker.registration.timeout.ms.
//
// Afterwards the work is divided among these goroutines. Event loops handle requests. The quorum's
// goroutine applies each new cluster image (onImage). Workers wait for disks and do long
// computations. The background tasks, the cleaner and the scrubber have one goroutine each, and so
// have the heartbeats of a cluster.
//
// Shutdown first gives leadership to other brokers. It then answers the parked fetches, lets the
// other requests finish, flushes all logs and marks the directories as clean. It leaves long
// background work to the next start. Kill does none of that. Only the first call of either has an
// effect.
type Node struct {
	clocks
	options Options
	config  *config.Config
	log     *slog.Logger
	logger  rootLogger
	id      int32 // node.id

	incarnation wire.UUID // random ID of this start

	disks        *logdirs.Set
	entered      atomic.Bool    // Start has registered the broker
	quorum       *quorum.Quorum // the metadata log; member closes it
	member       *member.Member
	registration *member.Broker
	table        *replica.Table
	flusher      *replica.Flusher
	mover        *mover.Mover  // moves replicas between the log directories
	visitor      netio.Visitor // lets the goroutines of the flusher send replies
	groups       *coord.Groups
	protocols    groupProtocols
	creations    topicCreations
	applied      atomic.Pointer[meta.Image] // see appliedImage

	transactions *coord.Transactions
	markers      markerWriter
	txnLink      *txnlink.Link
	shares       shares

	server         *netio.Server
	listeners      *login.Listeners // certificates and SASL of each listener
	advertiser     advertiser
	serving        atomic.Bool // server accepts connections
	workers        *work.Pools
	fetchTimers    *work.Timers // deadlines of parked fetches
	produceTimers  *work.Timers // deadlines of produce requests that wait for acknowledgements
	sessions       *fetchsession.Cache
	recompressions work.Limiter // produce requests that recompress batches
	parkedParts    atomic.Int64 // partitions on which parked fetches wait
	producerIDs    producerIDs  // IDs that the controller has granted to this start
	permissions    permissions
	quotas         *throttle.Limiter
	limits         limits
	metrics        *metrics
	recorder       *recorder.Recorder
	reporter       *reporter.Reporter
	lags           *groupLags

	background struct {
		stop chan struct{}
		done chan struct{}
		now  chan chan struct{} // requests of Tick
		// connected has one value if a client has connected since the last tick.
		connected chan struct{}
	}
	cleaner  *upkeep.Cleaner
	scrubber *upkeep.Scrubber
	stopping atomic.Bool // fetches do not park any more
	ended    sync.Once
}

// limits has settings that are needed too often to be looked up each time.
type limits struct {
	fetchMaxBytes int32 // fetch.max.bytes, the limit of each response
	openLogs      engine.OpenLimit
	// rackAware reports that replica.selector.class is set. Consumers are then sent to a replica in
	// their rack.
	rackAware   bool
	connections atomic.Int64 // max.connections, which may change at run time
	// unverified is set if transaction.partition.verification.enable is false.
	unverified atomic.Bool
	perAddress atomic.Pointer[perAddress]
	// A request may arrive while the last transaction of its producer is ending. The coordinator
	// holds it for at most txnPatience, because requests of other producers may wait behind it. The
	// broker asks again for txnRetryFor, and then the client gets CONCURRENT_TRANSACTIONS.
	txnPatience, txnRetryFor time.Duration
}

// image returns the newest cluster image that this node has applied.
func (n *Node) image() *meta.Image { return n.quorum.Image() }

// Start starts a node. When it returns, the node serves requests.
func Start(o Options) (*Node, error) {
	o = o.withDefaults()
	if o.Config == nil {
		var err error
		if o.Config, err = config.Text(o.Properties); err != nil {
			return nil, err
		}
	}
	var logLevel *slog.LevelVar
	o.Log, logLevel = loglevel.Adjustable(o.Log)
	n := &Node{
		options:       o,
		config:        o.Config,
		log:           o.Log,
		id:            int32(o.Config.Int("node.id")),
		workers:       work.NewPools(),
		fetchTimers:   work.NewTimers(),
		produceTimers: work.NewTimers(),
	}
	_, _ = rand.Read(n.incarnation[:]) // never fails (crypto/rand)
	n.logger = rootLogger{n.id, n.log, logLevel}
	n.clocks = clocks{clock.Start(), o.Now, o.skipped}
	n.recorder = newRecorder(n.id, n.config, n.log)
	n.metrics = newMetrics(n.recorder)
	n.recompressions.Max = maxRecompressions
	n.limits.fetchMaxBytes = int32(o.Config.Int("fetch.max.bytes"))
	n.limits.openLogs.Most = mostOpenLogs()
	n.limits.rackAware = o.Config.String("replica.selector.class") != ""
	n.limits.txnPatience = o.Config.Duration("add.partitions.to.txn.retry.backoff.ms")
	n.limits.txnRetryFor = o.Config.Duration("add.partitions.to.txn.retry.backoff.max.ms")
	n.permissions.configure(o.Config)
	n.quotas = throttle.New(o.Config, n.fetchTimers)
	n.sessions = fetchsession.NewCache(o.Config.Int("max.incremental.fetch.session.cache.slots"))
	n.background.stop, n.background.done, n.background.now = make(chan struct{}), make(chan struct{}), make(chan chan struct{})
	n.background.connected = make(chan struct{}, 1)
	var err error
	if n.listeners, err = login.Open(n.loginOptions()); err != nil {
		return nil, err
	}
	n.advertiser = advertiser{n.config, n.listeners}
	if err = n.open(); err != nil {
		n.listeners.Close()
		n.workers.Stop()
		return nil, err
	}
	go n.runBackgroundTasks()
	n.cleaner = upkeep.StartCleaner(upkeep.CleanerOptions{
		Table:    n.table,
		Config:   n.config,
		Now:      n.now,
		Log:      n.log,
		KeyBytes: func() int64 { return n.memoryBudgets().cleanerKeys },
		Copying:  n.mover.Copying,
	})
	n.scrubber = upkeep.StartScrubber(n.table)
	return n, nil
}

// open does the part of Start that can fail. After an error it closes everything that it has
// opened.
func (n *Node) open() (err error) {
	o := &n.options
	prepared, notPrepared := make(chan struct{}), error(nil)
	go func() { // this work is done while the disks are read
		stack.Grow()
		quorum.Prepare()
		notPrepared = n.prepare()
		close(prepared)
	}()
	defer func() {
		if err == nil {
			return
		}
		if <-prepared; notPrepared == nil {
			_ = n.server.Close() // the first error is reported
		}
	}()
	if err = n.openDisks(); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			n.disks.BeginStop()
			n.workers.Rest.Wait()
			n.workers.Files.Wait()
			_ = n.disks.Close(false) // the first error is reported
		}
	}()
	n.copySettings()
	n.flusher = replica.NewFlusher(replica.FlusherOptions{
		Go:    n.workers.Flush.Go,
		Next:  n.workers.Flush.Next,
		Rest:  n.workers.Rest.Go,
		Later: n.later,
		Soon:  n.soon,
		Clock: recorder.Now,
		Begin: n.visitor.Begin,
		End:   n.visitor.End,
	})
	n.mover = n.newMover()
	partitions := replica.Options{
		Place:  n.mover.Place,
		Dirs:   n.disks.Data,
		NodeID: n.id,
		Config: n.config.TopicConfig,
		Flush:  n.flusher,
		Go:     n.workers.Files.Go,
		Log:    o.Log,
	}
	n.member = member.New(n.memberOptions())
	n.registration, n.table = n.member.AddBroker(member.BrokerOptions{
		Partitions: partitions, Missing: len(n.disks.NotFound) > 0, Removed: o.Removed, Soon: n.soon, Visitor: &n.visitor,
	})
	n.groups = n.newGroups()
	n.markers = markerWriter{n.table, n.groups, n.produceTimers, n.now}
	n.txnLink = n.newTxnLink()
	n.producerIDs.grant, n.producerIDs.log = n.member.Client.GrantProducerIDs, n.log
	n.transactions = n.newTransactions()
	n.shares.open(n)
	n.openReports()
	if n.quorum, err = n.member.Open(); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			_ = n.member.Close() // the first error is reported
		}
	}()
	if err = n.member.Join(); err != nil {
		return err
	}
	if err = login.CreateFirstUsers(n.config, n.image(), n.log, n.member.Client.CreateFirstUsers); err != nil {
		return err
	}
	if <-prepared; notPrepared != nil {
		return notPrepared
	}
	n.entered.Store(true)
	for _, d := range n.disks.All { // directories that failed during the start
		if err := d.Err(); err != nil {
			n.offline(d.Path(), err)
		}
	}
	n.listeners.ApplyStoredTLS()
	n.mover.Start(n.table)
	n.server.Accept()
	n.serving.Store(true)
	// These may have to read many folders, so the start does not wait for them.
	n.workers.Files.Go(func() { n.groups.LoadAll(n.disks.Data) })
	n.workers.Files.Go(func() { n.transactions.LoadAll(n.disks.Data) })
	n.workers.Files.Go(func() { n.shares.coordinator.LoadAll(n.disks.Data) })
	n.workers.Files.Go(n.reportStrays)
	return nil
}

// loginOptions returns the parts of this node that authentication uses.
func (n *Node) loginOptions() login.Options {
	return login.Options{
		Config:         n.config,
		Log:            n.log,
		Image:          n.image,
		Workers:        n.workers,
		Now:            n.now,
		NowOn:          n.nowOn,
		Wall:           n.wall,
		API:            describeAPI,
		AnswerVersions: n.answerVersionsBeforeSASL,
		Join:           n.options.Join,
	}
}

// memberOptions returns the parts of this node that its membership in the cluster uses.
func (n *Node) memberOptions() member.Options {
	return member.Options{
		Config:      n.config,
		Incarnation: n.incarnation,
		FS:          n.options.FS,
		Log:         n.log,
		Now:         n.now,
		Wall:        n.wall,
		Fatal:       n.options.Fatal,
		Cancel:      n.options.Cancel,
		Metadata:    n.disks.Metadata,
		All:         n.disks.All,
		Dirs:        n.disks.Data,
		OnImage:     n.onImage,
		Clients:     forwarded{n},
		Admit:       forwarded{n}.admit,
		TLS:         n.listeners.TLS,
		Dialer:      n.listeners.Dialer(),

		ReplicateByDefault: n.options.ReplicateByDefault,
		RaftHeartbeat:      n.options.raftHeartbeat,
	}
}

// reportStrays logs the folders of partitions that do not belong to this broker. They stay, because
// only the deletion of a topic deletes data.
func (n *Node) reportStrays() {
	im := n.image()
	for _, d := range n.disks.Data.Partitions() {
		if d.Topic == quorum.Topic {
			continue
		}
		t := im.TopicByName(d.Topic)
		if t == nil || (d.ID != (wire.UUID{}) && d.ID != t.ID) || t.Partition(d.Partition) == nil || !slices.Contains(t.Partition(d.Partition).Replicas, n.id) {
			n.log.Warn("a partition folder belongs to no topic of this cluster, or to other brokers; it is left unchanged", "topic", d.Topic, "partition", d.Partition)
		}
	}
}

// prepare binds the listeners and starts the event loops, which accept no connections yet.
func (n *Node) prepare() (err error) {
	n.server, err = netio.Prepare(n.listenOptions(), n)
	return err
}

func (n *Node) listenOptions() netio.Options {
	o := netio.Options{
		MaxFrame:    n.config.Int("socket.request.max.bytes"),
		IdleTimeout: n.config.Duration("connections.max.idle.ms"),
		Budget:      n.memoryBudgets().requests,
		Shared:      n.options.Shared,
		Visitor:     &n.visitor,
		Record:      n.metrics.record,
		Log:         n.log,
		Fatal:       n.options.Fatal,
	}
	o.TLS, o.Accepted = n.listeners.TLS, n.clientConnected
	o.Connections = func() int { return int(n.limits.connections.Load()) }
	o.PerAddress = n.limits.connectionsFrom
	o.Throttle = func(from netip.Addr) time.Duration { return n.quotas.ChargeConnection(n.image(), n.now()*1000, from) }
	o.PerListener = func(listener string) int { return n.config.ListenerLimit(listener, "max.connections") }
	o.PerSecond = func(listener string) int {
		if listener == "" {
			return n.config.Int("max.connection.creation.rate")
		}
		return n.config.ListenerLimit(listener, "max.connection.creation.rate")
	}
	for _, l := range n.config.Listeners() {
		o.Listeners = append(o.Listeners, netio.Listener{Name: l.Name, Host: l.Host, Port: l.Port})
	}
	return o
}

// Addrs returns the address of each listener by its name.
func (n *Node) Addrs() map[string]netip.AddrPort {
	m := map[string]netip.AddrPort{}
	for _, l := range n.config.Listeners() {
		m[l.Name] = n.server.Addr(l.Name)
	}
	return m
}

// Durability returns the mode of topics that do not set their own.
func (n *Node) Durability() Durability {
	c, err := n.config.TopicConfig(nil)
	if err != nil {
		return config.Fsync
	}
	return c.Durability
}

// Shutdown stops the node cleanly. It answers parked fetches, lets other requests finish, flushes
// all logs and marks the directories as clean. The deadline of ctx limits the wait for requests;
// the default is 10 seconds.
func (n *Node) Shutdown(ctx context.Context) error {
	var err error
	n.ended.Do(func() {
		timeout := 10 * time.Second
		if at, ok := ctx.Deadline(); ok {
			timeout = max(time.Until(at), 0)
		}
		n.shares.leader.HandOver() // first, because the share coordinator may need this replica
		moved := n.registration.Leave(timeout / 2)
		if n.member.Resign(); moved {
			n.redirectClients(min(timeout/2, cmp.Or(n.options.redirectFor, redirectFor)))
		}
		n.stop()
		n.fetchTimers.FireAll()
		n.shares.drain()
		n.transactions.Stop()
		n.groups.Stop() // requests that wait for a rebalance are answered
		errDrain := n.server.Drain(timeout)
		err = errors.Join(errDrain, n.end(true))
	})
	return err
}

// Kill stops the node at once, like kill -9. It flushes nothing and does not mark the directories
// as clean. It is meant for tests.
func (n *Node) Kill() {
	n.ended.Do(func() {
		n.stop()
		_ = n.end(false) // an error makes no difference, as after kill -9
	})
}

// stop makes waiting requests and long jobs end early.
func (n *Node) stop() {
	n.stopping.Store(true)
	n.member.Client.Stop()
	n.disks.BeginStop()
}

// redirectFor is how long a broker continues to answer clients after its leaderships have moved.
// The clients learn the new leaders from it. Without that, a client that has just been sent here
// would lose its connection before the first response, which some clients take for missing TLS.
// Kafka's broker waits up to two seconds.
const redirectFor = 500 * time.Millisecond

// redirectClients continues to answer clients for a while, if another broker serves. It returns at
// once if this node has never had a connection, because then no client has its address.
func (n *Node) redirectClients(timeout time.Duration) {
	if n.server.Stats().Accepted == 0 {
		return
	}
	others := func() (serve bool) {
		n.image().EachBroker(func(b *meta.Broker) bool {
			serve = b.ID != n.id && !b.Fenced
			return !serve
		})
		return serve
	}
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(timeout); time.Now().Before(end) && others(); {
		<-tick.C
	}
}

func (n *Node) end(clean bool) error {
	err := n.server.Close()
	n.mover.Stop()
	n.cleaner.Stop()
	n.scrubber.Stop()
	close(n.background.stop)
	<-n.background.done
	n.reporter.Stop()
	n.shares.stop()
	n.transactions.Stop()
	n.groups.Stop()
	err = errors.Join(err, n.member.Close())
	n.fetchTimers.Stop()
	n.produceTimers.Stop()
	n.listeners.Close()
	n.workers.Stop()
	return errors.Join(err, n.disks.Close(clean))
}

// later runs job after replica.LazyAfter ms. The flusher uses it for topics with the durability
// `replicated`.
func (n *Node) later(job func()) {
	time.AfterFunc(replica.LazyAfter*time.Millisecond, func() {
		if !n.stopping.Load() {
			job()
		}
	})
}

// BootID returns an ID of the current run of the operating system, or "" if there is none. If it
// has changed, the page cache was lost, and with it the data that was not synced.
func BootID() string {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}

// soon is netio's Server.Soon, also before the node has a server.
func (n *Node) soon(f func()) bool { return n.serving.Load() && n.server.Soon(f) }
