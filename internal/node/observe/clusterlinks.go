package observe

import (
	"fmt"
	"slices"
)

// Link is the part of a cluster link that one broker knows.
type Link struct {
	Name string `json:"name"`
	// States counts the topics of the link in the whole cluster, by their state.
	States map[string]int `json:"states"`

	// Lag, Missed and BehindMs cover the partitions that this broker leads. Lag counts the offsets
	// that are still to be copied, and Missed those that the source deleted first. BehindMs is the
	// longest time since a partition had all records, without the topics in their initial copy.
	Lag      int64 `json:"lag"`
	Missed   int64 `json:"missed,omitempty"`
	BehindMs int64 `json:"behind_ms"`

	// Acting reports that this broker copies the topics' settings and the group offsets. Only then
	// are the ages known.
	Acting       bool  `json:"acting,omitempty"`
	ContactAgeMs int64 `json:"contact_age_ms,omitempty"`
	OffsetsAgeMs int64 `json:"offsets_age_ms,omitempty"`

	// Problems need an operator. Each has its cause and its remedy.
	Problems []string `json:"problems,omitempty"`
}

// LinkProblems returns the distinct problems of all cluster links, each with the name of its link.
func (r *Report) LinkProblems() (problems []string) {
	for i := range r.Nodes {
		for _, l := range r.Nodes[i].Links {
			for _, problem := range l.Problems {
				problems = append(problems, fmt.Sprintf("Link %s: %s", l.Name, problem))
			}
		}
	}
	slices.Sort(problems)
	return slices.Compact(problems)
}
