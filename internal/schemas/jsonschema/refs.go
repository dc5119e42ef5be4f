package jsonschema

import (
	"cmp"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/schemas/format"
	"github.com/millrace/millrace/internal/schemas/jsontree"
)

// maxURI limits $id and $ref, in bytes, because each relative one is joined with its base.
const maxURI = 2000

// refKeywords are the keywords whose value names another schema.
var refKeywords = [...]string{"$ref", "$dynamicRef", "$recursiveRef"}

// A resource is a document, or a schema with an $id.
type resource struct {
	root    *jsontree.Value
	base    *url.URL
	draft   int // 4, 6, 7, or 2019 for all later ones
	anchors map[string]*jsontree.Value
	// known has the resources of its document, and the document's own references, by URI.
	known map[string]*resource
}

// A resolver finds the targets of references among the schema and its imports. A URI is only a
// name for it.
type resolver struct {
	byURI map[string]*resource
	homes map[*jsontree.Value]*resource // resource of each object with a reference
}

// nowhere returns the base of a document without an $id.
func nowhere() *url.URL { return &url.URL{Scheme: "schema", Path: "/"} }

func newResolver(root *jsontree.Value, imports []format.Import) (*resolver, error) {
	r := &resolver{byURI: map[string]*resource{}, homes: map[*jsontree.Value]*resource{}}
	own := r.addDocument(root, nowhere(), 7)
	documents := make([]*resource, len(imports))
	for i, imp := range imports {
		tree, err := jsontree.ParseSchema(imp.Text)
		if err != nil {
			return nil, fmt.Errorf("in the reference %s: %w", format.Quote(imp.Name), err)
		}
		name, _, _ := strings.Cut(imp.Name, "#")
		uri := join(nowhere(), name)
		if uri == nil {
			continue
		}
		documents[i] = r.addDocument(tree, uri, own.draft)
		register(r.byURI, join(own.base, name), documents[i])
		for _, place := range imp.Imports {
			documents[i].addReference(imports[place].Name, documents[place])
		}
		if imp.Direct {
			own.addReference(name, documents[i])
		}
	}
	return r, nil
}

// addReference gives a name its meaning within a document. target is nil for an invalid name.
func (res *resource) addReference(name string, target *resource) {
	if target != nil {
		name, _, _ = strings.Cut(name, "#")
		register(res.known, join(res.base, name), target)
		register(res.known, join(nowhere(), name), target)
	}
}

// join resolves a URI without a fragment. It returns nil for an invalid or long one.
func join(base *url.URL, text string) *url.URL {
	uri, err := url.Parse(text)
	if err != nil {
		return nil
	}
	if uri = base.ResolveReference(uri); len(uri.String()) > maxURI {
		return nil
	}
	return uri
}

// register keeps the first resource of each URI.
func register(table map[string]*resource, uri *url.URL, res *resource) {
	if uri != nil && table[uri.String()] == nil {
		table[uri.String()] = res
	}
}

func draftOf(v *jsontree.Value, fallback int) int {
	switch uri := v.Get("$schema").Text(); {
	case strings.Contains(uri, "draft-03") || strings.Contains(uri, "draft-04"):
		return 4
	case strings.Contains(uri, "draft-06"):
		return 6
	case strings.Contains(uri, "draft-07"):
		return 7
	case strings.Contains(uri, "/draft/"):
		return 2019
	}
	return fallback
}

func (r *resolver) addDocument(root *jsontree.Value, uri *url.URL, draft int) *resource {
	res := &resource{root, uri, draftOf(root, draft), map[string]*jsontree.Value{}, map[string]*resource{}}
	register(r.byURI, uri, res)
	r.index(root, res)
	return res
}

