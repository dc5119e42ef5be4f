package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/cli"
)

// The packages contain a manual page for each command, made from its help.
func TestEveryCommandHasAManualPage(t *testing.T) {
	dir := t.TempDir()
	if code := run(t.Context(), []string{"man", dir}); code != cli.ExitOK {
		t.Fatalf("exit code %d", code)
	}
	text, err := os.ReadFile(filepath.Join(dir, "millrace-group-seek.1"))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{".TH MILLRACE-GROUP-SEEK 1", ".SH SYNOPSIS", ".SH EXAMPLES", ".SH OPTIONS", `\-\-dry\-run`, `millrace\-group(1)`} {
		if !strings.Contains(string(text), want) {
			t.Errorf("the page of millrace group seek has no %q", want)
		}
	}
}
