//go:build linux && !386 && !arm

package logcmd

import (
	"encoding/hex"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/storage/inspect"
	"github.com/millrace/millrace/internal/vfs"
)

// dump runs log dump and returns its standard output.
func dump(t *testing.T, args ...string) (string, error) {
	out, err := os.Create(filepath.Join(t.TempDir(), "out"))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	defer func(old *os.File) { os.Stdout = old }(os.Stdout)
	os.Stdout = out
	c := newDump()
	c.SetArgs(args)
	c.SilenceUsage, c.SilenceErrors = true, true
	failure := c.ExecuteContext(t.Context())
	b, err := os.ReadFile(out.Name())
	if err != nil {
		t.Fatal(err)
	}
	return string(b), failure
}

func TestDumpPrintsEveryFile(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "logs")
	if err := inspect.Synth(vfs.OS, dir, 1, nil); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(dir, os.DirFS("../../storage/fields/testdata")); err != nil {
		t.Fatal(err)
	}
	write := func(name, content string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("millrace-secure-users", "hunter2")
	write("millrace-owner", "/a\x1b[2J\n")
	write("odd\x1b[2J", "hunter2")
	journal := filepath.Join(dir, "millrace-journal-0000000000000001")
	expect := func(wantFailure bool, args []string, texts ...string) {
		t.Helper()
		out, err := dump(t, args...)
		if (err != nil) != wantFailure {
			t.Errorf("%q: %v", args, err)
		}
		for _, text := range texts {
			if !strings.Contains(out, text) {
				t.Errorf("%q does not print %q", args, text)
			}
		}
		if strings.Contains(out, "hunter2") || strings.Contains(out, "\x1b") {
			t.Errorf("%q prints a password or an escape sequence", args)
		}
	}
	expect(false, []string{"--all", dir}, "write at 4096: length", `topic "orders"`, "(this page counts)", "slot 0: key", "plain-0/leader-epoch-checkpoint")
	expect(false, []string{"--hex", dir}, "4d 52 6a 67", `magic "MRjg"`, `key "k\x1b[31m"`, "type 0 (abort)", " times)")
	expect(false, []string{journal, "-f", `%t %v\n`}, "orders tea\norders coffee\n")
	expect(true, []string{"--hex", filepath.Join(dir, "odd\x1b[2J")}, "not a file of a log directory")

	// The JSON form has each byte at its position.
	want, err := os.ReadFile(journal)
	if err != nil {
		t.Fatal(err)
	}
	out, _ := dump(t, "--hex", "-o", "jsonl", journal)
	got := make([]byte, len(want))
	for line := range strings.Lines(out) {
		var row fieldRow
		if err := json.Unmarshal([]byte(line), &row); err != nil {
			t.Fatal(err)
		}
		if _, err := hex.Decode(got[row.Position:], []byte(row.Hex)); err != nil {
			t.Fatal(err)
		}
	}
	if string(got) != string(want) {
		t.Error("the bytes of the fields differ from the file")
	}

	// A damaged file fails the command, but the later files are printed.
	write("millrace-logs", "nothing")
	expect(true, []string{"--all", dir}, "plain-0/partition.metadata")
	expect(true, []string{"--hex", dir}, `INVALID: expected "MRlt"`, "plain-0/partition.metadata")
}
