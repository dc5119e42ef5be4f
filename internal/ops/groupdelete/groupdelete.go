// Package groupdelete plans and carries out the deletion of groups, or of their offsets in some
// topics.
package groupdelete

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/groupinfo"
	"github.com/millrace/millrace/internal/ops/problem"
)

// Query chooses groups by their names, or else by a pattern.
type Query struct {
	Names    []string
	Pattern  *regexp.Regexp   // must match the whole name
	Topics   client.Selection // nil: whole groups are deleted
	IfExists bool             // a missing group or offset is no error
}

// Plan has the groups that a query has chosen.
type Plan struct {
	Applied bool    `json:"applied"`
	Groups  []Group `json:"groups"`
	// InUse has the groups that match the pattern, and stay because they have members.
	InUse []string `json:"in_use,omitempty"`

	matched     bool // the groups were chosen by a pattern
	onlyOffsets bool
}

// Group is a group in a plan.
type Group struct {
	Name    string                   `json:"name"`
	Found   bool                     `json:"found"`
	State   string                   `json:"state,omitempty"`
	Offsets []client.TopicPartitions `json:"offsets"` // partitions whose committed offsets are deleted
	Error   string                   `json:"error,omitempty"`
	share   bool
}

// Plan lists the groups once, and reads the chosen ones in batches. A named group that cannot be
// deleted is an error, whereas a pattern passes over it.
func (q *Query) Plan(ctx context.Context, cl *client.Cluster) (*Plan, error) {
	plan := &Plan{Groups: []Group{}, matched: q.Pattern != nil, onlyOffsets: q.Topics != nil}
	chosen, err := q.choose(ctx, cl)
	if err != nil {
		return nil, err
	}
	groups, partitions := groupinfo.DescribeWithPartitions(ctx, cl, chosen)
	found := map[string]Group{}
	for _, g := range groups {
		if plan.matched && (errors.Is(g.Err, kerr.GroupIDNotFound) || g.State == "Dead") {
			continue // the group has expired since it was listed
		}
		if g.Err != nil {
			return nil, fmt.Errorf("group %q: %w", g.Name, g.Err)
		}
		goes := partitions[g.Name]
		for topic, ofTopic := range goes {
			maps.DeleteFunc(ofTopic, func(partition int32, _ struct{}) bool { return !q.Topics.Has(topic, partition) })
			if len(ofTopic) == 0 {
				delete(goes, topic)
			}
		}
		unaffected, share := q.Topics != nil && len(goes) == 0, g.Type == groupinfo.Share
		switch {
		case plan.matched && unaffected:
			continue
		case plan.matched && CheckIdle(g, "deleted") != nil:
			plan.InUse = append(plan.InUse, g.Name)
			continue
		case q.Topics == nil:
			err = CheckIdle(g, "deleted")
		case share:
			err = cmp.Or(checkWholeTopics(g.Name, q.Topics), CheckIdle(g, "changed"))
		}
		if err != nil {
			return nil, err
		}
		if unaffected && !q.IfExists {
			return nil, problem.New(problem.Failed, "no_committed_offset", fmt.Sprintf("group %q has no committed offset in the topics of --topic", g.Name),
				"millrace group lag shows its committed offsets")
		}
		found[g.Name] = Group{Name: g.Name, Found: true, State: g.State, Offsets: client.PartitionsByTopic(goes), share: share}
	}
	names := q.Names
	if plan.matched {
		names = slices.Sorted(maps.Keys(found))
	}
	for _, name := range names {
		g, ok := found[name]
		if !ok {
			g = Group{Name: name, Offsets: []client.TopicPartitions{}}
		}
		plan.Groups = append(plan.Groups, g)
	}
	if len(names)+len(plan.InUse) == 0 && !q.IfExists {
		which := "no group"
		if q.Topics != nil {
			which = "no group with offsets in the topics of --topic"
		}
		return nil, problem.New(problem.Failed, "group_id_not_found", fmt.Sprintf("%s matches %q", which, q.Pattern),
			"--match takes a regular expression for the whole name, such as 'test-.*'; millrace group list shows the names")
	}
	return plan, nil
}

// choose returns the groups that have one of the names, or that match the pattern.
func (q *Query) choose(ctx context.Context, cl *client.Cluster) ([]groupinfo.Summary, error) {
	listed, missing := groupinfo.List(ctx, cl)
	if missing != nil && (q.Pattern != nil || !client.IsPartial(missing)) {
		return nil, missing
	}
	if q.Pattern != nil {
		if why := groupinfo.WhyIncomplete(ctx, cl); why != "" {
			return nil, problem.New(problem.Failed, "incomplete", why, "millrace cluster health shows the brokers that are down")
		}
		q.Pattern.Longest() // so that a match of the whole name is found if there is one
		return slices.DeleteFunc(listed, func(g groupinfo.Summary) bool {
			at := q.Pattern.FindStringIndex(g.Name)
			return at == nil || at[1]-at[0] != len(g.Name)
		}), nil
	}
	found, unknown, err := groupinfo.Find(ctx, cl, listed, missing, q.Names, q.IfExists)
	if len(unknown) > 0 && !q.IfExists {
		return nil, groupinfo.NoSuchGroup(unknown[0], listed)
	}
	return found, err
}

// checkWholeTopics refuses single partitions, because the request for share groups names topics.
func checkWholeTopics(group string, chosen client.Selection) error {
	for _, topic := range chosen.Names() {
		if chosen[topic] != nil {
			return problem.New(problem.Failed,
				"wrong_group_type", fmt.Sprintf("%q is a share group, which can only lose the offsets of whole topics", group),
				"use --topic "+text.Printable(topic)+" without partitions, or move the partitions with millrace group seek")
		}
	}
	return nil
}

// CheckIdle returns an error if the group has members. Their next commit would overwrite the new
// offsets.
func CheckIdle(d groupinfo.Description, what string) error {
	if len(d.Members) == 0 && (d.State == "Empty" || d.State == "Dead") {
		return nil
	}
	if len(d.Members) == 0 {
		return problem.New(problem.Failed, "non_empty_group", fmt.Sprintf("group %q is in state %s and cannot be %s now", d.Name, d.State, what),
			"stop its consumers and try again")
	}
	var names []string
	for _, m := range d.Members {
		names = append(names, m.DisplayName())
	}
	return problem.New(problem.Failed, "non_empty_group",
		fmt.Sprintf("group %q has %s and cannot be %s: %s", d.Name, text.Counted(len(d.Members), "member"), what, client.FirstFew(names)),
		"stop these members first; a killed member leaves the group after session.timeout.ms")
}
