package changes

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/security/sasl"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// decision is the result of one proposal.
type decision struct {
	config    *config.Config
	from      Origin
	before    *meta.Image
	records   []meta.Record
	at        time.Time
	isInDoubt bool // the records may or may not be committed

	topicDefaults []config.Entry // nil before the first use
}

// topicChange sums up the records of a decision for one topic.
type topicChange struct {
	name            string
	isNew           bool
	added, replicas int      // new partitions, and their replicas
	settings        []string // settings of a new topic
	moved           []int32
	examples        []string // the first of the moves
}

// describe calls add for each event of the decision.
func (d *decision) describe(add func(events.Event)) {
	note := func(e events.Event) {
		e.At = d.at
		if d.from.Client != nil {
			e.Client = *d.from.Client
		}
		if d.from.How != "" {
			e.Cause += " " + d.from.How
		}
		if d.isInDoubt {
			e.Cause = "not confirmed, because the controller has changed: " + e.Cause
		}
		add(e)
	}
	var topics []*topicChange
	byID := map[wire.UUID]*topicChange{}
	created := map[meta.Resource]*topicChange{}
	topic := func(id wire.UUID) *topicChange {
		if byID[id] == nil {
			byID[id] = new(topicChange)
			topics = append(topics, byID[id])
			if t := d.before.TopicByID(id); t != nil {
				byID[id].name = t.Name
			}
		}
		return byID[id]
	}
	for _, r := range d.records {
		switch r := r.(type) {
		case meta.TopicRecord:
			t := topic(r.ID)
			t.name, t.isNew = r.Name, true
			created[meta.Resource{Type: meta.TopicResource, Name: r.Name}] = t
		case meta.PartitionRecord:
			t := topic(r.TopicID)
			t.added++
			t.replicas = len(r.Partition.Replicas)
		case meta.PartitionChangeRecord:
			if was := d.before.TopicByID(r.TopicID); was != nil && d.from.Moves != "" {
				topic(r.TopicID).addMove(d.from.Moves, was.Partition(r.Number), &r)
			}
		case meta.ConfigRecord:
			if t := created[r.Resource]; t != nil {
				t.settings = append(t.settings, r.Name+"="+r.Value)
			} else {
				note(d.settingEvent(&r))
			}
		default:
			if e := d.eventOf(r); e.Kind != "" {
				note(e)
			}
		}
	}
	for _, t := range topics {
		note(t.event(d.from.Moves))
	}
}

func (t *topicChange) addMove(kind events.Kind, was *meta.Partition, r *meta.PartitionChangeRecord) {
	const mostExamples = 3
	t.moved = append(t.moved, r.Number)
	switch {
	case len(t.examples) == mostExamples || was == nil:
	case kind == events.Reassigned:
		target := r.Replicas
		if target == nil {
			target = was.Replicas
		}
		target = slices.DeleteFunc(slices.Clone(target), func(id int32) bool { return slices.Contains(r.Removing, id) })
		t.examples = append(t.examples, fmt.Sprintf("partition %d: %s -> %s", r.Number, text.JoinNumbers(was.Replicas), text.JoinNumbers(target)))
	case r.Unclean:
		t.examples = append(t.examples, fmt.Sprintf("partition %d: unclean", r.Number))
	}
}

func (t *topicChange) event(moves events.Kind) events.Event {
	e := events.Event{Object: events.Object{Topic: t.name}}
	switch {
	case t.isNew:
		e.Kind = events.TopicCreated
		e.Cause = "created with " + text.Counted(t.added, "partition") + " of " + text.Counted(t.replicas, "replica")
		e.Detail = inBrackets(t.settings)
	case t.added > 0:
		e.Kind, e.Cause = events.PartitionsAdded, "added "+text.Counted(t.added, "partition")
	default:
		e.Kind, e.Cause = moves, "requested a leader election"
		if moves == events.Reassigned {
			e.Cause = "changed the replicas"
		}
		slices.Sort(t.moved)
		e.Detail, e.Partitions = inBrackets(t.examples), slices.Compact(t.moved)
	}
	return e
}

func inBrackets(list []string) string {
	if len(list) == 0 {
		return ""
	}
	return "(" + strings.Join(list, ", ") + ")"
}

// settingEvent has the values in Detail, which needs the right to describe settings.
func (d *decision) settingEvent(r *meta.ConfigRecord) events.Event {
	e := events.Event{Kind: events.SettingChanged, Cause: r.Name}
	switch r.Resource.Type {
	case meta.TopicResource:
		e.Topic = r.Resource.Name
	case meta.GroupResource:
		e.Group = r.Resource.Name
	default:
		e.Resource = r.Resource.String()
	}
	if r.Resource.Type == meta.BrokerResource && config.IsSensitive(r.Name) {
		e.Detail = "was set to a value that is not shown"
		if r.Remove {
			e.Detail = "was removed"
		}
		return e
	}
	was, wasSet := d.before.Config(r.Resource)[r.Name]
	is, remark := r.Value, ""
	switch {
	case r.Remove:
		is, remark = d.defaultOf(r), " (the override is removed)"
	case !wasSet:
		was, remark = d.defaultOf(r), " (a new override)"
	}
	e.Detail = shownValue(was) + " -> " + shownValue(is) + remark
	return e
}

