package protobuf

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/millrace/millrace/internal/schemas/format"
	"github.com/millrace/millrace/internal/schemas/format/formattest"
)

const (
	proto2 = `syntax = "proto2"; package p; `
	proto3 = `syntax = "proto3"; package p; `
)

// parse also checks that the descriptor of the schema has the same stored text.
func parse(t *testing.T, text string, imports ...format.Import) format.Schema {
	t.Helper()
	s := formattest.Parse(t, Type{}, text, imports...)
	serialized, _ := s.Serialized()
	if got := formattest.Parse(t, Type{}, serialized, imports...).Text(false); got != s.Text(false) {
		t.Fatalf("the descriptor of\n%s\nis\n%s", s.Text(false), got)
	}
	return s
}

const order = `syntax = "proto3";
package shop;

import "google/protobuf/struct.proto";
import "confluent/meta.proto";

option java_package = "com.shop";

message Order {
  reserved 9 to 11;
  reserved "old";
  optional string note = 2 [json_name = "n", deprecated = true];

  // This message keeps the next ones at the positions by which records name them.
  message ItemsEntryPlaceholder {}

  message Item {
  }

  map<string, .shop.Order.Item> items = 1;
  .google.protobuf.Struct extra_data = 5 [(confluent.field_meta) = { params: { key: "a", value: "b" }, tags: "PII" }];

  oneof payer {
    int64 id = 4;
    .shop.Order.State state = 3;
  }

  enum State {
    NEW = 0;
  }
}

service Shop {
  rpc Get(.shop.Order) returns (stream .shop.Order);
}
`

// protocOrder is the descriptor that Python's serializer sends for order, compiled by protoc.
const protocOrder = "" +
	"CgtvcmRlci5wcm90bxIEc2hvcBocZ29vZ2xlL3Byb3RvYnVmL3N0cnVjdC5wcm90bxoUY29uZmx1ZW50L21ldGEucHJvdG8isAIKBU9yZGVyEhgKBG5vdGUYAiABKAlCAhgBSAFSAW6I" +
	"AQESJQoFaXRlbXMYASADKAsyFi5zaG9wLk9yZGVyLkl0ZW1zRW50cnkSPQoKZXh0cmFfZGF0YRgFIAEoCzIXLmdvb2dsZS5wcm90b2J1Zi5TdHJ1Y3RCEIJEDRIGCgFhEgFiGgNQSUkS" +
	"DAoCaWQYBCABKANIABIiCgVzdGF0ZRgDIAEoDjIRLnNob3AuT3JkZXIuU3RhdGVIABo+CgpJdGVtc0VudHJ5EgsKA2tleRgBIAEoCRIfCgV2YWx1ZRgCIAEoCzIQLnNob3AuT3JkZXIu" +
	"SXRlbToCOAEaBgoESXRlbSIQCgVTdGF0ZRIHCgNORVcQAEIHCgVwYXllckIHCgVfbm90ZUoECAkQDFIDb2xkMikKBFNob3ASIQoDR2V0Egsuc2hvcC5PcmRlchoLLnNob3AuT3JkZXIw" +
	"AUIKCghjb20uc2hvcGIGcHJvdG8z"

// schema-registry#3477 and karapace#742: a file from a pipeline matches the descriptor of a program.
func TestFileAndDescriptorAreOneSchema(t *testing.T) {
	saved := "\ufeff// Orders\r\n" + strings.NewReplacer("// This message keeps the next ones at the positions by which records name them.", "", "\n", " /* { */\r\n", ".shop.Order.", "", "= 1;", `= 1 [json_name = "items"];`).Replace(order)
	for _, text := range []string{order, saved, protocOrder, protocOrder + "\n"} {
		if got := parse(t, text).Text(false); got != order {
			t.Errorf("%s\nis stored as\n%s", text, got)
		}
	}
}

