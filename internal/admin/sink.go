package admin

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"unicode/utf8"

	dto "github.com/prometheus/client_model/go"

	"github.com/millrace/millrace/internal/metric"
)

// sink receives the series of a scrape. A metric must have the same type, help and names of labels
// each time. The zero value is ready for use.
type sink struct {
	families map[string]*dto.MetricFamily // families by name
}

// gauge and counter write one series. labels are names and values in turn.
func (s *sink) gauge(name, help string, value float64, labels ...string) {
	s.add(dto.MetricType_GAUGE, name, help, labels).Gauge = &dto.Gauge{Value: &value}
}

func (s *sink) counter(name, help string, value float64, labels ...string) {
	s.add(dto.MetricType_COUNTER, name, help, labels).Counter = &dto.Counter{Value: &value}
}

// histogram writes durations in seconds.
func (s *sink) histogram(name, help string, c *metric.Counts, labels ...string) {
	h := &dto.Histogram{SampleCount: new(uint64(c.Count())), SampleSum: new(float64(c.Sum) / 1e9)}
	c.Octaves(func(bound, below int64) {
		h.Bucket = append(h.Bucket, &dto.Bucket{UpperBound: new(float64(bound) / 1e9), CumulativeCount: new(uint64(below))})
	})
	s.add(dto.MetricType_HISTOGRAM, name, help, labels).Histogram = h
}

// add returns a new series, which has no value yet.
func (s *sink) add(kind dto.MetricType, name, help string, labels []string) *dto.Metric {
	series := &dto.Metric{Label: make([]*dto.LabelPair, 0, len(labels)/2)}
	for pair := range slices.Chunk(labels, 2) {
		value := pair[1]
		// A group may have any name, and one invalid label would fail the whole scrape.
		if !utf8.ValidString(value) {
			value = strconv.Quote(value)
		}
		series.Label = append(series.Label, &dto.LabelPair{Name: new(pair[0]), Value: &value})
	}
	slices.SortFunc(series.Label, func(a, b *dto.LabelPair) int { return cmp.Compare(*a.Name, *b.Name) })
	family := s.families[name]
	if family == nil {
		if s.families == nil {
			s.families = map[string]*dto.MetricFamily{}
		}
		family = &dto.MetricFamily{Name: new(name), Help: new(help), Type: new(kind)}
		s.families[name] = family
	}
	family.Metric = append(family.Metric, series)
	return series
}

// sorted returns the metrics by name, and their series by the values of the labels. Of series with
// the same labels it keeps the first. The error then names one of these metrics.
func (s *sink) sorted() (families []*dto.MetricFamily, err error) {
	byLabels := func(a, b *dto.Metric) int {
		return slices.CompareFunc(a.Label, b.Label, func(a, b *dto.LabelPair) int { return cmp.Compare(*a.Value, *b.Value) })
	}
	for _, name := range slices.Sorted(maps.Keys(s.families)) {
		f := s.families[name]
		written := len(f.Metric)
		slices.SortStableFunc(f.Metric, byLabels)
		f.Metric = slices.CompactFunc(f.Metric, func(a, b *dto.Metric) bool { return byLabels(a, b) == 0 })
		if len(f.Metric) < written {
			err = fmt.Errorf("%s has several series with the same labels", name)
		}
		families = append(families, f)
	}
	return families, err
}

func number[N int | int32](n N) string { return strconv.Itoa(int(n)) }

func truth(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// milliseconds converts a duration in nanoseconds to Kafka's unit. Without data it is NaN.
func milliseconds(ns int64, some bool) float64 {
	if !some {
		return math.NaN()
	}
	return float64(ns) / 1e6
}
