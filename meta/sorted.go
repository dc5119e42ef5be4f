package meta

import (
	"bytes"
	"cmp"
	"slices"
	"sort"
	"strings"

	"github.com/millrace/millrace/wire"
)

// sorted is an immutable map, ordered by key. Its entries lie in chunks of at most maxChunk. A
// change copies one chunk and the list of chunks, so it stays cheap with 10,000 topics. The zero
// value is an empty map.
//
// Its operations are functions, because the compiler generates all methods of a generic type again in
// each package that uses an Image.
type sorted[K key, V any] struct {
	chunks [][]entry[K, V] // no chunk is empty; keys ascend within and across chunks
	count  int
}

type key interface {
	string | int32 | wire.UUID | Resource | ACL | QuotaEntity | remoteKey
}

type entry[K key, V any] struct {
	key   K
	value V
}

// maxChunk balances the two parts that a change copies. A chunk of 64 entries is about as large as
// the list of chunks of a map with a few thousand entries.
const maxChunk = 64

func compare[K key](a, b K) int {
	switch a := any(a).(type) {
	case string:
		return strings.Compare(a, any(b).(string))
	case int32:
		return cmp.Compare(a, any(b).(int32))
	case wire.UUID:
		b := any(b).(wire.UUID)
		return bytes.Compare(a[:], b[:])
	case Resource:
		b := any(b).(Resource)
		if c := cmp.Compare(a.Type, b.Type); c != 0 {
			return c
		}
		return strings.Compare(a.Name, b.Name)
	case ACL:
		b := any(b).(ACL)
		return a.compare(&b)
	case QuotaEntity:
		b := any(b).(QuotaEntity)
		return a.compare(&b)
	case remoteKey:
		b := any(b).(remoteKey)
		return cmp.Or(bytes.Compare(a.topic[:], b.topic[:]), cmp.Compare(a.partition, b.partition))
	}
	panic("meta: a key without an order")
}

// positionOf returns the chunk that holds k, or would hold it, and the position of k in that chunk.
func positionOf[K key, V any](s sorted[K, V], k K) (chunk, at int, found bool) {
	if len(s.chunks) == 0 {
		return 0, 0, false
	}
	// Take the last chunk whose first key is not above k, or the first chunk if there is none.
	chunk = max(0, sort.Search(len(s.chunks), func(i int) bool { return compare(s.chunks[i][0].key, k) > 0 })-1)
	at, found = slices.BinarySearchFunc(s.chunks[chunk], k, func(e entry[K, V], k K) int { return compare(e.key, k) })
	return chunk, at, found
}

func getKey[K key, V any](s sorted[K, V], k K) (V, bool) {
	if chunk, at, found := positionOf(s, k); found {
		return s.chunks[chunk][at].value, true
	}
	var none V
	return none, false
}

func hasKey[K key, V any](s sorted[K, V], k K) bool {
	_, _, found := positionOf(s, k)
	return found
}

// withKey returns a map in which k has the value v.
func withKey[K key, V any](s sorted[K, V], k K, v V) sorted[K, V] {
	if len(s.chunks) == 0 {
		return sorted[K, V]{chunks: [][]entry[K, V]{{{k, v}}}, count: 1}
	}
	chunk, at, found := positionOf(s, k)
	old := s.chunks[chunk]
	if found {
		changed := slices.Clone(old)
		changed[at].value = v
		return withChunks(s, chunk, s.count, changed)
	}
	grown := slices.Concat(old[:at], []entry[K, V]{{k, v}}, old[at:])
	if len(grown) <= maxChunk {
		return withChunks(s, chunk, s.count+1, grown)
	}
	// Keys often arrive in ascending order. Then the full chunk stays full and a new one begins.
	cut := len(grown) / 2
	if chunk == len(s.chunks)-1 && at == len(old) {
		cut = len(grown) - 1
	}
	return withChunks(s, chunk, s.count+1, slices.Clone(grown[:cut]), slices.Clone(grown[cut:]))
}

// withChunks returns a map of count entries in which some chunks, or none, take the place of one.
func withChunks[K key, V any](s sorted[K, V], chunk, count int, by ...[]entry[K, V]) sorted[K, V] {
	return sorted[K, V]{chunks: slices.Concat(s.chunks[:chunk], by, s.chunks[chunk+1:]), count: count}
}

// withoutKey returns a map without k.
func withoutKey[K key, V any](s sorted[K, V], k K) sorted[K, V] {
	chunk, at, found := positionOf(s, k)
	if !found {
		return s
	}
	old := s.chunks[chunk]
	if len(old) == 1 {
		return withChunks(s, chunk, s.count-1)
	}
	return withChunks(s, chunk, s.count-1, slices.Concat(old[:at], old[at+1:]))
}

// mapValues returns a map in which every value v is replaced by f(v).
func mapValues[K key, V any](s sorted[K, V], f func(V) V) sorted[K, V] {
	chunks := make([][]entry[K, V], len(s.chunks))
	for i, old := range s.chunks {
		chunks[i] = slices.Clone(old)
		for j := range chunks[i] {
			chunks[i][j].value = f(old[j].value)
		}
	}
	return sorted[K, V]{chunks: chunks, count: s.count}
}

// each calls f for every entry in the order of the keys, until f returns false.
func (s sorted[K, V]) each(f func(K, V) bool) {
	for _, chunk := range s.chunks {
		for i := range chunk {
			if !f(chunk[i].key, chunk[i].value) {
				return
			}
		}
	}
}