// index records the identifiers, the anchors and the references in v.
func (r *resolver) index(v *jsontree.Value, res *resource) {
	if v.Kind() == jsontree.Array {
		for _, item := range v.Items() {
			r.index(item, res)
		}
	}
	if v.Kind() != jsontree.Object {
		return
	}
	res = r.identify(v, res)
	for i, key := range v.Keys() {
		switch member := v.Items()[i]; key {
		case "$ref", "$dynamicRef", "$recursiveRef":
			r.homes[v] = res
		case "$anchor", "$dynamicAnchor":
			res.anchors[member.Text()] = v
		case "enum", "const", "default", "examples": // these are data
		case "properties", "patternProperties", "definitions", "$defs", "dependencies", "dependentSchemas":
			for _, sub := range member.Items() {
				r.index(sub, res)
			}
		default:
			r.index(member, res)
		}
	}
}

// identify returns the resource that v belongs to.
func (r *resolver) identify(v *jsontree.Value, res *resource) *resource {
	id := v.Get("$id")
	if id == nil && res.draft == 4 {
		id = v.Get("id")
	}
	// Up to draft 7 the keywords beside $ref have no effect. Generators put an $id there at the root.
	if id.Kind() != jsontree.String || (res.draft <= 7 && v.Get("$ref") != nil && v != res.root) {
		return res
	}
	name, anchor, _ := strings.Cut(id.Text(), "#")
	if uri := join(res.base, name); name != "" && uri != nil {
		if v != res.root {
			res = &resource{root: v, draft: draftOf(v, res.draft), anchors: map[string]*jsontree.Value{}, known: res.known}
		}
		res.base = uri
		register(r.byURI, uri, res)
		register(res.known, uri, res)
	}
	if anchor != "" {
		res.anchors[anchor] = v
	}
	return res
}

// hidesSiblings reports whether the other keywords beside the $ref of v have no effect.
func (r *resolver) hidesSiblings(v *jsontree.Value) bool {
	return v.Get("$ref").Kind() == jsontree.String && r.homes[v] != nil && r.homes[v].draft <= 7
}

// resolve returns the target of a reference in owner. It returns nil for the meta-schema of a
// draft, which then counts as a schema that accepts all values.
func (r *resolver) resolve(owner *jsontree.Value, ref string) (*jsontree.Value, error) {
	res := r.homes[owner]
	if res == nil {
		return nil, fmt.Errorf("%s is inside a value such as a default, which is no schema", format.Quote(ref))
	}
	name, fragment, _ := strings.Cut(ref, "#")
	if name != "" {
		uri := join(res.base, name)
		if uri == nil {
			return nil, fmt.Errorf("%s is not a URI of at most %d bytes", format.Quote(ref), maxURI)
		}
		// A relative name may stand for another schema in each document, so its own names count first.
		bare := cmp.Or(join(nowhere(), name), uri)
		res = cmp.Or(res.known[uri.String()], res.known[bare.String()], r.byURI[uri.String()], r.byURI[bare.String()])
		if res == nil && uri.Host == "json-schema.org" && strings.HasSuffix(uri.Path, "/schema") {
			return nil, nil
		}
		if res == nil {
			return nil, fmt.Errorf("%s is unknown, and files and URLs are not loaded; register that schema, and add a reference with this name",
				format.Quote(name))
		}
	}
	if unescaped, err := url.PathUnescape(fragment); err == nil {
		fragment = unescaped
	}
	target := res.anchors[fragment]
	if fragment == "" || fragment[0] == '/' {
		target = follow(res.root, fragment)
	}
	if target == nil {
		return nil, fmt.Errorf("%s points to nothing", format.Quote(ref))
	}
	return target, nil
}

// follow returns the value at a JSON Pointer (RFC 6901), or nil.
func follow(v *jsontree.Value, pointer string) *jsontree.Value {
	for _, step := range strings.Split(pointer, "/")[1:] {
		if i, err := strconv.Atoi(step); v.Kind() == jsontree.Array && err == nil && i >= 0 && i < len(v.Items()) {
			v = v.Items()[i]
		} else {
			v = v.Get(strings.ReplaceAll(strings.ReplaceAll(step, "~1", "/"), "~0", "~"))
		}
	}
	return v
}
