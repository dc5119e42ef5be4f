package telemetry

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	common "go.opentelemetry.io/proto/slim/otlp/common/v1"
	otlp "go.opentelemetry.io/proto/slim/otlp/metrics/v1"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/node/diagnosis"
	"github.com/millrace/millrace/wire/record"
)

// Limits of one push. Whatever exceeds them is left out and counted.
const (
	mostSeriesOfInstance = 500
	longestSeries        = 512 // bytes of the name and the labels
	mostBrokers          = 32  // latencies of one role; the longest ones stay
	// A decoded message may need 50 times its size, so each metric is decoded on its own.
	largestMetric = 64 << 10
	deepestMetric = 16 // nested messages
	longestTime   = 24 * time.Hour
)

// ErrTooLarge is the error of Decode for a push above its limit.
var ErrTooLarge = errors.New("the metrics exceed the limit; raise it, or subscribe to fewer metrics")

// Kind says how the values of a series follow each other.
type Kind uint8

// The kinds of series.
const (
	Gauge      Kind = iota
	Delta           // a counter, of which a push has the growth since the previous one
	Cumulative      // a counter, of which a push has the total
)

// Series is one number of a client. The Collector adds up those of the kind Delta.
type Series struct {
	Name   string
	Labels string // such as partition=0,topic=orders
	Value  float64
	Kind   Kind
}

// Decoded is the content of a push.
type Decoded struct {
	Size    int // bytes that were decompressed
	Values  diagnosis.Values
	Series  []Series // all other numbers, sorted by name and labels
	Dropped int      // metrics and numbers that exceed a limit, are not valid, or are histograms
}

// Decode reads the metrics of a push, which are a MetricsData of OpenTelemetry. maxBytes limits
// them before and after their decompression. After an error only Size is valid.
func Decode(codec record.Codec, metrics []byte, maxBytes int) (*Decoded, error) {
	d := new(Decoded)
	if len(metrics) > maxBytes {
		return d, ErrTooLarge
	}
	if codec != record.None && len(metrics) > 0 {
		content, tooLarge, err := record.Decompress(nil, codec, metrics, int64(maxBytes))
		if tooLarge {
			return &Decoded{Size: maxBytes}, ErrTooLarge
		} else if err != nil {
			return &Decoded{Size: max(len(content), len(metrics))}, fmt.Errorf("decompress %s: %w", codec, err)
		}
		metrics = content
	}
	d.Size = len(metrics)
	// The fields are MetricsData.resource_metrics, ResourceMetrics.scope_metrics and
	// ScopeMetrics.metrics.
	if err := d.descend(metrics, []protowire.Number{1, 2, 2}); err != nil {
		return d, fmt.Errorf("the metrics are no MetricsData of OpenTelemetry: %w", err)
	}
	slices.SortStableFunc(d.Series, compareSeries)
	d.Series = slices.CompactFunc(d.Series, func(a, b Series) bool { return compareSeries(a, b) == 0 })
	return d, nil
}

// descend adds the metrics at the end of a path of fields.
func (d *Decoded) descend(message []byte, path []protowire.Number) error {
	if len(path) == 0 {
		d.addMetric(message)
		return nil
	}
	for len(message) > 0 {
		number, kind, tag := protowire.ConsumeTag(message)
		if tag < 0 {
			return protowire.ParseError(tag)
		}
		size := protowire.ConsumeFieldValue(number, kind, message[tag:])
		if size < 0 {
			return protowire.ParseError(size)
		}
		if number == path[0] && kind == protowire.BytesType {
			inner, _ := protowire.ConsumeBytes(message[tag:])
			if err := d.descend(inner, path[1:]); err != nil {
				return err
			}
		}
		message = message[tag+size:]
	}
	return nil
}

// addMetric leaves out a metric that is not valid, such as one with a label that is not UTF-8. An
// error would end the telemetry of the client for good.
func (d *Decoded) addMetric(message []byte) {
	var m otlp.Metric
	options := proto.UnmarshalOptions{DiscardUnknown: true, RecursionLimit: deepestMetric}
	if len(message) > largestMetric || options.Unmarshal(message, &m) != nil || (m.GetGauge() == nil && m.GetSum() == nil) {
		d.Dropped++
		return
	}
	points, kind := m.GetGauge().GetDataPoints(), Gauge
	if sum := m.GetSum(); sum != nil {
		points = sum.DataPoints
		if sum.AggregationTemporality == otlp.AggregationTemporality_AGGREGATION_TEMPORALITY_DELTA {
			kind = Delta
		} else if sum.IsMonotonic {
			kind = Cumulative
		}
	}
	for _, p := range points {
		value := p.GetAsDouble() + float64(p.GetAsInt())
		// Java sends NaN for the mean of no requests.
		if p.Value == nil || math.IsNaN(value) || math.IsInf(value, 0) || d.addValue(m.Name, p.Attributes, value) {
			continue
		}
		if len(d.Series) == mostSeriesOfInstance {
			d.Dropped++
		} else if labels := labelsOf(p.Attributes); len(m.Name)+len(labels) > longestSeries {
			d.Dropped++
		} else {
			d.Series = append(d.Series, Series{m.Name, labels, value, kind})
		}
	}
}

