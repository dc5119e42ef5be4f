package jsonschema

import (
	"slices"

	"github.com/millrace/millrace/internal/schemas/format"
)

// CanRead checks that this schema accepts all values that the writer accepts. It compares keyword
// by keyword, so it refuses some changes that only rearrange the same constraints.
func (s *schema) CanRead(writer format.Schema, lenient bool) []string {
	w, ok := writer.(*schema)
	if !ok {
		return format.OtherType()
	}
	c := checker{lenient: lenient, verdicts: map[pair]verdict{}, flattened: map[*node][]*rules{}, anything: []*rules{{types: allTypes}}}
	c.Enter("$")
	c.compare(s.root, w.root)
	return c.Reasons()
}

// A pair is the question whether reader accepts those values of writer that have one of the types.
type pair struct {
	reader, writer *rules
	types          typeSet
}

type verdict uint8

const (
	unknown  verdict = iota
	accepted         // the pair is accepted, or assumed to be during its comparison, which ends recursion
	refused          // the pair was refused in a trial
	reported
)

type checker struct {
	format.Check
	lenient   bool
	anything  []*rules
	flattened map[*node][]*rules
	verdicts  map[pair]verdict
	assumed   []pair // accepted pairs, which may depend on pairs that are being compared
	failures  int
	trials    int // number of running trials; while there is one, failures are only counted
	depth     int
}

func (c *checker) refuse(rule, message string, args ...any) {
	c.failures++
	if c.trials == 0 {
		c.Refuse(rule, message, args...)
	}
}

// try reports whether a comparison finds no reason. It reports none to the user.
func (c *checker) try(compare func()) bool {
	before := c.failures
	c.trials++
	compare()
	c.trials--
	ok := c.failures == before
	c.failures = before
	return ok
}

func (c *checker) accepts(r, w *node) bool { return c.try(func() { c.compare(r, w) }) }

// flatten returns all rules that a value of n must meet.
func (c *checker) flatten(n *node) []*rules {
	if n.isTrue() {
		return nil
	}
	if list, ok := c.flattened[n]; ok {
		return list
	}
	var list []*rules
	seen, queue := map[*node]bool{n: true}, []*node{n}
	for i := 0; i < len(queue) && c.Spend(1+len(queue[i].all)); i++ {
		if queue[i].own != nil {
			list = append(list, queue[i].own)
		}
		list = append(list, queue[i].unions...)
		for _, part := range queue[i].all {
			if !seen[part] {
				seen[part], queue = true, append(queue, part)
			}
		}
	}
	c.flattened[n] = list
	return list
}

func (c *checker) typesOf(list []*rules) typeSet {
	c.Spend(len(list))
	types := allTypes
	for _, r := range list {
		types &= r.types
	}
	return types
}

func (c *checker) compare(r, w *node) { c.compareLists(c.flatten(r), c.flatten(w), allTypes) }

func (c *checker) compareAt(step string, r, w *node) {
	c.Enter(step)
	c.compare(r, w)
	c.Leave()
}

// anyFrom reports whether ok is true for an index below count. It begins with the likely one.
func (c *checker) anyFrom(likely, count int, ok func(i int) bool) bool {
	for i := 0; i < count && c.Spend(1); i++ {
		if ok((likely + i) % count) {
			return true
		}
	}
	return false
}

// compareLists needs for each rule of the reader one rule of the writer that implies it.
func (c *checker) compareLists(readers, writers []*rules, types typeSet) {
	if types &= c.typesOf(writers); types == 0 {
		return
	}
	if len(writers) == 0 {
		writers = c.anything
	}
	for i := 0; i < len(readers) && c.Spend(1); i++ {
		implies := func(j int) bool { return c.try(func() { c.compareRules(pair{readers[i], writers[j], types}) }) }
		if len(writers) == 1 || (!c.anyFrom(i, len(writers), implies) && !c.hasBranchFor(readers[i], 0, writers, types)) {
			c.compareRules(pair{readers[i], writers[i%len(writers)], types})
		}
	}
}

func (c *checker) compareRules(p pair) {
	switch v := c.verdicts[p]; {
	case v == accepted:
		return
	case v == reported || (v == refused && c.trials > 0):
		c.failures++
		return
	case c.depth > 8*format.MaxDepth:
		c.Spend(format.MaxSteps)
	}
	if !c.Spend(2) {
		return
	}
	failures, assumed := c.failures, len(c.assumed)
	c.verdicts[p], c.assumed = accepted, append(c.assumed, p)
	c.depth++
	switch {
	case p.writer.branches != nil:
		c.compareWithUnion(p)
	case p.reader.branches != nil:
		c.compareUnionWith(p)
	default:
		c.compareKeywords(p.reader, p.writer, p.types)
	}
	c.depth--
	if c.failures == failures {
		return
	}
	// The pairs that were accepted meanwhile may have relied on this one.
	for _, other := range c.assumed[assumed:] {
		if c.verdicts[other] == accepted {
			delete(c.verdicts, other)
		}
	}
	c.assumed, c.verdicts[p] = c.assumed[:assumed], refused
	if c.trials == 0 {
		c.verdicts[p] = reported
	}
}

// hasBranchFor reports whether reader is a union with one branch that accepts all of writers.
func (c *checker) hasBranchFor(reader *rules, likely int, writers []*rules, types typeSet) bool {
	return c.anyFrom(likely, len(reader.branches), func(i int) bool {
		return c.try(func() { c.compareLists(c.flatten(reader.branches[i]), writers, types) })
	})
}

// compareWithUnion needs each branch of the writer to be accepted.
func (c *checker) compareWithUnion(p pair) {
	if p.reader.exclusive && !p.writer.exclusive && len(p.writer.branches) > 1 && c.overlaps(p.reader) {
		c.refuse("COMBINED_TYPE_CHANGED", "the writer has anyOf and the reader oneOf, which refuses a value that matches two branches; keep anyOf")
	}
	for i := 0; i < len(p.writer.branches) && c.Spend(1); i++ {
		if branch := c.flatten(p.writer.branches[i]); !c.hasBranchFor(p.reader, i, branch, p.types) {
			c.compareLists([]*rules{p.reader}, branch, p.types)
		}
	}
}

// overlaps reports whether two branches of a union have a type in common.
func (c *checker) overlaps(union *rules) bool {
	var seen typeSet
	return slices.ContainsFunc(union.branches, func(branch *node) bool {
		types := c.typesOf(c.flatten(branch))
		common := seen & types
		seen |= types
		return common != 0
	})
}

// compareUnionWith needs a branch of the reader for each type of the writer.
func (c *checker) compareUnionWith(p pair) {
	writers := []*rules{p.writer}
	for _, typ := range [...]typeSet{typeNull, typeBoolean, typeNumber, typeString, typeArray, typeObject} {
		if typ &= p.types; typ == 0 || c.hasBranchFor(p.reader, 0, writers, typ) {
			continue
		}
		var candidates []*node
		for _, branch := range p.reader.branches {
			if c.trials == 0 && c.Spend(1) && c.typesOf(c.flatten(branch))&typ != 0 {
				candidates = append(candidates, branch)
			}
		}
		before := c.failures
		if len(candidates) == 1 { // its reasons say more
			c.compareLists(c.flatten(candidates[0]), writers, typ)
			if c.failures > before {
				continue
			}
		}
		c.refuse("SUM_TYPE_NARROWED", "the writer can write a value of the type %v that no branch of the reader's union accepts; keep its branch", typ)
	}
}
