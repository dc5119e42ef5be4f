package fuzz

import (
	"bytes"
	"encoding/json"
	"strings"

	"github.com/millrace/millrace/internal/schemas/format"
	"github.com/millrace/millrace/internal/schemas/types"
)

// schemaBudget covers the limits of work of a schema, which a short input can reach.
const schemaBudget = 512 << 20

// SchemaAvro parses any text as an Avro schema.
func SchemaAvro(t T, text string) { checkSchema(t, "AVRO", text) }

// SchemaJSON parses any text as a JSON Schema.
func SchemaJSON(t T, text string) { checkSchema(t, "JSON", text) }

// SchemaProtobuf parses any text as a .proto file or a descriptor.
func SchemaProtobuf(t T, text string) { checkSchema(t, "PROTOBUF", text) }

// checkSchema checks that the stored texts of a schema parse to themselves, and that the schema can
// read them.
func checkSchema(t T, typeName, text string) {
	defer budget(t, len(text), schemaBudget)()
	typ, _ := types.Named(typeName)
	_, strictErr := typ.Parse(text, nil, format.ParseOptions{Strict: true})
	s, err := typ.Parse(text, nil, format.ParseOptions{})
	if strictErr != nil && len(strictErr.Error()) > 4000 {
		t.Fatalf("the error has %d bytes", len(strictErr.Error()))
	}
	if err != nil {
		if strictErr == nil {
			t.Fatalf("only the strict checks accept the schema: %v", err)
		}
		return
	}
	for _, normalize := range []bool{false, true} {
		again, err := typ.Parse(s.Text(normalize), nil, format.ParseOptions{Strict: strictErr == nil})
		if err != nil {
			t.Fatalf("the stored text %q is refused: %v", s.Text(normalize), err)
		}
		if again.Text(normalize) != s.Text(normalize) || again.Key(normalize) != s.Key(normalize) {
			t.Fatalf("the stored text %q becomes %q", s.Text(normalize), again.Text(normalize))
		}
		if reasons := s.CanRead(again, false); len(reasons) > 0 && !strings.Contains(reasons[0], "CHECK_LIMIT_REACHED") {
			t.Fatalf("the schema cannot read itself: %q", reasons)
		}
	}
}

// SchemaRecord decodes any payload with any schema. The JSON must be valid, and a payload that is
// made from it must give the same JSON. The first conversion may merge repeated keys of a map.
func SchemaRecord(t T, kind uint8, text string, payload []byte) {
	defer budget(t, len(text)+len(payload), schemaBudget)()
	typ, _ := types.Named(types.Names()[int(kind)%len(types.Names())])
	s, err := typ.Parse(text, nil, format.ParseOptions{})
	if err != nil || (typ.Name() == "PROTOBUF" && !bytes.HasPrefix(payload, []byte{0})) {
		if err == nil {
			_, _ = s.AppendJSON(nil, payload) // the JSON does not name its message, so there is no way back
		}
		return
	}
	var printed [3][]byte
	for round := range printed {
		if printed[round], err = s.AppendJSON(nil, payload); err != nil && round == 0 {
			return
		}
		must(t, err)
		if !json.Valid(printed[round]) {
			t.Fatalf("%q gives the invalid JSON %q", payload, printed[round])
		}
		// AppendJSON also shows records that violate a JSON Schema or the precision of a decimal.
		payload, err = s.AppendPayload(nil, printed[round], "")
		if err != nil && (typ.Name() == "JSON" || strings.Contains(err.Error(), "precision") || strings.Contains(err.Error(), "limit")) {
			return
		}
		must(t, err)
	}
	if !bytes.Equal(printed[1], printed[2]) || (typ.Name() == "AVRO" && !strings.Contains(s.Text(false), `"map"`) && !bytes.Equal(printed[0], printed[1])) {
		t.Fatalf("%s becomes %s and then %s", printed[0], printed[1], printed[2])
	}
}
