// Package jsonschema implements JSON Schema in the drafts 4, 6, 7, 2019-09 and 2020-12. A schema
// without $schema has draft 7.
//
// A record is JSON already, so AppendJSON and AppendPayload only remove its blanks. AppendPayload
// also validates it. The keyword format is an annotation, and $dynamicRef and $recursiveRef are read
// as $ref. Patterns have the syntax of Go, which lacks look-arounds and back references. A schema may
// have them, but a value that needs such a pattern gets an error.
package jsonschema

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/schemas/format"
	"github.com/millrace/millrace/internal/schemas/jsontree"
)

// Type is the format.Type of JSON Schema.
type Type struct{}

// Name returns JSON.
func (Type) Name() string { return "JSON" }

// Parse reads a schema and the definitions that it uses. Without o.Strict it ignores keywords with
// invalid values.
func (Type) Parse(text string, imports []format.Import, o format.ParseOptions) (format.Schema, error) {
	if err := format.CheckSize(text, imports); err != nil {
		return nil, err
	}
	tree, err := jsontree.ParseSchema(text)
	if err != nil {
		return nil, err
	}
	refs, err := newResolver(tree, imports)
	if err != nil {
		return nil, err
	}
	root, err := compile(tree, refs, o.Strict)
	if err != nil {
		return nil, err
	}
	return &schema{tree, root}, nil
}

type schema struct {
	tree *jsontree.Value
	root *node
}

func (s *schema) Text(normalize bool) string {
	return string(jsontree.Style{SortKeys: normalize}.Append(nil, s.tree))
}

// Key has one spelling of each number, because Java prints 1e10 as 1E+10 and 0.0000001 as 1E-7.
func (s *schema) Key(normalize bool) string {
	return string(jsontree.Style{SortKeys: normalize, Number: appendKeyNumber}.Append(nil, s.tree))
}

// appendKeyNumber keeps the parts of a number that Java's BigDecimal keeps: its digits, with the
// zeros at their end, and the place of the point.
func appendKeyNumber(dst []byte, literal string) []byte {
	mantissa, power, _ := strings.Cut(strings.ToLower(literal), "e")
	exponent, err := strconv.ParseInt(cmp.Or(power, "0"), 10, 30)
	if err != nil {
		return append(dst, literal...)
	}
	whole, fraction, _ := strings.Cut(mantissa, ".")
	digits := strings.TrimLeft(whole+fraction, "-0")
	if digits != "" && whole[0] == '-' {
		dst = append(dst, '-')
	}
	digits = cmp.Or(digits, "0")
	scale := len(fraction) - int(exponent)
	if scale > 0 && scale < len(digits) {
		return fmt.Appendf(dst, "%s.%s", digits[:len(digits)-scale], digits[len(digits)-scale:])
	}
	return fmt.Appendf(dst, "%se%d", digits, -scale)
}

func (s *schema) Serialized() (string, bool) { return "", false }

func (s *schema) AppendJSON(dst, payload []byte) ([]byte, error) {
	if err := jsontree.Check(payload); err != nil {
		return dst, err
	}
	out := bytes.NewBuffer(dst)
	err := json.Compact(out, payload)
	return out.Bytes(), err
}

func (s *schema) AppendPayload(dst, text []byte, message string) ([]byte, error) {
	if message != "" {
		return dst, errors.New("only a Protobuf schema has messages, and this one is a JSON Schema")
	}
	value, err := jsontree.Parse(text)
	if err != nil {
		return dst, err
	}
	v := validator{steps: format.RecordSteps(len(text))}
	if err = v.validate(s.root, value, nil); v.fatal != nil && !errors.Is(err, v.fatal) {
		err = v.fatal
	}
	if err != nil {
		return dst, err
	}
	return s.AppendJSON(dst, text)
}
