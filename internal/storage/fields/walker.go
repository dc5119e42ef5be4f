package fields

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"

	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// walker reads a file from its first byte to its last, and collects the fields of the current part.
type walker struct {
	b       []byte
	at, end int  // position of the next field; end of the structure that is being read
	stopped bool // a field did not fit, so no later field of this structure is read
	depth   int
	part    Part
	fn      func(*Part) error
	err     error

	batch    record.Batch // see Part
	dirName  string       // see Part
	metadata bool         // the batches belong to the metadata log
	// searchBudget is the number of bytes that checksums may still cover in the search for a
	// valid structure. It keeps the time linear for any content.
	searchBudget int
}

// searchFactor is the first searchBudget as a multiple of the size of the file.
const searchFactor = 8

func (w *walker) more() bool { return w.at < w.end && !w.stopped && w.err == nil }

// begin ends the current part and starts another one.
func (w *walker) begin(name string) {
	w.flush()
	w.part = Part{Name: name, Depth: w.depth, Fields: w.part.Fields, Batch: w.batch, Folder: w.dirName}
}

func (w *walker) flush() {
	if len(w.part.Fields) > 0 && w.err == nil {
		w.err = w.fn(&w.part)
	}
	w.part.Fields = w.part.Fields[:0]
}

// within reads the bytes up to end as one structure. Bytes that read leaves over are a problem.
func (w *walker) within(end int, read func()) {
	outer, stopped := w.end, w.stopped
	w.end = min(max(end, w.at), outer)
	read()
	w.rest("these bytes belong to no field")
	w.end, w.stopped = outer, stopped
}

func (w *walker) add(size int, name, value string) []byte {
	p := w.b[w.at : w.at+size : w.at+size]
	w.part.Fields = append(w.part.Fields, Field{Position: w.at, Bytes: p, Name: name, Value: value})
	w.at += size
	return p
}

// problem marks the last field as invalid, unless it has a problem already.
func (w *walker) problem(format string, a ...any) {
	if n := len(w.part.Fields); n > 0 && w.part.Fields[n-1].Problem == "" {
		w.part.Fields[n-1].Problem = fmt.Sprintf(format, a...)
	}
}

// take reads a field. If the structure ends inside it, the field gets the remaining bytes and the
// result is nil.
func (w *walker) take(size int64, name string, format func([]byte) string) []byte {
	if w.stopped {
		return nil
	}
	if left := w.end - w.at; size > int64(left) {
		w.add(left, name, "")
		w.problem("cut short: %d of %d bytes", left, size)
		w.stopped = true
		return nil
	}
	if size == 0 {
		return []byte{}
	}
	return w.add(int(size), name, format(w.b[w.at:w.at+int(size)]))
}

// rest labels the remaining bytes of the structure. They are a problem unless problem is empty.
func (w *walker) rest(problem string) {
	if w.at == w.end || w.err != nil {
		return
	}
	if w.part.Name == "" {
		w.begin(UnusedPart)
	}
	w.add(w.end-w.at, "unreadable", "")
	w.problem("%s", problem)
}

// padding labels the bytes up to end, which no reader uses.
func (w *walker) padding(end int) {
	if end = min(end, w.end); end > w.at && !w.stopped {
		w.add(end-w.at, "padding", "")
	}
}

// unused makes a part of the bytes up to end.
func (w *walker) unused(end int, name string) {
	if end > w.at {
		w.begin(UnusedPart)
		w.add(end-w.at, name, "")
	}
}

// dataEnd returns the position behind the last byte of the structure that is not zero.
func (w *walker) dataEnd() int { return w.at + len(bytes.TrimRight(w.b[w.at:w.end], "\x00")) }

// spec describes a field of a fixed size.
type spec struct {
	name   string
	size   int64
	format func([]byte) string
}

func i8(name string) spec    { return spec{name, 1, signed} }
func i16(name string) spec   { return spec{name, 2, signed} }
func i32(name string) spec   { return spec{name, 4, signed} }
func i64(name string) spec   { return spec{name, 8, signed} }
func u8(name string) spec    { return spec{name, 1, unsigned} }
func u32(name string) spec   { return spec{name, 4, unsigned} }
func u64(name string) spec   { return spec{name, 8, unsigned} }
func hex32(name string) spec { return spec{name, 4, hexadecimal} }
func hex64(name string) spec { return spec{name, 8, hexadecimal} }
func uuid(name string) spec {
	return spec{name, 16, func(p []byte) string { return wire.UUID(p).String() }}
}
func zero(size int64) spec { return spec{"zero", size, noValue} }

