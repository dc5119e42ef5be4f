package input

import (
	"reflect"
	"slices"
	"strings"
)

// Types returns the types of the values in a file, for a target whose arguments are not known.
func Types(text string) (types []reflect.Type) {
	for _, line := range strings.Split(strings.TrimRight(text, "\n"), "\n")[1:] {
		kind, _, _ := strings.Cut(strings.TrimSpace(line), "(")
		found := reflect.TypeFor[[]byte]()
		for _, v := range []any{"", false, uint8(0), uint16(0), uint32(0), uint64(0), 0, int8(0), int16(0), int32(0), int64(0)} {
			if name := reflect.TypeOf(v).String(); name == kind || (kind == "byte" && name == "uint8") {
				found = reflect.TypeOf(v)
			}
		}
		types = append(types, found)
	}
	return types
}

// Shrink returns a small input for which fails is still true. It removes ever smaller parts of bytes
// and texts, and sets numbers and bytes to zero, until none of these changes keeps the failure.
func Shrink(values []any, fails func(values []any) bool) []any {
	values = slices.Clone(values)
	for changed := true; changed; {
		changed = false
		for i := range values {
			kind := reflect.TypeOf(values[i])
			try := func(v any) bool {
				candidate := slices.Clone(values)
				candidate[i] = reflect.ValueOf(v).Convert(kind).Interface()
				kept := fails(candidate)
				if kept {
					values, changed = candidate, true
				}
				return kept
			}
			switch v := values[i].(type) {
			case []byte:
				shrinkBytes(v, try)
			case string:
				shrinkBytes([]byte(v), try)
			default:
				if !reflect.ValueOf(v).IsZero() {
					try(reflect.Zero(kind).Interface())
				}
			}
		}
	}
	return values
}

func shrinkBytes(b []byte, try func(any) bool) {
	// The sizes are powers of two and the parts are aligned to the end, which keeps pairs together.
	for size := 1 << 20; size > 0; size /= 2 {
		for end := len(b); end >= size; end -= size {
			if shorter := slices.Delete(slices.Clone(b), end-size, end); try(shorter) {
				b = shorter
			}
		}
	}
	for i := 0; i < len(b) && len(b) <= 256; i++ {
		zeroed := slices.Clone(b)
		zeroed[i] = 0
		if b[i] != 0 && try(zeroed) {
			b = zeroed
		}
	}
}
