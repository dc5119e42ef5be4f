package group

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/millrace/millrace/wire"
)

// slot is the unit of an assignment: a partition of a topic, or a task of a streams group.
type slot struct {
	set       string // the 16 bytes of a topic id, or the id of a subtopology
	partition int32
	// epoch is the member epoch in which the member got the slot. It is 0 in a target, and no part of
	// the identity of a slot.
	epoch int32
	role  role
}

// role tells the tasks of a streams group apart. Other groups have only the role 0.
type role uint8

func compareSlots(a, b slot) int {
	return cmp.Or(cmp.Compare(a.role, b.role), strings.Compare(a.set, b.set), cmp.Compare(a.partition, b.partition))
}

// topicSet returns the set of the partitions of a topic. All slots of the topic should share it.
func topicSet(id wire.UUID) string { return string(id[:]) }

// topicID is the inverse of topicSet.
func topicID(set string) (id wire.UUID) {
	copy(id[:], set)
	return id
}

// slots is a set, sorted by compareSlots. It is immutable, so workers may read it.
type slots []slot

// sortSlots makes a set of a list, in place. The result is nil only if the list is.
func sortSlots(list []slot) slots {
	slices.SortFunc(list, compareSlots)
	return slices.CompactFunc(list, func(a, b slot) bool { return compareSlots(a, b) == 0 })
}

// appendSlots appends partitions of a set to a list. epochs has their epochs. Partitions without
// one get that of the template.
func appendSlots(list []slot, template slot, partitions, epochs []int32) []slot {
	list = slices.Grow(list, len(partitions))
	for i, p := range partitions {
		x := template
		x.partition = p
		if i < len(epochs) {
			x.epoch = epochs[i]
		}
		list = append(list, x)
	}
	return list
}

// find returns the element with the identity of x.
func (s slots) find(x slot) (slot, bool) {
	if i, ok := slices.BinarySearchFunc(s, x, compareSlots); ok {
		return s[i], true
	}
	return slot{}, false
}

func (s slots) has(x slot) bool {
	_, ok := s.find(x)
	return ok
}

// same reports whether two sets are equal apart from the epochs.
func (s slots) same(other slots) bool {
	return slices.EqualFunc(s, other, func(a, b slot) bool { return compareSlots(a, b) == 0 })
}

func (s slots) overlaps(other slots) bool { return slices.ContainsFunc(s, other.has) }

func (s slots) within(other slots) bool {
	return !slices.ContainsFunc(s, func(x slot) bool { return !other.has(x) })
}

// union returns the elements of two sets that do not overlap.
func (s slots) union(other slots) slots {
	if len(other) == 0 {
		return s
	}
	return sortSlots(slices.Concat(s, other))
}

// runs yields the parts whose slots have the same role and set. None is empty.
func (s slots) runs() iter.Seq[slots] {
	return func(yield func(slots) bool) {
		for rest := s; len(rest) > 0; {
			n := 1
			for n < len(rest) && rest[n].role == rest[0].role && rest[n].set == rest[0].set {
				n++
			}
			if !yield(rest[:n:n]) {
				return
			}
			rest = rest[n:]
		}
	}
}

func (s slots) partitions() []int32 {
	list := make([]int32, len(s))
	for i := range s {
		list[i] = s[i].partition
	}
	return list
}

func (s slots) epochs() []int32 {
	list := make([]int32, len(s))
	for i := range s {
		list[i] = s[i].epoch
	}
	return list
}

// recordBytes returns an upper limit for the size of the slots in a record, also when some of them
// are pending revocation.
func (s slots) recordBytes() (n int) {
	for run := range s.runs() {
		n += 2*(len(run[0].set)+16) + 8*len(run)
	}
	return n
}

// text returns the slots as in "orders:0,1@3". name returns the name of a set in a role.
func (s slots) text(name func(slot) string) string {
	var b strings.Builder
	for run := range s.runs() {
		if b.Len() > 0 {
			b.WriteByte(' ')
		}
		b.WriteString(name(run[0]))
		for i, x := range run {
			fmt.Fprintf(&b, "%c%d", ":,"[min(i, 1)], x.partition)
			if x.epoch != 0 {
				fmt.Fprintf(&b, "@%d", x.epoch)
			}
		}
	}
	return "[" + b.String() + "]"
}
