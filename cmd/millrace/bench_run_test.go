package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/testing/wait"
)

// countsOrSaysWhy checks an exit code that depends on other load on the machine. It must be 0, or 4
// with a reason in the result.
func countsOrSaysWhy(t *testing.T, exit int, stderr string, results ...*bench.Result) {
	t.Helper()
	invalid := false
	for _, r := range results {
		invalid = invalid || (len(r.Invalid) > 0 && len(r.Disturbed) == 0)
	}
	if want := map[bool]int{false: cli.ExitOK, true: cli.ExitUnsound}[invalid]; exit != want {
		t.Errorf("exit code %d, want %d\n%s", exit, want, stderr)
	}
}

// closedLoop runs a benchmark without a rate. A busy machine may send no record in a short run, so
// the duration doubles until the run has one.
func closedLoop(t *testing.T, args ...string) (r bench.Result, stderr string, exit int) {
	t.Helper()
	for length := 200 * time.Millisecond; ; length *= 2 {
		var out string
		out, stderr, exit = millrace(t, append(args, "--duration", length.String(), "--allow-disturbed", "--live", "off", "-o", "json")...)
		r = bench.Result{}
		decode(t, out, stderr, &r)
		if r.Load.Records > 0 || !r.Verdict.Intact() || length > wait.Limit/4 {
			return r, stderr, exit
		}
		t.Logf("no record was sent in %v", length)
	}
}

func TestBenchRunOnABrokerOfItsOwn(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(t.TempDir(), "result.json")
	out, stderr, exit := withEnv(t, []string{"TMPDIR=" + dir}).Run("", "bench", "run", "--name", "thin", "--rate", "500", "--duration", "1s",
		"--warmup", "200ms", "--size", "100", "-c", "retention.ms=3600000",
		"--durability", "os", "-o", "json", "--json", file, "--allow-disturbed", "--live", "plain")
	var r, again bench.Result
	if err := json.Unmarshal([]byte(out), &r); err != nil {
		t.Fatalf("%v\n%s%s", err, out, stderr)
	}
	countsOrSaysWhy(t, exit, stderr, &r)
	if r.Schema != bench.ResultSchema || !r.Verdict.Intact() || r.Load.Attempted != 600 || r.Load.Consumed != 600 || r.Latency[bench.LatencyEndToEnd].Count != 500 {
		t.Errorf("schema %s, %v, %+v", r.Schema, r.Verdict, r.Load)
	}
	if r.Spec.Name != "thin" || r.Spec.TopicConfigs["retention.ms"] != "3600000" || !strings.HasPrefix(r.Target.Durability, "os") || len(r.Target.Pids) != 1 {
		t.Errorf("%+v\n%+v", r.Spec, r.Target)
	}
	if line := strings.Join(r.Command, " "); !strings.HasPrefix(line, "millrace bench run ") || !strings.Contains(line, " --rate=500 ") || !strings.Contains(line, " --config=retention.ms=3600000") {
		t.Errorf("the command is %s", line)
	}
	text, err := os.ReadFile(file)
	if err != nil || json.Unmarshal(text, &again) != nil || again.Load != r.Load {
		t.Errorf("the file has another result (%v)", err)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("it leaves %v behind", left)
	}
}

// The command finds the process of a running broker, and leaves its topics unchanged.
func TestBenchRunOnARunningBroker(t *testing.T) {
	t.Parallel()
	address := startServer(t, t.TempDir()).Kafka
	withEnv(t, nil).Succeed("", "topic", "create", "existing", "-b", address)
	before, _, _ := millrace(t, "topic", "list", "-b", address, "-o", "name")
	r, stderr, exit := closedLoop(t, "bench", "run", "-b", address, "--warmup", "100ms", "-P", "2", "-p", "2", "--batch-records", "8", "--consume", "after")
	countsOrSaysWhy(t, exit, stderr, &r)
	if !r.Verdict.Intact() || r.Load.Records == 0 || len(r.Target.Pids) != 1 {
		t.Errorf("%v, %+v, %+v", r.Verdict, r.Load, r.Target)
	}
	if exit == cli.ExitOK && stderr != "" {
		t.Errorf("with --live=off it says\n%s", stderr)
	}
	if after, _, _ := millrace(t, "topic", "list", "-b", address, "-o", "name"); after != before {
		t.Errorf("topics before\n%safter\n%s", before, after)
	}
}
