package e2e

import (
	"flag"
	"fmt"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/bench/report/chart"
	"github.com/millrace/millrace/internal/testing/brokertest"
)

var growthChart = flag.String("growth", "", "measure how costs grow, and draw them into this SVG file")

// TestGrowth measures one small record after the other on brokers of several sizes, and then their
// start after a clean stop. It is a benchmark and has no limits.
func TestGrowth(t *testing.T) {
	if *growthChart == "" {
		t.Skip("not asked for: make growth")
	}
	raiseFiles(t)
	costs := chart.BarFigure{Name: "CPU of a produce request", Label: chart.Millis}
	starts := chart.BarFigure{Name: "start to the first acknowledged record", Label: chart.Millis}
	for _, size := range []struct {
		name                                  string
		series, idle, written, producers, gib int
	}{
		{"1k partitions", 0, 1000, 10, 10, 0},
		{"10k partitions", 0, 10_000, 10, 10, 0},
		{"100k partitions", 0, 100_000, 10, 10, 0},
		{"1k written to", 1, 0, 1000, 10, 0},
		{"10k written to", 1, 0, 10_000, 10, 0},
		{"10 connections", 2, 0, 10, 10, 0},
		{"1k connections", 2, 0, 10, 1000, 0},
		{"1 GiB", 3, 0, 10, 10, 1},
		{"10 GiB", 3, 0, 10, 10, 10},
	} {
		t.Run(size.name, func(t *testing.T) {
			dir := t.TempDir()
			b := start(t, dir, 0)
			for i := range size.idle / 1000 {
				create(t, b, fmt.Sprint("idle-", i), 1000, nil)
			}
			create(t, b, "load", int32(size.written), map[string]string{"millrace.durability": "os"})
			oneToEach(t, b, "load", int32(size.written))
			for p := 0; size.gib > 0 && p < size.written; p++ {
				fillRaw(t, b, "load", int32(p), size.gib<<30/size.written)
			}
			conns := make([]*net.TCPConn, size.producers)
			for i := range conns {
				conns[i] = dial(b)
			}
			costs.Bars = append(costs.Bars, barOfThree(t, size.name, size.series, func() float64 {
				const requests = 30_000
				before := brokertest.CPU(t, b.Pid())
				for i := range requests {
					if got := produceTo(t, conns[i%len(conns)], "load", int32(i%size.written)); got.ErrorCode != 0 {
						t.Fatalf("%+v", got)
					}
				}
				return (brokertest.CPU(t, b.Pid()) - before).Seconds() * 1000 / requests
			}))
			starts.Bars = append(starts.Bars, barOfThree(t, size.name, size.series, func() float64 {
				began := time.Now()
				b.Stop()
				t.Logf("clean stop: %v", time.Since(began))
				began = time.Now()
				b = start(t, dir, 0)
				firstProduce(t, b, "load")
				return time.Since(began).Seconds() * 1000
			}))
			b.Stop()
		})
	}
	svg := chart.File(&chart.Bars{Figures: []chart.BarFigure{costs, starts}}, 860, "Costs by the size of a broker", "one small record after the other, page cache; median and range of three runs")
	if err := os.WriteFile(*growthChart, []byte(svg), 0o644); err != nil {
		t.Fatal(err)
	}
}

// barOfThree measures a time in ms three times.
func barOfThree(t *testing.T, name string, series int, measure func() float64) chart.Bar {
	ms := []float64{measure(), measure(), measure()}
	slices.Sort(ms)
	t.Logf("%.3f ms", ms)
	return chart.Bar{Name: name, Series: series, Low: ms[0], Value: ms[1], High: ms[2]}
}
