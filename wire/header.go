package wire

import "math"

// Header is the beginning of each request.
type Header struct {
	Key, Version  int16
	CorrelationID int32
	// ClientID is a view of the frame. It may contain any bytes, so quote it in logs.
	ClientID    string
	HasClientID bool // false for null
}

// DecodeHeader splits a frame, without its size, into header and body. The body is a view of the
// frame.
//
// In flexible versions the header ends with tagged fields. Kafka has never defined one, so they are
// skipped. The client id is not compact in any version. For an unknown API or version, only the
// common part of the header is read, and body is the rest. So a newer client gets a response to its
// ApiVersions request.
func DecodeHeader(frame []byte) (h Header, body []byte, err error) {
	d := newDecoder(frame)
	h.Key = d.int16()
	h.Version = d.int16()
	h.CorrelationID = d.int32()
	n := int(d.int16())
	if d.err == nil && n >= 0 {
		h.ClientID, h.HasClientID = view(d.take(n)), true
	} else if n < -1 {
		d.fail("string of length %d", n)
	}
	if h.Version >= flexibleFrom(h.Key) && h.Version <= latest(h.Key) {
		d.skipTags()
	}
	if d.err != nil {
		return Header{}, nil, d.finish("header", h.Version)
	}
	return h, frame[d.off:], nil
}

// AppendResponseHeader appends the beginning of each response after its size.
func AppendResponseHeader(dst []byte, key, version int16, correlationID int32) []byte {
	dst = appendInt32(dst, correlationID)
	// A client reads the response to ApiVersions before it knows the versions of the broker, so
	// that header never changes.
	if version >= flexibleFrom(key) && key != KeyApiVersions {
		dst = append(dst, 0)
	}
	return dst
}

// versionsByKey is indexed by API key, for the two look-ups of each request.
var versionsByKey = func() (t [128]struct{ flexible, latest int16 }) {
	for i := range t {
		t[i].flexible, t[i].latest = never, -1
	}
	for _, a := range APIs {
		t[a.Key].flexible, t[a.Key].latest = a.Flexible, a.Max
	}
	return t
}()

func flexibleFrom(key int16) int16 {
	if key < 0 || int(key) >= len(versionsByKey) {
		return math.MaxInt16
	}
	return versionsByKey[key].flexible
}

func latest(key int16) int16 {
	if key < 0 || int(key) >= len(versionsByKey) {
		return -1
	}
	return versionsByKey[key].latest
}
