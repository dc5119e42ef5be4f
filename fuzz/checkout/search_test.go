package checkout

import (
	"strings"
	"testing"
	"time"
)

func TestProgressIsRead(t *testing.T) {
	var shown strings.Builder
	got := readProgress(strings.NewReader(`fuzz: elapsed: 0s, gathering baseline coverage: 0/7 completed
2026-01-02 03:04:05.6 DEBUG finished processing input corpus, entries: 7, initial coverage bits: 900
2026-01-02 03:04:05.7 DEBUG new interesting input, id: a, parent: b, gen: 1, new bits: 3, total bits: 903, size: 9, exec time: 1ms
fuzz: elapsed: 20s, execs: 19 (0/sec), new interesting: 1 (total: 8)
    Failing input written to testdata/fuzz/FuzzA/01
`), &shown)
	if want := (Result{Known: 7, Tried: 12, KnownCoverage: 900, Coverage: 903, File: "testdata/fuzz/FuzzA/01"}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if strings.Count(shown.String(), "\n") != 3 {
		t.Errorf("shown is %s", &shown)
	}
	if !got.HardlyRan(20*time.Second) || (Result{Tried: 200}).HardlyRan(20*time.Second) {
		t.Error("12 inputs in 20 s are too few, and 200 are enough")
	}
}
