// Package stall tells a slow broker from a stalled one, so that the timeout of a command limits the
// time without progress, and not the time of a whole transfer.
//
// The Kafka client sets one deadline for each request and each response, however large they are.
// The connections of a Monitor take the time until that deadline as the longest silence instead. A
// request that the broker may hold, such as JoinGroup, therefore keeps its longer limit. The time
// for which a broker throttles the client is not silence.
//
// A host that loses its power or its network closes no connection. A Monitor with failover has two
// rules that let the client's retries fit into the timeout. It gives a connection up after a
// quarter of the timeout, and it does so at once if the other brokers no longer list the silent
// one. A Monitor without failover skips only an unlisted seed that is silent during the handshake,
// and only if there are other seeds.
package stall

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// MostInFlight is the number of requests with records that the client sends to a broker before it
// waits for a response.
const MostInFlight = 5

// Monitor watches the connections of one client.
type Monitor struct {
	timeout  time.Duration
	failover bool
	silence  time.Duration // the client adds it to the time for which a broker may hold a request

	mu             sync.Mutex
	client         *kgo.Client
	seeds          []string
	brokers        map[string]*broker // by address
	addresses      map[int32]string   // by broker id
	slowestConnect time.Duration      // includes TLS and the login, but no DNS lookup; 0 before the first connection
	slowestLookup  time.Duration      // 0 until a name was resolved
	cluster        membership
	hasLargeFetch  bool
}

// Activity is what a Monitor has seen of a broker.
type Activity struct {
	// BusyUntil is the end of the broker's throttle, or the last time at which a slow transfer has
	// advanced or begun anew. It may be in the future.
	BusyUntil time.Time
	Requests  int // the number of Produce and Fetch requests that have ended, with or without success
	// Err names the broker and its last network error. It is nil if the broker has recovered.
	Err error
	// FailingFor is the time for which the broker has made no progress. It is 0 without Err.
	FailingFor time.Duration
}

// broker is the state of one address.
type broker struct {
	throttledUntil time.Time
	transferredAt  time.Time     // the last time at which a slow transfer has advanced
	stalledAt      time.Time     // the last time at which a silent connection was given up
	lookup         time.Duration // the DNS lookup of the last connection
	requests       int
	failures       int // consecutive Produce and Fetch requests that have failed
	err            error
	failingSince   time.Time
}

// NewMonitor returns a monitor for one client. With failover the client repeats requests that the
// broker may still carry out, so it must send only requests for which that does no harm.
func NewMonitor(timeout time.Duration, failover bool) *Monitor {
	m := &Monitor{timeout: timeout, failover: failover, silence: timeout, brokers: map[string]*broker{}, addresses: map[int32]string{}}
	if failover {
		m.silence = max(timeout/4, min(timeout, time.Second))
	}
	return m
}

// Options returns the options of the client. It must also open its connections with Dial.
func (m *Monitor) Options() []kgo.Opt {
	options := []kgo.Opt{kgo.WithHooks(m), overhead(m.silence)}
	if !m.failover {
		return options
	}
	return append(options,
		kgo.ProduceRequestTimeout(min(max(m.silence, 100*time.Millisecond), 10*time.Second)),
		// The client tries 20 times, which must last for the timeout, and no pause may use it up.
		kgo.RetryBackoffFn(func(failures int) time.Duration {
			return min(125*time.Millisecond<<min(failures, 6), max(m.timeout/10, 250*time.Millisecond))
		}))
}

// WithoutEarlyRetries returns the option with which a silent broker gets the whole timeout, as long
// as the cluster lists it. A producer without idempotence would store a repeated batch twice.
func (m *Monitor) WithoutEarlyRetries() kgo.Opt { return overhead(m.timeout) }

// overhead keeps RequestTimeoutOverhead in the range that the client accepts.
func overhead(d time.Duration) kgo.Opt {
	return kgo.RequestTimeoutOverhead(min(max(d, 100*time.Millisecond), 15*time.Minute))
}

// Activity returns the state of a broker. It is zero for one that the client has not used.
func (m *Monitor) Activity(id int32) Activity {
	m.mu.Lock()
	defer m.mu.Unlock()
	b := m.brokers[m.addresses[id]]
	if b == nil {
		return Activity{}
	}
	a := Activity{BusyUntil: b.busyUntil(), Requests: b.requests}
	if b.err != nil {
		a.Err = fmt.Errorf("broker %d at %s does not respond: %w", id, m.addresses[id], b.err)
		a.FailingFor = max(time.Since(latest(b.failingSince, a.BusyUntil)), 0)
	}
	return a
}

// HasLargeFetch reports whether the response to a fetch has exceeded the limit of the client. The client's
// error does not tell that, because it is the same for an address that speaks another protocol.
func (m *Monitor) HasLargeFetch() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.hasLargeFetch
}

// BusyUntil returns the latest Activity.BusyUntil of all brokers.
func (m *Monitor) BusyUntil() (until time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, b := range m.brokers {
		until = latest(until, b.busyUntil())
	}
	return until
}

func (b *broker) busyUntil() time.Time { return latest(b.throttledUntil, b.transferredAt) }

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func (m *Monitor) brokerLocked(address string) *broker {
	if m.brokers[address] == nil {
		m.brokers[address] = new(broker)
	}
	return m.brokers[address]
}

