package main

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/bench/report/chart"
)

// cpuUsers names the fields of cpuShares. The first three belong to the run.
var cpuUsers = []struct {
	name  string
	share func(sample) float64
}{
	{"nodes", func(s sample) float64 { return s.CPU.Nodes }},
	{"generator", func(s sample) float64 { return s.CPU.Generator }},
	{"kernel", func(s sample) float64 { return s.CPU.Kernel }},
	{"other processes", func(s sample) float64 { return s.CPU.Others }},
	{"stolen", func(s sample) float64 { return s.CPU.Stolen }},
}

// axisLabel matches a label of the time axis of chart.Timeline.
var axisLabel = regexp.MustCompile(`(text-anchor="start" class="quiet">\d+) s<`)

// draw returns the chart as SVG.
func (r *result) draw() string {
	// A Timeline has a column for each second. In a run by minutes a column stands for a minute.
	byMinute, columns := r.Interval == 60, r.Interval
	if byMinute {
		columns = 1
	}
	line := func(name string, colour int, values []float64) chart.TrackLine {
		var wide []float64
		for _, v := range values {
			wide = append(wide, slices.Repeat([]float64{v}, columns)...)
		}
		return chart.TrackLine{Name: name, Class: fmt.Sprint("curve s", colour), Values: [][]float64{wide}}
	}
	var tracks []chart.Track
	for _, f := range figures {
		t := chart.Track{Name: f.name, Label: f.format}
		for i, s := range f.series(r.Samples) {
			for at, v := range s.values {
				if v == 0 {
					s.values[at] = math.NaN()
				}
			}
			t.Lines = append(t.Lines, line(cmp.Or(s.node, f.name), i, s.values))
		}
		tracks = append(tracks, t)
	}
	// On a linear axis one stall would flatten all other values of p99.
	if p99s := valuesOf(r.Samples, figures[0].ofSample); len(p99s) > 0 {
		tracks[0].Log = slices.Max(p99s) > 10*median(p99s)
	}
	percent := func(v float64) string { return chart.Count(v) + " %" }
	ours, others := chart.Track{Name: "CPU of the run", Label: percent}, chart.Track{Name: "CPU of others", Label: percent}
	for i, user := range cpuUsers {
		t := &ours
		if i >= 3 {
			t = &others
		}
		t.Lines = append(t.Lines, line(user.name, len(t.Lines), valuesOf(r.Samples, user.share)))
	}
	rate := chart.Track{Name: "MB/s of the stream", Label: chart.Count, High: 1.1 * r.Rate,
		Lines: []chart.TrackLine{line("MB/s", 0, valuesOf(r.Samples, func(s sample) float64 { return s.Rate }))}}
	// The use of the machine stands next to p99, which it may explain.
	timeline := chart.Timeline{Tracks: slices.Insert(tracks, 1, others, ours, rate), Runs: []int{len(r.Samples) * columns}}
	svg := chart.File(timeline, 760, fmt.Sprintf("Three nodes at %g MB/s for %s", r.Rate, r.span(len(r.Samples))),
		fmt.Sprintf("Commit %s. Retention, compaction and changing groups. CPU is a share of all processors.", r.Commit))
	if byMinute {
		svg = strings.ReplaceAll(axisLabel.ReplaceAllString(svg, "$1 min<"), "<title>second", "<title>minute")
	}
	return svg
}
