// Package txnlink knows how partition leaders and transaction coordinators reach each other. A
// leader asks the coordinator before the first batch of a transaction (Verify). A coordinator sends
// the markers that end a transaction to the leaders (WriteMarkers). The other side may be this node
// or another one.
//
// The package starts no goroutine. Its callbacks run on the goroutine that delivers the response.
package txnlink

import (
	"encoding/binary"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// Send sends a request to another node and returns without waiting. onResponse gets the response,
// or nil after a failure. If the node is unknown, Send returns false and does not call onResponse.
type Send func(node int32, frame []byte, onResponse func(response []byte)) bool

// Options has the parts of a node that a Link uses. No func may block.
type Options struct {
	NodeID int32
	Image  func() *meta.Image // returns the newest cluster image

	// Decide lets the coordinator on this node respond to a question, with a code for each
	// partition.
	Decide func(q *Question, done func(codes []wire.Code))
	// Append writes markers to a partition that this node leads. done gets a code for each marker.
	Append func(topic string, partition int32, ms []engine.Marker, done func(codes []wire.Code))
	// SendQuestions and SendMarkers must use different connections. A question may wait for the end
	// of a transaction, so markers must not wait behind it.
	SendQuestions, SendMarkers Send

	// Unverified reports whether transaction.partition.verification.enable is false.
	Unverified func() bool
	// RetryFor is how long a question is repeated while the producer's last transaction is ending.
	// Afterwards the client gets CONCURRENT_TRANSACTIONS.
	RetryFor time.Duration
}

// A Link connects the partitions and the transaction coordinator of one node with those of the
// cluster. Any goroutine may call its methods.
type Link struct {
	o         Options
	questions queues[*Question]
	markers   queues[pendingMarker]
	failed    atomic.Int64
}

// New returns a link. It sends nothing before its first use.
func New(o Options) *Link {
	l := &Link{o: o}
	l.questions = queues[*Question]{
		send: o.SendQuestions, maxItems: questionsAtOnce, size: (*Question).Bytes, frame: questionFrame, handle: l.onQuestionsResponse,
	}
	l.markers = queues[pendingMarker]{send: o.SendMarkers, maxItems: markersAtOnce, size: pendingMarker.bytes, frame: markerFrame, handle: onMarkersResponse}
	return l
}

// FailedVerifications returns the number of partitions that a coordinator has not confirmed.
func (l *Link) FailedVerifications() int64 { return l.failed.Load() }

// Requests to other nodes are those of Kafka's brokers. A connection matches responses by their
// order, so the correlation ID is always 0.

// nodeRequest returns the header of a request to another node, in a flexible version.
func nodeRequest(key, version int16) []byte {
	b := binary.BigEndian.AppendUint16(nil, uint16(key))
	b = binary.BigEndian.AppendUint16(b, uint16(version))
	return append(b, 0, 0, 0, 0, 255, 255, 0) // correlation ID, no client ID, no tags
}

// nodeResponse returns the body of such a response, or nil if there is none.
func nodeResponse(response []byte) []byte {
	const header = 4 + 1 // correlation ID, no tags
	if len(response) <= header {
		return nil
	}
	return response[header:]
}