func TestFilesThatAreOneSchema(t *testing.T) {
	for name, c := range map[string]struct {
		a, b          string
		needNormalize bool
	}{
		"schema-registry#3279, a map as Java sends it": {`message M { map<string, int64> m = 1; }`,
			`message M { repeated .p.M.MEntry m = 1; message MEntry { option map_entry = true; string key = 1; int64 value = 2; } }`, false},
		"Java moves oneofs":            {`message M { oneof o { int32 a = 1; } int32 b = 2; }`, `message M { int32 b = 2; oneof o { int32 a = 1; } }`, false},
		"Confluent's options":          {`import "confluent/meta.proto"; option (confluent.file_meta).doc = "d";`, `option (confluent.file_meta) = {doc: "d"};`, false},
		"redpanda#26858, fields":       {`message M { string a = 1; int32 b = 2; }`, `message M { int32 b = 2; string a = 1; }`, true},
		"redpanda#26858, with a oneof": {`message M { oneof o { int32 a = 1; int32 b = 2; } }`, `message M { oneof o { int32 b = 2; int32 a = 1; } }`, true},
	} {
		a, b := parse(t, proto3+c.a), parse(t, proto3+c.b)
		if a.Key(true) != b.Key(true) || (a.Key(false) != b.Key(false)) != c.needNormalize {
			t.Errorf("%s:\n%s\n%s", name, a.Key(false), b.Key(false))
		}
	}
}

func TestMessagesKeepTheirPositions(t *testing.T) {
	s := parse(t, proto3+`message Z { message B {} map<int32, int32> y = 2; message A { int32 n = 1; } map<int32, int32> x = 1; } message Y {}`)
	for _, s := range []format.Schema{s, parse(t, s.Text(false)), parse(t, s.Text(true))} {
		formattest.RoundTrip(t, s, "Z.A", "\x04\x00\x04\x08\x07", `{"n":7}`)
		formattest.RoundTrip(t, s, "p.Y", "\x02\x02", `{}`)
		formattest.RoundTrip(t, s, ".p.Z.B", "\x04\x00\x00", `{}`)
		// The serializer for JavaScript does not count the entry of y.
		if got, err := s.AppendJSON(nil, []byte("\x04\x00\x02\x08\x07")); string(got) != `{"n":7}` {
			t.Errorf("a position without the entries of maps: %s, %v", got, err)
		}
	}
}

func TestAllPartsOfTheLanguageAreKept(t *testing.T) {
	for _, c := range [][]string{
		{`message M { required bytes b = 1 [default = "\0\xff\""]; optional double d = 2 [default = -inf]; optional E e = 3 [default = B];
			repeated group G = 4 { optional float f = 1 [default = 1e10]; } extensions 100 to max; } enum E { A = 1; B = -2; reserved 5 to max; }
			extend M { repeated int32 x = 100 [packed = true]; }`,
			`[default = "\000\377\""]`, "[default = -inf]", "[default = 1e10]", "[default = B]", "repeated group G = 4 {", "extensions 100 to max;", "reserved 5 to max;", "extend .M {"},
		{`edition = "2023"; import "google/protobuf/java_features.proto"; option features.field_presence = IMPLICIT;
			message M { reserved old; M m = 1 [features.message_encoding = DELIMITED]; string s = 2 [features.(pb.java).utf8_validation = VERIFY]; }`,
			`edition = "2023";`, "field_presence: IMPLICIT", "reserved old;", ".M m = 1 [features = { message_encoding: DELIMITED }]", "[pb.java]"},
		{`syntax = "proto3"; package a.a; import "google/protobuf/descriptor.proto";
			extend google.protobuf.MessageOptions { repeated int32 o = 5000; } message M { option (o) = 1; option (o) = 2; }`,
			"option (.a.a.o) = 1;", "option (.a.a.o) = 2;"},
	} {
		text := parse(t, c[0]).Text(false)
		for _, want := range c[1:] {
			if !strings.Contains(text, want) {
				t.Errorf("%s lacks %s", text, want)
			}
		}
	}
}

