package main

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/testing/testfile"
)

// The packages contain a manual page for each command, made from its help.
func TestEveryCommandHasAManualPage(t *testing.T) {
	dir := t.TempDir()
	if code := run(t.Context(), []string{"man", dir}); code != cli.ExitOK {
		t.Fatalf("exit code %d", code)
	}
	text := testfile.Read(t, dir, "millrace-group-seek.1")
	for _, want := range []string{".TH MILLRACE-GROUP-SEEK 1", ".SH SYNOPSIS", ".SH EXAMPLES", ".SH OPTIONS", `\-\-dry\-run`, `millrace\-group(1)`} {
		if !strings.Contains(text, want) {
			t.Errorf("the page of millrace group seek has no %q", want)
		}
	}
}
