package protobuf

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile/linker"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/millrace/millrace/internal/schemas/format"
	"github.com/millrace/millrace/internal/schemas/jsontree"
)

// maxRecordDepth is the deepest nesting of messages in a record. It is that of Java and C++.
const maxRecordDepth = 100

// A codec converts records. It has descriptors of the Protobuf runtime, because those of the linker
// search each field and each feature at each use.
type codec struct {
	file  protoreflect.FileDescriptor
	types *dynamicpb.Types
}

// newCodec takes each import after its own imports.
func newCodec(own linker.File, imports []linker.File) (*codec, error) {
	files := new(protoregistry.Files)
	var file protoreflect.FileDescriptor
	for _, file = range append(slices.Clip(imports), own) {
		var err error
		if linked, ok := file.(linker.Result); ok {
			file, err = protodesc.NewFile(withDistinctJSONNames(linked.FileDescriptorProto()), files)
		}
		if err == nil {
			err = files.RegisterFile(file)
		}
		if err != nil {
			return nil, libraryError(err)
		}
	}
	// For Java, a file that only passes on another one has the messages of that file.
	if imports := file.Imports(); file.Messages().Len()+file.Enums().Len() == 0 && imports.Len() == 1 && imports.Get(0).IsPublic {
		file = imports.Get(0).FileDescriptor
	}
	return &codec{file, dynamicpb.NewTypes(files)}, nil
}

// withDistinctJSONNames returns a copy of a file in which a JSON name selects one field. The library
// tries these names first, so it would take address1 for the field address_1.
func withDistinctJSONNames(file *fileProto) *fileProto {
	file = proto.CloneOf(file)
	for pending := slices.Clone(file.MessageType); len(pending) > 0; pending = pending[1:] {
		m := pending[0]
		pending = append(pending, m.NestedType...)
		uses := map[string]int{}
		for _, f := range m.Field {
			uses[f.GetName()]++
			if f.GetJsonName() != f.GetName() {
				uses[f.GetJsonName()]++
			}
		}
		for _, f := range m.Field {
			if uses[f.GetJsonName()] > 1 {
				f.JsonName = f.Name
			}
		}
	}
	return file
}

func (s *schema) AppendJSON(dst, payload []byte) (out []byte, err error) {
	out = dst
	defer recoverAs(&err, "record")
	c, err := s.codec()
	if err != nil {
		return dst, err
	}
	if s.asWritten != nil {
		if _, _, err := c.messageAt(payload); err != nil {
			return s.asWritten.AppendJSON(dst, payload) // the writer has counted the entries of maps
		}
	}
	return c.appendJSON(dst, payload)
}

func (s *schema) AppendPayload(dst, json []byte, message string) (out []byte, err error) {
	out = dst
	defer recoverAs(&err, "record")
	c, err := s.codec()
	if err != nil {
		return dst, err
	}
	return c.appendPayload(dst, json, s.substitute.apply(message))
}

// messageAt reads the position of the message: a count and that many indexes, all as zigzag
// varints. The count 0 stands for the first message.
//
// The entry of a map is a nested message in a descriptor. Confluent's serializers for Python and Go
// count it, and the one for JavaScript does not. An entry is never a record, so a position that
// leads nowhere is read again without the entries.
func (c *codec) messageAt(payload []byte) (m protoreflect.MessageDescriptor, rest []byte, err error) {
	if m, rest, err = c.followPosition(payload, true); err != nil {
		return c.followPosition(payload, false)
	}
	return m, rest, nil
}

func (c *codec) followPosition(payload []byte, countEntries bool) (m protoreflect.MessageDescriptor, rest []byte, err error) {
	count, size := binary.Varint(payload)
	if size <= 0 || count < 0 || count > maxNesting {
		return nil, nil, errors.New("the record does not begin with the position of its message")
	}
	rest, list := payload[size:], c.file.Messages()
	for range max(count, 1) {
		var index int64
		if count > 0 {
			if index, size = binary.Varint(rest); size <= 0 {
				return nil, nil, errors.New("the record ends inside the position of its message")
			}
			rest = rest[size:]
		}
		at := index
		for i := 0; !countEntries && int64(i) <= at && i < list.Len() && at < int64(list.Len()); i++ {
			if list.Get(i).IsMapEntry() {
				at++
			}
		}
		if at < 0 || at >= int64(list.Len()) || list.Get(int(at)).IsMapEntry() {
			return nil, nil, fmt.Errorf("the schema has no message at position %d; the writer may have left out the position", index)
		}
		m = list.Get(int(at))
		list = m.Messages()
	}
	return m, rest, nil
}

func appendPosition(dst []byte, m protoreflect.MessageDescriptor) []byte {
	var indexes []int
	for d := protoreflect.Descriptor(m); d.Parent() != nil; d = d.Parent() {
		indexes = append(indexes, d.Index())
	}
	if len(indexes) == 1 && indexes[0] == 0 {
		return append(dst, 0)
	}
	dst = binary.AppendVarint(dst, int64(len(indexes)))
	for _, index := range slices.Backward(indexes) {
		dst = binary.AppendVarint(dst, int64(index))
	}
	return dst
}

