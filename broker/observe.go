package broker

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/base/sleep"
	"github.com/millrace/millrace/internal/cluster/walltime"
	"github.com/millrace/millrace/internal/node/logends"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/node/reporter"
	"github.com/millrace/millrace/internal/node/scrub"
	"github.com/millrace/millrace/internal/recorder"
	"github.com/millrace/millrace/internal/security/acl"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/wire"
)

// The request for a report (package observe), version 0.
//
//   - A client gets the report of the whole cluster, without the parts that it may not describe.
//   - Another node gets the report of this node.
//   - The request is not recorded, so that an observer does not see itself.

// openReports creates the reporter and the lags of groups, which it reports.
func (h *brokerHalf) openReports() {
	throttle := observe.NewThrottle(max(1, sleep.Cores()/2))
	h.lags = &groupLags{image: h.image, groups: h.groups, shares: h.shares.link, throttle: throttle,
		ends: logends.Finder{Image: h.image, Table: h.table, Call: h.member.Links.Call, AtOnce: lookOnLoop}}
	h.scrubber = scrub.New(scrub.Options{NodeID: h.id, FS: h.options.FS, Dirs: h.disks.Data, Table: h.table, Image: h.image, Log: h.log})
	h.reporter = reporter.New(reporter.Options{
		Saturated: h.saturatedDisks,
		Throttle:  throttle,
		FS:        h.options.FS, Dirs: h.disks.All,
		NodeID: h.id, Image: h.image, Table: h.table, Recorder: h.recorder, Events: h.events, Rules: h.permissions.rules,
		Call:        h.member.Links.Call,
		Invalid:     func() { h.metrics.unknown.Add(1) },
		Scrub:       h.scrubber.Begin,
		Demote:      h.member.Client.Demote,
		DemotionLag: h.registration.DemotionLag,
		BrokenPaths: h.member.Controller.ReportedPaths,
		Traffic:     View{h}.reportTraffic,
		Clients:     func(ctx context.Context) []observe.Client { return reportClients(ctx, h.server, h.id) },
		Groups:      h.lags.report,
		Bucket:      View{h}.reportBucket,
		Telemetry:   h.reportTelemetry,
	})
}

func (n *Node) handleObserve(conn *netio.Conn, reply *netio.Reply, header wire.Header, _ []byte) {
	switch cl := conn.Context.(*client); {
	case !cl.node:
		n.broker.reporter.Serve(conn, reply, header, &acl.Caller{Principal: cl.auth.Principal.String(), Host: conn.RemoteAddr().Addr().Unmap()})
	case n.broker.serving.Load():
		n.broker.reporter.Serve(conn, reply, header, nil)
	default:
		reply.Abort(netio.ErrShutdown) // the node is starting
	}
}

// Observe returns a report of the whole cluster, as a principal such as "User:alice" may see it
// from a host. An empty principal sees everything. The call asks the other nodes, and may wait
// three seconds for them. With Query.Ages it reads from logs.
func (v View) Observe(ctx context.Context, q observe.Query, principal string, host netip.Addr) *observe.Report {
	if principal == "" {
		return v.n.reporter.Gather(ctx, &q, nil)
	}
	return v.n.reporter.Gather(ctx, &q, &acl.Caller{Principal: principal, Host: host.Unmap()})
}

