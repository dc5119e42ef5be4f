package group

import (
	"slices"

	"github.com/millrace/millrace/meta"
)

// topicList is a set of topic names. The members of a group with the same subscription share one.
type topicList struct {
	names []string // sorted and immutable list of names
	hash  uint64
	users int
}

// noTopics is the list of a member that names no topic.
var noTopics = &topicList{names: []string{}}

// updated returns the list after a heartbeat with these names, or with null. It sorts the names,
// because clients send them in any order. The result is l itself if nothing changes.
func (l *topicList) updated(names []string) *topicList {
	if names == nil {
		return l
	}
	slices.Sort(names)
	if names = slices.Compact(names); slices.Equal(names, l.names) {
		return l
	}
	return &topicList{names: names, hash: hashOf(0, names...)}
}

func (l *topicList) has(topic string) bool {
	_, ok := slices.BinarySearch(l.names, topic)
	return ok
}

func (l *topicList) size() int {
	n := topicListOverhead
	for _, name := range l.names {
		n += topicNameOverhead + len(name)
	}
	return n
}

// topicLists has the topics to which the members of a group subscribe.
type topicLists struct {
	lists  map[uint64][]*topicList // lists by hash
	wanted map[string]int          // the number of lists with each topic

	// hash covers the wanted topics that exist in the image hashed. hashed is nil if wanted has
	// changed since. The next heartbeat replaces it, so it keeps no old image for long.
	hash   uint64
	hashed *meta.Image
}

func (t *topicLists) findList(l *topicList) *topicList {
	for _, known := range t.lists[l.hash] {
		if slices.Equal(known.names, l.names) {
			return known
		}
	}
	return nil
}

// listBytes returns the memory that useList would charge.
func (t *topicLists) listBytes(l *topicList) int {
	if len(l.names) == 0 || t.findList(l) != nil {
		return 0
	}
	return l.size()
}

// useList returns the shared list with the names, and counts one more user. It may keep the names.
func (t *topicLists) useList(g *group, names []string) *topicList {
	l := noTopics.updated(names)
	if l == noTopics {
		return l
	}
	if known := t.findList(l); known != nil {
		known.users++
		return known
	}
	if t.lists == nil {
		t.lists = map[uint64][]*topicList{}
	}
	t.lists[l.hash], l.users = append(t.lists[l.hash], l), 1
	t.want(g, l, 1)
	return l
}

// dropList is the inverse of useList.
func (t *topicLists) dropList(g *group, l *topicList) {
	if l == noTopics {
		return
	}
	if l.users--; l.users > 0 {
		return
	}
	if t.lists[l.hash] = slices.DeleteFunc(t.lists[l.hash], func(x *topicList) bool { return x == l }); len(t.lists[l.hash]) == 0 {
		delete(t.lists, l.hash)
	}
	t.want(g, l, -1)
}

func (t *topicLists) want(g *group, l *topicList, by int) {
	for _, name := range l.names {
		addCount(&t.wanted, name, by)
	}
	t.hashed = nil
	g.charge(by * l.size())
}

// maxRehashed is the largest number of wanted topics that are all looked up again when some topic of
// the cluster has changed. For more topics it is cheaper to compare the two images.
const maxRehashed = 64

// topicsHash returns a hash of the id and the partition count of each wanted topic.
func (t *topicLists) topicsHash(im *meta.Image) uint64 {
	switch {
	case len(t.wanted) == 0:
		return 0
	case t.hashed != nil && t.hashed.TopicsChangedAt() == im.TopicsChangedAt():
	case t.hashed != nil && len(t.wanted) > maxRehashed:
		meta.EachTopicChange(t.hashed, im, func(was, is *meta.Topic) {
			t.hash += t.hashIfWanted(is) - t.hashIfWanted(was)
		})
	default:
		t.hash = 0
		for name := range t.wanted {
			t.hash += t.hashIfWanted(im.TopicByName(name))
		}
	}
	t.hashed = im
	return t.hash
}

// hashIfWanted returns the part of a topic in topicsHash. topic may be nil.
func (t *topicLists) hashIfWanted(topic *meta.Topic) uint64 {
	if topic == nil || t.wanted[topic.Name] == 0 {
		return 0
	}
	return hashOf(uint64(len(topic.Partitions)), topic.Name, topicSet(topic.ID))
}
