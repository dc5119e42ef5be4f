package brokertest

import "testing"

// Many tests assert nothing but the result of Try.
func TestTryComparesExitCodeAndTexts(t *testing.T) {
	shell := Tool{T: t, Program: "sh"}.With(`echo "$0"; echo warning >&2; exit 3`, "two words")
	for _, c := range []struct {
		code  int
		texts []string
		ok    bool
	}{
		{3, []string{"two words", "warning"}, true},
		{0, nil, false},
		{3, []string{"warning", "missing"}, false},
	} {
		if output, err := shell.Try(c.code, "-e -c", c.texts...); (err == nil) != c.ok || output != "two words\nwarning\n" {
			t.Errorf("exit code %d and %q: the output is %q: %v", c.code, c.texts, output, err)
		}
	}
}
