package report

import (
	"encoding/json"
	"io"
	"strings"
	"time"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/report/chart"
	"github.com/millrace/millrace/bench/trial"
	"github.com/millrace/millrace/internal/base/text"
)

// Page writes an HTML document without external resources. It is readable without its script and
// contains the data it was made from.
func Page(w io.Writer, d Document) error {
	cells, err := d.cells()
	if err != nil {
		return err
	}
	var p page
	title := d.title(cells)
	p.put(`<!doctype html><html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width,initial-scale=1"><title>%s</title>`,
		title)
	p.put(`<link rel="icon" href="data:,"><style>%s%s</style></head><body><header>`, markup(chart.Style(":root")), markup(pageStyle))
	p.put(`<p class="kind">Benchmark report</p>`)
	d.lead(cells).put(&p, &d)
	if len(cells) == 0 {
		p.leadFigure(d.knees()[0].chart(placeIn(d.targets(cells))), "Latency by rate")
	}
	d.soundness(&p, cells)
	if len(cells) == 1 {
		for _, of := range cells[0].comparisons {
			if !withoutVerdict(of) {
				p.put(`<p class="verdict">%s.</p>`, withoutCold(of))
			}
		}
	}
	many := len(cells) > 1 && len(d.Peaks) == 0
	if many {
		summary(&p, cells)
	}
	if len(cells) > 1 {
		overview(&p, cells)
	}
	p.put(`</header><main>`)
	if f, any := forestOfCells(d.Comparisons); any {
		p.put(`<section id="all"><h2>All workloads</h2>`)
		p.figure("Headline metric of each workload",
			"Ratio with its confidence interval. An interval that contains 1 shows no significant difference.", f, 340, 900)
		p.put(`</section>`)
	}
	for i, k := range d.knees() {
		k.section(&p, i, placeIn(d.targets(cells)), i > 0 || len(cells) > 0)
	}
	for i, c := range cells {
		c.section(&p, i)
	}
	d.environment(&p, cells)
	if err := d.data(&p); err != nil {
		return err
	}
	p.put(`</main><script>%s</script></body></html>`+"\n", markup(script))
	_, err = w.Write(p.Bytes())
	return err
}

// title returns a short title, which is also the name of the browser tab.
func (d *Document) title(cells []*cell) string {
	targets := d.targets(cells)
	who := strings.Join(targets, " and ")
	if len(targets) > 3 {
		who = text.Counted(len(targets), "target")
	}
	knees := d.knees()
	switch {
	case len(cells) == 1:
		return who + ", " + cells[0].title()
	case len(cells) == 0 && len(knees) == 1:
		return who + ", " + knees[0].title()
	}
	return who + ", " + text.Counted(len(cells)+len(knees), "workload")
}

// data embeds the documents in the page for further analysis.
func (d *Document) data(p *page) error {
	text, err := json.Marshal(struct {
		Results     []*bench.Result     `json:"results"`
		Comparisons []*trial.Comparison `json:"comparisons,omitempty"`
		Sweeps      []*trial.Swept      `json:"sweeps,omitempty"`
	}{d.Results, d.Comparisons, d.Sweeps}) // Marshal escapes <, > and &
	if err != nil {
		return err
	}
	p.put(`<section id="data"><h2>Data</h2><p>This page contains the result files with their histograms as JSON, in the element <code>#raw</code>. ` +
		`<button type="button" id="download" hidden>Save them as a file</button></p>`)
	p.put(`<p class="quiet">The last run began at %s.</p></section><script type="application/json" id="raw">%s</script>`,
		d.newest().UTC().Format("2006-01-02 15:04:05 UTC"), markup(text))
	return nil
}

// newest returns the start of the last run. The page contains no other date, so the same data
// always give the same page.
func (d *Document) newest() (t time.Time) {
	for _, r := range d.All() {
		if r.Started.After(t) {
			t = r.Started
		}
	}
	return t
}

// withoutCold returns the headline of a comparison without its mark of a cold JVM, which the
// conditions below the title name.
func withoutCold(of *trial.Comparison) string {
	return strings.NewReplacer("COLD JVM ("+of.A+"): ", "", "COLD JVM ("+of.B+"): ", "").Replace(of.Headline)
}
