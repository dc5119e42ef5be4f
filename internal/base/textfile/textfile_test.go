package textfile

import (
	"errors"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/base/textfile/textfiletest"
)

func TestAllFormsOfATextAreReadAlike(t *testing.T) {
	for _, text := range []string{"", "a", "alice:wört\n\nbob:x\n", "password \U0001F511 of € users\n"} {
		for form, path := range textfiletest.Files(t, text) {
			if got, err := Read(path); got != text || err != nil {
				t.Errorf("%s: got %q, %v, want %q", form, got, err, text)
			}
		}
	}
}

func TestDecode(t *testing.T) {
	for raw, want := range map[string]string{
		"\xff\xfe\x00\x00a\x00\x00\x00\x11\xf5\x01\x00": "a\U0001F511",
		"\x00\x00\xfe\xff\x00\x00\x00a":                 "a",
		"\x00a\x00b":                                    "ab",
		"\xff\xfea\x00\n":                               "a",
		"\xff\xfe\x3d\xd8a\x00":                         "\ufffda",
		"\ufeffa\n\ufeffb\ufeff\n":                      "a\nb\ufeff\n",
		"\xfc\nü\n":                                     "ü\nü\n",
	} {
		if got := Decode(raw); got != want {
			t.Errorf("%q: got %q, want %q", raw, got, want)
		}
	}
}

func TestMixedEncodingsAreRefused(t *testing.T) {
	_, err := ReadFrom(strings.NewReader("first=1\nsecond=2\nc\x00=\x003\x00"), "f")
	if !errors.Is(err, ErrNotText) || !strings.HasPrefix(err.Error(), "f: line 3: ") {
		t.Errorf("got %v", err)
	}
}
