package broker

import (
	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/wire"
)

// api is one row of the table: an API key with its versions and its handler.
type api struct {
	key      int16
	row      int // index in apis
	name     string
	min, max int16 // served versions; the connection is closed after a request in any other version
	// advertMin is the lowest advertised version. It differs from min only for Produce, which
	// advertises 0, because old versions of librdkafka otherwise turn compression off
	// (KAFKA-18659).
	advertMin int16
	maxBody   int   // limit of a request's body in bytes; 0: only the limit of a frame
	level     int16 // level of the cluster from which on it is served; 0: always
	decided   bool  // the leader of the quorum decides the request; other nodes forward it
	cost      cost  // where the handler runs; by default on a worker for administration
	// A row has one handler. control belongs to the controller half, and needs no broker half.
	handle  func(n *Node, c *call)
	control func(h *controllerHalf, c *call)

	anyVersion bool // the handler also gets the versions that are not served
	// before runs before the request is handled or forwarded. If it returns true, it serves the
	// request later. It may be nil, like the next two.
	before func(n *Node, c *call, a *api) bool
	// local reports that one request of a decided API needs no controller.
	local func(c *call) bool
	// amend returns the response of the controller with the part that this node decides.
	amend func(c *call, response []byte) []byte
}

// ownAPIs has the requests that Kafka lacks, by their key. Each has only version 0. They are not
// forwarded, recorded or charged to quotas. On the event loop their handlers only check rights and
// fields of a fixed size. The rest runs on a worker, or on a goroutine that asks the other nodes.
var ownAPIs = map[int16]struct {
	forNodes bool // the request is also served on the controller listener
	handle   func(n *Node, conn *netio.Conn, reply *netio.Reply, header wire.Header, body []byte)
}{
	nodecall.KeySchemas:      {forNodes: true, handle: (*Node).handleSchemas},
	nodecall.KeyLosses:       {handle: (*Node).handleLosses},
	nodecall.KeyBackup:       {handle: (*Node).handleExport},
	nodecall.KeyReport:       {forNodes: true, handle: (*Node).handleObserve},
	nodecall.KeyClusterLinks: {forNodes: true, handle: (*Node).handleClusterLinks},
}

// coldBody is the largest body in bytes of a request without records and without partitions to
// fetch. It is many times the size that clients need. A decoded request may take eight times as
// much memory, which the budget of netio does not include.
const coldBody = 8 << 20

// apis has every API that this broker serves and advertises, by ascending key. Each has the whole
// range of versions of Kafka 4.4. apiByKey points into it, and is nil for keys that are not served.
var (
	apis     []api
	apiByKey [128]*api
	// advertised has the APIs for ApiVersions by level of the cluster. All responses share it.
	advertised [meta.NewestLevel + 1][]wire.ApiVersionsResponseAPIKey
)

