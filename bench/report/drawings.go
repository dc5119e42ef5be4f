package report

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/report/chart"
	"github.com/millrace/millrace/internal/base/text"
)

// Drawing is a chart in a file of its own, to embed in a document. It has a background for light
// and dark themes.
type Drawing struct {
	Name string // name of the file
	SVG  string
}

const drawingWidth = 760

// Drawings returns all charts of the document: latency by percentile, resource usage, comparisons
// and sweeps.
func Drawings(d Document) (all []Drawing, err error) {
	cells, err := d.cells()
	if err != nil {
		return nil, err
	}
	names := map[string]int{}
	add := func(cell, what string, f chart.Chart, title, subtitle string) {
		file := fileName(cell) + "-" + what
		if names[file]++; names[file] > 1 { // two workloads with the same name
			file += fmt.Sprintf("-%d", names[file])
		}
		all = append(all, Drawing{file + ".svg", chart.File(f, drawingWidth, title, subtitle)})
	}
	for _, c := range cells {
		for _, of := range c.comparisons {
			if f, any := forest(of); any {
				add(c.name, fileName(of.B)+"-by-"+fileName(of.A), f, fmt.Sprintf("%s: %s compared with %s", c.heading(), of.B, of.A), of.Headline+".")
			}
		}
		if len(c.targets) == 0 {
			continue
		}
		under := c.subtitle()
		for _, of := range []struct{ key, file, title string }{
			{bench.LatencyEndToEnd, "e2e", "end-to-end latency"}, {bench.LatencyProduce, "produce", "produce latency"},
		} {
			if f, any := percentileCurve(c, of.key); any {
				add(c.name, of.file, f, c.heading()+": "+of.title+" by percentile", under)
			}
		}
		if f, any := bars(c); any {
			add(c.name, "used", f, c.heading()+": resource usage of the brokers", under)
		}
	}
	if f, any := forestOfCells(d.Comparisons); any {
		add("all", "compared", f, "All workloads", "The headline metric of each workload. An interval that contains 1 shows no significant difference.")
	}
	targets := d.targets(cells)
	for _, k := range d.knees() {
		add(k.name, "knee", k.chart(placeIn(targets)), k.title(), k.subtitle())
	}
	return all, nil
}

// heading returns the name of a workload in the title of a chart.
func (c *cell) heading() string {
	if len(c.targets) == 0 {
		return c.name
	}
	return titleOf(&c.targets[0].first().Spec)
}

// subtitle describes the load and the durability below a chart's title.
func (c *cell) subtitle() string {
	r := c.targets[0].first()
	s := "Closed loop"
	if r.Load.Asked > 0 {
		s = text.Thousands(int64(r.Load.Asked+0.5)) + " records/s, open loop"
	}
	s += fmt.Sprintf(", %s, %s a batch, %s, acks=%s.", valuesOf(&r.Spec),
		text.Counted(r.Spec.BatchRecords, "record"), text.Counted(r.Spec.Partitions, "partition"), r.Spec.Acks)
	for _, t := range c.targets {
		s += fmt.Sprintf(" %s: durability %s, %s.", t.name, cmp.Or(t.first().Target.Durability, "-"), text.Counted(len(t.runs), "run"))
		if t.saturated() > 0 {
			s += fmt.Sprintf(" %s was SATURATED: its latencies only show the length of its queue.", t.name)
		}
		if why := unsound(t.first()); why != "" {
			s += " NOT SOUND: " + why + "."
		}
	}
	return s
}

// fileName replaces characters that are not allowed in file names or URLs.
func fileName(text string) string {
	return strings.Map(func(r rune) rune {
		if (r >= 'a' && r <= 'z') || (r >= 'A' && r <= 'Z') || (r >= '0' && r <= '9') || r == '-' || r == '_' || r == '.' {
			return r
		}
		return '_'
	}, text)
}
