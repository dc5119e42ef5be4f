package txn

import (
	"fmt"
	"strings"
)

// String shows each transactional id with its transaction.
func (s *Shard) String() string {
	var b strings.Builder
	for _, t := range sorted(s.ids, func(*transaction) bool { return true }) {
		fmt.Fprintf(&b, "%s: %s", t.id, &t.value)
		if t.lastEpoch != -1 {
			fmt.Fprintf(&b, " last=%d", t.lastEpoch)
		}
		if t.writing != nil {
			fmt.Fprintf(&b, " missing=%d", t.writing.missing)
			if t.writing.retry.Planned() {
				fmt.Fprintf(&b, " retry=%d", t.writing.retry.Due())
			}
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// String returns the fields of the record as text.
func (r Record) String() string {
	id, ok, err := decodeKey(r.Key)
	switch {
	case err != nil:
		return err.Error()
	case !ok:
		return "a record of an unknown type"
	case r.Value == nil:
		return id + ": tombstone"
	}
	v, err := decodeValue(r.Value)
	if err != nil {
		return err.Error()
	}
	return id + ": " + v.String()
}

func (v *value) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %d/%d timeout=%d at=%d", v.state, v.producerID, v.producerEpoch, v.timeoutMs, v.updatedAt)
	if v.startedAt != -1 {
		fmt.Fprintf(&b, " started=%d", v.startedAt)
	}
	if v.previousID != -1 && v.previousID != v.producerID {
		fmt.Fprintf(&b, " previous=%d", v.previousID)
	}
	if v.nextID != -1 {
		fmt.Fprintf(&b, " next=%d", v.nextID)
	}
	if v.version != 0 {
		fmt.Fprintf(&b, " version=%d", v.version)
	}
	for _, t := range v.partitions {
		for _, p := range t.Partitions {
			fmt.Fprintf(&b, " %s-%d", t.Topic, p)
		}
	}
	return b.String()
}
