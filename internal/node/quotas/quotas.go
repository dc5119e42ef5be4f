// Package quotas enforces the quotas of a node's clients. A client over its quota gets its response
// at once, with the time for which it should wait. Meanwhile the node does not read from its
// connection. So a throttled client takes no memory but that of its socket, and no event loop waits
// for it. Times are in microseconds, unless a comment says ms.
package quotas

import (
	"encoding/binary"
	"net/netip"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/base/work"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/security/quota"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/wire"
)

// A Limiter has the buckets of all clients of a node.
type Limiter struct {
	table                 quota.Table
	burst, mutationsBurst int64
	timers                *work.LoopTimers
	isSuspended           bool // see config.Rescue
}

// New returns a limiter. Its timers end the pauses of connections. A shutdown must fire them, so that
// requests which have arrived get their responses.
func New(c *config.Config, timers *work.LoopTimers) *Limiter {
	// The limit of 100 years keeps sums of a burst and a time from overflowing.
	micros := func(seconds int64) int64 { return min(seconds, 100*365*24*3600) * 1e6 }
	return &Limiter{
		// Kafka averages over complete windows, which are all but the current one.
		burst:          micros(max(c.Int64("quota.window.num")-1, 1) * c.Int64("quota.window.size.seconds")),
		mutationsBurst: micros(c.Int64("controller.quota.window.num") * c.Int64("controller.quota.window.size.seconds")),
		timers:         timers,
		isSuspended:    c.Bool(config.Rescue),
	}
}

// Applies reports whether this node has any quotas to enforce.
func (l *Limiter) Applies(im *meta.Image) bool { return im.QuotasChangedAt() != 0 && !l.isSuspended }

// Client has the buckets of a connection. The event loop of the connection owns it.
type Client struct {
	Produce, Fetch, Request *quota.Bucket  // nil: no quota
	Consumer                quota.Consumer // the connection's use of Fetch
	ProduceWait             int64          // the wait after the connection's last use of Produce

	changed        int64 // meta.Image.QuotasChangedAt of the quotas to which the buckets belong
	removals       int64 // quota.Table.Removals before the buckets were looked up
	user, clientID string
	until          int64 // the connection is muted until then, in ms on the clock of the timers
}

// Update looks the buckets of a connection up again if the quotas, the user or the client ID have
// changed. clientID may be a view of a frame.
func (l *Limiter) Update(c *Client, im *meta.Image, now int64, user, clientID string) {
	changed, removals := im.QuotasChangedAt(), l.table.Removals()
	if c.changed == changed && c.removals == removals && c.clientID == clientID && c.user == user {
		return
	}
	c.changed = changed
	c.removals = removals
	c.user = user
	c.clientID = strings.Clone(clientID)
	find := func(key string) *quota.Bucket { return l.table.Find(im, now, key, user, c.clientID, l.burst) }
	c.Produce = find(meta.ProducerByteRate)
	c.Fetch = find(meta.ConsumerByteRate)
	c.Request = find(meta.RequestPercentage)
}

// Millis rounds a wait up to ms, as responses have it.
func Millis(wait int64) int32 { return int32(min((wait+999)/1000, 1<<31-1)) }

// Mute stops reading from a connection for a time, and returns it in ms. It must be called on the
// event loop of the connection.
func (l *Limiter) Mute(conn *netio.Conn, c *Client, wait int64) int32 {
	ms := (wait + 999) / 1000
	if ms <= 0 {
		return 0
	}
	if until := l.timers.Now() + ms; until > c.until {
		c.until = until
		conn.Mute()
		l.timers.Of(conn.Loop()).Add(&work.Timer{Fire: func() {
			conn.Post(func() {
				if c.until == until { // otherwise a longer wait has begun since
					conn.Unmute()
				}
			})
		}}, ms)
	}
	return Millis(wait)
}

// FetchLimit returns the largest response that the quota b allows. A client with a small quota
// would otherwise ask for more than it may ever have.
func FetchLimit(b *quota.Bucket, now int64, limit int) int {
	if b != nil {
		return max(1, int(min(float64(limit), b.LargestResponse(now))))
	}
	return limit
}

// Address returns the bucket for new connections from an address, or nil.
func (l *Limiter) Address(im *meta.Image, now int64, from netip.Addr) *quota.Bucket {
	if !l.Applies(im) {
		return nil
	}
	return l.table.FindAddress(im, now, from, l.burst)
}

// ChargeConnection charges a new connection to the address of its client, and returns the wait. As in
// Kafka a connection over the quota is not charged. Otherwise a client that goes on trying would
// never be admitted again.
func (l *Limiter) ChargeConnection(im *meta.Image, now int64, from netip.Addr) time.Duration {
	b := l.Address(im, now, from)
	if b == nil {
		return 0
	}
	wait := b.DelayFor(now, 1)
	if wait <= 0 {
		b.Use(now, 1)
	}
	return time.Duration(wait) * time.Microsecond
}

// HandlerTime measures the time of a handler for the quota request_percentage.
type HandlerTime struct {
	Bucket  *quota.Bucket // nil: the quota does not apply
	Began   time.Time
	BeganAt int64 // Began on the clock of the quotas
}

