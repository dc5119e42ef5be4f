package protobuf

import (
	"bytes"
	"encoding/json"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/millrace/millrace/internal/schemas/format"
)

const timestampName = "google.protobuf.Timestamp"

// withStandardTimestamps returns the valid JSON of a message with its timestamps in the form of
// RFC 3339, which is the only one that the library takes.
func (c *codec) withStandardTimestamps(m protoreflect.MessageDescriptor, text []byte) []byte {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	r := timestampRewriter{codec: c, decoder: d, text: text}
	r.value(m, nil, 0)
	return append(r.out, text[r.copied:]...)
}

// A timestampRewriter changes only strings, so the library still finds all other mistakes.
type timestampRewriter struct {
	*codec
	decoder *json.Decoder
	text    []byte
	out     []byte
	copied  int // bytes of text
}

// value reads one value or a list of values of the message m, or else of a map with values of the
// message inMap. Both are nil for other types.
func (r *timestampRewriter) value(m, inMap protoreflect.MessageDescriptor, depth int) {
	start := int(r.decoder.InputOffset())
	if depth > format.MaxDepth || (m == nil && inMap == nil) {
		_ = r.decoder.Decode(new(json.RawMessage)) // the text is valid
		return
	}
	switch token, _ := r.decoder.Token(); token := token.(type) {
	case string:
		if standard := format.StandardTimestamp(token); m != nil && m.FullName() == timestampName && standard != token {
			start += bytes.IndexByte(r.text[start:], '"')
			r.out = append(append(r.out, r.text[r.copied:start]...), `"`+standard+`"`...)
			r.copied = int(r.decoder.InputOffset())
		}
	case json.Delim:
		for r.decoder.More() {
			if token == '[' {
				r.value(m, nil, depth+1)
			} else {
				m = r.member(m, inMap, depth+1)
			}
		}
		_, _ = r.decoder.Token() // the closing bracket
	}
}

// member reads a key with its value. It returns the message of the next members, which "@type" sets.
func (r *timestampRewriter) member(m, inMap protoreflect.MessageDescriptor, depth int) protoreflect.MessageDescriptor {
	token, _ := r.decoder.Token()
	key, _ := token.(string)
	if m == nil {
		r.value(inMap, nil, depth)
		return nil
	}
	f := m.Fields().ByJSONName(key)
	if f == nil {
		f = m.Fields().ByTextName(key)
	}
	if extension, err := r.types.FindExtensionByName(protoreflect.FullName(strings.Trim(key, "[]"))); f == nil && err == nil {
		f = extension.TypeDescriptor()
	}
	switch {
	case m.FullName() == anyName && key == "@type":
		var url string
		_ = r.decoder.Decode(&url) // the library reports another type
		if packed, err := r.types.FindMessageByURL(url); err == nil {
			return packed.Descriptor()
		}
	case m.FullName() == timestampName && key == "value": // in an Any
		r.value(m, nil, depth)
	case f == nil:
		r.value(nil, nil, depth)
	case f.IsMap():
		r.value(nil, f.MapValue().Message(), depth)
	default:
		r.value(f.Message(), nil, depth)
	}
	return m
}
