package protobuf

import (
	"errors"
	"fmt"
	"strings"

	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/millrace/millrace/internal/schemas/format"
)

// The libraries recurse without a limit, and some of their work is a product of sizes. These limits
// are checked before they run.
const (
	maxNesting     = 100 // depth of brackets, of imports, and of the parts of a name
	maxOptionDepth = 30  // depth of the messages in the value of an option
	maxNameLength  = 255
	maxNameBytes   = 32 << 20 // total size of all full names
	maxLookups     = 20_000_000
)

// checkTokens limits the nesting and the names in the text of a file.
func checkTokens(text string) error {
	var depth, dots, length int
	// The parser computes the column of each reserved name by reading its line from the start.
	lineStart := 0
	columns := 0
	inReserved := false
	for i := 0; i < len(text); i++ {
		c := text[i]
		length++
		if c != '_' && (c < '0' || c > '9') && (c|0x20 < 'a' || c|0x20 > 'z') {
			length = 0
		}
		if inReserved && (c == ',' || c == ';') {
			if columns, inReserved = columns+i-lineStart, c == ','; columns > 5*maxLookups {
				return errors.New("the schema has too many reserved names and numbers on very long lines; add line breaks")
			}
		}
		switch {
		case c == '\n':
			lineStart = i
		case length == 1 && strings.HasPrefix(text[i:], "reserved"):
			inReserved = true
		case c == '"' || c == '\'':
			for i++; i < len(text) && text[i] != c && text[i] != '\n'; i++ {
				if text[i] == '\\' {
					i++
				}
			}
		case strings.HasPrefix(text[i:], "//"):
			i = endOf(text, i, "\n")
			lineStart = i
		case strings.HasPrefix(text[i:], "/*"):
			i = endOf(text, i+2, "*/")
		case c == '{' || c == '[' || c == '<':
			depth, dots = depth+1, 0
		case c == '}' || c == ']' || c == '>':
			depth = max(depth-1, 0)
		case c == ';' || c == '=' || c == ',' || c == ':':
			dots = 0
		case c == '.':
			dots++
		}
		tooLong := length > maxNameLength && !isInPlaceholder(text[i+1-length:], length)
		if depth > maxNesting || dots > 2*maxNesting || tooLong {
			line := 1 + strings.Count(text[:i], "\n")
			if tooLong {
				return fmt.Errorf("line %d: a name has more than %d characters, which is the limit", line, maxNameLength)
			}
			return fmt.Errorf("line %d: brackets or names are nested more than %d levels deep, which is the limit", line, maxNesting)
		}
	}
	return nil
}

// isInPlaceholder reports whether the first characters of a text belong to the name of a placeholder,
// which is longer than the name of its field.
func isInPlaceholder(text string, characters int) bool {
	const longest = maxNameLength + 32
	return characters <= longest && strings.Contains(text[:min(len(text), longest)], placeholderSuffix)
}

// endOf returns the position of the last byte of the next mark, or the end of the text.
func endOf(text string, from int, mark string) int {
	if at := strings.Index(text[from:], mark); at >= 0 {
		return from + at + len(mark) - 1
	}
	return len(text)
}

// work estimates the cost of linking the files of one schema.
type work struct {
	nameBytes   int
	lookups     int
	defaults    int // fields that may have a default
	largestEnum int
}

// add counts a file. The linker searches each name in each enclosing scope of reach files.
func (w *work) add(file *descriptorpb.FileDescriptorProto, reach int) error {
	prefix, scopes := len(file.GetPackage()), 2+strings.Count(file.GetPackage(), ".")
	w.addScope(prefix, scopes*reach, 1+len(file.Extension), file.EnumType)
	for _, service := range file.Service {
		w.addScope(prefix+len(service.GetName()), scopes*reach, 1+2*len(service.Method), nil)
	}
	w.addMessages(file.MessageType, prefix, scopes, reach)
	if w.nameBytes > maxNameBytes {
		return fmt.Errorf("the full names in the schema exceed %d MiB; use shorter names", maxNameBytes>>20)
	}
	// The linker finds the default of an enum by a linear search.
	if w.lookups+w.defaults*w.largestEnum/4 > maxLookups {
		return fmt.Errorf("linking the schema may take more than %d steps, which is the limit; use fewer imports, and smaller messages and enums", maxLookups)
	}
	return nil
}

func (w *work) addMessages(messages []*descriptorpb.DescriptorProto, prefix, scopes, reach int) {
	for _, m := range messages {
		inner := prefix + 1 + len(m.GetName())
		w.addScope(inner, scopes*reach, 1+len(m.Field)+len(m.Extension)+len(m.OneofDecl), m.EnumType)
		w.addMessages(m.NestedType, inner, scopes, reach)
		// The libraries compare each range with each other range, and each range and oneof with each field.
		ranges := len(m.ReservedRange) + len(m.ExtensionRange)
		w.lookups = min(w.lookups+(ranges*ranges+(ranges+len(m.OneofDecl))*len(m.Field))/4, maxLookups+1)
		for _, f := range m.Field {
			if f.DefaultValue != nil || f.Options != nil {
				w.defaults++
			}
		}
	}
}

func (w *work) addScope(prefix, lookupsOfEach, elements int, enums []*descriptorpb.EnumDescriptorProto) {
	w.lookups = min(w.lookups+elements*min(lookupsOfEach, maxLookups), maxLookups+1)
	for _, enum := range enums {
		elements += 1 + len(enum.Value)
		w.largestEnum = max(w.largestEnum, len(enum.Value))
	}
	w.nameBytes += prefix * elements
}

var errTextTooLong error = textTooLong{}

type textTooLong struct{}

func (textTooLong) Error() string {
	return fmt.Sprintf("with full names the schema has more than %d MiB, which is the limit; split it with references", format.MaxText>>20)
}
