package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// stored holds the orders in the cluster at the end, by partition and offset.
type stored map[int32]map[int64]order

// shown limits the number of reported anomalies of each kind.
const shown = 5

// verdict collects anomalies.
type verdict struct {
	found []string
	times map[string]int
}

func (v *verdict) say(name, format string, args ...any) {
	if v.times[name]++; v.times[name] <= shown {
		v.found = append(v.found, name+": "+fmt.Sprintf(format, args...))
	}
}

// all returns the anomalies in order, with a total for the kinds that are not all shown.
func (v *verdict) all() []string {
	found := slices.Clone(v.found)
	for name, n := range v.times {
		if n > shown {
			found = append(found, fmt.Sprintf("%s: %d in all", name, n))
		}
	}
	slices.Sort(found)
	return found
}

// place is the location of a record.
type place struct {
	partition int32
	offset    int64
}

// check compares the observations of the clients with the final contents of the cluster. It reports
// these anomalies:
//
//	lost        an acknowledged order is missing
//	moved       an acknowledged order is not at the offset of its acknowledgement
//	duplicated  an order is stored twice
//	reordered   an order is stored after a later one of the same producer
//	scattered   the orders of one key are in two partitions
//	invented    an order is stored or read that no producer has sent
//	given up    a producer failed to send an order within ten minutes
//	changed     a member read an order that is not at this offset at the end
//	unread      a group has not read a stored order
//	skipped     a member skipped or repeated an offset without a new assignment
//	forgotten   a member began to read below the offset that was committed before its assignment
//	went back   the high watermark decreased
//
// All orders of a key have the same partition and producer order, so "reordered" covers the order
// of each key. "went back" ignores leaders of an older epoch. A paused leader may briefly return
// its old watermark after it continues, as in Kafka, and clients detect that by the epoch
// (KIP-320).
func check(events []event, at stored, groups []string) []string {
	v := &verdict{times: map[string]int{}}
	events = slices.Clone(events)
	slices.SortStableFunc(events, func(a, b event) int { return cmp.Compare(a.At, b.At) })
	made := map[string]int64{}
	for _, e := range events {
		if e.Kind == sent {
			made[e.Order.Producer] = e.Order.Seq
		}
	}
	where := v.checkStored(at, made)
	v.checkAcknowledged(events, at, where)
	v.checkRead(events, at, groups)
	v.checkProgress(events)
	v.checkWatermarks(events)
	return v.all()
}

func (p place) String() string { return fmt.Sprintf("partition %d offset %d", p.partition, p.offset) }
func (o order) String() string { return fmt.Sprintf("order %d of %s", o.Seq, o.Producer) }

func (o order) customer() int64 { return o.Seq * 7 % customers }

// checkStored returns the location of each order.
func (v *verdict) checkStored(at stored, made map[string]int64) map[order]place {
	where := map[order]place{}
	home := map[int64]int32{}
	for p, of := range at {
		last := map[string]int64{}
		for _, offset := range slices.Sorted(maps.Keys(of)) {
			o, here := of[offset], place{p, offset}
			if n, ok := made[o.Producer]; !ok || o.Seq < 0 || o.Seq >= n {
				v.say("invented", "%s has %s, but the producer sent only %d", here, o, n)
				continue
			}
			if was, ok := where[o]; ok {
				v.say("duplicated", "%s is at %s and at %s", o, was, here)
			}
			if l, ok := last[o.Producer]; ok && o.Seq < l {
				v.say("reordered", "%s is at %s, after order %d", o, here, l)
			}
			if h, ok := home[o.customer()]; ok && h != p {
				v.say("scattered", "customer %d is in the partitions %d and %d (%s)", o.customer(), h, p, o)
			}
			where[o] = here
			last[o.Producer] = max(last[o.Producer], o.Seq)
			home[o.customer()] = p
		}
	}
	return where
}

func (v *verdict) checkAcknowledged(events []event, at stored, where map[order]place) {
	for _, e := range events {
		switch e.Kind {
		case acked:
			is, ok := where[e.Order]
			switch promised := (place{e.Partition, e.Offset}); {
			case !ok:
				v.say("lost", "%s, acknowledged at %s", e.Order, promised)
			case e.Offset >= 0 && at[e.Partition][e.Offset] != e.Order:
				v.say("moved", "%s was acknowledged at %s and is at %s", e.Order, promised, is)
			}
		case failed:
			v.say("given up", "%s: %s", e.Order, e.Note)
		}
	}
}

func (v *verdict) checkRead(events []event, at stored, groups []string) {
	seen := map[string]map[place]bool{}
	for _, e := range events {
		if e.Kind != read {
			continue
		}
		here := place{e.Partition, e.Offset}
		if o, ok := at[e.Partition][e.Offset]; !ok || o != e.Order {
			v.say("changed", "%s read %s at %s, which contains %s", e.Who, e.Order, here, o)
		}
		if seen[e.Group] == nil {
			seen[e.Group] = map[place]bool{}
		}
		seen[e.Group][here] = true
	}
	for _, g := range groups {
		for p, of := range at {
			for _, offset := range slices.Sorted(maps.Keys(of)) {
				if here := (place{p, offset}); !seen[g][here] {
					v.say("unread", "%s has not read %s (%s)", g, of[offset], here)
				}
			}
		}
	}
}

// checkProgress checks the offsets that each member reads, and those at which a new member begins.
func (v *verdict) checkProgress(events []event) {
	type owned struct {
		who       string
		partition int32
	}
	type shared struct {
		group     string
		partition int32
	}
	// next offset of a member; missing until it has read from the partition
	next := map[owned]int64{}
	bound := map[owned]int64{}     // minimum offset at which a member must begin
	promised := map[shared]int64{} // highest acknowledged commit
	for _, e := range events {
		mine, ours := owned{e.Who, e.Partition}, shared{e.Group, e.Partition}
		switch e.Kind {
		case assigned:
			delete(next, mine)
			bound[mine] = promised[ours]
		case revoked:
			delete(next, mine)
			delete(bound, mine)
		case committed:
			promised[ours] = max(promised[ours], e.Offset)
		case read:
			if n, ok := next[mine]; ok && e.Offset != n {
				v.say("skipped", "%s read partition %d offset %d instead of %d", e.Who, e.Partition, e.Offset, n)
			} else if b := bound[mine]; !ok && e.Offset < b {
				v.say("forgotten", "%s began partition %d at offset %d, but %d was committed", e.Who, e.Partition, e.Offset, b)
			}
			next[mine] = e.Offset + 1
		}
	}
}

func (v *verdict) checkWatermarks(events []event) {
	high, epoch := map[int32]int64{}, map[int32]int32{}
	for _, e := range events {
		if e.Kind == watched && e.Epoch >= epoch[e.Partition] {
			epoch[e.Partition] = e.Epoch
			if e.Offset < high[e.Partition] {
				v.say("went back", "the high watermark of partition %d decreased from %d to %d", e.Partition, high[e.Partition], e.Offset)
			}
			high[e.Partition] = max(high[e.Partition], e.Offset)
		}
	}
}
