// Package schemafile reads the files of schemas for the commands schema and produce. It finds the
// type of a file, and turns the files that it imports into references.
package schemafile

import (
	"fmt"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/base/textfile"
	"github.com/millrace/millrace/internal/client/schemareg"
)

// Stdin is the name of a file that stands for the standard input.
const Stdin = "-"

// File is a schema from a file.
type File struct {
	Path string
	Type sr.SchemaType
	Text string
}

// Read reads a file. kind is avro, protobuf or json, or empty to find the type by name or content.
func Read(path, kind string) (f File, err error) {
	f.Path = path
	if path == Stdin {
		f.Text, err = textfile.ReadFrom(os.Stdin, "stdin")
	} else {
		f.Text, err = textfile.Read(path)
	}
	switch {
	case err != nil:
		return f, invalid("", "%v", err)
	case strings.TrimSpace(f.Text) == "":
		return f, invalid("", "%s is empty", path)
	case kind == "":
		f.Type, err = typeOf(path, f.Text)
	case f.Type.UnmarshalText([]byte(kind)) != nil:
		err = invalid("", "--type %s: expected avro, protobuf or json", kind)
	}
	return f, err
}

// An Error is a mistake in a file or in its references.
type Error struct{ code, message, hint string }

func (e *Error) Error() string { return e.message }

// ErrorCode identifies the error in JSON.
func (e *Error) ErrorCode() string { return e.code }

// Remedy returns the hint for the user, or "".
func (e *Error) Remedy() string { return e.hint }

func invalid(hint, format string, args ...any) error {
	return &Error{"usage", fmt.Sprintf(format, args...), hint}
}

// ParseReference reads NAME=SUBJECT or NAME=SUBJECT:VERSION.
func ParseReference(argument string) (sr.SchemaReference, error) {
	name, subject, _ := strings.Cut(argument, "=")
	r := sr.SchemaReference{Name: name}
	r.Subject, r.Version = schemareg.SplitVersion(subject)
	if r.Name == "" || r.Subject == "" {
		return r, invalid("for example --reference shop.Customer=customer-value:2", "--reference %s: expected NAME=SUBJECT or NAME=SUBJECT:VERSION", argument)
	}
	return r, nil
}

// Describe names a version in a message.
func Describe(v schemareg.Version) string {
	return fmt.Sprintf("version %d of %s, with the id %d", v.Version, text.Printable(v.Subject), v.ID)
}
