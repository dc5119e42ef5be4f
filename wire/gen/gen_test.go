package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestGeneratedFilesAreCurrent(t *testing.T) {
	files, err := generate("..")
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range files {
		got, err := os.ReadFile(filepath.Join("..", name))
		if err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s does not match its definition: run go generate in wire (%v)", name, err)
		}
	}
	there, _ := generated("..")
	for _, name := range there {
		if files[name] == nil {
			t.Errorf("%s has no definition", name)
		}
	}
}

// A definition that is incomplete or contradicts itself gives an error with the number of the line.
func TestDefinitionsThatAreRefused(t *testing.T) {
	const head = "api 1 X\nversions 0-5\nflexible 2+\n"
	for _, c := range []struct{ name, src, want string }{
		{"no response", head + "request\n  A int32\n", "missing"},
		{"no api", "versions 0-5\nrequest\n  A int32\n", "come before"},
		{"unknown word", head + "nonsense 5\n", "x.msg:4: \"nonsense\""},
		{"unknown type", head + "request\n  A int31\n", "x.msg:5: \"int31\" is not a type"},
		{"private name", head + "request\n  a int32\n", "exported"},
		{"tabs", head + "request\n\tA int32\n", "spaces"},
		{"odd indentation", head + "request\n   A int32\n", "indented by 3"},
		{"field below no struct", head + "request\n  A int32\n    B int32\n", "below a field"},
		{"struct without fields", head + "request\n  A []T\n  B int32\n", "no fields"},
		{"versions the API does not have", head + "request\n  A int32 6+\n", "versions"},
		{"versions its struct does not have", head + "request\n  A []T 3+\n    B int32 2+\n", "versions"},
		{"null in versions without the field", head + "request\n  A string 3+ null 2+\n", "null"},
		{"null number", head + "request\n  A int32 null\n", "never null"},
		{"tag before the API was flexible", head + "request\n  A int32 1+ tag 0\n", "flexible"},
		{"tags out of order", head + "request\n  A int32 2+ tag 1\n  B int32 2+ tag 1\n", "ascend"},
		{"field behind tags", head + "request\n  A int32 2+ tag 0\n  B int32\n", "after a tagged"},
		{"default of a string", head + "request\n  A string = x\n", "default"},
		{"default that is no number", head + "request\n  A int32 = x\n", "default"},
		{"two fields of a name", head + "request\n  A int32\n  A int32\n", "two fields"},
		{"struct used more widely than spelled out", head + "request\n  A []T 3+\n    B int32\n  C []T\n", "define its fields"},
		{"arrays of arrays", head + "request\n  A [][]int32\n", "as in Kafka"},
		{"struct that is tagged and null", head + "request\n  A T 3+ null tag 0\n    B int32\n", "as in Kafka"},
		{"rubbish behind a field", head + "request\n  A int32 3+ hello\n", "hello"},
	} {
		if _, err := parse("x.msg", c.src); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want an error with %q", c.name, err, c.want)
		}
	}
}

func TestRecordDefinitionsThatAreRefused(t *testing.T) {
	const head = "record X versions 0-5 flexible 2+\n"
	for _, c := range []struct{ name, src, want string }{
		{"no record", "  A int32\n", "x.msg:1: a field outside"},
		{"no versions", "record X\n", "want: record NAME"},
		{"no last version", "record X versions 0+ flexible none\n", "closed range"},
		{"no flexible versions", "record X versions 0 flexible no\n", "or none"},
		{"wrong field in the second record", head + "  A int32\n\n# Y\n" + head + "  A int31\n", "x.msg:6: \"int31\""},
		{"tagged struct", head + "  A T 2+ tag 0\n    B int32\n", "tagged struct"},
	} {
		if _, err := parseRecords("x.msg", c.src); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want an error with %q", c.name, err, c.want)
		}
	}
}