// The table is filled in init, because the handler of ApiVersions reads it. A declaration would be
// an initialization cycle.
func init() {
	apis = []api{
		{key: 0, cost: inTurns, handle: (*Node).handleProduce},
		{key: 1, cost: inTurns, handle: (*Node).handleFetch},
		{key: 2, cost: inTurns, handle: (*Node).handleListOffsets},
		{key: 3, cost: byBodyAndResponse, handle: decoded((*Node).handleMetadata)},
		{key: 8, cost: byBody, handle: (*Node).handleOffsetCommit},
		{key: 9, cost: byBodyAndResponse, handle: (*Node).handleOffsetFetch},
		{key: 10, cost: byKeys, handle: decoded((*Node).handleFindCoordinator)},
		{key: 11, cost: byBody, handle: (*Node).handleJoinGroup},
		{key: 12, cost: byBody, handle: (*Node).handleHeartbeat},
		{key: 13, cost: byBody, handle: (*Node).handleLeaveGroup},
		{key: 14, cost: byBody, handle: (*Node).handleSyncGroup},
		{key: 15, cost: adminByNames, handle: decoded((*Node).handleDescribeGroups)},
		{key: 16, handle: decoded((*Node).handleListGroups)},
		{key: 17, cost: fixedFields, handle: (*Node).handleSASLHandshake},
		{key: 18, cost: fixedFields, anyVersion: true, control: (*controllerHalf).handleAPIVersions},
		{key: 19, cost: adminCommit, decided: true, control: decoded((*controllerHalf).handleCreateTopics)},
		{key: 20, cost: adminCommit, decided: true, control: decoded((*controllerHalf).handleDeleteTopics)},
		{key: 21, cost: adminByNames, handle: decoded((*Node).handleDeleteRecords)},
		{key: 22, cost: byBody, handle: decoded((*Node).handleInitProducerID)},
		{key: 23, cost: inTurns, handle: (*Node).handleOffsetForLeaderEpoch},
		{key: 24, cost: byBody, level: transactionLevel, handle: (*Node).handleAddPartitionsToTxn},
		{key: 25, cost: byBody, level: transactionLevel, handle: decoded((*Node).handleAddOffsetsToTxn)},
		{key: 26, cost: byBody, level: transactionLevel, handle: (*Node).handleEndTxn},
		{key: 27, cost: byBody, level: transactionLevel, handle: (*Node).handleWriteTxnMarkers},
		{key: 28, cost: byBody, level: transactionLevel, handle: (*Node).handleTxnOffsetCommit},
		{key: 29, level: accessLevel, handle: decoded((*Node).handleDescribeACLs)},
		{key: 30, cost: adminCommit, level: accessLevel, decided: true, control: decoded((*controllerHalf).handleCreateACLs)},
		{key: 31, cost: adminCommit, level: accessLevel, decided: true, control: decoded((*controllerHalf).handleDeleteACLs)},
		{key: 32, cost: adminByNames, handle: decoded((*Node).handleDescribeConfigs)},
		{key: 33, cost: adminCommit, decided: true, control: decoded((*controllerHalf).handleAlterConfigs), before: (*Node).checkSettingsFirst},
		{key: 34, cost: adminByNames, handle: decoded((*Node).handleAlterReplicaLogDirs)},
		{key: 35, cost: adminByNames, handle: decoded((*Node).handleDescribeLogDirs)},
		{key: 36, cost: byBody, handle: (*Node).handleSASLAuthenticate},
		{key: 37, cost: adminCommit, decided: true, control: decoded((*controllerHalf).handleCreatePartitions)},
		{key: 38, cost: adminCommit, level: meta.GroupLevel, decided: true, control: decoded((*controllerHalf).handleCreateDelegationToken),
			before: (*Node).refuseTokenRequest},
		{key: 39, cost: adminCommit, level: meta.GroupLevel, decided: true, control: decoded((*controllerHalf).handleRenewDelegationToken),
			before: (*Node).refuseTokenRequest},
		{key: 40, cost: adminCommit, level: meta.GroupLevel, decided: true, control: decoded((*controllerHalf).handleExpireDelegationToken),
			before: (*Node).refuseTokenRequest},
		{key: 41, level: meta.GroupLevel, handle: decoded((*Node).handleDescribeDelegationToken)},
		{key: 42, cost: adminByNames, handle: decoded((*Node).handleDeleteGroups)},
		{key: 43, cost: adminCommit, decided: true, control: decoded((*controllerHalf).handleElectLeaders)},
		{key: 44, cost: adminCommit, decided: true, control: decoded((*controllerHalf).handleIncrementalAlterConfigs),
			before: (*Node).checkSettingsFirst, local: (*call).changesOnlyLoggers, amend: (*call).withOwnLoggers},
		{key: 45, cost: adminCommit, decided: true, control: decoded((*controllerHalf).handleAlterPartitionReassignments)},
		{key: 46, handle: decoded((*Node).handleListPartitionReassignments)},
		{key: 47, cost: adminCommit, handle: (*Node).handleOffsetDelete},
		{key: 48, level: accessLevel, handle: decoded((*Node).handleDescribeClientQuotas)},
		{key: 49, cost: adminCommit, level: accessLevel, decided: true, control: decoded((*controllerHalf).handleAlterClientQuotas)},
		{key: 50, level: accessLevel, handle: decoded((*Node).handleDescribeUserScramCredentials)},
		{key: 51, cost: adminCommit, level: accessLevel, decided: true, control: decoded((*controllerHalf).handleAlterUserScramCredentials)},
		{key: 55, cost: adminCommit, decided: true, control: decoded((*controllerHalf).handleDescribeQuorum)},
		{key: 57, cost: adminCommit, level: transactionLevel, decided: true, control: decoded((*controllerHalf).handleUpdateFeatures)},
		{key: 60, cost: byBody, handle: decoded((*Node).handleDescribeCluster)},
		{key: 61, cost: adminByNames, level: transactionLevel, handle: decoded((*Node).handleDescribeProducers)},
		{key: 64, cost: adminCommit, decided: true, control: decoded((*controllerHalf).handleUnregisterBroker)},
		{key: 65, cost: adminByNames, level: transactionLevel, handle: decoded((*Node).handleDescribeTransactions)},
		{key: 66, level: transactionLevel, handle: decoded((*Node).handleListTransactions)},
		{key: 68, cost: byBody, handle: (*Node).handleConsumerGroupHeartbeat},
		{key: 69, cost: adminByNames, handle: decoded((*Node).handleConsumerGroupDescribe)},
		{key: 71, cost: fixedFields, handle: decoded((*Node).handleGetTelemetrySubscriptions)},
		{key: 72, cost: inTurns, handle: (*Node).handlePushTelemetry},
		{key: 74, handle: decoded((*Node).handleListConfigResources)},
		{key: 75, cost: adminByNames, handle: decoded((*Node).handleDescribeTopicPartitions)},
		{key: 76, cost: byBody, handle: decoded((*Node).handleShareGroupHeartbeat)},
		{key: 77, cost: adminByNames, handle: decoded((*Node).handleShareGroupDescribe)},
		{key: 78, cost: inTurns, handle: (*Node).handleShareFetch},
		{key: 79, cost: inTurns, handle: (*Node).handleShareAcknowledge},
		{key: 80, cost: adminCommit, decided: true, control: decoded((*controllerHalf).handleAddRaftVoter)},
		{key: 81, cost: adminCommit, decided: true, control: decoded((*controllerHalf).handleRemoveRaftVoter)},
		{key: 83, cost: byBody, level: meta.GroupLevel, handle: (*Node).handleShareGroupState},
		{key: 84, cost: byBody, level: meta.GroupLevel, handle: (*Node).handleShareGroupState},
		{key: 85, cost: byBody, level: meta.GroupLevel, handle: (*Node).handleShareGroupState},
		{key: 86, cost: byBody, level: meta.GroupLevel, handle: (*Node).handleShareGroupState},
		{key: 87, cost: byBody, level: meta.GroupLevel, handle: (*Node).handleShareGroupState},
		{key: 88, cost: byBody, handle: (*Node).handleStreamsGroupHeartbeat},
		{key: 89, cost: adminByNames, handle: decoded((*Node).handleStreamsGroupDescribe)},
		{key: 90, cost: adminByNames, handle: decoded((*Node).handleDescribeShareGroupOffsets)},
		{key: 91, cost: adminCommit, handle: decoded((*Node).handleAlterShareGroupOffsets)},
		{key: 92, cost: adminCommit, handle: decoded((*Node).handleDeleteShareGroupOffsets)},
		{key: 93, cost: byBody, handle: decoded((*Node).handleStreamsGroupTopologyDescriptionUpdate)},
		{key: 94, cost: adminCommit, decided: true, control: decoded((*controllerHalf).handleUnregisterController),
			local: (*call).belowControllerLevel},
	}
	for i := range apis {
		a := &apis[i]
		a.row = i
		for _, w := range wire.APIs {
			if w.Key != a.key {
				continue
			}
			a.name = w.Name
			a.advertMin = w.Min
			a.min = w.Served
			a.max = w.Max
		}
		if a.key != wire.KeyProduce && a.key != wire.KeyFetch {
			a.maxBody = coldBody
		}
		if a.control != nil {
			a.handle = func(n *Node, c *call) { apiByKey[c.header.Key].control(n.controller, c) }
		}
		apiByKey[a.key] = a
		for level := max(a.level, 1); int(level) < len(advertised); level++ {
			if advertised[level] == nil {
				advertised[level] = make([]wire.ApiVersionsResponseAPIKey, 0, len(apis))
			}
			advertised[level] = append(advertised[level], wire.ApiVersionsResponseAPIKey{Key: a.key, MinVersion: a.advertMin, MaxVersion: a.max})
		}
	}
}

// decoded returns a handler that decodes the request for handle, and closes the connection after an
// invalid one. It allocates the request, so a handler that keeps its request on the stack or in a
// larger state calls Decode itself.
func decoded[H, R any, P interface {
	*R
	Decode(version int16, body []byte) error
}](handle func(H, *call, P)) func(H, *call) {
	return func(h H, c *call) {
		req := P(new(R))
		if err := req.Decode(c.header.Version, c.body); err != nil {
			c.fail(err)
			return
		}
		handle(h, c, req)
	}
}

func apiFor(key int16) *api {
	if key < 0 || int(key) >= len(apiByKey) {
		return nil
	}
	return apiByKey[key]
}

// describeAPI is login.Options.API.
func describeAPI(key int16) (name string, minVersion, maxVersion int16) {
	if a := apiFor(key); a != nil {
		return a.name, a.min, a.max
	}
	return "", 0, -1
}
