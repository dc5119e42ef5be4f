// Package diff compares the source of a cluster link with this cluster, and returns the changes that
// make topics, settings and ACLs follow it. It does no I/O and reads no clock.
package diff

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/node/linkapi"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// These keep one decision well below the largest proposal of the metadata quorum.
const (
	maxTopicsPerDecision = 1000
	maxACLsPerDecision   = 5000
)

// Source is the state of a source cluster.
type Source struct {
	Cluster string
	At      int64 // when the reading began, in ms since 1970
	// Topics has the topics that the link selects or has created.
	Topics map[string]*Topic
	ACLs   []meta.ACL
	// ACLsUnreadable says why the ACLs could not be listed.
	ACLsUnreadable string
	NoAuthorizer   bool
}

// Topic is a topic of the source.
type Topic struct {
	ID         wire.UUID // zero if the source has no topic ids
	Partitions []Partition
	// Missing means that every broker of the source denies that the topic exists.
	Missing bool
	// Unreadable says why nothing is known about the topic, for example because it is hidden.
	Unreadable string
	// Configs has the effective values of SourceSettings. If it is nil, ConfigsUnreadable says why.
	Configs           map[string]string
	ConfigsUnreadable string
}

// Partition is a partition of the source. Both numbers may be -1 while it has no leader.
type Partition struct {
	Leader, LeaderEpoch int32
}

// Exists reports whether the source has described the topic. It accepts nil.
func (t *Topic) Exists() bool { return t != nil && !t.Missing && t.Unreadable == "" }

// IsOriginalOf reports whether ours is a copy of this very topic. Without topic ids, only a lower
// number of partitions shows that the topic was created again.
func (t *Topic) IsOriginalOf(ours *meta.Topic) bool {
	if !t.Exists() || (ours.Copy.Follows() && len(t.Partitions) < len(ours.Partitions)) {
		return false
	}
	var none wire.UUID
	return t.ID == ours.Copy.SourceID || t.ID == none || ours.Copy.SourceID == none
}

// Original returns the topic of which t is the copy. It returns nil if that is hidden, was deleted,
// or was created again.
func (s *Source) Original(t *meta.Topic) *Topic {
	if original := s.Topics[t.Name]; original.IsOriginalOf(t) {
		return original
	}
	return nil
}

// Local has the facts about this cluster that are not in its image.
type Local struct {
	Rules      *meta.Rules
	Authorizer bool
	// AllowsEveryone means that the authorizer opens resources without ACLs to all clients.
	AllowsEveryone bool
	// MovedGroups have members or commits of their own here. With MovedUnknown, any group may have.
	MovedGroups  []string
	MovedUnknown bool
}

// Result is the outcome of a comparison.
type Result struct {
	// Findings is nil if nothing is to change. More means that one decision cannot hold all changes.
	Findings *meta.LinkFindings
	More     bool
	Skipped  []linkapi.Skipped
	// Problems need an operator, and Notes do not.
	Problems, Notes []string
	// Unfenced has a problem for each promoted topic whose original has lost its fence, by name.
	Unfenced map[string]string
	// ACLs counts the ACLs of the source that the link copies.
	ACLs int
}

// comparison is the state of one call of Compare.
type comparison struct {
	source  *Source
	im      *meta.Image
	link    *meta.ClusterLink
	here    Local
	linked  []*meta.Topic
	selects func(topic string) bool

	result          Result
	findings        meta.LinkFindings
	problems, notes remarks
}

// Compare returns the changes that this cluster needs. The image must not be newer than the state
// of the source, which would otherwise lack the latest topics and partitions.
func Compare(s *Source, im *meta.Image, link *meta.ClusterLink, here Local) Result {
	c := &comparison{source: s, im: im, link: link, here: here, linked: im.LinkedTopics(link.Name), selects: link.Selector(),
		problems: remarks{}, notes: remarks{}}
	c.findings = meta.LinkFindings{SourceCluster: link.SourceCluster, At: s.At}
	if s.Cluster == link.SourceCluster {
		c.compareCopies()
		fresh := c.newCopies()
		if c.compareACLs(fresh) {
			c.create(fresh)
		}
	} else {
		c.stopAll()
	}
	f := c.findings
	f.Changed = limit(c, f.Changed, maxTopicsPerDecision)
	if len(f.New)+len(f.Changed)+len(f.AddACLs)+len(f.RemoveACLs) > 0 {
		c.result.Findings = &f
	}
	slices.SortFunc(c.result.Skipped, func(a, b linkapi.Skipped) int { return strings.Compare(a.Topic, b.Topic) })
	c.result.Problems = c.problems.sentences()
	c.result.Notes = c.notes.sentences()
	return c.result
}

// stopAll handles a source with another cluster id. Operators move the bootstrap address to this
// cluster when the source is gone. That stops no topic, so that `link failover --all` still works.
func (c *comparison) stopAll() {
	from := text.Printable(c.link.From)
	if c.source.Cluster == c.im.ClusterID() {
		c.problems.add(from + " now leads to this cluster, so nothing is copied; give the source's address to `millrace link alter --from`, " +
			"or use `millrace link failover` and `millrace link delete`")
		return
	}
	reason := fmt.Sprintf("%s is now the cluster %.100q, and no longer %.100q", from, c.source.Cluster, c.link.SourceCluster)
	c.problems.add(reason + "; take the topics over with `millrace link failover` or delete them, and create a new link")
	for _, t := range c.linked {
		if t.Copy.Follows() {
			c.stop(t, reason)
		}
	}
}

// limit returns the changes that fit into one decision.
func limit[T any](c *comparison, changes []T, most int) []T {
	if len(changes) <= most {
		return changes
	}
	c.result.More = true
	return changes[:most]
}

// remarks maps a sentence to the topics or ACLs that it concerns, so that thousands of them with
// one cause take one line.
type remarks map[string][]string

func (r remarks) add(sentence string, subjects ...string) {
	r[sentence] = append(r[sentence], subjects...)
}

func (r remarks) sentences() (all []string) {
	for _, sentence := range slices.Sorted(maps.Keys(r)) {
		if subjects := r[sentence]; len(subjects) > 0 {
			sentence = Some(subjects) + ": " + sentence
		}
		all = append(all, sentence)
	}
	return all
}

// Some names the first few of a list for a message, and counts the others.
func Some(names []string) string {
	const shown = 3
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	first := text.Printable(strings.Join(names[:min(len(names), shown)], ", "))
	if len(names) > shown {
		return fmt.Sprintf("%s and %d more", first, len(names)-shown)
	}
	return first
}
