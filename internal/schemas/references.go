package schemas

import (
	"github.com/millrace/millrace/internal/schemas/format"
)

// resolver collects the imports of a schema. It finds them only in the state.
type resolver struct {
	state   *State
	of      *Schema
	imports []format.Import
	bytes   int
	// depths has the longest chain of references below each visited name, or -1 while that is visited.
	// The first reference with a name wins.
	depths map[string]int
}

// importsOf returns the direct and indirect imports of a schema, each after its own. Soft-deleted
// versions count, because records with the schema may still exist.
func (d *decision) importsOf(s *Schema) ([]format.Import, error) {
	if len(s.References) == 0 {
		return nil, nil
	}
	r := resolver{state: d.state, of: s, depths: map[string]int{}}
	_, err := r.visit(s.References, 0)
	return r.imports, err
}

// visit adds references that are at a depth, and returns their longest chain.
func (r *resolver) visit(references []Reference, depth int) (longest int, err error) {
	for _, ref := range references {
		below, seen := r.depths[ref.Name]
		if below < 0 {
			// The name is being resolved. A schema may import its own earlier version in this way.
			continue
		}
		if depth+below >= maxDepth {
			return 0, Errorf(InvalidSchema, "Invalid schema: the references at %q are nested more than %d deep.", ref.Name, maxDepth)
		}
		if !seen {
			if below, err = r.add(ref, depth); err != nil {
				return 0, err
			}
		}
		longest = max(longest, below+1)
	}
	return longest, nil
}

func (r *resolver) add(ref Reference, depth int) (below int, err error) {
	v, found := r.state.version(ref.Subject, ref.Version)
	switch {
	case !found:
		return 0, errNoReference(ref)
	case v.Type != r.of.Type:
		return 0, Errorf(InvalidSchema, "Invalid schema: the reference %q names a schema of the type %s, not %s.", ref.Name, v.Type, r.of.Type)
	}
	r.depths[ref.Name] = -1
	if r.bytes += len(v.Text); len(r.depths) > maxImports || r.bytes > maxImportBytes {
		return 0, Errorf(TooLarge, "The schema refers to more than %d schemas or %d MiB of text, directly and indirectly.", maxImports, maxImportBytes>>20)
	}
	if below, err = r.visit(v.References, depth+1); err != nil {
		return 0, err
	}
	r.depths[ref.Name] = below
	r.imports = append(r.imports, format.Import{Name: ref.Name, Text: v.Text})
	return below, nil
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
	p, err := t.Parse(s.Text, imports, format.ParseOptions{Strict: true, Origin: d.originOf(s)})
	if err != nil {
		return nil, errInvalid(s, err)
	}
	return p, nil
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
