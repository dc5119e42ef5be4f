package broker

import (
	"sync/atomic"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// WriteTxnMarkers, versions 1-2: the transaction coordinator ends transactions on partitions of this
// broker. Administrators use it to end a transaction that no coordinator knows.
//
// All markers for a partition are written together. The response waits until they are on all
// replicas in sync. As in Kafka it leaves out markers and topics without partitions.

func (n *Node) handleWriteTxnMarkers(c *call) {
	c.keep()
	req := new(wire.WriteTxnMarkersRequest)
	if err := req.Decode(c.header.Version, c.body); err != nil {
		c.fail(err)
		return
	}
	if !c.allowedSilently(meta.OpAlter, meta.ACLCluster, meta.ClusterName) && !c.allowedOnCluster(meta.OpClusterAction) {
		resp := refusedMarkers(req, wire.ClusterAuthorizationFailed)
		c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
		return
	}
	write := func() {
		n.broker.markers.endTxns(req, func(resp *wire.WriteTxnMarkersResponse) { c.respondWith(resp) })
	}
	if c.onLoop() && countMarkers(req) > fewMarkers {
		c.holdConnection()
		c.resume(clientLarge, write)
		return
	}
	write()
}

// fewMarkers is the number of markers that an event loop appends for one request. Each takes only
// four bytes of the body.
const fewMarkers = 100

func countMarkers(req *wire.WriteTxnMarkersRequest) (count int) {
	for i := range req.Markers {
		for j := range req.Markers[i].Topics {
			count += len(req.Markers[i].Topics[j].PartitionIndexes)
		}
	}
	return count
}

// refusedMarkers returns the same error for every partition of a request.
func refusedMarkers(req *wire.WriteTxnMarkersRequest, code wire.Code) *wire.WriteTxnMarkersResponse {
	resp := new(wire.WriteTxnMarkersResponse)
	resp.Default()
	for i := range req.Markers {
		m := resp.AddMarker()
		m.ProducerID = req.Markers[i].ProducerID
		for j := range req.Markers[i].Topics {
			t := m.AddTopic()
			t.Name = req.Markers[i].Topics[j].Name
			for _, index := range req.Markers[i].Topics[j].PartitionIndexes {
				p := t.AddPartition()
				p.PartitionIndex, p.ErrorCode = index, code
			}
		}
	}
	return resp
}

// markerGroup has the markers of a request for one partition.
type markerGroup struct {
	partKey
	markers []engine.Marker
	codes   []*wire.Code // places of the markers' error codes in the response
}

// endTxns writes the markers of a request to partitions that this broker leads. It calls done once,
// on any goroutine.
func (w *markerWriter) endTxns(req *wire.WriteTxnMarkersRequest, done func(*wire.WriteTxnMarkersResponse)) {
	resp := new(wire.WriteTxnMarkersResponse)
	var groups []*markerGroup
	byPartition := map[partKey]*markerGroup{}
	for i := range req.Markers {
		m := &req.Markers[i]
		rm := wire.WriteTxnMarkersResponseMarker{ProducerID: m.ProducerID}
		for j := range m.Topics {
			t := &m.Topics[j]
			if len(t.PartitionIndexes) == 0 {
				continue
			}
			partitions := make([]wire.WriteTxnMarkersResponsePartition, len(t.PartitionIndexes))
			rm.Topics = append(rm.Topics, wire.WriteTxnMarkersResponseTopic{Name: t.Name, Partitions: partitions})
			for k, index := range t.PartitionIndexes {
				partitions[k].PartitionIndex = index
				key := partKey{name: t.Name, index: index}
				g := byPartition[key]
				if g == nil {
					g = &markerGroup{partKey: key}
					byPartition[key], groups = g, append(groups, g)
				}
				g.codes = append(g.codes, &partitions[k].ErrorCode)
				g.markers = append(g.markers, engine.Marker{Version: int16(m.TransactionVersion), Marker: record.Marker{
					Commit: m.TransactionResult, ProducerID: m.ProducerID, ProducerEpoch: m.ProducerEpoch, CoordinatorEpoch: m.CoordinatorEpoch,
				}})
			}
		}
		if len(rm.Topics) > 0 {
			resp.Markers = append(resp.Markers, rm)
		}
	}
	var waits atomic.Int64
	waits.Store(int64(len(groups)) + 1)
	one := func() {
		if waits.Add(-1) == 0 {
			done(resp)
		}
	}
	for _, g := range groups {
		w.write(g.name, g.index, g.markers, func(codes []wire.Code) {
			for i, code := range codes {
				*g.codes[i] = code
			}
			one()
		})
	}
	one()
}
