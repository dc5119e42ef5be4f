package protobuf

import (
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/millrace/millrace/internal/schemas/format"
)

// CanRead matches messages by name and fields by number. It also compares the imported messages
// that fields use.
func (s *schema) CanRead(writer format.Schema, _ bool) []string {
	w, ok := writer.(*schema)
	if !ok {
		return format.OtherType()
	}
	c := checker{seen: map[protoreflect.FullName]bool{}}
	if s.file.Package() != w.file.Package() {
		c.Refuse("PACKAGE_CHANGED", "the writer has the package %s and the reader %s; keep the package",
			format.Quote(string(w.file.Package())), format.Quote(string(s.file.Package())))
		return c.Reasons()
	}
	c.matchMessages(s.file.Messages(), w.file.Messages())
	for i := 0; i < len(c.pairs); i++ {
		r, w := c.pairs[i][0], c.pairs[i][1]
		c.Enter(localName(w))
		c.compareFields(r, w)
		c.compareOneofs(r, w)
		c.Leave()
	}
	return c.Reasons()
}

type checker struct {
	format.Check
	pairs [][2]protoreflect.MessageDescriptor // pairs of reader and writer
	seen  map[protoreflect.FullName]bool      // the names in pairs
}

// localName returns the name of a message without its package.
func localName(m protoreflect.MessageDescriptor) string {
	return strings.TrimPrefix(string(m.FullName()), string(m.ParentFile().Package())+".")
}

func (c *checker) add(r, w protoreflect.MessageDescriptor) {
	if !c.seen[w.FullName()] {
		c.seen[w.FullName()] = true
		c.pairs = append(c.pairs, [2]protoreflect.MessageDescriptor{r, w})
	}
}

func (c *checker) matchMessages(readers, writers protoreflect.MessageDescriptors) {
	byName := make(map[protoreflect.Name]protoreflect.MessageDescriptor, readers.Len())
	for _, r := range all(readers) {
		byName[r.Name()] = r
	}
	for _, w := range all(writers) {
		switch r := byName[w.Name()]; {
		case w.IsMapEntry() || !c.Spend(1):
		case r == nil:
			c.Enter(localName(w))
			c.Refuse("MESSAGE_REMOVED", "the writer has this message and the reader does not; keep the message and its name")
			c.Leave()
		default:
			c.add(r, w)
			c.matchMessages(r.Messages(), w.Messages())
		}
	}
}

// byNumber indexes the fields of a message. The linker's own look-up is a linear search.
func byNumber(m protoreflect.MessageDescriptor) map[protoreflect.FieldNumber]protoreflect.FieldDescriptor {
	fields := make(map[protoreflect.FieldNumber]protoreflect.FieldDescriptor, m.Fields().Len())
	for _, f := range all(m.Fields()) {
		fields[f.Number()] = f
	}
	return fields
}

func isRequired(f protoreflect.FieldDescriptor) bool {
	return f != nil && f.Cardinality() == protoreflect.Required
}

func (c *checker) compareFields(reader, writer protoreflect.MessageDescriptor) {
	if !c.Spend(reader.Fields().Len() + writer.Fields().Len()) {
		return
	}
	readers, writers := byNumber(reader), byNumber(writer)
	for _, r := range all(reader.Fields()) {
		c.Enter(string(r.Name()))
		w := writers[r.Number()]
		if isRequired(r) && !isRequired(w) {
			c.Refuse("REQUIRED_FIELD_ADDED", "the reader requires field %d, which the writer may leave out; make it optional", r.Number())
		} else if w != nil && isNumber(r) && isNumber(w) && labelOf(r) != labelOf(w) && labelOf(r) != "" && labelOf(w) != "" {
			c.Refuse("FIELD_NUMERIC_LABEL_CHANGED", "field %d is %s for the writer and %s for the reader; keep the label, or use a new number",
				r.Number(), labelOf(w), labelOf(r))
		}
		if w != nil {
			c.compareTypes(r, w)
		}
		c.Leave()
	}
	for _, w := range all(writer.Fields()) {
		if isRequired(w) && readers[w.Number()] == nil {
			c.Enter(string(w.Name()))
			c.Refuse("REQUIRED_FIELD_REMOVED", "the writer requires field %d, which the reader lacks; keep the field", w.Number())
			c.Leave()
		}
	}
}

