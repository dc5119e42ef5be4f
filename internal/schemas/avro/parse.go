package avro

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/millrace/millrace/internal/schemas/format"
	"github.com/millrace/millrace/internal/schemas/jsontree"
)

// maxNamespaceBytes limits the sum of the namespaces of all definitions and uses of names in one
// text. The normalised text repeats the namespace at each of them.
const maxNamespaceBytes = 2 << 20

type parser struct {
	names          map[name]*node
	file           int
	strict         bool
	records        []*node // records whose defaults must be checked
	namespaceBytes int
}

func (p *parser) parseText(text string) (*node, error) {
	tree, err := jsontree.ParseSchema(text)
	if err != nil {
		return nil, err
	}
	p.namespaceBytes = 0
	return p.parse(tree, "")
}

// parse reads a type inside the namespace space.
func (p *parser) parse(v *jsontree.Value, space string) (*node, error) {
	switch v.Kind() {
	case jsontree.String:
		if k := kind(v.Text()); k.isPrimitive() {
			return &node{kind: k}, nil
		}
		return p.find(v.Text(), space)
	case jsontree.Array:
		return p.parseUnion(v, space)
	case jsontree.Object:
		return p.parseObject(v, space)
	}
	return nil, fmt.Errorf("a type must be a name, an object or an array, but is %s", v.Describe())
}

func splitName(text, space string) name {
	if own, simple, ok := strings.CutLast(text, "."); ok {
		return name{own, simple}
	}
	return name{space, text}
}

// qualify is splitName with the limit for namespaces.
func (p *parser) qualify(text, space string) (name, error) {
	n := splitName(text, space)
	if p.namespaceBytes += len(n.space); p.namespaceBytes > maxNamespaceBytes {
		return n, fmt.Errorf("the full names in the schema exceed %d MiB; use shorter namespaces", maxNamespaceBytes>>20)
	}
	return n, nil
}

func (p *parser) find(text, space string) (*node, error) {
	full, err := p.qualify(text, space)
	if err != nil {
		return nil, err
	}
	if n := p.names[full]; n != nil {
		return n, nil
	}
	if n := p.names[name{"", text}]; n != nil {
		return n, nil
	}
	if k := kind(text); k.isNamed() || k == kindArray || k == kindMap {
		return nil, fmt.Errorf(`the type %s needs an object of its own, as in "type": {"type": %q, ...}`, text, text)
	}
	return nil, fmt.Errorf("the type %s is unknown; define it before its first use, or add a reference to it", format.Quote(full.String()))
}

func (p *parser) parseUnion(v *jsontree.Value, space string) (*node, error) {
	n := &node{kind: kindUnion, index: make(map[string]int, len(v.Items()))}
	for i, item := range v.Items() {
		branch, err := p.parse(item, space)
		if err != nil {
			return nil, err
		}
		if branch.kind == kindUnion {
			return nil, errors.New("a union must not contain another union; list all types in one")
		}
		if _, repeated := n.index[branch.label()]; repeated {
			return nil, fmt.Errorf("the union has %s twice", branch.describe())
		}
		n.index[branch.label()], n.branches = i, append(n.branches, branch)
	}
	return n, nil
}

func (p *parser) parseObject(v *jsontree.Value, space string) (*node, error) {
	typ := v.Get("type")
	if typ.Kind() != jsontree.String {
		return nil, fmt.Errorf(`the "type" of a type must be a name such as "record" or "string", but is %s`, typ.Describe())
	}
	n := &node{kind: kind(typ.Text()), source: v}
	if n.kind == "error" {
		n.kind = kindRecord
	}
	var err error
	switch {
	case n.kind.isPrimitive():
	case n.kind.isNamed():
		err = p.parseNamed(n, space)
	case n.kind == kindArray || n.kind == kindMap:
		if v.Get(n.itemKey()) == nil {
			return nil, fmt.Errorf("the %s lacks %q", n.kind, n.itemKey())
		}
		n.item, err = p.parse(v.Get(n.itemKey()), space)
	default:
		return p.find(typ.Text(), space)
	}
	n.logical = logicalOf(n)
	return n, err
}

func (n *node) itemKey() string {
	if n.kind == kindMap {
		return "values"
	}
	return "items"
}

func (p *parser) parseNamed(n *node, space string) error {
	err := p.define(n, space)
	if err != nil {
		return err
	}
	switch n.kind {
	case kindRecord:
		return p.parseFields(n)
	case kindEnum:
		err = p.parseSymbols(n)
	default:
		size := n.source.Get("size")
		parsed, parseErr := strconv.ParseInt(size.Text(), 10, 32)
		n.size = int(parsed)
		if size.Kind() != jsontree.Number || parseErr != nil || parsed < 0 {
			err = fmt.Errorf(`"size" must be a number of bytes, but is %s`, size.Describe())
		}
	}
	if err != nil {
		return fmt.Errorf("%s: %w", n.describe(), err)
	}
	return nil
}

