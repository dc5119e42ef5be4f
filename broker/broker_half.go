package broker

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/base/machine"
	"github.com/millrace/millrace/internal/base/sleep"
	"github.com/millrace/millrace/internal/base/work"
	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/internal/cluster/member"
	"github.com/millrace/millrace/internal/cluster/txnlink"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/node/churn"
	"github.com/millrace/millrace/internal/node/clusterlink"
	"github.com/millrace/millrace/internal/node/cordon"
	"github.com/millrace/millrace/internal/node/fetchsession"
	"github.com/millrace/millrace/internal/node/listen"
	"github.com/millrace/millrace/internal/node/losses"
	"github.com/millrace/millrace/internal/node/mover"
	"github.com/millrace/millrace/internal/node/oldclients"
	"github.com/millrace/millrace/internal/node/reporter"
	"github.com/millrace/millrace/internal/node/scrub"
	"github.com/millrace/millrace/internal/node/tier"
	"github.com/millrace/millrace/internal/node/upkeep"
	"github.com/millrace/millrace/internal/recorder"
	"github.com/millrace/millrace/internal/solo"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/quorum"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

// brokerHalf is the part of a node that stores records and serves clients. It has the partitions,
// the coordinators, the listeners for clients and the upkeep of the logs.
//
// The start calls prepare and open, then opens the controller half, and calls accept last.
type brokerHalf struct {
	*common
	member       *member.Member // member of the controller half
	registration *member.Broker
	table        *replica.Table
	flusher      *replica.Flusher
	mover        *mover.Mover // moves replicas between the log directories
	cordons      *cordon.Dirs
	tier         *tier.Service // nil without a bucket
	visitor      netio.Visitor // lets the goroutines of the flusher send responses
	ackTimer     sleep.Alarm   // see replica.FlusherOptions.After
	solo         *solo.Thread  // does all work of a light load; nil if the process has other work
	groups       *coord.Groups
	protocols    groupProtocols
	churn        *churn.Watch
	creations    topicCreations
	applied      atomic.Pointer[meta.Image] // see appliedImage

	transactions *coord.Transactions
	markers      markerWriter
	txnLink      *txnlink.Link
	shares       shares
	schemas      schemaRegistry
	clusterLinks *clusterlink.Service

	clientListeners *listen.Service

	server             *netio.Server
	clients            member.Clients // set by prepare
	advertiser         advertiser
	serving            atomic.Bool // server accepts connections
	sessions           *fetchsession.Cache
	recompressions     work.Limiter // produce requests that recompress batches
	hugeRecompressions work.Limiter // the same for the checks in the pool Huge
	timeSearches       work.Limiter // ListOffsets requests that search by time on a worker
	parkedParts        atomic.Int64 // partitions on which parked fetches wait
	producerIDs        producerIDs  // IDs that the controller has granted to this start
	limits             limits
	reporter           *reporter.Reporter
	lags               *groupLags
	losses             *losses.Finder
	retained           events.Tally // records that retention has deleted since the last tick

	background struct {
		stop chan struct{}
		done chan struct{}
		now  chan chan struct{} // requests of Tick
		// connected has one value if a client has connected since the last tick.
		connected chan struct{}
	}
	cleaner  *upkeep.Cleaner
	scrubber *scrub.Scrubber
	stopping atomic.Bool // fetches do not park any more
}

// limits has settings that are needed too often to be looked up each time.
type limits struct {
	fetchMaxBytes int32 // fetch.max.bytes, the limit of each response
	// rackAware reports that replica.selector.class is set. Consumers are then sent to a replica in
	// their rack.
	rackAware   bool
	connections atomic.Int64 // max.connections, which may change at run time
	// unverified is set if transaction.partition.verification.enable is false.
	unverified atomic.Bool
	perAddress atomic.Pointer[perAddress]
	// A request may arrive while the last transaction of its producer is ending. The coordinator
	// holds it for at most txnPatience, because requests of other producers may wait behind it. The
	// broker asks again for txnlink.RetryFor, and then the client gets CONCURRENT_TRANSACTIONS.
	// InitProducerId is held for txnRetryFor.
	txnPatience, txnRetryFor time.Duration
}

// newBrokerHalf starts nothing and needs no log directory.
func newBrokerHalf(n *common) *brokerHalf {
	h := &brokerHalf{common: n, advertiser: advertiser{n.config, n.listeners}}
	h.clientListeners = h.newClientListeners()
	if sleep.Reserved() && !h.options.Shared {
		h.solo = solo.New(solo.Options{Begin: h.visitor.Begin, End: h.visitor.End, Log: h.log})
	}
	h.recompressions.Max = maxRecompressions
	h.hugeRecompressions.Max = maxHugeRecompressions
	h.timeSearches.Max = maxTimeSearches
	h.limits.fetchMaxBytes = int32(h.config.Int("fetch.max.bytes"))
	h.limits.rackAware = h.config.String("replica.selector.class") != ""
	h.limits.txnPatience = h.config.Duration("add.partitions.to.txn.retry.backoff.ms")
	h.limits.txnRetryFor = h.config.Duration("add.partitions.to.txn.retry.backoff.max.ms")
	h.sessions = fetchsession.NewCache(h.config.Int("max.incremental.fetch.session.cache.slots"), h.workers.Admin.Go)
	h.background.stop = make(chan struct{})
	h.background.done = make(chan struct{})
	h.background.now = make(chan chan struct{})
	h.background.connected = make(chan struct{}, 1)
	return h
}