// messageNamed finds a message of the file by its name, with or without the package.
func (c *codec) messageNamed(name string) (protoreflect.MessageDescriptor, error) {
	if c.file.Messages().Len() == 0 {
		return nil, errors.New("the schema has no message")
	}
	if name == "" {
		return c.file.Messages().Get(0), nil
	}
	for _, full := range []string{strings.TrimPrefix(name, "."), string(c.file.Package()) + "." + name} {
		if typ, err := c.types.FindMessageByName(protoreflect.FullName(full)); err == nil {
			if m := typ.Descriptor(); m.ParentFile() == c.file && !m.IsMapEntry() {
				return m, nil
			}
		}
	}
	var names []string
	for _, m := range all(c.file.Messages()) {
		names = append(names, string(m.Name()))
	}
	return nil, fmt.Errorf("the schema has no message %s; it has %s", format.Quote(name), format.Clip(strings.Join(names, ", ")))
}

func (c *codec) appendJSON(dst, payload []byte) ([]byte, error) {
	descriptor, body, err := c.messageAt(payload)
	if err != nil {
		return dst, err
	}
	in := inspector{types: c.types, room: format.MaxOutput(len(payload))}
	if err := in.message(descriptor, body, 1); err != nil {
		return dst, err
	}
	m := dynamicpb.NewMessage(descriptor)
	err = proto.UnmarshalOptions{Resolver: c.types}.Unmarshal(body, m)
	if err == nil && in.hasAny {
		err = c.convertUnknownAny(m, wrapBytes, 1)
	}
	if err != nil {
		return dst, libraryError(err)
	}
	text, err := protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true, Resolver: &anyResolver{Types: c.types}}.Marshal(m)
	if err != nil {
		return dst, libraryError(err)
	}
	// protojson adds spaces that differ between builds.
	compact := bytes.NewBuffer(dst)
	if err := json.Compact(compact, text); err != nil {
		return dst, err
	}
	return compact.Bytes(), nil
}

func (c *codec) appendPayload(dst, text []byte, message string) ([]byte, error) {
	descriptor, err := c.messageNamed(message)
	if err == nil {
		err = jsontree.Check(text)
	}
	if err != nil {
		return dst, err
	}
	m, resolver := dynamicpb.NewMessage(descriptor), &anyResolver{Types: c.types}
	reader := protojson.UnmarshalOptions{Resolver: resolver, RecursionLimit: format.MaxDepth}
	err = reader.Unmarshal(text, m)
	if err != nil && strings.Contains(err.Error(), timestampName) {
		text = c.withStandardTimestamps(descriptor, text)
		err = reader.Unmarshal(text, m)
	}
	if err != nil {
		return dst, withPath(libraryError(err), text, resolver.unknown)
	}
	if resolver.unknown != "" {
		err = c.convertUnknownAny(m, unwrapBytes, 1)
	}
	var body []byte
	if err == nil {
		body, err = proto.MarshalOptions{Deterministic: true}.Marshal(m)
	}
	if err != nil {
		return dst, libraryError(err)
	}
	in := inspector{types: c.types, room: format.MaxOutput(len(body))}
	if err := in.message(descriptor, body, 1); err != nil { // consumers could not read it
		return dst, err
	}
	return append(appendPosition(dst, descriptor), body...), nil
}

// withPath replaces the line and the column in an error of protojson with the path of the field.
// unknownURL is the type of an Any that the schema lacks, or "".
func withPath(err error, text []byte, unknownURL string) error {
	var line, column int
	place, message, _ := strings.Cut(err.Error(), "): ")
	if _, scanErr := fmt.Sscanf(strings.TrimPrefix(place, "syntax error "), "(line %d:%d", &line, &column); scanErr != nil {
		return err
	}
	if unknownURL != "" {
		message += fmt.Sprintf(`; the schema lacks the type %s, so its Any needs a "value" in base64`, format.Quote(unknownURL))
	}
	position := 0
	for ; line > 1; line-- {
		position += bytes.IndexByte(text[position:], '\n') + 1
	}
	for offset := range string(text[position:]) {
		if column--; column == 0 {
			position += offset
			break
		}
	}
	return atPosition(json.NewDecoder(bytes.NewReader(text)), int64(position), errors.New(message))
}

// atPosition reads a value of a valid text. If the value contains the position, it returns cause
// with the path to the position. Otherwise it returns nil.
func atPosition(d *json.Decoder, position int64, cause error) error {
	d.UseNumber()
	first, err := d.Token()
	if err != nil || d.InputOffset() > position {
		return cause
	}
	if first != json.Delim('{') && first != json.Delim('[') {
		return nil
	}
	for i := 0; d.More(); i++ {
		if first == json.Delim('[') {
			err = format.AtIndex(i, atPosition(d, position, cause))
		} else {
			key, _ := d.Token() // the text is valid
			err = format.At(fmt.Sprint(key), atPosition(d, position, cause))
		}
		if err != nil {
			return err
		}
	}
	if _, err := d.Token(); err != nil || d.InputOffset() > position {
		return cause
	}
	return nil
}
