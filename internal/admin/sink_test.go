package admin

import (
	"strings"
	"testing"

	"github.com/prometheus/common/expfmt"
)

func textOf(t *testing.T, out *sink) (string, error) {
	t.Helper()
	families, err := out.sorted()
	var text strings.Builder
	for _, f := range families {
		if _, err := expfmt.MetricFamilyToText(&text, f); err != nil {
			t.Fatal(err)
		}
	}
	return text.String(), err
}

// A group may have any name: invalid text in a label must not remove all other series.
func TestLabelsOfAnyBytesAreServed(t *testing.T) {
	for group, want := range map[string]string{"a\"b\\c\n": "a\"b\\c\n", "x\xff": `"x\xff"`} {
		var out sink
		out.gauge("g", "help", 1, "group", group)
		all, err := out.sorted()
		if err != nil || len(all) != 1 || all[0].Metric[0].Label[0].GetValue() != want {
			t.Errorf("group %q: %v, %v, want the label %q", group, all, err, want)
		}
	}
}

func TestMetricsSeriesAndLabelsAreSorted(t *testing.T) {
	var out sink
	out.counter("b_total", "B.", 1, "topic", "t", "dir", "out")
	out.gauge("a", "A.", 2)
	out.counter("b_total", "B.", 3, "topic", "u", "dir", "in")
	out.counter("b_total", "B.", 4, "topic", "t", "dir", "in")
	const want = `# HELP a A.
# TYPE a gauge
a 2
# HELP b_total B.
# TYPE b_total counter
b_total{dir="in",topic="t"} 4
b_total{dir="in",topic="u"} 3
b_total{dir="out",topic="t"} 1
`
	if got, err := textOf(t, &out); got != want || err != nil {
		t.Errorf("%v\n%s\nwant\n%s", err, got, want)
	}
}

// One group may have the name to which the invalid name of another is quoted.
func TestOfEqualSeriesTheFirstIsKept(t *testing.T) {
	var out sink
	out.gauge("g", "G.", 1, "group", "x\xff")
	out.gauge("g", "G.", 2, "group", "a")
	out.gauge("g", "G.", 3, "group", `"x\xff"`)
	const want = "# HELP g G.\n# TYPE g gauge\n" + `g{group="\"x\\xff\""} 1` + "\n" + `g{group="a"} 2` + "\n"
	if got, err := textOf(t, &out); got != want || err == nil || !strings.HasPrefix(err.Error(), "g has several series") {
		t.Errorf("%v\n%s\nwant an error and\n%s", err, got, want)
	}
}
