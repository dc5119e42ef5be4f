package broker

import (
	"slices"

	"github.com/millrace/millrace/internal/recorder"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/wire"
)

// Metadata, versions 0-13: the live brokers, the topics, and the leaders of their partitions.
//
//   - If no topics are named, the response has all of them. In version 0 an empty list means that,
//     later only null does.
//   - A missing topic is created if the request and auto.create.topics.enable allow it. Kafka
//     responds with UNKNOWN_TOPIC_OR_PARTITION meanwhile, and the client retries. Here the
//     response waits until the topic exists. Some clients retry only after 250 ms. The group
//     reader of segmentio's kafka-go would even wait for ever for a change. Internal topics are
//     never created this way.
//   - The response waits until the other brokers that it names as leaders have answered a probe, for
//     at most 100 ms, or 8 ms if they are distant. If one has just ended, it waits for the election
//     (package leaderwait). A client asks at that moment, and franz-go would use the old leader for
//     five more seconds.
//   - A broker that has heard of its fence only from other nodes leaves itself out (isolation.go).
//   - A broker without an advertised address has the address that the client has used to reach it.
//   - Every broker accepts every admin request, so the controller in the response is the broker
//     that responds.
//   - A topic that the client may not describe is omitted from a list of all topics. By name or ID
//     it gets TOPIC_AUTHORIZATION_FAILED, whether it exists or not.

func (n *Node) handleMetadata(c *call, req *wire.MetadataRequest) {
	if c.header.Version == 0 && len(req.Topics) == 0 {
		req.Topics = nil
	}
	if code := checkMetadata(req, c.header.Version); code != wire.None {
		c.respond(func(dst []byte) []byte { return refuseMetadata(req, code).Append(c.header.Version, dst) })
		return
	}
	if n.broker.sendsElsewhere(c.conn) {
		c.reply.Abort(errIsolated)
		return
	}
	// Some producers and consumers ask for all topics. Their records must not wait for administration
	// behind this response. A client that is starting looks like a tool, so that request at least passes
	// the large jobs that wait.
	long := clientLarge
	if req.Topics == nil && !(c.onLoop() && c.client.carriesRecords()) {
		long = adminSmall
	}
	if c.onLoop() && n.isLongMetadata(c, req) {
		c.holdConnection()
	}
	respond := func(codes map[string]wire.Code) { // on any goroutine
		if n.isLongMetadata(c, req) {
			c.resume(long, func() { n.respondMetadata(c, req, codes) })
		} else {
			n.respondMetadata(c, req, codes)
		}
	}
	if missing := n.missingTopics(c, req); len(missing) > 0 {
		n.broker.member.Client.CreateTopics(missing, c.sender, respond)
		return
	}
	afterWait := clientSmall // a worker also charges the response to the client's quota
	if n.isLongMetadata(c, req) {
		afterWait = long
	}
	began := recorder.Now()
	resume := func(last int32) {
		c.reply.Trace.Leader, c.reply.Trace.LeaderWait = last, recorder.Now()-began
		c.resume(afterWait, func() { n.respondMetadata(c, req, nil) })
	}
	if !n.broker.member.Client.AfterFailover(n.namedLeaders(c, req), resume) {
		respond(nil)
	}
}

// namedLeaders returns the brokers that the response would name as leaders. For all topics and for a
// long response it returns all active brokers, because an event loop has no time for the search.
func (n *Node) namedLeaders(c *call, req *wire.MetadataRequest) (ids []int32) {
	im := n.image()
	if im.BrokerCount() < 2 {
		return nil
	}
	if req.Topics == nil || n.isLongMetadata(c, req) {
		im.EachBroker(func(b *meta.Broker) bool {
			if !b.Fenced {
				ids = append(ids, b.ID)
			}
			return true
		})
		return ids
	}
	seen := map[*meta.Topic]bool{}
	for i := range req.Topics {
		t := askedTopic(im, &req.Topics[i])
		// A delay must not tell a client that a topic exists which it may not describe.
		if t == nil || seen[t] || !c.allowedSilently(meta.OpDescribe, meta.ACLTopic, t.Name) {
			continue
		}
		seen[t] = true
		for p := range t.Partitions {
			if id := t.Partitions[p].Leader; !slices.Contains(ids, id) {
				ids = append(ids, id)
			}
		}
	}
	return ids
}

