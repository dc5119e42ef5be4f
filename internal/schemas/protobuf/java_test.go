package protobuf

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/schemas/format"
	"github.com/millrace/millrace/internal/schemas/format/formattest"
)

func TestTextsOfJavaThatProtocRefuses(t *testing.T) {
	const decimal = `syntax = "proto3"; package io.confluent.shop; import "confluent/type/decimal.proto"; `
	bytesField := func(options string) string { return "message M {\n  optional bytes b = 1 [" + options + "];\n}\n" }
	for _, c := range [][2]string{
		{proto3 + `message M { repeated labelsEntry labels = 1; message labelsEntry { option map_entry = true; string key = 1; bool value = 2; } }`,
			proto3 + `message M { map<string, bool> labels = 1; }`},
		{decimal + `message M { confluent.type.Decimal d = 1 [(confluent.field_meta) = {doc: "d"}]; }`,
			decimal + `import "confluent/meta.proto"; message M { .confluent.type.Decimal d = 1 [(.confluent.field_meta).doc = "d"]; }`},
		{bytesField("default = "), bytesField(`default = ""`)},
		{bytesField("default = a\"\x01ÿ"), bytesField(`default = "a\"\001\377"`)},
		{bytesField("\n    deprecated = true,\n    default = \\377\\\",\n    json_name = \"x\"\n  "), bytesField(`deprecated = true, default = "\377\"", json_name = "x"`)},
		{"enum E { A = 0; reserved 5 to max; }", "enum E { A = 0; reserved 5 to 600000000; }"},
		{`import "google/protobuf/any.proto"; import public "google/protobuf/empty.proto";`, `import public "google/protobuf/empty.proto"; import "google/protobuf/any.proto";`},
		{"message M { optional G g2 = 2; optional group G = 1 {} }", "message M { optional group G = 1 {} optional G g2 = 2; }"},
		{"option java_package = \"a\u00a0b\";", `option java_package = "a\302\240b";`},
	} {
		java, err := Type{}.Parse(c[0], nil, format.ParseOptions{Strict: true, Origin: format.FromJava})
		if want := parse(t, c[1]); err != nil || java.Key(false) != want.Key(false) || strings.Contains(want.Text(false), `\302`) {
			t.Errorf("%s\nis not\n%s\n%v", c[0], want.Text(false), err)
		}
	}
}

func TestColumnsWithOneJSONName(t *testing.T) {
	s := parse(t, proto3+`message M { string address_1 = 1; string address1 = 2 [(confluent.field_meta) = {doc: "d"}]; }`)
	formattest.RoundTrip(t, s, "", "\x00\x0a\x01a\x12\x01b", `{"address_1":"a","address1":"b"}`)
	formattest.Refused(t, Type{}, proto3+`message M { string a = 1 [json_name = "b"]; string b = 2 [(confluent.field_meta).doc = "d"]; }`, "JSON name")
}

func TestPackageWithAHyphen(t *testing.T) {
	const text = "syntax = \"proto3\";\npackage my-db.shop;\n\nmessage M {\n  .my-db.shop.M m = 1;\n}\n"
	formattest.Refused(t, Type{}, text, `the package "my-db.shop" is invalid`)
	s, err := Type{}.Parse(text, nil, format.ParseOptions{})
	if err != nil || s.Text(false) != text {
		t.Fatal(s, err)
	}
	formattest.RoundTrip(t, s, "my-db.shop.M", "\x00\x0a\x00", `{"m":{}}`)
}

func TestFileThatPassesOnAnotherHasItsMessages(t *testing.T) {
	s := parse(t, proto3+`import public "a.proto";`, format.Import{Name: "a.proto", Text: proto3 + `message A {} message B { bool b = 1; }`})
	formattest.RoundTrip(t, s, "B", "\x02\x02\x08\x01", `{"b":true}`)
}

func TestPlaceholdersDisturbNoName(t *testing.T) {
	long := strings.Repeat("a", maxNameLength)
	for _, body := range []string{
		`map<int32, int32> m = 1; message MEntryPlaceholder { int32 n = 1; }`,
		`map<int32, int32> m = 1; message B {} enum E { MEntryPlaceholder = 0; }`,
		`map<int32, int32> ` + long + ` = 1; message B {}`,
	} {
		s := parse(t, proto3+`message M { `+body+` message A { int32 n = 1; } }`)
		formattest.RoundTrip(t, parse(t, s.Text(false)), "M.A", "\x04\x00\x04\x08\x07", `{"n":7}`)
	}
}

// Confluent's registry prints the fields first, and its readers count only the declared messages.
func TestPositionsInStoredTexts(t *testing.T) {
	const ofRelease0_4 = "syntax = \"proto3\";\n\nmessage M {\n  map<int32, int32> m = 1;\n\n  message A {\n    int32 a = 1;\n  }\n\n  message B {\n    int32 b = 1;\n  }\n}\n"
	for text, want := range map[string][3]string{
		ofRelease0_4: {`{"a":0}`, `{"a":0}`, `{"b":0}`},
		strings.Replace(ofRelease0_4, "}\n\n", "}\n", 1): {`{"a":0}`, `{"b":0}`, `{"b":0}`},
	} {
		s, err := Type{}.Parse(text, nil, format.ParseOptions{Origin: format.FromRegistry})
		if err != nil {
			t.Fatal(err)
		}
		for position, json := range want {
			if got, err := s.AppendJSON(nil, []byte{4, 0, byte(2 * position)}); string(got) != json {
				t.Errorf("%sposition %d is %s, %v; want %s", text, position, got, err, json)
			}
		}
	}
}

func TestTimestampsOfDatabases(t *testing.T) {
	const instant, sent = `"2026-01-31T19:30:00Z"`, `"2026-01-31 20:30:00+0100"`
	s := parse(t, proto3+`import "google/protobuf/timestamp.proto"; import "google/protobuf/any.proto";
		message M { google.protobuf.Timestamp at = 1; repeated M list = 2; map<string, google.protobuf.Timestamp> by = 3; string s = 4; google.protobuf.Any any = 5; }`)
	const record = `{"s":` + sent + `, "at" : T,"list":[{"at":T},{"by":{"at":T}}],"any":{"@type":"x/p.M","at":T}}`
	want, wantErr := s.AppendPayload(nil, []byte(strings.ReplaceAll(record, "T", instant)), "")
	got, err := s.AppendPayload(nil, []byte(strings.ReplaceAll(record, "T", sent)), "")
	if wantErr != nil || err != nil || string(got) != string(want) {
		t.Errorf("got %q, %v; want %q, %v", got, err, want, wantErr)
	}
	_, err = s.AppendPayload(nil, []byte(`{"at":"2026-01-31 19:30:00"}`), "")
	formattest.Error(t, "a time without a zone", err, "at: invalid google.protobuf.Timestamp")
}
