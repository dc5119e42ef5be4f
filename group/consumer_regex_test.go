package group

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/wire"
)

// The parser would need 19 s for 32 kB of the first class.
func TestUnicodeInARegexIsLimited(t *testing.T) {
	for _, class := range []string{`[B-\x{1E942}]`, "[B-\U0001E942]", `\pL`, `\P{Greek}`} {
		if got := checkRegex(strings.Repeat(class, maxRegexUnicode)); got.Code != wire.None {
			t.Errorf("%s at the limit: %v", class, got)
		}
		got := checkRegex("(?i)" + strings.Repeat(class, maxRegexUnicode+1))
		if got.Code != wire.InvalidRegularExpression || !strings.Contains(got.Message, "has 17 Unicode") {
			t.Errorf("%s above the limit: %v", class, got)
		}
	}
}
