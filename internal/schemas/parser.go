package schemas

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"sync"

	"github.com/millrace/millrace/internal/base/list"
	"github.com/millrace/millrace/internal/schemas/format"
)

// digest is a SHA-256.
type digest [sha256.Size]byte

// A Parser parses schemas, and keeps those that were used last. It is safe for concurrent use, and
// holds no lock while it parses.
type Parser struct {
	types    func(name string) (format.Type, bool)
	maxBytes int

	mu     sync.Mutex
	cached map[digest]*parsed // schemas by type, origin, text and imports
	recent list.List[parsed]  // the least recently used comes first
	bytes  int
}

// parsed is an entry of the cache.
type parsed struct {
	format.Schema
	keys [2]func() digest // digests of Key, without and with normalisation

	source digest
	bytes  int
	link   list.Link[parsed]
}

// A parsed schema is estimated at so many bytes, plus so many for each byte of its text and imports.
const (
	parsedBytes   = 4 << 10
	parsedPerByte = 24
)

// NewParser returns a Parser for the types that the func finds, whose cache has about maxBytes.
func NewParser(types func(name string) (format.Type, bool), maxBytes int) *Parser {
	return &Parser{types: types, maxBytes: maxBytes, cached: map[digest]*parsed{}}
}

// parse parses a schema without the strict checks. It calls before unless the schema is cached.
func (p *Parser) parse(t format.Type, text string, origin format.Origin, imports []format.Import, before func() error) (*parsed, error) {
	hash, size := sha256.New(), 0
	add := func(s string) {
		hash.Write(binary.BigEndian.AppendUint32(nil, uint32(len(s))))
		_, _ = io.WriteString(hash, s) // a hash does not fail
		size += len(s)
	}
	add(t.Name())
	hash.Write([]byte{byte(origin)})
	add(text)
	for _, i := range imports {
		add(i.Name)
		add(i.Text)
		add(fmt.Sprint(i.Direct, i.Imports))
	}
	source := digest(hash.Sum(nil))
	if known := p.find(source); known != nil {
		return known, nil
	}
	if err := before(); err != nil {
		return nil, err
	}
	schema, err := t.Parse(text, imports, format.ParseOptions{Origin: origin})
	if err != nil {
		return nil, err
	}
	s := &parsed{Schema: schema, source: source, bytes: parsedBytes + parsedPerByte*size}
	for i := range s.keys {
		s.keys[i] = sync.OnceValue(func() digest { return sha256.Sum256([]byte(schema.Key(i == 1))) })
	}
	p.keep(s)
	return s, nil
}

func (p *Parser) find(source digest) *parsed {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.cached[source]
	if s != nil {
		p.recent.Remove(&s.link)
		p.recent.PushBack(s, &s.link)
	}
	return s
}

func (p *Parser) keep(s *parsed) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cached[s.source] != nil || s.bytes > p.maxBytes {
		return
	}
	p.cached[s.source], p.bytes = s, p.bytes+s.bytes
	p.recent.PushBack(s, &s.link)
	for p.bytes > p.maxBytes {
		old := p.recent.Pop()
		delete(p.cached, old.source)
		p.bytes -= old.bytes
	}
}
