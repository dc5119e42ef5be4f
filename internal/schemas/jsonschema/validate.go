package jsonschema

import (
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/schemas/format"
	"github.com/millrace/millrace/internal/schemas/jsontree"
)

// A validator checks one record.
type validator struct {
	steps int // number of steps that are left
	depth int
	// fatal ends the validation without a verdict. It is kept here, because not, if and unions drop
	// the errors of their parts.
	fatal error
}

// evaluated has a mark for each item or property that a keyword has checked. It is nil unless
// unevaluatedItems or unevaluatedProperties needs it.
type evaluated []bool

func (e evaluated) mark(i int) {
	if e != nil {
		e[i] = true
	}
}

func (v *validator) spend(steps int) bool {
	if v.steps -= steps; v.fatal == nil && (v.steps < 0 || v.depth > 8*format.MaxDepth) {
		v.fatal = errors.New("the validation has reached the limit of work for a record of this size; simplify the unions of the schema")
	}
	return v.fatal == nil
}

func (v *validator) errorf(message string, args ...any) error {
	v.spend(8) // an error costs more than a keyword
	return fmt.Errorf(message, args...)
}

// validate returns the first violation. It adds its marks to outer only if there is none.
func (v *validator) validate(n *node, value *jsontree.Value, outer evaluated) error {
	if !v.spend(1) {
		return v.fatal
	}
	if n.isTrue() {
		return nil
	}
	var seen evaluated
	if outer != nil || (n.own != nil && (n.own.unevaluatedItems != nil || n.own.unevaluatedProperties != nil)) {
		seen = make(evaluated, len(value.Items()))
		v.spend(len(seen) / 16)
	}
	v.depth++
	err := v.parts(n, value, seen)
	v.depth--
	for i := 0; err == nil && i < len(outer); i++ {
		outer[i] = outer[i] || seen[i]
	}
	return err
}

func (v *validator) parts(n *node, value *jsontree.Value, seen evaluated) error {
	if n.own != nil {
		if err := v.rules(n.own, value, seen); err != nil {
			return err
		}
	}
	for _, part := range n.all {
		if err := v.validate(part, value, seen); err != nil {
			return err
		}
	}
	for _, union := range n.unions {
		if err := v.union(union, value, seen); err != nil {
			return err
		}
	}
	if n.own == nil {
		return nil
	}
	rest := n.own.unevaluatedItems
	if value.Kind() == jsontree.Object {
		rest = n.own.unevaluatedProperties
	}
	for i := 0; rest != nil && i < len(seen); i++ {
		if !seen[i] {
			if err := v.member(rest, value, i, seen); err != nil {
				return err
			}
		}
	}
	return nil
}

// member validates an item or a property.
func (v *validator) member(n *node, parent *jsontree.Value, i int, seen evaluated) error {
	seen.mark(i)
	err := v.validate(n, parent.Items()[i], nil)
	if parent.Kind() == jsontree.Object {
		return format.At(parent.Keys()[i], err)
	}
	return format.AtIndex(i, err)
}

func (v *validator) union(r *rules, value *jsontree.Value, seen evaluated) error {
	var closest error // the error of the branch that has read most of the value
	matches := 0
	for _, branch := range r.branches {
		err := v.validate(branch, value, seen)
		if err == nil {
			matches++
			if !r.exclusive && seen == nil {
				break
			}
		} else if _, wasType := closest.(wrongType); closest == nil || wasType || format.PathLength(err) > format.PathLength(closest) {
			closest = err
		}
	}
	if _, isType := closest.(wrongType); matches == 0 && isType && len(r.branches) > 1 {
		return v.errorf("%s has the type of no branch of the union", value.Describe())
	}
	switch {
	case matches == 0:
		return closest
	case matches > 1 && r.exclusive:
		return v.errorf("%s matches %d branches of oneOf, and must match exactly one", value.Describe(), matches)
	}
	return nil
}

type wrongType struct {
	allowed typeSet
	value   *jsontree.Value
}

func (e wrongType) Error() string {
	if e.allowed == 0 {
		return "the schema does not allow a value here"
	}
	return fmt.Sprintf("the type is %v, but the value is %s", e.allowed, e.value.Describe())
}

func (v *validator) rules(r *rules, value *jsontree.Value, seen evaluated) (err error) {
	if !v.spend(len(value.Text()) / 16) {
		return v.fatal
	}
	if r.enum != nil {
		text := canonical(value)
		v.spend(len(text) / 4)
		if !r.enum[text] {
			return v.errorf("%s is not one of the values of enum or const", value.Describe())
		}
	}
	switch typ := typeOf(value); {
	case r.types&typ == 0:
		err = wrongType{r.types, value}
	case typ&typeNumber != 0:
		err = v.number(r, value)
	case typ == typeString:
		err = v.count(r.length, utf8.RuneCountInString(value.Text()), "Length")
		if err == nil && r.pattern != nil && !v.matches(r.pattern, value.Text()) {
			if err = v.fatal; err == nil {
				err = v.errorf("%s does not match the pattern %s", value.Describe(), format.Quote(r.pattern.text))
			}
		}
	case typ == typeArray:
		err = v.array(r, value, seen)
	case typ == typeObject:
		err = v.object(r, value, seen)
	}
	switch {
	case err != nil:
		return err
	case r.not != nil && v.validate(r.not, value, nil) == nil:
		return v.errorf(`%s matches the schema of "not"`, value.Describe())
	case r.condition == nil:
		return nil
	case v.validate(r.condition, value, seen) == nil:
		return v.validate(r.then, value, seen)
	}
	return v.validate(r.otherwise, value, seen)
}

