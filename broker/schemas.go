package broker

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"strings"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/cluster/schemaleader"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/schemas"
	"github.com/millrace/millrace/internal/security/acl"
	"github.com/millrace/millrace/internal/web/schemaapi"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/wire"
)

// schemaRegistry connects the schema registry to a node.
type schemaRegistry struct {
	server *schemaapi.Server // nil if millrace.schemas.listener is off
	// coordinator also exists without a server, because this node may lead the topic for other nodes.
	coordinator *schemaleader.Registry
}

// listen binds the port, so that a start fails before it has touched a disk.
func (s *schemaRegistry) listen(h *brokerHalf) (err error) {
	if h.config.Schemas().On {
		s.server, err = schemaapi.Listen(schemaapi.Options{
			Config: h.config, Node: View{h}, Listeners: h.listeners, Log: h.log,
			Version: h.options.Version, ClusterID: func() string { return h.image().ClusterID() },
			Do: func(ctx context.Context, who acl.Caller, q *schemas.Request) schemas.Response {
				return s.coordinator.Do(ctx, who, q)
			},
		})
	}
	return err
}

func (s *schemaRegistry) open(h *brokerHalf) {
	s.coordinator = schemaleader.New(schemaleader.Options{
		NodeID: h.id, Image: h.appliedImage, Table: h.table, Rules: h.permissions.rules, Now: h.now, Wall: h.wall, Log: h.log,
		MaxBytes:    h.memoryBudgets().schemas,
		OnEvent:     h.events.Add,
		Call:        h.member.Links.Call,
		CreateTopic: func(done func(error)) { h.member.Client.CreateSchemasTopic(schemas.Topic, done) },
		CatchUp:     h.member.Client.CatchUp,
		GroupMembers: func(id string, done func(int, error)) {
			members := 0
			count := func(g *group.Shard, _ int64, _ int) { members = len(g.Describe(id).Members) }
			h.groups.SubmitEach(h.image(), []string{id}, 0, count, func(codes []wire.Code) {
				if codes[0] != wire.None {
					done(0, codes[0])
					return
				}
				done(members, nil)
			})
		},
	})
}

func (s *schemaRegistry) accept() {
	if s.server != nil {
		s.coordinator.Preload()
		s.server.Accept()
	}
}

// announcePort replaces the port 0 in the described settings by the one that the kernel has chosen.
// The commands find the registry by that setting.
func (s *schemaRegistry) announcePort(settings []config.Entry) {
	for i, e := range settings {
		if host, ok := strings.CutSuffix(e.Value, ":0"); ok && e.Name == config.SchemasListener && s.server != nil {
			settings[i].Value = fmt.Sprint(host, ":", s.server.Addr().Port())
		}
	}
}

// drain closes the port, and lets the requests in progress finish.
func (s *schemaRegistry) drain() {
	if s.server != nil {
		s.server.Drain()
	}
}

// close may be called after a start that has failed at any point.
func (s *schemaRegistry) close() {
	if s.server != nil {
		s.server.Close()
	}
	if s.coordinator != nil {
		s.coordinator.Stop()
	}
}

// handleSchemas serves the request of another node's registry. Clients must not send it, because
// it names its principal itself.
func (n *Node) handleSchemas(conn *netio.Conn, reply *netio.Reply, header wire.Header, _ []byte) {
	switch {
	case !conn.Context.(*client).node:
		n.metrics.unknown.Add(1)
		reply.Abort(errUnsupported)
	case !n.broker.serving.Load():
		reply.Abort(netio.ErrShutdown) // the node is starting
	default:
		n.broker.schemas.coordinator.Serve(reply, header)
	}
}

// SchemaRegistry returns the routes of the schema registry for a caller inside this process, or nil
// if millrace.schemas.listener is off.
//
// The handler asks for no login and checks no host or origin. It applies the ACLs of a principal such
// as "User:alice" at a host, so the caller must have authenticated that principal. Without logins it
// is "User:ANONYMOUS". A request needs a method, a path such as /schemas/ids/1, and its body:
//
//	w := httptest.NewRecorder() // or any http.ResponseWriter
//	node.View().SchemaRegistry("User:alice", host).ServeHTTP(w, request)
//
// A call may wait ten seconds for the leader of the topic _schemas. Making a handler is cheap.
func (v View) SchemaRegistry(principal string, host netip.Addr) http.Handler {
	if v.n.schemas.server == nil {
		return nil
	}
	return v.n.schemas.server.For(acl.Caller{Principal: principal, Host: host.Unmap()})
}

// SchemaStats has the state and the counters of the schema registry on one node.
type SchemaStats struct {
	Address string // address of the registry's listener, as host:port; "" if the listener is off
	// Active reports that this node decides the requests of all nodes. Only then are the sizes known.
	Active             bool
	Subjects, Versions int // counts that include soft-deleted subjects and versions
	Bytes, MaxBytes    int // estimated memory, and its limit
	Skipped            int64
	// Succeeded, Refused and Failed count the responses with the statuses 2xx, 4xx and 5xx.
	Succeeded, Refused, Failed int64
}

// Schemas returns the state of the schema registry.
func (v View) Schemas() SchemaStats {
	c := v.n.schemas.coordinator.Stats()
	s := SchemaStats{Active: c.Active, Subjects: c.Subjects, Versions: c.Versions, Bytes: c.Bytes, MaxBytes: c.MaxBytes, Skipped: c.Skipped}
	if server := v.n.schemas.server; server != nil {
		s.Address = server.Addr().String()
		s.Succeeded, s.Refused, s.Failed = server.Responses()
	}
	return s
}
