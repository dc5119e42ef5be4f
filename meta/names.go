package meta

import (
	"fmt"
	"strings"
)

// Names of Kafka's own topics.
const (
	MetadataTopic     = "__cluster_metadata"  // the metadata log; clients do not see it as a topic
	OffsetsTopic      = "__consumer_offsets"  // groups and their committed offsets
	TransactionsTopic = "__transaction_state" // transactional ids and their transactions
	ShareStateTopic   = "__share_group_state" // states of share partitions
)

// maxName is the maximum length of a topic name in bytes, as in Kafka. It leaves room for
// "-<partition>" in the name of a directory, which has at most 255 bytes.
const maxName = 249

// CheckName returns Kafka's message about an invalid topic name, or "" if the name is valid.
func CheckName(name string) string {
	switch {
	case name == "":
		return "Topic name is invalid: the empty string is not allowed"
	case name == "." || name == "..":
		return fmt.Sprintf("Topic name is invalid: '%s' is not allowed", name)
	case len(name) > maxName:
		return fmt.Sprintf("Topic name is invalid: the length of '%s' is longer than the max allowed length %d", name, maxName)
	}
	for i := range len(name) {
		c := name[i]
		if !(('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') || ('0' <= c && c <= '9') || c == '.' || c == '_' || c == '-') {
			return fmt.Sprintf("Topic name is invalid: '%s' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'", name)
		}
	}
	return ""
}

// Internal reports whether the topic is one of Kafka's internal topics. Clients see that mark in
// metadata responses.
func Internal(name string) bool {
	return name == OffsetsTopic || name == TransactionsTopic || name == ShareStateTopic
}

// collisionKey returns the name with '_' in place of every '.'. Metric names do the same, so topics
// with equal keys would share their metrics. The controller therefore refuses the second of two
// such topics. ok is false for a name without '.' and '_', which collides with no other name.
func collisionKey(name string) (key string, ok bool) {
	if !strings.ContainsAny(name, "._") {
		return "", false
	}
	return strings.ReplaceAll(name, ".", "_"), true
}

const caseCollision = "Topic '%s' collides with topic '%s', because the file system of a log directory ignores case. " +
	"Choose another name, or keep the data on a case-sensitive file system."

// spellings has the names of topics by their lower-case form. It is nil if case tells topics apart.
type spellings map[string]string

// spellingsOf includes the internal topics, which may be created later.
func spellingsOf(im *Image, rules *Rules) spellings {
	if !rules.IgnoresCase {
		return nil
	}
	s := spellings{}
	for t := range im.EachTopic {
		s.add(t.Name)
	}
	for _, name := range []string{MetadataTopic, OffsetsTopic, TransactionsTopic, ShareStateTopic} {
		s.add(name)
	}
	return s
}

func (s spellings) add(name string) {
	if s != nil {
		s[strings.ToLower(name)] = name
	}
}

// other returns the topic whose name differs from the given one only in case, or "".
func (s spellings) other(name string) string {
	if other := s[strings.ToLower(name)]; other != name {
		return other
	}
	return ""
}
