package summary

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/bench/report/chart"
)

// CurveTable is the name of the table "Latency against load".
const CurveTable = "curve"

// OSSuffix ends the ids of the rows in which Millrace has the durability os.
const OSSuffix = "-os"

// curveChart is the path of the chart in the repository.
const curveChart = "docs/bench-load.svg"

const chartWidth = 760

// kneeRate is half of the bandwidth of the curve's volume in MB/s.
const kneeRate = 50 << 20 / 2 / 1_000_000

// CurvePoint has the rows "median" and "p99" at one rate, with and without OSSuffix.
type CurvePoint struct {
	Rate float64 `json:"mb_per_second"`
	Rows []Row   `json:"rows"`
}

// row returns the row with an id, or an empty one.
func (p CurvePoint) row(id string) *Row {
	if at := slices.IndexFunc(p.Rows, func(r Row) bool { return r.ID == id }); at >= 0 {
		return &p.Rows[at]
	}
	return new(Row)
}

// curveLines has the contenders of the curve. Millrace has the first colour.
var curveLines = []struct {
	name, idSuffix string
	broker, series int
}{{"Kafka, no fsync", "", 0, 1}, {"Millrace, fsync", "", 1, 0}, {"Millrace, no fsync", OSSuffix, 1, 2}}

var percentiles = []string{"median", "p99"}

// curveMarkdown returns a table for each percentile, with a row for each rate.
func curveMarkdown(points []CurvePoint) string {
	var tables []string
	for _, percentile := range percentiles {
		rows := [][]string{{percentile}}
		for _, line := range curveLines {
			rows[0] = append(rows[0], line.name)
		}
		for _, p := range points {
			rate := Row{Label: fmt.Sprint(p.Rate, " MB/s"), Disturbed: slices.ContainsFunc(p.Rows, func(r Row) bool { return r.Disturbed })}
			row := []string{rate.label()}
			for _, line := range curveLines {
				r := p.row(percentile + line.idSuffix)
				cell := format(r.mean(line.broker), "ms")
				if len(r.Pairs) > 1 {
					cell += " (" + r.span(line.broker) + ")"
				}
				row = append(row, cell+r.marks(line.broker))
			}
			rows = append(rows, row)
		}
		tables = append(tables, markdown(rows))
	}
	return strings.Join(tables, "\n")
}

// drawCurve draws the median of each contender, and its p99 below that.
func drawCurve(points []CurvePoint) string {
	var charts chart.Stack
	for _, percentile := range percentiles {
		knee := chart.Knee{What: percentile + " latency from produce to consume", Unit: "MB/s"}
		for _, line := range curveLines {
			drawn := chart.KneeLine{Name: line.name, Series: line.series}
			if line.broker == 1 && line.idSuffix == "" {
				drawn.Highest, drawn.Mark = kneeRate, ": knee at half of the disk's bandwidth,"
			}
			for _, p := range points {
				r := p.row(percentile + line.idSuffix)
				valid := !r.Behind[line.broker] && !r.Invalid[line.broker] && !r.starved(line.broker)
				if ms := r.mean(line.broker); ms > 0 {
					drawn.Points = append(drawn.Points, chart.KneePoint{Rate: p.Rate, Millis: ms, Held: valid, Told: format(ms, "ms")})
				}
			}
			knee.Lines = append(knee.Lines, drawn)
		}
		charts = append(charts, knee)
	}
	return chart.File(charts, chartWidth, "Latency against load",
		"One broker on a modelled cloud volume of 50 MiB/s. Lower is better. At a hollow point the broker fell behind, or the CPU was nearly full.")
}
