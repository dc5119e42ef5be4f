package protobuf

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/millrace/millrace/internal/schemas/format"
)

// A record names its message by its position among the messages of the parent. A map or a group
// adds an implicit message at the place of its field. protoc counts that message, and Java counts
// only the messages that a text declares.
//
// The stored text gives both the same result. It has the declared messages before such fields, and
// an empty message, a placeholder, at the position of each implicit one that a declared one follows.
// Unlike the option map_entry, a placeholder is valid for all parsers. It exists only in the text:
// the loader puts the implicit message in its place, so a descriptor has the true positions.

// placeholderSuffix follows the name of the implicit message. Underscores follow if that is taken.
const placeholderSuffix = "Placeholder"

type (
	fileProto    = descriptorpb.FileDescriptorProto
	messageProto = descriptorpb.DescriptorProto
	fieldProto   = descriptorpb.FieldDescriptorProto
)

// siblings has the messages of a file or of a message, and the fields beside them.
type siblings struct {
	messages *[]*messageProto
	fields   []*fieldProto
	implicit map[string]bool // the names of the entries and the groups
}

// siblingsIn returns the sets of siblings that have implicit messages. The file need not be linked.
func siblingsIn(file *fileProto) []siblings {
	return appendSiblings(nil, &file.MessageType, file.Extension)
}

func appendSiblings(list []siblings, messages *[]*messageProto, fields []*fieldProto) []siblings {
	if len(*messages) == 0 {
		return list
	}
	f := siblings{messages, fields, map[string]bool{}}
	for _, field := range fields {
		if field.GetType() == descriptorpb.FieldDescriptorProto_TYPE_GROUP {
			f.implicit[shortTypeName(field)] = true
		}
	}
	for _, m := range *messages {
		if isEntry(m) {
			f.implicit[m.GetName()] = true
		}
		list = appendSiblings(list, &m.NestedType, slices.Concat(m.Field, m.Extension))
	}
	if len(f.implicit) > 0 {
		list = append(list, f)
	}
	return list
}

func shortTypeName(f *fieldProto) string {
	return f.GetTypeName()[strings.LastIndexByte(f.GetTypeName(), '.')+1:]
}

// isEntry reports whether a message has the option map_entry, also before options are interpreted.
func isEntry(m *messageProto) bool {
	return m.GetOptions().GetMapEntry() || slices.ContainsFunc(m.GetOptions().GetUninterpretedOption(), func(o *descriptorpb.UninterpretedOption) bool {
		return len(o.Name) == 1 && o.Name[0].GetNamePart() == "map_entry" && o.GetIdentifierValue() == "true"
	})
}

// renameEntries gives the entries of maps the names that protoc gives them, which the libraries
// demand. Java derives other names, such as labelsEntry, and Connect those of its own schemas.
func (f siblings) renameEntries() {
	byName := map[string]*messageProto{}
	for _, m := range *f.messages {
		byName[m.GetName()] = m
	}
	for _, field := range f.fields {
		old := shortTypeName(field)
		if !isEntry(byName[old]) {
			continue
		}
		name := jsonNameOf("_"+field.GetName()) + "Entry"
		if byName[name] != nil {
			continue
		}
		byName[name] = byName[old]
		byName[name].Name = &name
		field.TypeName = new(strings.TrimSuffix(field.GetTypeName(), old) + name)
		f.implicit[name] = true
		delete(byName, old)
	}
}

// replacePlaceholders moves each implicit message to its placeholder, and the others to the end. It
// reports whether there is a placeholder.
func (f siblings) replacePlaceholders() (found bool) {
	unplaced := map[string]*messageProto{}
	for _, m := range *f.messages {
		if f.implicit[m.GetName()] {
			unplaced[m.GetName()] = m
		}
	}
	var placed []*messageProto
	for _, m := range *f.messages {
		name, isPlaceholder := strings.CutSuffix(strings.TrimRight(m.GetName(), "_"), placeholderSuffix)
		switch {
		case f.implicit[m.GetName()]:
		case isPlaceholder && unplaced[name] != nil && len(m.Field)+len(m.NestedType)+len(m.EnumType)+len(m.Extension) == 0:
			placed = append(placed, unplaced[name])
			delete(unplaced, name)
			found = true
		default:
			placed = append(placed, m)
		}
	}
	if !found {
		return false
	}
	for _, m := range *f.messages {
		if unplaced[m.GetName()] == m {
			placed = append(placed, m)
		}
	}
	*f.messages = placed
	return true
}

// The notation is the form in which a file arrives.
type notation uint8

const (
	asText         notation = iota // text with map<K, V>
	asExplicitText                 // text with entries that have the option map_entry
	asDescriptor
)

// countsImplicit reports whether the sender of a file gives positions to its implicit messages.
func countsImplicit(origin format.Origin, n notation) bool {
	switch origin {
	case format.FromJava:
		return n != asText
	case format.FromJavaNormalizing:
		return false
	case format.FromJavaScript:
		return n != asDescriptor
	}
	return true
}

