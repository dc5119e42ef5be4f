package fuzz

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/fuzz/checkout"
	"github.com/millrace/millrace/fuzz/input"
)

// Outside a checkout `millrace fuzz` finds targets only in the table, and `go test -fuzz` finds only
// those with a test.
func TestTargetsAreTheTests(t *testing.T) {
	found, err := checkout.Targets("..")
	if err != nil {
		t.Fatal(err)
	}
	var tests, table []string
	for _, target := range found {
		tests = append(tests, target.Name)
	}
	for _, target := range Targets {
		table = append(table, target.Name)
		if !target.IsLinked() {
			continue
		}
		if got, want := len(target.Arguments()), len(strings.Fields(target.Names)); got != want {
			t.Errorf("%s takes %d arguments and names %d", target.Name, got, want)
		}
	}
	if !slices.Equal(tests, table) {
		t.Errorf("fuzzed are %v\nin the table %v", tests, table)
	}
}

// The files in testdata were written by go test -fuzz.
func TestInputsAreReadAndWritten(t *testing.T) {
	files, err := filepath.Glob("testdata/fuzz/*/*")
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	for _, name := range files {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		target := Find(filepath.Base(filepath.Dir(name)))
		if target == nil {
			t.Errorf("%s is of no target", name)
			continue
		}
		values, err := input.Parse(string(text), target.Arguments())
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		again, err := input.Parse(string(input.Append(nil, values)), target.Arguments())
		if err != nil || !reflect.DeepEqual(values, again) {
			t.Errorf("%s: %v is written and read as %v, %v", name, values, again, err)
		}
		if found := target.Run(values); found != "" {
			t.Errorf("%s: %s", name, found)
		}
	}
	odd := []any{uint8(0xff), uint16(9), uint8('\''), []byte("\x00\xff\"\n")}
	check := Find("FuzzBatchCheck")
	if again, err := input.Parse(string(input.Append(nil, odd)), check.Arguments()); err != nil || !reflect.DeepEqual(odd, again) {
		t.Errorf("%v is read as %v, %v", odd, again, err)
	}
	for _, bad := range []string{"", "go test fuzz v1\n", "go test fuzz v1\nint(1)\nint(1)\nint(1)\nint(1)", "go test fuzz v1\nbyte('\\x07'\nuint16(1)\nbyte('a')\n[]byte(\"\")",
		"go test fuzz v1\nbyte('ab')\nuint16(1)\nbyte('a')\n[]byte(\"\")", "go test fuzz v1\nbyte('a')\nuint16(70000)\nbyte('a')\n[]byte(\"\")"} {
		if values, err := input.Parse(bad, check.Arguments()); err == nil {
			t.Errorf("%q is read as %v", bad, values)
		}
	}
}

func TestRunTellsWhatATargetFinds(t *testing.T) {
	for what, run := range map[string]func(t T, b []byte){
		"too long: 3": func(t T, b []byte) { t.Fatalf("too long: %d", len(b)) },
		"panic: runtime error: index out of range [3] with length 3": func(_ T, b []byte) { b[len(b)]++ },
	} {
		target := Target{run: run}
		if got := target.Run([]any{[]byte("abc")}); !strings.HasPrefix(got, what) {
			t.Errorf("found %q, want %q", got, what)
		}
	}
	if got := (&Target{run: BatchDecode}).Run([]any{[]byte("abc")}); got != "" {
		t.Error(got)
	}
}

// Every kind of seed that real files give must suit its target.
func TestSeedsOfRealFiles(t *testing.T) {
	files, _ := filepath.Glob("../engine/testdata/kafka/*")
	more, _ := filepath.Glob("../engine/testdata/kafka/*/*")
	targets := map[string]bool{}
	for _, name := range append(files, more...) {
		content, err := os.ReadFile(name)
		if err != nil {
			continue // a directory
		}
		for _, s := range Seeds(name, content) {
			targets[s.Target] = true
			target := Find(s.Target)
			if !target.IsLinked() {
				continue
			}
			if _, err := input.Parse(string(input.Append(nil, s.Input)), target.Arguments()); err != nil {
				t.Errorf("%s for %s: %v", name, s.Target, err)
			} else if found := target.Run(s.Input); found != "" {
				t.Errorf("%s for %s: %s", name, s.Target, found)
			}
		}
	}
	for _, want := range []string{"BatchCheck", "BatchDecode", "BatchRecords", "EngineFiles", "FileValues", "IndexLookup", "Recompress", "SegmentRecover"} {
		if !targets[want] {
			t.Errorf("no file of Kafka's is a seed for %s: %v", want, targets)
		}
	}
}
