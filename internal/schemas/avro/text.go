package avro

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/schemas/jsontree"
)

// Text returns the schema as Java's Schema.toString prints it. Imported types stay names. The
// normalised text has full names, and sorted properties and aliases.
func (s *schema) Text(normalize bool) string { return s.print(printer{normalize: normalize}) }

func (s *schema) Key(normalize bool) string {
	return s.print(printer{normalize: normalize, forKey: true})
}

func (s *schema) print(p printer) string {
	p.names = s.names
	p.defined = map[*node]bool{}
	p.style = jsontree.Style{SortKeys: p.normalize, Number: appendJavaNumber}
	p.print(s.root, "")
	return string(p.out)
}

type printer struct {
	out       []byte
	names     map[name]*node
	defined   map[*node]bool
	normalize bool
	forKey    bool
	style     jsontree.Style
}

// Java drops these keys where they have no meaning. All other keys are properties.
var (
	keysOfTypes  = []string{"type", "name", "namespace", "doc", "fields", "items", "values", "size", "symbols", "aliases"}
	keysOfFields = []string{"type", "name", "doc", "default", "order", "aliases"}
)

func (p *printer) raw(text string)    { p.out = append(p.out, text...) }
func (p *printer) quoted(text string) { p.out = jsontree.AppendString(p.out, text) }

func (p *printer) key(key string) {
	p.raw(",")
	p.quoted(key)
	p.raw(":")
}

func (p *printer) member(key, value string) {
	p.key(key)
	p.quoted(value)
}

func (p *printer) optionalString(owner *jsontree.Value, key string) {
	if v := owner.Get(key); v.Kind() == jsontree.String {
		p.member(key, v.Text())
	}
}

func (p *printer) list(key string, items []string) {
	p.key(key)
	p.raw("[")
	for i, item := range items {
		p.out = jsontree.AppendString(jsontree.AppendComma(p.out, i), item)
	}
	p.raw("]")
}

func (p *printer) aliases(aliases []string) {
	if p.normalize {
		aliases = slices.Sorted(slices.Values(aliases))
	}
	if len(aliases) > 0 {
		p.list("aliases", aliases)
	}
}

func (p *printer) properties(owner *jsontree.Value, isProperty func(key string) bool) {
	for _, key := range p.style.Keys(owner) {
		if isProperty(key) {
			p.key(key)
			p.out = p.style.Append(p.out, owner.Get(key))
		}
	}
}

func (n *node) isProperty(key string) bool {
	return !slices.Contains(keysOfTypes, key) && (n.kind != kindEnum || key != "default")
}

func (p *printer) print(n *node, space string) {
	switch {
	case n.kind == kindUnion:
		p.raw("[")
		for i, branch := range n.branches {
			p.out = jsontree.AppendComma(p.out, i)
			p.print(branch, space)
		}
		p.raw("]")
	case n.kind.isNamed() && (n.file != ownFile || p.defined[n]):
		p.quoted(p.reference(n.name, space))
	case n.kind.isNamed():
		p.define(n, space)
	case n.kind.isPrimitive() && !slices.ContainsFunc(n.source.Keys(), n.isProperty):
		p.quoted(string(n.kind))
	default:
		p.raw(`{"type":`)
		p.quoted(string(n.kind))
		if n.item != nil {
			p.key(n.itemKey())
			p.print(n.item, space)
		}
		p.properties(n.source, n.isProperty)
		p.raw("}")
	}
}

// reference returns the text that names a type inside the namespace space.
func (p *printer) reference(n name, space string) string {
	if n.space == "" && space != "" && p.names[name{space, n.short}] != nil {
		return "." + n.short // the bare name would mean the type in the namespace
	}
	k := kind(strings.ToLower(n.short))
	if p.normalize || n.space != space || k.isPrimitive() || k.isNamed() || k == kindArray || k == kindMap || k == kindUnion {
		return n.String()
	}
	return n.short
}

