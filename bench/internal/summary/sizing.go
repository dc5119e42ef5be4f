package summary

import (
	"fmt"
	"math"
	"strings"
)

// SizingTable is the name of the table with the figures that only docs/production.md shows.
const SizingTable = "sizing"

// IOPSPoint has the write requests a second that each busy replica adds at a throughput.
type IOPSPoint struct {
	Rate float64 `json:"mb_per_second"`
	IOPS float64 `json:"iops"`
}

// Sizing has the CPU time of Millrace for one kind of load at several rates.
type Sizing struct {
	Label   string        `json:"label"`
	Batches bool          `json:"batches,omitempty"` // its rates are shown in MB/s, and not in records
	Points  []SizingPoint `json:"points"`
}

// SizingPoint is one run of a Sizing.
type SizingPoint struct {
	Rate  float64 `json:"rate"`  // records of 1,000 bytes a second
	Cores float64 `json:"cores"` // of all brokers together
}

// fit returns the straight line through the points by least squares: the cores without any rate, and
// the cores for each record a second. Neither is negative. It needs two different rates.
func (z Sizing) fit() (fixed, perRecord float64) {
	var rates, cores, squares, products float64
	for _, p := range z.Points {
		rates += p.Rate
		cores += p.Cores
		squares += p.Rate * p.Rate
		products += p.Rate * p.Cores
	}
	n := float64(len(z.Points))
	perRecord = max(0, (n*products-rates*cores)/(n*squares-rates*rates))
	fixed = (cores - perRecord*rates) / n
	if fixed < 0 {
		return 0, products / squares
	}
	return fixed, perRecord
}

// nodes returns the number of brokers in the runs. Each of them has stored every record.
func (z Sizing) nodes() float64 {
	if strings.Contains(z.Label, "three replicas") {
		return 3
	}
	return 1
}

// coefficients returns the fixed cores of one node, and its cores for each 10 MB/s of batches or
// each 1,000 single records a second.
func (z Sizing) coefficients() (fixed, variable float64) {
	fixed, perRecord := z.fit()
	records := 1000.0
	if z.Batches {
		records = 10_000
	}
	return hundredths(fixed / z.nodes()), hundredths(perRecord * records / z.nodes())
}

// hundredths rounds a coefficient as the page shows it, so that the example can be checked.
func hundredths(v float64) float64 { return math.Round(100*v) / 100 }

// sizing returns the table of the cores that a node needs for some loads.
func (s *Summary) sizing() string {
	rows := [][]string{{"load, with one group", "*fixed*", "*variable*", "measured cores of a node"}}
	for _, z := range s.table(SizingTable).Sizings {
		if len(z.Points) < 2 {
			rows = append(rows, []string{z.Label, "-", "-", "-"})
			continue
		}
		fixed, variable := z.coefficients()
		per, unit := "1,000/s", "k/s"
		if z.Batches {
			per, unit = "10 MB/s", " MB/s"
		}
		var measured []string
		for _, p := range z.Points {
			measured = append(measured, fmt.Sprintf("%.2f at %g%s", p.Cores/z.nodes(), p.Rate/1000, unit))
		}
		rows = append(rows, []string{z.Label, fmt.Sprintf("%.2f", fixed), fmt.Sprintf("%.2f per %s", variable, per), strings.Join(measured, ", ")})
	}
	return markdown(rows)
}