// redpanda#5771
func TestBuiltinImports(t *testing.T) {
	for _, file := range builtinFiles {
		parse(t, proto3+`import "`+file.path+`";`)
	}
	parse(t, proto3+`import "google/protobuf/go_features.proto";`)
	parse(t, proto3+`import "google/type/date.proto"; message M { Own o = 1; }`, format.Import{Name: "google/type/date.proto", Text: proto3 + `message Own {}`})
	descriptor, err := proto.Marshal(protodesc.ToFileDescriptorProto(descriptorpb.File_google_protobuf_descriptor_proto))
	if err != nil {
		t.Fatal(err)
	}
	parse(t, order, format.Import{Name: "google/protobuf/descriptor.proto", Text: base64.StdEncoding.EncodeToString(descriptor)})
}

// karapace#1263 and redpanda#25115: descriptors work with references, in either form.
func TestReferences(t *testing.T) {
	inner := format.Import{Name: "a/inner.proto", Text: proto3 + `message In { int32 n = 1; }`}
	serialized, _ := parse(t, inner.Text).Serialized()
	text := proto3 + `import "public.proto"; message M { In in = 1; }`
	public := format.Import{Name: "public.proto", Text: proto3 + `import public "a/inner.proto";`}
	s := parse(t, text, format.Import{Name: inner.Name, Text: serialized}, public)
	formattest.RoundTrip(t, s, "", "\x00\x0a\x02\x08\x01", `{"in":{"n":1}}`)
	inner.Text = proto3 + `message In { string n = 1; }`
	if reasons := parse(t, text, inner, public).CanRead(s, false); len(reasons) != 1 || !strings.HasPrefix(reasons[0], "In.n: ") {
		t.Errorf("a change in a reference gives %q", reasons)
	}
}

func TestInvalidSchemas(t *testing.T) {
	badName, err := proto.Marshal(&descriptorpb.FileDescriptorProto{MessageType: []*descriptorpb.DescriptorProto{{Name: proto.String("A {} message B")}}})
	if err != nil {
		t.Fatal(err)
	}
	var optionals strings.Builder
	for i := range 10_000 {
		fmt.Fprintf(&optionals, "optional bool f%d = %d;\n", i, i+1)
	}
	for _, c := range [][2]string{
		{" ", "empty"},
		{proto3 + "message M {" + optionals.String() + "}", "smaller messages"},
		{"message M {" + strings.Repeat(`reserved "a";`, 10_000) + "}", "add line breaks"},
		{"nonsense", "neither a .proto file nor base64"},
		{base64.StdEncoding.EncodeToString(badName), "invalid"},
		{proto3 + "\nmessage M { int32 a = 1 }", "line 2, column 25: syntax error"},
		{proto3 + "message M { Nope a = 1; }", "unknown type Nope"},
		{proto3 + "message M { int32 a = 1; int32 b = 1; }", "same tag"},
		{proto3 + "message M { option map_entry = true; }", "map_entry"},
		{proto3 + `import "protobuf_test.go";`, `the import "protobuf_test.go" is unknown`},
		{`edition = "2099";`, `should be one of ["2023"]`},
		{strings.Repeat("message M {", 50_000), "nested more than 100"},
		{"option (a)" + strings.Repeat(".a", 100_000) + " = 1;", "nested more than 100"},
		{"message " + strings.Repeat("M", 300) + " {}", "more than 255 characters"},
	} {
		formattest.Refused(t, Type{}, c[0], c[1])
	}
	formattest.Refused(t, Type{}, `import "a";`, "imports itself", format.Import{Name: "a", Text: `import "b";`}, format.Import{Name: "b", Text: `import "a";`})
	// Each level doubles the number of paths that the linker would search.
	diamonds := []format.Import{{Name: "a0", Text: proto3}, {Name: "b0", Text: proto3}}
	for i := range 60 {
		text := fmt.Sprintf(`import public "a%d"; import public "b%d";`, i, i)
		diamonds = append(diamonds, format.Import{Name: fmt.Sprint("a", i+1), Text: text}, format.Import{Name: fmt.Sprint("b", i+1), Text: text})
	}
	formattest.Refused(t, Type{}, `import "a60"; message M { optional Nope n = 1; }`, "use fewer imports", diamonds...)
}