// flags describes a field whose bits have names, from the lowest bit on.
func flags(size int64, names ...string) spec {
	return spec{"flags", size, func(p []byte) string { return withBits(unsigned(p), number(p), names) }}
}

// withBits adds the names of the bits that are set to a value.
func withBits(value string, bits uint64, names []string, set ...string) string {
	for i, name := range names {
		if bits&(1<<i) != 0 {
			set = append(set, name)
		}
	}
	if len(set) == 0 {
		return value
	}
	return value + " (" + strings.Join(set, ", ") + ")"
}

// read reads fields, and returns the last one as an unsigned number. It returns 0 if that field
// does not fit.
func (w *walker) read(specs ...spec) (last uint64) {
	for _, s := range specs {
		last = number(w.take(s.size, s.name, s.format))
	}
	return last
}

func number(p []byte) (n uint64) {
	for _, b := range p {
		n = n<<8 | uint64(b)
	}
	return n
}

func signed(p []byte) string {
	shift := 64 - 8*len(p)
	return strconv.FormatInt(int64(number(p))<<shift>>shift, 10)
}

func unsigned(p []byte) string    { return strconv.FormatUint(number(p), 10) }
func hexadecimal(p []byte) string { return fmt.Sprintf("%x", p) }
func noValue([]byte) string       { return "" }

// quotedBytes is the number of bytes of a text that its value shows.
const quotedBytes = 256

func quoted(p []byte) string {
	if len(p) > quotedBytes {
		return strconv.Quote(string(p[:quotedBytes])) + "..."
	}
	return strconv.Quote(string(p))
}

// magic reads a field that must have the given bytes.
func (w *walker) magic(want string) {
	if p := w.take(int64(len(want)), "magic", quoted); p != nil && string(p) != want {
		w.problem("expected %q", want)
	}
}

// checksum reads the CRC-32C of the bytes between two positions.
func (w *walker) checksum(name string, from, to int) { w.checksumOf(name, from, to, record.CRC32C) }

func (w *walker) checksumOf(name string, from, to int, sum func([]byte) uint32) {
	p := w.take(4, name, hexadecimal)
	switch {
	case p == nil:
	case to > w.end || to < from:
		w.problem("the bytes that it covers are incomplete")
	default:
		if got := sum(w.b[from:to]); got != binary.BigEndian.Uint32(p) {
			w.problem("wrong checksum: the bytes give %08x", got)
		}
	}
}

// varint reads a signed number of at most the given number of bits.
func (w *walker) varint(name string, bits int) int64 {
	v, n := binary.Varint(w.b[w.at:w.end])
	if !w.variable(name, strconv.FormatInt(v, 10), n, n <= (bits+6)/7 && v<<(64-bits)>>(64-bits) == v) {
		return 0
	}
	return v
}

// uvarint reads a length.
func (w *walker) uvarint(name string) int64 {
	v, n := binary.Uvarint(w.b[w.at:w.end])
	if !w.variable(name, strconv.FormatUint(v, 10), n, v < 1<<62) {
		return 0
	}
	return int64(v)
}

// variable adds a number of n bytes, with n from package binary, and reports whether it is valid.
func (w *walker) variable(name, value string, n int, fits bool) bool {
	switch {
	case w.stopped:
		return false
	case n > 0 && fits:
		w.add(n, name, value)
		return true
	case n == 0:
		w.add(w.end-w.at, name, "")
		w.problem("cut short")
	default:
		w.add(max(n, -n), name, "")
		w.problem("the number is too large")
	}
	w.stopped = true
	return false
}

// stop marks the last field as invalid, and ends the reading of the structure.
func (w *walker) stop(problem string) {
	w.problem("%s", problem)
	w.stopped = true
}

// plus returns the position that is n bytes behind the next field. It is at most one behind the end
// of the structure.
func (w *walker) plus(n int64) int { return w.at + int(min(n, int64(w.end-w.at)+1)) }

// peek returns the unsigned number at a position, or 0 if it is not inside the structure.
func (w *walker) peek(at, size int) uint64 {
	if at+size > w.end {
		return 0
	}
	return number(w.b[at : at+size])
}

// affordable takes bytes from the budget of a search.
func (w *walker) affordable(size int) bool {
	if size > w.searchBudget {
		return false
	}
	w.searchBudget -= size
	return true
}