// longestRequestThrottle is the longest wait for request_percentage, as in Kafka.
const longestRequestThrottle = 1e6

// percent returns the time so far in the unit of request_percentage: 100 is a second of one thread.
func (h *HandlerTime) percent() float64 { return time.Since(h.Began).Seconds() * 100 }

// Charge charges the time so far, and returns the wait.
func (h *HandlerTime) Charge(now int64) int64 {
	return min(h.Bucket.Use(now, h.percent()), longestRequestThrottle)
}

// Wait returns the wait that Charge would return now.
func (h *HandlerTime) Wait() int64 {
	return min(h.Bucket.DelayFor(h.BeganAt, h.percent()), longestRequestThrottle)
}

// Mutations accepts or refuses changes of a client's topics.
type Mutations struct {
	bucket *quota.Bucket // nil: no quota
	now    int64
	strict bool
}

// Exceeded is Kafka's message for THROTTLING_QUOTA_EXCEEDED.
const Exceeded = "The throttling quota has been exceeded."

// Mutations returns the quota of a client for created and deleted partitions. An empty principal has
// none. strict means that the version of the request knows THROTTLING_QUOTA_EXCEEDED.
func (l *Limiter) Mutations(im *meta.Image, now int64, principal, clientID string, strict bool) Mutations {
	if !l.Applies(im) || principal == "" {
		return Mutations{}
	}
	_, user, _ := strings.Cut(principal, ":") // quotas name no type of principal
	return Mutations{l.table.Find(im, now, meta.ControllerMutationRate, user, clientID, l.mutationsBurst), now, strict}
}

// Limited reports whether the client has a quota.
func (m *Mutations) Limited() bool { return m.bucket != nil }

// Accept charges created or deleted partitions. It returns false if the quota was exceeded before.
func (m *Mutations) Accept(partitions int) bool {
	if m.bucket == nil {
		return true
	}
	if m.strict && m.bucket.Spent(m.now) {
		return false
	}
	m.bucket.Use(m.now, float64(partitions))
	return true
}

// Wait returns the time until the client is within its quota again.
func (m *Mutations) Wait() int64 {
	if m.bucket == nil {
		return 0
	}
	return m.bucket.DelayFor(m.now, 0)
}

// throttleFirst has the first version of each API whose response begins with the throttle time. APIs
// that are missing here have it there in all versions.
var throttleFirst = map[int16]int16{
	wire.KeyProduce: never, wire.KeyFetch: never, // they write it themselves
	wire.KeyApiVersions: never, wire.KeyOffsetDelete: never, wire.KeyDescribeQuorum: never,
	wire.KeyWriteTxnMarkers: never, wire.KeySaslHandshake: never, wire.KeySaslAuthenticate: never,
	wire.KeyInitializeShareGroupState: never, wire.KeyReadShareGroupState: never, wire.KeyWriteShareGroupState: never,
	wire.KeyDeleteShareGroupState: never, wire.KeyReadShareGroupStateSummary: never,
	wire.KeyCreateDelegationToken: never, wire.KeyRenewDelegationToken: never, // see endsWithThrottle
	wire.KeyExpireDelegationToken: never, wire.KeyDescribeDelegationToken: never,
	wire.KeyListOffsets: 2, wire.KeyMetadata: 3, wire.KeyOffsetCommit: 3, wire.KeyOffsetFetch: 3, wire.KeyFindCoordinator: 1, wire.KeyJoinGroup: 2,
	wire.KeyHeartbeat: 1, wire.KeyLeaveGroup: 1, wire.KeySyncGroup: 1, wire.KeyDescribeGroups: 1, wire.KeyListGroups: 1,
}

const never = 1<<15 - 1

// Write puts a throttle time in ms into the encoded body of the response to a request, if the body
// begins or ends with that field.
func Write(request *wire.Header, body []byte, ms int32) {
	if request.Version >= throttleFirst[request.Key] && len(body) >= 4 {
		binary.BigEndian.PutUint32(body, uint32(ms))
	} else if tail := endsWithThrottle(request); tail > 0 && len(body) >= tail {
		binary.BigEndian.PutUint32(body[len(body)-tail:], uint32(ms))
	}
}

// endsWithThrottle returns the distance of the throttle time from the end of the response, or 0.
// The responses about delegation tokens have it as their last field.
func endsWithThrottle(request *wire.Header) int {
	switch {
	case request.Key < wire.KeyCreateDelegationToken || request.Key > wire.KeyDescribeDelegationToken:
		return 0
	case request.Version >= 2:
		return 4 + 1 // an empty list of tagged fields follows
	}
	return 4
}

// Read returns the throttle time in ms of an encoded response with its header, or 0.
func Read(request *wire.Header, response []byte) int32 {
	at := len(wire.AppendResponseHeader(nil, request.Key, request.Version, 0))
	if request.Version < throttleFirst[request.Key] || len(response) < at+4 {
		return 0
	}
	return int32(binary.BigEndian.Uint32(response[at:]))
}
