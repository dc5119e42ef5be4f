package broker

import (
	"cmp"
	"errors"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/metric"
	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/quorum"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

// View reads the state and the counters of a node, for metrics and health checks. Any goroutine may
// use it. It delays no event loop. Only the ages of unread records open logs and read files.
type View struct{ n *brokerHalf }

// View returns the view of the node.
func (n *Node) View() View { return View{n.broker} }

// Unready returns the reason why clients should not use this node now. It returns "" if they can.
func (v View) Unready() string {
	if v.n.stopping.Load() {
		return "stopping"
	}
	if err := errors.Join(v.n.disks.Metadata.Err(), v.n.disks.Data.Err()); err != nil {
		return "the log directory is offline until restart: " + err.Error()
	}
	if v.n.registration.Stale() {
		return "this broker gets no metadata from the controller"
	}
	if v.n.registration.RefusesClients() {
		return "this broker stands still, and other brokers have taken over"
	}
	if v.n.registration.FencedForDisk() {
		return "this broker is fenced, because a disk does not respond"
	}
	return ""
}

// NodeStats has the state and the counters of a node.
type NodeStats struct {
	ID         int32
	ClusterID  string
	Version    string
	Durability string // durability mode of topics that do not set their own
	// TailLost reports that data may have been lost before this start, because it was not synced
	// and the page cache of a log directory may be gone.
	TailLost bool

	// Roles is the setting process.roles: broker, controller or broker,controller.
	Roles string
	// Controllers has the nodes of the cluster with only the controller role.
	Controllers []ControllerStats

	Brokers    []BrokerStats
	Controller int32
	Metadata   quorum.Status
	Votes      bool // this node is a voter of the metadata quorum
	Topics     int  // number of topics in the cluster
	Partitions int  // number of partitions in the cluster

	// UncleanElections counts the elections while this node was the controller. The sum over all
	// nodes is the total.
	UncleanElections int64

	Net       netio.Stats
	Listeners []ListenerStats
	// ListenerFailure is the reason why the listeners that were set at run time are not in force,
	// or "".
	ListenerFailure string
	// Certificates has the listeners with TLS, sorted by name.
	Certificates []ListenerCertificate
	// Keytabs has the listeners with GSSAPI, and Logins the SASL authentications, sorted by listener.
	Keytabs []ListenerKeytab
	Logins  []LoginStats
	// CheckedAt is the time since which the node has checked all its records, or zero.
	CheckedAt time.Time
	Busy      []time.Duration // busy time of each event loop
	Uptime    time.Duration
	// Turns and TurnsCPU have the wall time and the CPU time of the turns of all event loops.
	Turns, TurnsCPU *metric.Counts

	Directories     []DirectoryStats
	ParkedFetches   int
	WaitingProduces int
	// TransactionalIDs is the number of transactional IDs that this broker coordinates.
	TransactionalIDs int
	Shares           ShareStats
	// GroupKinds has the consumer, share and streams groups that this broker coordinates.
	GroupKinds []GroupKindStats
	// GroupMemory is the memory of groups and their members, and OffsetMemory that of their offsets.
	GroupMemory, OffsetMemory MemoryStats
	// RejectedBytes has the batches that were refused for their size or content, by the name of the error.
	RejectedBytes map[string]int64
	// FailedVerifications counts partitions that the transaction coordinator has not confirmed when
	// a producer wrote to them.
	FailedVerifications int64
	Flushes             metric.Counts       // flushes of partitions
	Journal             engine.JournalStats // sums of all log directories
	Cache               engine.CacheStats   // zero if the cache is switched off
	Changes             ReplicaChanges
	AdditionalStreams   int // replication streams to followers, beyond the first one of each
	// Producers counts the idempotent producers of the open logs, once for each partition, and the
	// effects of their limits since the start.
	Producers struct{ Remembered, Evicted, Refused int64 }
}

// DirectoryStats has the state of one log directory.
type DirectoryStats struct {
	Path        string
	Offline     bool
	Cordoned    bool  // the directory gets no new replicas
	Total, Free int64 // bytes of the directory's volume; -1: unknown
	// IO counts the work of the disk by class. Directories on one device have the same values.
	IO iosched.Stats
	// Limited means that the disk is short of bandwidth or IOPS, so that new records stay in the page cache.
	Limited bool
	// Bypassing means that the disk lacks the bandwidth for the journal, so that busy partitions sync their own files.
	Bypassing bool
	// Bandwidth has the bytes a second at which producers last saturated the disk, or 0.
	Bandwidth float64
	// WriteLatency is the typical duration of a small write without a queue; 0: unknown.
	WriteLatency time.Duration
	// Overloaded is the time in the bypass mode, with a long queue, or with producers held back.
	Overloaded time.Duration
	// Lateness covers the partitions with millrace.fsync.replicas=all-but-one.
	Lateness replica.Lateness
}

// Offline returns the number of log directories that have failed or were not found.
func (s NodeStats) Offline() (n int) {
	for _, d := range s.Directories {
		if d.Offline {
			n++
		}
	}
	return n
}

// BrokerStats has one broker of the cluster.
type BrokerStats struct {
	ID      int32
	Address string
	Fenced  bool
}

// ListenerStats has one listener for clients.
type ListenerStats struct {
	Name        string
	Connections int64
}

// Node returns the current state of the node.
func (v View) Node() NodeStats {
	n := v.n
	im := n.image()
	s := NodeStats{
		ID: n.id, ClusterID: im.ClusterID(), Version: n.options.Version, Durability: defaultDurability(n.config).String(), TailLost: n.disks.TailLost(),
		Controller: n.quorum.Leader(), Metadata: n.quorum.Status(), Topics: im.TopicCount(), Partitions: im.PartitionCount(),
		Net:              n.server.Stats(),
		UncleanElections: n.member.Controller.UncleanElections(),
		ParkedFetches:    n.fetchTimers.Len(), WaitingProduces: n.produceTimers.Len(),
		Shares:           n.shares.stats(),
		TransactionalIDs: n.transactions.Len(), FailedVerifications: n.txnLink.FailedVerifications(),
	}
	s.Votes = slices.ContainsFunc(n.member.Controller.Voters(), func(m meta.Node) bool { return m.ID == n.id })
	s.Roles, s.Controllers = v.roles(), controllersIn(im)
	s.Busy, s.Uptime = n.server.Busy()
	s.Turns, s.TurnsCPU = n.server.Turns()
	n.protocols.addStats(&s)
	n.flusher.Flushes(&s.Flushes)
	s.Cache = n.disks.Cache.Stats()
	s.Changes = ReplicaChanges{Left: n.metrics.left.Load(), Joined: n.metrics.joined.Load(), Elected: n.metrics.elected.Load()}
	s.Changes.Shrinks, s.Changes.Expands = n.table.ISRChanges()
	s.RejectedBytes = n.metrics.rejectedByName()
	s.AdditionalStreams = n.table.AdditionalStreams()
	lateness := n.table.Lateness()
	for _, dir := range n.disks.All {
		j := dir.JournalStats()
		s.Journal.Groups += j.Groups
		s.Journal.Bytes += j.Bytes
		s.Journal.Submitted += j.Submitted
		s.Journal.Waits += j.Waits
		s.Journal.Size += j.Size
		s.Journal.Budget = min(cmp.Or(s.Journal.Budget, j.Budget), j.Budget)
		remembered, evicted, refused := dir.ProducerCounts()
		s.Producers.Remembered += remembered
		s.Producers.Evicted += evicted
		s.Producers.Refused += refused
		d := DirectoryStats{Path: dir.Path(), Offline: dir.Err() != nil, Cordoned: n.cordons.Has(dir.Path()), Total: -1, Free: -1}
		d.IO, _ = dir.Disk().Stats()
		disk := iosched.StateOf(dir.Disk())
		d.Limited = disk.Limited
		d.Bypassing = disk.BusyFrom > 0
		d.Bandwidth = iosched.BandwidthOf(dir.Disk())
		d.WriteLatency = iosched.TypicalLatencyOf(dir.Disk())
		d.Overloaded = iosched.OverloadOf(dir.Disk()).Total
		if late := lateness[dir]; late != nil {
			d.Lateness = *late
		}
		if total, usable, err := dir.Space(); err == nil {
			d.Total, d.Free = total, usable
		}
		s.Directories = append(s.Directories, d)
	}
	for _, path := range n.disks.NotFound {
		s.Directories = append(s.Directories, DirectoryStats{Path: path, Offline: true, Cordoned: n.cordons.Has(path), Total: -1, Free: -1})
	}
	for _, l := range n.config.Listeners() {
		s.Listeners = append(s.Listeners, ListenerStats{l.Name, n.server.ConnectionsOn(l.Name)})
	}
	s.CheckedAt = n.scrubber.CheckedAt()
	s.ListenerFailure = n.clientListeners.Failure()
	for _, c := range n.listeners.Certificates() {
		s.Certificates = append(s.Certificates, ListenerCertificate(c))
	}
	for _, k := range n.listeners.Keytabs() {
		s.Keytabs = append(s.Keytabs, ListenerKeytab(k))
	}
	for _, c := range n.listeners.Counts() {
		s.Logins = append(s.Logins, LoginStats(c))
	}
	im.EachBroker(func(b *meta.Broker) bool {
		s.Brokers = append(s.Brokers, BrokerStats{b.ID, addressOf(b, n.id, n.server), b.Fenced})
		return true
	})
	return s
}

// addressOf returns the address of a broker for clients. If it advertises none, that is the address
// on which it listens.
func addressOf(b *meta.Broker, self int32, server *netio.Server) string {
	for _, e := range b.Endpoints {
		if e.Host != "" {
			return e.Host + ":" + strconv.Itoa(e.Port)
		}
		if at := server.Addr(e.Name); b.ID == self && at != (netip.AddrPort{}) {
			return at.String()
		}
	}
	return ""
}

// APIStats counts the requests of one API.
type APIStats struct {
	Name string
	// Took has the times of requests with a response, from the wake-up of the event loop until the
	// response was sent.
	Took   metric.Counts
	Closed int64 // requests that closed the connection
	// Errors counts responses by their first error code. It is set for Produce and Fetch only.
	Errors map[string]int64
}

// APIs returns the APIs that clients have used. The last entry has no name. It counts the requests
// without a supported API or version.
func (v View) APIs() []APIStats {
	m := v.n.metrics
	var all []APIStats
	for i := range apis {
		s := APIStats{Name: apis[i].name, Closed: m.closed[i].Load()}
		if c := v.n.recorder.Counts(i); c != nil {
			s.Took = c.Total
		}
		switch apis[i].key {
		case wire.KeyProduce:
			s.Errors = m.produceErrors.byName()
		case wire.KeyFetch:
			s.Errors = m.fetchErrors.byName()
		}
		if s.Closed > 0 || s.Took.Count() > 0 {
			all = append(all, s)
		}
	}
	return append(all, APIStats{Closed: m.unknown.Load()})
}

// ListenerKeytab describes the keytab of a listener with GSSAPI.
type ListenerKeytab struct {
	Listener string
	Failed   bool // the file cannot be used; the listener has its earlier keys, or none
}

// LoginStats counts the SASL authentications with one mechanism at one listener, since the start.
type LoginStats struct {
	Listener string
	// Mechanism is "none" for clients that have failed before they named an enabled mechanism.
	Mechanism         string
	Succeeded, Failed int64
}

// ListenerCertificate describes the certificate of a listener with TLS.
type ListenerCertificate struct {
	Listener string
	Expires  time.Time
	// Failed reports that the files have changed and the new certificates cannot be used.
	Failed bool
}
