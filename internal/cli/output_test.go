package cli

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/base/text"
)

func TestNearest(t *testing.T) {
	names := []string{"orders", "payments", "payments-dlq", "Inventory"}
	for word, want := range map[string]string{
		"ordres": "orders", "order": "orders", "paymet": "payments", "inventory": "Inventory", "pay": "payments", "emails": "", "o": "", "": "",
	} {
		if got := text.Nearest(word, names); got != want {
			t.Errorf("nearest(%q) = %q, want %q", word, got, want)
		}
	}
}

// A record cannot change the colour, the cursor or the text direction of a terminal, and JSON stays
// valid.
func TestVisibleText(t *testing.T) {
	for text, want := range map[string]string{
		"größe\t日本 👩\u200d🚀\n": "größe\t日本 👩\u200d🚀\n", "\x1b[31mred\a\r": `\x1b[31mred\x07\x0d`, "a\xffb\u009bc\x7f": `a\xffb\u009bc\u007f`, "\u202etxt.exe": `\u202etxt.exe`, "": "",
	} {
		if got := string(Visible([]byte(text))); got != want {
			t.Errorf("visible(%q) = %q, want %q", text, got, want)
		}
	}
}

// A foreign name neither moves the cursor nor breaks a line.
func TestTablesArePrintable(t *testing.T) {
	var b strings.Builder
	if err := PrintTable(&b, [][]string{{"NAME", "N", ""}, {"a\x1b[31m\tb", "1", ""}, {"größe 日本", "2", "note"}, {"\xff", "3", ""}}); err != nil {
		t.Fatal(err)
	}
	want := "NAME            N\n\"a\\x1b[31m\\tb\"  1\ngröße 日本        2  note\n\"\\xff\"          3\n"
	if b.String() != want {
		t.Errorf("got\n%swant\n%s", b.String(), want)
	}
}