// carriesRecords reports whether the client has produced or fetched over the connection.
func (cl *client) carriesRecords() bool {
	u := cl.traced.use
	return u != nil && u.bytesIn+u.bytesOut > 0
}

// The work for a Metadata response is counted in partitions. shortMetadata takes about a millisecond.
const (
	shortMetadata     = 5000
	workForTopic      = 2
	workForPermission = 16
)

// isLongMetadata reports whether the response is too much work for an event loop.
func (n *Node) isLongMetadata(c *call, req *wire.MetadataRequest) bool {
	topics, partitions := countMetadata(n.image(), req)
	each := workForTopic
	if c.hasAuthorizer() {
		each += workForPermission
		if req.IncludeTopicAuthorizedOperations {
			each += workForPermission
		}
	}
	return each*topics+partitions > shortMetadata
}

// countMetadata returns upper limits of the topics and partitions in a response.
func countMetadata(im *meta.Image, req *wire.MetadataRequest) (topics, partitions int) {
	if req.Topics == nil {
		return im.TopicCount(), im.PartitionCount()
	}
	for i := range req.Topics {
		if t := askedTopic(im, &req.Topics[i]); t != nil {
			partitions = min(partitions+len(t.Partitions), im.PartitionCount()) // a name may be repeated
		}
	}
	return len(req.Topics), partitions
}

// askedTopic returns a topic of a request, or nil if it does not exist.
func askedTopic(im *meta.Image, asked *wire.MetadataRequestTopic) *meta.Topic {
	if asked.TopicID.IsZero() {
		return im.TopicByName(asked.Name.Value)
	}
	return im.TopicByID(asked.TopicID)
}

// checkMetadata refuses topic IDs in versions 10 and 11, which have the field but do not support
// it, and topics without a name and an ID.
func checkMetadata(req *wire.MetadataRequest, version int16) wire.Code {
	for i := range req.Topics {
		t := &req.Topics[i]
		if (version < 12 && (!t.Name.Valid || !t.TopicID.IsZero())) || (!t.Name.Valid && t.TopicID.IsZero()) {
			return wire.InvalidRequest
		}
	}
	return wire.None
}

func refuseMetadata(req *wire.MetadataRequest, code wire.Code) *wire.MetadataResponse {
	resp := new(wire.MetadataResponse)
	resp.Default()
	resp.ErrorCode = code
	for i := range req.Topics {
		t := resp.AddTopic()
		t.ErrorCode = code
		t.Name, t.TopicID = wire.Str(req.Topics[i].Name.Value), req.Topics[i].TopicID
	}
	return resp
}

// mayCreate reports whether the client may create a topic.
func (c *call) mayCreate(topic string) bool {
	return c.allowedSilently(meta.OpCreate, meta.ACLCluster, meta.ClusterName) || c.allowed(meta.OpCreate, meta.ACLTopic, topic)
}

