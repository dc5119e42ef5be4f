// Package formattest has the assertions that the tests of all types of schemas share.
package formattest

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/schemas/format"
)

// Parse returns a schema after the strict checks. Its stored texts must parse to themselves, and
// the schema must be able to read them.
func Parse(t *testing.T, typ format.Type, text string, imports ...format.Import) format.Schema {
	t.Helper()
	s, err := typ.Parse(text, imports, format.ParseOptions{Strict: true})
	if err != nil {
		t.Fatalf("%s\nis refused: %v", format.Clip(text), err)
	}
	for _, normalize := range []bool{false, true} {
		again, err := typ.Parse(s.Text(normalize), imports, format.ParseOptions{Strict: true})
		if err != nil {
			t.Fatalf("the stored text\n%s\nis refused: %v", s.Text(normalize), err)
		}
		if again.Text(normalize) != s.Text(normalize) || again.Key(normalize) != s.Key(normalize) {
			t.Fatalf("the stored text\n%s\nbecomes\n%s", s.Text(normalize), again.Text(normalize))
		}
		if reasons := s.CanRead(again, false); len(reasons) > 0 {
			t.Fatalf("%s\ncannot read itself: %q", format.Clip(text), reasons)
		}
	}
	return s
}

// Refused checks that strict parsing gives a short error that contains want.
func Refused(t *testing.T, typ format.Type, text, want string, imports ...format.Import) {
	t.Helper()
	_, err := typ.Parse(text, imports, format.ParseOptions{Strict: true})
	Error(t, format.Clip(text), err, want)
}

// Error checks that err is short and contains want.
func Error(t *testing.T, input string, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) || len(err.Error()) > 1200 {
		t.Errorf("%s\ngives the error %v, want %q", format.Clip(input), err, want)
	}
}

// A Change is a case of compatibility. Rule is empty if Reader can read Writer.
type Change struct{ Writer, Reader, Path, Rule string }

// CheckChanges checks that each change has no reason, or exactly one with its path and rule.
func CheckChanges(t *testing.T, parse func(text string) format.Schema, lenient bool, changes []Change) {
	t.Helper()
	for _, c := range changes {
		reasons := parse(c.Reader).CanRead(parse(c.Writer), lenient)
		matches := len(reasons) == 1 && strings.HasPrefix(reasons[0], c.Path+": ") && strings.HasSuffix(reasons[0], "("+c.Rule+")")
		if (c.Rule == "" && len(reasons) > 0) || (c.Rule != "" && !matches) {
			t.Errorf("writer %s\nreader %s\ngot %q, want %q at %q", format.Clip(c.Writer), format.Clip(c.Reader), reasons, c.Rule, c.Path)
		}
	}
}

// RoundTrip checks that payload and json are converted to each other.
func RoundTrip(t *testing.T, s format.Schema, message, payload, json string) {
	t.Helper()
	if got, err := s.AppendJSON([]byte("kept"), []byte(payload)); err != nil || string(got) != "kept"+json {
		t.Errorf("%q gives %s, %v; want %s", payload, got, err, json)
	}
	if got, err := s.AppendPayload([]byte("kept"), []byte(json), message); err != nil || string(got) != "kept"+payload {
		t.Errorf("%s gives %q, %v; want %q", json, got, err, payload)
	}
}