// define reads the name and the aliases of a type. A definition replaces one of an earlier text,
// because references often repeat a type that they share.
func (p *parser) define(n *node, space string) (err error) {
	short := n.source.Get("name")
	if short.Kind() != jsontree.String {
		return fmt.Errorf(`the %s needs a "name"`, n.kind)
	}
	if own := n.source.Get("namespace"); own.Kind() == jsontree.String {
		space = own.Text()
	}
	if n.name, err = p.qualify(short.Text(), space); err != nil {
		return err
	}
	if err := p.checkName(n.name.short); err != nil {
		return err
	}
	if p.strict && n.name.space != "" {
		for part := range strings.SplitSeq(n.name.space, ".") {
			if err := p.checkName(part); err != nil {
				return fmt.Errorf("in the namespace %s: %w", format.Quote(n.name.space), err)
			}
		}
	}
	if n.name.space == "" && kind(n.name.short).isPrimitive() {
		return fmt.Errorf("the %s has the name of the primitive type %s; choose another name", n.kind, n.name.short)
	}
	if earlier := p.names[n.name]; earlier != nil && earlier.file == p.file {
		return fmt.Errorf("the type %s is defined twice; write only its name the second time", format.Quote(n.name.String()))
	}
	n.file, p.names[n.name] = p.file, n
	aliases, err := aliasesOf(n.source)
	if err != nil {
		return err
	}
	seen := make(map[name]bool, len(aliases))
	for _, text := range aliases {
		alias, err := p.qualify(text, n.name.space)
		if err != nil {
			return err
		}
		if !seen[alias] {
			seen[alias], n.aliases = true, append(n.aliases, alias)
		}
	}
	return nil
}

// checkName applies the rule of Java, which allows letters and digits of all scripts.
func (p *parser) checkName(text string) error {
	if text == "" {
		return errors.New("a name must not be empty")
	}
	for i, r := range text {
		if p.strict && r != '_' && !unicode.IsLetter(r) && (i == 0 || !unicode.IsDigit(r)) {
			return fmt.Errorf("the name %s has %q; use letters, digits and _, and begin with a letter or _", format.Quote(text), r)
		}
	}
	return nil
}

func stringsOf(owner *jsontree.Value, key string) ([]string, error) {
	list := owner.Get(key)
	if list.Kind() != jsontree.Array {
		return nil, fmt.Errorf("%q must be an array of strings, but is %s", key, list.Describe())
	}
	texts := make([]string, len(list.Items()))
	for i, item := range list.Items() {
		texts[i] = item.Text()
		if item.Kind() != jsontree.String {
			return nil, fmt.Errorf("%q must be an array of strings, but has %s", key, item.Describe())
		}
	}
	return texts, nil
}

// aliasesOf returns each alias of a type or a field once.
func aliasesOf(owner *jsontree.Value) ([]string, error) {
	if owner.Get("aliases") == nil {
		return nil, nil
	}
	aliases, err := stringsOf(owner, "aliases")
	seen := make(map[string]bool, len(aliases))
	return slices.DeleteFunc(aliases, func(alias string) bool {
		repeated := seen[alias]
		seen[alias] = true
		return repeated
	}), err
}

func (p *parser) parseSymbols(n *node) (err error) {
	if n.symbols, err = stringsOf(n.source, "symbols"); err != nil {
		return err
	}
	n.index = make(map[string]int, len(n.symbols))
	for i, symbol := range n.symbols {
		if err := p.checkName(symbol); err != nil {
			return err
		}
		if _, repeated := n.index[symbol]; repeated {
			return fmt.Errorf("the symbol %s appears twice", format.Quote(symbol))
		}
		n.index[symbol] = i
	}
	if fallback := n.source.Get("default"); fallback.Kind() == jsontree.String {
		if _, ok := n.index[fallback.Text()]; !ok {
			return fmt.Errorf("the default %s is not one of the symbols", fallback.Describe())
		}
	}
	return nil
}

func (p *parser) parseFields(n *node) error {
	list := n.source.Get("fields")
	if list.Kind() != jsontree.Array {
		return fmt.Errorf(`%s: "fields" must be an array, but is %s`, n.describe(), list.Describe())
	}
	n.fields, n.index = make([]field, len(list.Items())), make(map[string]int, len(list.Items()))
	for i, v := range list.Items() {
		if v.Get("name").Kind() != jsontree.String {
			return fmt.Errorf(`%s: field number %d must be an object with a "name"`, n.describe(), i+1)
		}
		f := &n.fields[i]
		*f = field{name: v.Get("name").Text(), defaultValue: v.Get("default"), source: v}
		if _, repeated := n.index[f.name]; repeated {
			return fmt.Errorf("%s has the field %s twice", n.describe(), format.Quote(f.name))
		}
		n.index[f.name] = i
		if err := p.parseField(f, n.name.space); err != nil {
			return format.At(f.name, err)
		}
	}
	if p.strict {
		p.records = append(p.records, n)
	}
	return nil
}

func (p *parser) parseField(f *field, space string) (err error) {
	if err := p.checkName(f.name); err != nil {
		return err
	}
	if f.aliases, err = aliasesOf(f.source); err != nil {
		return err
	}
	if order := f.order(); order != "ascending" && order != "descending" && order != "ignore" {
		return fmt.Errorf(`"order" must be ascending, descending or ignore, but is %s`, f.source.Get("order").Describe())
	}
	if f.source.Get("type") == nil {
		return errors.New(`the field lacks "type"`)
	}
	f.typ, err = p.parse(f.source.Get("type"), space)
	return err
}

func (f *field) order() string {
	if order := f.source.Get("order"); order != nil {
		return strings.ToLower(order.Text())
	}
	return "ascending"
}

// checkDefaults runs after the parse, because a default can contain the record that it is a part of.
func (p *parser) checkDefaults() error {
	e := encoder{steps: format.MaxSteps, maxSize: format.MaxTextWithImports, onlyChecks: true}
	for _, record := range p.records {
		for _, f := range record.fields {
			if f.defaultValue == nil {
				continue
			}
			e.out = e.out[:0]
			if err := e.encodeDefault(&f, 0); err != nil {
				return format.At(record.name.short, format.At(f.name, err))
			}
		}
	}
	return nil
}
