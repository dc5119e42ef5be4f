// Package schemas has the state and the decisions of the schema registry. It is pure: it starts no
// goroutine, reads no clock and does no I/O.
//
// A State changes only by Apply, which takes a record of the topic _schemas and parses no schema.
// Decide reads a State and returns a response, and the records that must be durable before that
// response is sent. So a State shows nothing that is not in the log.
//
// Decide may parse for a long time, and holds no lock meanwhile. The records of a decision are
// therefore valid only if the state has had no other record since before Decide began.
package schemas

import (
	"cmp"
	"crypto/md5"
	"encoding/binary"
	"encoding/hex"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
)

// Topic is the name of the topic in which the registry is stored.
const Topic = "_schemas"

// Limits of requests and of the registry. docs/limits.md lists them.
const (
	MaxBody        = 1 << 20   // bytes of a request
	MaxResponse    = 32 << 20  // bytes of a list of versions
	maxRecord      = 1_000_000 // bytes of key and value; Kafka's default limit of a batch holds them
	maxSubject     = 1024      // bytes of a name
	maxReferences  = 100       // direct references of a schema
	maxImports     = 1000      // direct and indirect references
	maxImportBytes = 8 << 20   // total size of the text of the imports
	maxDepth       = 32        // depth of references
	maxVersions    = 10_000    // versions of a subject, including soft-deleted ones
	maxReasons     = 100       // reasons why a schema is incompatible
)

// Types of schemas.
const (
	avro       = "AVRO" // type of a schema that names none
	protobuf   = "PROTOBUF"
	jsonSchema = "JSON"
)

// A Schema is the content of a version. It is immutable, and versions with one id share it.
type Schema struct {
	ID         int32
	GUID       GUID
	Type       string
	Text       string
	References []Reference
	Metadata   *Metadata // nil if there is none
	// ruleSet is JSON. Only records of another registry have it.
	ruleSet string
	// proposed marks the schema of a request, whose text may be stored in another form.
	proposed bool
	// keys has the digests of format.Schema.Key, without and with normalisation. They are computed at
	// their first use, so that a look-up need not parse the versions of its subject again.
	keys [2]atomic.Pointer[digest]
}

// A Reference gives a version of a subject the name by which a schema imports it.
type Reference struct {
	Name    string `json:"name"`
	Subject string `json:"subject"`
	Version int32  `json:"version"`
}

// Metadata is stored with a schema and returned. The registry does not act on it.
type Metadata struct {
	Tags       map[string][]string `json:"tags,omitempty"`
	Properties map[string]string   `json:"properties,omitempty"`
	Sensitive  []string            `json:"sensitive,omitempty"`
}

// sorted sorts the sets of the metadata in place. It returns nil for empty metadata.
func (m *Metadata) sorted() *Metadata {
	if m == nil || len(m.Tags)+len(m.Properties)+len(m.Sensitive) == 0 {
		return nil
	}
	for path, tags := range m.Tags {
		slices.Sort(tags)
		m.Tags[path] = slices.Compact(tags)
	}
	slices.Sort(m.Sensitive)
	m.Sensitive = slices.Compact(m.Sensitive)
	return m
}

func (m *Metadata) equal(o *Metadata) bool {
	if m == nil || o == nil {
		return m == o
	}
	return maps.EqualFunc(m.Tags, o.Tags, slices.Equal) && maps.Equal(m.Properties, o.Properties) && slices.Equal(m.Sensitive, o.Sensitive)
}

// has reports whether there is metadata, and whether it has all the properties.
func (m *Metadata) has(properties map[string]string) bool {
	if m == nil {
		return false
	}
	for name, wanted := range properties {
		if value, ok := m.Properties[name]; !ok || value != wanted {
			return false
		}
	}
	return true
}

// texts returns the strings of the metadata in the order in which the GUID covers them.
func (m *Metadata) texts() (all []string) {
	for _, path := range slices.Sorted(maps.Keys(m.Tags)) {
		all = append(append(all, path), m.Tags[path]...)
	}
	for _, name := range slices.Sorted(maps.Keys(m.Properties)) {
		all = append(all, name, m.Properties[name])
	}
	return append(all, m.Sensitive...)
}

// sameContent reports whether two schemas differ at most in their id.
func (s *Schema) sameContent(o *Schema) bool {
	return s.Type == o.Type && s.Text == o.Text && slices.Equal(s.References, o.References) && s.Metadata.equal(o.Metadata) && s.ruleSet == o.ruleSet
}

// bytes estimates the memory of the schema.
func (s *Schema) bytes() int {
	n := 256 + len(s.Text) + len(s.ruleSet)
	if s.Metadata != nil {
		n += 512
		for _, text := range s.Metadata.texts() {
			n += 48 + len(text)
		}
	}
	return n
}

func sortedReferences(list []Reference) []Reference {
	return slices.SortedFunc(slices.Values(list), func(a, b Reference) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.Subject, b.Subject), cmp.Compare(a.Version, b.Version))
	})
}

// sameReferences compares references in any order.
func sameReferences(a, b []Reference) bool {
	return len(a) == len(b) && (slices.Equal(a, b) || slices.Equal(sortedReferences(a), sortedReferences(b)))
}

// A GUID names a schema by its content, so it is the same in each registry.
type GUID [16]byte

// contentGUID returns the MD5 of text, references and metadata. Clients expect that hash. The
// registry does not rely on it, and compares the content of schemas with equal GUIDs.
func (s *Schema) contentGUID() GUID {
	b := append(make([]byte, 0, 4<<10), s.Text...) // usual schemas stay on the stack
	for _, r := range s.References {
		b = binary.BigEndian.AppendUint32(append(append(b, r.Name...), r.Subject...), uint32(r.Version))
	}
	if s.Metadata != nil {
		b = append(b, 1)
		for _, text := range s.Metadata.texts() {
			b = append(b, text...)
		}
	}
	return md5.Sum(b)
}

// ParseGUID reads a GUID in the form of a UUID.
func ParseGUID(text string) (g GUID, ok bool) {
	digits := strings.ReplaceAll(text, "-", "")
	if len(digits) != 2*len(g) {
		return g, false
	}
	_, err := hex.Decode(g[:], []byte(digits))
	return g, err == nil
}

func (g GUID) appendTo(dst []byte) []byte {
	dst = hex.AppendEncode(dst, g[:4])
	for _, part := range [][]byte{g[4:6], g[6:8], g[8:10], g[10:]} {
		dst = hex.AppendEncode(append(dst, '-'), part)
	}
	return dst
}

// String returns the GUID in the form of a UUID.
func (g GUID) String() string { return string(g.appendTo(nil)) }

// A Version is a schema in a subject.
type Version struct {
	*Schema
	Subject string
	Number  int32
	Deleted bool // soft-deleted
}
