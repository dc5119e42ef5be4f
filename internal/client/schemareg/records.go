package schemareg

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/millrace/millrace/internal/client"
)

// A key or a value names its schema in a prefix, or in a header of its record. The header counts
// first. Both have one of these forms:
//
//	0x00  id (4 bytes, big-endian)  [position of the message, for Protobuf]
//	0x01  GUID (16 bytes)           [position of the message, for Protobuf]
//
// Serializers put the first form into the prefix, and the second one into the header.
const (
	magicID   = 0
	magicGUID = 1
	guidSize  = 16
)

// Part is the key or the value of a record.
type Part string

// The parts of a record.
const (
	Key   Part = "key"
	Value Part = "value"
)

// Header returns the name of the header that may name the schema of the part.
func (p Part) Header() string {
	if p == Key {
		return "__key_schema_id"
	}
	return "__value_schema_id"
}

// Subject returns the subject that serializers use by default for this part of a topic's records.
func (p Part) Subject(topic string) string { return topic + "-" + string(p) }

// ID names a schema by exactly one of its fields.
type ID struct {
	Number int
	GUID   string // GUID in the notation of a UUID, in lower case
}

func (id ID) String() string {
	if id.GUID != "" {
		return "schema " + id.GUID
	}
	return "schema " + strconv.Itoa(id.Number)
}

// ParseID reads a positive number or a GUID.
func ParseID(text string) (ID, bool) {
	if n, err := strconv.ParseInt(text, 10, 32); err == nil && n > 0 {
		return ID{Number: int(n)}, true
	}
	raw, err := hex.DecodeString(strings.ReplaceAll(text, "-", ""))
	if err != nil || len(raw) != guidSize || !strings.EqualFold(formatGUID(raw), text) {
		return ID{}, false
	}
	return ID{GUID: formatGUID(raw)}, true
}

func formatGUID(b []byte) string {
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:guidSize])
}

// cutID splits the id off a prefix or a header. The id 0 does not count, because small integers of
// eight bytes begin with it, and registries count from 1.
func cutID(b []byte, mayBeGUID bool) (id ID, rest []byte, ok bool) {
	switch {
	case len(b) >= 5 && b[0] == magicID:
		n := int32(binary.BigEndian.Uint32(b[1:]))
		return ID{Number: int(n)}, b[5:], n > 0
	case len(b) > guidSize && b[0] == magicGUID && mayBeGUID:
		return ID{GUID: formatGUID(b[1:])}, b[1+guidSize:], true
	}
	return ID{}, nil, false
}

// Encoded is a key or a value in its stored form.
type Encoded struct {
	Data   []byte
	Header []byte // the value of the last header with the name Part.Header, or nil
}

// NamesSchema reports whether Decode would try to decode the bytes. It sends no request.
func (e Encoded) NamesSchema() bool {
	_, _, prefixed := cutID(e.Data, false)
	return e.Data != nil && (e.Header != nil || prefixed)
}

// Errors of Decode.
var (
	ErrNoSchema  = errors.New("it does not begin with the id of a schema")
	errBadHeader = errors.New("the header for its schema has neither an id nor a GUID")
)

// Decoded is a key or a value as JSON.
type Decoded struct {
	JSON   []byte // JSON on one line
	Schema *Schema
	// OtherMessage reports that a record of Protobuf has another message than the first of its
	// file.
	OtherMessage bool
}

// Decode converts a key or a value to JSON, which it appends to dst.
func (c *Client) Decode(ctx context.Context, dst []byte, e Encoded) (Decoded, error) {
	if !e.NamesSchema() {
		return Decoded{}, ErrNoSchema
	}
	id, payload, _ := cutID(e.Data, false)
	var position []byte
	if e.Header != nil {
		var ok bool
		if id, position, ok = cutID(e.Header, true); !ok {
			return Decoded{}, errBadHeader
		}
		payload = e.Data
	}
	s, err := c.Schema(ctx, id)
	if err != nil {
		return Decoded{}, err
	}
	if s.isProtobuf() && e.Header != nil {
		if len(position) == 0 {
			position = []byte{0}
		}
		payload = append(position[:len(position):len(position)], payload...)
	}
	text, err := s.parsed.AppendJSON(dst, payload)
	if err != nil {
		return Decoded{}, client.NewError(client.Other, "invalid_record", "it does not match %s: %.1000s", id, err)
	}
	return Decoded{JSON: text, Schema: s, OtherMessage: s.isProtobuf() && len(payload) > 0 && payload[0] != 0}, nil
}

func (s *Schema) isProtobuf() bool { return s.Type == sr.TypeProtobuf.String() }

// Choose returns the schema for new records. choice is an id, a GUID, or the word latest for the
// latest version of the subject.
func (c *Client) Choose(ctx context.Context, subject, choice string) (*Schema, error) {
	if choice == "latest" {
		return c.SchemaOf(ctx, subject, Latest)
	}
	id, ok := ParseID(choice)
	if !ok {
		return nil, client.NewError(client.Other, "usage", "%q is not latest, an id or a GUID", choice)
	}
	return c.Schema(ctx, id)
}

// SchemaOf returns the schema of a version of a subject. number may be Latest.
func (c *Client) SchemaOf(ctx context.Context, subject string, number int) (*Schema, error) {
	v, err := c.Version(ctx, subject, number)
	if err != nil {
		return nil, err
	}
	return c.Schema(ctx, ID{Number: v.ID})
}

// CheckMessage returns an error if the name of a message is given for another type than Protobuf.
func (s *Schema) CheckMessage(message string) error {
	if message != "" && !s.isProtobuf() {
		return client.NewError(client.Other, "usage", "only Protobuf has messages, and %s has the type %s", s.ID, s.Type)
	}
	return nil
}

// Encode converts JSON to a key or a value. A schema that was chosen by its GUID is named in the
// header. message names a message of Protobuf, and is empty for the first one.
func (s *Schema) Encode(json []byte, message string) (Encoded, error) {
	if err := s.CheckMessage(message); err != nil {
		return Encoded{}, err
	}
	if !utf8.Valid(json) {
		return Encoded{}, client.NewError(client.Other, "invalid_record", "it is not UTF-8, which JSON must be")
	}
	var prefix []byte
	if s.ID.GUID == "" {
		prefix = binary.BigEndian.AppendUint32(append(make([]byte, 0, 5+len(json)), magicID), uint32(s.ID.Number))
	}
	data, err := s.parsed.AppendPayload(prefix, json, message)
	if err != nil {
		return Encoded{}, client.NewError(client.Other, "invalid_record", "it does not match %s: %.1000s", s.ID, err)
	}
	if s.ID.GUID == "" {
		return Encoded{Data: data}, nil
	}
	header, _ := hex.AppendDecode([]byte{magicGUID}, []byte(strings.ReplaceAll(s.ID.GUID, "-", ""))) // an ID has a valid GUID
	n := 0
	if s.isProtobuf() {
		n = positionSize(data)
	}
	// An empty payload must not become a null value.
	return Encoded{Data: append([]byte{}, data[n:]...), Header: append(header, data[:n]...)}, nil
}

// positionSize returns the size of the valid position of a message at the start of a payload: a
// count, and as many indexes, all as varints.
func positionSize(payload []byte) int {
	count, size := binary.Varint(payload)
	for range count {
		_, n := binary.Varint(payload[size:])
		size += n
	}
	return size
}
