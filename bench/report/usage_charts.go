package report

import (
	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/report/chart"
)

// percentileCurve shows all targets of a cell in one chart. A single target is shown with several
// distributions.
func percentileCurve(c *cell, keys ...string) (f chart.Curve, any bool) {
	for _, t := range c.targets {
		for i, key := range keys {
			m := t.merged[key]
			if m == nil {
				continue
			}
			if len(keys) > 1 {
				f.Lines = append(f.Lines, m.line(m.name, i, false))
			} else {
				f.Lines = append(f.Lines, m.line(t.name, t.series, true))
			}
		}
	}
	return f, len(f.Lines) > 0
}

// resource is a figure of the brokers' resource usage.
type resource struct {
	name  string
	label func(float64) string
	of    func(*bench.Result) figure
}

// resources returns the figures in display order, for runs such as r.
func resources(r *bench.Result) []resource {
	size := func(v float64) string { return figure{v, true}.size() }
	u := usage(r)
	return []resource{
		{"CPU time for each GB " + u.verb, func(v float64) string { return digits(v) + " s" }, func(r *bench.Result) figure { return usage(r).perGigabyte }},
		{"Processors busy", digits, func(r *bench.Result) figure { return usage(r).cores }},
		{"Memory at the end", size, func(r *bench.Result) figure { return usage(r).anon }},
		{"Mapped files at the end", size, func(r *bench.Result) figure { return usage(r).file }},
	}
}

// resources shows the resource usage of a single target as numbers. Bars would all be full.
func (c *cell) resources(p *page) {
	var body [][]any
	for _, g := range resources(c.targets[0].first()) {
		if v, _, _ := c.targets[0].of(g.of); v.known {
			body = append(body, []any{g.name, g.label(v.value)})
		}
	}
	if len(body) > 0 {
		p.put(`<div>`)
		p.grid("Resource usage of the brokers", 1, []string{"figure", "median"}, body)
		p.put(`</div>`)
	}
}

// bars compares the resource usage of the brokers of a cell. The first bars are divided by thread.
func bars(c *cell) (f chart.Bars, any bool) {
	for _, g := range resources(c.targets[0].first()) {
		bars := chart.BarFigure{Name: g.name, Label: g.label}
		for _, t := range c.targets {
			value, low, high := t.of(g.of)
			if !value.known {
				continue
			}
			b := chart.Bar{Name: t.name, Series: t.series, Value: value.value}
			if len(t.runs) > 1 {
				b.Low, b.High = low, high
			}
			if len(f.Figures) == 0 {
				b.Parts = parts(t, value.value)
			}
			bars.Bars = append(bars.Bars, b)
		}
		if len(bars.Bars) > 0 {
			f.Figures = append(f.Figures, bars)
		}
	}
	return f, len(f.Figures) > 0
}

// parts divides a bar by the processor time of threads in the first run.
func parts(t *target, whole float64) (parts []chart.BarPart) {
	u := usage(t.first())
	rest := whole
	for i, th := range u.threads {
		if i == 4 || len(u.threads) < 2 || u.cores.value == 0 {
			break
		}
		p := chart.BarPart{Name: th.name, Value: min(rest, whole*th.cores/u.cores.value)}
		rest -= p.Value
		parts = append(parts, p)
	}
	if len(parts) > 0 && rest > whole/200 {
		parts = append(parts, chart.BarPart{Name: "other threads", Value: rest})
	}
	return parts
}
