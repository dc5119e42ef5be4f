package broker

import (
	"encoding/binary"
	"net/netip"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/base/work"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node/login"
	"github.com/millrace/millrace/internal/recorder"
	"github.com/millrace/millrace/internal/security/quota"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/wire"
)

// quotas limits the clients of this broker. A client over its quota gets its response at once, with
// the time for which it should wait. Meanwhile the broker does not read from its connection. So a
// throttled client takes no memory but that of its socket, and no event loop waits for it.
type quotas struct {
	table          quota.Table
	burst          int64 // µs
	mutationsBurst int64 // µs
}

func (q *quotas) configure(c *config.Config) {
	// A century of bursts is as good as any more, and sums with it do not overflow.
	micros := func(seconds int64) int64 { return min(seconds, 100*365*24*3600) * 1e6 }
	// Kafka averages over complete windows, which are all but the current one.
	q.burst = micros(max(c.Int64("quota.window.num")-1, 1) * c.Int64("quota.window.size.seconds"))
	q.mutationsBurst = micros(c.Int64("controller.quota.window.num") * c.Int64("controller.quota.window.size.seconds"))
}

// longestRequestThrottle is the longest wait for request_percentage in microseconds, as in Kafka.
const longestRequestThrottle = 1e6

// budgets has the buckets of a connection. The event loop of the connection owns it.
type budgets struct {
	changed  int64 // meta.Image.QuotasChangedAt of the quotas to which the buckets belong
	removals int64 // quota.Table.Removals before the buckets were looked up
	of       login.Principal
	clientID string
	produce  *quota.Bucket // nil: no quota
	fetch    *quota.Bucket
	request  *quota.Bucket
	until    int64 // the connection is muted until then, on the clock of fetchTimers
}

// budgets returns the buckets of the client, or nil if the cluster has no quotas. It must be called
// on the event loop of the connection.
func (c *call) budgets() *budgets {
	n, cl := c.node, c.client
	im := n.image()
	changed := im.QuotasChangedAt()
	if changed == 0 || cl.node {
		return nil
	}
	b, removals := &cl.budgets, n.quotas.table.Removals()
	if b.changed != changed || b.removals != removals || b.clientID != c.header.ClientID || b.of != cl.auth.Principal {
		b.changed, b.removals, b.of, b.clientID = changed, removals, cl.auth.Principal, string(append([]byte(nil), c.header.ClientID...))
		find := func(key string) *quota.Bucket {
			return n.quotas.table.Find(im, n.micros(c.conn), key, b.of.Name, b.clientID, n.quotas.burst)
		}
		b.produce, b.fetch, b.request = find(meta.ProducerByteRate), find(meta.ConsumerByteRate), find(meta.RequestPercentage)
	}
	return b
}

// micros returns the time for quotas. It must be called on the event loop of the connection.
func (n *Node) micros(conn *netio.Conn) int64 { return n.nowOn(conn) * 1000 }

// chargeProduce charges a produce request to the client and returns the wait for the response in
// ms.
func (c *call) chargeProduce() int32 {
	b := c.budgets()
	if b == nil || b.produce == nil {
		return 0
	}
	return c.mute(recorder.ProducerByteRate, b.produce.Use(c.node.micros(c.conn), float64(len(c.reply.Frame))))
}

// fetchQuota returns the bucket for the fetches of the client, or nil. It must be called before
// Frame returns, because the client ID is in the frame.
func (c *call) fetchQuota() *quota.Bucket {
	if b := c.budgets(); b != nil {
		return b.fetch
	}
	return nil
}

// fetchLimit returns the largest response that the quota b allows. A client with a small quota
// would otherwise ask for more than it may ever have.
func fetchLimit(b *quota.Bucket, limit int) int {
	if b != nil {
		return max(1, int(min(float64(limit), b.Burst())))
	}
	return limit
}

