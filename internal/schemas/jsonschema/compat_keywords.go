package jsonschema

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/millrace/millrace/internal/schemas/format"
	"github.com/millrace/millrace/internal/schemas/jsontree"
)

// compareKeywords compares two rules that are no unions, for the values of those types.
func (c *checker) compareKeywords(r, w *rules, types typeSet) {
	if !c.compareEnums(r, w, types) {
		return
	}
	if missing := types &^ r.types; missing != 0 {
		c.refuse("TYPE_NARROWED", "the writer can write %v, but the reader takes %v; keep the type, or allow both", missing, r.types)
	}
	if types &= r.types; types&typeNumber != 0 {
		c.compareNumbers(r, w, types)
	}
	if types&typeString != 0 {
		c.compareCounts(r.length, w.length, "Length")
		if r.pattern != nil && (w.pattern == nil || r.pattern.text != w.pattern.text) {
			c.refuse("PATTERN_CHANGED", "the reader has the pattern %s and the writer does not; keep the writer's pattern, or have none",
				format.Quote(r.pattern.text))
		}
	}
	if types&typeArray != 0 {
		c.compareArrays(r, w)
		c.compareUnevaluated(r, w, typeArray)
	}
	if types&typeObject != 0 {
		c.compareObjects(r, w)
		c.compareUnevaluated(r, w, typeObject)
	}
	if r.not != nil && (w.not == nil || !c.accepts(w.not, r.not)) {
		c.refuse("NOT_TYPE_EXTENDED", `the reader's "not" excludes values that the writer can write; exclude no more than the writer does`)
	}
	if r.condition == nil || (r.then.isTrue() && r.otherwise.isTrue()) {
		return
	}
	if w.condition == nil || !c.accepts(r.condition, w.condition) || !c.accepts(w.condition, r.condition) {
		c.refuse("CONDITION_CHANGED", `the reader has an "if" that the writer does not have; keep the writer's condition, or have none`)
		return
	}
	c.compareAt("(then)", r.then, w.then)
	c.compareAt("(else)", r.otherwise, w.otherwise)
}

// compareEnums reports false if it has found a reason.
func (c *checker) compareEnums(r, w *rules, types typeSet) bool {
	if r.enum == nil {
		return true
	}
	before := c.failures
	isComplete := types&^(typeNull|typeBoolean) == 0 && (types&typeBoolean == 0 || (r.enum["true"] && r.enum["false"]))
	if w.enum == nil && !isComplete {
		c.refuse("ENUM_ADDED", "the reader allows only the values of its enum or const, and the writer can write others; remove that keyword")
	}
	for _, value := range w.enumValues {
		text := canonical(value)
		if !c.Spend(1+len(text)/16) || (c.trials > 0 && c.failures > before) {
			break
		}
		if typeOf(value)&types != 0 && !r.enum[text] {
			c.refuse("ENUM_ARRAY_NARROWED", "the writer can write %s, which the reader's enum or const lacks; keep that value", value.Describe())
		}
	}
	return c.failures == before
}

func (c *checker) compareNumbers(r, w *rules, types typeSet) {
	c.compareBounds(r.minimum, w.minimum, 1, "MINIMUM_INCREASED", "minimum")
	c.compareBounds(r.maximum, w.maximum, -1, "MAXIMUM_DECREASED", "maximum")
	if r.multipleOf == nil || !c.Spend(8+len(r.multipleOf.value.Digits)) {
		return
	}
	one := jsontree.Decimal{Digits: "1"}
	if (w.multipleOf != nil && isMultiple(w.multipleOf.value, r.multipleOf.value)) || (types&typeFraction == 0 && isMultiple(one, r.multipleOf.value)) {
		return
	}
	c.refuse("MULTIPLE_OF_CHANGED", "the reader needs a multiple of %s, and the writer can write other numbers; use a divisor of the writer's multipleOf",
		r.multipleOf.text)
}

// compareBounds needs a bound of the writer that is as tight as each of the reader. tighter is 1 if
// a higher bound is tighter, and -1 otherwise.
func (c *checker) compareBounds(readers, writers []bound, tighter int, rule, keyword string) {
	for _, r := range readers {
		if !slices.ContainsFunc(writers, func(w bound) bool {
			order := w.value.Compare(r.value)
			return order == tighter || (order == 0 && (w.exclusive || !r.exclusive))
		}) {
			c.refuse(rule, "the reader has the %s %s, and the writer can write numbers beyond it; a bound may only loosen", keyword, r.describe())
		}
	}
}

func (c *checker) compareCounts(r, w count, suffix string) {
	if r.min > w.min {
		c.refuse("LOWER_LIMIT_INCREASED", "min%s is %d for the reader and %d for the writer; a bound may only loosen", suffix, r.min, w.min)
	}
	if r.hasMax && (!w.hasMax || r.max < w.max) {
		c.refuse("UPPER_LIMIT_DECREASED", "max%s is %d for the reader, and the writer allows more; a bound may only loosen", suffix, r.max)
	}
}

