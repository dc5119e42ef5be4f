//go:build linux && !386 && !arm

package democmd

import (
	"strings"
	"testing"
)

// The progress of the demo stays on one row, because the next one replaces it.
func TestStoryFitsTheTerminal(t *testing.T) {
	line := storyLine{3.2, "9,987 orders, payment 9,987, inventory 9,987, email 9,987, analytics 9,987"}
	if got := line.short(60); len([]rune(got)) != 59 || strings.Contains(got, "\n") {
		t.Errorf("%d columns: %q", len([]rune(got)), got)
	}
	want := "  3.20 s  9,987 orders, payment 9,987, inventory 9,987,\n          email 9,987, analytics 9,987"
	if got := line.text(60); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
