// Package reporter makes the reports of package observe for one node: its own report, and that of
// the whole cluster, for which it asks the other nodes.
package reporter

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/cluster/demotion"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/node/diagnosis"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/node/timestamps"
	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/internal/recorder"
	"github.com/millrace/millrace/internal/security/acl"
	"github.com/millrace/millrace/internal/storage/syncprobe"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

// reportLevel is the level of a cluster in which all nodes know the request.
const reportLevel = 3

// reportsAtOnce limits the reports of the cluster that a node collects for clients at the same
// time.
const reportsAtOnce = 4

// Options has the parts of a node that a Reporter uses.
type Options struct {
	NodeID   int32
	Image    func() *meta.Image
	Table    *replica.Table
	FS       vfs.FS
	Dirs     engine.Dirs
	Recorder *recorder.Recorder
	Events   *events.List
	Rules    *acl.Authorizer // nil: each client sees everything
	Throttle *observe.Throttle
	Call     nodecall.Func
	Invalid  func() // counts an invalid request
	Scrub    func(observe.ScrubOrder)
	Demote   func(order demotion.Order, done func(error))
	// DemotionLag returns observe.Node.DemotionLagMs.
	DemotionLag func() int64
	// BrokenPaths returns the broken network paths that this node knows.
	BrokenPaths func() []meta.Path

	// These funcs supply the parts of this node's report.
	Traffic   func(q *observe.Query, r *observe.Report)
	Clients   func(ctx context.Context) []observe.Client
	Groups    func(ctx context.Context, q *observe.Query, r *observe.Report)
	Bucket    func(ctx context.Context, check bool) observe.Bucket
	Saturated func() []observe.SaturatedDisk
	Telemetry func() *diagnosis.Part // nil without a subscription
}

// A Reporter makes reports on goroutines of its own. Any goroutine may call its methods.
type Reporter struct {
	o          Options
	timestamps *timestamps.Finder
	probes     syncProbes
	gathering  chan struct{} // the channel has a value for each report that is collected for a client

	ctx     context.Context // ends with Stop
	cancel  context.CancelFunc
	mu      sync.Mutex // orders Go and Stop
	running sync.WaitGroup
}

// New returns a reporter. It starts no goroutine before its first use.
func New(o Options) *Reporter {
	p := &Reporter{o: o, timestamps: timestamps.New(o.Table), gathering: make(chan struct{}, reportsAtOnce)}
	p.probes.byPath = map[string]*syncprobe.Probe{}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	return p
}

// Go runs f on a goroutine. Stop ends its context and waits for it. Go returns false after Stop.
func (p *Reporter) Go(f func(ctx context.Context)) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ctx.Err() != nil {
		return false
	}
	p.running.Go(func() { f(p.ctx) })
	return true
}

// Stop ends the reports in progress.
func (p *Reporter) Stop() {
	p.mu.Lock()
	p.cancel()
	p.mu.Unlock()
	p.running.Wait()
}

// Serve responds to a request for a report. A client gets that of the cluster. Another node, for
// which client is nil, gets that of this node. Serve must be called on the event loop.
func (p *Reporter) Serve(conn *netio.Conn, reply *netio.Reply, header wire.Header, client *acl.Caller) {
	reply.Keep()
	report := p.ownReport
	if client != nil {
		report = func(ctx context.Context, q *observe.Query) *observe.Report { return p.Gather(ctx, q, client) }
		conn.Hold() // a client has one request at a time
	}
	respond := func(ctx context.Context) {
		if client != nil {
			p.gathering <- struct{}{}
			defer func() { <-p.gathering; conn.Post(conn.Unhold) }()
		}
		_, body, _ := wire.DecodeHeader(reply.Frame) // the frame may have moved since it was decoded
		q, err := observe.DecodeQuery(body)
		if err == nil {
			body, err = json.Marshal(report(ctx, q))
		}
		if err != nil {
			p.o.Invalid()
			reply.Abort(err)
			return
		}
		reply.Buf = append(wire.AppendResponseHeader(reply.Buf, header.Key, header.Version, header.CorrelationID), body...)
		reply.Send()
	}
	if !p.Go(respond) {
		reply.Abort(netio.ErrShutdown)
	}
}

