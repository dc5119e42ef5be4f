package csvtext

import (
	"encoding/csv"
	"strings"
	"testing"
)

// A spreadsheet never reads a foreign text as a formula, and Plain returns each text unchanged.
func TestTextsStayTexts(t *testing.T) {
	for text, want := range map[string]string{
		"orders": "orders", "a=b": "a=b", "": "", "it's": "it's", "'quoted'": "'quoted'", "7": "7",
		`=HYPERLINK("http://x","y")`: `"'=HYPERLINK(""http://x"",""y"")"`, "+1": "'+1", "-2-3": "'-2-3", "@SUM(A1)": "'@SUM(A1)",
		"\t=1": "\"'\t=1\"", "\r=1": "\"'\r=1\"", "  =1": "'  =1", "\n@x": "\"'\n@x\"", "'=1": "''=1", "＝1": "'＝1", "\u00a0-1": "'\u00a0-1",
		"x;=1": `"x;=1"`, "x\t=1": "\"x\t=1\"", "#x": `"#x"`,
	} {
		var b strings.Builder
		w := NewWriter(&b)
		w.Row(Text(text), "-5")
		if err := w.Flush(); err != nil || b.String() != want+",-5\n" {
			t.Errorf("%q: %q, %v, want %q", text, b.String(), err, want+",-5\n")
		}
		reader := csv.NewReader(strings.NewReader(b.String()))
		reader.Comment = '#'
		if row, err := reader.Read(); err != nil || Plain(row[0]) != text || row[1] != "-5" {
			t.Errorf("%q is read back as %q, %v", text, row, err)
		}
	}
}
