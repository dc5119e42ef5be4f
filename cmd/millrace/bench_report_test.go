package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/cli"
)

func TestBenchReportShowsWhatWasWritten(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	canned := filepath.Join("..", "..", "bench", "report", "testdata")
	page := filepath.Join(dir, "report.html")
	charts := filepath.Join(dir, "charts")
	series := filepath.Join(dir, "series.csv")
	out, stderr, exit := millrace(t, "bench", "report", canned, "--html", page, "--svg", charts, "--series", series)
	if exit != cli.ExitOK {
		t.Fatalf("exit code %d\n%s", exit, stderr)
	}
	for _, want := range []string{"millrace uses 8.4x less CPU per GB", "millrace holds e2e.p50=60ms up to 48000 records/s", "L1, kafka: 2,000 records/s asked", "SATURATED"} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is not in\n%.3000s", want, out)
		}
	}
	for path, want := range map[string]string{page: "<title>kafka and millrace, 3 workloads</title>", filepath.Join(charts, "L1-e2e.svg"): "prefers-color-scheme", series: "hiccup_max_ms"} {
		if text, err := os.ReadFile(path); err != nil || !strings.Contains(string(text), want) {
			t.Errorf("%s: %v, or %q is not in it", path, err, want)
		}
	}
	if _, stderr, exit := millrace(t, "bench", "report", dir); exit != cli.ExitFailed || !strings.Contains(stderr, "bench run --json") {
		t.Errorf("a directory without results: exit code %d\n%s", exit, stderr)
	}
	if _, stderr, exit := millrace(t, "bench", "report", canned, "--series", filepath.Join(dir, "none", "s.csv")); exit != cli.ExitUsage || !strings.Contains(stderr, "does not exist") {
		t.Errorf("a file in no directory: exit code %d\n%s", exit, stderr)
	}
}
