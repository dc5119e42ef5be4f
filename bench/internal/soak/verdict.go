package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/bench/report/chart"
)

// figure is a series of values that must not grow.
type figure struct {
	name   string
	format func(float64) string
	// The figure may grow by this share of its early value or by this amount, whichever is more.
	share, amount float64
	// One of the two is set.
	ofSample func(sample) float64
	ofNode   func(node) int64
}

var figures = []figure{
	{name: "p99 from produce to consume", format: chart.Millis, share: 1, amount: 1, ofSample: func(s sample) float64 { return s.P99 }},
	{name: "private memory", format: chart.Bytes, share: 0.2, amount: 8e6, ofNode: func(n node) int64 { return n.Memory }},
	{name: "descriptors", format: chart.Count, share: 0.1, amount: 10, ofNode: func(n node) int64 { return n.Descriptors }},
	{name: "mappings", format: chart.Count, share: 0.1, amount: 20, ofNode: func(n node) int64 { return n.Mappings }},
	{name: "goroutines", format: chart.Count, share: 0.1, amount: 10, ofNode: func(n node) int64 { return n.Goroutines }},
	// Go keeps each thread that a burst of system calls has needed.
	{name: "threads", format: chart.Count, share: 0.25, amount: 8, ofNode: func(n node) int64 { return n.Threads }},
	{name: "disk use", format: chart.Bytes, share: 0.15, amount: 32e6, ofNode: func(n node) int64 { return n.Disk }},
	{name: "private memory of the generator", format: chart.Bytes, share: 1, amount: 256e6,
		ofSample: func(s sample) float64 { return float64(s.GeneratorMemory) }},
}

// series holds the values of a figure by sample.
type series struct {
	node   string // "" for a figure of the whole run
	values []float64
}

func (f figure) series(samples []sample) (all []series) {
	if f.ofNode == nil {
		return []series{{values: valuesOf(samples, f.ofSample)}}
	}
	for i := range nodeCount {
		all = append(all, series{fmt.Sprint("node ", i+1), valuesOf(samples, func(s sample) float64 { return float64(f.ofNode(s.Nodes[i])) })})
	}
	return all
}

func (f figure) label(s series) string {
	if s.node == "" {
		return f.name
	}
	return f.name + ", " + s.node
}

func (f figure) limit(early float64) float64 { return early + max(f.share*early, f.amount) }

func valuesOf(samples []sample, value func(sample) float64) (values []float64) {
	for _, s := range samples {
		values = append(values, value(s))
	}
	return values
}

const (
	// The warm-up is a sixth of the run, and at least this long.
	shortestWarmUp = 2 * time.Minute
	// heldShare is the share of the rate that the stream must reach over the whole run.
	heldShare = 0.99
)

// parts returns the first sample after the warm-up, and the number of samples in the early and in
// the late part. These are the first and the last third of the run after the warm-up. The length is
// 0 if the run is too short.
func (r *result) parts() (first, length int) {
	n := len(r.Samples)
	first = max(n/6, (int(shortestWarmUp.Seconds())+r.Interval-1)/r.Interval)
	if length = (n - first) / 3; length < 2 {
		return 0, 0
	}
	return first, length
}

// medians returns the medians of the two parts, so that single slow minutes do not count as drift.
// ok is false if the run is too short.
func (r *result) medians(values []float64) (early, late float64, ok bool) {
	first, length := r.parts()
	if length == 0 {
		return 0, 0, false
	}
	return median(values[first : first+length]), median(values[len(values)-length:]), true
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

func sum(samples []sample, value func(sample) float64) (total float64) {
	for _, s := range samples {
		total += value(s)
	}
	return total
}

func (r *result) mean(value func(sample) float64) float64 {
	return sum(r.Samples, value) / float64(len(r.Samples))
}

// failures returns a sentence for each check that the run has failed.
func (r *result) failures() (found []string) {
	for _, e := range r.Errors {
		found = append(found, fmt.Sprintf("Error: %s.", e))
	}
	switch {
	case r.Stream == nil:
		found = append(found, "The run has not reached its end, so its records are not verified.")
	case !r.Stream.Intact():
		found = append(found, fmt.Sprintf("The stream is not intact: %v.", r.Stream))
	}
	if _, length := r.parts(); length == 0 {
		found = append(found, "The run is too short for a verdict on drift, which needs 8 minutes.")
	}
	if len(r.Samples) == 0 {
		return found
	}
	if rate := r.mean(func(s sample) float64 { return s.Rate }); rate < heldShare*r.Rate {
		found = append(found, fmt.Sprintf("The stream reached %.1f of %g MB/s. Choose a lower RATE if the machine is the limit.", rate, r.Rate))
	}
	if slices.ContainsFunc(r.Samples, func(s sample) bool { return s.CPU.Nodes == 0 }) {
		found = append(found, "Not seen: the CPU time.")
	}
	for i, n := range r.Samples[len(r.Samples)-1].Nodes {
		if n.ISRShrinks > 0 {
			found = append(found, fmt.Sprintf("Node %d has taken a replica out of an ISR %d times.", i+1, n.ISRShrinks))
		}
	}
	return slices.Concat(found, r.drifts(), r.idleWork())
}

func (r *result) drifts() (found []string) {
	for _, f := range figures {
		for _, s := range f.series(r.Samples) {
			early, late, ok := r.medians(s.values)
			if i := slices.Index(s.values, 0); i >= 0 {
				found = append(found, fmt.Sprintf("Not seen: %s, first in sample %d.", f.label(s), i+1))
			} else if ok && late > f.limit(early) {
				found = append(found, fmt.Sprintf("Drift: %s, from %s to %s.", f.label(s), f.format(early), f.format(late)))
			}
		}
	}
	return found
}

// idleWork checks that retention, compaction and the groups still work in the last quarter of the
// run. A log that nothing shortens grows by at least the bytes that are written to it.
func (r *result) idleWork() (found []string) {
	from := len(r.Samples) * 3 / 4
	last := r.Samples[from:]
	for topic, work := range [2]string{streamTopic: "Retention", compactedTopic: "Compaction"} {
		written := sum(last, func(s sample) float64 { return float64(s.Written[topic]) })
		for i, n := range last[len(last)-1].Nodes {
			growth := n.LogBytes[topic]
			if from > 0 {
				growth -= r.Samples[from-1].Nodes[i].LogBytes[topic]
			}
			if n.LogBytes[topic] == 0 {
				found = append(found, fmt.Sprintf("Not seen: the size of the topic %s, node %d.", topicNames[topic], i+1))
			} else if written == 0 || float64(growth) > written/2 {
				found = append(found, fmt.Sprintf("%s on node %d removed less than half of the %s of the last quarter.", work, i+1, chart.Bytes(written)))
			}
		}
		if sum(last, func(s sample) float64 { return float64(s.GroupJoins[topic]) }) == 0 {
			found = append(found, fmt.Sprintf("No new member of the group %s read a record in the last quarter.", groupNames[topic]))
		}
	}
	return found
}
