//go:build linux

package audit

import (
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"testing"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

var turnBucket = regexp.MustCompile(`millrace_loop_turn_cpu_seconds_bucket\{.*le="([^"]+)".*\} (\S+)`)

// turns is the histogram of the CPU time of the turns of all event loops. It maps the upper bound of
// a bucket in seconds to the cumulative count.
type turns map[float64]float64

func (n *node) scrapeTurns(t *testing.T) turns {
	page, err := brokertest.Page(n.Admin, "/metrics", wait.Limit)
	if err != nil {
		t.Fatal(err)
	}
	histogram := turns{}
	for _, match := range turnBucket.FindAllStringSubmatch(page, -1) {
		bound, errBound := strconv.ParseFloat(match[1], 64)
		count, errCount := strconv.ParseFloat(match[2], 64)
		if errBound != nil || errCount != nil {
			t.Fatalf("%q is not a bucket", match[0])
		}
		histogram[bound] += count
	}
	if len(histogram) == 0 && *large {
		t.Error("/metrics has no histogram of the CPU time of the turns")
	}
	return histogram
}

func (h turns) since(earlier turns) turns {
	difference := turns{}
	for bound, count := range h {
		difference[bound] = count - earlier[bound]
	}
	return difference
}

func (h turns) count() float64 { return h[math.Inf(1)] }

// quantile returns the upper bound of the bucket that has the quantile q.
func (h turns) quantile(q float64) float64 {
	for _, bound := range slices.Sorted(maps.Keys(h)) {
		if h[bound] >= q*h.count() {
			return bound
		}
	}
	return 0
}

func TestQuantileOfTheTurnsBetweenTwoScrapes(t *testing.T) {
	before := turns{0.001: 0, 0.005: 0, 0.01: 0, math.Inf(1): 50}
	after := turns{0.001: 1990, 0.005: 1999, 0.01: 2000, math.Inf(1): 2050}
	for q, want := range map[float64]float64{0.5: 0.001, 0.999: 0.005, 1: 0.01} {
		if got := after.since(before).quantile(q); got != want {
			t.Errorf("the quantile %g is %g, want %g", q, got, want)
		}
	}
}
