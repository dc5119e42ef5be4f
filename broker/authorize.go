package broker

import (
	"strings"
	"sync"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node/login"
	"github.com/millrace/millrace/internal/security/acl"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/replica"
)

// accessLevel is the level of a cluster in which all nodes can read ACLs and quotas.
const accessLevel = 2

// permissions decides what clients may do. Without authorizer.class.name rules is nil, and nothing
// is checked.
type permissions struct {
	rules   *acl.Authorizer
	denials denials
}

func (p *permissions) configure(c *config.Config) {
	if a := c.Authorizer(); a.Enabled {
		p.rules = acl.New(a.SuperUsers, a.AllowEveryone)
	}
}

// rights holds what the authorizer needs of a connection. The event loop of the connection owns it.
type rights struct {
	of     login.Principal
	caller acl.Caller
	// topics remembers allowed operations on topics, so that Produce and Fetch need one look-up.
	topics  map[string]topicRights
	changed int64 // meta.Image.ACLsChangedAt of the ACLs to which topics belongs
}

type topicRights uint8

const (
	mayRead topicRights = 1 << iota
	mayWrite
)

// maxRemembered limits the topics that a connection remembers.
const maxRemembered = 4096

// callerOf returns the identity of the client for the authorizer. It must be called on the event
// loop of the connection.
func (cl *client) callerOf(c *call) acl.Caller {
	r := &cl.rights
	if r.caller.Principal == "" || r.of != cl.auth.Principal {
		*r = rights{of: cl.auth.Principal, caller: acl.Caller{Principal: cl.auth.Principal.String(), Host: c.conn.RemoteAddr().Addr().Unmap()}}
	}
	return r.caller
}

// allowed reports whether the client may do an operation on a resource. It logs a denial. Any
// goroutine may call it.
func (c *call) allowed(op meta.ACLOperation, on meta.ACLResource, name string) bool {
	p := &c.node.permissions
	if p.rules == nil || c.trusted {
		return true
	}
	ok, rule := p.rules.Allowed(c.node.image(), &c.caller, op, on, name)
	if !ok {
		c.logDenial(op, on, name, rule)
	}
	return ok
}

// allowedSilently does the same as allowed, and logs nothing. It is for lists that leave out the
// resources that the client may not see.
func (c *call) allowedSilently(op meta.ACLOperation, on meta.ACLResource, name string) bool {
	p := &c.node.permissions
	if p.rules == nil || c.trusted {
		return true
	}
	ok, _ := p.rules.Allowed(c.node.image(), &c.caller, op, on, name)
	return ok
}

// clusterRightsOf returns a func that reports whether a client may do an operation on the cluster.
// Any goroutine may call that func.
func (n *Node) clusterRightsOf(conn *netio.Conn) func(meta.ACLOperation) bool {
	caller := &acl.Caller{Principal: conn.Context.(*client).auth.Principal.String(), Host: conn.RemoteAddr().Addr().Unmap()}
	return func(op meta.ACLOperation) bool {
		if n.permissions.rules == nil {
			return true
		}
		ok, _ := n.permissions.rules.Allowed(n.image(), caller, op, meta.ACLCluster, meta.ClusterName)
		return ok
	}
}

// allowedOnCluster reports whether the client may do an operation on the cluster. It logs a denial.
func (c *call) allowedOnCluster(op meta.ACLOperation) bool {
	return c.allowed(op, meta.ACLCluster, meta.ClusterName)
}

// hasAuthorizer reports whether an authorizer checks this request. Requests that another node sends
// for itself are not checked.
func (c *call) hasAuthorizer() bool { return c.node.permissions.rules != nil && !c.trusted }

// operations returns the bit set of the operations that the client may do on a resource.
func (c *call) operations(on meta.ACLResource, name string) int32 {
	if !c.hasAuthorizer() {
		return acl.AllOperations(on)
	}
	return c.node.permissions.rules.Operations(c.node.image(), &c.caller, on, name)
}

