package protobuf

import (
	"errors"
	"fmt"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/millrace/millrace/internal/schemas/format"
)

// An inspector walks the bytes of a record before the library decodes them. It limits the depth and
// the size of the JSON, and names the field that is damaged.
type inspector struct {
	types  *dynamicpb.Types
	room   int // bytes of JSON that are left for the names of fields
	hasAny bool
}

func errRecordTooDeep() error {
	return fmt.Errorf("messages are nested more than %d levels deep, which is the limit", maxRecordDepth)
}

func (in *inspector) message(m protoreflect.MessageDescriptor, b []byte, depth int) error {
	if depth > maxRecordDepth {
		return errRecordTooDeep()
	}
	for i, fields := 0, m.Fields(); i < fields.Len(); i++ {
		// Fields without presence are printed also if the record lacks them.
		in.room--
		if !fields.Get(i).HasPresence() {
			in.room -= len(fields.Get(i).Name()) + 4
		}
	}
	if in.room < 0 {
		return errors.New("the JSON exceeds the limit for a record of this size")
	}
	var url, packed []byte // fields of an Any
	for len(b) > 0 {
		number, typ, size := protowire.ConsumeTag(b)
		if size < 0 {
			return fmt.Errorf("a tag in %s is invalid, so the record was written with another schema", m.Name())
		}
		b = b[size:]
		f := in.field(m, number)
		content, size := consumeValue(number, typ, b)
		var err error
		switch {
		case size < 0:
			err = errors.New("the value is invalid, or the record ends inside it")
		case f == nil:
		case f.Message() != nil && (typ == protowire.BytesType || typ == protowire.StartGroupType):
			err = in.message(f.Message(), content, depth+1)
		case f.Kind() == protoreflect.StringKind && !utf8.Valid(content):
			err = errors.New("the string is not UTF-8")
		case number == anyURL && typ == protowire.BytesType:
			url = content
		case number == anyValue && typ == protowire.BytesType:
			packed = content
		}
		if err != nil && f == nil {
			return format.At(fmt.Sprintf("field %d", number), err)
		} else if err != nil {
			return format.At(string(f.Name()), err)
		}
		b = b[size:]
	}
	if m.FullName() == anyName {
		in.hasAny = true
		if inner, err := in.types.FindMessageByURL(string(url)); err == nil {
			return in.message(inner.Descriptor(), packed, depth+1)
		}
	}
	return nil
}

// field returns a field or an extension, or nil.
func (in *inspector) field(m protoreflect.MessageDescriptor, number protowire.Number) protoreflect.FieldDescriptor {
	if f := m.Fields().ByNumber(number); f != nil {
		return f
	}
	if extension, err := in.types.FindExtensionByNumber(m.FullName(), number); err == nil {
		return extension.TypeDescriptor()
	}
	return nil
}

// consumeValue returns the content of a value with a length or of a group. The size is negative for
// an invalid value.
func consumeValue(number protowire.Number, typ protowire.Type, b []byte) (content []byte, size int) {
	switch typ {
	case protowire.BytesType:
		return protowire.ConsumeBytes(b)
	case protowire.StartGroupType:
		return protowire.ConsumeGroup(number, b)
	}
	return nil, protowire.ConsumeFieldValue(number, typ, b)
}
