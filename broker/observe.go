package broker

import (
	"context"
	"encoding/json"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/node/timestamps"
	"github.com/millrace/millrace/internal/recorder"
	"github.com/millrace/millrace/internal/security/acl"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/wire"
)

// The request for a report (package observe), version 0.
//
//   - A client gets the report of the whole cluster, without the parts that it may not describe.
//   - Another node gets the report of this node.
//   - The request is not recorded, so that an observer does not see itself.

// reportLevel is the level of a cluster in which all nodes know the request.
const reportLevel = 3

// reportsAtOnce limits the reports of the cluster that a node collects for clients at the same
// time.
const reportsAtOnce = 4

// observer has the state of a node for reports.
type observer struct {
	lags       observe.Lags
	timestamps *timestamps.Finder
	gathering  chan struct{} // has a value for each report that is collected for a client

	ctx     context.Context // ends when the node stops
	cancel  context.CancelFunc
	mu      sync.Mutex // orders run and stop
	running sync.WaitGroup
}

func (o *observer) open(n *Node) {
	o.timestamps, o.gathering = timestamps.New(n.table), make(chan struct{}, reportsAtOnce)
	o.ctx, o.cancel = context.WithCancel(context.Background())
}

// run runs f on a goroutine for which stop waits. It returns false after stop.
func (o *observer) run(f func()) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ctx.Err() != nil {
		return false
	}
	o.running.Go(f)
	return true
}

func (o *observer) stop() {
	o.mu.Lock()
	o.cancel()
	o.mu.Unlock()
	o.running.Wait()
}

func (n *Node) handleObserve(conn *netio.Conn, reply *netio.Reply, header wire.Header) {
	cl, o := conn.Context.(*client), &n.observer
	if !n.serving.Load() && cl.node {
		reply.Abort(netio.ErrShutdown) // the node is starting
		return
	}
	reply.Keep()
	node, who := cl.node, acl.Caller{Principal: cl.auth.Principal.String(), Host: conn.RemoteAddr().Addr().Unmap()}
	report := func(q *observe.Query) *observe.Report {
		if node {
			return n.ownReport(o.ctx, q)
		}
		return n.gather(o.ctx, q, n.rightsOf(&who))
	}
	if !node {
		conn.Hold() // a client has one request at a time
	}
	answer := func() {
		if !node {
			o.gathering <- struct{}{}
			defer func() { <-o.gathering; conn.Post(conn.Unhold) }()
		}
		_, body, _ := wire.DecodeHeader(reply.Frame) // the frame may have moved since it was decoded
		q, err := observe.DecodeQuery(body)
		if err == nil {
			body, err = json.Marshal(report(q))
		}
		if err != nil {
			n.metrics.unknown.Add(1)
			reply.Abort(err)
			return
		}
		reply.Buf = append(wire.AppendResponseHeader(reply.Buf, header.Key, header.Version, header.CorrelationID), body...)
		reply.Send()
	}
	if !o.run(answer) {
		reply.Abort(netio.ErrShutdown)
	}
}

// Observe returns a report of the whole cluster, as a principal such as "User:alice" may see it
// from a host. An empty principal sees everything. The call asks the other nodes, and may wait
// three seconds for them. With Query.Ages it reads from logs.
func (v View) Observe(ctx context.Context, q observe.Query, principal string, host netip.Addr) *observe.Report {
	if principal == "" {
		return v.n.gather(ctx, &q, observe.AllRights())
	}
	return v.n.gather(ctx, &q, v.n.rightsOf(&acl.Caller{Principal: principal, Host: host.Unmap()}))
}

func (n *Node) rightsOf(who *acl.Caller) observe.Rights {
	rules, im := n.permissions.rules, n.image()
	if rules == nil {
		return observe.AllRights()
	}
	describes := func(on meta.ACLResource) func(string) bool {
		return func(name string) bool {
			ok, _ := rules.Allowed(im, who, meta.OpDescribe, on, name)
			return ok
		}
	}
	return observe.Rights{Principal: who.Principal, Cluster: describes(meta.ACLCluster)(meta.ClusterName), Topic: describes(meta.ACLTopic), Group: describes(meta.ACLGroup)}
}

func (n *Node) gather(ctx context.Context, q *observe.Query, user observe.Rights) *observe.Report {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(n.observer.ctx, cancel)()
	return n.observedCluster().Gather(ctx, q, user)
}

