package console

import (
	"bytes"
	"fmt"

	"github.com/millrace/millrace/internal/client/schemareg"
	"github.com/millrace/millrace/wire/record"
)

// A scan keeps copies of the keys and values that it may decode, so their sizes are limited.
const (
	decodedInList   = 16 << 10 // bytes
	decodedInDetail = 4 << 20
)

// blobSchema is the schema by which a blob was decoded.
type blobSchema struct {
	ID   int    `json:"id,omitempty"`
	GUID string `json:"guid,omitempty"` // set if the record names the schema by its GUID
	Type string `json:"type"`
	// OtherMessage is set if the record has another message of Protobuf than the first.
	OtherMessage bool `json:"other_message,omitempty"`
}

// keepEncoded copies the key and the value into a row if they name a schema, so that decode can
// convert them after the batch is gone.
func (out *row) keepEncoded(r *record.Record, limit int) {
	keep := func(b *blob, part schemareg.Part, data []byte) {
		e := schemareg.Encoded{Data: data}
		for _, h := range r.Headers {
			if h.Key == part.Header() {
				e.Header = h.Value
			}
		}
		switch {
		case b == nil || !e.NamesSchema():
		case len(data)+len(e.Header) <= limit:
			b.encoded = &schemareg.Encoded{Data: bytes.Clone(data), Header: bytes.Clone(e.Header)}
		case limit == decodedInList:
			b.Problem = "it is too large for the list; open the record"
		default:
			b.Problem = fmt.Sprintf("it has more than %d MiB; use millrace consume --decode", limit>>20)
		}
	}
	keep(out.Key, schemareg.Key, r.Key)
	keep(out.Value, schemareg.Value, r.Value)
}

// decode replaces the bytes that keepEncoded has kept by the beginning of their JSON.
func (c *call) decode(out *row, limit int) {
	for _, b := range []*blob{out.Key, out.Value} {
		if b == nil || b.encoded == nil {
			continue
		}
		var decoded schemareg.Decoded
		registry, err := c.registry()
		if err == nil {
			decoded, err = registry.Decode(c.ctx, nil, *b.encoded)
		}
		if err != nil {
			b.Problem = err.Error()
			continue
		}
		size, s := b.Size, decoded.Schema
		*b = *blobOf(decoded.JSON, limit)
		b.Size, b.Schema = size, &blobSchema{s.Number, s.ID.GUID, s.Type, decoded.OtherMessage}
	}
}

// encode returns the bytes of a key or a value from the form, and adds the header that they may
// need. choice is empty for plain text, or else names the schema of the JSON in text.
func (c *call) encode(topic string, part schemareg.Part, text *string, choice, message string, headers *[]record.Header) ([]byte, error) {
	if choice == "" || text == nil {
		return bytesOf(text), nil
	}
	for _, h := range *headers {
		if h.Key == part.Header() {
			return nil, invalid("the header %s names a schema, too; remove it, or send the %s without a schema", h.Key, part)
		}
	}
	registry, err := c.registry()
	if err != nil {
		return nil, err
	}
	s, err := registry.Choose(c.ctx, part.Subject(topic), choice)
	if err != nil {
		return nil, err
	}
	encoded, err := s.Encode([]byte(*text), message)
	if err != nil {
		return nil, invalid("the %s cannot be encoded: %v", part, err)
	}
	if encoded.Header != nil {
		*headers = append(*headers, record.Header{Key: part.Header(), Value: encoded.Header})
	}
	return encoded.Data, nil
}
