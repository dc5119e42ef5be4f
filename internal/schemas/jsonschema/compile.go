package jsonschema

import (
	"cmp"
	"errors"
	"fmt"
	"math"

	"github.com/millrace/millrace/internal/schemas/format"
	"github.com/millrace/millrace/internal/schemas/jsontree"
)

// A compiler turns the JSON of schemas into nodes.
type compiler struct {
	refs     *resolver
	strict   bool
	nodes    map[*jsontree.Value]*node
	filled   map[*node]bool
	order    []*node
	targets  []target // targets of references; they wait here, so that a chain of them needs no recursion
	patterns map[string]*pattern
}

type target struct {
	ref   string
	value *jsontree.Value
}

func compile(root *jsontree.Value, refs *resolver, strict bool) (*node, error) {
	if k := root.Kind(); k != jsontree.Object && k != jsontree.Bool {
		return nil, invalid("a schema", "an object or a boolean", root)
	}
	c := compiler{refs: refs, strict: strict, nodes: map[*jsontree.Value]*node{}, filled: map[*node]bool{}, patterns: map[string]*pattern{}}
	n, err := c.schema(root)
	for i := 0; err == nil && i < len(c.targets); i++ {
		_, err = c.schema(c.targets[i].value)
		err = format.At(c.targets[i].ref, err)
	}
	finished := map[*node]bool{}
	for i := 0; err == nil && i < len(c.order); i++ {
		err = checkCycles(c.order[i], finished, 0)
	}
	return n, err
}

// checkCycles refuses a schema that applies itself to the same value. finished is false for the
// nodes on the current path.
func checkCycles(n *node, finished map[*node]bool, depth int) error {
	done, seen := finished[n]
	switch {
	case n == nil || done:
		return nil
	case seen:
		return errors.New("a $ref leads back to itself without a property or an item in between, so no value can be checked")
	case depth > format.MaxDepth:
		return fmt.Errorf("a chain of $ref has more than %d links, which is the limit", format.MaxDepth)
	}
	finished[n] = false
	for _, next := range n.inPlace() {
		if err := checkCycles(next, finished, depth+1); err != nil {
			return err
		}
	}
	finished[n] = true
	return nil
}

// An invalidError is a keyword with a wrong value. Only strict parsing reports it.
type invalidError struct{ error }

func invalid(subject, wanted string, v *jsontree.Value) error {
	return invalidError{fmt.Errorf("%s must be %s, but is %s", subject, wanted, v.Describe())}
}

func (c *compiler) nodeOf(v *jsontree.Value) *node {
	if c.nodes[v] == nil {
		c.nodes[v] = new(node)
		c.order = append(c.order, c.nodes[v])
	}
	return c.nodes[v]
}

// schema returns the node of v. It is not nil, also with an error.
func (c *compiler) schema(v *jsontree.Value) (*node, error) {
	n := c.nodeOf(v)
	if c.filled[n] {
		return n, nil
	}
	c.filled[n] = true
	if v.IsFalse() {
		n.own = new(rules)
	}
	if v.Kind() != jsontree.Object && v.Kind() != jsontree.Bool && c.strict {
		return n, invalid("a schema", "an object or a boolean", v)
	}
	n.hasDefault = v.Get("default") != nil
	if err := c.references(n, v); err != nil || c.refs.hidesSiblings(v) {
		return n, err
	}
	r := rules{types: allTypes, containsCount: count{min: 1}}
	hasRules := false
	for i, key := range v.Keys() {
		known, err := c.keyword(&r, v, key, v.Items()[i])
		if !known {
			err = c.combination(n, key, v.Items()[i])
		}
		if _, isInvalid := err.(invalidError); err != nil && (c.strict || !isInvalid) {
			return n, format.At(key, err)
		}
		hasRules = hasRules || known
	}
	if hasRules {
		own := r
		own.owner, n.own = n, &own
		own.simplify()
	}
	return n, nil
}

// simplify turns the keywords for unevaluated members into those for additional ones where both
// mean the same.
func (r *rules) simplify() {
	isAlone := len(r.owner.all) == 0 && len(r.owner.unions) == 0 && r.condition == nil
	if r.additional != nil || (isAlone && len(r.dependentSchemas.names) == 0) {
		r.additional, r.unevaluatedProperties = cmp.Or(r.additional, r.unevaluatedProperties), nil
	}
	if r.items != nil || (isAlone && r.contains == nil) {
		r.items, r.unevaluatedItems = cmp.Or(r.items, r.unevaluatedItems), nil
	}
}

