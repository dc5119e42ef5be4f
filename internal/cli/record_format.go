package cli

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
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
	write, err := f.layout(out)
	return func(r *kgo.Record) error {
		if r.Timestamp.IsZero() {
			r.Timestamp = time.UnixMilli(-1)
		}
		return write(r)
	}, err
}

func (f *RecordFormat) layout(out io.Writer) (func(*kgo.Record) error, error) {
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
		return func(r *kgo.Record) error {
			var document bytes.Buffer
			return cmp.Or(writeEnvelope(&document, r), flush(document.Bytes()))
		}, nil
	case f.Format != "":
		layout := f.Format
		if kcat, ok := strings.CutPrefix(layout, "kcat:"); ok {
			var err error
			if layout, err = fromKcat(kcat); err != nil {
				return nil, fmt.Errorf("-f %s: %w", f.Format, err)
			}
		}
		formatter, err := kgo.NewRecordFormatter(layout)
		if err != nil {
			return nil, fmt.Errorf("-f %s: %w", f.Format, err)
		}
		return func(r *kgo.Record) error { return flush(formatter.AppendRecord(buf, r)) }, nil
	case Interactive(os.Stdout):
		dim, bold, plain := "", "", ""
		if UseColours(os.Stdout) {
			dim, bold, plain = "\x1b[2m", "\x1b[1m", "\x1b[0m"
		}
		return func(r *kgo.Record) error {
			// Indents further lines, so that a value cannot look like the next record.
			value := bytes.ReplaceAll(Visible(r.Value), []byte("\n"), []byte("\n  "))
			topic := ""
			if f.Several {
				topic = r.Topic + " "
			}
			_, err := fmt.Fprintf(out, "%s%s %s%d/%d%s %s%s%s %s\n",
				dim, r.Timestamp.UTC().Format("2006-01-02T15:04:05.000Z"), topic, r.Partition, r.Offset, plain, bold, keyText(r.Key), plain, value)
			return err
		}, nil
	}
	return func(r *kgo.Record) error { return flush(append(append(buf, r.Value...), '\n')) }, nil
}

// keyText returns a key for a terminal. A key with a blank is quoted, so that its end is visible.
func keyText(key []byte) string {
	if text := string(key); !strings.Contains(text, " ") {
		return Printable(text)
	}
	return strconv.Quote(string(key))
}

// fromKcat converts kcat's format letters to those of franz-go.
func fromKcat(layout string) (string, error) {
	letters := map[byte]string{
		't': "%t", 'p': "%p", 'o': "%o", 'k': "%k", 'K': "%K", 's': "%v", 'S': "%V", 'T': "%d", 'h': "%h{%k=%v,}", '%': "%%",
	}
	var b strings.Builder
	for i := 0; i < len(layout); i++ {
		if layout[i] != '%' {
			b.WriteByte(layout[i])
			continue
		}
		i++
		if i == len(layout) {
			return "", errors.New("the format ends with a single %")
		}
		letter, ok := letters[layout[i]]
		if !ok {
			return "", fmt.Errorf("unknown format letter %%%c", layout[i])
		}
		b.WriteString(letter)
	}
	return b.String(), nil
}

// envelope is the document of kcat -J.
type envelope struct {
	Topic     string   `json:"topic"`
	Partition int32    `json:"partition"`
	Offset    int64    `json:"offset"`
	TSType    string   `json:"tstype"`
	TS        int64    `json:"ts"`
	Headers   []string `json:"headers,omitempty"`
	Key       *string  `json:"key"`
	Payload   *string  `json:"payload"`
}

func writeEnvelope(out io.Writer, r *kgo.Record) error {
	text := func(b []byte) *string {
		if b == nil {
			return nil
		}
		return new(string(b))
	}
	e := envelope{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, TSType: "create",
		TS: r.Timestamp.UnixMilli(), Key: text(r.Key), Payload: text(r.Value)}
	if r.Attrs.TimestampType() == 1 {
		e.TSType = "logappend"
	}
	for _, h := range r.Headers {
		e.Headers = append(e.Headers, h.Key, string(h.Value))
	}
	encoder := json.NewEncoder(out)
	encoder.SetEscapeHTML(false)
	return encoder.Encode(e)
}

// RecordFormat says how consume and log dump print records.
type RecordFormat struct {
	Format  string // the value of -f
	JSON    bool
	Several bool // there are several topics
}
