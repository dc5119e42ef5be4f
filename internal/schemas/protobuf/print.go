package protobuf

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/millrace/millrace/internal/schemas/format"
)

// A printer writes a linked file as text, with full names of types and without comments.
type printer struct {
	types     *dynamicpb.Types
	normalize bool // sorts imports, fields and reserved names and numbers
	// rootsOptions writes custom options as (.a.b). Not all parsers take that form, so it is only for
	// files in which (a.b) would name something else.
	rootsOptions bool
	layout       layout

	syntax           protoreflect.Syntax
	out              []byte
	indent           int
	hasCustomOptions bool
	optionBytes      int // size of the names in options, which are joined before line sees them
	err              error
}

// A layout says how a text shows the positions of messages.
type layout uint8

const (
	// withPlaceholders is the stored text, in which all clients find the same positions.
	withPlaceholders layout = iota
	// interleaved has each map between the messages around its entry, as release 0.4.0 stored it.
	interleaved
	// withoutPositions is the same for all orders that Java's printer can give a file.
	withoutPositions
)

type listOf[T any] interface {
	Len() int
	Get(int) T
}

func all[T any](list listOf[T]) []T {
	items := make([]T, list.Len())
	for i := range items {
		items[i] = list.Get(i)
	}
	return items
}

func (p *printer) line(text string, args ...any) {
	if len(p.out) > format.MaxText {
		p.err = errTextTooLong
		return
	}
	for range p.indent {
		p.out = append(p.out, "  "...)
	}
	p.out = append(fmt.Appendf(p.out, text, args...), '\n')
}

// gap adds an empty line, except at the start of a block.
func (p *printer) gap() {
	if end := string(p.out[max(len(p.out)-2, 0):]); end != "{\n" && end != "\n\n" {
		p.out = append(p.out, '\n')
	}
}

func (p *printer) block(head string, d protoreflect.Descriptor, body func()) {
	p.line("%s {", head)
	p.indent++
	if d != nil {
		p.optionLines(d)
	}
	body()
	p.indent--
	p.line("}")
}

func (p *printer) print(file protoreflect.FileDescriptor, edition descriptorpb.Edition) (string, error) {
	if p.syntax = file.Syntax(); p.syntax == protoreflect.Editions {
		p.line("edition = %q;", strings.TrimPrefix(edition.String(), "EDITION_"))
	} else {
		p.line("syntax = %q;", p.syntax)
	}
	if file.Package() != "" {
		p.line("package %s;", file.Package())
	}
	imports := all(file.Imports())
	if p.normalize {
		slices.SortFunc(imports, func(a, b protoreflect.FileImport) int { return cmp.Compare(a.Path(), b.Path()) })
	}
	if p.layout == withoutPositions {
		imports = movedLast(imports, func(imp protoreflect.FileImport) bool { return imp.IsPublic })
	}
	for i, imp := range imports {
		if i == 0 {
			p.gap()
		}
		if imp.IsPublic {
			p.line("import public %s;", quote(imp.Path()))
		} else {
			p.line("import %s;", quote(imp.Path()))
		}
	}
	if len(p.options(file)) > 0 {
		p.gap()
		p.optionLines(file)
	}
	p.declarations(p.newScope(file, all(file.Extensions())), file.Enums(), file.Extensions())
	for _, service := range all(file.Services()) {
		p.service(service)
	}
	return string(p.out), p.err
}

// A scope has the messages of a file or a message that are not printed yet. Records name a message
// by its position, and a map or a group takes a position at the place of its field.
type scope struct {
	messages []protoreflect.MessageDescriptor
	implicit map[protoreflect.FullName]bool // the messages of maps and groups
}

// A parent is a file or a message.
type parent interface {
	Messages() protoreflect.MessageDescriptors
	Enums() protoreflect.EnumDescriptors
}

// A placeholder is printed as an empty message at the position of an implicit one.
type placeholder struct {
	protoreflect.MessageDescriptor
	name protoreflect.Name
}

func (m placeholder) Name() protoreflect.Name         { return m.name }
func (m placeholder) FullName() protoreflect.FullName { return m.Parent().FullName().Append(m.name) }

func (p *printer) newScope(owner parent, fields []protoreflect.FieldDescriptor) *scope {
	s := &scope{all(owner.Messages()), map[protoreflect.FullName]bool{}}
	for _, f := range fields {
		if p.declaresMessage(f) {
			s.implicit[f.Message().FullName()] = true
		}
	}
	if len(s.implicit) == 0 || p.layout == interleaved {
		return s
	}
	isImplicit := func(m protoreflect.MessageDescriptor) bool { return s.implicit[m.FullName()] }
	if p.layout == withPlaceholders {
		taken := namesIn(owner, fields)
		followed := false // a declared message follows
		for i, m := range slices.Backward(slices.Clone(s.messages)) {
			followed = followed || !isImplicit(m)
			if followed && isImplicit(m) {
				name := m.Name() + placeholderSuffix
				for taken[name] {
					name += "_"
				}
				s.messages[i] = placeholder{m, name}
				s.messages = append(s.messages, m)
			}
		}
	}
	s.messages = movedLast(s.messages, isImplicit)
	return s
}

