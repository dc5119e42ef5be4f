package inspect

import (
	"strings"
	"testing"
)

// The right answers are those of Java 17: new String(bytes, UTF_8), with * for U+FFFD.
func TestTextIsReplacedAsJavaDoes(t *testing.T) {
	for in, want := range map[string]string{
		"":                             "",
		"Zw\u00f6lf \u20ac \U0001f600": "Zw\u00f6lf \u20ac \U0001f600",
		"\x80\x81\xff":                 "***",
		"\xc0\x80\xc1\xbf":             "****",
		"\xc2\xc2a":                    "**a",
		"\xe2\x82b\xe2":                "*b*",
		"\xe0\x80\x80":                 "***",
		"\xed\xa0\x80c":                "*c",
		"\xed\xa0":                     "*",
		"\xf0\x9f\x98\xed\xa0\x80":     "**",
		"\xf0\x80\x80\x80":             "****",
		"\xf4\x90\x80\x80\xf4\x8f\xbf": "*****",
		"\xf5\x80\xf8\x88\x80":         "*****",
	} {
		if got := string(javaText([]byte(in))); got != strings.ReplaceAll(want, "*", "\uFFFD") {
			t.Errorf("%q becomes %q, want %q", in, got, want)
		}
	}
}
