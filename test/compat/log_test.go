//go:build compat

package compat

import (
	"bytes"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testing/brokertest"
)

// The offline tools are compared with Apache Kafka's. DumpLogSegments reads the output of `log
// synth`, and `log dump --compat` prints the same text as DumpLogSegments.
func TestOfflineTools(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "logs")
	offline(t, 0, "log", "synth", dir, "--seed", "11")
	files := func(pattern string) []string {
		list, err := filepath.Glob(filepath.Join(dir, "*-0", pattern))
		if err != nil || len(list) == 0 {
			t.Fatalf("no %s: %v", pattern, err)
		}
		return list
	}
	logs := files("*.log")
	records, complaints := dumpSegments(t, "--deep-iteration", logs)
	if len(records) != 3 || records["compacted-0"] == 0 || records["transactional-0"] < 500 {
		t.Errorf("DumpLogSegments finds %v", records)
	}
	indexes := append(files("*.index"), files("*.timeindex")...)
	for _, mode := range []string{"--verify-index-only", "--index-sanity-check"} {
		_, c := dumpSegments(t, mode, indexes)
		complaints = append(complaints, c...)
	}
	for _, c := range complaints {
		t.Error(c)
	}

	all := slices.Concat(logs, indexes, files("*.txnindex"), files("*.snapshot"))
	slices.Sort(all)
	var want bytes.Buffer
	if err := try(t, 5*time.Minute, nil, &want, &bytes.Buffer{}, java(kafkaJars, "org.apache.kafka.tools.DumpLogSegments", "--deep-iteration", "--print-data-log",
		"--files", strings.Join(all, ","))...); err != nil {
		t.Fatal(err)
	}
	got := offline(t, 0, append([]string{"log", "dump", "--compat"}, all...)...)
	theirs, ours := strings.Split(want.String(), "\n"), strings.Split(got, "\n")
	for i := range min(len(theirs), len(ours)) {
		if theirs[i] != ours[i] {
			t.Fatalf("line %d of %d, %d:\nKafka    %q\nMillrace %q", i+1, len(theirs), len(ours), theirs[i], ours[i])
		}
	}
	if len(theirs) != len(ours) || len(theirs) < 2000 {
		t.Errorf("Kafka prints %d lines, we %d", len(theirs), len(ours))
	}

	// Kafka accepts the repaired files, which contain offsets without records.
	dir = filepath.Join(t.TempDir(), "repaired")
	offline(t, 0, "log", "synth", dir, "--seed", "12", "--faults", "all")
	offline(t, 0, "log", "repair", dir, "--yes")
	_, complaints = dumpSegments(t, "--deep-iteration", files("*.log"))
	_, c := dumpSegments(t, "--verify-index-only", append(files("*.index"), files("*.timeindex")...))
	for _, c := range append(complaints, c...) {
		t.Error(c)
	}
}

// offline runs the binary under test without a broker and returns its stdout. An exit of -1 accepts
// 0 for intact files and 4 for damaged ones.
func offline(t *testing.T, exit int, args ...string) string {
	t.Helper()
	out, said, got := brokertest.Tool{T: t, Program: millrace}.Run("", args...)
	if got != exit && (exit != -1 || (got != 0 && got != 4)) {
		t.Fatalf("millrace %s: exit code %d, want %d\n%s", strings.Join(args, " "), got, exit, said)
	}
	return out
}
