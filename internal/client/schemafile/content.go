package schemafile

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/millrace/millrace/internal/schemas/jsontree"
)

// typeOf finds the type of a schema by the name of its file, or else by its content.
func typeOf(path, text string) (sr.SchemaType, error) {
	bare := jsontree.BlankComments([]byte(text))
	first := bytes.TrimSpace(bare)
	switch name := strings.ToLower(path); {
	case filepath.Ext(name) == ".avsc":
		return sr.TypeAvro, nil
	case filepath.Ext(name) == ".proto":
		return sr.TypeProtobuf, nil
	case filepath.Ext(name) == ".avdl":
		return 0, invalid("avro-tools idl2schemata converts it to .avsc", "%s is Avro IDL, and a registry takes Avro as JSON", path)
	case filepath.Ext(name) != ".json" && !bytes.ContainsAny(first[:min(len(first), 1)], `{["`):
		return sr.TypeProtobuf, nil
	}
	var root any
	if err := json.Unmarshal(bare, &root); err != nil {
		line := 1
		if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
			line += strings.Count(text[:syntax.Offset], "\n")
		}
		return 0, invalid("", "%s: line %d is not valid JSON: %v", path, line, err)
	}
	if object, ok := root.(map[string]any); ok && object["type"] == nil {
		if _, wrapped := object["schema"].(string); wrapped {
			return 0, invalid("millrace schema get without -o json prints the schema alone, and jq -r .schema takes it from a response",
				"%s is a document about a schema, and not the schema itself", path)
		}
	}
	if kind, ok := typeOfJSON(root); ok {
		return kind, nil
	}
	return 0, invalid(`give Avro the extension .avsc, and JSON Schema the keyword "$schema"; millrace schema add also takes --type`,
		"%s could be Avro or JSON Schema", path)
}

// typeOfJSON tells Avro from JSON Schema by the words that only one of them has.
func typeOfJSON(node any) (kind sr.SchemaType, ok bool) {
	object, isObject := node.(map[string]any)
	if _, isBool := node.(bool); isBool {
		return sr.TypeJSON, true
	} else if !isObject {
		return sr.TypeAvro, true // a name or a union
	}
	name, _ := object["type"].(string)
	has := func(keys ...string) bool {
		return slices.ContainsFunc(keys, func(key string) bool { return object[key] != nil })
	}
	switch {
	case slices.Contains([]string{"record", "enum", "fixed", "map", "int", "long", "float", "double", "bytes"}, name), has("logicalType"):
		return sr.TypeAvro, true
	case name == "object", name == "integer", name == "number",
		has("$schema", "$id", "$ref", "$defs", "definitions", "properties", "oneOf", "anyOf", "allOf", "enum", "const", "title"):
		return sr.TypeJSON, true
	case name == "array" && has("items"):
		return typeOfJSON(object["items"])
	}
	return 0, false
}

// protoToken matches a comment, a string, a word or another character of a .proto file.
var protoToken = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`//[^\n]*|/\*(?s:.*?)(?:\*/|$)|"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'|\w+|\S`)
})

// importsOf returns the names of the other files to which a schema refers, each once. Avro refers
// to types and not to files.
func importsOf(f File) (names []string) {
	switch f.Type {
	case sr.TypeProtobuf:
		importing := false
		for _, token := range protoToken().FindAllString(f.Text, -1) {
			switch {
			case strings.HasPrefix(token, "//"), strings.HasPrefix(token, "/*"), token == "public", token == "weak":
			case importing && len(token) > 2 && (token[0] == '"' || token[0] == '\''):
				names, importing = append(names, token[1:len(token)-1]), false
			default:
				importing = token == "import"
			}
		}
	case sr.TypeJSON:
		var root any
		_ = json.Unmarshal(jsontree.BlankComments([]byte(f.Text)), &root) // the registry reports invalid JSON
		names = appendRefs(nil, root)
	}
	seen := map[string]bool{}
	return slices.DeleteFunc(names, func(name string) bool {
		repeated := seen[name]
		seen[name] = true
		return repeated
	})
}

// appendRefs appends the documents that the keywords $ref name, in an order that is always the
// same.
func appendRefs(names []string, node any) []string {
	switch node := node.(type) {
	case []any:
		for _, item := range node {
			names = appendRefs(names, item)
		}
	case map[string]any:
		ref, _ := node["$ref"].(string)
		if document, _, _ := strings.Cut(ref, "#"); document != "" {
			names = append(names, document)
		}
		for _, key := range slices.Sorted(maps.Keys(node)) {
			names = appendRefs(names, node[key])
		}
	}
	return names
}

// isBuiltIn reports whether registries know an import of Protobuf without a reference.
func isBuiltIn(name string) bool {
	prefixes := []string{"google/protobuf/", "google/type/", "confluent/type/"}
	return name == "confluent/meta.proto" || slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}