// arrange orders the messages of a file as its sender counts them. It reports whether that is a
// guess, because the file is a text without placeholders and with an implicit message before a
// declared one.
func arrange(file *fileProto, origin format.Origin, n notation) (ambiguous bool) {
	sets := siblingsIn(file)
	hasPlaceholders := false
	for _, f := range sets {
		f.renameEntries()
		hasPlaceholders = f.replacePlaceholders() || hasPlaceholders
	}
	if hasPlaceholders {
		return false
	}
	if !countsImplicit(origin, n) {
		for _, f := range sets {
			*f.messages = movedLast(*f.messages, func(m *messageProto) bool { return f.implicit[m.GetName()] })
		}
	}
	return n == asText && slices.ContainsFunc(positionsOf(file), position.isShifted)
}

// A position is that of a declared message with implicit siblings.
type position struct {
	message        *messageProto
	index          int
	implicitBefore int
	implicitBeside int // the number of all implicit siblings
}

func (p position) isShifted() bool { return p.implicitBefore > 0 }

// positionsOf returns lists of the same messages for all files with the same key.
func positionsOf(file *fileProto) (list []position) {
	var visit func(messages *[]*messageProto)
	sets := map[*[]*messageProto]siblings{}
	for _, f := range siblingsIn(file) {
		sets[f.messages] = f
	}
	visit = func(messages *[]*messageProto) {
		f, before := sets[messages], 0
		for i, m := range *messages {
			if f.implicit[m.GetName()] {
				before++
				continue
			}
			if len(f.implicit) > 0 {
				list = append(list, position{m, i, before, len(f.implicit)})
			}
			visit(&m.NestedType)
		}
	}
	visit(&file.MessageType)
	return list
}

func samePositions(a, b []position) bool {
	return slices.EqualFunc(a, b, func(p, q position) bool { return p.index == q.index })
}

// HasDisputedPositions reports whether a declared message has an implicit one beside it.
func (s *schema) HasDisputedPositions() bool { return len(s.positions) > 0 }

// Fit compares the positions of the declared messages.
func (s *schema) Fit(other format.Schema, subject string) format.Fit {
	stored, ok := other.(*schema)
	if !ok || len(stored.positions) != len(s.positions) {
		return format.OtherPositions
	}
	if stored.ambiguous {
		written := cmp.Or(stored.asWritten, stored)
		if samePositions(s.positions, written.positions) || !slices.ContainsFunc(s.positions, position.isShifted) {
			return format.AmbiguousPositions
		}
	} else if samePositions(s.positions, stored.positions) {
		return format.SamePositions
	}
	// Java and Go print all fields first, so such a text does not show the positions of its source.
	if s.ambiguous && !slices.ContainsFunc(s.positions, func(p position) bool { return p.implicitBefore < p.implicitBeside }) {
		return format.UnknownPositions
	}
	matters := s.holdsRecordsOf(subject)
	for i, p := range s.positions {
		if p.index != stored.positions[i].index && matters(p.message) {
			return format.OtherPositions
		}
	}
	return format.OtherPositionsOfNonRecords
}

// holdsRecordsOf returns a function that reports whether a message, or a message in it, is likely to
// be a record of the subject.
func (s *schema) holdsRecordsOf(subject string) func(*messageProto) bool {
	file := s.file.FileDescriptorProto()
	if path := messagesNamedBy(subject, file); path != nil {
		return func(m *messageProto) bool { return slices.Contains(path, m) }
	}
	// Serializers look up each imported file under its name. Their records have the importer's id.
	if strings.HasSuffix(subject, ".proto") {
		return func(*messageProto) bool { return false }
	}
	used := map[string]bool{}
	addFieldTypes(used, file.MessageType)
	return func(m *messageProto) bool { return !allUsed(used, m) }
}

// messagesNamedBy returns the message that a subject names, after its parents, or nil. The subjects
// of RecordNameStrategy are full names, and TopicRecordNameStrategy puts "TOPIC-" before them.
func messagesNamedBy(subject string, file *fileProto) (path []*messageProto) {
	name := subject[strings.LastIndexByte(subject, '-')+1:]
	if name == "key" || name == "value" {
		return nil
	}
	if file.GetPackage() != "" {
		var inPackage bool
		if name, inPackage = strings.CutPrefix(name, file.GetPackage()+"."); !inPackage {
			return nil
		}
	}
	messages := file.MessageType
	for part := range strings.SplitSeq(name, ".") {
		i := slices.IndexFunc(messages, func(m *messageProto) bool { return m.GetName() == part })
		if i < 0 {
			return nil
		}
		path = append(path, messages[i])
		messages = messages[i].NestedType
	}
	return path
}

func addFieldTypes(names map[string]bool, messages []*messageProto) {
	for _, m := range messages {
		for _, f := range m.Field {
			names[shortTypeName(f)] = true
		}
		addFieldTypes(names, m.NestedType)
	}
}

// allUsed reports whether a message and all messages in it are the types of fields.
func allUsed(used map[string]bool, m *messageProto) bool {
	return used[m.GetName()] && !slices.ContainsFunc(m.NestedType, func(inner *messageProto) bool { return !allUsed(used, inner) })
}
