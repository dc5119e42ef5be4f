// Package events records what has happened in a cluster, why, and which client has caused it: a
// member has left its group, a topic was deleted, a batch was refused.
//
// The part of a node that knows an event gives it to the List of that node. The list writes a line
// to the log, which is the lasting record, and keeps the newest events in memory. Package observe
// merges the lists of all nodes for `millrace cluster events`, `group describe` and the console.
//
// docs/design/monitoring.md describes the design as a whole.
package events

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/base/text"
)

// Event is one incident, or several equal ones within a minute. Nodes and commands exchange events
// as JSON, so the names of the fields must stay.
type Event struct {
	At    time.Time `json:"at"`   // time of the first occurrence
	Last  time.Time `json:"last"` // time of the latest occurrence
	Count int64     `json:"count"`
	// Node has recorded the event. Sequence numbers the events of one start of that node.
	Node     int32 `json:"node"`
	Sequence int64 `json:"sequence"`

	Kind Kind `json:"kind"`
	Object
	// Client has caused the event. After a time-out it is the client that has missed it.
	Client
	// Member is the ID of the group member in the latest occurrence.
	Member string `json:"member,omitempty"`
	// Affected is the ID of a second client, which Client has replaced, fenced or removed.
	Affected string `json:"affected_client_id,omitempty"`

	// Cause says what has happened and why. Detail continues that sentence with the figures of the
	// latest occurrence. Neither contains a principal of a client or a secret.
	Cause  string `json:"cause"`
	Detail string `json:"detail,omitempty"`
	// Reason is the client's own explanation of a join or a departure (KIP-800).
	Reason string `json:"reason,omitempty"`
	// Mentions has the topics that Detail and Reason may name. Only a user who may describe them
	// all gets these two fields. The slice is never changed.
	Mentions []string `json:"mentions,omitempty"`

	// Records is the number of deleted offsets in all occurrences.
	Records int64 `json:"records,omitempty"`
	// Partitions has the partitions of Topic in all occurrences, sorted. The slice is never
	// changed.
	Partitions []int32 `json:"partitions,omitempty"`
	// Omitted marks an entry that only counts events, because there were too many different ones.
	Omitted bool `json:"omitted,omitempty"`

	// GroupType and GroupSize describe the group for the coordinator's own node. The size still counts a
	// member that is departing.
	GroupType string `json:"-"`
	GroupSize int    `json:"-"`
	// LastMember is set if the last member of the group leaves, or its session expires.
	LastMember *LastMember `json:"-"`
}

// LastMember has the facts that tell the end of a scheduled job from the failure of a consumer.
type LastMember struct {
	Topics       []string      // the subscribed topics; with more than MostMentions, only some
	PollInterval time.Duration // the rebalance timeout, which clients set to max.poll.interval.ms
	// SilentSession is the session timeout of a member that sends no leave request when it is
	// closed, such as a static member or Kafka Streams. It is 0 for other members.
	SilentSession time.Duration
}

// Object is what an event is about. An event about the offsets of a group has a group and a topic.
type Object struct {
	Group       string `json:"group,omitempty"`
	Topic       string `json:"topic,omitempty"`
	Transaction string `json:"transactional_id,omitempty"`
	// Resource is any other object with its type, such as "broker 2" or "user alice".
	Resource string `json:"resource,omitempty"`
}

// String returns the object as text for a terminal.
func (o Object) String() string {
	switch {
	case o.Group != "" && o.Topic != "":
		return "group " + text.Printable(o.Group) + ", topic " + text.Printable(o.Topic)
	case o.Group != "":
		return "group " + text.Printable(o.Group)
	case o.Topic != "":
		return "topic " + text.Printable(o.Topic)
	case o.Transaction != "":
		return "transactional id " + text.Printable(o.Transaction)
	}
	return text.Printable(o.Resource)
}

// Client identifies a client. Unknown fields are empty. Only the principal is authenticated,
// because a client chooses its own ID.
type Client struct {
	ClientID  string `json:"client_id,omitempty"`
	Host      string `json:"host,omitempty"`
	Principal string `json:"principal,omitempty"`
}

// Name returns the ID and the host as text for a terminal, or "" for an unknown client.
func (c Client) Name() string {
	if c.Host == "" {
		return text.Printable(Shorten(c.ClientID))
	}
	return text.Printable(cmp.Or(Shorten(c.ClientID), "a client")) + " on " + text.Printable(c.Host)
}

// Sender is the origin of the request that a coordinator is deciding.
type Sender struct {
	Client *Client // immutable; nil if the client is unknown, and for the work of timers
	Reason string  // see Event.Reason
}

