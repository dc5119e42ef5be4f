package schemas

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/millrace/millrace/internal/base/list"
)

// State is the content of the registry. All methods may be called on any goroutine. They return
// copies or immutable values, so no caller holds the lock while it parses.
type State struct {
	mu       sync.RWMutex
	subjects map[string][]*entry // versions of each subject, ascending by number and never empty
	// byID and byGUID list versions in the order of their records. A list is never empty.
	byID   map[int32]*list.List[entry]
	byGUID map[GUID]*list.List[entry]
	// referrers has the versions that refer to a subject, by the number of the version that they name.
	// That version need not exist.
	referrers map[string]map[int32]map[*entry]struct{}
	configs   map[string]config // settings by subject; "" has the global ones
	modes     map[string]string // modes by subject; "" has the global one
	// otherKeys has the keys of records that are not spelled as this package spells them, by that
	// spelling. Compaction removes such a record only after a tombstone with the same bytes.
	otherKeys map[string][]string

	highestID int32 // highest id that a schema has ever had
	markedID  int32 // id in the header of the last NOOP record; -1 if that record has none
	counts    Counts
}

// Counts has the size of a State.
type Counts struct {
	Subjects, Versions int // counts that include soft-deleted subjects and versions
	Bytes              int // estimated memory
}

// entry is a version with its places in the indexes.
type entry struct {
	Version
	idLink, guidLink list.Link[entry]
}

// entryBytes estimates the memory of a version without its schema, and of a setting.
const entryBytes = 256

// NewState returns an empty state.
func NewState() *State {
	return &State{
		subjects: map[string][]*entry{}, byID: map[int32]*list.List[entry]{}, byGUID: map[GUID]*list.List[entry]{},
		referrers: map[string]map[int32]map[*entry]struct{}{}, configs: map[string]config{}, modes: map[string]string{},
		otherKeys: map[string][]string{}, markedID: -1,
	}
}

// Counts returns the size of the state.
func (s *State) Counts() Counts {
	s.mu.RLock()
	defer s.mu.RUnlock()
	c := s.counts
	c.Subjects = len(s.subjects)
	return c
}

func place(entries []*entry, number int32) (int, bool) {
	return slices.BinarySearchFunc(entries, number, func(e *entry, n int32) int { return cmp.Compare(e.Number, n) })
}

// putLocked adds a version, or replaces the one with its number.
func (s *State) putLocked(v Version) {
	s.highestID = max(s.highestID, v.ID)
	if i, found := place(s.subjects[v.Subject], v.Number); found {
		if old := s.subjects[v.Subject][i]; old.ID == v.ID && old.GUID == v.GUID && old.sameContent(v.Schema) {
			old.Deleted = v.Deleted
			return
		}
		s.removeLocked(v.Subject, v.Number)
	}
	e := &entry{Version: v}
	// Another registry may have stored one id with two spellings of a schema. Each version keeps its
	// own, and the id returns the first.
	if same := s.byID[v.ID]; same != nil && same.First().GUID == v.GUID && same.First().sameContent(v.Schema) {
		e.Schema = same.First().Schema
	} else {
		s.counts.Bytes += e.Schema.bytes()
	}
	s.counts.Bytes += e.ownBytes()
	s.counts.Versions++
	i, _ := place(s.subjects[v.Subject], v.Number)
	s.subjects[v.Subject] = slices.Insert(s.subjects[v.Subject], i, e)
	listOf(s.byID, e.ID).PushBack(e, &e.idLink)
	listOf(s.byGUID, e.GUID).PushBack(e, &e.guidLink)
	for _, r := range e.References {
		if s.referrers[r.Subject] == nil {
			s.referrers[r.Subject] = map[int32]map[*entry]struct{}{}
		}
		if s.referrers[r.Subject][r.Version] == nil {
			s.referrers[r.Subject][r.Version] = map[*entry]struct{}{}
		}
		s.referrers[r.Subject][r.Version][e] = struct{}{}
	}
}

func (e *entry) ownBytes() int {
	n := entryBytes + len(e.Subject)
	for _, r := range e.References {
		n += entryBytes + len(r.Name) + len(r.Subject)
	}
	return n
}

func listOf[K comparable](index map[K]*list.List[entry], key K) *list.List[entry] {
	if index[key] == nil {
		index[key] = new(list.List[entry])
	}
	return index[key]
}

func unlink[K comparable](index map[K]*list.List[entry], key K, link *list.Link[entry]) {
	index[key].Remove(link)
	if index[key].Empty() {
		delete(index, key)
	}
}

