package schemareg

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/schemas/format"
	"github.com/millrace/millrace/internal/schemas/types"
)

const (
	cachedSchemas = 1000    // entries, with those for failures
	cachedBytes   = 8 << 20 // total size of the texts of the schemas and of their imports
	// A failure is remembered for failureLifetime. If the whole registry is unavailable, no request
	// is sent for outageFactor times as long as the failed one took, so a reader is slowed little.
	failureLifetime = 5 * time.Second
	outageFactor    = 10
	// mostImports limits the direct and indirect references of a schema.
	mostImports = 1000
)

// Schema is a parsed schema of the registry.
type Schema struct {
	ID     ID     // the ID by which the schema was requested; Encode names it in the same way
	Number int    // id of the schema, or 0 if the registry has not told it
	Type   string // AVRO, PROTOBUF or JSON
	parsed format.Schema
}

// cache has the schemas by id. An id never gets another schema, so only failures expire.
type cache struct {
	mu      sync.Mutex
	entries map[ID]entry
	bytes   int
	outage  entry // the last failure of the whole registry
}

type entry struct {
	schema  *Schema
	bytes   int
	err     error
	expires time.Time // time at which err expires
}

func (c *cache) get(id ID) (entry, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e, ok := c.entries[id]; ok && (e.err == nil || time.Now().Before(e.expires)) {
		return e, true
	}
	return c.outage, time.Now().Before(c.outage.expires)
}

func (c *cache) put(id ID, e entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if IsUnavailable(e.err) {
		c.outage = e
		return
	}
	if c.entries == nil {
		c.entries = map[ID]entry{}
	}
	c.bytes += e.bytes - c.entries[id].bytes
	c.entries[id] = e
	// The order of a map is random. Unlike LRU, that keeps most hits in a cycle over too many
	// schemas.
	for other, old := range c.entries {
		if len(c.entries) <= cachedSchemas && c.bytes <= cachedBytes {
			break
		}
		if other != id {
			c.bytes -= old.bytes
			delete(c.entries, other)
		}
	}
}

// Schema returns the parsed schema with an id or a GUID.
func (c *Client) Schema(ctx context.Context, id ID) (*Schema, error) {
	if e, ok := c.cache.get(id); ok {
		return e.schema, e.err
	}
	began := time.Now()
	e := c.load(ctx, id)
	if e.err != nil && ctx.Err() != nil {
		return nil, ctx.Err() // says nothing about the schema
	}
	e.expires = time.Now().Add(max(failureLifetime, outageFactor*time.Since(began)))
	c.cache.put(id, e)
	return e.schema, e.err
}

// load reads a schema with its imports, all within the time limit of one call.
func (c *Client) load(ctx context.Context, id ID) entry {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	r := resolver{client: c, root: id, places: map[sr.SchemaReference]int{}, names: map[string]int{}}
	v, err := c.ByID(ctx, id)
	var direct []int
	if err == nil {
		direct, err = r.addImportsOf(WithDeleted(ctx), v)
	}
	for _, place := range direct {
		r.imports[place].Direct = true
	}
	if err != nil && ctx.Err() != nil {
		return entry{err: c.explain(id.String(), ctx.Err())}
	} else if err != nil {
		return entry{err: err}
	}
	kind, ok := types.Named(v.Type)
	if !ok {
		return entry{err: client.NewError(client.Other, CodeInvalidSchema, "%s has the unknown type %s", id, v.Type)}
	}
	parsed, err := kind.Parse(v.Text, r.imports, format.ParseOptions{Origin: format.FromRegistry})
	if err != nil {
		return entry{err: client.NewError(client.Other, CodeInvalidSchema, "%s cannot be parsed: %.1000s", id, err)}
	}
	return entry{schema: &Schema{ID: id, Number: v.ID, Type: v.Type, parsed: parsed}, bytes: r.bytes}
}

// resolver collects the imports of one schema, each after its own imports.
type resolver struct {
	client  *Client
	root    ID
	places  map[sr.SchemaReference]int // index in imports; -1 while the imports of the reference are read
	names   map[string]int             // the place of the first import with each name
	imports []format.Import
	bytes   int
}

// addImportsOf returns the places of the direct imports.
func (r *resolver) addImportsOf(ctx context.Context, v Version) (places []int, err error) {
	r.bytes += len(v.Text)
	if r.bytes > cachedBytes {
		return nil, r.invalid("and its references have more than %d MiB, which is the limit", cachedBytes>>20)
	}
	for _, reference := range v.References {
		place, seen := r.places[reference]
		switch {
		case place < 0:
			return nil, r.invalid("has a cycle of references through %.300s", describeVersion(reference.Subject, reference.Version))
		case seen:
		case len(r.places) == mostImports:
			return nil, r.invalid("has more than %d references, which is the limit", mostImports)
		default:
			r.places[reference] = -1
			if place, err = r.add(ctx, reference); err != nil {
				return nil, err
			}
			r.places[reference] = place
		}
		places = append(places, place)
	}
	return places, nil
}

// add reads an import and returns its place. Only JSON Schema can have two imports with one name.
func (r *resolver) add(ctx context.Context, reference sr.SchemaReference) (place int, err error) {
	imported, err := r.client.version(ctx, reference.Subject, reference.Version)
	if IsMissing(err) {
		return 0, r.invalid("refers to %.300s, which does not exist", describeVersion(reference.Subject, reference.Version))
	} else if err != nil {
		return 0, err
	}
	places, err := r.addImportsOf(ctx, imported)
	if err != nil {
		return 0, err
	}
	if first, taken := r.names[reference.Name]; taken && imported.Type != sr.TypeJSON.String() {
		return first, nil
	}
	r.names[reference.Name] = len(r.imports)
	r.imports = append(r.imports, format.Import{Name: reference.Name, Text: imported.Text, Imports: places})
	return len(r.imports) - 1, nil
}

func (r *resolver) invalid(format string, args ...any) error {
	return client.NewError(client.Other, CodeInvalidSchema, "%s "+format, append([]any{r.root}, args...)...)
}
