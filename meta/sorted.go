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
	string | int32 | wire.UUID | Resource | ACL | grant | QuotaEntity | remoteKey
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
	case grant:
		b := any(b).(grant)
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

// owned has the chunks and the lists of chunks that one edit has copied, by the address of their first
// element. No image refers to them yet, so further changes need no copy. Without that, a decision
// about 10,000 topics would copy the list of chunks 10,000 times. A nil map owns nothing.
type owned map[any]struct{}

// claim records that nothing else refers to the elements of a slice.
func claim[E any](o owned, list []E) []E {
	if o != nil && len(list) > 0 {
		o[&list[0]] = struct{}{}
	}
	return list
}

// writable returns a slice with the same elements that may be changed in place, and that has room
// for so many more.
func writable[E any](o owned, list []E, more int) []E {
	if _, mine := o[&list[0]]; !mine {
		return claim(o, append(make([]E, 0, len(list)+more), list...))
	}
	if len(list)+more <= cap(list) {
		return list
	}
	delete(o, &list[0])
	return claim(o, slices.Grow(list, more))
}

// withKey returns a map in which k has the value v.
func withKey[K key, V any](s sorted[K, V], k K, v V) sorted[K, V] {
	putKey(nil, &s, k, v)
	return s
}

// withoutKey returns a map without k.
func withoutKey[K key, V any](s sorted[K, V], k K) sorted[K, V] {
	deleteKey(nil, &s, k)
	return s
}

// putKey gives k the value v. It copies the parts of the map that it changes, unless o has them.
func putKey[K key, V any](o owned, s *sorted[K, V], k K, v V) {
	if len(s.chunks) == 0 {
		*s = sorted[K, V]{chunks: [][]entry[K, V]{{{k, v}}}, count: 1}
		return
	}
	chunk, at, found := positionOf(*s, k)
	old := s.chunks[chunk]
	if found {
		s.chunks = writable(o, s.chunks, 0)
		s.chunks[chunk] = writable(o, old, 0)
		s.chunks[chunk][at].value = v
		return
	}
	s.count++
	if len(old) < maxChunk {
		s.chunks = writable(o, s.chunks, 0)
		s.chunks[chunk] = slices.Insert(writable(o, old, 1), at, entry[K, V]{k, v})
		return
	}
	grown := slices.Concat(old[:at], []entry[K, V]{{k, v}}, old[at:])
	// Keys often arrive in ascending order. Then the full chunk stays full and a new one begins.
	cut := len(grown) / 2
	if chunk == len(s.chunks)-1 && at == len(old) {
		cut = len(grown) - 1
	}
	s.chunks = slices.Replace(writable(o, s.chunks, 1), chunk, chunk+1, claim(o, slices.Clone(grown[:cut])), claim(o, slices.Clone(grown[cut:])))
}

// deleteKey removes k if the map has it. It copies like putKey.
func deleteKey[K key, V any](o owned, s *sorted[K, V], k K) {
	chunk, at, found := positionOf(*s, k)
	if !found {
		return
	}
	s.count--
	s.chunks = writable(o, s.chunks, 0)
	if old := s.chunks[chunk]; len(old) > 1 {
		s.chunks[chunk] = slices.Delete(writable(o, old, 0), at, at+1)
	} else {
		s.chunks = slices.Delete(s.chunks, chunk, chunk+1)
	}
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
