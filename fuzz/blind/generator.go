package blind

import (
	"bytes"
	"encoding/binary"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"github.com/millrace/millrace/fuzz/input"
)

type seed struct {
	values []any
	bytes  int
}

// generator makes random inputs from seeds. Input n is the same in every run.
type generator struct {
	seeds   []seed
	pool    [][]byte // all byte slices and strings in the seeds
	chance  rand.PCG
	scratch [][]byte // one buffer for each argument
}

func (m *generator) add(values []reflect.Value) {
	own := make([]any, len(values))
	for i, v := range values {
		own[i] = v.Interface()
		if b, ok := own[i].([]byte); ok {
			own[i] = bytes.Clone(b) // the target may change its argument
		}
	}
	m.addSeed(own)
}

func (m *generator) addSeed(values []any) {
	s := seed{values: values}
	for _, v := range values {
		switch v := v.(type) {
		case []byte:
			m.pool = append(m.pool, v)
			s.bytes += len(v)
		case string:
			m.pool = append(m.pool, []byte(v))
			s.bytes += len(v)
		}
	}
	m.seeds = append(m.seeds, s)
	m.scratch = make([][]byte, len(values))
}

// read adds the files below dir whose directory has the name of the test.
func (m *generator) read(f *testing.F, dir string, types []reflect.Type) {
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || filepath.Base(filepath.Dir(path)) != f.Name() {
			return err
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		// Ignore a file whose values have other types.
		if values, err := input.Parse(string(text), types); err == nil {
			m.addSeed(values)
		}
		return nil
	})
	if err != nil {
		f.Fatal(err)
	}
}

// input returns input n. It is valid until the next call.
func (m *generator) input(n int) []any {
	m.chance.Seed(1, uint64(n))
	r := rand.New(&m.chance)
	from := m.seeds[r.IntN(len(m.seeds))]
	// Large inputs are slow and mostly find the same errors as small ones.
	for from.bytes > 4<<10 && r.IntN(32) > 0 {
		from = m.seeds[r.IntN(len(m.seeds))]
	}
	values := slices.Clone(from.values)
	for i, v := range values {
		switch v := v.(type) {
		case []byte:
			m.scratch[i] = append(m.scratch[i][:0], v...)
		case string:
			m.scratch[i] = append(m.scratch[i][:0], v...)
		}
	}
	for range 1 + r.IntN(4) {
		i := r.IntN(len(values))
		switch values[i].(type) {
		case []byte, string:
			m.scratch[i] = change(r, m.scratch[i], m.pool[r.IntN(len(m.pool))])
		default:
			values[i] = number(r, values[i])
		}
	}
	for i, v := range values {
		switch v.(type) {
		case []byte:
			values[i] = m.scratch[i]
		case string:
			values[i] = string(m.scratch[i])
		}
	}
	return values
}

// number returns another value of the same type.
func number(r *rand.Rand, old any) any {
	v := reflect.New(reflect.TypeOf(old)).Elem()
	switch {
	case v.Kind() == reflect.Bool:
		v.SetBool(r.IntN(2) == 0)
	case v.CanUint():
		v.SetUint(uint64(edge(r)) & (1<<v.Type().Bits() - 1))
	default:
		shift := 64 - v.Type().Bits()
		v.SetInt(edge(r) << shift >> shift)
	}
	return v.Interface()
}

// edge returns a number near a limit: mostly a power of two plus or minus one, or a small number,
// with either sign. Sometimes it is any number.
func edge(r *rand.Rand) int64 {
	n := int64(1)<<r.IntN(64) + r.Int64N(3) - 1
	switch r.IntN(8) {
	case 0:
		n = int64(r.Uint64())
	case 1, 2, 3:
		n = r.Int64N(256)
	}
	if r.IntN(4) == 0 {
		n = -n
	}
	return n
}

// change makes one random change to b. Some changes copy bytes from other.
func change(r *rand.Rand, b, other []byte) []byte {
	at := r.IntN(len(b) + 1)
	end := min(at+1+r.IntN(1<<r.IntN(8)), len(b))
	from := r.IntN(len(other) + 1)
	part := other[from:min(from+1+r.IntN(1<<r.IntN(12)), len(other))]
	switch r.IntN(8) {
	case 0, 1:
		if at < len(b) {
			b[at] ^= 1 << r.IntN(8)
		}
	case 2:
		if at < len(b) {
			b[at] = byte(edge(r))
		}
	case 3: // a number of 1, 2, 4 or 8 bytes in either byte order
		var n [8]byte
		size := 1 << r.IntN(4)
		v := uint64(edge(r))
		if r.IntN(4) > 0 {
			binary.BigEndian.PutUint64(n[:], v<<(64-8*size))
		} else {
			binary.LittleEndian.PutUint64(n[:], v)
		}
		copy(b[at:], n[:size])
	case 4:
		return slices.Insert(b, at, binary.AppendUvarint(nil, uint64(edge(r)))...)
	case 5:
		return slices.Delete(b, at, end)
	case 6:
		return slices.Insert(b, at, part...)
	case 7:
		return slices.Replace(b, at, end, part...)
	}
	return b
}