// observedCluster returns the way to the reports of all brokers.
func (n *Node) observedCluster() *observe.Cluster {
	im := n.image()
	c := &observe.Cluster{
		Go: func(f func()) { n.observer.run(f) },
		Leader: func(topic string, partition int32) int32 {
			if t := im.TopicByName(topic); t != nil && t.Partition(partition) != nil {
				return t.Partition(partition).Leader
			}
			return meta.NoLeader
		},
		Ask: func(ctx context.Context, node int32, q *observe.Query) (*observe.Report, error) {
			if node == n.id {
				return n.ownReport(ctx, q), nil
			}
			response, err := n.member.Links.AskForReport(ctx, node, observe.Request(q))
			if err != nil {
				return nil, err
			}
			return observe.DecodeResponse(response)
		},
	}
	im.EachBroker(func(b *meta.Broker) bool {
		switch {
		case b.ID == n.id:
			c.Serving = append(c.Serving, b.ID)
		case im.Level() < reportLevel:
			c.Upgrading, c.Down = true, append(c.Down, b.ID)
		case b.Fenced:
			c.Down = append(c.Down, b.ID)
		default:
			c.Serving = append(c.Serving, b.ID)
		}
		return true
	})
	return c
}

// ownReport returns the report of this node, without any restriction.
func (n *Node) ownReport(ctx context.Context, q *observe.Query) *observe.Report {
	r := &observe.Report{At: time.Now()}
	if q.Nodes || q.Topics {
		n.reportTraffic(q, r)
	}
	if q.Slow {
		r.Slow, r.Pauses = n.recorder.Slow(q.Since), n.recorder.Pauses(q.Since)
	}
	if q.Latency {
		r.Latency = n.recorder.Steps(q.Since)
	}
	if q.Clients {
		r.Clients = n.reportClients(ctx)
	}
	if q.Groups {
		n.reportGroups(ctx, q, r)
	}
	if len(q.Records) > 0 {
		ctx, cancel := context.WithTimeout(ctx, observe.RecordPatience/2)
		defer cancel()
		r.Records = n.observer.timestamps.Find(ctx, q.Records)
	}
	return r
}

func (n *Node) reportTraffic(q *observe.Query, r *observe.Report) {
	traffic := func(c *Counts) observe.Traffic {
		return observe.Traffic{BytesIn: c.BytesIn, BytesOut: c.BytesOut, RecordsIn: c.RecordsIn}
	}
	all := PartitionStats{Counts: n.View().UnknownPartitionCounts()}
	n.View().Topics(false, func(t *TopicStats) {
		all.Add(&t.Sum)
		if q.Topics && t.Sum.Here > 0 {
			r.Topics = append(r.Topics, observe.Topic{Name: t.Name, Node: n.id, Traffic: traffic(&t.Sum.Counts), Leaders: t.Led, Size: t.Sum.Size})
		}
	})
	if !q.Nodes {
		return
	}
	s := n.View().Node()
	node := observe.Node{
		ID: n.id, Controller: s.Controller == n.id, Uptime: s.Uptime, Traffic: traffic(&all.Counts), Connections: s.Net.Connections,
		Leaders: all.Led, Replicas: all.Here, UnderReplicated: all.UnderReplicated, Offline: all.Leaderless, DiskFree: -1,
	}
	if i := slices.IndexFunc(s.Brokers, func(b BrokerStats) bool { return b.ID == n.id }); i >= 0 {
		node.Address = s.Brokers[i].Address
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
	r.Nodes = []observe.Node{node}
}

// mostClients limits the connections in the report of a node.
const mostClients = 10_000

// reportClients returns the connections that have written or read records. It returns none if an
// event loop does not get to it in time.
func (n *Node) reportClients(ctx context.Context) []observe.Client {
	var mu sync.Mutex // the event loops run at the same time
	var clients []observe.Client
	var addresses []netip.AddrPort
	done := n.server.Conns(func(conn *netio.Conn) {
		cl, ok := conn.Context.(*client)
		if !ok || cl.traced.use == nil || cl.traced.use.bytesIn+cl.traced.use.bytesOut == 0 {
			return
		}
		mu.Lock()
		defer mu.Unlock()
		if u := cl.traced.use; len(clients) < mostClients {
			addresses = append(addresses, conn.RemoteAddr())
			clients = append(clients, observe.Client{
				Node: n.id, Connection: conn.ID(), ID: cl.traced.clientID, Principal: cl.principal(),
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
