package protobuf

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/millrace/millrace/internal/schemas/format"
)

func (p *printer) optionLines(d protoreflect.Descriptor) {
	for _, option := range p.options(d) {
		p.line("option %s;", option)
	}
}

func inBrackets(options []string) string {
	if len(options) == 0 {
		return ""
	}
	return " [" + strings.Join(options, ", ") + "]"
}

func (p *printer) options(d protoreflect.Descriptor) []string { return p.optionsIn(d.Options()) }

// optionsIn returns each option as "name = value", in the order of their numbers. It leaves out
// options of a descriptor that none of the files defines.
func (p *printer) optionsIn(options proto.Message) (texts []string) {
	if options == nil || !options.ProtoReflect().IsValid() || p.err != nil {
		return nil
	}
	// A descriptor has custom options as unknown fields. Decoding them again gives them their types.
	decoded := options.ProtoReflect().New()
	raw, err := proto.MarshalOptions{AllowPartial: true}.Marshal(options)
	if err == nil {
		err = proto.UnmarshalOptions{AllowPartial: true, Resolver: p.types, RecursionLimit: maxOptionDepth}.Unmarshal(raw, decoded.Interface())
	}
	if err != nil {
		p.err = fmt.Errorf("an option is invalid, or nested more than %d levels deep: %w", maxOptionDepth, libraryError(err))
		return nil
	}
	p.eachValue(decoded, 0, func(f protoreflect.FieldDescriptor, value string) {
		name := string(f.Name())
		if f.IsExtension() {
			name, p.hasCustomOptions = string(f.FullName()), true
			if p.rootsOptions {
				name = "." + name
			}
			name = "(" + name + ")"
		}
		texts = append(texts, name+" = "+value)
	})
	return texts
}

// eachValue visits the fields of a message by number, with each item of a list or a map as text.
func (p *printer) eachValue(m protoreflect.Message, depth int, visit func(f protoreflect.FieldDescriptor, value string)) {
	if depth > maxOptionDepth {
		p.err = fmt.Errorf("an option is nested more than %d levels deep, which is the limit", maxOptionDepth)
		return
	}
	var fields []protoreflect.FieldDescriptor
	for f := range m.Range {
		fields = append(fields, f)
	}
	slices.SortFunc(fields, func(a, b protoreflect.FieldDescriptor) int { return cmp.Compare(a.Number(), b.Number()) })
	for _, f := range fields {
		var values []string
		switch v := m.Get(f); {
		case f.IsMap():
			for key, value := range v.Map().Range {
				values = append(values, "{ key: "+p.value(f.MapKey(), key.Value())+", value: "+p.nestedValue(f.MapValue(), value, depth+1)+" }")
			}
			slices.Sort(values)
		case f.IsList():
			for _, item := range all(v.List()) {
				values = append(values, p.nestedValue(f, item, depth))
			}
		default:
			values = append(values, p.nestedValue(f, v, depth))
		}
		for _, value := range values {
			if p.optionBytes += len(f.FullName()); p.optionBytes > 4*format.MaxText {
				p.err = errTextTooLong
				return
			}
			visit(f, value)
		}
	}
}

func (p *printer) nestedValue(f protoreflect.FieldDescriptor, v protoreflect.Value, depth int) string {
	if f.Message() == nil {
		return p.value(f, v)
	}
	var members []string
	p.eachValue(v.Message(), depth+1, func(f protoreflect.FieldDescriptor, value string) {
		members = append(members, f.TextName()+": "+value)
	})
	if len(members) == 0 {
		return "{}"
	}
	return "{ " + strings.Join(members, ", ") + " }"
}

// value returns a value that is no message.
func (p *printer) value(f protoreflect.FieldDescriptor, v protoreflect.Value) string {
	switch f.Kind() {
	case protoreflect.StringKind:
		return quote(v.String())
	case protoreflect.BytesKind:
		return quote(string(v.Bytes()))
	case protoreflect.EnumKind:
		if value := f.Enum().Values().ByNumber(v.Enum()); value != nil {
			return string(value.Name())
		}
	case protoreflect.FloatKind:
		return floatText(v.Float(), 32)
	case protoreflect.DoubleKind:
		return floatText(v.Float(), 64)
	}
	return v.String()
}

func floatText(number float64, bits int) string {
	text := strings.ReplaceAll(strings.ToLower(strconv.FormatFloat(number, 'g', -1, bits)), "+", "") // Java's parser refuses 1e+06
	if text == "-0" {
		return "-0.0" // the parser reads -0 as an integer, which has no sign
	}
	return text
}

// quote returns a string literal. Control characters of ASCII and invalid UTF-8 become octal escapes.
func quote(s string) string {
	out := []byte{'"'}
	for len(s) > 0 {
		r, size := utf8.DecodeRuneInString(s)
		switch {
		case r == '"' || r == '\\':
			out = append(out, '\\', s[0])
		case r == '\n':
			out = append(out, `\n`...)
		case strconv.IsPrint(r) && r < utf8.RuneSelf, size > 1 && r != '\ufeff': // Java reads each escape as a character
			out = append(out, s[:size]...)
		default:
			for i := range size {
				out = fmt.Appendf(out, `\%03o`, s[i])
			}
		}
		s = s[size:]
	}
	return string(append(out, '"'))
}
