// Package ordered has a set of strings that can be visited in order, a few at a time. The position
// of such a walk is a string, so the set may change between two steps.
package ordered

import (
	"slices"
	"sort"
)

// maxChunk limits the strings that an insertion or a deletion moves.
const maxChunk = 128

// Set is a set of strings. The zero value is empty.
type Set struct {
	chunks [][]string // no chunk is empty; keys ascend within and across chunks
}

// find returns the chunk that holds the key or would hold it, and the position in that chunk. The
// set must not be empty.
func (s *Set) find(key string) (chunk, at int, found bool) {
	chunk = max(0, sort.Search(len(s.chunks), func(i int) bool { return s.chunks[i][0] > key })-1)
	at, found = slices.BinarySearch(s.chunks[chunk], key)
	return chunk, at, found
}

// Add adds a key unless the set has it.
func (s *Set) Add(key string) {
	if len(s.chunks) == 0 {
		s.chunks = [][]string{{key}}
		return
	}
	chunk, at, found := s.find(key)
	if found {
		return
	}
	keys := slices.Insert(s.chunks[chunk], at, key)
	s.chunks[chunk] = keys
	if len(keys) == maxChunk {
		s.chunks = slices.Replace(s.chunks, chunk, chunk+1, slices.Clone(keys[:maxChunk/2]), slices.Clone(keys[maxChunk/2:]))
	}
}

// Delete removes a key if the set has it.
func (s *Set) Delete(key string) {
	if len(s.chunks) == 0 {
		return
	}
	switch chunk, at, found := s.find(key); {
	case !found:
	case len(s.chunks[chunk]) == 1:
		s.chunks = slices.Delete(s.chunks, chunk, chunk+1)
	default:
		s.chunks[chunk] = slices.Delete(s.chunks[chunk], at, at+1)
	}
}

// Walk calls visit for the keys in ascending order, beginning at from, until the costs that visit
// returns have used up the budget. It visits at least one key if there is one. visit may change the
// set. The result is the from of the next step, or "" after the last key.
func (s *Set) Walk(from string, budget int, visit func(key string) (cost int)) (next string) {
	key, ok := s.seek(from, true)
	for ok {
		budget -= visit(key)
		key, ok = s.seek(key, false)
		if budget <= 0 {
			break
		}
	}
	return key
}

// seek returns the first key after from, or from itself if inclusive is set and the set has it.
func (s *Set) seek(from string, inclusive bool) (key string, ok bool) {
	if len(s.chunks) == 0 {
		return "", false
	}
	chunk, at, found := s.find(from)
	if found && !inclusive {
		at++
	}
	switch {
	case at < len(s.chunks[chunk]):
		return s.chunks[chunk][at], true
	case chunk+1 < len(s.chunks):
		return s.chunks[chunk+1][0], true
	}
	return "", false
}