func (c *compiler) references(n *node, v *jsontree.Value) error {
	for _, key := range refKeywords {
		ref := v.Get(key)
		if ref.Kind() != jsontree.String {
			if ref != nil && c.strict {
				return invalid(key, "a string", ref)
			}
			continue
		}
		value, err := c.refs.resolve(v, ref.Text())
		if err != nil {
			return format.At(key, err)
		}
		if value != nil {
			n.all, c.targets = append(n.all, c.nodeOf(value)), append(c.targets, target{ref.Text(), value})
		}
	}
	return nil
}

func (c *compiler) combination(n *node, key string, v *jsontree.Value) error {
	if key != "allOf" && key != "anyOf" && key != "oneOf" {
		return nil
	}
	list, err := c.list(v)
	if key == "allOf" {
		n.all = append(n.all, list...)
	} else if len(list) > 0 {
		n.unions = append(n.unions, &rules{branches: list, exclusive: key == "oneOf", types: allTypes})
	} else if err == nil {
		err = invalidError{errors.New("the array must have at least one schema")}
	}
	return err
}

// keyword reads a member of the schema owner into r. It reports false for other keys.
func (c *compiler) keyword(r *rules, owner *jsontree.Value, key string, v *jsontree.Value) (known bool, err error) {
	if place := r.placeOfSchema(owner, key); place != nil {
		*place, err = c.schema(v)
		return true, err
	}
	if limits := r.countOf(key); limits != nil {
		return true, limits.read(key[:3] == "max", v)
	}
	switch key {
	case "type":
		err = r.readType(v)
	case "const":
		r.restrict([]*jsontree.Value{v})
	case "enum":
		if v.Kind() != jsontree.Array {
			return true, invalid("the value", "an array", v)
		}
		r.restrict(v.Items())
	case "minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf":
		err = r.readBound(owner, key, v)
	case "pattern":
		if v.Kind() != jsontree.String {
			return true, invalid("the value", "a string", v)
		}
		r.pattern = c.pattern(v.Text())
	case "items", "prefixItems":
		r.tuple, err = c.list(v)
	case "uniqueItems":
		r.uniqueItems = v.IsTrue()
		if v.Kind() != jsontree.Bool {
			err = invalid("the value", "a boolean", v)
		}
	case "properties":
		r.properties, err = c.members(v)
	case "patternProperties":
		r.patternProperties, err = c.members(v)
		for _, text := range r.patternProperties.names {
			r.patterns = append(r.patterns, c.pattern(text))
		}
	case "required":
		r.required, err = namesIn(v)
	case "dependencies", "dependentRequired", "dependentSchemas":
		err = c.dependencies(r, v)
	default:
		return false, nil
	}
	return true, err
}

// placeOfSchema returns the field for a keyword whose value is one schema, or nil.
func (r *rules) placeOfSchema(owner *jsontree.Value, key string) **node {
	switch key {
	case "items", "additionalItems":
		if isTuple := owner.Get("items").Kind() == jsontree.Array; isTuple == (key == "additionalItems") {
			return &r.items
		}
	case "unevaluatedItems":
		return &r.unevaluatedItems
	case "contains":
		return &r.contains
	case "additionalProperties":
		return &r.additional
	case "unevaluatedProperties":
		return &r.unevaluatedProperties
	case "propertyNames":
		return &r.propertyNames
	case "not":
		return &r.not
	case "if":
		return &r.condition
	case "then":
		return &r.then
	case "else":
		return &r.otherwise
	}
	return nil
}

func (r *rules) countOf(key string) *count {
	switch key {
	case "minLength", "maxLength":
		return &r.length
	case "minItems", "maxItems":
		return &r.itemCount
	case "minContains", "maxContains":
		return &r.containsCount
	case "minProperties", "maxProperties":
		return &r.propertyCount
	}
	return nil
}

func (c *count) read(isMax bool, v *jsontree.Value) error {
	d, ok := v.Decimal()
	if !ok || d.Negative || !d.IsInteger() {
		return invalid("the value", "an integer of at least 0", v)
	}
	n, fits := d.Int64()
	if !fits {
		n = math.MaxInt64
	}
	if isMax {
		c.max, c.hasMax = n, true
	} else {
		c.min = n
	}
	return nil
}

