package jsonschema

import (
	"strings"

	"github.com/millrace/millrace/internal/schemas/jsontree"
)

// A node is a schema in the form that all drafts share. A nil node accepts all values.
type node struct {
	own        *rules   // nil if the schema has no such keyword
	unions     []*rules // anyOf and oneOf
	all        []*node  // allOf and the target of $ref
	hasDefault bool
}

// rules are either a union, or all other keywords of a schema.
type rules struct {
	branches  []*node // not empty in a union
	exclusive bool    // the union is a oneOf

	types      typeSet
	enum       map[string]bool // canonical texts; nil allows all values
	enumValues []*jsontree.Value

	minimum, maximum []bound // an inclusive and an exclusive one may both be there
	multipleOf       *bound

	length  count
	pattern *pattern

	tuple            []*node
	items            *node // schema of the items behind the tuple
	unevaluatedItems *node
	itemCount        count
	uniqueItems      bool
	contains         *node
	containsCount    count

	properties            members
	patterns              []*pattern // patterns of patternProperties
	patternProperties     members
	additional            *node
	unevaluatedProperties *node
	propertyNames         *node
	propertyCount         count
	required              []string
	dependentRequired     []dependency
	dependentSchemas      members

	not, condition, then, otherwise *node

	owner *node // the whole schema; unevaluatedItems and unevaluatedProperties depend on all its parts
}

// members are schemas by name, in the order of the text.
type members struct {
	names  []string
	byName map[string]*node
}

// A dependency says that an object with one property needs another.
type dependency struct{ present, needed string }

type bound struct {
	value     jsontree.Decimal
	text      string
	exclusive bool
}

// A count has the limits for a number of characters, items or properties.
type count struct {
	min, max int64
	hasMax   bool
}

// A typeSet has a bit for each type. A number is an integer or a fraction.
type typeSet uint8

const (
	typeNull typeSet = 1 << iota
	typeBoolean
	typeInteger
	typeFraction
	typeString
	typeArray
	typeObject

	typeNumber = typeInteger | typeFraction
	allTypes   = typeObject<<1 - 1
)

var typeNames = [...]struct {
	name string
	set  typeSet
}{
	{"null", typeNull}, {"boolean", typeBoolean}, {"number", typeNumber}, {"integer", typeInteger},
	{"string", typeString}, {"array", typeArray}, {"object", typeObject},
}

func (t typeSet) String() string {
	if t&typeFraction != 0 {
		t |= typeInteger
	}
	var names []string
	for _, typ := range typeNames {
		if t&typ.set == typ.set {
			names, t = append(names, typ.name), t&^typ.set
		}
	}
	if names == nil {
		return "nothing"
	}
	return strings.Join(names, " or ")
}

func typeOf(v *jsontree.Value) typeSet {
	switch v.Kind() {
	case jsontree.Null:
		return typeNull
	case jsontree.Bool:
		return typeBoolean
	case jsontree.String:
		return typeString
	case jsontree.Array:
		return typeArray
	case jsontree.Object:
		return typeObject
	}
	if d, _ := v.Decimal(); d.IsInteger() {
		return typeInteger
	}
	return typeFraction
}

// isFalse reports whether the schema plainly accepts no value.
func (n *node) isFalse() bool { return n != nil && n.own != nil && n.own.types == 0 }

// isTrue reports whether the schema plainly accepts all values.
func (n *node) isTrue() bool {
	return n == nil || (n.own == nil && len(n.unions) == 0 && len(n.all) == 0)
}

// inPlace returns the schemas that apply to the same value as n. Some may be nil.
func (n *node) inPlace() []*node {
	nodes := append([]*node(nil), n.all...)
	for _, union := range n.unions {
		nodes = append(nodes, union.branches...)
	}
	if r := n.own; r != nil {
		nodes = append(nodes, r.not, r.condition, r.then, r.otherwise)
		for _, name := range r.dependentSchemas.names {
			nodes = append(nodes, r.dependentSchemas.byName[name])
		}
	}
	return nodes
}
