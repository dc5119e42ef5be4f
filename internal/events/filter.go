package events

import (
	"slices"
	"strings"
	"time"
)

// Filter selects events. An empty field selects all. Nodes and commands exchange filters as JSON,
// so the names of the fields must stay.
type Filter struct {
	Group string `json:"group,omitempty"`
	Topic string `json:"topic,omitempty"`
	// Client is a part of the ID of a client, or its whole host.
	Client string `json:"client,omitempty"`
	// User is a principal, with or without "User:".
	User  string   `json:"user,omitempty"`
	Kinds []string `json:"kinds,omitempty"` // kinds and subjects
	// Since is the greatest age of the latest occurrence. Each node applies it with its own clock.
	Since time.Duration `json:"since_ns,omitempty"`
}

// Valid reports whether the filter is short enough to be applied to many events and sent to other
// nodes.
func (f *Filter) Valid() bool {
	isLong := func(s string) bool { return len(s) > MaxFilterName }
	isLongKind := func(s string) bool { return len(s) > MaxName }
	return len(f.Kinds) <= MostKinds && !slices.ContainsFunc(f.Kinds, isLongKind) && !slices.ContainsFunc([]string{f.Group, f.Topic, f.Client, f.User}, isLong)
}

// Limits of a filter.
const (
	MostKinds     = 100
	MaxFilterName = 1 << 15 // bytes; the limit of a string in Kafka's protocol
)

// Matches applies all fields except Since. An entry for omitted events matches if one of those
// might.
func (f *Filter) Matches(e *Event) bool { return f.selectsKind(e.Kind) && f.selectsAmongKind(e) }

func (f *Filter) selectsAmongKind(e *Event) bool {
	return f.selectsObject(e) && (e.Omitted || (f.selectsClient(e) && f.SelectsUser(e.Principal)))
}

func (f *Filter) selectsKind(k Kind) bool {
	return len(f.Kinds) == 0 || slices.Contains(f.Kinds, string(k)) || slices.Contains(f.Kinds, k.Subject())
}

func (f *Filter) selectsObject(e *Event) bool {
	if e.Omitted && e.Object == (Object{}) {
		subject := e.Kind.Subject()
		return (f.Group == "" || subject == OfGroups || subject == OfOffsets || subject == OfLimits) && (f.Topic == "" || subject != OfGroups)
	}
	return (f.Group == "" || Shorten(f.Group) == e.Group) && (f.Topic == "" || f.Topic == e.Topic)
}

func (f *Filter) selectsClient(e *Event) bool {
	part := Shorten(f.Client)
	return strings.Contains(e.ClientID, part) || strings.Contains(e.Affected, part) || e.Host == part
}

// SelectsUser applies the field User to a principal.
func (f *Filter) SelectsUser(principal string) bool {
	return f.User == "" || Shorten(f.User) == principal || Shorten("User:"+f.User) == principal
}

// NeedsControllers reports whether the filter selects a kind that the active controller records.
func (f *Filter) NeedsControllers() bool {
	return slices.ContainsFunc(kinds[:], func(k kindInfo) bool {
		return (k.subject == OfAdministration || k.subject == OfCluster) && f.selectsKind(k.kind)
	})
}