// chargeFetch charges a fetch response to the quota b. If that exceeds the quota, the client gets
// an empty response instead, which costs nothing, and the wait in ms. A client that owes nothing
// gets its response in any case, because one batch may exceed the whole quota.
func (c *call) chargeFetch(b *quota.Bucket, size int) (wait int32, empty bool) {
	if b == nil {
		return 0, false
	}
	now := c.node.micros(c.conn)
	if late := b.DelayFor(now, float64(size)); late > 0 && !b.Unused(now) {
		return c.mute(recorder.ConsumerByteRate, late), true
	}
	return c.mute(recorder.ConsumerByteRate, b.Use(now, float64(size))), false
}

// timed calls the handler and charges its time on the event loop to the client.
func (n *Node) timed(c *call, a *api, b *quota.Bucket) {
	began := time.Now()
	c.began, c.beganAt, c.budget = began, n.micros(c.conn), b
	conn, cl, reply := c.conn, c.client, c.reply // the call may be in use again when the handler returns
	a.handle(n, c)
	wait := min(b.Use(n.micros(conn), percent(time.Since(began))), longestRequestThrottle)
	reply.Trace.Throttles[recorder.RequestPercentage] = n.mute(conn, cl, wait)
}

// percent converts a time to the unit of request_percentage: 100 is a second of one thread.
func percent(d time.Duration) float64 { return d.Seconds() * 100 }

// mute stops reading from the client for a time in microseconds, and returns it in ms. It must be
// called on the event loop of the connection.
func (c *call) mute(q recorder.Quota, wait int64) int32 {
	ms := c.node.mute(c.conn, c.client, wait)
	c.reply.Trace.Throttles[q] = ms
	return ms
}

func (n *Node) mute(conn *netio.Conn, cl *client, wait int64) int32 {
	ms := (wait + 999) / 1000
	if ms <= 0 {
		return 0
	}
	until := n.fetchTimers.Now() + ms
	if until > cl.budgets.until {
		cl.budgets.until = until
		conn.Mute()
		// Shutdown fires these timers, so that requests which have arrived are answered.
		n.fetchTimers.Add(&work.Timer{Fire: func() {
			conn.Post(func() {
				if cl.budgets.until == until { // otherwise a longer wait has begun since
					conn.Unmute()
				}
			})
		}}, ms)
	}
	return int32(min(ms, 1<<31-1))
}

// throttle makes the response tell the client to wait for a time in microseconds, and stops reading
// from it meanwhile. Any goroutine may call it before the response is sent.
func (c *call) throttle(wait int64) {
	if wait <= 0 {
		return
	}
	c.throttled = max(c.throttled, int32(min((wait+999)/1000, 1<<31-1)))
	c.reply.Trace.Throttles[recorder.ControllerMutationRate] = c.throttled
	if !c.client.node {
		n, conn, cl := c.node, c.conn, c.client
		conn.Post(func() { n.mute(conn, cl, wait) })
	}
}

// throttleFirst has the first version of each API whose response begins with the throttle time. APIs
// that are missing here have it there in all versions.
var throttleFirst = map[int16]int16{
	wire.KeyProduce: never, wire.KeyFetch: never, // they write it themselves
	wire.KeyApiVersions: never, wire.KeyOffsetDelete: never, wire.KeyDescribeQuorum: never, wire.KeyWriteTxnMarkers: never, wire.KeySaslHandshake: never, wire.KeySaslAuthenticate: never,
	wire.KeyInitializeShareGroupState: never, wire.KeyReadShareGroupState: never, wire.KeyWriteShareGroupState: never,
	wire.KeyDeleteShareGroupState: never, wire.KeyReadShareGroupStateSummary: never,
	wire.KeyListOffsets: 2, wire.KeyMetadata: 3, wire.KeyOffsetCommit: 3, wire.KeyOffsetFetch: 3, wire.KeyFindCoordinator: 1, wire.KeyJoinGroup: 2,
	wire.KeyHeartbeat: 1, wire.KeyLeaveGroup: 1, wire.KeySyncGroup: 1, wire.KeyDescribeGroups: 1, wire.KeyListGroups: 1,
}

