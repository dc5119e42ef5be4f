package avro

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"

	"github.com/millrace/millrace/internal/schemas/format"
	"github.com/millrace/millrace/internal/schemas/jsontree"
)

var errTooMuchWork = errors.New(`the value exceeds the limit of work for its unions and defaults; write unions as {"type": value}, and give all fields`)

func (s *schema) AppendPayload(dst, json []byte, message string) ([]byte, error) {
	if message != "" {
		return dst, errHasNoMessages
	}
	v, err := jsontree.Parse(json)
	if err != nil {
		return dst, err
	}
	e := encoder{out: dst, steps: format.RecordSteps(len(json)), maxSize: len(dst) + format.MaxOutput(len(json))}
	if s.root.kind == kindBytes { // without the length, as in AppendJSON
		b, err := e.bytesOf(s.root, v)
		return append(dst, b...), err
	}
	if err := e.encode(s.root, v, 0); err != nil {
		return dst, err
	}
	return e.out, nil
}

// An encoder turns JSON into Avro's binary encoding.
type encoder struct {
	out        []byte
	steps      int  // number of steps that are left
	maxSize    int  // largest size of out
	inDefault  bool // a default has neither logical types nor names of branches
	onlyChecks bool // accepts the defaults that Java accepts, also those that cannot be written
}

func (e *encoder) long(n int64) { e.out = binary.AppendVarint(e.out, n) }

func (e *encoder) text(s string) {
	e.long(int64(len(s)))
	e.out = append(e.out, s...)
}

// A mismatch is a value of the wrong type. Its text is made only if no branch of a union fits.
type mismatch struct {
	typ   *node
	value *jsontree.Value
}

func (m mismatch) Error() string {
	return fmt.Sprintf("the type is %s, but the value is %s", m.typ.describe(), m.value.Describe())
}

func (e *encoder) encode(n *node, v *jsontree.Value, depth int) error {
	if e.steps -= 1 + len(v.Text())/16; e.steps < 0 || len(e.out) > e.maxSize {
		e.steps = -1
		return errTooMuchWork
	}
	if depth > format.MaxDepth {
		return format.ErrTooDeep
	}
	switch k := v.Kind(); {
	case n.kind == kindUnion:
		return e.union(n, v, depth)
	case n.kind == kindNull && k == jsontree.Null:
	case n.kind == kindBoolean && v.IsTrue():
		e.out = append(e.out, 1)
	case n.kind == kindBoolean && v.IsFalse():
		e.out = append(e.out, 0)
	case n.kind == kindInt || n.kind == kindLong:
		return e.integer(n, v)
	case n.kind == kindFloat || n.kind == kindDouble:
		return e.float(n, v)
	case n.kind == kindString && k == jsontree.String:
		e.text(v.Text())
	case n.kind == kindBytes || n.kind == kindFixed:
		b, err := e.bytesOf(n, v)
		if n.kind == kindBytes {
			e.long(int64(len(b)))
		}
		e.out = append(e.out, b...)
		return err
	case n.kind == kindEnum && k == jsontree.String:
		i, ok := n.index[v.Text()]
		if !ok && !e.onlyChecks {
			return fmt.Errorf("%s has no symbol %s", n.describe(), v.Describe())
		}
		e.long(int64(i))
	case n.kind == kindRecord && k == jsontree.Object:
		return e.record(n, v, depth+1)
	case n.kind == kindArray && k == jsontree.Array, n.kind == kindMap && k == jsontree.Object:
		return e.block(n, v, depth+1)
	default:
		return mismatch{n, v}
	}
	return nil
}

func (e *encoder) integer(n *node, v *jsontree.Value) error {
	if v.Kind() == jsontree.String && n.logical.layout != "" && !e.inDefault {
		number, err := n.logical.parseTime(v.Text())
		e.long(number)
		return err
	}
	if v.Kind() != jsontree.Number {
		return mismatch{n, v}
	}
	number, err := strconv.ParseInt(v.Text(), 10, 64)
	fits := err == nil
	if !fits && !e.onlyChecks {
		d, _ := v.Decimal()
		number, fits = d.Int64() // such as 1.0 or 1e3
	}
	if !fits || (n.kind == kindInt && number != int64(int32(number))) {
		return fmt.Errorf("%s is not an integer in the range of %s", v.Describe(), n.kind)
	}
	e.long(number)
	return nil
}

func (e *encoder) float(n *node, v *jsontree.Value) error {
	bits := 64
	if n.kind == kindFloat {
		bits = 32
	}
	number, err := strconv.ParseFloat(v.Text(), bits)
	switch {
	case v.Kind() == jsontree.Number && err != nil && !e.inDefault:
		return fmt.Errorf("%s is outside the range of %s", v.Describe(), n.kind)
	case v.Kind() != jsontree.Number && (err != nil || nonFiniteName(number) != v.Text()):
		return mismatch{n, v}
	case math.IsNaN(number):
		number = math.Float64frombits(0x7ff8 << 48) // the NaN of Java and Python
	}
	e.appendFloat(n, number)
	return nil
}

func (e *encoder) appendFloat(n *node, number float64) {
	if n.kind == kindFloat {
		e.out = binary.LittleEndian.AppendUint32(e.out, math.Float32bits(float32(number)))
	} else {
		e.out = binary.LittleEndian.AppendUint64(e.out, math.Float64bits(number))
	}
}

