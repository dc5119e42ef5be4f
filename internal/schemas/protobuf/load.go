package protobuf

import (
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile/linker"
	"github.com/bufbuild/protocompile/options"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/millrace/millrace/internal/schemas/format"
)

// ownPath is the name of the schema's own file. It appears in messages of the linker.
const ownPath = "the schema"

// A loader compiles one schema and the files that it imports.
type loader struct {
	texts    map[string]string
	files    map[string]linker.File // nil while the file is being loaded
	loaded   []linker.File
	registry protoregistry.Files // holds the loaded files
	reach    map[string]int      // number of paths through public imports, which the linker follows
	depth    int
	work     work
}

func newLoader(imports []format.Import) *loader {
	l := &loader{texts: make(map[string]string, len(imports)), files: map[string]linker.File{}, reach: map[string]int{}}
	for _, imp := range imports {
		l.texts[imp.Name] = imp.Text
	}
	return l
}

// load returns an imported file. A reference wins over a built-in file.
func (l *loader) load(path string) (linker.File, error) {
	if file, known := l.files[path]; file != nil {
		return file, nil
	} else if known || path == ownPath {
		return nil, fmt.Errorf("%s imports itself; Protobuf allows no cycle of imports", format.Quote(path))
	}
	if l.depth == maxNesting {
		return nil, fmt.Errorf("imports are nested more than %d levels deep, which is the limit", maxNesting)
	}
	l.files[path] = nil
	l.depth++
	file, err := l.find(path)
	l.depth--
	if err == nil {
		err = libraryError(l.registry.RegisterFile(file))
	}
	if err != nil {
		delete(l.files, path)
		return nil, err
	}
	l.files[path] = file
	l.loaded = append(l.loaded, file)
	l.reach[path] = 1
	for i := range file.Imports().Len() {
		if imp := file.Imports().Get(i); imp.IsPublic {
			l.reach[path] = min(l.reach[path]+l.reach[imp.Path()], maxLookups)
		}
	}
	return file, nil
}

// A referenceError names the innermost import that has an error.
type referenceError struct{ error }

func (l *loader) find(path string) (linker.File, error) {
	text, found := l.texts[path]
	if linked := linkedFile(path); !found && linked != nil {
		var deps linker.Files
		for i := range linked.Imports().Len() {
			dep, err := l.load(linked.Imports().Get(i).Path())
			if err != nil {
				return nil, err
			}
			deps = append(deps, dep)
		}
		return linker.NewFile(linked, deps)
	}
	if !found {
		if text = builtinText(path); text == "" {
			return nil, fmt.Errorf("the import %s is unknown; register that file, and add a reference with this name", format.Quote(path))
		}
	}
	c, err := l.compile(source{path: path, text: text})
	if _, named := err.(referenceError); err != nil && !named {
		err = referenceError{fmt.Errorf("in the reference %s: %w", format.Quote(path), err)}
	}
	return c.file, err
}

// dependencies loads the imports of a file, and checks that linking it is within the limits.
func (l *loader) dependencies(file *descriptorpb.FileDescriptorProto) (linker.Files, error) {
	var deps linker.Files
	reach := 1
	for _, path := range file.Dependency {
		dep, err := l.load(path)
		if err != nil {
			return nil, err
		}
		deps, reach = append(deps, dep), min(reach+l.reach[path], maxLookups)
	}
	return deps, l.work.add(file, reach)
}

// typesWith returns the messages and extensions of file and of all loaded files.
func (l *loader) typesWith(file protoreflect.FileDescriptor) (*dynamicpb.Types, error) {
	files := new(protoregistry.Files)
	for _, dep := range l.loaded {
		_ = files.RegisterFile(dep) // l.registry has accepted the same files
	}
	return dynamicpb.NewTypes(files), libraryError(files.RegisterFile(file))
}

// A source is the text of a file, or base64 of its descriptor.
type source struct {
	path, text  string
	origin      format.Origin
	extraImport string // an additional import, or ""
	rooted      string // the beginning of the names that are full ones without a dot, or ""
}

// compiled is a linked file, with the messages at the positions that its sender gives them.
type compiled struct {
	file               linker.Result
	ambiguous          bool // see arrange
	hasExplicitEntries bool
}

func (l *loader) compile(s source) (compiled, error) {
	s.text = format.Clean(s.text)
	compact := strings.TrimSpace(s.text)
	if compact == "" {
		return compiled{}, errors.New("the schema is empty")
	}
	// Each declaration in a file has a character that base64 lacks.
	if raw, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(compact, "=")); err == nil && !strings.HasPrefix(compact, "//") {
		file := new(descriptorpb.FileDescriptorProto)
		if err := (proto.UnmarshalOptions{RecursionLimit: maxNesting}).Unmarshal(raw, file); err != nil || len(file.ProtoReflect().GetUnknown()) == len(raw) {
			return compiled{}, errors.New("the text is neither a .proto file nor base64 of a FileDescriptorProto")
		}
		arrange(file, s.origin, asDescriptor)
		return l.compileDescriptor(s.path, file)
	}
	if s.origin == format.FromJava || s.origin == format.FromJavaNormalizing || s.origin == format.FromRegistry { // Confluent's is written in Java
		s.text = quoteBytesDefaults(s.text)
	}
	for {
		c, err := l.compileText(s)
		if _, inReference := err.(referenceError); err == nil || inReference || !s.mend(err) {
			return c, err
		}
	}
}

