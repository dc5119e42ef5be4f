package broker

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/base/work"
	"github.com/millrace/millrace/internal/node/quotas"
	"github.com/millrace/millrace/internal/recorder"
	"github.com/millrace/millrace/netio"
)

// An event loop serves many connections, so it handles a request only if the row of the API says how
// the cost is bounded. A worker decodes and handles every other request.
//
// The connection of a client is held meanwhile. Its requests therefore take effect in order, and it
// has one job with the workers and one large response in work. The connection of another node
// carries the requests of many clients, so it is never held.
//
// A handler on a worker must not use the state that the event loop owns, which is that of the types
// client and netio.Conn. It must not block either, because Admin may have a single goroutine. It
// calls resume with the lane adminIO before it waits for a disk or another node.

// cost is the column of the table of APIs that says where a handler runs. The zero value promises
// nothing, so the request is a large job of the workers for administration.
type cost struct {
	loopBody int  // largest body in bytes that an event loop handles; 0: none
	lane     lane // the workers for a larger body
	// overlaps lets the connection continue when the handler has returned, instead of after the
	// response. It is for requests that wait for a commit, and whose response is not much longer
	// than they are.
	overlaps bool
}

func (k *cost) staysOnLoop(body []byte) bool { return k.loopBody > 0 && len(body) <= k.loopBody }

// Limits of bodies in bytes. A body at a limit takes about a millisecond.
const (
	smallBody      = 32 << 10
	smallAdminBody = 1 << 10 // one name may stand for all settings of a topic
	smallFindBody  = 4 << 10
)

// These costs keep a request on the event loop, always or while it is small.
var (
	// inTurns is for a handler that limits its own work on the event loop, by continuing in a later
	// turn or on a worker.
	inTurns = cost{loopBody: math.MaxInt}
	// fixedFields is for a request with a few fields of limited length, and a response like that.
	fixedFields = cost{loopBody: math.MaxInt}
	// byBody is for a request of a producer or consumer whose work grows only with its body.
	byBody = cost{loopBody: smallBody, lane: clientLarge, overlaps: true}
	// byBodyAndResponse is byBody for a small request that may have a long response. The handler
	// estimates the response, and resumes on a worker if it is long. The connection then waits for it.
	byBodyAndResponse = cost{loopBody: smallBody, lane: clientLarge}
	// byKeys is byBody for FindCoordinator. Only tools ask for hundreds of keys at once.
	byKeys = cost{loopBody: smallFindBody}
)

// These costs are for administration whose work grows with the things that the request names. A
// request with a small body passes the large jobs that wait.
var (
	adminByNames = cost{lane: adminSmall}
	adminCommit  = cost{lane: adminSmall, overlaps: true}
)

// lane is a queue of the workers.
type lane uint8

const (
	adminLarge  lane = iota
	adminSmall       // waits only for the large jobs that have begun
	adminIO          // the job may wait for a disk or another node
	clientLarge      // a producer or consumer waits for the job, so administration must not delay it
	clientSmall
	clientHuge // the check of a batch that expands to far more than its size
	numLanes
)

// queue gives a job to the workers of the lane.
func (l lane) queue(w *work.Pools, job func()) {
	switch l {
	case adminLarge:
		w.AdminLarge.Go(job)
	case adminSmall:
		w.Admin.Go(job)
	case adminIO:
		w.AdminIO.Go(job)
	case clientLarge:
		w.Large.Go(job)
	case clientSmall:
		w.Check.Go(job)
	case clientHuge:
		w.Huge.Go(job)
	}
}

// adminLane returns the lane for administration whose work grows with the body of the request.
func (c *call) adminLane() lane {
	if len(c.body) > smallAdminBody {
		return adminLarge
	}
	return adminSmall
}

// smallResponse is the size in bytes of a response that takes about a millisecond to build.
const smallResponse = 128 << 10

// adminLaneFor returns the lane in which a response of about size bytes is built for a tool.
func adminLaneFor(size int) lane {
	if size > smallResponse {
		return adminLarge
	}
	return adminSmall
}

