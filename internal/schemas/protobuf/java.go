package protobuf

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"
	"sync"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

// Confluent's Java clients print texts that protoc refuses, and that Confluent's registry accepts.
// This file turns them into valid ones.

// bytesDefault matches a field of bytes as Java prints it, up to the value of its default, then that
// value, and then the end of its line. Several options have one line each.
var bytesDefault = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`(?m)^( *(?:\w+ )?bytes \w+ = \d+ \[(?:\n(?:.*[^;\n]\n)*? +)?default = )([^"'\n].*?|)(\];$|,\n +json_name = |\n +\];$)`)
})

// quoteBytesDefaults adds the quotes that Java leaves out. A character of a value is a byte.
func quoteBytesDefaults(text string) string {
	if !strings.Contains(text, "default = ") {
		return text
	}
	return bytesDefault().ReplaceAllStringFunc(text, func(field string) string {
		parts := bytesDefault().FindStringSubmatch(field)
		var value []byte
		escaped := false // the default of a descriptor has escapes
		for _, r := range parts[2] {
			if r < ' ' || (r > '~' && r <= 0xff) || (r == '"' && !escaped) {
				value = fmt.Appendf(value, `\%03o`, r)
			} else {
				value = append(value, string(r)...)
			}
			escaped = r == '\\' && !escaped
		}
		return parts[1] + `"` + string(value) + `"` + parts[3]
	})
}

// shadowedName matches the error for a name such as confluent.field_meta in the package io.confluent.
var shadowedName = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`unknown (?:extension|type) (\w+\.)\S+; resolved to`)
})

// rootNames puts a dot before the types and options in m that begin with a prefix. Java writes full
// names without it.
func rootNames(m protoreflect.Message, prefix string) {
	var name *string
	switch part := m.Interface().(type) {
	case *descriptorpb.FieldDescriptorProto:
		name = part.TypeName
	case *descriptorpb.UninterpretedOption_NamePart:
		name = part.NamePart
	}
	if name != nil && strings.HasPrefix(*name, prefix) {
		*name = "." + *name
	}
	for f, v := range m.Range {
		switch {
		case f.Message() == nil || f.IsMap():
		case f.IsList():
			for _, item := range all(v.List()) {
				rootNames(item.Message(), prefix)
			}
		default:
			rootNames(v.Message(), prefix)
		}
	}
}

var packageLine = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`(?m)^package ([\w.-]{2,255});`) })

// A substitute is a valid name for a package such as my-db.shop, which Connect makes of the name of a
// database. The libraries see only the substitute. The zero value changes nothing.
type substitute struct{ original, valid string }

func substituteIn(text string) substitute {
	match := packageLine().FindStringSubmatch(text)
	if match == nil || protoreflect.FullName(match[1]).IsValid() {
		return substitute{}
	}
	hash := sha256.Sum256([]byte(match[1]))
	return substitute{match[1], fmt.Sprintf("package_%x", hash[:8])}
}

func (s substitute) apply(text string) string {
	if s.valid == "" {
		return text
	}
	return strings.NewReplacer(s.original+";", s.valid+";", s.original+".", s.valid+".").Replace(text)
}

func (s substitute) undo(text string) string {
	if s.valid == "" {
		return text
	}
	return strings.ReplaceAll(text, s.valid, s.original)
}
