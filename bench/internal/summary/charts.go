package summary

import (
	"strings"

	"github.com/millrace/millrace/bench/report/chart"
)

// Paths of the charts in the repository.
const (
	curveChart    = "docs/bench-curve.svg"
	defaultsChart = "docs/bench-defaults.svg"
)

const chartWidth = 760

// series gives Millrace the first colour.
func series(broker int) int { return 1 - broker }

// drawCurve must only be called for a summary whose page could be made.
func (s *Summary) drawCurve() string {
	f := chart.Knee{What: "99 % arrive within"}
	for i, c := range s.Tables["curve"].Curves {
		line := chart.KneeLine{Name: brokers[i], Series: series(i), Highest: c.Knee, Mark: ": knee at"}
		if c.Bounded != "broker" {
			line.Mark = ": no knee up to"
		}
		for _, p := range c.Points {
			if p.P99 > 0 {
				line.Points = append(line.Points, chart.KneePoint{Rate: p.Rate, Millis: p.P99, Held: p.KeptUp && !p.Invalid, Told: format(p.P99, "ms")})
			}
		}
		f.Lines = append(f.Lines, line)
	}
	return chart.File(f, chartWidth, "Latency from produce to consume, by rate", "Default settings, one node, values of 1,000 bytes in batches of 16.")
}

// drawDefaults must only be called for a summary whose page could be made.
func (s *Summary) drawDefaults() string {
	var f chart.Bars
	rows, _ := s.quoted()
	for _, r := range rows {
		g := chart.BarFigure{Name: strings.ToUpper(r.Label[:1]) + r.Label[1:], Label: func(v float64) string { return format(v, r.Unit) }}
		for i, name := range brokers {
			if r.Invalid[i] {
				name += invalidMark
			}
			g.Bars = append(g.Bars, chart.Bar{Name: name, Series: series(i), Value: r.mean(i)})
		}
		f.Figures = append(f.Figures, g)
	}
	return chart.File(f, chartWidth, "Default settings, one node", "A longer bar is better only in the first figure.")
}
