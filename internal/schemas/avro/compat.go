package avro

import (
	"slices"

	"github.com/millrace/millrace/internal/schemas/format"
	"github.com/millrace/millrace/internal/schemas/jsontree"
)

// CanRead applies the resolution rules of Avro's specification. Like Java it ignores logical types.
// The rules have the names that Java's SchemaCompatibility gives them.
func (s *schema) CanRead(writer format.Schema, _ bool) []string {
	w, ok := writer.(*schema)
	if !ok {
		return format.OtherType()
	}
	c := checker{seen: map[[2]*node]bool{}}
	if s.root.kind.isNamed() {
		c.Enter(s.root.name.short)
	}
	c.compare(s.root, w.root)
	return c.Reasons()
}

type checker struct {
	format.Check
	seen map[[2]*node]bool // pairs of named types; each is compared once, which ends recursion
}

func (c *checker) compare(r, w *node) {
	if !c.Spend(1) {
		return
	}
	switch {
	case w.kind == kindUnion:
		for _, branch := range w.branches {
			c.compare(r, branch)
		}
	case r.kind == kindUnion:
		if branch := c.branchFor(r, w); branch != nil {
			c.compare(branch, w)
		} else {
			c.Refuse("MISSING_UNION_BRANCH", "the writer can write %s, but the reader has %s; add that type to the union", w.describe(), r.describe())
		}
	case r.kind != w.kind:
		if !promotes(w.kind, r.kind) {
			c.Refuse("TYPE_MISMATCH", "the writer can write %s, which the reader cannot read as %s; keep the type, or add a new field with a default",
				w.describe(), r.describe())
		}
	case r.item != nil:
		c.Enter("[]")
		c.compare(r.item, w.item)
		c.Leave()
	case r.kind.isNamed() && !c.seen[[2]*node{r, w}]:
		c.seen[[2]*node{r, w}] = true
		c.compareNamed(r, w)
	}
}

func promotes(from, to kind) bool {
	switch to {
	case kindLong:
		return from == kindInt
	case kindFloat:
		return from == kindInt || from == kindLong
	case kindDouble:
		return from == kindInt || from == kindLong || from == kindFloat
	case kindBytes:
		return from == kindString
	case kindString:
		return from == kindBytes
	}
	return false
}

func (c *checker) namesMatch(r, w *node) bool {
	return r.name.short == w.name.short || (c.Spend(len(r.aliases)) && slices.Contains(r.aliases, w.name))
}

// branchFor returns the branch of a union with which a reader reads w, or nil.
func (c *checker) branchFor(union, w *node) *node {
	if i, ok := union.index[w.label()]; ok && union.branches[i].kind == w.kind {
		return union.branches[i]
	}
	for _, branch := range union.branches {
		if !c.Spend(1) {
			break
		}
		if promotes(w.kind, branch.kind) || (branch.kind == w.kind && c.namesMatch(branch, w)) {
			return branch
		}
	}
	return nil
}

func (c *checker) compareNamed(r, w *node) {
	if !c.namesMatch(r, w) {
		c.Refuse("NAME_MISMATCH", `the writer has %s and the reader %s; keep the name, or add the writer's name to the reader's "aliases"`,
			w.describe(), r.describe())
	}
	switch r.kind {
	case kindFixed:
		if r.size != w.size {
			c.Refuse("FIXED_SIZE_MISMATCH", "%s has %d bytes for the writer and %d for the reader; keep the size", r.describe(), w.size, r.size)
		}
	case kindEnum:
		if r.source.Get("default").Kind() == jsontree.String || !c.Spend(len(w.symbols)) {
			return
		}
		for _, symbol := range w.symbols {
			if _, ok := r.index[symbol]; !ok {
				c.Refuse("MISSING_ENUM_SYMBOLS", `the reader's %s lacks the symbol %s; add it, or give the reader's enum a "default"`,
					r.describe(), format.Quote(symbol))
			}
		}
	default:
		for i := 0; i < len(r.fields) && c.Spend(1+len(r.fields[i].aliases)); i++ {
			c.compareField(&r.fields[i], w)
		}
	}
}

func (c *checker) compareField(f *field, writer *node) {
	c.Enter(f.name)
	defer c.Leave()
	at, found := writer.index[f.name]
	for i := 0; !found && i < len(f.aliases); i++ {
		at, found = writer.index[f.aliases[i]]
	}
	if found {
		c.compare(f.typ, writer.fields[at].typ)
	} else if f.defaultValue == nil {
		c.Refuse("READER_FIELD_MISSING_DEFAULT_VALUE", `the reader has this field and the writer does not; give the field a "default"`)
	}
}
