package javaregexp

import "testing"

// Java's String.replaceAll gives these results.
func TestEmptyMatchesAreReplacedAsInJava(t *testing.T) {
	for _, c := range []struct{ pattern, replacement, subject, want string }{
		{`l*`, "-", "alice", "-a--i-c-e-"},
		{`.*`, "x", "alice", "xx"},
		{`^a*`, "-", "alice", "-lice"},
		{`a|\b`, "-", "a ab", "-- -b-"},
		{`(l?)`, "<$1>", "älle", "<>ä<l><l><>e<>"},
		{`ä*`, "-", "äb", "--b-"},
		{`|l`, "-", "al", "-a-l-"},
	} {
		pattern, err := Compile(c.pattern)
		if err != nil {
			t.Fatal(err)
		}
		r, err := NewReplacer(pattern, c.replacement)
		if err != nil {
			t.Fatal(err)
		}
		if got := r.ReplaceAll(c.subject); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
