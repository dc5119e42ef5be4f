package meta

import (
	"cmp"
	"fmt"
	"slices"
)

// DemotionLevel is the level from which a cluster can demote nodes.
const DemotionLevel int16 = 7

const kindDemotion kind = 42

// DemotionStep says how far the cluster has demoted a node that is slower than the others.
type DemotionStep int8

const (
	// DemotedFromISRs removes the node from each ISR that does not need it. It keeps its leaderships.
	DemotedFromISRs DemotionStep = 1
	// DemotedFromLeading also moves each leadership that another replica can take.
	DemotedFromLeading DemotionStep = 2
)

// Demotion is the state of a node that the cluster or an operator has demoted. It is also the record
// that replaces this state. A record with no other field than Node removes the state.
type Demotion struct {
	Node int32
	// Step is the automatic demotion, or 0. It concerns the registration with the epoch Epoch.
	Step  DemotionStep
	Epoch int64
	// ByOperator moves the leaderships away until an operator ends it. The node stays in the ISRs.
	ByOperator bool
	// Cause is a word for the reason of Step, and Evidence a sentence with the measurement.
	Cause, Evidence string
	// Count is the number of recent automatic demotions. It remains for a while after their end.
	Count int32
	At    int64 // ms since 1970: the last start or end of an automatic demotion
}

// Active reports whether the node is demoted in any way.
func (d Demotion) Active() bool { return d.Step > 0 || d.ByOperator }

// LeadsNothing reports whether the node gives up all partitions that another replica can lead.
func (d Demotion) LeadsNothing() bool { return d.Step >= DemotedFromLeading || d.ByOperator }

// Demotion returns the state of a node. It has only the field Node if there is none.
func (im *Image) Demotion(node int32) Demotion {
	for i := range im.demotions {
		if im.demotions[i].Node == node {
			return im.demotions[i]
		}
	}
	return Demotion{Node: node}
}

// Demotions returns the states of all nodes that have one, ordered by node. Some may not be active.
// The caller must not change the list.
func (im *Image) Demotions() []Demotion { return im.demotions }

// NeedsDemoted reports whether a demoted replica belongs into the ISR all the same. That is so if the
// other members are too few or all in one other rack, or if a reassignment waits only for demoted
// replicas. minISR is the topic's min.insync.replicas.
//
// The leader adds such a replica, and the controller removes any other. Both use this rule, so they
// do not undo each other's changes.
func (im *Image) NeedsDemoted(p *Partition, id int32, minISR int) bool {
	return im.needsDemoted(p, p.ISR, id, minISR)
}

func (im *Image) needsDemoted(p *Partition, isr []int32, id int32, minISR int) bool {
	others := len(isr)
	if contains(isr, id) {
		others--
	}
	if others < p.ISRFloor(minISR) || im.AddsSecondRack(isr, id) {
		return true
	}
	moving := p.Reassignment
	if moving == nil || contains(moving.Removing, id) {
		return false
	}
	awaited := moving.Adding
	if len(moving.Adding) < len(moving.Removing) {
		awaited = minus(p.Replicas, moving.Removing...)
	}
	return !slices.ContainsFunc(awaited, func(other int32) bool { return !contains(isr, other) && im.Demotion(other).Step == 0 })
}

// AddsSecondRack reports whether the other members of an ISR all share one rack, and the broker is in
// another. Below level 8 it is false, because the controller and the leaders must agree on the rule.
func (im *Image) AddsSecondRack(isr []int32, id int32) bool {
	own := im.rackOf(id)
	shared := own
	for _, other := range isr {
		if other == id {
			continue
		}
		rack := im.rackOf(other)
		if rack == own || (shared != own && rack != shared) {
			return false
		}
		shared = rack
	}
	return shared != own && im.Level() >= HandoverLevel
}

func (im *Image) rackOf(id int32) string {
	if b := im.Broker(id); b != nil {
		return b.Rack
	}
	return ""
}

// ISRFloor returns the size below which no demotion shrinks the ISR. It is min.insync.replicas, and at
// least a majority of the replicas.
func (p *Partition) ISRFloor(minISR int) int {
	return max(p.MinISR(minISR), (len(p.Replicas)-len(p.moving().Adding))/2+1)
}

// EnforceDemotions moves the leaderships of demoted nodes, and removes them from the ISRs that do not
// need them. It should run after each change of partitions while a node is demoted.
func EnforceDemotions(im *Image, rules *Rules) []Record {
	if !slices.ContainsFunc(im.demotions, Demotion.Active) {
		return nil
	}
	concerns := func(p *Partition) bool { return slices.ContainsFunc(p.ISR, im.demoted) }
	return im.sweep(rules, noLimit, concerns, func(c *change) {
		leader := c.was.Leader
		c.election = online
		if im.Demotion(leader).LeadsNothing() {
			c.election = withRoom
			if !c.canHandOver() {
				leader, _ = c.elect()
			}
		}
		c.removeDemoted(leader)
	})
}

// removeDemoted removes the demoted followers of a leader from the ISR, as far as it does not need them.
func (c *change) removeDemoted(leader int32) {
	for _, id := range c.was.ISR {
		if id != leader && c.im.Demotion(id).Step > 0 && !c.im.needsDemoted(c.was, c.isr, id, c.rules.MinISR) {
			c.isr = minus(c.isr, id)
		}
	}
}

func (im *Image) demoted(id int32) bool { return im.Demotion(id).Active() }

// firstLeader returns the leader of a new partition with this ISR, which is not empty.
func (im *Image) firstLeader(isr []int32) int32 {
	return isr[max(0, slices.IndexFunc(isr, func(id int32) bool { return !im.demoted(id) }))]
}

func (Demotion) kind() kind { return kindDemotion }

func (d *Demotion) append(dst []byte) []byte {
	dst = append(appendVarints(dst, int64(d.Node)), byte(d.Step))
	dst = appendFlag(appendVarints(dst, d.Epoch), d.ByOperator)
	dst = appendString(appendString(dst, d.Cause), d.Evidence)
	return appendVarints(dst, int64(d.Count), d.At)
}

func (d *decoder) demotion() Demotion {
	return Demotion{Node: d.int32(), Step: DemotionStep(d.byte()), Epoch: d.int64(), ByOperator: d.flag(), Cause: d.string(), Evidence: d.string(),
		Count: d.int32(), At: d.int64()}
}

func (d *Demotion) describe() string {
	return fmt.Sprintf("demotion node=%d step=%d epoch=%d operator=%t cause=%q evidence=%q count=%d at=%d",
		d.Node, d.Step, d.Epoch, d.ByOperator, d.Cause, d.Evidence, d.Count, d.At)
}

func (e *edit) setDemotion(d Demotion) error {
	if d.Step < 0 || d.Step > DemotedFromLeading || d.Count < 0 {
		return fmt.Errorf("node %d cannot have the step %d and the count %d of demotions", d.Node, d.Step, d.Count)
	}
	all := slices.DeleteFunc(slices.Clone(e.demotions), func(old Demotion) bool { return old.Node == d.Node })
	if d != (Demotion{Node: d.Node}) {
		all = append(all, d)
	}
	slices.SortFunc(all, func(a, b Demotion) int { return cmp.Compare(a.Node, b.Node) })
	e.demotions = nil
	if len(all) > 0 {
		e.demotions = all
	}
	return nil
}

func (im *Image) eachDemotion(f func(Record)) {
	for _, d := range im.demotions {
		f(d)
	}
}
