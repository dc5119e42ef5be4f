package observe

import (
	"cmp"
	"slices"
	"strings"
)

// Candidate is a group that a report or a scrape may show.
type Candidate struct {
	Name   string
	Shard  int32 // the partition of __consumer_offsets
	Active bool
	Rank   int64 // a higher rank is preferred
	Cost   int   // in the unit of Choice.Most
}

// Choice keeps the groups with the highest ranks that fit a limit, so that abandoned groups never
// displace working ones. A group that is too large for the remaining room is passed over, and one
// with the cost 0 is always kept. Only kept and recently added groups are sorted, so the time for the
// omitted ones grows linearly with their number.
type Choice struct {
	Most     int // the cost of all chosen groups
	MostIdle int // the cost of the chosen groups that are not active
	// The numbers of groups without room are complete after Finish.
	OmittedActive, OmittedIdle int
	// LeastRank rises when the room is used up. The caller may count an idle group below it in
	// OmittedIdle, instead of finding its cost and adding it.
	LeastRank int64

	kept   []Candidate
	chosen int // length of kept after the last trim
}

// Add offers a group.
func (c *Choice) Add(g Candidate) {
	const leastToSort = 4096
	c.kept = append(c.kept, g)
	if len(c.kept) > 2*c.chosen+leastToSort {
		c.trim()
	}
}

// Finish returns the chosen groups, the highest rank first.
func (c *Choice) Finish() []Candidate {
	c.trim()
	return c.kept
}

func (c *Choice) trim() {
	slices.SortFunc(c.kept, func(a, b Candidate) int {
		if a.Rank != b.Rank {
			return cmp.Compare(b.Rank, a.Rank)
		}
		return strings.Compare(a.Name, b.Name)
	})
	room, idleRoom := c.Most, c.MostIdle
	fitting := c.kept[:0]
	for _, g := range c.kept {
		switch {
		case g.Cost <= room && (g.Active || g.Cost <= idleRoom):
			fitting = append(fitting, g)
			room -= g.Cost
			if !g.Active {
				idleRoom -= g.Cost
			}
		case g.Active:
			c.OmittedActive++
		default:
			c.OmittedIdle++
		}
	}
	c.kept, c.chosen = fitting, len(fitting)
	// Once a group is omitted, the last percent may stay unused. Groups rarely fill the room exactly.
	if c.OmittedActive+c.OmittedIdle > 0 && len(fitting) > 0 && min(room, idleRoom) <= c.MostIdle/100 {
		c.LeastRank = fitting[len(fitting)-1].Rank
	}
}
