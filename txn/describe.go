package txn

import (
	"regexp"
	"slices"

	"github.com/millrace/millrace/wire"
)

// Describe returns the description of a transactional id.
func (s *Shard) Describe(id string) Description {
	t := s.ids[id]
	switch {
	case id == "":
		return Description{Code: wire.InvalidRequest}
	case t == nil:
		return Description{Code: wire.TransactionalIDNotFound, TransactionalID: id}
	}
	return Description{TransactionalID: t.id, State: t.state, TimeoutMs: t.timeoutMs, StartedAt: t.startedAt,
		ProducerID: t.producerID, ProducerEpoch: t.producerEpoch, Topics: t.partitions}
}

// maxPattern limits the bytes of a pattern. A compiled pattern takes some hundred times as many.
const maxPattern = 4096

// Filter selects transactional ids for List.
type Filter struct {
	all         bool // states: no state was named
	states      [PrepareEpochFence + 1]bool
	producerIDs []int64 // sorted
	durationMs  int64
	pattern     *regexp.Regexp
}

// NewFilter selects transactional ids by state, producer id, duration and name. Empty lists select
// all. A transaction must have begun more than durationMs ago, unless that is negative. A pattern
// of at most 4,096 bytes must match the whole id, unless it is empty. unknown has the names that are
// not names of states.
func NewFilter(states []string, producerIDs []int64, durationMs int64, pattern string) (f *Filter, unknown []string, code wire.Code) {
	f = &Filter{all: len(states) == 0, producerIDs: slices.Sorted(slices.Values(producerIDs)), durationMs: durationMs}
	for _, name := range states {
		if i := slices.Index(stateNames[:], name); i >= 0 {
			f.states[i] = true
		} else {
			unknown = append(unknown, name)
		}
	}
	if pattern == "" {
		return f, unknown, wire.None
	}
	if len(pattern) > maxPattern {
		return nil, unknown, wire.InvalidRegularExpression
	}
	var err error
	if f.pattern, err = regexp.Compile(pattern); err != nil {
		return nil, unknown, wire.InvalidRegularExpression
	}
	f.pattern.Longest()
	return f, unknown, wire.None
}

// matches reports whether the pattern matches the whole id. The longest match is the whole id, if
// there is such a match. Text around the pattern would change the meaning of some patterns.
func (f *Filter) matches(id string) bool {
	if f.pattern == nil {
		return true
	}
	at := f.pattern.FindStringIndex(id)
	return at != nil && at[0] == 0 && at[1] == len(id)
}

// List returns the selected transactional ids, sorted.
func (s *Shard) List(now int64, f *Filter) []Listing {
	var out []Listing
	for next := s.ListFrom(now, f, "", &out); next != ""; {
		next = s.ListFrom(now, f, next, &out)
	}
	return out
}

// ListFrom is one short step of List, which appends to out. from is "" in the first step, and then
// the result of the previous one. The last step returns "". Other methods may be called between two
// steps. A transactional id that exists during all steps is visited once.
func (s *Shard) ListFrom(now int64, f *Filter, from string, out *[]Listing) (next string) {
	now = s.wall(now) // it is compared with times in the records
	return s.walk(from, func(t *transaction) {
		_, named := slices.BinarySearch(f.producerIDs, t.producerID)
		if (f.all || f.states[t.state]) &&
			(len(f.producerIDs) == 0 || named) &&
			(f.durationMs < 0 || now-t.startedAt > f.durationMs) &&
			f.matches(t.id) {
			*out = append(*out, Listing{t.id, t.producerID, t.state})
		}
	})
}
