package fuzz

import (
	"flag"
	"strings"
	"testing"
	"time"
)

func TestOnlySearchesLimitTime(t *testing.T) {
	for arguments, want := range map[string]bool{
		"":                     false,
		"-test.run=FuzzFeed":   false,
		"-executions=0":        false,
		"-executions=1000":     true,
		"-test.fuzz=FuzzFeed":  true,
		"-input=testdata/slow": true,
	} {
		flags := flag.NewFlagSet("", flag.ContinueOnError)
		for _, name := range []string{"test.run", "test.fuzz", "executions", "input"} {
			flags.String(name, "", "")
		}
		if err := flags.Parse(strings.Fields(arguments)); err != nil {
			t.Fatal(err)
		}
		if got := limitsTime(flags); got != want {
			t.Errorf("go test %s limits the time: %v", arguments, got)
		}
	}
	if !limitsTime(flag.NewFlagSet("", flag.ContinueOnError)) {
		t.Error("millrace fuzz repro does not limit the time")
	}
}

var escaped []byte

// A slow machine must not fail the seeds, and too much work must.
func TestPlainTestCountsWorkAndNotTime(t *testing.T) {
	if limitsTime(flag.CommandLine) {
		t.Skip("the flags ask for a search")
	}
	slow := Target{run: func(t T) {
		defer budget(t, 0, 64<<20)()
		for began := threadTime(); threadTime()-began < 300*time.Millisecond; {
		}
	}}
	if found := slow.Run(nil); found != "" {
		t.Error(found)
	}
	wasteful := Target{run: func(t T) {
		defer budget(t, 0, 1<<20)()
		escaped = make([]byte, 8<<20)
	}}
	if found := wasteful.Run(nil); !strings.Contains(found, "bytes allocated") {
		t.Errorf("%d bytes were allocated, and the target says %q", len(escaped), found)
	}
}