func (r *rules) readType(v *jsontree.Value) error {
	names := []*jsontree.Value{v}
	if v.Kind() == jsontree.Array {
		names = v.Items()
	}
	var types typeSet
	for _, name := range names {
		var found typeSet
		for _, typ := range typeNames {
			if name.Kind() == jsontree.String && typ.name == name.Text() {
				found = typ.set
			}
		}
		types |= found
		if found == 0 {
			return invalid("a type", "null, boolean, number, integer, string, array or object, in quotes", name)
		}
	}
	r.types &= types
	return nil
}

// restrict allows only these values. A schema can have both enum and const.
func (r *rules) restrict(values []*jsontree.Value) {
	earlier := r.enum
	r.enum, r.enumValues = make(map[string]bool, len(values)), nil
	var types typeSet
	for _, v := range values {
		if text := canonical(v); earlier == nil || earlier[text] {
			r.enum[text] = true
			r.enumValues = append(r.enumValues, v)
			types = types | typeOf(v)
		}
	}
	r.types &= types
}

func (r *rules) readBound(owner *jsontree.Value, key string, v *jsontree.Value) error {
	isExclusive := key == "exclusiveMinimum" || key == "exclusiveMaximum"
	if isExclusive && v.Kind() == jsontree.Bool { // in draft 4 it changes minimum or maximum
		return nil
	}
	d, ok := v.Decimal()
	if !ok || len(d.Digits) > maxDigits {
		return invalid("the value", fmt.Sprintf("a number of at most %d digits", maxDigits), v)
	}
	b := bound{d, v.Describe(), isExclusive}
	switch key {
	case "minimum", "exclusiveMinimum":
		b.exclusive = b.exclusive || owner.Get("exclusiveMinimum").IsTrue()
		r.minimum = append(r.minimum, b)
	case "maximum", "exclusiveMaximum":
		b.exclusive = b.exclusive || owner.Get("exclusiveMaximum").IsTrue()
		r.maximum = append(r.maximum, b)
	default:
		if d.Sign() <= 0 {
			return invalid("the value", "above 0", v)
		}
		r.multipleOf = &b
	}
	return nil
}

func (c *compiler) pattern(text string) *pattern {
	if c.patterns[text] == nil {
		c.patterns[text] = &pattern{text: text}
	}
	return c.patterns[text]
}

func (c *compiler) list(v *jsontree.Value) (nodes []*node, err error) {
	if v.Kind() != jsontree.Array {
		return nil, invalid("the value", "an array of schemas", v)
	}
	nodes = make([]*node, len(v.Items()))
	for i, item := range v.Items() {
		if nodes[i], err = c.schema(item); err != nil {
			return nil, format.AtIndex(i, err)
		}
	}
	return nodes, nil
}

func (c *compiler) members(v *jsontree.Value) (m members, err error) {
	if v.Kind() != jsontree.Object {
		return m, invalid("the value", "an object", v)
	}
	m = members{v.Keys(), make(map[string]*node, len(v.Keys()))}
	for i, name := range v.Keys() {
		if m.byName[name], err = c.schema(v.Items()[i]); err != nil {
			return members{}, format.At(name, err)
		}
	}
	return m, nil
}

func namesIn(v *jsontree.Value) (names []string, err error) {
	if v.Kind() != jsontree.Array {
		return nil, invalid("the value", "an array with the names of properties", v)
	}
	for _, item := range v.Items() {
		if item.Kind() != jsontree.String {
			return nil, invalid("the name of a property", "a string", item)
		}
		names = append(names, item.Text())
	}
	return names, nil
}

func (c *compiler) dependencies(r *rules, v *jsontree.Value) (err error) {
	if v.Kind() != jsontree.Object {
		return invalid("the value", "an object", v)
	}
	if r.dependentSchemas.byName == nil {
		r.dependentSchemas.byName = map[string]*node{}
	}
	for i, name := range v.Keys() {
		var needed []string
		if item := v.Items()[i]; item.Kind() == jsontree.Array {
			needed, err = namesIn(item)
		} else {
			r.dependentSchemas.names = append(r.dependentSchemas.names, name)
			r.dependentSchemas.byName[name], err = c.schema(item)
		}
		if err != nil && (c.strict || v.Items()[i].Kind() != jsontree.Array) {
			return format.At(name, err)
		}
		for _, other := range needed {
			r.dependentRequired = append(r.dependentRequired, dependency{name, other})
		}
	}
	return nil
}