// defaultOf returns the value of a setting without the override. That of a broker depends on its
// file.
func (d *decision) defaultOf(r *meta.ConfigRecord) string {
	if r.Resource.Type == meta.TopicResource {
		if d.topicDefaults == nil {
			d.topicDefaults = d.config.DescribeTopic(nil)
		}
		if i := slices.IndexFunc(d.topicDefaults, func(e config.Entry) bool { return e.Name == r.Name }); i >= 0 {
			return d.topicDefaults[i].Value
		}
	}
	return "default"
}

// shownValue shortens a value, so that a long old one leaves room for the new one.
func shownValue(value string) string {
	if value == "" {
		return `""`
	}
	return events.Shorten(value)
}

// eventOf returns the event of a record that needs no other record. It has no kind for the records
// of the cluster's own bookkeeping. Credentials, and the IDs of tokens, stay out of events.
func (d *decision) eventOf(r meta.Record) events.Event {
	about := func(kind events.Kind, resource, cause string) events.Event {
		return events.Event{Kind: kind, Object: events.Object{Resource: resource}, Cause: cause}
	}
	switch r := r.(type) {
	case meta.RemoveTopicRecord:
		if t := d.before.TopicByID(r.ID); t != nil {
			return events.Event{Kind: events.TopicDeleted, Object: events.Object{Topic: t.Name},
				Cause: "deleted with " + text.Counted(len(t.Partitions), "partition")}
		}
	case meta.ClusterLink:
		verb := "created"
		if d.before.ClusterLink(r.Name) != nil {
			verb = "changed"
		}
		return about(events.LinkChanged, "link "+r.Name, verb+" with the source "+r.From)
	case meta.RemoveClusterLinkRecord:
		return about(events.LinkChanged, "link "+r.Name, "deleted")
	case meta.TopicCopyRecord:
		return copyEvent(d.before.TopicByID(r.TopicID), &r.Copy)
	case meta.ACLRecord:
		return aclEvent(&r)
	case meta.QuotaRecord:
		was, is := "none", "none"
		if value, ok := d.before.Quotas(&r.Entity)[r.Key]; ok {
			was = strconv.FormatFloat(value, 'f', -1, 64)
		}
		if !r.Remove {
			is = strconv.FormatFloat(r.Value, 'f', -1, 64)
		}
		e := about(events.QuotaChanged, "quota "+r.Entity.String(), r.Key)
		e.Detail = was + " -> " + is
		return e
	case meta.ScramCredentialRecord:
		verb := "created"
		if _, exists := d.before.ScramCredential(r.User, r.Credential.Mechanism); exists {
			verb = "replaced"
		}
		return about(events.UserChanged, "user "+r.User, fmt.Sprintf("%s the credential for %s", verb, sasl.Scram(r.Credential.Mechanism)))
	case meta.RemoveScramCredentialRecord:
		return about(events.UserChanged, "user "+r.User, fmt.Sprintf("deleted the credential for %s", sasl.Scram(r.Mechanism)))
	case meta.TokenRecord:
		cause := "created a delegation token"
		if d.before.Token(r.Token.ID) != nil {
			cause = "changed the expiry of a delegation token"
		}
		return about(events.UserChanged, "user "+strings.TrimPrefix(r.Token.Owner, "User:"), cause)
	case meta.RemoveTokenRecord:
		if t := d.before.Token(r.ID); t != nil {
			return about(events.UserChanged, "user "+strings.TrimPrefix(t.Owner, "User:"), "deleted a delegation token")
		}
	case meta.FeatureLevelRecord:
		return about(events.ClusterChanged, "feature "+r.Name, fmt.Sprintf("level %d -> %d", d.before.Feature(r.Name), r.Level))
	case meta.UnregisterBrokerRecord:
		return about(events.ClusterChanged, brokerName(r.ID), "unregistered")
	case meta.UnregisterControllerRecord:
		return about(events.ClusterChanged, fmt.Sprint("controller ", r.ID), "unregistered")
	case meta.NodeRecord:
		cause := "is an observer of the metadata quorum"
		if r.Node.Votes {
			cause = "is a voter of the metadata quorum"
		}
		return about(events.ClusterChanged, fmt.Sprint("node ", r.Node.ID), cause)
	}
	return events.Event{}
}

// copyEvent reports a new state of a topic of a link, such as its failover. The creation of the copy
// has its own event, and catching up with the source is no change of administration.
func copyEvent(t *meta.Topic, next *meta.TopicCopy) events.Event {
	if t == nil || t.Copy == nil || t.Copy.State == next.State || (t.Copy.State == meta.Copying && next.State == meta.Following) {
		return events.Event{}
	}
	return events.Event{Kind: events.LinkChanged, Object: events.Object{Topic: t.Name},
		Cause: fmt.Sprintf("copy of the link %s: %s -> %s", next.Link, t.Copy.State, next.State)}
}

// aclEvent names the topic or group of a literal ACL, so that a filter finds it.
func aclEvent(r *meta.ACLRecord) events.Event {
	e := events.Event{Kind: events.ACLChanged, Cause: "created " + r.ACL.String()}
	if r.Remove {
		e.Cause = "deleted " + r.ACL.String()
	}
	switch isName := r.ACL.Pattern == meta.LiteralPattern && r.ACL.Name != "*"; {
	case isName && r.ACL.Resource == meta.ACLTopic:
		e.Topic = r.ACL.Name
	case isName && r.ACL.Resource == meta.ACLGroup:
		e.Group = r.ACL.Name
	default:
		e.Resource = "ACLs of " + r.ACL.Principal
	}
	return e
}