// addValue reports whether a metric is one of those that the rows are made from.
func (d *Decoded) addValue(name string, labels []*common.KeyValue, value float64) bool {
	var number *float64
	var duration *time.Duration
	if value >= 0 {
		number = &value
	}
	if value >= 0 && value <= float64(longestTime.Milliseconds()) {
		duration = new(time.Duration(value * float64(time.Millisecond)))
	}
	switch v := &d.Values; name {
	case diagnosis.QueueMetric:
		v.Queue = duration
	case diagnosis.BatchSizeMetric:
		v.BatchBytes = number
	case diagnosis.RetriesMetric:
		v.Retries = number
	case diagnosis.BetweenPollsMetric:
		v.BetweenPolls = duration
	case diagnosis.PollIdleMetric:
		v.PollIdle = number
	case diagnosis.ProduceLatencyMetric:
		// librdkafka sends 0 for no requests. Java also has a latency for each broker, which may be
		// 0.
		if value > 0 {
			d.addLatency(diagnosis.Producer, diagnosis.AllNodes, duration)
		}
	case diagnosis.ProducerLatencyMetric, diagnosis.ConsumerLatencyMetric:
		role := diagnosis.Producer
		if name == diagnosis.ConsumerLatencyMetric {
			role = diagnosis.Consumer
		}
		if node, ok := nodeOf(labels, value); ok {
			d.addLatency(role, node, duration)
		}
	default:
		return false
	}
	return true
}

// nodeOf returns the broker of a latency. Java writes node_id=node-1, franz-go node_id=1 and
// librdkafka node.id=1. Connections to bootstrap servers have negative ids.
func nodeOf(labels []*common.KeyValue, latency float64) (node int32, ok bool) {
	for _, l := range labels {
		if l.Key == "node_id" || (l.Key == "node.id" && latency > 0) { // librdkafka sends 0 for no requests
			id, err := strconv.ParseUint(strings.TrimPrefix(textOf(l.Value), "node-"), 10, 31)
			return int32(id), err == nil
		}
	}
	return 0, false
}

// addLatency adds the latency for a node. Of two for one node the lower one stays, because
// librdkafka has a second connection to a coordinator, whose requests wait for rebalances.
func (d *Decoded) addLatency(role diagnosis.Role, node int32, mean *time.Duration) {
	if mean == nil {
		return
	}
	all := d.Values.Latencies[role]
	if i := slices.IndexFunc(all, func(l diagnosis.Latency) bool { return l.Node == node }); i >= 0 {
		all[i].Mean = min(all[i].Mean, *mean)
		return
	}
	if all = append(all, diagnosis.Latency{Node: node, Mean: *mean}); len(all) > mostBrokers {
		shortest := slices.MinFunc(all, func(a, b diagnosis.Latency) int { return cmp.Compare(a.Mean, b.Mean) })
		all = slices.DeleteFunc(all, func(l diagnosis.Latency) bool { return l == shortest })
	}
	d.Values.Latencies[role] = all
}

// labelsOf returns the labels of a number in the order of their names.
func labelsOf(labels []*common.KeyValue) string {
	pairs := make([]string, len(labels))
	for i, l := range labels {
		pairs[i] = l.Key + "=" + textOf(l.Value)
	}
	slices.Sort(pairs)
	return strings.Join(pairs, ",")
}

// textOf returns a value as text. Lists and bytes have none.
func textOf(value *common.AnyValue) string {
	switch v := value.GetValue().(type) {
	case *common.AnyValue_StringValue:
		return v.StringValue
	case *common.AnyValue_IntValue:
		return strconv.FormatInt(v.IntValue, 10)
	case *common.AnyValue_BoolValue:
		return strconv.FormatBool(v.BoolValue)
	case *common.AnyValue_DoubleValue:
		return strconv.FormatFloat(v.DoubleValue, 'g', -1, 64)
	}
	return ""
}
