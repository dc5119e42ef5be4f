package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestPageIsThatOfTheStoredResult(t *testing.T) {
	const root = "../../.."
	files, err := documents(filepath.Join(root, storedResult), root)
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range files {
		if got, err := os.ReadFile(filepath.Join(root, path)); err != nil || string(got) != want {
			t.Errorf("%s is outdated (%v); run `make bench-soak-page`", path, err)
		}
	}
}

func TestChartOfAnHourCountsMinutes(t *testing.T) {
	svg := steadyHour(t).draw()
	if !strings.Contains(svg, ">50 min<") || !strings.Contains(svg, "<title>minute 59") || strings.Contains(svg, ">50 s<") {
		t.Errorf("the time axis is not in minutes:\n%s", svg)
	}
}