// Text describes the event without its object, client and count, as text for a terminal.
func (e *Event) Text() string {
	if e.Reason == "" {
		return text.Printable(e.sentence())
	}
	return text.Printable(e.sentence()) + ": " + strconv.Quote(e.Reason)
}

func (e *Event) sentence() string {
	s := e.Cause
	if e.Detail != "" {
		s += " " + e.Detail
	}
	const mostListed = 30 // characters
	where := text.Counted(len(e.Partitions), "partition")
	if ranges := text.Ranges(e.Partitions); len(ranges) <= mostListed {
		where += " (" + ranges + ")"
	}
	switch {
	case e.Records > 0 && len(e.Partitions) > 0:
		return s + ": " + text.Counted(e.Records, "record") + " in " + where
	case e.Records > 0:
		return s + ": " + text.Counted(e.Records, "record")
	case len(e.Partitions) > 0:
		return s + ": " + where
	}
	return s
}

// Limits of the texts in an event, in bytes. Clients choose most of them.
const (
	MaxName     = 255 // an ID, a name or a reason
	maxSentence = 1024
	cutMark     = "…"
)

// Shorten returns the part of a name that events have. It splits no character.
func Shorten(name string) string { return cut(name, MaxName) }

// IsShortened reports whether the name in an event may lack its end.
func IsShortened(name string) bool { return strings.HasSuffix(name, cutMark) }

func cut(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	end := limit - len(cutMark)
	for least := end - (utf8.UTFMax - 1); end > least && !utf8.RuneStart(s[end]); {
		end--
	}
	return s[:end] + cutMark
}

// withTexts returns the event with each text replaced by the result of f, which gets its limit.
func (e Event) withTexts(f func(s string, limit int) string) Event {
	e.Object = Object{f(e.Group, MaxName), f(e.Topic, MaxName), f(e.Transaction, MaxName), f(e.Resource, MaxName)}
	e.Client = Client{f(e.ClientID, MaxName), f(e.Host, MaxName), f(e.Principal, MaxName)}
	e.Member = f(e.Member, MaxName)
	e.Affected = f(e.Affected, MaxName)
	e.Reason = f(e.Reason, MaxName)
	e.Cause = f(e.Cause, maxSentence)
	e.Detail = f(e.Detail, maxSentence)
	return e
}

// Clone returns the event with copies of its texts, which may be views of a request, within their
// limits.
func (e *Event) Clone() Event {
	return e.withTexts(func(s string, limit int) string { return strings.Clone(cut(s, limit)) })
}

// identity is the part of an event that must be equal for a merge.
type identity struct {
	kind          Kind
	object        Object
	client        Client
	cause, reason string
}

func (e *Event) identity() identity { return identity{e.Kind, e.Object, e.Client, e.Cause, e.Reason} }

// merge adds a later event with the same identity.
func (e *Event) merge(later *Event) {
	e.Last = later.Last
	e.Count += later.Count
	e.Records += later.Records
	if later.Detail != e.Detail { // the texts of later may be views of a request
		e.Detail = strings.Clone(later.Detail)
	}
	if later.Member != e.Member {
		e.Member = strings.Clone(later.Member)
	}
	e.Mentions = Mention(union(e.Mentions, later.Mentions))
	e.Partitions = union(e.Partitions, later.Partitions)
}

// union returns the sorted elements of a sorted list and another list. It changes neither.
func union[T cmp.Ordered](sorted, more []T) []T {
	isNew := func(x T) bool {
		_, found := slices.BinarySearch(sorted, x)
		return !found
	}
	if !slices.ContainsFunc(more, isNew) {
		return sorted
	}
	all := slices.Concat(sorted, more)
	slices.Sort(all)
	return slices.Compact(all)
}

// MostMentions is the longest list of topics in Event.Mentions.
const MostMentions = 20

// Mention returns Event.Mentions for a sorted list of topics. A long list is replaced by the
// wildcard of ACLs, and so is a list with a name that no topic can have.
func Mention(topics []string) []string {
	if len(topics) > MostMentions || slices.ContainsFunc(topics, func(name string) bool { return len(name) > MaxName }) {
		return []string{"*"}
	}
	return topics
}

// Sort orders events by the time of their latest occurrence, the oldest first.
func Sort(list []Event) {
	slices.SortFunc(list, func(a, b Event) int {
		return cmp.Or(a.Last.Compare(b.Last), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Sequence, b.Sequence))
	})
}