// prepare binds the listeners and starts the event loops, which accept no connections yet. It may
// run at the same time as open.
func (h *brokerHalf) prepare(clients netio.Handler) (err error) {
	h.server, err = h.clientListeners.Prepare(h.listenOptions(), clients)
	return err
}

func (h *brokerHalf) listenOptions() netio.Options {
	o := netio.Options{
		MaxFrame:    h.config.Int("socket.request.max.bytes"),
		IdleTimeout: h.config.Duration("connections.max.idle.ms"),
		Budget:      h.memoryBudgets().requests,
		Shared:      h.options.Shared || config.ControllerOnly(h.config), // without listeners, no loop needs a processor
		Visitor:     &h.visitor,
		Record:      h.metrics.record,
		Identify:    identify,
		Log:         h.log,
		Fatal:       h.options.Fatal,
	}
	o.TLS, o.Accepted = h.listeners.TLS, h.clientConnected
	o.Connections = func() int { return int(h.limits.connections.Load()) }
	o.Expected = func(_ netip.AddrPort, err error) bool { return errors.Is(err, oldclients.ErrTooOld) }
	o.HasDescriptor = machine.ClientConnection.HasDescriptor
	o.PerAddress = h.limits.connectionsFrom
	o.Throttle = func(from netip.Addr) time.Duration { return h.quotas.ChargeConnection(h.image(), h.now()*1000, from) }
	o.PerListener = func(listener string) int { return h.config.ListenerLimit(listener, "max.connections") }
	o.PerSecond = func(listener string) int {
		if listener == "" {
			return h.config.Int("max.connection.creation.rate")
		}
		return h.config.ListenerLimit(listener, "max.connection.creation.rate")
	}
	return o
}

// readCordons resolves cordoned.log.dirs of the configuration file. It comes before open.
func (h *brokerHalf) readCordons() (err error) {
	h.cordons, err = cordon.New(cordon.Options{NodeID: h.id, Config: h.config, FS: h.options.FS, Dirs: h.disks.Data, NotFound: h.disks.NotFound})
	return err
}

// open creates the partitions and the coordinators, and adds the broker to a member that is not
// open yet. The parts stay idle until accept, so a start that fails before need not call close.
func (h *brokerHalf) open(m *member.Member) {
	h.member = m
	h.copySettings()
	h.flusher = replica.NewFlusher(replica.FlusherOptions{
		Go:     h.workers.Flush.Go,
		Next:   h.workers.Flush.Next,
		Rest:   h.workers.Rest.Go,
		Later:  h.later,
		After:  h.ackTimer.Set,
		Soon:   h.afterReads,
		Inline: h.solo.Later,
		Clock:  recorder.Now,
		Begin:  h.visitor.Begin,
		End:    h.visitor.End,
	})
	h.mover = h.newMover()
	partitions := replica.Options{
		Place:  h.mover.Place,
		Dirs:   h.disks.Data,
		NodeID: h.id,
		Config: h.config.TopicConfig,
		Flush:  h.flusher,
		Go:     h.workers.Files.Go,
		Log:    h.log,
	}
	if h.tier = h.newTier(); h.tier != nil {
		partitions.Remote = h.tier.Reader()
	}
	h.registration, h.table = h.member.AddBroker(member.BrokerOptions{
		OpenListeners: h.clientListeners.Open,
		Cordons:       h.cordons.Report,
		Partitions:    partitions, Missing: len(h.disks.NotFound) > 0, Soon: h.soon, Visitor: &h.visitor, Solo: h.solo,
	})
	h.groups = h.newGroups()
	h.markers = markerWriter{h.table, h.groups, h.produceTimers, h.now}
	h.txnLink = h.newTxnLink()
	h.producerIDs.grant, h.producerIDs.log = h.member.Client.GrantProducerIDs, h.log
	h.transactions = h.newTransactions()
	h.shares.open(h)
	h.openReports()
	h.losses = losses.New(losses.Options{NodeID: h.id, Dirs: h.disks.Data, Table: h.table, Image: h.image, Log: h.log,
		Go: func(search func(context.Context)) bool { return h.reporter.Go(search) }})
	h.schemas.open(h)
	h.clusterLinks = h.newClusterLinks()
}

