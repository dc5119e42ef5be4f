// Package record reads, checks and builds record batches of Kafka's format 2. The bytes that a
// client sends are also the bytes on disk, and the bytes that another client receives.
//
// Next returns the batches of a buffer one by one. Batch.Check checks a batch before an append.
// Iterator reads the records of a batch, and Builder makes new batches. LegacyBatch reads the
// entries of formats 0 and 1, which Kafka wrote before 0.11.
//
// docs/format.md has the layouts of a batch and of a record under "Segments".
//
// The bytes come from the network, so this package does not trust a length, a count or a checksum.
package record

// Record is one record of a batch. Key, Value and Headers are views. Iterator says how long they
// are valid.
type Record struct {
	// Offset may be outside of the batch: Kafka stores the offset deltas of some producers unchanged.
	Offset int64
	// Timestamp is in milliseconds since 1970. With LogAppendTime it is the MaxTimestamp of the
	// batch.
	Timestamp int64
	Key       []byte // nil means null
	Value     []byte // nil means null
	Headers   []Header
}

// Header is one header of a record.
type Header struct {
	Key   string
	Value []byte // nil means null
}

// fields are the parts of a record that parse finds. They are views.
type fields struct {
	timestampDelta int64
	offsetDelta    int32
	headerCount    int32
	key, value     []byte // nil means null
	headers        []byte // headerCount checked headers
}

// parse reads one record. p is the record without its length. It returns a description of the
// error, or "".
func parse(p []byte, f *fields) string {
	if len(p) == 0 {
		return "record without attributes"
	}
	p = p[1:] // the attributes of a record have no meaning
	var n int
	if f.timestampDelta, n = varlong(p); n == 0 {
		return "bad timestamp delta"
	}
	p = p[n:]
	if f.offsetDelta, n = varint(p); n == 0 {
		return "bad offset delta"
	}
	p = p[n:]
	var ok bool
	if f.key, p, ok = nullable(p); !ok {
		return "bad key length"
	}
	if f.value, p, ok = nullable(p); !ok {
		return "bad value length"
	}
	if f.headerCount, n = varint(p); n == 0 || f.headerCount < 0 {
		return "bad number of headers"
	}
	p = p[n:]
	f.headers = p
	for range f.headerCount {
		// A count that is too large ends here, because each header has at least two bytes.
		key, rest, ok := nullable(p)
		if !ok || key == nil {
			return "bad header key length"
		}
		if _, p, ok = nullable(rest); !ok {
			return "bad header value length"
		}
	}
	if len(p) != 0 {
		return "record longer than its fields"
	}
	return ""
}

// appendHeaders appends the headers of the record to dst, as views.
func (f *fields) appendHeaders(dst []Header) []Header {
	p := f.headers
	for range f.headerCount {
		var key, value []byte
		key, p, _ = nullable(p)
		value, p, _ = nullable(p)
		dst = append(dst, Header{Key: view(key), Value: value})
	}
	return dst
}

// nullable reads a length and that many bytes.
func nullable(p []byte) (b, rest []byte, ok bool) {
	length, n := varint(p)
	if n == 0 || length < -1 || int(length) > len(p)-n {
		return nil, p, false
	}
	if length == -1 {
		return nil, p[n:], true
	}
	end := n + int(length)
	return p[n:end:end], p[end:], true
}
