package console

import (
	"bytes"
	"encoding/hex"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/client/schemareg"
	"github.com/millrace/millrace/wire/record"
)

// The page gets only the first bytes of a key or a value. The whole is a download.
const (
	previewBytes = 512       // bytes of a record in a list, and of a header
	detailBytes  = 256 << 10 // bytes of an opened record
	binaryBytes  = 4 << 10   // bytes of content that is not text
	shownHeaders = 100
)

// row is a record for the page.
type row struct {
	Partition   int32    `json:"partition"`
	Offset      int64    `json:"offset"`
	Timestamp   int64    `json:"timestamp"`
	Key         *blob    `json:"key"`
	Value       *blob    `json:"value"`
	State       string   `json:"state,omitempty"` // state of the record's transaction
	HeaderCount int      `json:"header_count"`
	Headers     []header `json:"headers,omitempty"` // only for an opened record
}

type header struct {
	Key   *blob `json:"key"`
	Value *blob `json:"value"`
}

// blob is the beginning of some bytes, as text or in hexadecimal. The page never parses it.
type blob struct {
	Size   int    `json:"size"`
	Text   string `json:"text"`
	Binary bool   `json:"binary,omitempty"` // Text is hexadecimal
	Cut    bool   `json:"cut,omitempty"`
	// Schema is set if Text is decoded JSON. Size is that of the stored bytes.
	Schema  *blobSchema `json:"schema,omitempty"`
	Problem string      `json:"problem,omitempty"` // the reason why bytes that name a schema are not decoded

	encoded *schemareg.Encoded // waits to be decoded
}

func rowOf(partition int32, r *record.Record, state string, limit int) row {
	out := row{Partition: partition, Offset: r.Offset, Timestamp: r.Timestamp, State: state, HeaderCount: len(r.Headers)}
	if state != stateCommitMarker && state != stateAbortMarker {
		out.Key, out.Value = blobOf(r.Key, limit), blobOf(r.Value, limit)
	}
	return out
}

// blobOf returns nil for null.
func blobOf(p []byte, limit int) *blob {
	if p == nil {
		return nil
	}
	n := min(len(p), limit)
	for cut := 0; cut < utf8.UTFMax-1 && n < len(p) && !utf8.RuneStart(p[n]); cut++ {
		n-- // the limit is inside a character
	}
	if utf8.Valid(p[:n]) && bytes.IndexByte(p[:n], 0) < 0 {
		return &blob{Size: len(p), Text: string(p[:n]), Cut: n < len(p)}
	}
	n = min(len(p), limit, binaryBytes)
	return &blob{Size: len(p), Text: hex.EncodeToString(p[:n]), Binary: true, Cut: n < len(p)}
}
