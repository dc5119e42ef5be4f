// Package protobuf implements Protobuf schemas. A schema arrives as the text of a .proto file, or
// as base64 of a FileDescriptorProto. Both give the same stored text.
// The parser and the linker are those of protocompile.
//
// The JSON of a record is ProtoJSON, with the names of fields as the schema has them. So 64-bit
// integers are strings, bytes are base64, enums are names, and floats that are no JSON number are
// "NaN", "Infinity" and "-Infinity". Timestamp, Duration, Struct, FieldMask and the wrappers have
// their short forms. Fields without presence appear also with their zero value. Fields that the
// schema lacks are left out. An Any whose type is neither in the schema nor in its imports is
// {"@type": url, "value": base64}.
package protobuf

import (
	"encoding/base64"
	"fmt"
	"strings"
	"sync"

	"github.com/bufbuild/protocompile/linker"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/millrace/millrace/internal/schemas/format"
)

// Type is the format.Type of Protobuf.
type Type struct{}

// Name returns PROTOBUF.
func (Type) Name() string { return "PROTOBUF" }

// Parse reads a file or a descriptor. Its checks are those of protoc, except that two fields may have
// the same default JSON name. Only o.Strict checks the name of the package.
func (Type) Parse(text string, imports []format.Import, o format.ParseOptions) (_ format.Schema, err error) {
	defer recoverAs(&err, "schema")
	if err := format.CheckSize(text, imports); err != nil {
		return nil, err
	}
	if name := substituteIn(text).original; o.Strict && name != "" {
		return nil, fmt.Errorf("the package %s is invalid; use letters, digits and _, and begin each part with a letter or _", format.Quote(name))
	}
	s, err := parseSchema(text, imports, o.Origin)
	if err != nil {
		return nil, err
	}
	// Release 0.4.0 has printed its texts in the order of protoc. Other registries print the fields
	// first, and their readers count as Java does.
	if o.Origin != format.FromRegistry || !s.ambiguous || withoutValues(s.printAgain(printer{layout: interleaved})) == withoutValues(text) {
		return s, nil
	}
	foreign, err := parseSchema(text, imports, format.FromJava)
	if err != nil {
		return nil, err
	}
	foreign.ambiguous = true
	foreign.asWritten = s
	return foreign, nil
}

// withoutValues cuts each line at its first equals sign. Releases spell some values differently.
func withoutValues(text string) string {
	var out strings.Builder
	for line := range strings.Lines(text) {
		start, _, _ := strings.Cut(line, "=")
		out.WriteString(start)
	}
	return out.String()
}

func parseSchema(text string, imports []format.Import, origin format.Origin) (*schema, error) {
	l, name := newLoader(imports), substituteIn(text)
	own, err := l.compile(source{path: ownPath, text: name.apply(text), origin: origin})
	if err != nil {
		return nil, err
	}
	file, imported := own.file, l.loaded
	s := &schema{file: file, positions: positionsOf(file.FileDescriptorProto()), ambiguous: own.ambiguous, substitute: name}
	s.codec = sync.OnceValues(func() (*codec, error) { return newCodec(file, imported) })
	if s.types, err = l.typesWith(file); err != nil {
		return nil, err
	}
	p := printer{types: s.types}
	if s.text, err = p.print(file, file.FileDescriptorProto().GetEdition()); err != nil {
		return nil, err
	}
	if p.hasCustomOptions && !l.printsAs(s.text, s.types) {
		p = printer{types: s.types, rootsOptions: true}
		s.rootsOptions = true
		if s.text, err = p.print(file, file.FileDescriptorProto().GetEdition()); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// recoverAs turns a panic into an error. The libraries panic on some descriptors that protoc
// cannot make, such as a google.protobuf.Timestamp with other fields.
func recoverAs(err *error, subject string) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("the Protobuf library cannot handle this %s: %s", subject, format.Clip(fmt.Sprint(p)))
	}
}

type schema struct {
	file         linker.Result
	types        *dynamicpb.Types // types of the file and all its imports
	text         string
	substitute   substitute
	rootsOptions bool                   // see printer
	codec        func() (*codec, error) // made at the first record; the registry needs none

	positions []position
	ambiguous bool    // clients give the messages of the original text different positions
	asWritten *schema // an ambiguous text of another registry, with the positions of protoc; or nil
}

func (s *schema) Text(normalize bool) string {
	if !normalize {
		return s.substitute.undo(s.text)
	}
	return s.printAgain(printer{normalize: true})
}

func (s *schema) Key(normalize bool) string {
	return s.printAgain(printer{normalize: normalize, layout: withoutPositions})
}

// printAgain prints the file with the options that p has.
func (s *schema) printAgain(p printer) string {
	p.types = s.types
	p.rootsOptions = s.rootsOptions
	text, _ := p.print(s.file, s.file.FileDescriptorProto().GetEdition()) // Parse has printed the same parts
	return s.substitute.undo(text)
}

// Serialized returns base64 of the FileDescriptorProto. Clients replace its name. A descriptor
// cannot have an invalid package.
func (s *schema) Serialized() (string, bool) {
	if s.substitute.valid != "" {
		return "", false
	}
	file := proto.CloneOf(s.file.FileDescriptorProto())
	file.Name = proto.String("default")
	b, err := proto.MarshalOptions{Deterministic: true, AllowPartial: true}.Marshal(file)
	return base64.StdEncoding.EncodeToString(b), err == nil
}
