package fuzz

import (
	"fmt"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/config"
)

const configLoopback = "listeners=PLAINTEXT://127.0.0.1:9092\n"

// ConfigProperties parses any text as a properties file. The parser must not panic, and every error
// must name its place. A value in which every character is escaped must be read back unchanged.
func ConfigProperties(t T, text string) {
	defer budget(t, len(text), 4<<20)()
	if _, err := config.Parse("f", text, nil); err != nil {
		for line := range strings.Lines(err.Error()) {
			if !strings.HasPrefix(line, "f:") && !strings.HasPrefix(line, "default: ") {
				t.Fatalf("a mistake without its place: %q", line)
			}
		}
	}
	if !utf8.ValidString(text) {
		return
	}
	var escaped strings.Builder
	for _, unit := range utf16.Encode([]rune(text)) {
		fmt.Fprintf(&escaped, "\\u%04x", unit)
	}
	c, err := config.Parse("f", configLoopback+"broker.rack="+escaped.String(), nil)
	must(t, err)
	if got, want := c.String("broker.rack"), strings.TrimSpace(text); got != want {
		t.Fatalf("broker.rack is %q, want %q", got, want)
	}
}

// ConfigListeners checks that a value of listeners alone never makes the broker reachable from
// other machines.
func ConfigListeners(t T, listeners string) {
	defer budget(t, len(listeners), 4<<20)()
	c, err := config.Parse("f", "", []string{"listeners=" + listeners})
	if err != nil {
		return
	}
	for _, l := range c.Listeners() {
		if !l.Loopback() {
			t.Fatalf("%q was taken from %q", l, listeners)
		}
	}
}