func TestCompatibility(t *testing.T) {
	m := func(body string) string {
		return proto3 + "message M {" + body + "} message A {} message B {} enum E { Z = 0; }"
	}
	m2 := func(body string) string { return proto2 + "message M {" + body + "}" }
	var changes []formattest.Change
	for _, c := range [][4]string{
		{m("int32 a = 1; int32 b = 2;"), m("int32 renamed = 1; string c = 3; message New {}")},
		{m("enum F { X = 0; Y = 1; } F f = 1;"), m("E f = 1;")},
		{m("int32 a = 1; bool b = 2; sint32 c = 3; string d = 4; fixed32 e = 5; fixed64 f = 6;"), m("uint64 a = 1; E b = 2; sint64 c = 3; bytes d = 4; sfixed32 e = 5; sfixed64 f = 6;")},
		{m(""), strings.Replace(m(""), "package p", "package q", 1), "the schema", "PACKAGE_CHANGED"},
		{m("message N {}"), m(""), "M.N", "MESSAGE_REMOVED"},
		{m("int32 a = 1;"), m("sint32 a = 1;"), "M.a", "FIELD_KIND_CHANGED"},
		{m("float a = 1;"), m("double a = 1;"), "M.a", "FIELD_KIND_CHANGED"},
		{m("fixed32 a = 1;"), m("fixed64 a = 1;"), "M.a", "FIELD_KIND_CHANGED"},
		{m("A a = 1;"), m("bytes a = 1;"), "M.a", "FIELD_KIND_CHANGED"},
		{m("A a = 1;"), m("B a = 1;"), "M.a", "FIELD_NAMED_TYPE_CHANGED"},
		{m("map<string, M> a = 1; map<int32, A> b = 2;"), m("map<string, M> renamed = 1;")},
		{m("map<string, A> a = 1;"), m("map<string, B> a = 1;"), "M.a.value", "FIELD_NAMED_TYPE_CHANGED"},
		{m("int32 a = 1; optional string b = 2;"), m("optional int32 a = 1; repeated string b = 2;")},
		{m("optional int32 a = 1;"), m("repeated int32 a = 1;"), "M.a", "FIELD_NUMERIC_LABEL_CHANGED"},
		{m2(""), m2("required int32 a = 1;"), "M.a", "REQUIRED_FIELD_ADDED"},
		{m2("optional string a = 1;"), m2("required string a = 1;"), "M.a", "REQUIRED_FIELD_ADDED"},
		{m2("required int32 a = 1;"), m2(""), "M.a", "REQUIRED_FIELD_REMOVED"},
		{m("oneof o { A a = 1; }"), m("oneof o { A a = 1; B b = 2; }")},
		{m("oneof o { A a = 1; B b = 2; }"), m("oneof renamed { A a = 1; B b = 2; }")},
		{m("oneof o { A a = 1; B b = 2; }"), m("oneof o { A a = 1; }"), "M.b", "ONEOF_FIELD_REMOVED"},
		{m("A a = 1;"), m("oneof o { A a = 1; B b = 2; }")},
		{m("A a = 1; B b = 2;"), m("oneof o { A a = 1; B b = 2; }"), "M.b", "MULTIPLE_FIELDS_MOVED_TO_ONEOF"},
		{m("oneof o { A a = 1; } B b = 2;"), m("oneof o { A a = 1; B b = 2; }"), "M.b", "FIELD_MOVED_TO_EXISTING_ONEOF"},
	} {
		changes = append(changes, formattest.Change{Writer: c[0], Reader: c[1], Path: c[2], Rule: c[3]})
	}
	formattest.CheckChanges(t, func(text string) format.Schema { return parse(t, text) }, false, changes)
}

func withField(t *testing.T, field string) format.Schema {
	t.Helper()
	return parse(t, proto3+`import "google/protobuf/any.proto"; import "google/protobuf/timestamp.proto"; import "google/protobuf/struct.proto";
		message M { `+field+` = 1; } enum E { Z = 0; A = 1; }`)
}

