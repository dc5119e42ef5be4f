package report

import (
	"html"
	"strings"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/report/chart"
	"github.com/millrace/millrace/bench/trial"
	"github.com/millrace/millrace/internal/base/text"
)

func escape(text string) string { return html.EscapeString(text) }

// figure adds a chart to the page. It is drawn once for each width, because scaling would make the
// text unreadable.
func (p *page) figure(title, explained string, f chart.Chart, widths ...int) {
	p.put(`<figure><figcaption><h3>%s</h3>`, title)
	if explained != "" {
		p.put(`<p>%s</p>`, explained)
	}
	p.put(`</figcaption>`)
	for i, w := range widths {
		p.put(`<div class="w%d-%d">%s</div>`, i+1, len(widths), markup(chart.Inline(f, w, strings.TrimSpace(title+". "+explained))))
	}
	p.put(`</figure>`)
}

// section adds the section of a workload.
func (c *cell) section(p *page, i int) {
	p.put(`<section id="c%d"><h2>%s`, i, c.title())
	if _, known := trial.CellNamed(c.name); known && c.title() != c.name {
		p.put(` <span class="code">%s</span>`, c.name)
	}
	p.put(`</h2>`)
	if len(c.targets) == 0 {
		for _, of := range c.comparisons {
			findings(p, of)
		}
		p.put(`</section>`)
		return
	}
	if _, known := trial.CellNamed(c.name); known {
		p.put(`<p>%s</p>`, sentenceCase(c.what()))
	}
	if c.targets[0].first().Load.Attempted == 0 { // a start or the creation of a topic
		c.figures(p)
		p.put(`</section>`)
		return
	}
	p.put(`<p class="quiet">%s</p><dl class="facts">`, sentenceCase(load(c.targets[0].first())))
	for _, t := range c.targets {
		p.put(`<dt>%s</dt><dd>%s; %s</dd>`, t.name, durabilityText(t.first()), requests(t.first()))
	}
	p.put(`</dl>`)
	c.notes(p)
	c.figures(p)
	p.put(`<div class="pair">`)
	for _, of := range c.comparisons {
		p.put(`<div>`)
		findings(p, of)
		p.put(`</div>`)
	}
	const log = "The latency that a share of the records did not exceed. Both axes are logarithmic."
	if len(c.targets) == 1 {
		if f, any := percentileCurve(c, bench.LatencyProduce, bench.LatencyEndToEnd, bench.LatencyService); any {
			p.figure("Latency by percentile", log, f, 340, 620)
		}
	}
	if len(c.targets) == 1 {
		c.resources(p)
	} else if f, any := bars(c); any {
		p.figure("Resource usage of the brokers",
			"A whisker shows the range of all runs. The kernel can reclaim the memory of mapped files at any time.", f, 340, 620)
	}
	if len(c.targets) > 1 {
		for _, of := range []struct{ key, name string }{
			{bench.LatencyEndToEnd, "End-to-end latency by percentile"}, {bench.LatencyProduce, "Produce latency by percentile"},
		} {
			if f, any := percentileCurve(c, of.key); any {
				explained := log
				if len(c.targets[0].runs) > 1 {
					explained += " Thin lines are single runs."
				}
				p.figure(of.name, explained, f, 340, 620)
			}
		}
	}
	p.put(`</div>`)
	c.latencies(p)
	c.overTime(p)
	p.put(`</section>`)
}

// notes adds remarks about the figures. The reasons are folded.
func (c *cell) notes(p *page) {
	if notes := c.targets[0].first().Notes; len(notes) > 0 {
		p.put(`<details class="note"><summary>%s on the workload</summary><ul>`, text.Counted(len(notes), "note"))
		for _, note := range notes {
			p.put(`<li>%s</li>`, note)
		}
		p.put(`</ul></details>`)
	}
	for _, t := range c.targets {
		noted := map[string]bool{} // the first run with a remark represents the others
		for _, r := range t.runs {
			for _, m := range remarks(r) {
				// The top of the page counts the disturbed and the invalid runs.
				if noted[m.word] || m.word == "DISTURBED" || m.word == "INVALID" {
					continue
				}
				noted[m.word] = true
				p.put(`<details class="note bad"><summary><b>%s</b>: %s`, t.name, m.means)
				if n := t.saturated(); n > 0 && len(t.runs) > 1 && m.word == "SATURATED" {
					p.put(` (%d of %s)`, n, text.Counted(len(t.runs), "run"))
				}
				p.put(`</summary>%s</details>`, strings.Join(m.why, "; "))
			}
		}
		if r := t.first(); r.Interrupted {
			p.put(`<p class="note bad"><b>%s</b> has no valid run. Its figures below are those of an interrupted run.</p>`, t.name)
		} else if len(r.Invalid) > 0 {
			p.put(`<p class="note bad"><b>%s</b> has no valid run. Its figures below describe the load generator.</p>`, t.name)
		} else if n := len(t.unusable); n > 0 {
			p.put(`<p class="note"><b>%s</b>: the figures are those of %d of its %d runs.</p>`, t.name, len(t.runs), len(t.runs)+n)
		}
		if r := t.first(); len(r.Brokers) > 0 && len(r.Brokers) < r.Target.Nodes {
			p.put(`<p class="note"><b>%s</b>: %s.</p>`, t.name, measured(r))
		}
		if r := t.first(); r.Load.Asked == 0 {
			p.put(`<p class="note"><b>%s</b>: without a rate, each record waits for the previous ones (closed loop). `+
				`A stall then hides the records that it delayed, so these latencies are lower than at a fixed rate.</p>`, t.name)
		}
	}
}

// overTime adds a timeline for each target.
func (c *cell) overTime(p *page) {
	all := timelines(c)
	shown := 0
	for _, f := range all {
		for _, n := range f.Runs {
			shown += n
		}
	}
	if shown == 0 {
		return
	}
	const explained = "Darker fields contain more records, on a logarithmic scale. " +
		"The line shows the p99 of each second, and the dotted line the maximum. Delays of the machine itself are below."
	if len(all) == 1 {
		p.figure("Over time", explained, all[0], 340, 640, 1240)
		return
	}
	p.put(`<h3 class="alone">Over time</h3><p class="explained">%s All charts have the same axes.</p><div class="pair">`, explained)
	for i, f := range all {
		p.figure("Over time: "+c.targets[i].name, "", f, 340, 620)
	}
	p.put(`</div>`)
}

func sentenceCase(text string) string {
	if text == "" {
		return text
	}
	return strings.ToUpper(text[:1]) + strings.TrimSuffix(text[1:], ".") + "."
}