// namesIn returns the names that a new message of a parent must not have.
func namesIn(owner parent, fields []protoreflect.FieldDescriptor) map[protoreflect.Name]bool {
	names := map[protoreflect.Name]bool{}
	for _, m := range all(owner.Messages()) {
		names[m.Name()] = true
	}
	for _, enum := range all(owner.Enums()) {
		names[enum.Name()] = true
		for _, value := range all(enum.Values()) {
			names[value.Name()] = true
		}
	}
	for _, f := range fields {
		names[f.Name()] = true
		if oneof := f.ContainingOneof(); oneof != nil {
			names[oneof.Name()] = true
		}
	}
	return names
}

// movedLast returns the items with those that isLast selects behind the others.
func movedLast[T any](items []T, isLast func(T) bool) []T {
	var first, last []T
	for _, item := range items {
		if isLast(item) {
			last = append(last, item)
		} else {
			first = append(first, item)
		}
	}
	return append(first, last...)
}

func (p *printer) isGroup(f protoreflect.FieldDescriptor) bool {
	return f.Kind() == protoreflect.GroupKind && p.syntax == protoreflect.Proto2
}

func (p *printer) declaresMessage(f protoreflect.FieldDescriptor) bool {
	return f.IsMap() || p.isGroup(f)
}

// messagesBefore prints the messages that come before those that the fields declare.
func (p *printer) messagesBefore(s *scope, fields ...protoreflect.FieldDescriptor) {
	for _, f := range fields {
		for found := !p.declaresMessage(f); !found && len(s.messages) > 0; s.messages = s.messages[1:] {
			if found = s.implicit[s.messages[0].FullName()]; !found {
				p.message(s.messages[0])
				p.gap()
			}
		}
	}
}

func (p *printer) declarations(s *scope, enums protoreflect.EnumDescriptors, extensions protoreflect.ExtensionDescriptors) {
	for _, f := range p.sorted(all(extensions)) {
		p.messagesBefore(s, f)
		p.gap()
		p.block("extend ."+string(f.ContainingMessage().FullName()), nil, func() { p.field(f) })
	}
	for _, m := range s.messages {
		if !s.implicit[m.FullName()] {
			p.message(m)
		}
	}
	for _, enum := range all(enums) {
		p.enum(enum)
	}
}

func (p *printer) sorted(fields []protoreflect.FieldDescriptor) []protoreflect.FieldDescriptor {
	if p.normalize {
		slices.SortStableFunc(fields, func(a, b protoreflect.FieldDescriptor) int { return cmp.Compare(a.Number(), b.Number()) })
	}
	return fields
}

// realOneof returns the oneof of a field, unless it stands for the label optional.
func realOneof(f protoreflect.FieldDescriptor) protoreflect.OneofDescriptor {
	if f.HasOptionalKeyword() { // the linker's IsSynthetic searches all fields
		return nil
	}
	return f.ContainingOneof()
}

func (p *printer) message(m protoreflect.MessageDescriptor) {
	if _, isPlaceholder := m.(placeholder); isPlaceholder {
		p.gap()
		p.line("// This message keeps the next ones at the positions by which records name them.")
		p.line("message %s {}", m.Name())
		return
	}
	if m.IsMapEntry() {
		p.err = fmt.Errorf("the message %s has the option map_entry, but is not the type of a map", format.Clip(string(m.FullName())))
	}
	p.gap()
	p.block("message "+string(m.Name()), m, func() { p.messageBody(m) })
}

// messageBody prints oneofs behind the other fields, because Java's serializer moves them there.
func (p *printer) messageBody(m protoreflect.MessageDescriptor) {
	p.reserved(m.ReservedNames(), fieldRanges(m.ReservedRanges()), int(protowire.MaxValidNumber))
	fields := p.sorted(all(m.Fields()))
	if p.layout == withoutPositions {
		fields = movedLast(fields, p.isGroup)
	}
	s := p.newScope(m, slices.Concat(fields, all(m.Extensions())))
	var oneofs []protoreflect.OneofDescriptor
	members := map[protoreflect.Name][]protoreflect.FieldDescriptor{}
	for _, f := range fields {
		oneof := realOneof(f)
		if oneof == nil {
			p.messagesBefore(s, f)
			p.field(f)
			continue
		}
		if members[oneof.Name()] == nil {
			oneofs = append(oneofs, oneof)
		}
		members[oneof.Name()] = append(members[oneof.Name()], f)
	}
	for _, oneof := range oneofs {
		p.messagesBefore(s, members[oneof.Name()]...)
		p.gap()
		p.block("oneof "+string(oneof.Name()), oneof, func() {
			for _, f := range members[oneof.Name()] {
				p.field(f)
			}
		})
	}
	for i, r := range fieldRanges(m.ExtensionRanges()) {
		p.line("extensions %s%s;", rangeText(r, int(protowire.MaxValidNumber)), inBrackets(p.optionsIn(m.ExtensionRangeOptions(i))))
	}
	p.declarations(s, m.Enums(), m.Extensions())
}

