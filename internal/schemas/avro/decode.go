package avro

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/schemas/format"
	"github.com/millrace/millrace/internal/schemas/jsontree"
)

var errTruncated = errors.New("the record ends inside this value")

func (s *schema) AppendJSON(dst, payload []byte) ([]byte, error) {
	if s.root.kind == kindBytes {
		// Confluent's serializers write a schema of bytes without the length.
		d := decoder{out: dst}
		if err := d.appendBytes(s.root, payload); err != nil {
			return dst, err
		}
		return d.out, nil
	}
	d := decoder{in: payload, out: dst, start: len(dst), maxSize: format.MaxOutput(len(payload))}
	if err := d.decode(s.root, 0); err != nil {
		return dst, err
	}
	if len(d.in) > 0 {
		return dst, fmt.Errorf("further bytes (%d) follow the end of the record, so it was written with another schema", len(d.in))
	}
	return d.out, nil
}

// A decoder turns Avro's binary encoding into JSON. Each value adds to the output, so the limit of
// the output also limits the time.
type decoder struct {
	in, out        []byte
	start, maxSize int // start and largest size of the JSON in out
}

func (d *decoder) long() (int64, error) {
	n, size := binary.Varint(d.in)
	if size == 0 {
		return 0, errTruncated
	}
	if size < 0 {
		return 0, errors.New("a number has more than 64 bits")
	}
	d.in = d.in[size:]
	return n, nil
}

func (d *decoder) take(size int64) ([]byte, error) {
	if size < 0 {
		return nil, fmt.Errorf("the length %d is negative", size)
	}
	if size > int64(len(d.in)) {
		return nil, errTruncated
	}
	b := d.in[:size]
	d.in = d.in[size:]
	return b, nil
}

func (d *decoder) bytes() ([]byte, error) {
	size, err := d.long()
	if err != nil {
		return nil, err
	}
	return d.take(size)
}

func (d *decoder) text() ([]byte, error) {
	b, err := d.bytes()
	if err == nil && !utf8.Valid(b) {
		err = errors.New("the string is not UTF-8")
	}
	d.out = jsontree.AppendString(d.out, b)
	return b, err
}

// position reads the position of a symbol or a branch.
func (d *decoder) position(n *node, count int) (int64, error) {
	i, err := d.long()
	if err == nil && (i < 0 || i >= int64(count)) {
		err = fmt.Errorf("%s has no position %d", n.describe(), i)
	}
	return i, err
}

func (d *decoder) decode(n *node, depth int) error {
	if len(d.out)-d.start > d.maxSize {
		return fmt.Errorf("the JSON exceeds %d bytes, the limit for a record of this size", d.maxSize)
	}
	switch n.kind {
	case kindRecord, kindArray, kindMap:
		if depth >= format.MaxDepth {
			return format.ErrTooDeep
		}
		if n.kind == kindRecord {
			return d.record(n, depth+1)
		}
		return d.blocks(n, depth+1)
	case kindUnion:
		return d.union(n, depth)
	}
	return d.scalar(n)
}

func (d *decoder) scalar(n *node) error {
	switch n.kind {
	case kindNull:
		d.out = append(d.out, "null"...)
	case kindBoolean:
		b, err := d.take(1)
		if err != nil {
			return err
		}
		if b[0] > 1 {
			return fmt.Errorf("a boolean has the byte %d", b[0])
		}
		d.out = strconv.AppendBool(d.out, b[0] == 1)
	case kindInt, kindLong:
		number, err := d.long()
		if err != nil {
			return err
		}
		if n.kind == kindInt && number != int64(int32(number)) {
			return fmt.Errorf("%d is outside the range of int", number)
		}
		d.out = n.logical.appendInteger(d.out, number)
	case kindFloat:
		b, err := d.take(4)
		if err != nil {
			return err
		}
		d.appendFloat(float64(math.Float32frombits(binary.LittleEndian.Uint32(b))), 32)
	case kindDouble:
		b, err := d.take(8)
		if err != nil {
			return err
		}
		d.appendFloat(math.Float64frombits(binary.LittleEndian.Uint64(b)), 64)
	case kindString:
		_, err := d.text()
		return err
	case kindEnum:
		i, err := d.position(n, len(n.symbols))
		if err != nil {
			return err
		}
		d.out = jsontree.AppendString(d.out, n.symbols[i])
	case kindBytes:
		b, err := d.bytes()
		if err != nil {
			return err
		}
		return d.appendBytes(n, b)
	case kindFixed:
		b, err := d.take(int64(n.size))
		if err != nil {
			return err
		}
		return d.appendBytes(n, b)
	}
	return nil
}

func (d *decoder) appendFloat(number float64, bits int) {
	if special := nonFiniteName(number); special != "" {
		d.out = jsontree.AppendString(d.out, special)
	} else if size := math.Abs(number); size != 0 && (size < 1e-6 || size >= 1e21) {
		d.out = strconv.AppendFloat(d.out, number, 'e', -1, bits)
	} else {
		d.out = strconv.AppendFloat(d.out, number, 'f', -1, bits)
	}
}

func (d *decoder) appendBytes(n *node, b []byte) (err error) {
	switch {
	case n.logical.precision > 0:
		d.out, err = n.logical.appendDecimal(d.out, b)
	case n.logical.isUUID:
		d.out = appendUUID(d.out, b)
	default:
		d.out = jsontree.AppendBytes(d.out, b)
	}
	return err
}

func (d *decoder) record(n *node, depth int) error {
	d.out = append(d.out, '{')
	for i := range n.fields {
		f := &n.fields[i]
		d.out = append(jsontree.AppendString(jsontree.AppendComma(d.out, i), f.name), ':')
		if err := d.decode(f.typ, depth); err != nil {
			return format.At(f.name, err)
		}
	}
	d.out = append(d.out, '}')
	return nil
}

func (d *decoder) union(n *node, depth int) error {
	i, err := d.position(n, len(n.branches))
	if err != nil {
		return err
	}
	branch := n.branches[i]
	if branch.kind == kindNull || n.soleBranch() >= 0 {
		return d.decode(branch, depth)
	}
	if depth >= format.MaxDepth {
		return format.ErrTooDeep
	}
	d.out = append(jsontree.AppendString(append(d.out, '{'), branch.label()), ':')
	err = d.decode(branch, depth+1)
	d.out = append(d.out, '}')
	return err
}

// blocks decodes an array or a map.
func (d *decoder) blocks(n *node, depth int) error {
	brackets := "[]"
	if n.kind == kindMap {
		brackets = "{}"
	}
	d.out = append(d.out, brackets[0])
	for index := 0; ; {
		count, err := d.long()
		if err == nil && count < 0 {
			count = -max(count, -math.MaxInt64)
			_, err = d.long() // the size of the block in bytes
		}
		if err != nil {
			return err
		}
		if count == 0 {
			d.out = append(d.out, brackets[1])
			return nil
		}
		for ; count > 0; count, index = count-1, index+1 {
			d.out = jsontree.AppendComma(d.out, index)
			if err := d.item(n, index, depth); err != nil {
				return err
			}
		}
	}
}

func (d *decoder) item(n *node, index, depth int) error {
	if n.kind == kindArray {
		return format.AtIndex(index, d.decode(n.item, depth))
	}
	key, err := d.text()
	if err != nil {
		return format.AtIndex(index, err)
	}
	d.out = append(d.out, ':')
	if err := d.decode(n.item, depth); err != nil {
		return format.At(string(key), err)
	}
	return nil
}