func TestRecordsAsJSON(t *testing.T) {
	for _, c := range [][3]string{
		{"int64 a_b", "\x08\x01", `{"a_b":"1"}`},
		{"int32 f", "", `{"f":0}`},
		{"optional int32 f", "", `{}`},
		{"bytes f", "\x0a\x01\xff", `{"f":"/w=="}`},
		{"float f", "\x0d\x00\x00\x80\x7f", `{"f":"Infinity"}`},
		{"repeated E f", "\x0a\x02\x01\x07", `{"f":["A",7]}`},
		{"google.protobuf.Timestamp f", "\x0a\x02\x08\x01", `{"f":"1970-01-01T00:00:01Z"}`},
		{"google.protobuf.Struct f", "\x0a\x09\x0a\x07\x0a\x01k\x12\x02\x20\x01", `{"f":{"k":true}}`},
		{"google.protobuf.Any f", "\x0a\x0b\x0a\x05x/q.N\x12\x02\x08\x01", `{"f":{"@type":"x/q.N","value":"CAE="}}`},
		{"google.protobuf.Any f", "\x0a\x16\x0a\x05x/p.M\x12\x0d\x0a\x0b\x0a\x05x/q.N\x12\x02\x08\x01", `{"f":{"@type":"x/p.M","f":{"@type":"x/q.N","value":"CAE="}}}`},
	} {
		formattest.RoundTrip(t, withField(t, c[0]), "", "\x00"+c[1], c[2])
	}
	formattest.RoundTrip(t, parse(t, proto2+`message M { optional group G = 1 { optional int32 n = 1; } extensions 2; } extend M { optional bool x = 2; }`),
		"", "\x00\x10\x01\x0b\x08\x01\x0c", `{"G":{"n":1},"[p.x]":true}`)
}

func TestInvalidJSONNamesTheField(t *testing.T) {
	for _, c := range [][4]string{
		{"repeated M f", "{\n\"f\":[{},{\"f\":[{\"é\":1}]}]}", "", `f[1].f[0].é: unknown field`},
		{"google.protobuf.Timestamp f", `{"f":"today"}`, "", "f: invalid google.protobuf.Timestamp"},
		{"int32 f", `{"f":1e10}`, "", "f: invalid value"},
		{"google.protobuf.Any f", `{"f":{"@type":"x/N","a":1}}`, "", `the schema lacks the type "x/N"`},
		{"M f", strings.Repeat(`{"f":`, 150) + "{}" + strings.Repeat("}", 150), "", "nested more than 100"},
		{"int32 f", `{}`, "Nope", `no message "Nope"; it has M`},
	} {
		_, err := withField(t, c[0]).AppendPayload(nil, []byte(c[1]), c[2])
		formattest.Error(t, c[1], err, c[3])
	}
}

func TestDamagedRecordsNameTheField(t *testing.T) {
	var nested []byte // an Any in an Any, and so on
	for range 200 {
		nested = wrapBytes(protowire.AppendBytes([]byte("\x0a\x05x/p.M\x12"), nested))
	}
	for _, c := range [][3]string{
		{"M f", "", "does not begin with the position"},
		{"M f", "\xfe\xff\xff\xff\x7f", "does not begin with the position"},
		{"M f", "\x02\x02", "no message at position 1"},
		{"M f", "\x00\x0a\x06\x0a\xff\xff\xff\xff\x07", "f.f: the value is invalid"},
		{"string f", "\x00\x0a\x01\xff", "f: the string is not UTF-8"},
		{"google.protobuf.Any f", "\x00" + string(nested), "nested more than 100"},
		{"int32 " + strings.Repeat("a", 250) + " = 2; int32 " + strings.Repeat("b", 250) + " = 3; int32 " + strings.Repeat("c", 250) + " = 4; repeated M f",
			"\x00" + strings.Repeat("\x0a\x00", 10_000), "the limit for a record of this size"},
	} {
		_, err := withField(t, c[0]).AppendJSON(nil, []byte(c[1]))
		formattest.Error(t, c[0], err, c[2])
	}
}
