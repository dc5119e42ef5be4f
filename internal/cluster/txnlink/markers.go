package txnlink

import (
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/txn"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// markersAtOnce is the largest number of markers in one request.
const markersAtOnce = 10_000

// pendingMarker is a marker for one partition.
type pendingMarker struct {
	marker  *txn.Marker
	index   int // index in marker.Partitions
	epoch   int32
	written func([]coord.Written)
}

func (p pendingMarker) partition() txn.Partition { return p.marker.Partitions[p.index] }

// bytes returns the approximate size of the marker in a request.
func (p pendingMarker) bytes() int { return 40 + len(p.partition().Topic) }

// WriteMarkers writes the markers of this node's coordinator through the leaders of the partitions.
// It is coord.TransactionOptions.Write. Partitions are looked up by name now, because a topic may
// have been deleted and created again since the transaction began. The coordinator repeats markers
// that could not be written.
func (l *Link) WriteMarkers(ms []*txn.Marker, epoch int32, written func([]coord.Written)) {
	im := l.o.Image()
	here, elsewhere := map[txn.Partition][]pendingMarker{}, map[int32][]pendingMarker{}
	var order []txn.Partition
	var known []coord.Written
	for _, m := range ms {
		for i, p := range m.Partitions {
			leader, exists := leaderIn(im, p)
			pending := pendingMarker{m, i, epoch, written}
			switch {
			case !exists: // the topic was deleted, and the transaction with it
				known = append(known, coord.Written{Marker: m, Index: i})
			case leader == meta.NoLeader:
				known = append(known, coord.Written{Marker: m, Index: i, Code: wire.LeaderNotAvailable})
			case leader == l.o.NodeID:
				if here[p] == nil {
					order = append(order, p)
				}
				here[p] = append(here[p], pending)
			default:
				elsewhere[leader] = append(elsewhere[leader], pending)
			}
		}
	}
	if len(known) > 0 {
		written(known)
	}
	for _, p := range order {
		l.writeHere(p, here[p])
	}
	for node, list := range elsewhere {
		l.markers.add(node, list...)
	}
}

func leaderIn(im *meta.Image, p txn.Partition) (leader int32, exists bool) {
	t := im.TopicByName(p.Topic)
	if t == nil {
		return meta.NoLeader, false
	}
	is := t.Partition(p.Partition)
	if is == nil {
		return meta.NoLeader, false
	}
	return is.Leader, true
}

// writeHere writes the markers for one partition that this broker leads. They come from one shard.
func (l *Link) writeHere(p txn.Partition, list []pendingMarker) {
	ms := make([]engine.Marker, len(list))
	for i, x := range list {
		ms[i] = engine.Marker{Version: x.marker.Version, Marker: record.Marker{
			Commit: x.marker.Commit, ProducerID: x.marker.ProducerID, ProducerEpoch: x.marker.ProducerEpoch, CoordinatorEpoch: x.epoch,
		}}
	}
	l.o.Append(p.Topic, p.Partition, ms, func(codes []wire.Code) { report(list, codes) })
}

// report tells the coordinator the results of markers.
func report(list []pendingMarker, codes []wire.Code) {
	for len(list) > 0 { // markers of one shard are neighbours
		n := 1
		for n < len(list) && list[n].marker == list[0].marker {
			n++
		}
		results := make([]coord.Written, n)
		for i := range results {
			results[i] = coord.Written{Marker: list[i].marker, Index: list[i].index, Code: codes[i]}
		}
		list[0].written(results)
		list, codes = list[n:], codes[n:]
	}
}

// onMarkersResponse passes the response of another node to the coordinator.
func onMarkersResponse(list []pendingMarker, response []byte) {
	report(list, readMarkerCodes(response, list))
}

// markersBody returns the request with the markers. Partitions of one marker are neighbours, and so
// are those of one topic.
func markersBody(list []pendingMarker) []byte {
	req := new(wire.WriteTxnMarkersRequest)
	var last *txn.Marker
	for i := range list {
		x, p := &list[i], list[i].partition()
		if x.marker != last {
			last = x.marker
			req.Markers = append(req.Markers, wire.WriteTxnMarkersRequestMarker{ProducerID: last.ProducerID, ProducerEpoch: last.ProducerEpoch,
				TransactionResult: last.Commit, CoordinatorEpoch: x.epoch, TransactionVersion: int8(last.Version)})
		}
		m := &req.Markers[len(req.Markers)-1]
		if n := len(m.Topics); n == 0 || m.Topics[n-1].Name != p.Topic {
			m.Topics = append(m.Topics, wire.WriteTxnMarkersRequestTopic{Name: p.Topic})
		}
		t := &m.Topics[len(m.Topics)-1]
		t.PartitionIndexes = append(t.PartitionIndexes, p.Partition)
	}
	return req.Append(nodecall.WriteTxnMarkers.Version, nil)
}

// readMarkerCodes returns the code of each marker. The response has the order of the request. A
// marker without a code is written again.
func readMarkerCodes(response []byte, list []pendingMarker) []wire.Code {
	codes := slices.Repeat([]wire.Code{wire.NetworkException}, len(list))
	resp := new(wire.WriteTxnMarkersResponse)
	if resp.Decode(nodecall.WriteTxnMarkers.Version, response) != nil {
		return codes
	}
	i := 0
	for _, m := range resp.Markers {
		for _, t := range m.Topics {
			for _, p := range t.Partitions {
				if i < len(list) && m.ProducerID == list[i].marker.ProducerID &&
					list[i].partition() == (txn.Partition{Topic: t.Name, Partition: p.PartitionIndex}) {
					codes[i] = p.ErrorCode
				}
				i++
			}
		}
	}
	return codes
}
