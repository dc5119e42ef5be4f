package record

import (
	"errors"
	"fmt"
	"io"
)

// cursor reads records. One window of them is in memory at a time. It is used by value, on the
// stack.
type cursor struct {
	win []byte // the part of the window that is not read yet
	// in is nil if the records are not compressed. Then win has all of them.
	in *inflater

	// most is the size of the largest record that skim accepts. 0 means no limit.
	most int64
}

// openCursor returns a cursor before the first record of b. close returns its inflater to the pool.
func openCursor(b Batch, l Limits) cursor {
	if b.Codec() == None {
		return cursor{win: b.Records()}
	}
	in := openInflater(b.Codec(), b.Records(), l)
	in.takesTurns = true
	return cursor{in: in}
}

func (c *cursor) close() {
	if c.in != nil {
		c.in.close()
	}
}

// refill replaces a window that has been read.
func (c *cursor) refill() bool {
	if c.in != nil {
		c.win = c.in.next()
	}
	return len(c.win) > 0
}

// end reports whether all records have been read and no byte is left.
func (c *cursor) end() bool {
	return len(c.win) == 0 && !c.refill() && (c.in == nil || errors.Is(c.in.err, io.EOF))
}

// skim reads one record without putting it together. Of the value, f tells only whether it is null.
// The same holds for the key, unless the caller passes a buffer for it. why describes the error in
// the record, or is "".
func (c *cursor) skim(f *fields, keyBuffer *[]byte) (why string) {
	if length, n := varint(c.win); n > 0 && length >= 0 && int(length) <= len(c.win)-n {
		if why := c.tooLarge(length); why != "" {
			return why
		}
		why = parse(c.win[n:n+int(length)], f)
		c.win = c.win[n+int(length):]
		return why
	}
	if c.in == nil {
		if len(c.win) == 0 {
			return reasonDeclaredTooMany
		}
		return "record longer than the batch"
	}
	return c.skimAcross(f, keyBuffer)
}

// tooLarge returns the error for a record of that length if it is larger than allowed, or "".
func (c *cursor) tooLarge(length int32) string {
	if c.most > 0 && int64(length) > c.most {
		return fmt.Sprintf("%d bytes after decompression are more than max.decompressed.message.bytes=%d", length, c.most)
	}
	return ""
}

// skimPlain is a fast form of skim. It reads a record that lies entirely in p, has small numbers
// and no headers, as nearly all records do. If it returns size 0, skim has to read the record.
// Lengths of one and two bytes alternate in real topics and would cause wrong branch predictions,
// so short reads both without a branch.
func skimPlain(p []byte) (size int, timestampDelta int64, offsetDelta int32, hasKey bool) {
	u, i := short(p, 0)
	size = i + int(u>>1)
	if i == 0 || u&1 != 0 || size > len(p) {
		return 0, 0, 0, false
	}
	p = p[:size]
	if u, i = short(p, i+1); i == 0 {
		return 0, 0, 0, false
	}
	timestampDelta = int64(unzigzag32(u))
	if u, i = short(p, i); i == 0 {
		return 0, 0, 0, false
	}
	offsetDelta = unzigzag32(u)
	if u, i = short(p, i); i == 0 {
		return 0, 0, 0, false
	}
	if hasKey = u != 1; hasKey { // 1 stands for -1
		i += int(u >> 1)
		if u&1 != 0 {
			return 0, 0, 0, false
		}
	}
	if u, i = short(p, i); i == 0 {
		return 0, 0, 0, false
	}
	if u != 1 {
		i += int(u >> 1)
		if u&1 != 0 {
			return 0, 0, 0, false
		}
	}
	if i != size-1 || p[i] != 0 {
		return 0, 0, 0, false
	}
	return size, timestampDelta, offsetDelta, hasKey
}

// short reads a varint of one or two bytes at i, without the zigzag decoding. next is 0 if the
// varint is longer, or if p ends within two bytes.
func short(p []byte, i int) (u uint32, next int) {
	if i > len(p)-2 {
		return 0, 0
	}
	x := uint32(p[i]) | uint32(p[i+1])<<8
	more := x >> 7 & 1
	if more&(x>>15) != 0 {
		return 0, 0
	}
	return x&0x7f | x>>1&0x3f80&-more, i + 1 + int(more)
}

