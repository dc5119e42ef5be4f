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

// find returns the chunk that holds the key or would hold it, and the position in that chunk.
func (s *Set) find(key string) (chunk, at int, found bool) {
	if len(s.chunks) == 0 {
		return 0, 0, false
	}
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
	chunk, at, _ := s.find(from)
	for first := true; ; first = false {
		if chunk < len(s.chunks) && at == len(s.chunks[chunk]) {
			chunk, at = chunk+1, 0
		}
		if chunk == len(s.chunks) {
			return ""
		}
		key := s.chunks[chunk][at]
		if budget <= 0 && !first {
			return key
		}
		budget -= visit(key)
		// A search is needed only if visit has moved or deleted the key.
		found := chunk < len(s.chunks) && at < len(s.chunks[chunk]) && s.chunks[chunk][at] == key
		if !found {
			chunk, at, found = s.find(key)
		}
		if found {
			at++
		}
	}
}
