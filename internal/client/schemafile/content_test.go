package schemafile

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"
)

func TestTypeOf(t *testing.T) {
	for _, c := range []struct{ path, text, want string }{
		{"a.AVSC", `{"type":"string"}`, "AVRO"},
		{"a.proto", `{`, "PROTOBUF"},
		{"-", "// a comment\nsyntax = \"proto3\";", "PROTOBUF"},
		{"a.json", `{"type":"record","name":"A","fields":[],"title":"a"}`, "AVRO"},
		{"a.json", `"string"`, "AVRO"},
		{"a", ` ["null","string"]`, "AVRO"},
		{"a.json", `{"type":"array","items":{"type":"object"}}`, "JSON"},
		{"a.json", `{"type":"array","items":"long"}`, "AVRO"},
		{"a.json", `{"$schema":"x","type":"string"}`, "JSON"},
		{"a.json", "/* licence */ {\"type\":\"object\"} // end", "JSON"},
		{"-", "// licence\n\"string\"", "AVRO"},
		{"-", "// only a comment", "PROTOBUF"},
		{"a.json", `true`, "JSON"},
		{"a.json", `{"type":"string"}`, "could be Avro or JSON Schema"},
		{"a.json", "{\n\"type\": \"object\",\n}", "line 3 is not valid JSON"},
		{"a.json", `{"schema":"\"string\""}`, "not the schema itself"},
		{"a.avdl", `protocol A {}`, "Avro IDL"},
	} {
		if kind, err := typeOf(c.path, c.text); (err == nil && kind.String() != c.want) || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s with %s: %v, %v; want %s", c.path, c.text, kind, err, c.want)
		}
	}
}

func TestImportsOf(t *testing.T) {
	for f, want := range map[File]string{
		{Type: sr.TypeProtobuf, Text: `import "a.proto"; // import "no.proto";
			/* import "no.proto";
			*/ import public /* why */ 'b/b.proto';import"a.proto"; option x = "import \"no.proto\" //"; import weak "c.proto";
			message M { string import = 1 [json_name = "no"]; } /* import "no.proto"`}: "[a.proto b/b.proto c.proto]",
		{Type: sr.TypeJSON, Text: `{"b":[{"$ref":"b.json#/x"}],"a":{"$ref":"a.json"},"c":{"$ref":"#/a"},"$ref":1}`}: "[a.json b.json]",
		{Type: sr.TypeJSON, Text: `/* {"$ref":"no.json"} */ {"$ref":"a.json"}`}:                                     "[a.json]",
	} {
		if got := fmt.Sprint(importsOf(f)); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}

func TestParseReference(t *testing.T) {
	for text, want := range map[string]string{"a.B=s": "{a.B s -1}", "a=s:2": "{a s 2}", "a=s:latest": "{a s -1}", "http://x/a=:.c:s=t": "{http://x/a :.c:s=t -1}"} {
		if r, err := ParseReference(text); err != nil || fmt.Sprint(r) != want {
			t.Errorf("%s: %v, %v", text, r, err)
		}
	}
}
