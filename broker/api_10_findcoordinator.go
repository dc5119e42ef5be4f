package broker

import (
	"slices"

	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/share"
	"github.com/millrace/millrace/wire"
)

// FindCoordinator, versions 0-6: the broker that coordinates a group or a transactional ID.
//
//   - It is the leader of the partition of __consumer_offsets to which the group belongs, or of the
//     partition of __transaction_state to which the transactional ID belongs. The first request
//     creates that topic. Kafka responds with COORDINATOR_NOT_AVAILABLE meanwhile, and the client
//     retries. Here the response waits until the topic exists.
//   - Version 6 also finds the share coordinator of a key "group:topic ID:partition", for brokers.
//   - Any string is a group ID, also the empty one, as in Kafka.
//   - Versions 1-3 have Kafka's message for the code, which is "NONE" without an error. Later
//     versions have an empty string or the reason.
//
// A request for a transactional ID gets an error that is not retriable while the cluster has nodes of
// a release without transactions. librdkafka sends
// versions up to 2, and accepts only one code as the end of its search for a transaction
// coordinator. After any other code it retries without a message, so these versions get that code.

// Types of coordinators.
const (
	groupCoordinator       = 0
	transactionCoordinator = 1
	shareCoordinator       = 2
)

var (
	errTransactionalForGood error = &refusal{wire.TransactionalIDAuthorizationFailed, messageOf(errTransactional)}

	errNoCoordinator error = &refusal{wire.InvalidRequest, wire.InvalidRequest.Message()}
	errNoShareKey    error = &refusal{wire.InvalidRequest, ""}
)

func (n *Node) handleFindCoordinator(c *call, req *wire.FindCoordinatorRequest) {
	if len(req.CoordinatorKeys) > maxGroupsNamed {
		c.fail(errTooManyGroups)
		return
	}
	im := n.broker.member.Applied() // in a newer image the coordinator may not know its role yet
	switch {
	case !c.findsAny(req):
		n.respondFindCoordinator(c, req, "", nil)
	case req.KeyType == groupCoordinator && im.TopicByName(meta.OffsetsTopic) != nil:
		n.respondFindCoordinator(c, req, meta.OffsetsTopic, nil)
	case req.KeyType == groupCoordinator:
		n.broker.member.Client.CreateOffsetsTopic(func(error) { n.respondFindCoordinator(c, req, meta.OffsetsTopic, nil) })
	case req.KeyType == transactionCoordinator && im.Level() < transactionLevel:
		err := errTransactional
		if c.header.Version <= 2 {
			err = errTransactionalForGood
		}
		n.respondFindCoordinator(c, req, "", err)
	case req.KeyType == transactionCoordinator && im.TopicByName(meta.TransactionsTopic) != nil:
		n.respondFindCoordinator(c, req, meta.TransactionsTopic, nil)
	case req.KeyType == transactionCoordinator:
		n.broker.member.Client.CreateTransactionsTopic(func(error) { n.respondFindCoordinator(c, req, meta.TransactionsTopic, nil) })
	case req.KeyType == shareCoordinator && (c.header.Version < 6 || im.Level() < meta.GroupLevel || !slices.ContainsFunc(req.CoordinatorKeys, isShareKey)):
		n.respondFindCoordinator(c, req, "", errNoShareKey)
	case req.KeyType == shareCoordinator && im.TopicByName(meta.ShareStateTopic) != nil:
		n.respondFindCoordinator(c, req, meta.ShareStateTopic, nil)
	case req.KeyType == shareCoordinator:
		n.broker.member.Client.CreateShareStateTopic(func(error) { n.respondFindCoordinator(c, req, meta.ShareStateTopic, nil) })
	default:
		n.respondFindCoordinator(c, req, "", errNoCoordinator)
	}
}

// respondFindCoordinator responds with the leaders of partitions of an internal topic, or with err.
func (n *Node) respondFindCoordinator(c *call, req *wire.FindCoordinatorRequest, topic string, err error) {
	resp := new(wire.FindCoordinatorResponse)
	resp.Default()
	if c.header.Version < 4 {
		f := n.findCoordinator(c, req.KeyType, topic, req.Key, err)
		resp.NodeID = f.NodeID
		resp.Host = f.Host
		resp.Port = f.Port
		resp.ErrorCode = f.ErrorCode
		resp.ErrorMessage = f.ErrorMessage
		switch {
		case f.ErrorCode == wire.None:
			resp.ErrorMessage = wire.Str("NONE")
		case err == nil || err == errNoShareKey:
			resp.ErrorMessage = wire.Str(f.ErrorCode.Message())
		}
	} else {
		resp.Coordinators = make([]wire.FindCoordinatorResponseCoordinator, len(req.CoordinatorKeys))
		for i, key := range req.CoordinatorKeys {
			resp.Coordinators[i] = n.findCoordinator(c, req.KeyType, topic, key, err)
			resp.Coordinators[i].Key = key
		}
	}
	c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
}

// mayFind returns an error code if the client may not look for the coordinator of a key.
func (c *call) mayFind(keyType int8, key string) wire.Code {
	switch {
	case keyType == groupCoordinator && !c.allowed(meta.OpDescribe, meta.ACLGroup, key):
		return wire.GroupAuthorizationFailed
	case keyType == transactionCoordinator && !c.allowed(meta.OpDescribe, meta.ACLTransactionalID, key):
		return wire.TransactionalIDAuthorizationFailed
	case keyType == shareCoordinator && !c.allowedOnCluster(meta.OpClusterAction):
		return wire.ClusterAuthorizationFailed
	}
	return wire.None
}

func isShareKey(key string) bool {
	_, ok := share.ParseKey(key)
	return ok
}

// findsAny reports whether the client may look for the coordinator of at least one key.
func (c *call) findsAny(req *wire.FindCoordinatorRequest) bool {
	if c.header.Version < 4 {
		return c.mayFind(req.KeyType, req.Key) == wire.None
	}
	return slices.ContainsFunc(req.CoordinatorKeys, func(key string) bool { return c.mayFind(req.KeyType, key) == wire.None })
}

// findCoordinator returns the coordinator of one key in the newest image.
func (n *Node) findCoordinator(c *call, keyType int8, topic, key string, err error) wire.FindCoordinatorResponseCoordinator {
	if code := c.mayFind(keyType, key); code != wire.None {
		return wire.FindCoordinatorResponseCoordinator{NodeID: -1, Port: -1, ErrorCode: code, ErrorMessage: wire.Str("")}
	}
	if keyType == shareCoordinator && !isShareKey(key) {
		err = errNoShareKey
	}
	f := wire.FindCoordinatorResponseCoordinator{NodeID: -1, Port: -1, ErrorMessage: wire.Str(messageOf(err))}
	if err != nil {
		f.ErrorCode = codeOf(err)
		return f
	}
	f.ErrorCode = wire.CoordinatorNotAvailable
	im := n.image()
	t := im.TopicByName(topic)
	if t == nil {
		return f
	}
	leader := t.Partition(coord.Partition(key, int32(len(t.Partitions)))).Leader
	if leader == meta.NoLeader {
		return f
	}
	if b := im.Broker(leader); b != nil && !b.Fenced {
		if host, port, ok := n.broker.advertiser.addressOf(b, c.conn); ok {
			f.NodeID = leader
			f.Host = host
			f.Port = port
			f.ErrorCode = wire.None
		}
	}
	return f
}
