//go:build linux

package main

import (
	"context"
	"fmt"
	"time"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/internal/summary"
)

// curveRates has the MB/s of the points of the curve, which end near the volume's bandwidth. The
// sizing refers to that at 20 MB/s.
var curveRates = []float64{10, 20, 30, curveHighRate, 45}

// curveHighRate is the rate of the curve at which both brokers warm up.
const curveHighRate = 40

// curveLoad returns the workload at so many MB/s. All contenders have the same times at each rate.
func curveLoad(rate float64) bench.Spec {
	return bench.Spec{Rate: rate * 1e6 / valueBytes, BatchRecords: 16, Producers: 16, Partitions: 12, Warmup: 2 * time.Second, Duration: 4 * time.Second}
}

// latencyAgainstLoad measures the latency at several rates on a narrow volume. Each run has its own
// topic, whose deletion leaves no write-back to the next run.
func (s *session) latencyAgainstLoad(ctx context.Context) (t summary.Table, err error) {
	if err := s.needOwnClusters(ctx, ownClusters{name: summary.CurveTable, nodes: 1, profile: "narrow", volumeGiB: 3, separate: true}); err != nil {
		return t, err
	}
	for _, c := range s.brokers {
		if err := s.warm(ctx, c, load{label: "warm-up", spec: s.scaled(curveLoad(curveHighRate))}); err != nil {
			return t, err
		}
	}
	coldRates := 0
	for _, rate := range curveRates {
		variants := s.andOS(fmt.Sprint(rate, " MB/s"))
		part, err := s.measure(ctx, variants, fewPairs, latencies(), func(contender int) (*bench.Result, error) {
			kind, l := contenderLoad(variants, contender, load{spec: s.scaled(curveLoad(rate))})
			return s.runBesideDisks(ctx, kind, l)
		})
		if err != nil {
			return t, err
		}
		coldRates += len(part.Notes)
		t.Add(summary.Table{Curve: []summary.CurvePoint{{Rate: rate, Rows: part.Rows}}, Usage: part.Usage})
	}
	if coldRates > 0 {
		t.Notes = []string{fmt.Sprintf("At %d of the rates, Kafka's JIT compiler was still busy.", coldRates)}
	}
	return t, nil
}