// bytesOf returns the content of a value of the type bytes or fixed.
func (e *encoder) bytesOf(n *node, v *jsontree.Value) ([]byte, error) {
	switch {
	case n.logical.precision > 0 && !e.inDefault:
		return decimalBytes(n, v)
	case v.Kind() != jsontree.String:
		return nil, mismatch{n, v}
	case n.logical.isUUID && !e.inDefault:
		return uuidBytes(v.Text())
	case e.onlyChecks:
		return nil, nil
	}
	b := make([]byte, 0, len(v.Text()))
	for _, r := range v.Text() {
		if r > 0xff {
			return nil, fmt.Errorf(`%q is not a byte; write each byte as a character from \u0000 to \u00FF`, r)
		}
		b = append(b, byte(r))
	}
	if n.kind == kindFixed && len(b) != n.size {
		return nil, fmt.Errorf("%s has %d bytes, but the value has %d", n.describe(), n.size, len(b))
	}
	return b, nil
}

func (e *encoder) record(n *node, v *jsontree.Value, depth int) error {
	for i := 0; i < len(v.Keys()) && !e.inDefault; i++ {
		e.steps--
		if _, ok := n.index[v.Keys()[i]]; !ok {
			return fmt.Errorf("%s has no field %s", n.describe(), format.Quote(v.Keys()[i]))
		}
	}
	for i := range n.fields {
		var err error
		switch f := &n.fields[i]; {
		case v.Get(f.name) != nil:
			err = e.encode(f.typ, v.Get(f.name), depth)
		case f.defaultValue != nil:
			err = e.encodeDefault(f, depth)
		case f.typ.nullBranch() >= 0 && !e.onlyChecks:
			e.steps--
			e.long(int64(f.typ.nullBranch()))
		default:
			err = errors.New("the field is missing and has no default")
		}
		if err != nil {
			return format.At(n.fields[i].name, err)
		}
	}
	return nil
}

func (e *encoder) encodeDefault(f *field, depth int) error {
	if number, ok := f.quotedFloatDefault(); ok {
		e.steps -= 1 + len(f.defaultValue.Text())/16
		e.appendFloat(f.typ, number)
		return nil
	}
	wasInDefault := e.inDefault
	e.inDefault = true
	err := e.encode(f.typ, f.defaultValue, depth)
	e.inDefault = wasInDefault
	if err != nil && !wasInDefault {
		return fmt.Errorf("the default is invalid: %w", err)
	}
	return err
}

func (e *encoder) block(n *node, v *jsontree.Value, depth int) error {
	if len(v.Items()) > 0 {
		e.long(int64(len(v.Items())))
	}
	for i, item := range v.Items() {
		var err error
		if n.kind == kindArray {
			err = format.AtIndex(i, e.encode(n.item, item, depth))
		} else {
			e.text(v.Keys()[i])
			err = format.At(v.Keys()[i], e.encode(n.item, item, depth))
		}
		if err != nil {
			return err
		}
	}
	e.long(0)
	return nil
}

// union first tries the form that AppendJSON prints, because {"map": {}} can have both meanings.
func (e *encoder) union(n *node, v *jsontree.Value, depth int) error {
	if null := n.nullBranch(); null >= 0 && v.Kind() == jsontree.Null {
		e.long(int64(null))
		return nil
	}
	named, sole := e.namedBranch(n, v), n.soleBranch()
	if sole >= 0 {
		err := e.branch(n, sole, v, depth)
		if err != nil && named >= 0 {
			return e.branch(n, named, v.Items()[0], depth+1)
		}
		return err
	}
	var closest error // the error of the branch that has read most of the value
	if named >= 0 {
		if closest = e.branch(n, named, v.Items()[0], depth+1); closest == nil || v.Keys()[0] == n.branches[named].label() {
			return closest
		}
	}
	for i := range n.branches {
		err := e.branch(n, i, v, depth)
		if err == nil || e.steps < 0 {
			return err
		}
		if _, isMismatch := err.(mismatch); !isMismatch && (closest == nil || format.PathLength(err) > format.PathLength(closest)) {
			closest = err
		}
	}
	if closest == nil {
		return mismatch{n, v}
	}
	return closest
}

// namedBranch returns the position of the branch that {"type": value} names, or -1. The name of a
// type may lack its namespace.
func (e *encoder) namedBranch(n *node, v *jsontree.Value) int {
	if len(v.Keys()) != 1 || e.inDefault {
		return -1
	}
	if i, ok := n.index[v.Keys()[0]]; ok {
		return i
	}
	e.steps -= len(n.branches)
	for i, branch := range n.branches {
		if branch.kind.isNamed() && branch.name.short == v.Keys()[0] {
			return i
		}
	}
	return -1
}

// branch encodes v as one branch of a union. After an error the output is unchanged.
func (e *encoder) branch(n *node, i int, v *jsontree.Value, depth int) error {
	start := len(e.out)
	e.long(int64(i))
	err := e.encode(n.branches[i], v, depth)
	if err != nil {
		e.steps -= 4 + (len(e.out)-start)/16 // an error costs more than a value
		e.out = e.out[:start]
	}
	return err
}