// offload gives a whole request to the workers. It must be called on the event loop.
func (c *call) offload(a *api, handle func()) {
	c.keep()
	cl, workers := c.client, c.node.workers
	c.mayManageTokens = !cl.node && cl.auth.MayManageTokens()
	l := a.cost.lane
	if l == adminSmall {
		l = c.adminLane()
	}
	j := c.newJob(l, handle)
	switch {
	case cl.node && a.decided:
		// The forwarded requests of one client must take effect in order, so these handlers run one
		// at a time. None waits in the lane of large jobs, where it would delay the other clients.
		forwarded := cl.forwardedQueue()
		forwarded.Acquire(func() {
			adminSmall.queue(workers, func() {
				j.run()
				forwarded.Release()
			})
		})
		return
	case !cl.node && a.cost.overlaps:
		j.releases = true
		c.conn.Hold()
	default:
		c.holdConnection()
	}
	l.queue(workers, j.run)
}

// forwardedQueue returns the queue of the requests that another node has forwarded over the connection.
func (cl *client) forwardedQueue() *work.Limiter {
	if cl.forwarded == nil {
		cl.forwarded = &work.Limiter{Max: 1}
	}
	return cl.forwarded
}

// resume continues the call with f on a worker. Any goroutine that owns the call may use it. A
// callback of a coordinator or of the quorum does so before it builds a long response.
func (c *call) resume(l lane, f func()) { l.queue(c.node.workers, c.newJob(l, f).run) }

// onAdmin returns a callback for a coordinator that passes its result to f on a worker for
// administration.
func onAdmin[T any](c *call, f func(T)) func(T) {
	return func(result T) { c.resume(c.adminLane(), func() { f(result) }) }
}

// respondBySize calls respond for a producer or consumer whose response has about size bytes. A long
// response is built on a worker, because the caller may be a shard or an event loop.
func (c *call) respondBySize(size int, respond func()) {
	if size > smallResponse {
		c.resume(clientLarge, respond)
	} else {
		respond()
	}
}

// holdConnection delays the further requests of a client until the call ends. Only the handler may
// call it, before it has passed the call on.
func (c *call) holdConnection() {
	if c.client.node || c.holds {
		return
	}
	c.holds = true
	if c.onLoop() {
		c.conn.Hold()
	} else {
		c.job.releases = false // offload has held the connection
	}
}

// onLoop tells a handler whether it runs on the event loop of the connection.
func (c *call) onLoop() bool { return c.job == nil }

// job is one stay of a call with the workers. It has its own copy of the fields that it needs
// afterwards, because the call may have ended when work returns.
type job struct {
	call           *call
	node           *common
	conn           *netio.Conn
	client         *client
	work           func()
	lane           lane
	releases       bool  // the connection continues when work has returned
	queuedAt       int64 // on the clock of recorder.Now
	spent          quotas.HandlerTime
	ended, charged atomic.Bool
}

func (c *call) newJob(l lane, work func()) *job {
	j := &job{call: c, node: c.node, conn: c.conn, client: c.client, work: work, lane: l, queuedAt: recorder.Now()}
	j.spent.Bucket = c.spent.Bucket
	return j
}

// run is the only place where a worker begins and ends its work for a request.
func (j *job) run() {
	j.spent.Began = time.Now()
	c := j.call
	c.job = j
	t := &c.reply.Trace
	t.Held = recorder.Worker
	t.HeldFor += recorder.At(j.spent.Began) - j.queuedAt
	workers := j.node.metrics.occupancyOf(j.lane)
	span := workers.BeginJob(t, j.queuedAt, recorder.At(j.spent.Began))
	j.work()
	workers.EndJob(span)
	j.ended.Store(true)
	j.charge()
	if j.releases {
		j.conn.Post(j.conn.Unhold)
	}
}

// traceEnd adds the time of a job that ends its call to the time that the call has waited for it.
func (j *job) traceEnd(t *recorder.Trace) {
	if !j.ended.Load() {
		t.HeldFor += int64(time.Since(j.spent.Began))
	}
}

// charge charges the time of the job to the quota request_percentage, and returns the wait in ms. It
// is called for the response and at the end of the job, and only the first call counts.
func (j *job) charge() int32 {
	if j.spent.Bucket == nil || j.charged.Swap(true) {
		return 0
	}
	wait := j.spent.Charge(j.node.now() * 1000)
	if wait > 0 {
		j.conn.Post(func() { j.node.quotas.Mute(j.conn, &j.client.budgets, wait) })
	}
	return quotas.Millis(wait)
}