func (c *checker) compareArrays(r, w *rules) {
	c.compareCounts(r.itemCount, w.itemCount, "Items")
	if r.uniqueItems && !w.uniqueItems {
		c.refuse("UNIQUE_ITEMS_ADDED", "the reader has uniqueItems and the writer does not; remove it")
	}
	if r.contains != nil {
		if w.contains == nil || !c.accepts(r.contains, w.contains) || (r.containsCount.hasMax && !c.accepts(w.contains, r.contains)) {
			c.refuse("CONTAINS_CHANGED", `the reader's "contains" asks for more than the writer's; keep the writer's, or have none`)
		} else {
			c.compareCounts(r.containsCount, w.containsCount, "Contains")
		}
	}
	for i := 0; i < max(len(r.tuple), len(w.tuple)) && c.Spend(1); i++ {
		c.Enter("[" + strconv.Itoa(i) + "]")
		switch {
		case i < len(r.tuple) && i < len(w.tuple):
			c.compare(r.tuple[i], w.tuple[i])
		case i < len(r.tuple) && w.items.isTrue() && !c.accepts(r.tuple[i], nil):
			c.refuse("ITEM_ADDED_TO_OPEN_CONTENT_MODEL", "the reader has this item, and the writer's tuple is open, so it can hold any value here; "+
				"close tuples with additionalItems: false (items: false since draft 2020-12)")
		case i < len(r.tuple):
			c.compare(r.tuple[i], w.items)
		case r.items.isFalse() && !w.tuple[i].isFalse():
			c.refuse("ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL", "the writer has this item, and the reader's tuple is closed without it; keep the item")
		default:
			c.compare(r.items, w.tuple[i])
		}
		c.Leave()
	}
	c.compareAt("[]", r.items, w.items)
}

// A declaration is a keyword that evaluates members, with a name, a pattern or a position.
type declaration struct{ keyword, member string }

// declarations returns all that can evaluate a member of a value of n, for arrays or for objects.
func (c *checker) declarations(n *node, typ typeSet) map[declaration]bool {
	found := map[declaration]bool{}
	seen, queue := map[*node]bool{n: true, nil: true}, []*node{n}
	for i := 0; i < len(queue); i++ {
		parts, r := queue[i].inPlace(), cmp.Or(queue[i].own, c.anything[0])
		if !c.Spend(1 + len(parts) + len(r.tuple) + len(r.properties.names) + len(r.patterns)) {
			break
		}
		add := func(of typeSet, isThere bool, keyword string, members ...string) {
			for _, member := range members {
				if of == typ && isThere {
					found[declaration{keyword, member}] = true
				}
			}
		}
		add(typeObject, true, "properties", r.properties.names...)
		add(typeObject, true, "patternProperties", r.patternProperties.names...)
		add(typeObject, r.additional != nil || (i > 0 && r.unevaluatedProperties != nil), "additionalProperties", "")
		add(typeArray, r.items != nil || (i > 0 && r.unevaluatedItems != nil), "items", "")
		add(typeArray, r.contains != nil, "contains", "")
		for position := range r.tuple {
			add(typeArray, true, "prefixItems", strconv.Itoa(position))
		}
		for _, part := range parts {
			if !seen[part] {
				seen[part], queue = true, append(queue, part)
			}
		}
	}
	return found
}

// compareUnevaluated checks the reader's unevaluatedItems or unevaluatedProperties. The writer must
// have that keyword too, and must declare no member that the reader does not.
func (c *checker) compareUnevaluated(r, w *rules, typ typeSet) {
	keyword := "unevaluatedItems"
	reader := r.unevaluatedItems
	writer := cmp.Or(w.unevaluatedItems, w.items)
	if typ == typeObject {
		keyword = "unevaluatedProperties"
		reader = r.unevaluatedProperties
		writer = cmp.Or(w.unevaluatedProperties, w.additional)
	}
	if reader.isTrue() {
		return
	}
	ok := c.accepts(reader, writer)
	if ok && w.owner != nil {
		declared := c.declarations(r.owner, typ)
		for d := range c.declarations(w.owner, typ) {
			// The writer's additional members have just been compared.
			ok = ok && (declared[d] || (d.keyword == "items" && w.items != nil) || (d.keyword == "additionalProperties" && w.additional != nil))
		}
	}
	if !ok {
		c.refuse("UNEVALUATED_NARROWED", "the reader's %s refuses members that the writer can write; keep their declarations, or loosen that keyword", keyword)
	}
}

