package schemas

import (
	"net/url"

	"github.com/millrace/millrace/internal/schemas/format"
)

// resolver collects the imports of a schema. It finds them only in the state.
type resolver struct {
	state   *State
	of      *Schema
	imports []format.Import
	bytes   int
	visited map[Reference]visited // resolved references by identity
	open    map[Reference]bool    // the identities that are being resolved, without their versions
}

// visited is a reference that has been resolved.
type visited struct {
	place int // index in imports
	below int // the longest chain of references below it
}

// importsOf returns the direct and indirect imports of a schema, each after its own. Soft-deleted
// versions count, because records with the schema may still exist.
func (d *decision) importsOf(s *Schema) ([]format.Import, error) {
	if len(s.References) == 0 {
		return nil, nil
	}
	r := resolver{state: d.state, of: s, visited: map[Reference]visited{}, open: map[Reference]bool{}}
	places, _, err := r.visit(s.References, 0)
	for _, place := range places {
		r.imports[place].Direct = true
	}
	return r.imports, err
}

// identity returns the parts of a reference that tell imports apart. Avro and Protobuf have one set
// of names, in which the first reference with a name wins.
func (r *resolver) identity(ref Reference) Reference {
	if r.of.Type == jsonSchema {
		return ref
	}
	return Reference{Name: ref.Name}
}

// visit adds references that are at a depth. It returns their places, and their longest chain.
func (r *resolver) visit(references []Reference, depth int) (places []int, longest int, err error) {
	for _, ref := range references {
		anyVersion := r.identity(Reference{Name: ref.Name, Subject: ref.Subject})
		if r.open[anyVersion] {
			continue // a schema may import its own earlier version
		}
		v, seen := r.visited[r.identity(ref)]
		if depth+v.below >= maxDepth {
			return nil, 0, Errorf(InvalidSchema, "Invalid schema: the references at %q are nested more than %d deep.", ref.Name, maxDepth)
		}
		if !seen {
			r.open[anyVersion] = true
			if v, err = r.add(ref, depth); err != nil {
				return nil, 0, err
			}
			delete(r.open, anyVersion)
			r.visited[r.identity(ref)] = v
		}
		places = append(places, v.place)
		longest = max(longest, v.below+1)
	}
	return places, longest, nil
}

func (r *resolver) add(ref Reference, depth int) (visited, error) {
	v, found := r.state.version(ref.Subject, ref.Version)
	switch {
	case !found:
		return visited{}, errNoReference(ref)
	case v.Type != r.of.Type:
		return visited{}, Errorf(InvalidSchema, "Invalid schema: the reference %q names a schema of the type %s, not %s.", ref.Name, v.Type, r.of.Type)
	}
	r.bytes += len(v.Text)
	if len(r.visited)+len(r.open) > maxImports || r.bytes > maxImportBytes {
		return visited{}, Errorf(TooLarge, "The schema refers to more than %d schemas or %d MiB of text, directly and indirectly.",
			maxImports, maxImportBytes>>20)
	}
	places, below, err := r.visit(v.References, depth+1)
	if err != nil {
		return visited{}, err
	}
	r.imports = append(r.imports, format.Import{Name: ref.Name, Text: v.Text, Imports: places})
	return visited{len(r.imports) - 1, below}, nil
}

func errNoReference(ref Reference) error {
	return Errorf(InvalidSchema, "Invalid schema: the reference %q names version %d of the subject '%s', which does not exist. Register that first.",
		ref.Name, ref.Version, ref.Subject)
}

// typeOf returns the type of a schema.
func (d *decision) typeOf(s *Schema) (format.Type, error) {
	t, ok := d.Parser.types(s.Type)
	if !ok {
		return nil, Errorf(InvalidSchema, "Invalid schema: the schemaType %.40q is not AVRO, PROTOBUF or JSON.", s.Type)
	}
	return t, nil
}

// originOf returns the origin of the text of a schema. Only Protobuf depends on it.
func (d *decision) originOf(s *Schema) format.Origin {
	switch {
	case s.Type != protobuf:
		return format.FromAnyClient
	case !s.proposed:
		return format.FromRegistry
	case d.Origin == format.FromJava && d.Normalize: // a setting of the registry does not change the client
		return format.FromJavaNormalizing
	}
	return d.Origin
}

// parse parses a schema with its imports, without the strict checks.
func (d *decision) parse(s *Schema) (*parsed, error) {
	t, err := d.typeOf(s)
	if err != nil {
		return nil, err
	}
	imports, err := d.importsOf(s)
	if err != nil {
		return nil, err
	}
	p, err := d.Parser.parse(t, s.Text, d.originOf(s), imports, func() error { return d.begin(LookUpWork, sizeOf(s, imports)) })
	if err != nil {
		return nil, errInvalid(s, err)
	}
	return p, nil
}

// parseNew parses a schema with the checks that new schemas must pass.
func (d *decision) parseNew(s *Schema) (format.Schema, error) {
	t, err := d.typeOf(s)
	if err != nil {
		return nil, err
	}
	for _, ref := range s.References {
		if v, found := d.state.version(ref.Subject, ref.Version); !found || v.Deleted {
			return nil, errNoReference(ref)
		}
	}
	imports, err := d.importsOf(s)
	if err != nil {
		return nil, err
	}
	if err := d.begin(CheckWork, sizeOf(s, imports)); err != nil {
		return nil, err
	}
	validate := d.effectiveConfig(d.Subject).Validate
	o := format.ParseOptions{Strict: validate == nil || *validate, Origin: d.originOf(s)}
	p, err := t.Parse(s.Text, imports, o)
	if err == nil {
		return p, nil
	}
	if o.Strict {
		if _, lenientErr := t.Parse(s.Text, imports, format.ParseOptions{Origin: o.Origin}); lenientErr == nil {
			return nil, Errorf(InvalidSchema,
				`%v. To accept such schemas, send {"validateNewSchemas":false} to PUT /config/%s, or to PUT /config for all subjects.`,
				errInvalid(s, err), url.PathEscape(d.Subject))
		}
	}
	return nil, errInvalid(s, err)
}

func sizeOf(s *Schema, imports []format.Import) int {
	size := len(s.Text)
	for _, i := range imports {
		size += len(i.Text)
	}
	return size
}

func errInvalid(s *Schema, err error) error {
	return Errorf(InvalidSchema, "Invalid schema of the type %s: %v", s.Type, err)
}