const never = 1<<15 - 1

// tellThrottled writes the throttle time into an encoded response, whose body begins at c.bodyAt.
func (c *call) tellThrottled() {
	if c.began != (time.Time{}) && c.reply.Framing() {
		wait := min(c.budget.DelayFor(c.beganAt, percent(time.Since(c.began))), longestRequestThrottle)
		c.throttled = max(c.throttled, int32((wait+999)/1000))
	}
	if c.throttled > 0 && c.header.Version >= throttleFirst[c.header.Key] && len(c.reply.Buf) >= c.bodyAt+4 {
		binary.BigEndian.PutUint32(c.reply.Buf[c.bodyAt:], uint32(c.throttled))
	}
}

// limitConnection is netio.Options.Throttle. It charges a new connection to the address of its
// client. As in Kafka a connection over the quota is not charged. Otherwise a client that goes on
// trying would never be admitted again.
func (n *Node) limitConnection(from netip.Addr) time.Duration {
	im := n.image()
	if im.QuotasChangedAt() == 0 {
		return 0
	}
	now := n.now() * 1000
	b := n.quotas.table.FindAddress(im, now, from, n.quotas.burst)
	if b == nil {
		return 0
	}
	wait := b.DelayFor(now, 1)
	if wait <= 0 {
		b.Use(now, 1)
	}
	return time.Duration(wait) * time.Microsecond
}

// mutations returns the bucket for created and deleted partitions of the client, or nil. It runs on
// the controller. now is in ms.
func (c *call) mutations(im *meta.Image, now int64) *quota.Bucket {
	if im.QuotasChangedAt() == 0 || c.caller.Principal == "" {
		return nil
	}
	n := c.node
	return n.quotas.table.Find(im, now*1000, meta.ControllerMutationRate, userOf(c.caller.Principal), c.header.ClientID, n.quotas.mutationsBurst)
}

// userOf returns the name of a principal without its type. Quotas have no type.
func userOf(principal string) string {
	_, name, _ := strings.Cut(principal, ":")
	return name
}

// repeatThrottle stops reading from a client that the controller has throttled. response is the
// controller's response, with its header.
func (n *Node) repeatThrottle(c *call, response []byte) {
	at := len(wire.AppendResponseHeader(nil, c.header.Key, c.header.Version, 0))
	if c.header.Version < throttleFirst[c.header.Key] || len(response) < at+4 {
		return
	}
	if ms := int32(binary.BigEndian.Uint32(response[at:])); ms > 0 {
		conn, cl := c.conn, c.client
		c.reply.Trace.Throttles[recorder.ControllerMutationRate] = ms
		conn.Post(func() { n.mute(conn, cl, int64(ms)*1000) })
	}
}

// mutationQuota accepts or refuses changes of a client's topics.
type mutationQuota struct {
	bucket *quota.Bucket // nil: no quota
	now    int64         // µs
	strict bool          // the version of the API knows THROTTLING_QUOTA_EXCEEDED
}

func (c *call) mutationQuota(im *meta.Image, now int64, strictSince int16) mutationQuota {
	return mutationQuota{c.mutations(im, now), now * 1000, c.header.Version >= strictSince}
}

const quotaExceeded = "The throttling quota has been exceeded."

// accept charges created or deleted partitions. It returns false if the quota was exceeded before.
func (m *mutationQuota) accept(partitions int) bool {
	if m.bucket == nil {
		return true
	}
	if m.strict && m.bucket.Spent(m.now) {
		return false
	}
	m.bucket.Use(m.now, float64(partitions))
	return true
}

// wait returns the time in microseconds until the client is within its quota again.
func (m *mutationQuota) wait() int64 {
	if m.bucket == nil {
		return 0
	}
	return m.bucket.DelayFor(m.now, 0)
}