func (c *checker) compareObjects(r, w *rules) {
	if !c.Spend(len(r.required) + len(w.required) + len(r.dependentRequired) + len(w.dependentRequired) + len(r.dependentSchemas.names)) {
		return
	}
	c.compareCounts(r.propertyCount, w.propertyCount, "Properties")
	c.compareAt("(propertyNames)", r.propertyNames, w.propertyNames)
	readerRequires, writerRequires := setOf(r.required), setOf(w.required)
	for i := 0; i < len(r.properties.names) && c.Spend(1); i++ {
		name := r.properties.names[i]
		c.Enter(name)
		if written, ok := w.properties.byName[name]; ok {
			c.compare(r.properties.byName[name], written)
		} else {
			c.compareAdded(r.properties.byName[name], w, name, c.lenient && !readerRequires[name])
		}
		c.Leave()
	}
	for i := 0; i < len(w.properties.names) && c.Spend(1); i++ {
		name := w.properties.names[i]
		c.Enter(name)
		c.compareWritten(r, w, name, c.lenient && !writerRequires[name])
		c.Leave()
	}
	c.compareUndeclared(r, w)
	for _, name := range r.required {
		if !writerRequires[name] && !c.hasDefault(r.properties.byName[name]) {
			c.Enter(name)
			c.refuse("REQUIRED_ATTRIBUTE_ADDED", `the reader requires this property and the writer does not; make it optional, or give it a "default"`)
			c.Leave()
		}
	}
	dependencies := setOf(w.dependentRequired)
	for _, d := range r.dependentRequired {
		if !dependencies[d] && !writerRequires[d.needed] {
			c.refuse("DEPENDENCY_ADDED", "the reader requires %s beside %s and the writer does not; remove that dependency",
				format.Quote(d.needed), format.Quote(d.present))
		}
	}
	for _, name := range r.dependentSchemas.names {
		c.Enter("(dependency of " + format.Clip(name) + ")")
		c.compareLists(c.flatten(r.dependentSchemas.byName[name]), c.flatten(w.dependentSchemas.byName[name]), typeObject)
		c.Leave()
	}
}

func setOf[T comparable](items []T) map[T]bool {
	set := make(map[T]bool, len(items))
	for _, item := range items {
		set[item] = true
	}
	return set
}

func (c *checker) hasDefault(n *node) bool {
	for ; n != nil && !n.hasDefault && len(n.all) == 1 && c.Spend(1); n = n.all[0] {
	}
	return n != nil && n.hasDefault
}

// matching returns the patterns of patternProperties that match a name.
func (c *checker) matching(r *rules, name string) (texts []string) {
	for _, p := range r.patterns {
		if !c.Spend(1) {
			break
		}
		// The size stands for the compilation, whether this check does it or an earlier one did.
		steps, err := p.prepare(name)
		if err != nil {
			c.refuse("PATTERN_NOT_SUPPORTED", "%v; keep the properties beside that pattern unchanged", err)
		} else if c.Spend(steps+p.size/4) && p.compiled.MatchString(name) {
			texts = append(texts, p.text)
		}
	}
	return texts
}

// compareAdded checks a property that only the reader declares.
func (c *checker) compareAdded(property *node, w *rules, name string, excused bool) {
	var written []*rules
	patterns := c.matching(w, name)
	for _, text := range patterns {
		written = append(written, c.flatten(w.patternProperties.byName[text])...)
	}
	switch {
	case len(patterns) > 0:
		c.compareLists(c.flatten(property), written, allTypes)
	case !w.additional.isTrue():
		c.compare(property, w.additional)
	case !excused && !c.accepts(property, nil):
		c.refuse("PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", "the reader has this property, and the writer's object is open, so it can hold any value "+
			"under that name; close objects with additionalProperties: false, or set compatibilityPolicy to LENIENT")
	}
}

// compareWritten checks a property of the writer against the reader's rules for undeclared ones.
func (c *checker) compareWritten(r, w *rules, name string, excused bool) {
	property := w.properties.byName[name]
	_, declared := r.properties.byName[name]
	if declared && c.Spend(len(r.patterns)) && !slices.ContainsFunc(r.patterns, func(p *pattern) bool { return w.patternProperties.byName[p.text] == nil }) {
		return
	}
	patterns := c.matching(r, name)
	for _, text := range patterns {
		if w.patternProperties.byName[text] == nil { // compareUndeclared checks the others
			c.compare(r.patternProperties.byName[text], property)
		}
	}
	switch {
	case declared || len(patterns) > 0:
	case !r.additional.isFalse():
		c.compare(r.additional, property)
	case !excused && !property.isFalse():
		c.refuse("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", "the writer has this property, and the reader refuses it with additionalProperties: false; "+
			"keep the property, or set compatibilityPolicy to LENIENT")
	}
}

// compareUndeclared compares patternProperties and additionalProperties.
func (c *checker) compareUndeclared(r, w *rules) {
	for i := 0; i < len(r.patterns) && c.Spend(1); i++ {
		text := r.patterns[i].text
		c.Enter("(pattern " + format.Clip(text) + ")")
		if written := w.patternProperties.byName[text]; written != nil {
			c.compare(r.patternProperties.byName[text], written)
		} else {
			c.compare(r.patternProperties.byName[text], w.additional)
		}
		c.Leave()
	}
	for i := 0; i < len(w.patterns) && c.Spend(1); i++ {
		if text := w.patterns[i].text; r.patternProperties.byName[text] == nil {
			c.compareAt("(pattern "+format.Clip(text)+")", r.additional, w.patternProperties.byName[text])
		}
	}
	if r.additional.isFalse() && !w.additional.isFalse() {
		c.refuse("ADDITIONAL_PROPERTIES_REMOVED", "the reader has additionalProperties: false, and the writer can write other properties; keep the object open")
	} else {
		c.compareAt("(additionalProperties)", r.additional, w.additional)
	}
}
