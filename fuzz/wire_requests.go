package fuzz

import (
	"bytes"
	"errors"
	"reflect"
	"runtime"
	"slices"
	"strings"

	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/wiretest"
)

// WireFrame decodes any frame from a client: a header and a body.
func WireFrame(t T, frame []byte) {
	h, body, err := wire.DecodeHeader(frame)
	if err != nil {
		var decode *wire.DecodeError
		if !errors.As(err, &decode) || body != nil || h != (wire.Header{}) {
			t.Fatalf("%v with %+v", err, h)
		}
		return
	}
	if !bytes.HasSuffix(frame, body) || len(h.ClientID)+10+len(body) > len(frame) || (!h.HasClientID && h.ClientID != "") {
		t.Fatalf("%+v with a body of %d of %d bytes", h, len(body), len(frame))
	}
	for _, m := range wiretest.Messages {
		if m.Key == h.Key && m.Min <= h.Version && h.Version <= m.Max {
			decodeRequest(t, m, h.Version, body)
		}
	}
}

// WireRequest decodes any body. api and version select the API and its version.
func WireRequest(t T, api, version uint8, body []byte) {
	m := wiretest.Messages[int(api)%len(wiretest.Messages)]
	decodeRequest(t, m, m.Min+int16(version)%(m.Max-m.Min+1), body)
}

// decodeRequest checks a body for the properties that must always hold. The memory is limited, kmsg
// reads the same values, and the values can be encoded and decoded again.
func decodeRequest(t T, m wiretest.Message, version int16, body []byte) {
	t.Helper()
	ours := m.Request()
	err := ours.Decode(version, body)
	if n := allocated(m, version, body); n > 8*len(body)+64<<10 {
		t.Fatalf("%s v%d: %d bytes allocated for %d", m.Name, version, n, len(body))
	}
	theirs := m.KmsgRequest(version)
	if err != nil {
		// kmsg trusts the count of tags and can spend minutes on a large one. So use it only for
		// bodies that cannot contain large counts. It accepts some bodies that Millrace refuses on
		// purpose.
		if !hasLargeVarint(body) && theirs.ReadFrom(bytes.Clone(body)) == nil && !refusedOnPurpose(err) {
			t.Fatalf("%v, but kmsg reads %+v", err, theirs)
		}
		return
	}
	// In these versions kmsg reads tags that only later versions have. Millrace skips them.
	foreignTags := m.Key == wire.KeyFetch && version >= 12 && version < 18
	if oddAbsence(ours, body) || (foreignTags && hasLargeVarint(body)) {
		return
	}
	if err := theirs.ReadFrom(bytes.Clone(body)); err != nil && foreignTags {
		return
	} else if err != nil {
		t.Fatalf("%s v%d: decoded to %+v, but kmsg says: %v", m.Name, version, ours, err)
	}
	wiretest.AsKafka(theirs)
	if err := wiretest.Same(ours, theirs); err != nil {
		t.Fatalf("%s v%d: %v", m.Name, version, err)
	}
	again := theirs.AppendTo(nil)
	if err := ours.Decode(version, again); err != nil {
		t.Fatalf("%s v%d: decoded, encoded, and then: %v", m.Name, version, err)
	}
	if err := wiretest.Same(ours, theirs); err != nil {
		t.Fatalf("%s v%d: decoded, encoded and decoded: %v", m.Name, version, err)
	}
}

// allocated returns the number of bytes that decoding allocates. It takes the minimum of three
// runs, because the fuzzer allocates memory, too.
func allocated(m wiretest.Message, version int16, body []byte) int {
	least := 1 << 62
	for range 3 {
		var before, after runtime.MemStats
		r := m.Request()
		runtime.ReadMemStats(&before)
		_ = r.Decode(version, body)
		runtime.ReadMemStats(&after)
		least = min(least, int(after.TotalAlloc-before.TotalAlloc))
		if least <= 8*len(body)+64<<10 {
			break
		}
	}
	return least
}

// oddAbsence reports whether a negative length other than -1 may have made a struct absent. Kafka
// and Millrace accept every negative length for that, and kmsg only -1.
func oddAbsence(request any, body []byte) bool {
	v := reflect.ValueOf(request).Elem()
	for i := range v.NumField() {
		if f := v.Field(i); f.Kind() == reflect.Pointer && f.IsNil() {
			return slices.ContainsFunc(body, func(b byte) bool { return b >= 0x80 && b < 0xff })
		}
	}
	return false
}

// hasLargeVarint reports whether the body may contain a varint of more than 14 bits.
func hasLargeVarint(body []byte) bool {
	for i := range body[:max(len(body)-1, 0)] {
		if body[i] >= 0x80 && body[i+1] >= 0x80 {
			return true
		}
	}
	return false
}

// refusedOnPurpose reports whether kmsg is known to accept the refused body.
func refusedOnPurpose(err error) bool {
	var decode *wire.DecodeError
	if !errors.As(err, &decode) {
		return false
	}
	for _, reason := range []string{
		"string is not UTF-8",
		"tagged fields in one struct", // more than 64
		// A known tag is longer than its content.
		"tagged field has",
		"times the request's size", // very many small elements
		// Null or a negative length where null is not allowed.
		"string of length", "array of length", "bytes of length",
	} {
		if strings.Contains(decode.Reason, reason) {
			return true
		}
	}
	return false
}

// WireUUID parses any text as an id. The id must print as the same text.
func WireUUID(t T, s string) {
	id, err := wire.ParseUUID(s)
	if err == nil && id.String() != strings.TrimSuffix(s, "==") {
		t.Fatalf("%q is %v", s, id)
	}
}
