package group

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/wire"
)

// Events explain the decisions of a shard to operators. They are not stored and change no decision,
// and a replay makes none.

type (
	// Event says what has happened to a group or its offsets, why, and which client has caused it.
	Event = events.Event
	// Sender is the client of a request, with the reason that it has given (KIP-800).
	Sender = events.Sender
	// EventClient is the type of Sender.Client.
	EventClient = events.Client
	// LastMember is the type of Event.LastMember.
	LastMember = events.LastMember
)

// actor is a member as events name it.
type actor struct {
	client events.Client
	member string
	// The other fields are only set for a member of the group.
	rebalanceTimeoutMs int32
	silentSessionMs    int64 // its session timeout if it sends no leave request when it is closed, else 0
}

// actorOf prefers the client that this coordinator has seen, which may be nil. The record of a
// member has no principal, and that of a classic static member keeps its first client.
func actorOf(seen *events.Client, clientID, clientHost, member string) actor {
	if seen != nil {
		return actor{client: *seen, member: member}
	}
	return actor{client: events.Client{ClientID: clientID, Host: strings.TrimPrefix(clientHost, "/")}, member: member}
}

func (m *member) actor() actor {
	const streamsAssignor = "stream"
	a := actorOf(m.client, m.clientID, m.clientHost, m.id)
	a.rebalanceTimeoutMs = m.rebalanceTimeoutMs
	if m.instance.Valid || m.group.protocol.Value == streamsAssignor {
		a.silentSessionMs = int64(m.sessionTimeoutMs)
	}
	return a
}

func (m *epochMember[D]) actor() actor {
	a := actorOf(m.client, m.clientID, m.clientHost, m.id)
	a.rebalanceTimeoutMs = m.rebalanceTimeoutMs
	return a
}

// sender returns the client of the present request.
func (s *Shard) sender() actor { return actorOf(s.options.Sender().Client, "", "", "") }

func (s *Shard) note(groupID string, who actor, e Event) {
	e.Group = groupID
	e.Client = who.client
	e.Member = who.member
	if g := s.groups[groupID]; g != nil {
		e.GroupType, e.GroupSize = g.membership.kind().String(), g.membership.count()
		if e.GroupSize == 1 && (e.Kind == events.Left || e.Kind == events.SessionExpired) {
			e.LastMember = &events.LastMember{Topics: g.someTopics(who.member), PollInterval: time.Duration(who.rebalanceTimeoutMs) * time.Millisecond,
				SilentSession: time.Duration(who.silentSessionMs) * time.Millisecond}
		}
	}
	s.options.OnEvent(e)
}

// noteRequest notes an event with the reason of the present request.
func (g *group) noteRequest(who actor, e Event) {
	e.Reason = g.shard.options.Sender().Reason
	g.noteWithReason(who, e)
}

// noteWithReason notes an event whose reason may name the topics of the group, as those of Java do.
func (g *group) noteWithReason(who actor, e Event) {
	if e.Reason != "" {
		topics := slices.Concat(e.Mentions, g.someTopics(who.member))
		slices.Sort(topics)
		e.Mentions = events.Mention(slices.Compact(topics))
	}
	g.shard.note(g.id, who, e)
}

// someTopics returns the subscribed topics of the group and of a member that is joining it. It
// stops when there are too many for an event.
func (g *group) someTopics(memberID string) (topics []string) {
	add := func(name string) bool {
		if !slices.Contains(topics, name) {
			topics = append(topics, name)
		}
		return len(topics) <= events.MostMentions
	}
	switch g := g.membership.(type) {
	case *consumerGroup:
		maps.Keys(g.wanted)(add)
	case *classicGroup:
		maps.Keys(g.subscribed)(add)
		if m := g.byID[memberID]; m != nil {
			r := protocolReader{rest: g.encodedTopics(m.protocols)}
			for n := r.count(2); n > 0 && add(r.string()); {
				n--
			}
		}
	}
	return topics
}

// encodedTopics returns the list of topics in the subscription of a consumer, or nil. It allocates
// nothing, because each member of a cooperative group sends other metadata with each join.
func (g *classicGroup) encodedTopics(protocols []Protocol) []byte {
	if g.protocolType.Value != consumerProtocol || len(protocols) == 0 {
		return nil
	}
	r := protocolReader{rest: protocols[0].Metadata}
	r.int16()
	list := r.rest
	for range r.count(2) {
		r.take(r.int16())
	}
	if r.failed {
		return nil
	}
	return list[:len(list)-len(r.rest)]
}