// mend changes a source after an error that Confluent's registry would not give. It reports false
// if nothing is left to try.
func (s *source) mend(err error) bool {
	if match := shadowedName().FindStringSubmatch(err.Error()); match != nil && s.rooted == "" {
		s.rooted = match[1]
		return true
	}
	// That registry knows its own options without an import.
	if s.extraImport == "" && strings.Contains(err.Error(), "unknown extension") && strings.Contains(s.text, "(confluent.") {
		s.extraImport = "confluent/meta.proto"
		return true
	}
	return false
}

// compileDescriptor goes through the text, so that a descriptor passes the checks of a file.
func (l *loader) compileDescriptor(path string, file *descriptorpb.FileDescriptorProto) (compiled, error) {
	file.Name, file.SourceCodeInfo = &path, nil
	if _, err := l.dependencies(file); err != nil {
		return compiled{}, err
	}
	linked, err := protodesc.NewFile(file, &l.registry)
	if err != nil {
		return compiled{}, libraryError(err)
	}
	types, err := l.typesWith(linked)
	if err != nil {
		return compiled{}, err
	}
	p := printer{types: types, rootsOptions: true}
	text, err := p.print(linked, file.GetEdition())
	if err != nil {
		return compiled{}, err
	}
	return l.link(source{path: path, text: text})
}

func (l *loader) compileText(s source) (compiled, error) {
	c, err := l.link(s)
	if err != nil || !c.hasExplicitEntries {
		return c, err
	}
	return l.compileDescriptor(s.path, proto.CloneOf(c.file.FileDescriptorProto()))
}

// tolerating returns a handler that ignores the errors for which tolerate reports true.
func tolerating(tolerate func(message string) bool) *reporter.Handler {
	return reporter.NewHandler(reporter.NewReporter(func(err reporter.ErrorWithPos) error {
		if tolerate(err.Error()) {
			return nil
		}
		return err
	}, nil))
}

// link compiles the text of a file. Unlike protoc it accepts a map that is written as a message with
// the option map_entry, as Java's serializer sends it.
func (l *loader) link(s source) (c compiled, _ error) {
	if err := checkTokens(s.text); err != nil {
		return c, err
	}
	handler := reporter.NewHandler(nil)
	tree, err := parser.Parse(s.path, strings.NewReader(s.text), handler)
	if err != nil {
		return c, libraryError(err)
	}
	written := asText
	parsed, err := parser.ResultFromAST(tree, true, tolerating(func(message string) bool {
		isEntry := strings.Contains(message, "map_entry option should not be set explicitly")
		if isEntry {
			written = asExplicitText
		}
		return isEntry
	}))
	c.hasExplicitEntries = written == asExplicitText
	if err != nil && !(c.hasExplicitEntries && errors.Is(err, reporter.ErrInvalidSource)) {
		return c, libraryError(err)
	}
	file := parsed.FileDescriptorProto()
	c.ambiguous = arrange(file, s.origin, written)
	if s.rooted != "" {
		rootNames(file.ProtoReflect(), s.rooted)
	}
	if s.extraImport != "" && !slices.Contains(file.Dependency, s.extraImport) {
		file.Dependency = append(file.Dependency, s.extraImport)
	}
	deps, err := l.dependencies(file)
	if err != nil {
		return c, err
	}
	symbols := new(linker.Symbols)
	c.file, err = linker.Link(parsed, deps, symbols, handler)
	if err == nil {
		_, err = options.InterpretOptions(c.file, handler)
	}
	if err != nil {
		return c, libraryError(err)
	}
	// Connect makes fields such as address_1 and address1 of the columns of a table.
	err = c.file.ValidateOptions(tolerating(func(message string) bool { return strings.Count(message, "default JSON name") == 2 }), symbols)
	if err != nil && !errors.Is(err, reporter.ErrInvalidSource) {
		return c, libraryError(err)
	}
	c.file.RemoveAST()
	return c, nil
}

// printsAs reports whether a printed text compiles to a file with the same text.
func (l *loader) printsAs(text string, types *dynamicpb.Types) bool {
	c, err := l.link(source{path: ownPath, text: text})
	if err != nil {
		return false
	}
	p := printer{types: types}
	again, err := p.print(c.file, c.file.FileDescriptorProto().GetEdition())
	return err == nil && again == text
}

// libraryError shortens an error of the libraries, and removes their prefix.
func libraryError(err error) error {
	if err == nil {
		return nil
	}
	place := ""
	if e, ok := errors.AsType[reporter.ErrorWithPos](err); ok {
		err = e.Unwrap()
		if e.GetPosition().Line > 0 {
			place = fmt.Sprintf("line %d, column %d: ", e.GetPosition().Line, e.GetPosition().Col)
		}
	}
	// The library puts one of two kinds of space behind its prefix.
	text := strings.NewReplacer("proto: ", "", "proto:\u00a0", "").Replace(err.Error())
	if len(text) > 500 {
		text = text[:500] + "..."
	}
	return errors.New(place + strings.ToValidUTF8(text, "?"))
}
