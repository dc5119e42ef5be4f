package fuzz

import (
	"testing"

	"github.com/millrace/millrace/fuzz/blind"
	"github.com/millrace/millrace/internal/schemas/format"
	"github.com/millrace/millrace/internal/schemas/protobuf"
)

const (
	avroSeed = `{"type":"record","name":"R","namespace":"n","aliases":["a.O"],"fields":[{"name":"next","type":["null","R"],"default":null},
{"name":"u","type":["int",{"type":"enum","name":"E","namespace":"","symbols":["A"],"default":"A"},{"type":"array","items":"E"}]},
{"name":"d","type":{"type":"bytes","logicalType":"decimal","precision":9,"scale":2},"aliases":["e"],"order":"ignore"},
{"name":"t","type":{"type":"long","logicalType":"timestamp-micros"}},{"name":"f","type":"float","default":1.5e3}]} // end`
	jsonSchemaSeed = `{"$schema":"https://json-schema.org/draft/2020-12/schema","$id":"a/b","$defs":{"n":{"$anchor":"n","minimum":1,"multipleOf":0.5}},
"properties":{"a":{"$ref":"#n"},"b":{"oneOf":[{"type":"null"},{"$ref":"#"}]},"c":{"prefixItems":[{"enum":[1,"a"]}],"items":false,"contains":true}},
"patternProperties":{"^x":{"not":{"maxLength":1}}},"required":["a"],"if":{"const":{}},"then":{"anyOf":[true]},"allOf":[{"dependencies":{"a":["b"]}}],
"unevaluatedProperties":false}`
	proto3Seed = `syntax = "proto3"; package p; import "google/protobuf/any.proto"; import "google/protobuf/struct.proto";
message M { optional sint64 n = 1 [json_name = "x"]; map<string, M> m = 3; message I {} oneof o { google.protobuf.Any a = 2; E e = 4; }
google.protobuf.Value v = 5; repeated float f = 6 [packed = false]; reserved 9 to max; } enum E { Z = 0; } service S { rpc G(M) returns (stream M); }`
	proto2Seed = `import "google/protobuf/descriptor.proto"; message M { optional bytes b = 1 [default = "\1"]; repeated group G = 2 { required double d = 1; }
extensions 9 to 20; option (o) = { b: "a" G { d: -1e9 } }; } extend google.protobuf.MessageOptions { optional M o = 5000; }`
)

func FuzzSchemaAvro(f *testing.F) {
	f.Add(avroSeed)
	f.Add(`[{"type":"fixed","name":"a.F","size":1,"p":{"b":1e-5,"a":"\u00e9"}},{"type":"map","values":"a.F"}]`)
	blind.Fuzz(f, SchemaAvro)
}

func FuzzSchemaJSON(f *testing.F) {
	f.Add(jsonSchemaSeed)
	f.Add(`{"items":[{"$ref":"#/definitions/a"}],"definitions":{"a":{"type":["string","integer"],"pattern":"a+"}}}`)
	blind.Fuzz(f, SchemaJSON)
}

func FuzzSchemaProtobuf(f *testing.F) {
	for _, text := range []string{proto3Seed, proto2Seed, `edition = "2023"; message M { M m = 1 [features.message_encoding = DELIMITED]; }`} {
		s, err := protobuf.Type{}.Parse(text, nil, format.ParseOptions{})
		if err != nil {
			f.Fatal(err)
		}
		descriptor, _ := s.Serialized()
		f.Add(text)
		f.Add(descriptor)
	}
	f.Add(`message M { map<int32, A> a = 1; message A { optional group G = 1 {} message B {} } map<bool, M> b = 2; message C {} }`)
	f.Add(`message M { message AEntryPlaceholder {} message A {} repeated aEntry a = 1;
		message aEntry { option map_entry = true; optional int32 key = 1; optional A value = 2; } }`)
	f.Add("package my-db.confluent;\nmessage M { optional .my-db.confluent.M m = 1 [(confluent.field_meta).doc = 'd']; }")
	blind.Fuzz(f, SchemaProtobuf)
}

func FuzzSchemaRecord(f *testing.F) {
	f.Add(uint8(0), avroSeed, []byte("\x00\x04\x02\x00\x00\x02\x80\x02\x00\x00\x80\x3f"))
	f.Add(uint8(0), `{"type":"map","values":["null","string"]}`, []byte("\x02\x02k\x02\x02v\x00"))
	f.Add(uint8(1), jsonSchemaSeed, []byte(`{"a":1.5,"b":null,"c":[1],"x":"ab"}`))
	f.Add(uint8(2), proto3Seed, []byte("\x00\x08\x01\x12\x0b\x0a\x05x/p.M\x12\x02\x08\x01\x1a\x03\x0a\x01k\x2a\x02\x20\x01"))
	f.Add(uint8(2), proto2Seed, []byte("\x00\x0a\x01a\x13\x09\x00\x00\x00\x00\x00\x00\xf0\x3f\x14"))
	blind.Fuzz(f, SchemaRecord)
}