// missingTopics returns the requested topics that do not exist and may be created.
func (n *Node) missingTopics(c *call, req *wire.MetadataRequest) []string {
	if !req.AllowAutoTopicCreation || !n.config.Bool("auto.create.topics.enable") {
		return nil
	}
	im := n.image()
	var names []string
	for i := range req.Topics {
		t := &req.Topics[i]
		if !t.TopicID.IsZero() || im.TopicByName(t.Name.Value) != nil || meta.CheckName(t.Name.Value) != "" || meta.Internal(t.Name.Value) {
			continue
		}
		if !c.allowedSilently(meta.OpDescribe, meta.ACLTopic, t.Name.Value) || !c.mayCreate(t.Name.Value) {
			continue
		}
		names = append(names, t.Name.Value)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// respondMetadata builds and sends the response. codes has the errors of topics that could not be
// created.
func (n *Node) respondMetadata(c *call, req *wire.MetadataRequest, codes map[string]wire.Code) {
	b := metadataBuilder{node: n, call: c, conn: c.conn, version: c.header.Version, image: n.image(), operations: req.IncludeTopicAuthorizedOperations}
	b.resp.Default()
	topics, partitions := countMetadata(b.image, req)
	b.resp.Topics = make([]wire.MetadataResponseTopic, 0, min(topics, b.image.TopicCount()))
	b.spare = make([]wire.MetadataResponsePartition, partitions)
	b.brokers()
	if id := b.image.ClusterID(); id != "" {
		b.resp.ClusterID = wire.Str(id)
	}
	b.resp.ControllerID = n.id
	if req.IncludeClusterAuthorizedOperations {
		b.resp.ClusterAuthorizedOperations = c.clusterOperations()
	}
	if req.Topics == nil {
		b.image.EachTopic(func(t *meta.Topic) bool {
			if c.allowedSilently(meta.OpDescribe, meta.ACLTopic, t.Name) {
				b.topic(t)
			}
			return true
		})
	}
	creates := req.AllowAutoTopicCreation && c.hasAuthorizer() && n.config.Bool("auto.create.topics.enable")
	seen := make(map[*meta.Topic]bool, len(req.Topics))
	absent := map[string]bool{}
	for i := range req.Topics {
		asked := &req.Topics[i]
		byID := !asked.TopicID.IsZero()
		t := askedTopic(b.image, asked)
		name := asked.Name.Value
		if t != nil {
			name = t.Name
		}
		switch {
		case (t != nil || !byID) && !c.allowed(meta.OpDescribe, meta.ACLTopic, name):
			if !seen[t] || !absent[name] {
				seen[t], absent[name] = true, true
				b.denied(asked, byID)
			}
		case t == nil && !byID && creates && !c.mayCreate(name):
			if !absent[name] {
				absent[name] = true
				b.denied(asked, byID).IsInternal = meta.Internal(name)
			}
		case t != nil && !seen[t]:
			seen[t] = true
			b.topic(t)
		case t == nil && byID:
			a := b.resp.AddTopic()
			a.ErrorCode, a.TopicID = wire.UnknownTopicID, asked.TopicID
			if b.version < 12 {
				a.Name = wire.Str("")
			}
		case t == nil && !absent[asked.Name.Value]:
			absent[asked.Name.Value] = true
			b.absent(asked.Name.Value, codes)
		}
	}
	c.respondLong(&b.resp, b.size)
}

// metadataBuilder builds a response from one image.
type metadataBuilder struct {
	node       *Node
	call       *call
	conn       *netio.Conn
	version    int16
	image      *meta.Image
	operations bool
	resp       wire.MetadataResponse
	spare      []wire.MetadataResponsePartition // one allocation for the partitions of all topics
	size       int                              // approximate bytes of the response
	alive      []int32                          // brokers that a client of this listener can reach, ascending
	// dirs has the working log directories of each. It is nil if the broker has not reported any.
	dirs [][]wire.UUID
}

func (b *metadataBuilder) brokers() {
	replaced := b.node.broker.registration.Replaced()
	b.image.EachBroker(func(br *meta.Broker) bool {
		if !br.Fenced && (!replaced || br.ID != b.node.id) && b.addBroker(br) {
			b.alive, b.dirs = append(b.alive, br.ID), append(b.dirs, br.Directories)
		}
		return true
	})
	if self := b.image.Broker(b.node.id); len(b.alive) > 0 || self == nil || (self.ShutdownOffset == 0 && !replaced) {
		return
	}
	// All brokers are fenced while the whole cluster stops. After an empty list librdkafka would
	// forget every address, and would not reconnect when the cluster is back.
	b.image.EachBroker(func(br *meta.Broker) bool {
		b.addBroker(br)
		return true
	})
}

// addBroker lists a broker, unless it has no address for the listener of the client.
func (b *metadataBuilder) addBroker(br *meta.Broker) bool {
	host, port, ok := b.node.broker.advertiser.addressOf(br, b.conn)
	if !ok {
		return false
	}
	a := b.resp.AddBroker()
	a.NodeID = br.ID
	a.Host = host
	a.Port = port
	a.Rack = wire.StrOrNull(br.Rack)
	b.size += 64 + len(host) + len(br.Rack)
	return true
}

func (b *metadataBuilder) reachable(id int32) bool {
	_, ok := slices.BinarySearch(b.alive, id)
	return ok
}

// online reports whether the client can reach the broker of a replica, and whether the replica's
// log directory works.
func (b *metadataBuilder) online(p *meta.Partition, replica int) bool {
	at, ok := slices.BinarySearch(b.alive, p.Replicas[replica])
	if !ok || len(b.dirs[at]) == 0 || replica >= len(p.Dirs) || p.Dirs[replica].IsZero() {
		return ok
	}
	return slices.Contains(b.dirs[at], p.Dirs[replica])
}

// denied adds a topic that the client may not describe or create. It has the name or the ID of the
// request, and nothing that tells whether the topic exists.
func (b *metadataBuilder) denied(asked *wire.MetadataRequestTopic, byID bool) *wire.MetadataResponseTopic {
	a := b.resp.AddTopic()
	a.ErrorCode = wire.TopicAuthorizationFailed
	if byID {
		a.TopicID = asked.TopicID
	} else {
		a.Name = wire.Str(asked.Name.Value)
	}
	return a
}

func (b *metadataBuilder) absent(name string, codes map[string]wire.Code) {
	a := b.resp.AddTopic()
	a.Name = wire.Str(name)
	a.IsInternal = meta.Internal(name)
	a.ErrorCode = wire.UnknownTopicOrPartition
	if meta.CheckName(name) != "" {
		a.ErrorCode = wire.InvalidTopicException
	}
	if b.operations {
		a.TopicAuthorizedOperations = b.call.operations(meta.ACLTopic, name)
	}
	if code, ok := codes[name]; ok {
		a.ErrorCode = code
	}
}

func (b *metadataBuilder) topic(t *meta.Topic) {
	a := b.resp.AddTopic()
	a.Name = wire.Str(t.Name)
	a.TopicID = t.ID
	a.IsInternal = meta.Internal(t.Name)
	if b.operations {
		a.TopicAuthorizedOperations = b.call.operations(meta.ACLTopic, t.Name)
	}
	count := len(t.Partitions)
	a.Partitions, b.spare = b.spare[:count:count], b.spare[count:]
	b.size += 30 + len(t.Name)
	for i := range a.Partitions {
		p := &a.Partitions[i]
		b.partition(p, t, int32(i))
		b.size += 26 + 4*(len(p.ReplicaNodes)+len(p.ISRNodes)+len(p.OfflineReplicas))
	}
}

func (b *metadataBuilder) partition(ap *wire.MetadataResponsePartition, t *meta.Topic, index int32) {
	p := b.node.broker.registration.Successors().Update(t, index)
	ap.Index = index
	ap.LeaderID = p.Leader
	ap.LeaderEpoch = p.LeaderEpoch
	ap.ReplicaNodes, ap.ISRNodes = p.Replicas, p.ISR // encoded only, never changed
	for i := range p.Replicas {
		if !b.online(p, i) {
			b.degraded(p, ap)
			break
		}
	}
	switch {
	case p.Leader == meta.NoLeader:
		ap.ErrorCode = wire.LeaderNotAvailable
	case p.Leader == b.node.id && b.node.damagedAlone(t, index):
		ap.ErrorCode = wire.LeaderNotAvailable
		ap.LeaderID = meta.NoLeader
		ap.OfflineReplicas = p.Replicas
	}
}

// degraded fills in a partition with offline replicas. Version 0 lists only replicas whose broker
// the client can reach.
func (b *metadataBuilder) degraded(p *meta.Partition, ap *wire.MetadataResponsePartition) {
	unreachable := func(id int32) bool { return !b.reachable(id) }
	for i, id := range p.Replicas {
		if !b.online(p, i) {
			ap.OfflineReplicas = append(ap.OfflineReplicas, id)
		}
	}
	switch {
	case p.Leader != meta.NoLeader && unreachable(p.Leader):
		ap.ErrorCode, ap.LeaderID = wire.LeaderNotAvailable, meta.NoLeader
		if br := b.image.Broker(p.Leader); b.version >= 6 && br != nil && !br.Fenced && br.ID != b.node.id {
			ap.ErrorCode = wire.ListenerNotFound
		}
	case b.version == 0 && slices.ContainsFunc(p.Replicas, unreachable):
		ap.ErrorCode = wire.ReplicaNotAvailable
	}
	if b.version == 0 {
		ap.ReplicaNodes = slices.DeleteFunc(slices.Clone(p.Replicas), unreachable)
		ap.ISRNodes = slices.DeleteFunc(slices.Clone(p.ISR), unreachable)
	}
}

// damagedAlone reports whether the only replica of a partition is offline on this broker because
// its files are damaged. The controller still names this broker as the leader, because the log may
// be repaired and no other broker has it.
func (n *Node) damagedAlone(t *meta.Topic, index int32) bool {
	if !n.disks.Data.Damaged() || len(t.Partitions[index].Replicas) > 1 {
		return false
	}
	tp := n.broker.table.TopicByID(t.ID)
	if tp == nil {
		return false
	}
	p, _ := tp.Partition(index)
	return p != nil && p.Log().Failed()
}