func (v *validator) matches(p *pattern, text string) bool {
	if v.fatal != nil {
		return false
	}
	steps, err := p.prepare(text)
	v.fatal = err
	return v.spend(steps) && p.compiled.MatchString(text)
}

// count checks the keywords min and max with that suffix.
func (v *validator) count(c count, n int, suffix string) error {
	switch {
	case int64(n) < c.min:
		return v.errorf("min%s is %d, but the value has %d", suffix, c.min, n)
	case c.hasMax && int64(n) > c.max:
		return v.errorf("max%s is %d, but the value has %d", suffix, c.max, n)
	}
	return nil
}

func (b bound) describe() string {
	if b.exclusive {
		return b.text + " (exclusive)"
	}
	return b.text
}

func (v *validator) number(r *rules, value *jsontree.Value) error {
	d, _ := value.Decimal()
	for _, b := range r.minimum {
		if order := d.Compare(b.value); order < 0 || (order == 0 && b.exclusive) {
			return v.errorf("the minimum is %s, but the value is %s", b.describe(), value.Describe())
		}
	}
	for _, b := range r.maximum {
		if order := d.Compare(b.value); order > 0 || (order == 0 && b.exclusive) {
			return v.errorf("the maximum is %s, but the value is %s", b.describe(), value.Describe())
		}
	}
	if r.multipleOf == nil {
		return nil
	}
	if len(d.Digits) > maxDigits && v.fatal == nil {
		v.fatal = fmt.Errorf("multipleOf cannot check a number with more than %d digits", maxDigits)
	}
	if !v.spend(8 + len(r.multipleOf.value.Digits)) {
		return v.fatal
	}
	if !isMultiple(d, r.multipleOf.value) {
		return v.errorf("%s is not a multiple of %s", value.Describe(), r.multipleOf.text)
	}
	return nil
}

func (v *validator) array(r *rules, value *jsontree.Value, seen evaluated) error {
	if err := v.count(r.itemCount, len(value.Items()), "Items"); err != nil {
		return err
	}
	contained, texts := 0, map[string]bool{}
	for i, item := range value.Items() {
		if !v.spend(1) {
			return v.fatal
		}
		n := r.items
		if i < len(r.tuple) {
			n = r.tuple[i]
		}
		if n != nil {
			if err := v.member(n, value, i, seen); err != nil {
				return err
			}
		}
		if r.contains != nil && v.validate(r.contains, item, nil) == nil {
			seen.mark(i)
			contained++
		}
		if r.uniqueItems {
			text := canonical(item)
			v.spend(len(text) / 4)
			if texts[text] {
				return format.AtIndex(i, v.errorf("the item repeats an earlier one, and uniqueItems is set"))
			}
			texts[text] = true
		}
	}
	if r.contains == nil {
		return nil
	}
	if contained == 0 && r.containsCount.min > 0 {
		return v.errorf(`no item matches the schema of "contains"`)
	}
	return v.count(r.containsCount, contained, "Contains")
}

func (v *validator) object(r *rules, value *jsontree.Value, seen evaluated) error {
	if !v.spend(len(value.Keys()) + len(r.required) + len(r.dependentRequired) + len(r.dependentSchemas.names)) {
		return v.fatal
	}
	for i := range value.Keys() {
		if err := v.property(r, value, i, seen); err != nil {
			return err
		}
	}
	for _, name := range r.required {
		if value.Get(name) == nil {
			return format.At(name, v.errorf("the property is required, but missing"))
		}
	}
	for _, d := range r.dependentRequired {
		if value.Get(d.present) != nil && value.Get(d.needed) == nil {
			return format.At(d.needed, v.errorf("the property is missing, but %s requires it", format.Quote(d.present)))
		}
	}
	for _, name := range r.dependentSchemas.names {
		if value.Get(name) != nil {
			if err := v.validate(r.dependentSchemas.byName[name], value, seen); err != nil {
				return err
			}
		}
	}
	return v.count(r.propertyCount, len(value.Keys()), "Properties")
}

func (v *validator) property(r *rules, object *jsontree.Value, i int, seen evaluated) (err error) {
	name := object.Keys()[i]
	if r.propertyNames != nil {
		if err := v.validate(r.propertyNames, jsontree.NewString(name), nil); err != nil {
			return format.At(name, fmt.Errorf("the name violates propertyNames: %w", err))
		}
	}
	n, declared := r.properties.byName[name]
	if declared {
		err = v.member(n, object, i, seen)
	}
	for _, p := range r.patterns {
		if err != nil || v.fatal != nil {
			return err
		}
		if v.matches(p, name) {
			declared, err = true, v.member(r.patternProperties.byName[p.text], object, i, seen)
		}
	}
	switch {
	case declared || r.additional == nil:
		return err
	case r.additional.isFalse():
		return format.At(name, v.errorf("the schema has no such property, and additionalProperties is false"))
	}
	return v.member(r.additional, object, i, seen)
}
