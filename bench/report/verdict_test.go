package report

import (
	"encoding/xml"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/trial"
)

// The sentence, the table of latencies and the comparison show the same p99.
func TestAQuantityHasOneFigure(t *testing.T) {
	c := compared(t, "", 1000)
	d := Document{Comparisons: []*trial.Comparison{c}}
	cells, err := d.cells()
	if err != nil {
		t.Fatal(err)
	}
	m := c.Metrics[0]
	for _, of := range cells[0].targets {
		if got, want := of.merged[bench.LatencyEndToEnd].of.P99, map[string]float64{c.A: m.A, c.B: m.B}[of.name]; digits(got) != digits(want) {
			t.Errorf("%s has a p99 of %v in the table and of %v in the comparison", of.name, got, want)
		}
	}
	page, _, _ := strings.Cut(rendered(t, d), `id="raw">`)
	contains(t, page, "<h1>At 1,000 records/s, 99\u00a0% arrive within "+digits(m.B)+"\u00a0ms with millrace; with kafka, "+digits(m.A)+"\u00a0ms.</h1>")
	if strings.Contains(page, "raw-1000") {
		t.Error("the page shows the internal name of the workload")
	}
}

func TestInvalidRunsGiveThePageNoWinner(t *testing.T) {
	c := compared(t, "", 1000)
	for _, s := range c.Segments[2:] {
		s.Result.Invalid = []string{"late"}
	}
	c.Rejudge()
	page, _, _ := strings.Cut(rendered(t, Document{Comparisons: []*trial.Comparison{c}}), `id="raw">`)
	contains(t, page, "<h1>No verdict.</h1>", `<div id="soundness" class="bad">`, "6 of 8 runs do not describe the broker")
	if strings.Contains(page, "x lower") || strings.Contains(page, "x less") {
		t.Error("the page names a winner")
	}
}

func TestNamesStayTextInMarkdownAndJUnit(t *testing.T) {
	const name = "a|b <i>\"&\x01"
	r := run()
	r.Spec.Name = name
	var b strings.Builder
	if err := Markdown(&b, Document{Results: []*bench.Result{r}}); err != nil {
		t.Fatal(err)
	}
	contains(t, b.String(), "| a\\|b \\<i\\>", "| kafka | 9,990 |")
	b.Reset()
	if err := JUnit(&b, []trial.Judged{{Cell: name, Outcome: trial.Failed, Words: name}, {Outcome: trial.Passed}}); err != nil {
		t.Fatal(err)
	}
	var suite struct {
		Failures int `xml:"failures,attr"`
		Cases    []struct {
			Class string `xml:"classname,attr"`
		} `xml:"testcase"`
	}
	if err := xml.Unmarshal([]byte(b.String()), &suite); err != nil || suite.Failures != 1 || len(suite.Cases) != 2 || suite.Cases[0].Class != "a|b <i>\"& " {
		t.Errorf("%v, %+v", err, suite)
	}
}

func TestNamesHaveNoControlCharactersInAnyFormat(t *testing.T) {
	r := compared(t, "cell", 500).Segments[0].Result
	r.Spec.Name = "a\x1b[2J\nBenchmarkInvented\u009b"
	var b strings.Builder
	for _, r.Invalid = range [][]string{nil, {"late"}} {
		all := []*bench.Result{r}
		if err := errors.Join(CSV(&b, all), Benchstat(&b, all), Markdown(&b, Document{Results: all})); err != nil {
			t.Fatal(err)
		}
	}
	if strings.ContainsAny(b.String(), "\x1b\u009b") || strings.Contains(b.String(), "\nBenchmarkInvented") {
		t.Errorf("%q", b.String())
	}
}

func TestACutResultInADirectoryIsNamed(t *testing.T) {
	dir := t.TempDir()
	whole := `{"schema": "` + bench.ResultSchema + `", "version": "1"}`
	for name, text := range map[string]string{"whole.json": whole, "cut.json": whole[:len(whole)-5]} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := Read(dir); err == nil || !strings.Contains(err.Error(), "cut.json: the result is incomplete") {
		t.Error(err)
	}
}

func TestRatesAreDescribedAsTheyWere(t *testing.T) {
	queued := &bench.Result{Saturated: true, Load: bench.Load{Asked: 300, Due: 600, Records: 691}}
	if why := saturated(queued)[0]; !strings.Contains(why, "left a queue of 91 records") {
		t.Error(why)
	}
	if text := achieved(&bench.Result{Load: bench.Load{Asked: 0.5, Achieved: 0.5}}); !strings.HasPrefix(text, "0.5") {
		t.Error(text)
	}
}