// mayUse reports whether the client may read or write a topic. t is nil if the topic does not
// exist. A connection remembers the topics that it may use until the ACLs change, so Produce and
// Fetch need one look-up. Only the handler may call it. On a worker it remembers nothing.
func (c *call) mayUse(t *replica.Topic, name string, want topicRights) bool {
	if !c.hasAuthorizer() {
		return true
	}
	op := meta.OpRead
	if want == mayWrite {
		op = meta.OpWrite
	}
	if t == nil {
		return c.allowed(op, meta.ACLTopic, name)
	}
	if !c.onLoop() {
		return c.allowed(op, meta.ACLTopic, t.Name)
	}
	r, changed := &c.client.rights, c.node.image().ACLsChangedAt()
	if r.changed != changed {
		r.changed = changed
		clear(r.topics)
	}
	if r.topics[t.Name]&want != 0 {
		return true
	}
	if !c.allowed(op, meta.ACLTopic, t.Name) {
		return false
	}
	if r.topics == nil || len(r.topics) >= maxRemembered {
		r.topics = map[string]topicRights{}
	}
	r.topics[t.Name] |= want
	return true
}

// denials limits the log of denied requests to one line for each principal, operation and resource
// in a minute. A client that repeats its requests would fill the disk otherwise.
type denials struct {
	mu     sync.Mutex
	minute int64
	logged map[denial]bool
}

type denial struct {
	principal string
	op        meta.ACLOperation
	on        meta.ACLResource
	name      string
}

// maxDenials is the number of lines about denied requests in a minute.
const maxDenials = 1000

// first reports whether this denial is not in the log of this minute yet.
func (d *denials) first(now int64, which denial) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if minute := now / 60_000; minute != d.minute || d.logged == nil {
		d.minute, d.logged = minute, map[denial]bool{}
	}
	if d.logged[which] || len(d.logged) >= maxDenials {
		return false
	}
	which.name, which.principal = strings.Clone(which.name), strings.Clone(which.principal)
	d.logged[which] = true
	return true
}

// logDenial logs a denied request with the command that would allow it.
func (c *call) logDenial(op meta.ACLOperation, on meta.ACLResource, name string, rule *meta.ACL) {
	n := c.node
	if !n.permissions.denials.first(n.now(), denial{c.caller.Principal, op, on, name}) {
		return
	}
	args := []any{"principal", c.caller.Principal, "operation", op.String(), "resource", on.String() + ":LITERAL:" + name, "host", c.caller.Host.String(),
		"request", apiFor(c.header.Key).name}
	if rule != nil {
		args = append(args, "rule", rule.String())
	}
	n.log.Info("a request was denied", append(args, "remedy", acl.Remedy(&c.caller, op, on, name, rule))...)
}

// mayProduce reports whether the client may get a producer ID: it may write to any topic, or has the
// older right to write idempotently.
func (c *call) mayProduce() bool {
	if c.allowedSilently(meta.OpIdempotentWrite, meta.ACLCluster, meta.ClusterName) {
		return true
	}
	if c.node.permissions.rules.AllowedOnAny(c.node.image(), &c.caller, meta.OpWrite, meta.ACLTopic) {
		return true
	}
	// The request names no topic. The older right is no remedy, because it allows no write.
	const placeholder = "NAME_OF_TOPIC"
	_, rule := c.node.permissions.rules.Allowed(c.node.image(), &c.caller, meta.OpWrite, meta.ACLTopic, placeholder)
	c.logDenial(meta.OpWrite, meta.ACLTopic, placeholder, rule)
	return false
}

// clusterOperations returns the bit set of the operations that the client may do on the cluster. It
// is 0 if the client may not describe the cluster.
func (c *call) clusterOperations() int32 {
	if !c.allowedOnCluster(meta.OpDescribe) {
		return 0
	}
	return c.operations(meta.ACLCluster, meta.ClusterName)
}
