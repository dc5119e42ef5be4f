// Package avro implements Avro schemas: their stored text, which is that of Apache Avro for Java,
// the resolution rules of the specification, and records as JSON.
//
// The JSON of a record differs from Avro's JSON encoding only where that is hard to read:
//   - A union with one type beside null is the bare value. Other unions are {"type": value}, except
//     for null. AppendPayload takes both forms for all unions.
//   - A decimal is a number with all its digits, such as 12.50.
//   - Dates, times and timestamps are strings of ISO 8601. Values outside the years 0 to 9999, or
//     outside a day, are numbers. AppendPayload also takes numbers.
//   - A uuid is its usual text, also if its type is fixed.
//
// As in that encoding, bytes and fixed are strings with one code point up to U+00FF for each byte.
// A long is a number with all its digits, and an enum is its symbol. Floats that are no JSON number
// are "NaN", "Infinity" and "-Infinity".
package avro

import (
	"errors"
	"fmt"

	"github.com/millrace/millrace/internal/schemas/format"
	"github.com/millrace/millrace/internal/schemas/jsontree"
)

// Type is the format.Type of Avro.
type Type struct{}

// Name returns AVRO.
func (Type) Name() string { return "AVRO" }

// Parse reads a schema. It may use all named types that the imports define.
func (Type) Parse(text string, imports []format.Import, o format.ParseOptions) (format.Schema, error) {
	if err := format.CheckSize(text, imports); err != nil {
		return nil, err
	}
	p := parser{names: map[name]*node{}}
	for i, imp := range imports {
		p.file = i + 1
		if _, err := p.parseText(imp.Text); err != nil {
			return nil, fmt.Errorf("in the reference %s: %w", format.Quote(imp.Name), err)
		}
	}
	p.file, p.strict = ownFile, o.Strict
	root, err := p.parseText(text)
	if err == nil {
		err = p.checkDefaults()
	}
	if err != nil {
		return nil, err
	}
	return &schema{root, p.names}, nil
}

type schema struct {
	root  *node
	names map[name]*node
}

func (s *schema) Serialized() (string, bool) { return "", false }

var errHasNoMessages = errors.New("only a Protobuf schema has messages, and this one is Avro")

// kind is the name of a type in the specification.
type kind string

const (
	kindNull    kind = "null"
	kindBoolean kind = "boolean"
	kindInt     kind = "int"
	kindLong    kind = "long"
	kindFloat   kind = "float"
	kindDouble  kind = "double"
	kindBytes   kind = "bytes"
	kindString  kind = "string"
	kindRecord  kind = "record"
	kindEnum    kind = "enum"
	kindFixed   kind = "fixed"
	kindArray   kind = "array"
	kindMap     kind = "map"
	kindUnion   kind = "union"
)

func (k kind) isPrimitive() bool {
	switch k {
	case kindNull, kindBoolean, kindInt, kindLong, kindFloat, kindDouble, kindBytes, kindString:
		return true
	}
	return false
}

func (k kind) isNamed() bool { return k == kindRecord || k == kindEnum || k == kindFixed }

// A name is the full name of a type.
type name struct{ space, short string }

func (n name) String() string {
	if n.space == "" {
		return n.short
	}
	return n.space + "." + n.short
}

// ownFile is the number of the schema itself. Imports count from 1.
const ownFile = 0

// A node is a type. All uses of a named type share one node.
type node struct {
	kind    kind
	source  *jsontree.Value // the JSON of the type, with its doc and properties
	name    name
	aliases []name
	file    int // the text that defines a named type

	fields   []field
	symbols  []string
	branches []*node
	index    map[string]int // position of a field, a symbol, or a branch by its label
	item     *node          // type of the elements of an array or a map
	size     int            // size of a fixed, in bytes
	logical  logical
}

type field struct {
	name         string
	aliases      []string
	typ          *node
	defaultValue *jsontree.Value // nil without a default
	source       *jsontree.Value
}

// label returns the name of the type in a union of Avro's JSON encoding.
func (n *node) label() string {
	if n.kind.isNamed() {
		return n.name.String()
	}
	return string(n.kind)
}

// describe returns the type for a message.
func (n *node) describe() string {
	if n.kind.isNamed() {
		return string(n.kind) + " " + format.Quote(n.name.String())
	}
	if n.kind != kindUnion {
		return string(n.kind)
	}
	text := "the union ["
	for i, branch := range n.branches {
		if i > 0 {
			text += ", "
		}
		if i == 8 {
			return text + "...]"
		}
		text += format.Quote(branch.label())
	}
	return text + "]"
}

// nullBranch returns the position of null in a union, or -1.
func (n *node) nullBranch() int {
	if i, ok := n.index[string(kindNull)]; ok && n.kind == kindUnion {
		return i
	}
	return -1
}

// soleBranch returns the position of the only type beside null in a union, or -1.
func (n *node) soleBranch() int {
	switch null := n.nullBranch(); {
	case len(n.branches) == 1 && null < 0:
		return 0
	case len(n.branches) == 2 && null >= 0:
		return 1 - null
	}
	return -1
}
