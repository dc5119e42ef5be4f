package javaregexp

import (
	"strings"
	"testing"
)

// Java's Pattern.matches gives these results.
func TestPatternsMatchAsInJava(t *testing.T) {
	for _, c := range []struct{ pattern, matches, differs string }{
		{`\p{Alpha}+`, "aZ", "ä"},
		{`[\p{Digit}\p{Upper}-]+`, "1-A", "a"},
		{`\P{Alpha}`, "ä", "a"},
		{`\p{Punct}`, "$", "¿"},
		{`\p{IsLatin}\pL`, "äя", "яä"},
		{`a\sb`, "a\vb", "a\u00a0b"},
		{`a.b`, "a\tb", "a\rb"},
		{`(?s:.).`, "\ra", "a\u2028"},
		{`(?i)kafka`, "KAFKA", "\u212aafka"},
		{`(?i)[^a-k]`, "\u212a", "K"},
		{`(?iu)ä`, "Ä", "a"},
		{`(a(?i)b)c`, "aBc", "aBC"},
		{`\Qa.[\E+`, "a.[[", "ab["},
		{`\Qa)`, "a)", "a"},
		{`\u00e4\x41\0101\x{1F600}`, "äAA😀", "ä"},
		{`[]a][a\[&]{2}`, "][&", "]a"},
		{`(?<name>a|b)$`, "b", "ab"},
	} {
		whole, err := CompileWhole(c.pattern)
		if err != nil {
			t.Errorf("%s: %v", c.pattern, err)
		} else if !whole.MatchString(c.matches) || whole.MatchString(c.differs) {
			t.Errorf("%s, which is %s, must match %q and not %q", c.pattern, whole, c.matches, c.differs)
		}
	}
}

func TestPatternsThatGoWouldMisreadAreRefused(t *testing.T) {
	for pattern, want := range map[string]string{
		`[a-z&&[^b]]`: "&&", `[a-c[x-z]]`: "class inside a class", `[[:alpha:]]`: `\p{Alpha}`, `(?U)\w+`: "flag 'U'", `(a)\11`: `\1`,
		`\v`: `\v`, `(?i)\p{Lu}`: `\p{L}`, `a*+`: "nested repetition", `(?<=a)b`: "look-around", `a)(b`: "unexpected )", `[a`: "missing closing ]",
		`\x{`: "number", `a\`: "backslash", `[z-a]`: "range", `(?i`: "missing closing )",
	} {
		if _, err := CompileWhole(pattern); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", pattern, err, want)
		}
	}
}
