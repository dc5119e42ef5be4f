package telemetry

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/base/list"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

const (
	// mostInstances is the size of Kafka's table. A further instance evicts the one that was used
	// longest ago, which loses only its newest push and the limit of its rate.
	mostInstances = 16_384
	// idleInterval is the time after which a client without a subscription asks again, as in Kafka.
	idleInterval = 5 * time.Minute
	// longestMatched limits the client id that expressions see, because they run on an event loop.
	longestMatched = 1024
)

// Caller is the client of a request. ClientID may be a view of the request.
type Caller struct {
	ClientID  string
	Principal string
	Address   netip.AddrPort
	// Software is the name and the version from ApiVersions with a blank between them, or "".
	Software string
}

// software returns Kafka's placeholders for a client that has not named its software.
func (who *Caller) software() string { return cmp.Or(who.Software, "unknown unknown") }

// instanceKey has the principal, so that no user can push in the name of another one.
type instanceKey struct {
	id        wire.UUID
	principal string
}

// instance is the state of the conversation with one client.
type instance struct {
	key  instanceKey
	link list.Link[instance]
	used int64 // time of the newest request
	conversation
	newest *kept // nil before the first push
}

// conversation begins anew when the subscriptions change.
type conversation struct {
	of             *subscriptions
	subscriptionID int32
	interval       time.Duration
	wanted         bool // a subscription with metrics matches

	due        int64 // an earlier request is throttled
	mayPush    bool  // the first push may come at any time, because clients spread it
	mayAsk     bool  // the client was told that its subscription is outdated
	terminated bool
}

// lifetime returns how long an instance or a push is kept.
func lifetime(interval time.Duration, terminated bool) time.Duration {
	if terminated {
		return time.Minute
	}
	return max(time.Minute, 3*interval)
}

// wait makes the instance wait for an interval. The timers of clients may be a little early.
func (in *instance) wait(now int64) { in.due = now + int64(in.interval-in.interval/20) }

// Subscribe responds to GetTelemetrySubscriptions.
func (c *Collector) Subscribe(who *Caller, id wire.UUID) *wire.GetTelemetrySubscriptionsResponse {
	if id.IsZero() {
		id = wire.NewUUID(c.o.Random)
	}
	now := c.o.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	in := c.instanceLocked(who, id, now)
	if now < in.due && !in.mayAsk {
		return &wire.GetTelemetrySubscriptionsResponse{ErrorCode: wire.ThrottlingQuotaExceeded}
	}
	// The properties of the client may have changed, such as its port.
	metrics := in.subscribe(who)
	in.mayPush, in.mayAsk = true, false
	in.wait(now)
	return &wire.GetTelemetrySubscriptionsResponse{
		ClientInstanceID: id, SubscriptionID: in.subscriptionID, RequestedMetrics: metrics,
		PushIntervalMs: int32(in.interval.Milliseconds()), TelemetryMaxBytes: int32(c.o.MaxBytes), DeltaTemporality: true,
		AcceptedCompressionTypes: []int8{int8(record.Zstd), int8(record.LZ4), int8(record.Gzip), int8(record.Snappy)},
	}
}

// instanceLocked returns an instance with the present subscriptions. Without a subscription it is
// not kept.
func (c *Collector) instanceLocked(who *Caller, id wire.UUID, now int64) *instance {
	key, current := instanceKey{id, who.Principal}, c.current.Load()
	in := c.instances[key]
	if in == nil {
		in = &instance{key: key}
	}
	if in.of != current || current == nil {
		in.conversation = conversation{of: current, due: now}
		in.subscribe(who)
	}
	if current == nil {
		return in
	}
	if in.link.Linked() {
		c.byUse.Remove(&in.link)
	} else {
		if c.instances == nil {
			c.instances = map[instanceKey]*instance{}
		}
		if len(c.instances) == mostInstances {
			c.removeLocked(c.byUse.First())
			c.stats.EvictedInstances++
		}
		c.instances[key] = in
	}
	c.byUse.PushBack(in, &in.link)
	in.used = now
	return in
}

func (c *Collector) removeLocked(in *instance) {
	delete(c.instances, in.key)
	c.byUse.Remove(&in.link)
	c.dropPushLocked(in)
}

func (c *Collector) dropPushLocked(in *instance) {
	if in.newest != nil {
		c.series -= len(in.newest.series)
		in.newest = nil
	}
}

// subscribe combines all subscriptions that match the client, and returns their metrics. The id of
// the result is the same on all brokers, so a client may push to any of them.
func (in *instance) subscribe(who *Caller) (metrics []string) {
	in.interval = idleInterval
	if in.of != nil {
		properties := who.properties(in.key.id)
		for _, s := range in.of.all {
			if matches(s, &properties) {
				metrics, in.interval = append(metrics, s.Metrics...), min(in.interval, s.Interval)
			}
		}
	}
	slices.Sort(metrics)
	if metrics = slices.Compact(metrics); slices.Contains(metrics, "*") {
		metrics = []string{"*"}
	}
	in.wanted = len(metrics) > 0
	in.subscriptionID = int32(crc32.ChecksumIEEE(fmt.Append(nil, metrics, in.interval, in.key.id)))
	return metrics
}

func matches(s *config.Subscription, properties *[config.NumClientProperties]string) bool {
	for i, expression := range s.Match {
		if expression != nil && !expression.MatchString(properties[i]) {
			return false
		}
	}
	return true
}

// properties returns the texts that Kafka matches.
func (who *Caller) properties(id wire.UUID) [config.NumClientProperties]string {
	name, version, _ := strings.Cut(who.software(), " ")
	return [...]string{
		config.ClientID:              who.ClientID[:min(len(who.ClientID), longestMatched)],
		config.ClientInstanceID:      id.String(),
		config.ClientSoftwareName:    name,
		config.ClientSoftwareVersion: version,
		config.ClientSourceAddress:   javaAddress(who.Address.Addr().Unmap()),
		config.ClientSourcePort:      strconv.Itoa(int(who.Address.Port())),
	}
}

// javaAddress writes an address as Java does, which shortens no zeros of IPv6: 0:0:0:0:0:0:0:1.
func javaAddress(a netip.Addr) string {
	if !a.Is6() {
		return a.String()
	}
	groups := strings.Split(a.WithZone("").StringExpanded(), ":")
	for i, g := range groups {
		groups[i] = strings.TrimLeft(g[:3], "0") + g[3:]
	}
	return strings.Join(groups, ":")
}
