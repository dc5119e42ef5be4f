// Package txnlink knows how partition leaders and transaction coordinators reach each other. A
// leader asks the coordinator before the first batch of a transaction (Verify). A coordinator sends
// the markers that end a transaction to the leaders (WriteMarkers). The other side may be this node
// or another one.
//
// Callbacks run on the goroutine that delivers the response, or on that of a retry timer.
package txnlink

import (
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// Options has the parts of a node that a Link uses. No func may block.
type Options struct {
	NodeID int32
	Image  func() *meta.Image // returns the newest cluster image

	// Decide lets the coordinator on this node respond to a question, with a code for each
	// partition.
	Decide func(q *Question, done func(codes []wire.Code))
	// Append writes markers to a partition that this node leads. done gets a code for each marker.
	Append func(topic string, partition int32, ms []engine.Marker, done func(codes []wire.Code))
	// Call sends a request to another node.
	Call nodecall.Func

	// Unverified reports whether transaction.partition.verification.enable is false.
	Unverified func() bool
	// RetryFor is how long a question is repeated while the producer's last transaction is ending.
	// Afterwards the client gets CONCURRENT_TRANSACTIONS.
	RetryFor time.Duration
}

// defaultRetryFor is below the request timeouts of all common clients.
const defaultRetryFor = 5 * time.Second

// RetryFor returns Options.RetryFor for the settings of a broker. Kafka's default of 100 ms applies only
// if the operator has set it: the end of a transaction takes several round trips between brokers, and
// franz-go pauses for seconds after CONCURRENT_TRANSACTIONS.
func RetryFor(c *config.Config) time.Duration {
	const name = "add.partitions.to.txn.retry.backoff.max.ms"
	if c.Source(name) == config.Default {
		return defaultRetryFor
	}
	return c.Duration(name)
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
		call: o.Call, api: nodecall.AddPartitionsToTxn, maxItems: questionsAtOnce,
		size: (*Question).Bytes, body: questionsBody, handle: l.onQuestionsResponse,
	}
	l.markers = queues[pendingMarker]{
		call: o.Call, api: nodecall.WriteTxnMarkers, maxItems: markersAtOnce,
		size: pendingMarker.bytes, body: markersBody, handle: onMarkersResponse,
	}
	return l
}

// FailedVerifications returns the number of partitions that a coordinator has not confirmed.
func (l *Link) FailedVerifications() int64 { return l.failed.Load() }