// accept begins to serve clients, and starts the background work.
func (h *brokerHalf) accept() {
	h.cordons.Warn(h.image(), h.log)
	h.mover.Start(h.table)
	h.registration.Oversee(h.clients)
	if !config.ControllerOnly(h.config) {
		h.clusterLinks.Start()
	}
	// The cleaner comes first, because reports include its state.
	h.cleaner = upkeep.StartCleaner(upkeep.CleanerOptions{
		Table:    h.table,
		Config:   h.config,
		Now:      h.now,
		Log:      h.log,
		KeyBytes: func() int64 { return h.memoryBudgets().cleanerKeys },
		Copying:  h.mover.Copying,
	})
	h.server.Accept()
	h.serving.Store(true)
	h.schemas.accept()
	// These may have to read many directories, so the start does not wait for them.
	h.workers.Files.Go(func() { h.groups.LoadAll(h.disks.Data) })
	h.workers.Files.Go(func() { h.transactions.LoadAll(h.disks.Data) })
	h.workers.Files.Go(func() { h.shares.coordinator.LoadAll(h.disks.Data) })
	h.workers.Files.Go(h.reportStrays)
	if h.tier != nil {
		h.tier.Start(h.table)
	}
	go h.runBackgroundTasks()
	h.scrubber.Start()
}

// reportStrays logs the directories of partitions that do not belong to this broker. They stay,
// because only the deletion of a topic deletes data.
func (h *brokerHalf) reportStrays() {
	im := h.image()
	for _, d := range h.disks.Data.Partitions() {
		if d.Topic == quorum.Topic {
			continue
		}
		t := im.TopicByName(d.Topic)
		if t == nil || (d.ID != (wire.UUID{}) && d.ID != t.ID) || t.Partition(d.Partition) == nil || !slices.Contains(t.Partition(d.Partition).Replicas, h.id) {
			h.log.Warn("a partition directory belongs to no topic of this cluster, or to other brokers; it is left unchanged",
				"topic", d.Topic, "partition", d.Partition)
		}
	}
}

// drain gives the leaderships to other brokers, and responds to the requests that have arrived.
func (h *brokerHalf) drain(timeout time.Duration) error {
	h.schemas.drain()
	h.shares.leader.HandOver() // first, because the share coordinator may need this replica
	moved := h.registration.Leave(timeout / 2)
	h.member.Resign()
	if moved {
		h.redirectClients(min(timeout/2, cmp.Or(h.options.redirectFor, redirectFor)))
	}
	h.stop()
	h.fetchTimers.FireAll()
	h.shares.drain()
	h.transactions.Stop()
	h.groups.Stop() // requests that wait for a rebalance get their responses
	return h.server.Drain(timeout)
}

// redirectFor is how long a broker continues to respond to clients after its leaderships have
// moved. The clients learn the new leaders from it. Without that, a client that has just been sent
// here would lose its connection before the first response, which some clients take for missing
// TLS. Kafka's broker waits up to two seconds.
const redirectFor = 500 * time.Millisecond

// redirectClients continues to respond to clients for a while, if another broker serves. It returns
// at once if this node has never had a connection, because then no client has its address.
func (h *brokerHalf) redirectClients(timeout time.Duration) {
	if h.server.Stats().Accepted == 0 {
		return
	}
	others := func() (serve bool) {
		h.image().EachBroker(func(b *meta.Broker) bool {
			serve = b.ID != h.id && !b.Fenced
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

// stop makes waiting requests and long jobs end early.
func (h *brokerHalf) stop() {
	h.stopping.Store(true)
	h.clusterLinks.BeginStop()
	h.member.Client.Stop()
	h.disks.BeginStop()
}

// close ends the listeners, the background work and the coordinators. stop or drain comes first.
func (h *brokerHalf) close() error {
	h.clientListeners.Stop()
	h.solo.Close()
	h.ackTimer.Close()
	err := h.server.Close()
	h.mover.Stop()
	h.cleaner.Stop()
	h.scrubber.Stop()
	close(h.background.stop)
	<-h.background.done
	if h.tier != nil {
		h.tier.Stop()
	}
	h.clusterLinks.Stop()
	h.reporter.Stop()
	h.schemas.close()
	h.shares.stop()
	h.transactions.Stop()
	h.groups.Stop()
	return err
}

// later runs job after replica.LazyAfter ms. The flusher uses it for topics with the durability
// `replicated`.
func (h *brokerHalf) later(job func()) {
	time.AfterFunc(replica.LazyAfter*time.Millisecond, func() {
		if !h.stopping.Load() {
			job()
		}
	})
}

// soon is netio's Server.Soon, also before the node has a server.
func (h *brokerHalf) soon(f func()) bool { return h.serving.Load() && h.server.Soon(f) }

func (h *brokerHalf) afterReads(f func()) bool { return h.serving.Load() && h.server.AfterReads(f) }
