package telemetry

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/node/diagnosis"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

const (
	// An event loop decodes a push of up to smallPush bytes that has up to smallContent bytes of
	// content. Later responses of the connection would otherwise wait for a worker. A push of the
	// ready-made subscription has about 1 KiB of content.
	smallPush    = 4 << 10
	smallContent = 16 << 10

	// A node decodes bytesPerSecond of content. Each push counts as at least leastCharged bytes.
	bytesPerSecond = 8 << 20
	leastCharged   = 2 << 10

	mostSeries = 50_000 // largest number of series of all instances together
)

// kept is a push that was accepted. It is immutable.
type kept struct {
	diagnosis.Push // Age is not set
	at             int64
	series         []Series // sorted by compareSeries
}

func (k *kept) expired(now int64) bool {
	return time.Duration(now-k.at) > lifetime(k.Interval, k.Closed)
}

// A Push is a request that Admit has let in. Its metrics are not decoded yet.
type Push struct {
	c     *Collector
	in    *instance
	codec record.Codec
	kept
}

// Admit makes the checks of PushTelemetry that need no decoding, in Kafka's order. It returns nil
// and the code of the response, or a push for Small and Decode.
func (c *Collector) Admit(who *Caller, req *wire.PushTelemetryRequest) (*Push, wire.Code) {
	now := c.o.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	// Kafka reserves these two ids.
	if id := req.ClientInstanceID; id.IsZero() || id == (wire.UUID{15: 1}) {
		return nil, c.countLocked(wire.InvalidRequest)
	}
	in := c.instanceLocked(who, req.ClientInstanceID, now)
	code := in.admit(req, now)
	if code == wire.None && now < c.busyUntil {
		code = wire.ThrottlingQuotaExceeded
	}
	if code != wire.None || !in.wanted {
		return nil, c.countLocked(code)
	}
	client := diagnosis.Client{ID: strings.Clone(observe.ShortClientID(who.ClientID)), Principal: who.Principal, Host: who.Address.Addr().Unmap().String()}
	push := diagnosis.Push{Client: client, Instance: in.key.id.String(), Software: who.software(), Interval: in.interval, Closed: req.Terminating}
	return &Push{c: c, in: in, codec: record.Codec(req.CompressionType), kept: kept{Push: push, at: now}}, wire.None
}

func (in *instance) admit(req *wire.PushTelemetryRequest, now int64) (code wire.Code) {
	inTime := in.mayPush || now >= in.due
	switch {
	case in.terminated:
		return wire.InvalidRequest
	case !inTime && !req.Terminating:
		code = wire.ThrottlingQuotaExceeded
	case req.SubscriptionID != in.subscriptionID:
		code = wire.UnknownSubscriptionID
	case req.CompressionType < 0 || req.CompressionType > int8(record.Zstd):
		code = wire.UnsupportedCompressionType
	}
	if inTime {
		in.mayPush = false
		in.wait(now)
	}
	in.mayAsk = code == wire.UnknownSubscriptionID || code == wire.UnsupportedCompressionType
	in.terminated = req.Terminating && code == wire.None // the client may repeat a refused push
	return code
}

func (c *Collector) countLocked(code wire.Code) wire.Code {
	if c.stats.Pushes == nil {
		c.stats.Pushes = map[wire.Code]int64{}
	}
	c.stats.Pushes[code]++
	return code
}

// Small does the work of Decode if that takes little time. Otherwise done is false.
func (p *Push) Small(metrics []byte) (code wire.Code, done bool) {
	if len(metrics) > smallPush {
		return wire.None, false
	}
	d, err := Decode(p.codec, metrics, min(smallContent, p.c.o.MaxBytes))
	if err == ErrTooLarge && smallContent < p.c.o.MaxBytes {
		return wire.None, false
	}
	return p.end(d, err), true
}

// Decode decodes and keeps the metrics, and returns the code of the response. It may take long.
func (p *Push) Decode(metrics []byte) wire.Code {
	c := p.c
	c.mu.Lock()
	if c.o.Now() < c.busyUntil { // other pushes were admitted at the same time
		defer c.mu.Unlock()
		return c.countLocked(wire.ThrottlingQuotaExceeded)
	}
	c.mu.Unlock()
	return p.end(Decode(p.codec, metrics, c.o.MaxBytes))
}

func (p *Push) end(d *Decoded, err error) wire.Code {
	c, code := p.c, wire.None
	if err == ErrTooLarge {
		// After INVALID_RECORD, which Kafka sends for large content, the Java client never pushes
		// again (KAFKA-21076).
		code = wire.TelemetryTooLarge
	} else if err != nil {
		code = wire.InvalidRecord
	}
	now := c.o.Now()
	c.mu.Lock()
	// The budget of a second may be saved up.
	c.busyUntil = max(c.busyUntil, now-int64(time.Second)) + int64(max(d.Size, leastCharged))*int64(time.Second)/bytesPerSecond
	if err == nil && c.instances[p.in.key] == p.in {
		c.keepLocked(p, d)
	}
	logged := err != nil && now >= c.nextLog
	if logged {
		c.nextLog = now + int64(time.Minute)
	}
	c.countLocked(code)
	c.mu.Unlock()
	if logged {
		c.o.Log.Warn("a push of client metrics was refused", "clientID", p.ID, "client", p.Host, "software", p.Software, "err", err,
			"telemetry.max.bytes", c.o.MaxBytes)
	}
	return code
}

// keepLocked replaces the newest push of an instance.
func (c *Collector) keepLocked(p *Push, d *Decoded) {
	var before []Series
	if p.in.newest != nil {
		before = p.in.newest.series
	}
	series := withTotals(d.Series, before)
	room := min(mostSeriesOfInstance, mostSeries-c.series+len(before))
	c.stats.DroppedSeries += int64(d.Dropped + max(len(series)-room, 0))
	k := p.kept
	k.Values, k.series = d.Values, slices.Clone(series[:min(len(series), room)])
	c.series += len(k.series) - len(before)
	p.in.newest = &k
}

func compareSeries(a, b Series) int {
	return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.Labels, b.Labels))
}

// withTotals adds the totals of earlier pushes to the deltas of a new one. A total stays if the
// push lacks it, because some clients leave out a delta of 0.
func withTotals(pushed, before []Series) []Series {
	all := pushed
	for _, old := range before {
		if old.Kind != Delta {
			continue
		}
		if i, found := slices.BinarySearchFunc(all[:len(pushed)], old, compareSeries); !found {
			all = append(all, old)
		} else if all[i].Kind == Delta {
			all[i].Value += old.Value
		}
	}
	if len(all) > len(pushed) {
		slices.SortFunc(all, compareSeries)
	}
	return all
}
