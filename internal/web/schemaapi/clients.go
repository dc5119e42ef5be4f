package schemaapi

import (
	"encoding/json"
	"net/http"
	"strings"

	"github.com/millrace/millrace/internal/schemas"
	"github.com/millrace/millrace/internal/schemas/format"
)

// originOf recognises the clients that count the messages of Protobuf in their own way. Confluent's
// newer clients name their language, and older ones have the User-Agent of their HTTP library.
func originOf(h http.Header) format.Origin {
	language, _, _ := strings.Cut(h.Get("Confluent-Client-Version"), "/")
	library, _, _ := strings.Cut(h.Get("User-Agent"), "/")
	switch {
	case language == "java", library == "Java", library == "Apache-HttpClient":
		return format.FromJava
	case language == "javascript", library == "axios":
		return format.FromJavaScript
	}
	return format.FromAnyClient
}

// acceptsNewFields reports whether a client says that it ignores unknown fields.
func acceptsNewFields(h http.Header) bool {
	return strings.EqualFold(h.Get("Confluent-Accept-Unknown-Properties"), "true")
}

// oldFields returns the fields of a response that Confluent's Java clients before 6.2 know. They
// refuse all others. It returns nil for a response that has no others.
func oldFields(q *schemas.Request) []string {
	if q.Bare {
		return nil
	}
	switch q.Op {
	case schemas.Register:
		return []string{"id"}
	case schemas.GetByID:
		return []string{"schemaType", "references", "schema", "maxId"}
	case schemas.GetVersion, schemas.LookUp, schemas.ListSchemas:
		return []string{"subject", "version", "id", "schemaType", "references", "schema"}
	case schemas.GetConfig, schemas.DeleteConfig:
		return []string{"compatibilityLevel"}
	}
	return nil
}

// withOldFields returns the body of a successful response without the fields that old clients refuse.
func withOldFields(q *schemas.Request, body []byte) []byte {
	known := oldFields(q)
	if known == nil {
		return body
	}
	if q.Op != schemas.ListSchemas {
		return appendFields(nil, body, known)
	}
	var objects []json.RawMessage
	_ = json.Unmarshal(body, &objects) // the registry has written it
	out := []byte("[")
	for i, object := range objects {
		if i > 0 {
			out = append(out, ',')
		}
		out = appendFields(out, object, known)
	}
	return append(out, ']')
}

// appendFields appends an object with only the known fields, of which it has at least one. An
// object with rules stays whole, because a client that does not see them might not encrypt.
func appendFields(dst, object []byte, known []string) []byte {
	var fields map[string]json.RawMessage
	if json.Unmarshal(object, &fields) != nil || fields["ruleSet"] != nil {
		return append(dst, object...)
	}
	if string(fields["schemaType"]) == `"AVRO"` { // clients before 5.5 know no types
		delete(fields, "schemaType")
	}
	separator := "{"
	for _, name := range known {
		if fields[name] != nil {
			dst = append(append(dst, separator+`"`+name+`":`...), fields[name]...)
			separator = ","
		}
	}
	return append(dst, '}')
}
