package nodecall

import "github.com/millrace/millrace/wire"

// Lane names one of the connections from a node to another one.
type Lane uint8

const (
	// NoLane is the lane of requests that have a connection of their own.
	NoLane Lane = iota
	// LaneRaft has only Raft messages, and probes that are answered at once, so that no request
	// delays them.
	LaneRaft
	// LaneControl has heartbeats and requests for the controller. No response waits for replicas.
	LaneControl
	// LaneMarkers is apart from LaneVerify, because a verification may wait for markers.
	LaneMarkers
	LaneVerify
	LaneShares

	// The following lanes connect at their first use, because most nodes never need them. That first
	// request gets ErrUnreachable.
	LaneReports
	LaneSchemaConfirm
	LaneSchemaGroup
	LaneSchemaGet
	LaneSchemaLookUp
	LaneSchemaChange
	// LaneElections has the forwarded requests whose responses wait for leader elections. Those need
	// requests on LaneControl, and the responses of one lane arrive in order.
	LaneElections
	// Cluster links have three lanes, because a report comes from memory, while group offsets wait
	// for replicas and a probe waits for another cluster.
	LaneLinkReports
	LaneLinkOffsets
	LaneLinkProbes

	// Lanes is the size of a table that is indexed by lane.
	Lanes
)

// Lazy reports whether the lane connects at its first use.
func (l Lane) Lazy() bool { return l >= LaneReports }

// Kafka has no APIs with these keys. Each request has only the version 0.
const (
	KeyRaft         int16 = 0x7261
	KeyController   int16 = 0x7262
	KeyStream       int16 = 0x7263
	KeyForwarded    int16 = 0x7264
	KeyGreeting     int16 = 0x7265
	KeyProbe        int16 = 0x7270
	KeyBackup       int16 = 32001
	KeyReport       int16 = 32002
	KeySchemas      int16 = 32010
	KeyLosses       int16 = 32040
	KeyClusterLinks int16 = 32050
)

// These are the requests that Kafka lacks.
var (
	// Raft is a message of package quorum. It has no response, and may be lost.
	Raft = bare(KeyRaft, LaneRaft)
	// Controller is a request of package member, as JSON.
	Controller = bare(KeyController, LaneControl)
	// Forwarded is the request of a client with the identity of that client, from level 2 on. Package
	// broker reads it.
	Forwarded = bare(KeyForwarded, LaneControl)
	// Stream turns its connection into a replication stream, after an empty response. It may also follow
	// a Greeting.
	Stream = bare(KeyStream, NoLane)
	// Greeting identifies a broker on a listener for clients. A response that is not empty is the text of
	// a refusal.
	Greeting = bare(KeyGreeting, NoLane)
	// Probe tests the network path to a node, from level 8 on. Its body and its response are padding.
	Probe = bare(KeyProbe, NoLane)
	// Backup reads the metadata of a cluster (package backupapi).
	Backup = API{Header: wire.Header{Key: KeyBackup, CorrelationID: 1}}
	// Losses lists and accepts the lost records of a broker (package lossapi).
	Losses = API{Header: wire.Header{Key: KeyLosses, CorrelationID: 1}}
	// ClusterLinks reads and changes the links to other clusters (package linkapi).
	ClusterLinks = API{Header: wire.Header{Key: KeyClusterLinks, CorrelationID: 1}}
	// Report asks for a report of package observe, from level 3 on.
	Report = kafka(KeyReport, 0, LaneReports)
)

// Schemas is a request of package schemaleader on one of its lanes, from level 5 on.
func Schemas(lane Lane) API { return kafka(KeySchemas, 0, lane) }

// ClusterLinkPart is a request of package clusterlink on one of its lanes, from level 8 on.
func ClusterLinkPart(lane Lane) API { return kafka(KeyClusterLinks, 0, lane) }

// These are the requests of Kafka that brokers send to each other.
var (
	WriteTxnMarkers    = kafka(wire.KeyWriteTxnMarkers, 2, LaneMarkers)
	AddPartitionsToTxn = kafka(wire.KeyAddPartitionsToTxn, 5, LaneVerify)
	// Produce writes dead letters. Version 7 is the first one that may carry zstd.
	Produce = kafka(wire.KeyProduce, 7, LaneShares)
	// ListOffsets asks for the ends of partitions.
	ListOffsets = API{Header: wire.Header{Key: wire.KeyListOffsets, Version: 1, HasClientID: true}, Lane: LaneControl}
	// SaslHandshake and SaslAuthenticate log in. Brokers of Kafka 2.2 and later know these versions.
	SaslHandshake    = kafka(wire.KeySaslHandshake, 1, NoLane)
	SaslAuthenticate = kafka(wire.KeySaslAuthenticate, 1, NoLane)
)

// ShareState is a request to the share coordinator, with a key from 83 to 87.
func ShareState(key, version int16) API { return kafka(key, version, LaneShares) }

func bare(key int16, lane Lane) API {
	return API{Header: wire.Header{Key: key}, Lane: lane, Bare: true}
}

func kafka(key, version int16, lane Lane) API {
	return API{Header: wire.Header{Key: key, Version: version}, Lane: lane}
}
