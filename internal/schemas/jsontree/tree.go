// Package jsontree holds JSON as a tree that keeps the order of keys and the digits of numbers.
// encoding/json checks the syntax.
package jsontree

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/schemas/format"
)

// Kind is the type of a JSON value.
type Kind uint8

// The kinds. Missing is the kind of a nil Value.
const (
	Missing Kind = iota
	Null
	Bool
	Number
	String
	Array
	Object
)

// A Value is a JSON value. Its methods accept nil, which stands for a missing member.
type Value struct {
	kind  Kind
	text  string
	keys  []string
	items []*Value
	index map[string]int // position of each key; nil in small objects
}

// NewString returns a string value.
func NewString(text string) *Value { return &Value{kind: String, text: text} }

// Kind returns the type of the value.
func (v *Value) Kind() Kind {
	if v == nil {
		return Missing
	}
	return v.kind
}

// Text returns the content of a string, or the literal of a number, a boolean or null.
func (v *Value) Text() string {
	if v == nil {
		return ""
	}
	return v.text
}

// IsTrue reports whether the value is the boolean true.
func (v *Value) IsTrue() bool { return v.Kind() == Bool && v.text == "true" }

// IsFalse reports whether the value is the boolean false.
func (v *Value) IsFalse() bool { return v.Kind() == Bool && v.text == "false" }

// Keys returns the keys of an object in their order.
func (v *Value) Keys() []string {
	if v == nil {
		return nil
	}
	return v.keys
}

// Items returns the items of an array, or the values of an object in the order of Keys.
func (v *Value) Items() []*Value {
	if v == nil {
		return nil
	}
	return v.items
}

// Get returns a member of an object, or nil.
func (v *Value) Get(key string) *Value {
	if v == nil {
		return nil
	}
	if i := v.find(key); i >= 0 {
		return v.items[i]
	}
	return nil
}

func (v *Value) find(key string) int {
	if v.index != nil {
		if i, ok := v.index[key]; ok {
			return i
		}
		return -1
	}
	for i, k := range v.keys {
		if k == key {
			return i
		}
	}
	return -1
}

// set adds a member. A repeated key keeps its first position and its last value, as in Java.
func (v *Value) set(key string, member *Value) {
	if i := v.find(key); i >= 0 {
		v.items[i] = member
		return
	}
	v.keys, v.items = append(v.keys, key), append(v.items, member)
	if v.index != nil {
		v.index[key] = len(v.keys) - 1
	} else if len(v.keys) > 16 {
		v.index = make(map[string]int, 2*len(v.keys))
		for i, k := range v.keys {
			v.index[k] = i
		}
	}
}

// Describe returns a short form of the value for a message.
func (v *Value) Describe() string {
	switch v.Kind() {
	case Missing:
		return "nothing"
	case String:
		return format.Quote(v.text)
	case Array:
		return "an array"
	case Object:
		return "an object"
	}
	return format.Clip(v.text)
}

// ParseSchema is Parse for a file that a user has saved. It accepts comments and all encodings of
// format.Clean.
func ParseSchema(text string) (*Value, error) {
	return Parse(BlankComments([]byte(format.Clean(text))))
}

// BlankComments overwrites // and /* */ comments with spaces, so that positions stay the same.
func BlankComments(text []byte) []byte {
	for i := 0; i+1 < len(text); i++ {
		switch {
		case text[i] == '"':
			for i++; i < len(text) && text[i] != '"'; i++ {
				if text[i] == '\\' {
					i++
				}
			}
		case text[i] == '/' && text[i+1] == '/':
			for ; i < len(text) && text[i] != '\n'; i++ {
				text[i] = ' '
			}
		case text[i] == '/' && text[i+1] == '*':
			end := i + 3
			for end < len(text) && (text[end-1] != '*' || text[end] != '/') {
				end++
			}
			if end >= len(text) {
				return text // the syntax error names the start of the comment
			}
			for ; i < end; i++ {
				if text[i] != '\n' {
					text[i] = ' '
				}
			}
			text[end] = ' '
		}
	}
	return text
}

// Check returns an error with line and column unless text is one JSON value in UTF-8.
func Check(text []byte) error {
	if !utf8.Valid(text) {
		return errors.New("invalid JSON: the text is not UTF-8")
	}
	if json.Valid(text) {
		return checkEmbedding(text)
	}
	err := json.Unmarshal(text, new(json.RawMessage))
	syntax, ok := errors.AsType[*json.SyntaxError](err)
	if !ok {
		return fmt.Errorf("invalid JSON: %w", err)
	}
	if strings.Contains(syntax.Error(), "exceeded max depth") {
		return format.ErrTooDeep
	}
	before := string(text[:max(syntax.Offset-1, 0)])
	column := 1 + utf8.RuneCountInString(before[strings.LastIndexByte(before, '\n')+1:])
	return fmt.Errorf("invalid JSON at line %d, column %d: %w", 1+strings.Count(before, "\n"), column, err)
}

// Parse reads one JSON value that is nested at most format.MaxDepth levels deep.
func Parse(text []byte) (*Value, error) {
	if err := Check(text); err != nil {
		return nil, err
	}
	b := builder{text: string(text)}
	return b.value(0)
}

// A builder makes the tree of a text that is known to be valid.
type builder struct {
	text string
	at   int
}

// next skips blanks and separators, and returns the first byte of the next token.
func (b *builder) next() byte {
	for strings.IndexByte(" \t\r\n,:", b.text[b.at]) >= 0 {
		b.at++
	}
	return b.text[b.at]
}

func (b *builder) value(depth int) (*Value, error) {
	first := b.next()
	switch first {
	case '"':
		return &Value{kind: String, text: b.quoted()}, nil
	case '[', '{':
		return b.container(first, depth)
	}
	start := b.at
	for b.at < len(b.text) && strings.IndexByte(" \t\r\n,]}", b.text[b.at]) < 0 {
		b.at++
	}
	v := &Value{kind: Number, text: b.text[start:b.at]}
	switch first {
	case 'n':
		v.kind = Null
	case 't', 'f':
		v.kind = Bool
	}
	return v, nil
}

func (b *builder) container(open byte, depth int) (*Value, error) {
	if depth == format.MaxDepth {
		return nil, format.ErrTooDeep
	}
	v, end := &Value{kind: Array}, byte(']')
	if open == '{' {
		v.kind, end = Object, '}'
	}
	for b.at++; b.next() != end; {
		var key string
		if v.kind == Object {
			key = b.quoted()
		}
		item, err := b.value(depth + 1)
		switch {
		case err != nil:
			return nil, err
		case v.kind == Object:
			v.set(key, item)
		default:
			v.items = append(v.items, item)
		}
	}
	b.at++
	return v, nil
}

func (b *builder) quoted() string {
	start, escaped := b.at, false
	for b.at++; b.text[b.at] != '"'; b.at++ {
		if b.text[b.at] == '\\' {
			b.at++
			escaped = true
		}
	}
	b.at++
	if !escaped {
		return b.text[start+1 : b.at-1]
	}
	var s string
	_ = json.Unmarshal([]byte(b.text[start:b.at]), &s) // Check has accepted it
	return s
}

// checkEmbedding returns an error if a valid value is too deep to become a field of another one, as
// it does in the output of consume -J.
func checkEmbedding(text []byte) error {
	const deepest = 10_000 // the limit of encoding/json
	containers := bytes.Count(text, []byte("[")) + bytes.Count(text, []byte("{"))
	if containers >= deepest && !json.Valid(slices.Concat([]byte("["), text, []byte("]"))) {
		return format.ErrTooDeep
	}
	return nil
}