// removeLocked removes a version. It need not exist.
func (s *State) removeLocked(subject string, number int32) {
	entries := s.subjects[subject]
	i, found := place(entries, number)
	if !found {
		return
	}
	e := entries[i]
	s.subjects[subject] = slices.Delete(entries, i, i+1)
	if len(entries) == 1 {
		delete(s.subjects, subject)
	}
	unlink(s.byID, e.ID, &e.idLink)
	unlink(s.byGUID, e.GUID, &e.guidLink)
	for _, r := range e.References {
		numbers := s.referrers[r.Subject]
		delete(numbers[r.Version], e)
		if len(numbers[r.Version]) == 0 {
			delete(numbers, r.Version)
		}
		if len(numbers) == 0 {
			delete(s.referrers, r.Subject)
		}
	}
	s.counts.Versions--
	s.counts.Bytes -= e.ownBytes()
	if !s.usedLocked(e.Schema) {
		s.counts.Bytes -= e.Schema.bytes()
	}
}

// usedLocked reports whether a version has this very schema.
func (s *State) usedLocked(schema *Schema) bool {
	if same := s.byID[schema.ID]; same != nil {
		for e := same.First(); e != nil; e = e.idLink.Next() {
			if e.Schema == schema {
				return true
			}
		}
	}
	return false
}

// versions returns all versions of a subject in ascending order, with the soft-deleted ones.
func (s *State) versions(subject string) []Version {
	s.mu.RLock()
	defer s.mu.RUnlock()
	all := make([]Version, len(s.subjects[subject]))
	for i, e := range s.subjects[subject] {
		all[i] = e.Version
	}
	return all
}

// version returns one version. Latest is the highest that is not deleted.
func (s *State) version(subject string, number int32) (Version, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	entries := s.subjects[subject]
	if i, found := place(entries, number); found {
		return entries[i].Version, true
	}
	for i := len(entries) - 1; number == Latest && i >= 0; i-- {
		if !entries[i].Deleted {
			return entries[i].Version, true
		}
	}
	return Version{}, false
}

// A listed subject is a name with the information whether all its versions are soft-deleted.
type listed struct {
	name    string
	deleted bool
}

// listSubjects returns the subjects with a prefix, sorted by name.
func (s *State) listSubjects(prefix string) (all []listed) {
	s.mu.RLock()
	for name, entries := range s.subjects {
		if strings.HasPrefix(name, prefix) {
			all = append(all, listed{name, !slices.ContainsFunc(entries, func(e *entry) bool { return !e.Deleted })})
		}
	}
	s.mu.RUnlock()
	slices.SortFunc(all, func(a, b listed) int { return strings.Compare(a.name, b.name) })
	return all
}

// schemaByID returns nil for an unknown id.
func (s *State) schemaByID(id int32) *Schema {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if same := s.byID[id]; same != nil {
		return same.First().Schema
	}
	return nil
}

// schemaByGUID returns the first schema with a GUID that accept takes, or nil.
func (s *State) schemaByGUID(g GUID, accept func(*Schema) bool) *Schema {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if same := s.byGUID[g]; same != nil {
		for e := same.First(); e != nil; e = e.guidLink.Next() {
			if accept(e.Schema) {
				return e.Schema
			}
		}
	}
	return nil
}

// versionsWithID returns the versions with an id, sorted by subject and number.
func (s *State) versionsWithID(id int32) (all []Version) {
	s.mu.RLock()
	if same := s.byID[id]; same != nil {
		for e := same.First(); e != nil; e = e.idLink.Next() {
			all = append(all, e.Version)
		}
	}
	s.mu.RUnlock()
	return sortedVersions(all)
}

// referrersOf returns the versions that refer to a version, sorted by subject and number.
func (s *State) referrersOf(subject string, number int32) (all []Version) {
	s.mu.RLock()
	for e := range maps.Keys(s.referrers[subject][number]) {
		all = append(all, e.Version)
	}
	s.mu.RUnlock()
	return sortedVersions(all)
}

func sortedVersions(all []Version) []Version {
	slices.SortFunc(all, func(a, b Version) int {
		return cmp.Or(strings.Compare(a.Subject, b.Subject), cmp.Compare(a.Number, b.Number))
	})
	return all
}

// isReferenced reports whether a schema refers to any version of a subject.
func (s *State) isReferenced(subject string) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return len(s.referrers[subject]) > 0
}

// config returns the own setting of a subject, or the global one for "".
func (s *State) config(subject string) (config, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	c, ok := s.configs[subject]
	return c, ok
}

// mode returns the own mode of a subject, or the global one for "". It is "" if there is none.
func (s *State) mode(subject string) string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.modes[subject]
}

// HighestID returns the highest id that there has ever been. marked reports that the log has a
// record of IDRecord, so this registry has written to it.
func (s *State) HighestID() (id int32, marked bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.highestID, s.markedID >= 0
}