// describedLocked returns the broker of a hook, and remembers its id.
func (m *Monitor) describedLocked(meta kgo.BrokerMetadata) *broker {
	address := joinAddress(meta.Host, meta.Port)
	m.addresses[meta.NodeID] = address
	return m.brokerLocked(address)
}

// joinAddress returns an address in the form in which the client dials it.
func joinAddress(host string, port int32) string {
	return net.JoinHostPort(host, strconv.Itoa(int(port)))
}

var (
	_ kgo.HookNewClient      = (*Monitor)(nil)
	_ kgo.HookBrokerConnect  = (*Monitor)(nil)
	_ kgo.HookBrokerE2E      = (*Monitor)(nil)
	_ kgo.HookBrokerThrottle = (*Monitor)(nil)
)

// OnNewClient implements kgo.HookNewClient.
func (m *Monitor) OnNewClient(client *kgo.Client) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.client = client
	m.seeds, _ = client.OptValue(kgo.SeedBrokers).([]string)
}

// OnBrokerConnect implements kgo.HookBrokerConnect.
func (m *Monitor) OnBrokerConnect(meta kgo.BrokerMetadata, took time.Duration, _ net.Conn, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	b := m.describedLocked(meta)
	if err == nil {
		m.slowestConnect = max(m.slowestConnect, took-b.lookup)
	} else if !isCancellation(err) {
		b.fail(err, took)
	}
}

// OnBrokerE2E implements kgo.HookBrokerE2E.
func (m *Monitor) OnBrokerE2E(meta kgo.BrokerMetadata, key int16, e2e kgo.BrokerE2E) {
	m.mu.Lock()
	defer m.mu.Unlock()
	b, err := m.describedLocked(meta), e2e.Err()
	hasRecords := key == kmsg.Produce.Int16() || key == kmsg.Fetch.Int16() || key == kmsg.ShareFetch.Int16()
	if hasRecords {
		b.requests++
	}
	switch {
	case err == nil && (hasRecords || b.failures == 0): // a broken path may still pass small responses
		b.failures, b.err = 0, nil
	case err != nil && hasRecords && !isCancellation(err):
		b.failures++
		// The client has no exported error for this.
		m.hasLargeFetch = m.hasLargeFetch || strings.Contains(err.Error(), "response exceeds BrokerMaxReadBytes")
		b.fail(err, e2e.DurationE2E())
	}
}

// OnBrokerThrottle implements kgo.HookBrokerThrottle.
func (m *Monitor) OnBrokerThrottle(meta kgo.BrokerMetadata, throttle time.Duration, afterResponse bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	b := m.describedLocked(meta)
	if afterResponse {
		b.throttledUntil = latest(b.throttledUntil, time.Now().Add(throttle))
	}
}

func isCancellation(err error) bool {
	return errors.Is(err, context.Canceled) || errors.Is(err, kgo.ErrClientClosed)
}

// fail records an attempt that has failed after the time took.
func (b *broker) fail(err error, took time.Duration) {
	if b.err == nil {
		b.failingSince = time.Now().Add(-took)
	}
	b.err = err
}

func (m *Monitor) noteLookup(address string, took time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.brokerLocked(address).lookup = took
	if _, err := netip.ParseAddrPort(address); err != nil {
		m.slowestLookup = max(m.slowestLookup, took)
	}
}

// lookupAllowance returns the time for which a DNS lookup does not count as silence. Each lookup takes
// 5 s while the first name server is down, whereas one name that hangs must leave the client the time
// to try another broker.
func (m *Monitor) lookupAllowance() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return 2 * m.slowestLookup
}

func (m *Monitor) noteTransfer(address string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.brokerLocked(address).noteTransfer()
}

// noteTransfer records that a slow transfer has advanced. That is no progress on a path that breaks
// each transfer before its end.
func (b *broker) noteTransfer() {
	if b.failures <= MostInFlight {
		b.transferredAt = time.Now()
	}
}

// noteEstablished takes the first bytes on a connection, and returns the time until which that gets
// the whole timeout. If the replacement of a stalled connection is silent, too, the broker is
// probably slow, and further short attempts would never get a response. For the same reason a
// request with records that was given up early begins its timeout anew.
func (m *Monitor) noteEstablished(address string) (patientUntil time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	b := m.brokerLocked(address)
	if b.failures > 0 && b.transferredAt.Before(b.stalledAt) {
		b.noteTransfer()
	}
	return b.stalledAt.Add(2 * m.timeout)
}

// isStalled reports whether to give up a connection that has been silent since a time. allowed is
// the limit that the client has set. A distant broker gets more, and so does the first connection.
// isNew means that the broker has not responded to the handshake, so it has no request.
func (m *Monitor) isStalled(address string, since time.Time, allowed time.Duration, patient, isNew bool) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	b := m.brokerLocked(address)
	silent := time.Since(latest(since, b.throttledUntil))
	margin := m.timeout - m.silence
	if m.slowestConnect > 0 && !patient {
		margin = min(margin, 2*m.slowestConnect)
	}
	mayAskAnother := m.failover || (isNew && m.isSpareSeedLocked(address))
	if silent < allowed+margin && !(mayAskAnother && m.hasLeftLocked(address, silent)) {
		return false
	}
	b.stalledAt = time.Now()
	return true
}

// isSpareSeedLocked reports whether an address is one of several seeds. The client sends some requests
// to each seed in turn, also after it knows the brokers.
func (m *Monitor) isSpareSeedLocked(address string) bool {
	return len(m.seeds) > 1 && slices.Contains(m.seeds, address)
}
