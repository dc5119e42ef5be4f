package topicrecords

import "encoding/binary"

// The generated code calls these funcs. flex says that the version is flexible: a length is then a
// varint of the length plus one, and 0 is null.

func appendInt8(dst []byte, v int8) []byte   { return append(dst, byte(v)) }
func appendInt16(dst []byte, v int16) []byte { return binary.BigEndian.AppendUint16(dst, uint16(v)) }
func appendInt32(dst []byte, v int32) []byte { return binary.BigEndian.AppendUint32(dst, uint32(v)) }
func appendInt64(dst []byte, v int64) []byte { return binary.BigEndian.AppendUint64(dst, uint64(v)) }
func appendUUID(dst []byte, v UUID) []byte   { return append(dst, v[:]...) }

func appendUint16(dst []byte, v uint16) []byte { return binary.BigEndian.AppendUint16(dst, v) }

// appendCount writes the length of an array or of bytes. null is -1.
func appendCount(dst []byte, n int, flex bool) []byte {
	if flex {
		return binary.AppendUvarint(dst, uint64(n+1))
	}
	return appendInt32(dst, int32(n))
}

func appendNull(dst []byte, flex bool) []byte { return appendCount(dst, -1, flex) }

func appendBytes(dst, p []byte, flex bool) []byte {
	return append(appendCount(dst, len(p), flex), p...)
}

func appendString(dst []byte, s string, flex bool) []byte {
	if flex {
		return append(appendCount(dst, len(s), true), s...)
	}
	return append(appendInt16(dst, int16(len(s))), s...)
}

// appendNullString writes null as an empty string in versions without null.
func appendNullString(dst []byte, s NullString, flex, nullable bool) []byte {
	switch {
	case s.Valid || !nullable:
		return appendString(dst, s.Value, flex)
	case flex:
		return appendNull(dst, true)
	}
	return appendInt16(dst, -1)
}

// openTag begins a tagged field, whose content starts at mark.
func openTag(dst []byte, tag uint32) (_ []byte, mark int) {
	dst = binary.AppendUvarint(dst, uint64(tag))
	return dst, len(dst)
}

// closeTag inserts the size of a tagged field in front of its content.
func closeTag(dst []byte, mark int) []byte {
	var size [binary.MaxVarintLen32]byte
	n := binary.PutUvarint(size[:], uint64(len(dst)-mark))
	dst = append(dst, size[:n]...)
	copy(dst[mark+n:], dst[mark:])
	copy(dst[mark:], size[:n])
	return dst
}

func appendBool(dst []byte, v bool) []byte {
	if v {
		return append(dst, 1)
	}
	return append(dst, 0)
}
