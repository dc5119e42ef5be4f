//go:build linux && !386 && !arm

package cli

import (
	"strings"
	"testing"
)

// A long example can be copied into a shell: it continues after a backslash, but not within quotes.
func TestLongExamplesCanBeCopied(t *testing.T) {
	got := foldExamples("  millrace one   # what it does\n  millrace two --first 'a b c d e f g h' --second   # more", 40)
	want := `  millrace one   # what it does
  # more
  millrace two --first \
      'a b c d e f g h' --second`
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// A table that is wider than the terminal has its longest cells on several lines.
func TestTablesFitTheTerminal(t *testing.T) {
	rows := [][]string{{"TOPIC", "PARTITION", "NOTE"}, {"orders.of.a.large.company", "0", "its leader is away"}, {"x", "1", ""}}
	want := `TOPIC           PARTITION  NOTE
orders.of.a.    0          its leader is
large.company              away
x               1
`
	if got := table(rows, 41); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	if got := table(rows, 0); !strings.Contains(got, "\norders.of.a.large.company  0          its leader is away\n") {
		t.Errorf("to a program:\n%s", got)
	}
}

func TestAWrappedFlagIsJoinedBeforeItIsFolded(t *testing.T) {
	first := "  --flag   " + strings.Repeat("word ", 23) + "word"
	const next = "\n  --next   text"
	if got, want := fold(first+"\n           the rest"+next, 120), fold(first+" the rest", 120)+next; got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