// fieldRanges returns the first and the last number of each range.
func fieldRanges(list protoreflect.FieldRanges) (ranges [][2]int) {
	for _, r := range all(list) {
		ranges = append(ranges, [2]int{int(r[0]), int(r[1]) - 1})
	}
	return ranges
}

func rangeText(r [2]int, highest int) string {
	switch r[1] {
	case r[0]:
		return strconv.Itoa(r[0])
	case highest:
		return fmt.Sprintf("%d to max", r[0])
	}
	return fmt.Sprintf("%d to %d", r[0], r[1])
}

func (p *printer) reserved(list protoreflect.Names, ranges [][2]int, highest int) {
	names := all(list)
	if p.normalize {
		slices.Sort(names)
		slices.SortFunc(ranges, func(a, b [2]int) int { return cmp.Compare(a[0], b[0]) })
	}
	for _, r := range ranges {
		p.line("reserved %s;", rangeText(r, highest))
	}
	for _, name := range names {
		if p.syntax == protoreflect.Editions && name.IsValid() {
			p.line("reserved %s;", name)
		} else {
			p.line("reserved %s;", quote(string(name)))
		}
	}
}

// labelOf returns the label that the text of a field has, or "".
func labelOf(f protoreflect.FieldDescriptor) string {
	switch syntax := f.ParentFile().Syntax(); {
	case f.IsMap() || realOneof(f) != nil:
		return ""
	case f.IsList():
		return "repeated"
	case syntax == protoreflect.Proto2:
		return f.Cardinality().String()
	case syntax == protoreflect.Proto3 && !f.IsExtension() && f.ContainingOneof() != nil:
		return "optional"
	}
	return ""
}

func typeOf(f protoreflect.FieldDescriptor) string {
	switch {
	case f.IsMap():
		return "map<" + typeOf(f.MapKey()) + ", " + typeOf(f.MapValue()) + ">"
	case f.Message() != nil:
		return "." + string(f.Message().FullName())
	case f.Enum() != nil:
		return "." + string(f.Enum().FullName())
	}
	return f.Kind().String()
}

func (p *printer) field(f protoreflect.FieldDescriptor) {
	var options []string
	if f.HasDefault() && f.Enum() != nil {
		options = append(options, "default = "+string(f.DefaultEnumValue().Name()))
	} else if f.HasDefault() {
		options = append(options, "default = "+p.value(f, f.Default()))
	}
	if !f.IsExtension() && f.JSONName() != jsonNameOf(string(f.Name())) {
		options = append(options, "json_name = "+quote(f.JSONName()))
	}
	label, tail := labelOf(f), fmt.Sprintf(" = %d%s", f.Number(), inBrackets(append(options, p.options(f)...)))
	if label != "" {
		label += " "
	}
	if !p.isGroup(f) {
		p.line("%s%s %s%s;", label, typeOf(f), f.Name(), tail)
	} else if p.indent < maxNesting && p.err == nil && f.Message().Parent() == f.Parent() {
		p.block(label+"group "+string(f.Message().Name())+tail, f.Message(), func() { p.messageBody(f.Message()) })
	} else if p.err == nil {
		p.err = fmt.Errorf("the group %s is not declared beside its field", format.Clip(string(f.FullName())))
	}
}

// jsonNameOf returns the default JSON name of a field.
func jsonNameOf(name string) string {
	parts := strings.Split(name, "_")
	for i, part := range parts {
		if i > 0 && part != "" {
			parts[i] = strings.ToUpper(part[:1]) + part[1:]
		}
	}
	return strings.Join(parts, "")
}

func (p *printer) enum(enum protoreflect.EnumDescriptor) {
	p.gap()
	p.block("enum "+string(enum.Name()), enum, func() {
		var ranges [][2]int
		for _, r := range all(enum.ReservedRanges()) {
			if p.layout == withoutPositions && r[0] < r[1] && r[1] >= protoreflect.EnumNumber(protowire.MaxValidNumber) {
				r[1] = math.MaxInt32 // Java prints max
			}
			ranges = append(ranges, [2]int{int(r[0]), int(r[1])})
		}
		p.reserved(enum.ReservedNames(), ranges, math.MaxInt32)
		for _, value := range all(enum.Values()) {
			p.line("%s = %d%s;", value.Name(), value.Number(), inBrackets(p.options(value)))
		}
	})
}

func (p *printer) service(service protoreflect.ServiceDescriptor) {
	stream := map[bool]string{true: "stream "}
	p.gap()
	p.block("service "+string(service.Name()), service, func() {
		for _, m := range all(service.Methods()) {
			head := fmt.Sprintf("rpc %s(%s.%s) returns (%s.%s)",
				m.Name(), stream[m.IsStreamingClient()], m.Input().FullName(), stream[m.IsStreamingServer()], m.Output().FullName())
			if len(p.options(m)) == 0 {
				p.line("%s;", head)
			} else {
				p.block(head, m, func() {})
			}
		}
	})
}
