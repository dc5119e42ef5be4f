package schemafile

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/millrace/millrace/internal/client/schemareg"
)

// Linker finds the references of a file. An imported file of Protobuf belongs to the subject with
// the name of the import, as with Confluent's serializers. A $ref is relative to the file that has
// it, so a file of JSON Schema belongs to the subject with its path from the first file.
type Linker struct {
	Registry *schemareg.Client
	Given    []sr.SchemaReference // references that the user has given; they take precedence over files
	// Added gets each imported file that was registered. If it is nil, Link changes nothing, and an
	// import that is not registered is an error.
	Added func(path string, v schemareg.Version)

	root   File
	given  map[string]sr.SchemaReference // references by name, with the numbers of their versions
	linked map[target]schemareg.Version  // the version is 0 while its own imports are linked
	paths  map[string]string             // paths of the imports of Protobuf, by name
	// namesAreSubjects makes the name of each $ref its subject, as release 0.4.0 did.
	namesAreSubjects bool
}

// A target is an imported file with its subject.
type target struct {
	name    string // the name as the importer has it
	path    string // "" if there is no such file
	subject string
}

// Link returns the schema of a file with its references.
func (l *Linker) Link(ctx context.Context, f File) (sr.Schema, error) {
	l.root = f
	l.given = map[string]sr.SchemaReference{}
	l.linked = map[target]schemareg.Version{}
	l.paths = map[string]string{}
	for _, r := range l.Given {
		v, err := l.Registry.Version(ctx, r.Subject, r.Version)
		if err != nil {
			return sr.Schema{}, err
		}
		r.Version = v.Version
		l.given[r.Name] = r
	}
	s, err := l.link(ctx, f)
	for _, r := range l.Given {
		if r = l.given[r.Name]; !slices.Contains(s.References, r) {
			s.References = append(s.References, r)
		}
	}
	return s, err
}

func (l *Linker) link(ctx context.Context, f File) (sr.Schema, error) {
	s := sr.Schema{Schema: f.Text, Type: f.Type}
	names := importsOf(f)
	for _, name := range names {
		if r, given := l.given[name]; given {
			s.References = append(s.References, r)
			continue
		}
		t, needed, err := l.find(f, name)
		if err != nil {
			return s, err
		} else if !needed {
			continue
		}
		v, known := l.linked[t]
		if known && v.Version == 0 {
			return s, invalid("a registry cannot store a cycle of imports", "%s imports %s, which imports it", f.Path, name)
		}
		if !known {
			l.linked[t] = v
			if v, err = l.versionOf(ctx, f, t); err != nil {
				return s, err
			}
			l.linked[t] = v
		}
		s.References = append(s.References, sr.SchemaReference{Name: name, Subject: v.Subject, Version: v.Version})
		// Confluent's clients put all direct and indirect references into one table, in which they
		// search the path from the first file.
		if v.Subject == name {
			continue
		}
		fromRoot := sr.SchemaReference{Name: l.pathFromRoot(t.path), Subject: v.Subject, Version: v.Version}
		if !slices.Contains(names, fromRoot.Name) && !slices.Contains(s.References, fromRoot) {
			s.References = append(s.References, fromRoot)
		}
	}
	return s, nil
}

// versionOf returns the version that has an imported file. Without a file it returns the latest
// one of the subject.
func (l *Linker) versionOf(ctx context.Context, importer File, t target) (schemareg.Version, error) {
	if t.path == "" {
		v, err := l.Registry.Version(ctx, t.subject, schemareg.Latest)
		if schemareg.IsMissing(err) {
			err = invalid("put the file beside it, or use millrace schema add with --reference NAME=SUBJECT",
				"%s imports %s, which is neither a file nor a subject", importer.Path, t.name)
		}
		v.Subject = t.subject
		return v, err
	}
	f, err := Read(t.path, importer.Type.String())
	if err != nil {
		return schemareg.Version{}, err
	}
	// Files that release 0.4.0 has registered with all their imports keep their ids.
	if f.Type == sr.TypeJSON && !l.namesAreSubjects && importer.Path == l.root.Path && len(importsOf(f)) > 0 {
		old := Linker{Registry: l.Registry, root: l.root, given: l.given, linked: map[target]schemareg.Version{}, namesAreSubjects: true}
		if v, err := old.versionOf(ctx, importer, t); err == nil || schemareg.IsUnavailable(err) {
			return v, err
		}
	}
	s, err := l.link(ctx, f)
	if err != nil {
		return schemareg.Version{}, err
	}
	v, err := l.register(ctx, importer, t, s)
	v.Subject = t.subject
	return v, err
}

