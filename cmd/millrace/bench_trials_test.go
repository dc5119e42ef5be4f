package main

import (
	"bufio"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/trial"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/testing/testfile"
)

// decode parses the output of -o json.
func decode(t *testing.T, out, stderr string, document any) {
	t.Helper()
	if err := json.Unmarshal([]byte(out), document); err != nil {
		t.Fatalf("%v\n%s%s", err, out, stderr)
	}
}

// other starts a broker whose topics have a lower durability, and returns its address.
func other(t *testing.T) string {
	t.Helper()
	return startServer(t, t.TempDir(), "millrace.durability=os").Kafka
}

func TestBenchABWantsThePromiseToBeTheSame(t *testing.T) {
	t.Parallel()
	args := []string{"bench", "ab", "a=" + startServer(t, t.TempDir()).Kafka, "b=" + other(t), "--rate", "200", "--duration", "200ms", "--warmup", "50ms", "--blocks", "1", "--allow-disturbed", "--settle", "1ms", "--live", "off", "-o", "json"}
	out, stderr, exit := millrace(t, args...)
	if exit != cli.ExitUsage || out != "" || !strings.Contains(stderr, `"code":"unequal_durability"`) || !strings.Contains(stderr, "--unequal-durability") {
		t.Errorf("exit code %d\n%s%s", exit, out, stderr)
	}
	for _, c := range []struct{ more, a, b, headline string }{
		{"--durability=os", "os", "os", ""},
		{"--unequal-durability", "fsync", "os", "UNEQUAL DURABILITY"},
	} {
		html := filepath.Join(t.TempDir(), "ab.html")
		out, stderr, exit = millrace(t, append(args, c.more, "--html", html)...)
		var d trial.Comparison
		decode(t, out, stderr, &d)
		// One block has two pairs, which are not enough for a verdict.
		if exit != cli.ExitUnsound || d.Schema != trial.ComparisonSchema || d.Durability != [2]string{c.a, c.b} || len(d.Segments) == 0 || !strings.HasPrefix(d.Headline, c.headline) {
			t.Errorf("%s: exit code %d, %s, durability %v, %d segments, %q\n%s", c.more, exit, d.Schema, d.Durability, len(d.Segments), d.Headline, stderr)
		}
		if page, err := os.ReadFile(html); err != nil || !strings.HasPrefix(string(page), "<!doctype html>") {
			t.Errorf("%s: no report (%v)", c.more, err)
		}
	}
}

func TestBenchSweepSaysWhatEndedIt(t *testing.T) {
	t.Parallel()
	out, stderr, exit := millrace(t, "bench", "sweep", "--slo", "produce.p50=60s", "--rate", "200", "--highest", "200", "--duration", "200ms", "--warmup", "50ms", "--settle", "1ms",
		"-b", startServer(t, t.TempDir()).Kafka, "--live", "off", "-o", "json")
	var d trial.Swept
	decode(t, out, stderr, &d)
	want := map[string]int{"range": cli.ExitOK, "disturbance": cli.ExitUnsound, "generator": cli.ExitUnsound, "broker": cli.ExitUnhealthy}[d.Bounded]
	if d.Schema != trial.SweepSchema || len(d.Points) < 2 || exit != want || (d.Bounded == "range" && d.Highest != 200) {
		t.Errorf("exit code %d, want %d: %s by %s, %s", exit, want, d.Schema, d.Bounded, d.Words)
	}
}

// The command that bench max prints is that of its peak.
func TestBenchMaxCanBeRepeated(t *testing.T) {
	t.Parallel()
	out, stderr, exit := millrace(t, "bench", "max", "--runs", "1", "--size", "100", "--batch-records", "3", "--in-flight", "1", "--duration", "50ms", "--warmup", "0s",
		"--settle", "1ms", "--allow-disturbed", "--live", "off", "-o", "json")
	var peaks trial.Peaks
	decode(t, out, stderr, &peaks)
	r := peaks.Bytes.Result
	if exit != cli.ExitOK || !r.Verdict.Intact() || peaks.Bytes.Limit == "" || r.Spec.BatchRecords != 3 {
		t.Fatalf("exit code %d, %+v\n%s", exit, peaks.Bytes, stderr)
	}
	var again struct{ Spec bench.Spec }
	out, stderr, _ = millrace(t, append(r.Command[1:], "--dry-run", "-o", "json")...)
	decode(t, out, stderr, &again)
	if !reflect.DeepEqual(again.Spec, r.Spec) {
		t.Errorf("%v runs %+v instead of %+v", r.Command, again.Spec, r.Spec)
	}
}

