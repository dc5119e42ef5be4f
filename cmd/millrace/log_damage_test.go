package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
)

// killedLogDirectory returns the log directory of a killed broker. The topic "damage" has three
// batches, and each of them has a write of its own in the journal.
func killedLogDirectory(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	broker := startServer(t, dir)
	produce := func(topic, value string) {
		p := startCommand(t, nil, "produce", topic, "-b", broker.Kafka)
		p.Stdin = strings.NewReader(value + "\n")
		p.run(t)
		p.ends(t, 0)
	}
	// The broker makes the first file of the journal in the background.
	wait.For(t, "the journal", func() bool {
		produce("before", "early value")
		file, _, _ := findText(filepath.Join(dir, "data", "millrace-journal-*"), "early value")
		return file != ""
	})
	for _, value := range []string{"first value", "second value", "third value"} {
		produce("damage", value)
	}
	broker.Kill()
	return filepath.Join(dir, "data")
}

// damageSecondValue changes one byte of the second value in the files that match a pattern.
func damageSecondValue(t *testing.T, pattern string) {
	t.Helper()
	file, content, at := findText(pattern, "second value")
	if file == "" {
		t.Fatalf("%s does not have the value", pattern)
	}
	content[at] = 'X'
	testfile.Write(t, file, content)
}

// findText returns the first file that matches a pattern and contains a text, or "".
func findText(pattern, text string) (file string, content []byte, at int) {
	files, _ := filepath.Glob(pattern)
	for _, file := range files {
		content, _ := os.ReadFile(file) // an unreadable file does not contain the text
		if at := bytes.Index(content, []byte(text)); at >= 0 {
			return file, content, at
		}
	}
	return "", nil, 0
}

func TestVerifyReportsADamagedJournal(t *testing.T) {
	t.Parallel()
	dir := killedLogDirectory(t)
	if out, stderr, exit := millrace(t, "log", "verify", dir); exit != 0 {
		t.Fatalf("a kill alone is no damage, but the exit code is %d: %s%s", exit, out, stderr)
	}
	damageSecondValue(t, filepath.Join(dir, "millrace-journal-*"))
	for _, path := range []string{dir, filepath.Join(dir, "damage-0")} {
		out, stderr, exit := millrace(t, "log", "verify", path)
		if exit != cli.ExitDamaged || !strings.Contains(out, "bad-journal  unknown") || !strings.Contains(stderr, "damaged: 1 bad-journal") {
			t.Errorf("%s: exit code %d: %s%s", path, exit, out, stderr)
		}
	}
}

func TestDumpFailsForAWrongChecksum(t *testing.T) {
	t.Parallel()
	dir := killedLogDirectory(t)
	// The journal has a valid copy of the batch, so the segment is read from another folder.
	folder := filepath.Join(t.TempDir(), "damage-0")
	if err := os.CopyFS(folder, os.DirFS(filepath.Join(dir, "damage-0"))); err != nil {
		t.Fatal(err)
	}
	damageSecondValue(t, filepath.Join(folder, "*.log"))
	for _, flags := range [][]string{{}, {"--all"}, {"--records"}, {"-f", `%v\n`}, {"--records", "-o", "jsonl"}} {
		out, stderr, exit := millrace(t, append([]string{"log", "dump", folder}, flags...)...)
		if exit != cli.ExitDamaged || !strings.Contains(stderr, "the batch at offset 1 has a wrong checksum") {
			t.Errorf("%q: exit code %d: %s%s", flags, exit, out, stderr)
		}
	}
	if out, stderr, exit := millrace(t, "log", "dump", folder, "--offset", "2", "-f", `%v\n`); exit != 0 || out != "third value\n" {
		t.Errorf("behind the damage: exit code %d: %s%s", exit, out, stderr)
	}
}
