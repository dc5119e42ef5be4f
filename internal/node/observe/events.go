package observe

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/events"
)

// Events has the events that match Query.Events.
type Events struct {
	List []events.Event `json:"list"` // events, the oldest first
	// CompleteSince is the time from which the nodes that have responded have all such events. A
	// node forgets its events when it restarts, and old ones when it has too many. In a flood it only
	// counts some.
	CompleteSince time.Time `json:"complete_since"`
	// Silent has the brokers and controllers that are down or have not responded in time. Unable
	// has those of releases up to 0.9.0, which record no events.
	Silent []int32 `json:"silent,omitempty"`
	Unable []int32 `json:"unable,omitempty"`
	// Denied reports that the list may lack events, because the user may not describe their
	// objects.
	Denied bool `json:"denied,omitempty"`
}

// add adds the events of a node. other is nil if that node records none.
func (e *Events) add(node int32, other *Events) {
	if other == nil {
		e.Unable = append(e.Unable, node)
		return
	}
	e.List = append(e.List, other.List...)
	if other.CompleteSince.After(e.CompleteSince) {
		e.CompleteSince = other.CompleteSince
	}
}

// finish orders the events, and removes what the user may not see. The nodes have not applied the
// filter's User, because the result would reveal the principals that are hidden here.
func (e *Events) finish(f *events.Filter, user *Rights) {
	slices.Sort(e.Silent)
	slices.Sort(e.Unable)
	switch {
	case f.Group != "" || f.Topic != "":
		e.Denied = (f.Group != "" && !user.Group(f.Group)) || (f.Topic != "" && !user.Topic(f.Topic))
	default:
		e.Denied = !user.Cluster
	}
	e.Denied = e.Denied || (!user.Cluster && (!f.SelectsUser(user.Principal) || (f.Client != "" && f.Group == "")))
	shown := e.List[:0]
	for _, x := range e.List {
		if !user.Cluster && x.Principal != user.Principal {
			hideClient(&x)
		}
		switch {
		case !f.Matches(&x):
		case user.maySee(&x):
			user.hideDetails(&x)
			shown = append(shown, x)
		case x.Kind != events.ACLChanged || user.Cluster: // otherwise an ACL would fail each query of a topic's owner
			e.Denied = true
		}
	}
	e.List = shown
	events.Sort(e.List)
}

// hideClient removes another user's client from an event. The IDs and hosts of members stay, as in
// DescribeGroups, and so do those of the producers of a transactional ID.
func hideClient(e *events.Event) {
	e.Principal = ""
	if e.Kind.Subject() != events.OfGroups && e.Transaction == "" {
		e.Client = events.Client{}
	}
}

// maySee reports whether the user may describe the objects of an event.
func (user *Rights) maySee(e *events.Event) bool {
	// The ACLs of a shortened name are unknown.
	ofCluster := e.Kind == events.ACLChanged || e.Resource != "" || e.Object == events.Object{} ||
		events.IsShortened(e.Group) || events.IsShortened(e.Transaction)
	return (!ofCluster || user.Cluster) && (e.Group == "" || user.Group(e.Group)) && (e.Topic == "" || user.Topic(e.Topic)) &&
		(e.Transaction == "" || user.Transaction(e.Transaction))
}

// hideDetails removes the names of other topics and the values of settings, which need rights of
// their own.
func (user *Rights) hideDetails(e *events.Event) {
	hasValues := e.Kind == events.SettingChanged || e.Kind == events.QuotaChanged || e.Kind == events.TopicCreated || e.Kind == events.Retention
	if (hasValues && !user.Settings(e.Object)) || slices.ContainsFunc(e.Mentions, func(topic string) bool { return !user.Topic(topic) }) {
		e.Detail, e.Reason = "", ""
	}
	e.Mentions = nil
}
