// Package format is what the registry, the commands and the console know of a type of schema. The
// packages avro, protobuf and jsonschema beside it implement the types.
package format

// A Type is Avro, Protobuf or JSON Schema.
type Type interface {
	// Name returns the value of schemaType in the API: AVRO, PROTOBUF or JSON.
	Name() string
	// Parse reads a schema. It resolves names only through imports and built-in files, never through
	// the file system or the network. Its error names the place and the rule.
	Parse(text string, imports []Import, o ParseOptions) (Schema, error)
}

// An Import is a schema that another one refers to. The list of a schema has its direct and
// indirect imports, each once, and each after its own imports.
type Import struct {
	Name string // name of the reference: a full name, a file name or a URL
	Text string
	// Direct and Imports tell which schema gives the name its meaning. In JSON Schema a name is
	// relative to the schema that has it, so several imports may have one name.
	Direct  bool  // the schema itself has the reference
	Imports []int // the places in the list of the references of this import
}

// ParseOptions are the options of Type.Parse.
type ParseOptions struct {
	// Strict adds the checks that only new schemas must pass, such as those of names and defaults.
	Strict bool
	// Origin decides the positions of the messages of Protobuf.
	Origin Origin
}

// A Schema is a parsed schema. It is immutable and safe for concurrent use.
type Schema interface {
	// Text returns the text that the registry stores for a new version.
	Text(normalize bool) string
	// Key returns the identity of the schema, without its references. Equal keys mean equal schemas,
	// apart from the positions of a schema that is Positioned.
	Key(normalize bool) string
	// Serialized returns the answer to format=serialized. It reports false for a type without one.
	Serialized() (string, bool)
	// CanRead returns the reasons why this schema cannot read all data of writer, which has the same
	// Type. Each reason names the path and the rule. lenient is compatibilityPolicy=LENIENT.
	CanRead(writer Schema, lenient bool) []string
	// AppendJSON appends the JSON of a record to dst. payload follows the id of the schema, so for
	// Protobuf it begins with the position of the message.
	AppendJSON(dst, payload []byte) ([]byte, error)
	// AppendPayload is the reverse of AppendJSON. message names a message of Protobuf, and is empty
	// for the first one and for the other types.
	AppendPayload(dst, json []byte, message string) ([]byte, error)
}