// rightsOf returns what a client may see. nil may see everything.
func (p *Reporter) rightsOf(who *acl.Caller) observe.Rights {
	rules, im := p.o.Rules, p.o.Image()
	if rules == nil || who == nil {
		return observe.AllRights()
	}
	describes := func(on meta.ACLResource) func(string) bool {
		return func(name string) bool {
			ok, _ := rules.Allowed(im, who, meta.OpDescribe, on, name)
			return ok
		}
	}
	cluster := describes(meta.ACLCluster)(meta.ClusterName)
	alter, _ := rules.Allowed(im, who, meta.OpAlter, meta.ACLCluster, meta.ClusterName)
	settings := func(of events.Object) bool {
		on, name := meta.ACLCluster, meta.ClusterName
		if of.Topic != "" {
			on, name = meta.ACLTopic, of.Topic
		} else if of.Group != "" {
			on, name = meta.ACLGroup, of.Group
		}
		ok, _ := rules.Allowed(im, who, meta.OpDescribeConfigs, on, name)
		return ok
	}
	return observe.Rights{Principal: who.Principal, Cluster: cluster, Alter: alter, Topic: describes(meta.ACLTopic), Group: describes(meta.ACLGroup),
		Transaction: describes(meta.ACLTransactionalID), Settings: settings}
}

// Gather returns the report of the whole cluster, as a client may see it. nil sees everything.
func (p *Reporter) Gather(ctx context.Context, q *observe.Query, who *acl.Caller) *observe.Report {
	user := p.rightsOf(who)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(p.ctx, cancel)()
	if q.Demote != nil {
		return &observe.Report{At: time.Now(), Demoted: p.order(ctx, q.Demote, user)}
	}
	r := p.cluster().Gather(ctx, q, user)
	if q.Nodes && user.Cluster {
		p.o.Image().EachController(func(c *meta.Controller) bool {
			r.Controllers = append(r.Controllers, c.ID)
			return true
		})
	}
	return r
}

// SetAges sets the ages of the oldest unread records of groups.
func (p *Reporter) SetAges(groups []observe.Group) { p.cluster().SetAges(p.ctx, groups) }

// cluster returns the way to the reports of all brokers.
func (p *Reporter) cluster() *observe.Cluster {
	im := p.o.Image()
	c := &observe.Cluster{
		Throttle: p.o.Throttle,
		Go:       func(f func()) { p.Go(func(context.Context) { f() }) },
		Leader: func(topic string, partition int32) int32 {
			if t := im.TopicByName(topic); t != nil && t.Partition(partition) != nil {
				return t.Partition(partition).Leader
			}
			return meta.NoLeader
		},
		Ask: func(ctx context.Context, node int32, q *observe.Query) (*observe.Report, error) {
			if node == p.o.NodeID {
				return p.ownReport(ctx, q), nil
			}
			response, err := p.o.Call.Await(ctx, node, nodecall.Report, observe.Request(q))
			if err != nil {
				return nil, err
			}
			return observe.DecodeResponse(response)
		},
	}
	im.EachBroker(func(b *meta.Broker) bool {
		switch {
		case b.ID == p.o.NodeID:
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
	im.EachController(func(controller *meta.Controller) bool {
		c.Controllers = append(c.Controllers, controller.ID)
		return true
	})
	return c
}

// ownReport returns the report of this node, without any restriction.
func (p *Reporter) ownReport(ctx context.Context, q *observe.Query) *observe.Report {
	r := &observe.Report{At: time.Now()}
	if q.Scrub != nil {
		p.o.Scrub(*q.Scrub)
	}
	if q.Nodes || q.Topics {
		p.o.Traffic(q, r)
	}
	for i := range r.Nodes {
		p.addDemotions(&r.Nodes[i])
		if q.ProbeDisks {
			r.Nodes[i].Fsyncs = p.probeDisks(ctx)
		}
		for _, path := range p.o.BrokenPaths() {
			r.Nodes[i].BrokenPaths = append(r.Nodes[i].BrokenPaths, observe.Path(path))
		}
	}
	if q.Slow {
		r.Slow, r.Pauses = p.o.Recorder.Slow(q.Since), p.o.Recorder.Pauses(q.Since)
		r.Saturated = p.o.Saturated()
	}
	if q.Events != nil {
		r.Events = new(observe.Events)
		r.Events.List, r.Events.CompleteSince = p.o.Events.Select(q.Events)
	}
	if q.Latency {
		r.Latency = p.o.Recorder.Steps(q.Since)
	}
	if q.Clients {
		r.Clients = p.o.Clients(ctx)
	}
	if q.Telemetry {
		if part := p.o.Telemetry(); part != nil {
			encoded, _ := json.Marshal(part) // its numbers are finite
			r.TelemetryParts = []json.RawMessage{encoded}
		}
	}
	if q.Groups {
		p.o.Groups(ctx, q, r)
	}
	if q.Buckets {
		r.Buckets = []observe.Bucket{p.o.Bucket(ctx, q.CheckBuckets)}
	}
	if len(q.Records) > 0 {
		ctx, cancel := context.WithTimeout(ctx, observe.RecordPatience/2)
		defer cancel()
		r.Records = p.timestamps.Find(ctx, q.Records)
	}
	return r
}
