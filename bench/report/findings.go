package report

import (
	"fmt"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/trial"
)

// figures shows the figures of cells without a load.
func (c *cell) figures(p *page) {
	for _, t := range c.targets {
		var body [][]any
		for _, name := range sortedKeys(t.first().Figures) {
			median, low, high := t.of(func(r *bench.Result) figure { v, known := r.Figures[name]; return figure{v, known} })
			cells := []any{name, median}
			if len(t.runs) > 1 {
				cells = append(cells, digits(low), digits(high))
			}
			body = append(body, cells)
		}
		if len(body) > 0 {
			p.grid(t.name, 1, []string{"figure", "median", "least", "most"}[:len(body[0])], body)
		}
	}
}

// findings shows the results of a comparison as a chart and as a table.
func findings(p *page, of *trial.Comparison) {
	if withoutVerdict(of) {
		return // the top of the page has the reasons
	}
	if f, any := forest(of); any {
		p.figure(of.B+" compared with "+of.A,
			fmt.Sprintf("Figures of %s divided by those of %s in the same pair of runs, with confidence intervals. "+
				"An interval that contains 1 shows no significant difference.", of.B, of.A), f, 340, 619)
	}
	var body [][]any
	for _, m := range of.Metrics {
		name := any(metricWords(m.Metric))
		if m.Headline {
			name = markup("<b>" + escape(metricWords(m.Metric)) + "</b> (headline)")
		}
		body = append(body, []any{name, withUnit(m.A, m.Unit), withUnit(m.B, m.Unit), m.Words})
	}
	p.put(`<details><summary>All comparisons in words</summary>`)
	p.grid(of.B+" compared with "+of.A, 1, []string{"metric", of.A, of.B, "finding"}, body)
	for _, n := range of.Notes {
		p.put(`<p class="note">%s</p>`, n)
	}
	p.put(`</details>`)
}