// sortedTopics decodes a result of encodedTopics.
func sortedTopics(encoded []byte) (topics []string) {
	r := protocolReader{rest: encoded}
	for range r.count(2) {
		topics = append(topics, r.string())
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}

// mostNamed is the number of names that firstFew shows.
const mostNamed = 5

// firstFew lists names, and counts those beyond the first ones.
func firstFew(names []string) string {
	var shown []string
	for _, name := range names[:min(len(names), mostNamed)] {
		shown = append(shown, events.Shorten(name))
	}
	if len(names) > mostNamed {
		return fmt.Sprintf("%s and %d more", strings.Join(shown, ", "), len(names)-mostNamed)
	}
	return strings.Join(shown, ", ")
}

func milliseconds(ms int64) string {
	return text.Duration(time.Duration(min(ms, 1<<42)) * time.Millisecond)
}

func quoted(name string) string { return strconv.Quote(events.Shorten(name)) }

func joinedEvent(instance wire.NullString) Event {
	if instance.Valid {
		return Event{Kind: events.Joined, Cause: "joined as the static instance " + quoted(instance.Value)}
	}
	return Event{Kind: events.Joined, Cause: "joined"}
}

func replacedEvent(instance string, old actor) Event {
	return Event{Kind: events.Replaced, Affected: old.client.ClientID,
		Cause: "took over the static instance " + quoted(instance) + " from " + old.client.Name()}
}

func sessionExpiredEvent(timeoutMs int64) Event {
	return Event{Kind: events.SessionExpired, Cause: "removed, because it sent no heartbeat within the session timeout of " + milliseconds(timeoutMs)}
}

// timedOutEvent is the event of a member that has not done a step of a rebalance in time.
func timedOutEvent(step string, timeoutMs int64) Event {
	return Event{Kind: events.RebalanceTimedOut, Cause: "did not " + step + " within the rebalance timeout of " + milliseconds(timeoutMs)}
}

// subscriptionEvent compares two sorted lists of topics.
func subscriptionEvent(was, is []string) Event {
	var changes, changed []string
	describe := func(verb string, some, others []string) {
		some = slices.DeleteFunc(slices.Clone(some), func(name string) bool {
			_, found := slices.BinarySearch(others, name)
			return found
		})
		if len(some) > 0 {
			changes = append(changes, verb+firstFew(some))
			changed = append(changed, some[:min(len(some), mostNamed)]...)
		}
	}
	describe("added ", is, was)
	describe("removed ", was, is)
	e := Event{Kind: events.SubscriptionChanged, Cause: "changed its subscription"}
	if changes != nil {
		slices.Sort(changed)
		e.Detail, e.Mentions = "("+strings.Join(changes, "; ")+")", events.Mention(changed)
	}
	return e
}

// noteLeave notes that the present request removes a member. An operator names only the instance.
func (g *group) noteLeave(who actor, l LeavingMember) {
	by := g.shard.sender()
	if l.Member != "" && (by.client.Host == "" || events.Shorten(by.client.ClientID) == events.Shorten(who.client.ClientID)) {
		g.noteRequest(who, Event{Kind: events.Left, Cause: "left"})
		return
	}
	by.member = who.member
	g.noteRequest(by, Event{Kind: events.Left, Affected: who.client.ClientID, Cause: "removed the member " + who.client.Name()})
}

// noteRejoin notes the join of a classic member, before its protocols are stored. Each member joins
// during a rebalance, so that is an event only if the subscription changes.
func (g *classicGroup) noteRejoin(m *member, protocols []Protocol) {
	e := Event{Kind: events.Rejoined, Cause: "rejoined, which starts a rebalance"}
	if before, after := g.encodedTopics(m.protocols), g.encodedTopics(protocols); !bytes.Equal(before, after) {
		if was, is := sortedTopics(before), sortedTopics(after); !slices.Equal(was, is) {
			e = subscriptionEvent(was, is)
		}
	}
	if e.Kind != events.Rejoined || g.state != PreparingRebalance {
		g.noteRequest(m.actor(), e)
	}
}

// refuseJoin returns the response to a refused join, and notes it if the client has to be fixed.
func (s *Shard) refuseJoin(r *JoinRequest, member string, code wire.Code) *JoinResponse {
	why := ""
	switch code {
	case wire.InconsistentGroupProtocol:
		why = s.explainProtocols(r)
	case wire.InvalidSessionTimeout:
		why = fmt.Sprintf("its session timeout of %d ms is not between group.min.session.timeout.ms and group.max.session.timeout.ms", r.SessionTimeoutMs)
	case wire.GroupMaxSizeReached:
		why = "the group has too many members, or they need too much memory"
	case wire.FencedInstanceID:
		why = "another client has taken over the static instance " + quoted(r.Instance.Value)
	}
	if why != "" {
		who := actorOf(s.options.Sender().Client, r.ClientID, r.ClientHost, r.Member)
		s.note(r.Group, who, Event{Kind: events.MemberRefused, Cause: code.String() + ": " + why})
	}
	return refusedJoin(member, code)
}

// explainProtocols compares the assignors of a join with those that all members of the group
// support.
func (s *Shard) explainProtocols(r *JoinRequest) string {
	var offered, common []string
	for i := range r.Protocols {
		offered = append(offered, r.Protocols[i].Name)
	}
	offer := "it offers the assignors [" + firstFew(offered) + "] of the protocol type " + quoted(r.ProtocolType)
	var votes map[string]int
	voters, protocolType := 0, consumerProtocol
	if g := s.classic(r.Group); g != nil {
		votes, voters = g.votes, len(g.members)
		protocolType = g.protocolType.Value
	} else if g := find[*consumerGroup](s, r.Group); g != nil {
		votes, voters = g.protocols, g.classics
	} else if g := s.groups[r.Group]; g != nil {
		return offer + ", but this is a " + g.membership.kind().String() + " group"
	}
	if voters == 0 {
		return offer
	}
	for name, n := range votes {
		if n == voters {
			common = append(common, name)
		}
	}
	slices.Sort(common)
	return offer + ", but the members share only [" + firstFew(common) + "] of " + quoted(protocolType)
}

// noteRefusal notes a refused heartbeat of a group with epochs, unless the client recovers by
// itself.
func (s *Shard) noteRefusal(groupID, member string, epoch int32, r Refusal) {
	isRoutine := r.Code == wire.UnknownMemberID || (r.Code == wire.GroupIDNotFound && epoch != joinEpoch)
	if r.Code == wire.None || isRoutine || r.Code == wire.UnreleasedInstanceID { // admit has noted the last one with both clients
		return
	}
	who := s.sender()
	who.member = member
	s.note(groupID, who, Event{Kind: events.MemberRefused, Cause: r.Code.String(), Detail: "(" + r.Message + ")"})
}

// rebalanceWatch measures a rebalance for its event.
type rebalanceWatch struct {
	running bool
	began   int64
	// awaited is the member for which the rebalance has waited longest so far, and step says for
	// what.
	awaited actor
	step    string
}

// begin starts the measurement, unless an unfinished rebalance is beginning again.
func (w *rebalanceWatch) begin(now int64) {
	if !w.running {
		w.running, w.began = true, now
	}
}

// slowRebalanceMs is the duration from which a rebalance has another cause. A merged event keeps
// only the latest duration, so a quick rebalance would otherwise hide a slow one.
const slowRebalanceMs = 5000

func (g *group) noteRebalanced(now int64, w *rebalanceWatch) {
	e := Event{Kind: events.Rebalanced, Cause: text.Counted(g.membership.count(), "member") + " rebalanced", Detail: "in " + milliseconds(now-w.began)}
	if now-w.began >= slowRebalanceMs {
		e.Cause += " slowly"
	}
	if w.step != "" {
		e.Detail += "; waited longest for " + w.awaited.client.Name() + " to " + w.step
	}
	g.shard.note(g.id, w.awaited, e)
	*w = rebalanceWatch{}
}

// noteCause notes an event that explains the next rise of the group epoch.
func (g *epochGroup[D]) noteCause(who actor, e Event) {
	g.explained = true
	g.noteRequest(who, e)
}

// noteStored notes the record that store has written for m. old is the member before, or nil.
func (g *epochGroup[D]) noteStored(old, m *epochMember[D]) {
	switch {
	case old == nil:
		g.noteCause(m.actor(), joinedEvent(m.instance))
	case old.id != m.id:
		g.noteCause(m.actor(), replacedEvent(m.instance.Value, old.actor()))
	case old.hash != m.hash:
		g.noteCause(m.actor(), subscriptionEvent(topicNames(old.data), topicNames(m.data)))
	}
}

// topicNames returns the topics in the data of a member. The member of a streams group has none.
func topicNames(data any) []string {
	switch data := data.(type) {
	case consumerData:
		return data.topics.names
	case *topicList:
		return data.names
	}
	return nil
}

// watchEpoch is called when the group epoch has risen.
func (g *epochGroup[D]) watchEpoch(now int64) {
	if len(g.members) == 0 {
		g.watch = rebalanceWatch{}
		return
	}
	if !g.explained && !g.watch.running {
		g.shard.note(g.id, actor{}, Event{Kind: events.SubscriptionChanged, Cause: "the partitions to assign, or the settings of the assignor, have changed"})
	}
	g.watch.begin(now)
}

// watchProgress is called after a step of a member. The members that wait for revoked partitions
// finish last, so the rebalance has waited longest for the last revocation.
func (g *epochGroup[D]) watchProgress(now int64, m *epochMember[D], wasRevoking bool) {
	w := &g.watch
	if !w.running {
		return
	}
	if wasRevoking {
		w.awaited, w.step = m.actor(), revokeStep
	}
	if g.atTarget(m) && g.state() == Stable {
		if w.step == "" {
			w.awaited, w.step = m.actor(), "take its assignment"
		}
		g.noteRebalanced(now, w)
	}
}

// These are steps of a rebalance for which it may wait.
const (
	revokeStep     = "give up partitions"
	missedJoinStep = "join, which it never did"
)

// noteExpiry notes why a member is about to be removed. The timer that has fired is no longer
// planned.
func (g *epochGroup[D]) noteExpiry(m *epochMember[D]) {
	who, e := m.actor(), timedOutEvent(revokeStep, int64(m.rebalanceTimeoutMs))
	if m.instance.Valid || g.kind() == Streams {
		who.silentSessionMs = g.sessionMs(m)
	}
	switch {
	case !m.session.Planned():
		e = sessionExpiredEvent(g.sessionMs(m))
	case m.classicSessionMs != 0:
		e = timedOutEvent("rejoin and fetch its assignment", int64(m.rebalanceTimeoutMs))
	}
	if g.watch.running && !g.atTarget(m) {
		g.watch.awaited, g.watch.step = who, "respond"
	}
	g.noteCause(who, e)
}

// senderHash returns committed.committer for the present request. It allocates nothing.
func (s *Shard) senderHash() (hash uint16) {
	client := s.options.Sender().Client
	if client == nil {
		return 0
	}
	for _, c := range []byte(client.ClientID) {
		hash = 31*hash + uint16(c)
	}
	return max(hash, 1)
}

// offsetMove collects the changes that a commit without a member makes in one topic.
type offsetMove struct {
	partitions []int32
	examples   []string
	isRewind   bool
}

// add adds the commit of a partition. was is nil if it has had no offset. A group that has never
// had members belongs to consumers that assign their partitions themselves. They commit all the
// time, so only rewinds count there, and the commits of another client.
func (v *offsetMove) add(g *group, partition int32, was *committed, offset int64, committer uint16) {
	isRewind := was != nil && offset < was.offset
	isOtherClient := was != nil && was.committer != 0 && was.committer != committer
	classic, isClassic := g.membership.(*classicGroup)
	if (was != nil && was.offset == offset) || (!isRewind && !isOtherClient && isClassic && !classic.protocolType.Valid) {
		return
	}
	v.isRewind = v.isRewind || isRewind
	v.partitions = append(v.partitions, partition)
	const mostExamples = 3
	if len(v.examples) < mostExamples {
		from := "none"
		if was != nil {
			from = strconv.FormatInt(was.offset, 10)
		}
		v.examples = append(v.examples, fmt.Sprintf("partition %d: %s -> %d", partition, from, offset))
	}
}

func (v *offsetMove) note(g *group, topic string) {
	if v.partitions == nil {
		return
	}
	e := Event{Kind: events.OffsetsMoved, Cause: "moved forward while the group had no members", Detail: "(" + strings.Join(v.examples, ", ") + ")"}
	if v.isRewind { // its offsets are a part of the cause, so that different rewinds are not merged
		e.Cause, e.Detail = "moved back while the group had no members "+e.Detail, ""
	}
	g.noteOffsets(topic, v.partitions, e)
}

// noteOffsets notes an event about the offsets of some partitions, unless there are none.
func (g *group) noteOffsets(topic string, partitions []int32, e Event) {
	if len(partitions) == 0 {
		return
	}
	slices.Sort(partitions)
	e.Topic, e.Partitions = topic, slices.Compact(partitions)
	g.shard.note(g.id, g.shard.sender(), e)
}

func (g *group) noteDeletion() {
	by, e := g.shard.sender(), Event{Kind: events.GroupDeleted, Cause: "deleted with " + text.Counted(g.offsetCount(), "committed offset")}
	if share, ok := g.membership.(*shareGroup); ok {
		by, e.Cause = share.deleter, "deleted with its start offsets"
	}
	g.shard.note(g.id, by, e)
}

// noteShareChange notes the change of a share group's offsets that a client has requested.
func (g *shareGroup) noteShareChange(c *ShareChange, e Event) {
	var tally events.Tally
	for _, p := range c.Partitions {
		e.Topic = g.setName(slot{set: topicSet(p.Topic)})
		tally.Add(e, p.Partition)
	}
	tally.Drain(func(e Event) { g.shard.note(g.id, g.shard.sender(), e) })
}