// family returns one kind for all kinds that can read each other.
func family(kind protoreflect.Kind) protoreflect.Kind {
	switch kind {
	case protoreflect.Int32Kind, protoreflect.Uint32Kind, protoreflect.Uint64Kind, protoreflect.BoolKind, protoreflect.EnumKind:
		return protoreflect.Int64Kind
	case protoreflect.Sint32Kind:
		return protoreflect.Sint64Kind
	case protoreflect.StringKind:
		return protoreflect.BytesKind
	case protoreflect.Sfixed32Kind:
		return protoreflect.Fixed32Kind
	case protoreflect.Sfixed64Kind:
		return protoreflect.Fixed64Kind
	}
	return kind
}

func isNumber(f protoreflect.FieldDescriptor) bool {
	return f.Message() == nil && family(f.Kind()) != protoreflect.BytesKind
}

func (c *checker) compareTypes(r, w protoreflect.FieldDescriptor) {
	switch {
	case r.IsMap() && w.IsMap():
		for _, part := range [][2]protoreflect.FieldDescriptor{{r.MapKey(), w.MapKey()}, {r.MapValue(), w.MapValue()}} {
			c.Enter(string(part[0].Name()))
			c.compareTypes(part[0], part[1])
			c.Leave()
		}
	case family(r.Kind()) != family(w.Kind()):
		c.Refuse("FIELD_KIND_CHANGED", "the writer has %s and the reader %s, which are encoded differently; keep the type, or use a new number",
			describe(w), describe(r))
	case r.Message() == nil:
	case r.Message().FullName() != w.Message().FullName():
		c.Refuse("FIELD_NAMED_TYPE_CHANGED", "the writer has %s and the reader %s; keep the type, or use a new number", describe(w), describe(r))
	default:
		c.add(r.Message(), w.Message())
	}
}

func describe(f protoreflect.FieldDescriptor) string {
	name := format.Clip(strings.TrimPrefix(typeOf(f), "."))
	if f.Kind() == protoreflect.GroupKind {
		return "the group " + name
	}
	return name
}

// oneofName returns the name of the oneof of a field, or "".
func oneofName(f protoreflect.FieldDescriptor) protoreflect.Name {
	if f == nil || realOneof(f) == nil {
		return ""
	}
	return f.ContainingOneof().Name()
}

func oneofNames(m protoreflect.MessageDescriptor) map[protoreflect.Name]bool {
	names := map[protoreflect.Name]bool{}
	for _, f := range all(m.Fields()) {
		if name := oneofName(f); name != "" {
			names[name] = true
		}
	}
	return names
}

func (c *checker) compareOneofs(reader, writer protoreflect.MessageDescriptor) {
	readerOneofs, writerOneofs := oneofNames(reader), oneofNames(writer)
	if len(readerOneofs) == 0 {
		return
	}
	readers, writers := byNumber(reader), byNumber(writer)
	for _, w := range all(writer.Fields()) {
		if oneof := oneofName(w); readerOneofs[oneof] && oneofName(readers[w.Number()]) != oneof {
			c.Enter(string(w.Name()))
			c.Refuse("ONEOF_FIELD_REMOVED", "the reader's oneof %s lacks field %d; keep the field in it", oneof, w.Number())
			c.Leave()
		}
	}
	firstMoved := map[protoreflect.Name]protoreflect.FieldDescriptor{} // the writer's field, for each new oneof
	for _, r := range all(reader.Fields()) {
		oneof, w := oneofName(r), writers[r.Number()]
		if oneof == "" || w == nil || oneofName(w) == oneof {
			continue
		}
		c.Enter(string(r.Name()))
		switch first := firstMoved[oneof]; {
		case writerOneofs[oneof]:
			c.Refuse("FIELD_MOVED_TO_EXISTING_ONEOF", "the reader has field %d in the oneof %s, and the writer can set it beside that oneof; use a new number",
				r.Number(), oneof)
		case first == nil:
			firstMoved[oneof] = w
		case oneofName(first) == "" || oneofName(first) != oneofName(w):
			c.Refuse("MULTIPLE_FIELDS_MOVED_TO_ONEOF", "the reader has the fields %d and %d in the oneof %s, and the writer can set both; move only one",
				first.Number(), r.Number(), oneof)
		}
		c.Leave()
	}
}