func (l *Linker) register(ctx context.Context, importer File, t target, s sr.Schema) (schemareg.Version, error) {
	if l.Added == nil {
		v, err := l.Registry.Lookup(ctx, t.subject, s)
		if schemareg.IsMissing(err) {
			err = &Error{"unregistered_import",
				fmt.Sprintf("%s cannot be checked: it imports %s, which is not a version of the subject %q", importer.Path, t.path, t.subject),
				"check and add that file first, with that subject"}
		}
		return v, err
	}
	v, added, err := l.Registry.Register(ctx, t.subject, s)
	if added && err == nil {
		l.Added(t.path, v)
	}
	return v, err
}

// find returns the target of an import, and whether the import needs a reference. The registry
// knows the built-in files, and a $ref may name a part of its own schema.
func (l *Linker) find(importer File, name string) (t target, needed bool, err error) {
	if importer.Type == sr.TypeJSON {
		t = l.findRef(importer, name)
		if l.namesAreSubjects {
			t.subject = name
		}
		return t, t.path != "" && !sameFile(t.path, importer.Path), nil
	}
	if isBuiltIn(name) {
		return t, false, nil
	}
	path := l.findImport(importer, name)
	first, known := l.paths[name]
	switch {
	case !known:
		l.paths[name] = path
	case first == "" && path == "":
	case path == "", sameFile(first, path):
		path = first
	default:
		return t, false, invalid("import each file by its path from the root of the source tree",
			"%s imports %s, which is %s for this file and another schema for an earlier one; Protobuf allows one file for each name",
			importer.Path, name, path)
	}
	return target{name, path, name}, true, nil
}

// findImport returns the path of an import of Protobuf, or "". An import is relative to the root of
// a source tree, so the directory of the first file and those above it are searched, too.
func (l *Linker) findImport(importer File, name string) string {
	// The file is sent to the registry, so a name must not lead to other files than schemas.
	if !filepath.IsLocal(name) || filepath.Ext(name) != ".proto" {
		return ""
	}
	dirs := []string{filepath.Dir(importer.Path)}
	dir, _ := filepath.Abs(filepath.Dir(l.root.Path)) // after an error only the working directory is searched
	for ; !slices.Contains(dirs[1:], dir); dir = filepath.Dir(dir) {
		dirs = append(dirs, dir)
	}
	for _, dir := range dirs {
		if path := filepath.Join(dir, name); isFile(path) {
			return path
		}
	}
	return ""
}

// findRef returns the target of a $ref. It has no path unless the name leads to a schema's file.
func (l *Linker) findRef(importer File, name string) target {
	path := filepath.Join(filepath.Dir(importer.Path), name)
	if unescaped, err := url.PathUnescape(name); err == nil && !isFile(path) {
		path = filepath.Join(filepath.Dir(importer.Path), unescaped)
	}
	if filepath.IsAbs(name) || filepath.Ext(name) != ".json" || !isFile(path) {
		return target{}
	}
	subject := l.pathFromRoot(path)
	if filepath.IsLocal(subject) {
		if sameFile(filepath.Dir(importer.Path), filepath.Dir(l.root.Path)) && filepath.IsLocal(name) {
			subject = name
		}
		return target{name, path, subject}
	}
	// The file is sent to the registry, so a name must not lead to other files than schemas.
	if f, err := Read(path, ""); err != nil || f.Type != sr.TypeJSON {
		return target{}
	}
	for strings.HasPrefix(subject, "../") {
		subject = strings.TrimPrefix(subject, "../")
	}
	return target{name, path, subject}
}

// pathFromRoot returns a path relative to the directory of the first file.
func (l *Linker) pathFromRoot(path string) string {
	from, _ := filepath.Abs(filepath.Dir(l.root.Path)) // without a working directory no file was found
	to, _ := filepath.Abs(path)
	relative, _ := filepath.Rel(from, to) // both are absolute
	return filepath.ToSlash(relative)
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

func sameFile(a, b string) bool {
	first, errFirst := os.Stat(a)
	second, errSecond := os.Stat(b)
	return errFirst == nil && errSecond == nil && os.SameFile(first, second)
}
