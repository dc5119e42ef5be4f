package cli

import "testing"

// A line of a help text must not become a command of the page, and examples stay as they are.
func TestTextsOfManualPagesAreEscaped(t *testing.T) {
	if got, want := roff(".hidden\n'quoted' a\\b ~/x --flag"), "\\&.hidden\n\\(aqquoted\\(aq a\\eb \\(ti/x \\-\\-flag"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