// A suite stores its results and continues after an interruption. The gate checks the results
// against goals.
func TestBenchSuiteAndItsGate(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "results")
	suite := []string{"bench", "suite", "short", "--cell", "S1", "--settle", "1ms", "--dir", dir, "--live", "off"}
	out, stderr, exit := millrace(t, append(suite, "-o", "json")...)
	var d trial.SuiteResult
	decode(t, out, stderr, &d)
	if exit != cli.ExitOK || d.Schema != trial.SuiteSchema || len(d.Cells) != 1 || d.Cells[0].Figures["millrace"]["first_ack"] <= 0 {
		t.Fatalf("exit code %d, %+v\n%s", exit, d, stderr)
	}
	if _, stderr, exit := millrace(t, suite...); exit == cli.ExitOK || !strings.Contains(stderr, "--resume") {
		t.Errorf("the same directory again: exit code %d\n%s", exit, stderr)
	}
	if out, stderr, exit := millrace(t, append(suite, "--resume")...); exit != cli.ExitOK || !strings.Contains(out, "first_ack") {
		t.Errorf("resumed: exit code %d\n%s%s", exit, out, stderr)
	}
	for _, c := range []struct {
		goal string
		exit int
		out  string
	}{
		{"{cell: S1, metric: first_ack, limit: <= 60s, reason: it starts}", cli.ExitOK, "passed    S1: first_ack <= 60s"},
		{"{cell: S1, metric: first_ack, limit: <= 1us, reason: a wonder}", cli.ExitUnhealthy, "failed    S1: first_ack <= 1us"},
		{"{cell: S2, metric: create, limit: <= 60s, reason: nobody ran it}", cli.ExitUnsound, "undecided S2: create <= 60s, was not run; nobody ran it"},
		{"{cell: S1, metric: speed, limit: <= 1, reason: no such thing}", cli.ExitUsage, ""},
	} {
		goals := testfile.Temp(t, "goals.yaml", "- "+c.goal+"\n")
		if out, stderr, exit := millrace(t, "bench", "gate", goals, dir); exit != c.exit || !strings.HasPrefix(out, c.out) {
			t.Errorf("%s: exit code %d, want %d\n%s%s", c.goal, exit, c.exit, out, stderr)
		}
	}
}

// An interrupted suite prints the workloads that were finished.
func TestInterruptedSuiteShowsWhatItHas(t *testing.T) {
	t.Parallel()
	c := exec.CommandContext(t.Context(), binary, "bench", "suite", "short", "--cell", "S1", "--cell", "L1-10k", "--settle", "1ms", "--live", "plain")
	var out strings.Builder
	c.Stdout = &out
	stderr, err := c.StderrPipe()
	if err == nil {
		err = c.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	for lines := bufio.NewScanner(stderr); lines.Scan(); {
		// This workload is finished, and the next one takes five seconds.
		if strings.HasPrefix(lines.Text(), "S1: ") {
			_ = c.Process.Signal(os.Interrupt)
		}
	}
	_ = c.Wait() // the exit code is in ProcessState
	if exit := c.ProcessState.ExitCode(); exit != 130 || !strings.Contains(out.String(), "first_ack") || strings.Contains(out.String(), "L1-10k") {
		t.Errorf("exit code %d\n%s", exit, out.String())
	}
}

func TestBenchFloorIsVerifiedToo(t *testing.T) {
	t.Parallel()
	r, stderr, exit := closedLoop(t, "bench", "floor", "--cell", "P1-64k", "--variant", "pwrite+sendfile")
	countsOrSaysWhy(t, exit, stderr, &r)
	if !r.Verdict.Intact() || r.Load.Records == 0 || r.Target.Name != "pwrite+sendfile" || r.Spec.Name != "P1-64k" {
		t.Errorf("%v, %+v, %+v", r.Verdict, r.Load, r.Target)
	}
}