// skimAcross is skim for a record that continues in the next windows. It keeps at most the key.
func (c *cursor) skimAcross(f *fields, keyBuffer *[]byte) (why string) {
	if len(c.win) == 0 && !c.refill() {
		return reasonDeclaredTooMany
	}
	s := stepper{c: c, left: maxVarint}
	length := s.varint()
	if s.failed || length < 1 {
		return "bad record length"
	}
	if why := c.tooLarge(length); why != "" {
		return why
	}
	s.left = int64(length)
	s.skip(1)
	f.timestampDelta = s.varlong()
	f.offsetDelta = s.varint()
	f.key = s.nullable(keyBuffer)
	f.value = s.nullable(nil)
	headers := s.varint()
	if headers < 0 {
		s.failed = true
	}
	for i := int32(0); i < headers && !s.failed; i++ {
		if s.nullable(nil) == nil {
			s.failed = true
		}
		s.nullable(nil)
	}
	if s.failed || s.left != 0 {
		return "record shorter or longer than its fields"
	}
	if c.in.admits && int64(length) > c.in.limits.MaxHeld {
		c.in.err = errLargeRecord
		return "record too large"
	}
	return ""
}

const maxVarint = 10

// stepper reads the fields of one record across windows. After the first failure it reads nothing
// more.
type stepper struct {
	c      *cursor
	left   int64 // bytes of the record that are not read yet
	failed bool
}

func (s *stepper) byte() byte {
	if s.left == 0 || s.failed || (len(s.c.win) == 0 && !s.c.refill()) {
		s.failed = true
		return 0
	}
	s.left--
	b := s.c.win[0]
	s.c.win = s.c.win[1:]
	return b
}

// advance moves behind a varint of n bytes at the start of the window, if it lies within the
// record.
func (s *stepper) advance(n int) bool {
	if n == 0 || int64(n) > s.left || s.failed {
		return false
	}
	s.c.win = s.c.win[n:]
	s.left -= int64(n)
	return true
}

// number copies the bytes of a varint, for the functions that know its limits.
func (s *stepper) number(p *[maxVarint]byte) []byte {
	for i := range p {
		p[i] = s.byte()
		if p[i] < 0x80 {
			return p[:i+1]
		}
	}
	return p[:]
}

func (s *stepper) varint() int32 {
	if v, n := varint(s.c.win); s.advance(n) {
		return v
	}
	var p [maxVarint]byte
	v, n := varint(s.number(&p))
	s.failed = s.failed || n == 0
	return v
}

func (s *stepper) varlong() int64 {
	if v, n := varlong(s.c.win); s.advance(n) {
		return v
	}
	var p [maxVarint]byte
	v, n := varlong(s.number(&p))
	s.failed = s.failed || n == 0
	return v
}

func (s *stepper) skip(n int64) {
	for n > 0 && !s.failed {
		n -= int64(len(s.piece(n)))
	}
}

// piece reads up to n bytes, which the record must have. The result is valid until the next read.
func (s *stepper) piece(n int64) []byte {
	if n > s.left || (len(s.c.win) == 0 && !s.c.refill()) {
		s.failed = true
		return nil
	}
	p := s.c.win[:min(n, int64(len(s.c.win)))]
	s.c.win = s.c.win[len(p):]
	s.left -= int64(len(p))
	return p
}

// gather appends the next n bytes to dst, which grows with the bytes that are there and not with n.
// Above the limit it only skips them, to tell a large record from a wrong length.
func (s *stepper) gather(dst []byte, n int64) []byte {
	if in := s.c.in; in != nil && n > in.limits.MaxHeld {
		s.skip(n)
		if !s.failed {
			in.err = errLargeRecord
		}
		s.failed = true
	} else if in != nil {
		_ = in.reserve(n) // only a check can fail, and it gathers nothing
	}
	for n > 0 && !s.failed {
		p := s.piece(n)
		dst = append(dst, p...)
		n -= int64(len(p))
	}
	return dst
}

// copyRest passes the rest of the record to d.
func (s *stepper) copyRest(d *deflater) {
	for s.left > 0 && !s.failed && d.err == nil {
		d.put(s.piece(s.left))
	}
}

// nullable reads a length and that many bytes, and returns nil for null. Without a buffer it skips
// the bytes and returns an empty slice.
func (s *stepper) nullable(buffer *[]byte) []byte {
	length := int64(s.varint())
	switch {
	case length < 0:
		s.failed = s.failed || length < -1
		return nil
	case buffer == nil || length == 0:
		s.skip(length)
		return []byte{}
	}
	*buffer = s.gather((*buffer)[:0], length)
	return *buffer
}
