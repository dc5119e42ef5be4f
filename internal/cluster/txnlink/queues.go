package txnlink

import (
	"sync"

	"github.com/millrace/millrace/internal/nodecall"
)

// maxRequestBytes is the size at which a request takes no further item.
const maxRequestBytes = 1 << 20

// queues has one queue of items for each other node. One request to a node is in flight at a time.
// The next request carries the items that have arrived meanwhile, in their order.
type queues[T any] struct {
	call     nodecall.Func
	api      nodecall.API
	maxItems int         // largest number of items in one request
	size     func(T) int // approximate bytes of an item in a request
	body     func(items []T) []byte
	// handle is called once for each request. response is nil if the request has failed.
	handle func(items []T, response []byte)

	mu sync.Mutex
	// waiting has an entry, which may be empty, for each node with a request in flight.
	waiting map[int32][]T
}

// add queues items for a node, and sends them at once if no request to it is in flight.
func (q *queues[T]) add(node int32, items ...T) {
	q.mu.Lock()
	if q.waiting == nil {
		q.waiting = map[int32][]T{}
	}
	waiting, inFlight := q.waiting[node]
	q.waiting[node] = append(waiting, items...)
	q.mu.Unlock()
	if !inFlight {
		q.sendNext(node)
	}
}

// sendNext sends the next request to a node, if items wait for it.
func (q *queues[T]) sendNext(node int32) {
	items := q.take(node)
	if len(items) == 0 {
		return
	}
	q.call(node, q.api, q.body(items), func(response []byte, _ error) {
		q.handle(items, response)
		q.sendNext(node)
	})
}

// take removes the items of one request from the queue of a node. If there are none, the node has
// no request in flight any more.
func (q *queues[T]) take(node int32) []T {
	q.mu.Lock()
	defer q.mu.Unlock()
	waiting := q.waiting[node]
	count := 0
	for bytes := 0; count < min(len(waiting), q.maxItems) && bytes < maxRequestBytes; count++ {
		bytes += q.size(waiting[count])
	}
	switch count {
	case 0:
		delete(q.waiting, node)
	case len(waiting):
		q.waiting[node] = nil // frees the array when the request has its response
	default:
		q.waiting[node] = waiting[count:]
	}
	return waiting[:count:count]
}
