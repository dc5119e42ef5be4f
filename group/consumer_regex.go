package group

import (
	"errors"
	"maps"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"unicode"

	"github.com/millrace/millrace/internal/storage/topicrecords"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// A member may subscribe to a regular expression. A worker matches it against the topics that the
// member may describe, and a record stores the result. That is repeated when topics or ACLs have
// changed. Only the heartbeats of members with the expression start it, so the permissions of other
// members play no part.

const (
	// maxRegexSteps limits the instructions of a compiled expression, and so the time of a match.
	maxRegexSteps = 1 << 16
	// maxRegexUnicode limits the Unicode classes and the characters beyond Latin-1 in an expression.
	// The parser needs up to 8 ms for each, and the other groups of the shard wait meanwhile.
	maxRegexUnicode = 16
	// regexPauseMs is the least time between two matches of one expression, for each 1,000 topics.
	regexPauseMs = 100
)

// subscriptions has the topics and regular expressions of a consumer group.
type subscriptions struct {
	topicLists
	regexUsers map[string]int
	regexes    map[string]*resolvedRegex
	regexHash  uint64 // sum over the results
	resolving  bool   // a worker matches an expression of the group
}

// resolvedRegex is the result of a regular expression.
type resolvedRegex struct {
	topics *topicList

	// The other fields are not stored. They describe the last match.
	matched  bool
	seen     topicsVersion
	at       int64
	obstacle Refusal // the reason why its result was not stored
}

// topicsVersion changes when the result of an expression may.
type topicsVersion struct{ topics, acls int64 }

func versionOf(im *meta.Image) topicsVersion {
	return topicsVersion{im.TopicsChangedAt(), im.ACLsChangedAt()}
}

// checkRegex refuses an expression that is invalid or too large. Kafka's RE2J has the syntax of Go.
func checkRegex(pattern string) Refusal {
	if n := countUnicode(pattern); n > maxRegexUnicode {
		return refuse(wire.InvalidRegularExpression, "SubscribedTopicRegex `%.200s` has %d Unicode classes and characters, more than the limit of %d. "+
			"Use ASCII, because topic names have no other characters.", pattern, n, maxRegexUnicode)
	}
	parsed, err := syntax.Parse(pattern, syntax.Perl)
	if e := (*syntax.Error)(nil); errors.As(err, &e) {
		return refuse(wire.InvalidRegularExpression, "SubscribedTopicRegex `%.200s` is not a valid regular expression: %s.", pattern, e.Code)
	}
	if steps := regexSteps(parsed); steps > maxRegexSteps {
		return refuse(wire.InvalidRegularExpression,
			"SubscribedTopicRegex `%.200s` has %d instructions, more than the limit of %d. Use fewer counted repetitions.",
			pattern, steps, maxRegexSteps)
	}
	return Refusal{}
}

// countUnicode counts \p, \P, \x{ and the characters beyond Latin-1 without parsing the expression.
func countUnicode(pattern string) int {
	n := strings.Count(pattern, `\p`) + strings.Count(pattern, `\P`) + strings.Count(pattern, `\x{`)
	for _, r := range pattern {
		if r > unicode.MaxLatin1 {
			n++
		}
	}
	return n
}

// regexSteps estimates the size of the compiled expression. The parser limits its depth.
func regexSteps(re *syntax.Regexp) int {
	n := 1
	if re.Op == syntax.OpLiteral {
		n = len(re.Rune)
	}
	for _, sub := range re.Sub {
		n += regexSteps(sub)
	}
	if re.Op == syntax.OpRepeat {
		n *= max(re.Min, re.Max, 1)
	}
	return n
}

// matchTopics returns the topics whose whole name matches, in order.
func matchTopics(im *meta.Image, pattern string, mayDescribe func(string) bool) (names []string) {
	if checkRegex(pattern).Code != wire.None { // it comes from the log of another broker
		return nil
	}
	re := regexp.MustCompile(pattern)
	re.Longest() // the leftmost longest match is the whole name if any match is
	prefix, _ := re.LiteralPrefix()
	im.EachTopic(func(t *meta.Topic) bool {
		if !strings.HasPrefix(t.Name, prefix) { // much cheaper than the search of the whole name
			return true
		}
		if at := re.FindStringIndex(t.Name); at != nil && at[1]-at[0] == len(t.Name) && (mayDescribe == nil || mayDescribe(t.Name)) {
			names = append(names, t.Name)
		}
		return true
	})
	return names
}

// resolve matches the expression of a member if its result is missing or old. It reports whether
// the member waits for the first result.
func (g *consumerGroup) resolve(now int64, m *consumerMember, c *Client) (waits bool) {
	pattern := m.data.regex.Value
	if pattern == "" {
		return false
	}
	im, r := g.shard.image(), g.regexes[pattern]
	if g.resolving || (r != nil && r.matched && (r.seen == versionOf(im) || now < r.at+int64(im.TopicCount())*regexPauseMs/1000)) {
		return r == nil
	}
	var names []string
	mayDescribe := c.MayDescribe
	g.resolving = true
	g.shard.inBackground(now, func() { names = matchTopics(im, pattern, mayDescribe) }, func(now int64) {
		g.resolving = false
		if !g.released && g.regexUsers[pattern] > 0 {
			g.storeRegex(now, pattern, im, names)
		}
	})
	return g.regexes[pattern] == nil
}

// storeRegex writes the result of an expression if it has changed. A result that does not fit
// leaves the last one in force.
func (g *consumerGroup) storeRegex(now int64, pattern string, im *meta.Image, names []string) {
	s, r := g.shard, g.regexes[pattern]
	var obstacle Refusal
	if r == nil || !slices.Equal(names, r.topics.names) {
		v := topicrecords.ConsumerGroupRegexValue{Topics: names, Version: im.Index(), Timestamp: s.wall(now)}
		if size := len(g.id) + len(pattern) + len(encodeValue(&v)) + 8; size > s.options.MaxRecordBytes {
			obstacle = refuse(wire.InvalidRegularExpression, "SubscribedTopicRegex `%.200s` matches %d topics, whose names take %d bytes. "+
				"The limit is %d. Use a narrower expression.", pattern, len(names), size, s.options.MaxRecordBytes)
		} else if !s.admitsGrowth(g.id, g.listBytes(noTopics.updated(names))) {
			obstacle = noMemory
		}
		if obstacle.Code != wire.None {
			v.Topics = nil
		}
		if obstacle.Code == wire.None || r == nil {
			g.write(topicrecords.TypeConsumerRegex, pattern, encodeValue(&v))
			g.raiseEpoch(now)
		}
	}
	r = g.regexes[pattern]
	r.matched = true
	r.seen = versionOf(im)
	r.at = now
	r.obstacle = obstacle
	if obstacle == noMemory { // try again, also without a change of the topics
		r.seen, r.at = topicsVersion{-1, -1}, now+obstacleRetryMs
	}
}

// regexObstacle returns the reason why the expression of a member has no current result.
func (g *consumerGroup) regexObstacle(m *consumerMember) Refusal {
	if r := g.regexes[m.data.regex.Value]; r != nil {
		return r.obstacle
	}
	return Refusal{}
}

func (g *consumerGroup) applyRegex(pattern string, value []byte) error {
	var v topicrecords.ConsumerGroupRegexValue
	if value != nil {
		if err := decodeValue(value, &v); err != nil {
			return err
		}
	}
	if old := g.regexes[pattern]; old != nil {
		g.regexHash -= old.hash(pattern)
		g.dropList(g.group, old.topics)
		g.charge(-topicListOverhead - len(pattern))
		delete(g.regexes, pattern)
	}
	if value == nil || pattern == "" {
		return nil
	}
	if g.regexes == nil {
		g.regexes = map[string]*resolvedRegex{}
	}
	r := &resolvedRegex{topics: g.useList(g.group, v.Topics)}
	g.regexes[pattern] = r
	g.regexHash += r.hash(pattern)
	g.charge(topicListOverhead + len(pattern))
	return nil
}

// hash is 0 for an expression without matches, because it changes no assignment.
func (r *resolvedRegex) hash(pattern string) uint64 {
	if r.topics == noTopics {
		return 0
	}
	return hashOf(r.topics.hash, pattern)
}

// tidyUp removes the results of expressions to which no member subscribes.
func (g *consumerGroup) tidyUp() {
	for _, pattern := range slices.Sorted(maps.Keys(g.regexes)) {
		if g.regexUsers[pattern] == 0 {
			g.write(topicrecords.TypeConsumerRegex, pattern, nil)
		}
	}
}

// matchesOf returns the topics of a member's expression. Without a result it matches nothing.
func (g *consumerGroup) matchesOf(m *consumerMember) *topicList {
	if r := g.regexes[m.data.regex.Value]; r != nil {
		return r.topics
	}
	return noTopics
}

// subscribes is false for a deleted topic.
func (g *consumerGroup) subscribes(m *consumerMember, set string) bool {
	t := g.shard.image().TopicByID(topicID(set))
	return t != nil && (m.data.topics.has(t.Name) || g.matchesOf(m).has(t.Name))
}

// wants is true for all topics while an expression has no result.
func (g *consumerGroup) wants(topic string) bool {
	for pattern := range g.regexUsers {
		if g.regexes[pattern] == nil {
			return true
		}
	}
	return g.wanted[topic] > 0
}
