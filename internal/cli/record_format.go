package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/term"
)

// Writer returns the function that prints a record.
func (f *RecordFormat) Writer(out io.Writer) (func(*kgo.Record) error, error) {
	write, err := f.DecodedWriter(out)
	return func(r *kgo.Record) error { return write(r, Decoding{}) }, err
}

// Decoding says how the key and the value of a record were converted by their schemas.
type Decoding struct{ Key, Value PartDecoding }

// PartDecoding describes a key or a value. The zero value stands for unchanged bytes.
type PartDecoding struct {
	JSON       bool // the bytes were replaced by JSON
	SchemaID   int
	SchemaGUID string
	Error      string // the reason why the bytes are unchanged
}

// DecodedWriter returns the function that prints a record whose key and value may be decoded.
func (f *RecordFormat) DecodedWriter(out io.Writer) (func(*kgo.Record, Decoding) error, error) {
	write, err := f.layout(out)
	return func(r *kgo.Record, d Decoding) error {
		if r.Timestamp.IsZero() {
			r.Timestamp = time.UnixMilli(-1)
		}
		return write(r, d)
	}, err
}

func (f *RecordFormat) layout(out io.Writer) (func(*kgo.Record, Decoding) error, error) {
	var buf []byte
	terminal := term.IsTerminal(int(os.Stdout.Fd()))
	flush := func(b []byte) error {
		buf = b[:0]
		if terminal {
			b = Visible(b)
		}
		_, err := out.Write(b)
		return err
	}
	switch {
	case f.JSON:
		var document bytes.Buffer
		encoder := json.NewEncoder(&document)
		encoder.SetEscapeHTML(false)
		return func(r *kgo.Record, d Decoding) error {
			document.Reset()
			if err := encoder.Encode(newEnvelope(r, d)); err != nil {
				return err
			}
			return flush(document.Bytes())
		}, nil
	case f.Format != "":
		appendRecord, err := parseFormat(f.Format)
		if err != nil {
			return nil, fmt.Errorf("-f %s: %w", f.Format, err)
		}
		return func(r *kgo.Record, _ Decoding) error { return flush(appendRecord(buf, r)) }, nil
	case Interactive(os.Stdout):
		dim := ""
		bold := ""
		plain := ""
		if UseColours(os.Stdout) {
			dim = "\x1b[2m"
			bold = "\x1b[1m"
			plain = "\x1b[0m"
		}
		return func(r *kgo.Record, d Decoding) error {
			// Indents further lines, so that a value cannot look like the next record.
			value := bytes.ReplaceAll(Visible(r.Value), []byte("\n"), []byte("\n  "))
			topic, key := "", keyText(r.Key)
			if d.Key.JSON { // its end is visible without quotes
				key = string(Visible(r.Key))
			}
			if f.Several {
				topic = r.Topic + " "
			}
			_, err := fmt.Fprintf(out, "%s%s %s%d/%d%s %s%s%s %s\n",
				dim, r.Timestamp.UTC().Format("2006-01-02T15:04:05.000Z"), topic, r.Partition, r.Offset, plain, bold, key, plain, value)
			return err
		}, nil
	}
	return func(r *kgo.Record, _ Decoding) error { return flush(append(append(buf, r.Value...), '\n')) }, nil
}

// keyText returns a key for a terminal. A key with a blank is quoted, so that its end is visible.
func keyText(key []byte) string {
	if text := string(key); !strings.Contains(text, " ") {
		return Printable(text)
	}
	return strconv.Quote(string(key))
}

// parseFormat parses the value of -f.
func parseFormat(layout string) (appendFunc, error) {
	if kcat, ok := strings.CutPrefix(layout, "kcat:"); ok {
		return parseKcatFormat(kcat)
	}
	formatter, err := kgo.NewRecordFormatter(layout)
	if err != nil {
		return nil, err
	}
	return formatter.AppendRecord, nil
}

// envelope is the document of kcat -J.
type envelope struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	TSType    string `json:"tstype"`
	TS        int64  `json:"ts"`
	Headers   []any  `json:"headers,omitempty"` // keys and values in turn; a value may be null
	Key       any    `json:"key"`               // null, a string, or decoded JSON
	Payload   any    `json:"payload"`

	KeySchemaID     int    `json:"key_schema_id,omitempty"`
	KeySchemaGUID   string `json:"key_schema_guid,omitempty"`
	KeyError        string `json:"key_error,omitempty"`
	ValueSchemaID   int    `json:"value_schema_id,omitempty"`
	ValueSchemaGUID string `json:"value_schema_guid,omitempty"`
	PayloadError    string `json:"payload_error,omitempty"`
}

func newEnvelope(r *kgo.Record, d Decoding) *envelope {
	content := func(b []byte, how PartDecoding) any {
		if b == nil {
			return nil
		} else if how.JSON {
			return json.RawMessage(b)
		}
		return string(b)
	}
	e := envelope{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, TSType: "create",
		TS: r.Timestamp.UnixMilli(), Key: content(r.Key, d.Key), Payload: content(r.Value, d.Value),
		KeySchemaID: d.Key.SchemaID, KeySchemaGUID: d.Key.SchemaGUID, KeyError: d.Key.Error,
		ValueSchemaID: d.Value.SchemaID, ValueSchemaGUID: d.Value.SchemaGUID, PayloadError: d.Value.Error}
	if r.Attrs.TimestampType() == 1 {
		e.TSType = "logappend"
	}
	for _, h := range r.Headers {
		e.Headers = append(e.Headers, h.Key, content(h.Value, PartDecoding{}))
	}
	return &e
}

// RecordFormat says how consume and log dump print records.
type RecordFormat struct {
	Format  string // the value of -f
	JSON    bool
	Several bool // there are several topics
}