func (p *printer) define(n *node, space string) {
	p.defined[n] = true
	p.raw(`{"type":`)
	p.quoted(n.source.Get("type").Text())
	if p.normalize && n.name.space != "" {
		p.member("name", n.name.String())
	} else {
		p.member("name", n.name.short)
		if n.name.space != space {
			p.member("namespace", n.name.space)
		}
	}
	p.optionalString(n.source, "doc")
	switch n.kind {
	case kindRecord:
		p.raw(`,"fields":[`)
		for i := range n.fields {
			p.out = jsontree.AppendComma(p.out, i)
			p.field(&n.fields[i], n.name.space)
		}
		p.raw("]")
	case kindEnum:
		p.list("symbols", n.symbols)
		p.optionalString(n.source, "default")
	default:
		p.raw(`,"size":` + strconv.Itoa(n.size))
	}
	p.properties(n.source, n.isProperty)
	aliases := make([]string, len(n.aliases))
	for i, alias := range n.aliases {
		if p.forKey && alias.space == "" {
			alias.space = n.name.space // Java prints such an alias without its dot
		}
		aliases[i] = p.reference(alias, n.name.space)
		if alias.space == "" && n.name.space != "" {
			aliases[i] = "." + alias.short
		}
	}
	p.aliases(aliases)
	p.raw("}")
}

func (p *printer) field(f *field, space string) {
	p.raw(`{"name":`)
	p.quoted(f.name)
	p.key("type")
	p.print(f.typ, space)
	p.optionalString(f.source, "doc")
	if f.defaultValue != nil {
		p.key("default")
		if number, ok := f.quotedFloatDefault(); ok {
			p.out = appendJavaDouble(p.out, number)
		} else {
			p.out = p.style.Append(p.out, f.defaultValue)
		}
	}
	if order := f.order(); order != "ascending" {
		p.member("order", order)
	}
	p.aliases(f.aliases)
	p.properties(f.source, func(key string) bool { return !slices.Contains(keysOfFields, key) })
	p.raw("}")
}

// quotedFloatDefault returns a default such as "1.5" of a float or a double. Java accepts it.
func (f *field) quotedFloatDefault() (float64, bool) {
	if f.defaultValue.Kind() != jsontree.String || (f.typ.kind != kindFloat && f.typ.kind != kindDouble) {
		return 0, false
	}
	number, err := strconv.ParseFloat(f.defaultValue.Text(), 64)
	return number, err == nil
}

// appendJavaNumber prints a number as Jackson does after it has read it.
func appendJavaNumber(dst []byte, literal string) []byte {
	if literal == "-0" {
		return append(dst, '0')
	}
	if !strings.ContainsAny(literal, ".eE") {
		return append(dst, literal...)
	}
	number, _ := strconv.ParseFloat(literal, 64) // a number outside the range becomes infinite
	return appendJavaDouble(dst, number)
}

// appendJavaDouble follows Java's Double.toString.
func appendJavaDouble(dst []byte, number float64) []byte {
	if special := nonFiniteName(number); special != "" {
		return jsontree.AppendString(dst, special)
	}
	text, exponent := strconv.FormatFloat(number, 'f', -1, 64), ""
	if size := math.Abs(number); size != 0 && (size < 1e-3 || size >= 1e7) {
		text, exponent, _ = strings.Cut(strconv.FormatFloat(number, 'e', -1, 64), "e")
		power, _ := strconv.Atoi(exponent) // FormatFloat has written it
		exponent = "E" + strconv.Itoa(power)
	}
	if !strings.Contains(text, ".") {
		text += ".0"
	}
	return append(append(dst, text...), exponent...)
}

// nonFiniteName returns the name of a float that is no JSON number, or "".
func nonFiniteName(number float64) string {
	switch {
	case math.IsNaN(number):
		return "NaN"
	case math.IsInf(number, 1):
		return "Infinity"
	case math.IsInf(number, -1):
		return "-Infinity"
	}
	return ""
}