// reportTraffic adds the counters of the node and its topics to a report.
func (v View) reportTraffic(q *observe.Query, r *observe.Report) {
	n := v.n
	traffic := func(c *Counts) observe.Traffic {
		return observe.Traffic{BytesIn: c.BytesIn, BytesOut: c.BytesOut, RecordsIn: c.RecordsIn}
	}
	all := PartitionStats{Counts: v.UnknownPartitionCounts()}
	v.Topics(false, func(t *TopicStats) {
		all.Add(&t.Sum)
		if q.Topics && t.Sum.Here > 0 {
			r.Topics = append(r.Topics, observe.Topic{Name: t.Name, Node: n.id, Traffic: traffic(&t.Sum.Counts), Leaders: t.Led, Size: t.Sum.Size})
		}
	})
	if !q.Nodes {
		return
	}
	s := v.Node()
	node := observe.Node{
		ID: n.id, Controller: s.Controller == n.id, Uptime: s.Uptime, Traffic: traffic(&all.Counts), Connections: s.Net.Connections,
		Leaders: all.Led, Replicas: all.Here, UnderReplicated: all.UnderReplicated, Offline: all.Leaderless, DiskFree: -1,
	}
	if im := n.image(); im.Controller(s.Controller) != nil && im.ActingBroker(s.Controller) == n.id {
		node.Offline = leaderlessIn(im) // a report has only brokers
	}
	if i := slices.IndexFunc(s.Brokers, func(b BrokerStats) bool { return b.ID == n.id }); i >= 0 {
		node.Address = s.Brokers[i].Address
	}
	node.Load = reporter.NewLoad(&s.Flushes, n.disks.All)
	node.ListenerFailure = s.ListenerFailure
	node.Refusals = v.reportRefusals()
	node.Limits = v.Limits()
	node.Truncations = n.losses.Truncations(observe.MaxTruncations)
	node.Unsendable = n.table.Unsendable(observe.MaxTruncations)
	node.Unconfirmed = n.losses.Unconfirmed(observe.MaxUnconfirmed)
	node.Elections = n.losses.Elections(n.registration.ElectionWaits(), observe.MaxUnconfirmed)
	node.ShortLogs = n.losses.ShortLogs(observe.MaxUnconfirmed)
	node.Level = n.image().Level()
	node.Links = v.ClusterLinks()
	node.OldClients = n.oldClients.Report(time.Now())
	node.Compaction = new(v.Compaction())
	node.Rebalancing = n.churn.Rebalancing()
	node.Scrub = new(n.scrubber.Status())
	for _, f := range n.wallClock.Faults() {
		node.Clocks = append(node.Clocks, observe.Clock{Node: f.Node, Jumped: f.State == walltime.Jumped, AheadMs: f.AheadMs})
	}
	for _, k := range s.Keytabs {
		if k.Failed {
			node.FailedKeytabs = append(node.FailedKeytabs, k.Listener)
		}
	}
	for _, busy := range s.Busy {
		node.Busy += busy / time.Duration(len(s.Busy))
	}
	for _, d := range s.Directories {
		if d.Total > 0 && (node.DiskFree < 0 || float64(d.Free)/float64(d.Total) < float64(node.DiskFree)/float64(node.DiskSize)) {
			node.DiskFree, node.DiskSize = d.Free, d.Total
		}
	}
	if c := n.recorder.Counts(apiByKey[wire.KeyProduce].row); c != nil {
		node.Produce = c.Latency
	}
	if c := n.recorder.Counts(apiByKey[wire.KeyFetch].row); c != nil {
		node.Fetch = c.Latency
	}
	if q.Directories {
		node.Directories = v.reportDirectories()
	}
	r.Nodes = []observe.Node{node}
}

// Compaction returns the state of the log cleaner.
func (v View) Compaction() ReportCompaction { return v.n.cleaner.Status() }

// mostClients limits the connections in the report of a node.
const mostClients = 10_000

// reportClients returns the connections that have written or read records. It returns none if an
// event loop does not get to it in time.
func reportClients(ctx context.Context, server *netio.Server, node int32) []observe.Client {
	var mu sync.Mutex // the event loops run at the same time
	var clients []observe.Client
	var addresses []netip.AddrPort
	done := server.Conns(func(conn *netio.Conn) {
		cl, ok := conn.Context.(*client)
		if !ok || cl.traced.use == nil || cl.traced.use.bytesIn+cl.traced.use.bytesOut == 0 {
			return
		}
		mu.Lock()
		defer mu.Unlock()
		u, from := cl.traced.use, cl.sender(conn)
		if len(clients) < mostClients {
			addresses = append(addresses, conn.RemoteAddr())
			clients = append(clients, observe.Client{
				Node: node, Connection: conn.ID(), ID: from.ClientID, Principal: from.Principal,
				BytesIn: u.bytesIn, BytesOut: u.bytesOut, Writes: u.writes.list(), Reads: u.reads.list(),
			})
		}
	})
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	for range cap(done) {
		select {
		case <-done:
		case <-ctx.Done():
			return nil
		}
	}
	for i := range clients {
		clients[i].Address = addresses[i].String()
	}
	return clients
}

// Phases returns the histograms of the APIs that clients have used, by the name of the API.
func (v View) Phases() map[string]*recorder.Counts {
	all := map[string]*recorder.Counts{}
	for i := range apis {
		if c := v.n.recorder.Counts(i); c != nil {
			all[apis[i].name] = c
		}
	}
	return all
}

// SlowCounts returns the number of slow requests since the start by their cause, and the
// time of the pauses of the process.
func (v View) SlowCounts() recorder.Totals { return v.n.recorder.Totals() }

func (h *brokerHalf) saturatedDisks() (disks []observe.SaturatedDisk) {
	for _, dir := range h.disks.All {
		if _, load := dir.Disk().Stats(); load.Saturated {
			disks = append(disks, reporter.NewSaturatedDisk(h.id, dir.Path(), &load.PerSecond))
		}
	}
	return disks
}
