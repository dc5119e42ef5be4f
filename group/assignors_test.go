package group

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// assignWith runs an assignor, and makes the result the targets of the members. It returns how many
// partitions have left a member.
func assignWith(c *testCluster, assignor func(*assignment), members []candidate) (a *assignment, moved int) {
	var topics []*meta.Topic
	c.image.EachTopic(func(t *meta.Topic) bool {
		topics = append(topics, t)
		return true
	})
	for i := range members {
		members[i].class = i
	}
	a = newAssignment(c.image, topics, members)
	assignor(a)
	for i, target := range a.targets() {
		for _, x := range members[i].target {
			moved += count(!target.has(x))
		}
		members[i].target = target
	}
	return a, moved
}

func targetsText(c *testCluster, members []candidate) (text string) {
	for _, m := range members {
		text += m.target.text(func(x slot) string { return c.image.TopicByID(topicID(x.set)).Name })
	}
	return text
}

func TestRangeAssignor(t *testing.T) {
	c := newTestCluster(t)
	c.grow("t", 5)
	c.grow("u", 5)
	c.grow("v", 1)
	both := []string{"t", "u"}
	members := []candidate{{named: both, matched: []string{"t", "v"}}, {named: both, instance: wire.Str("y")}, {named: both, instance: wire.Str("x")}}
	assignWith(c, (*assignment).byRanges, members)
	if got, want := targetsText(c, members), "[t:4 u:4 v:0][t:2,3 u:2,3][t:0,1 u:0,1]"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

// With the same topics the loads differ by at most one, and only the partitions move that must.
func TestUniformAssignorIsEvenAndSticky(t *testing.T) {
	r := rand.New(rand.NewPCG(uint64(effort.Seed(t)), 1))
	for range effort.Pick(100, 5000) {
		c := newTestCluster(t)
		names := []string{"a", "b", "c"}
		partitions := 0
		for _, name := range names {
			n := 1 + r.IntN(20)
			c.grow(name, n)
			partitions += n
		}
		var members []candidate
		for range 20 {
			if len(members) > 1 && r.IntN(3) == 0 {
				at := r.IntN(len(members))
				members = slices.Delete(members, at, at+1)
			} else {
				members = slices.Insert(members, r.IntN(len(members)+1), candidate{named: names, rack: wire.StrOrNull([]string{"", "a", "b", "x"}[r.IntN(4)])})
			}
			each := partitions / len(members)
			extra := partitions % len(members)
			must := 0
			for _, m := range members {
				if over := len(m.target) - each; over > 0 {
					must += over - min(extra, 1)
					extra -= min(extra, 1)
				}
			}
			a, moved := assignWith(c, (*assignment).uniformly, members)
			if slices.Max(a.load)-slices.Min(a.load) > 1 || moved != must {
				t.Fatalf("%d partitions have moved, and %d had to: %s", moved, must, targetsText(c, members))
			}
		}
	}
}

// With different topics no partition could move to a subscriber that has two fewer, and a second
// run moves nothing.
func TestUniformAssignorWithDifferentTopics(t *testing.T) {
	r := rand.New(rand.NewPCG(uint64(effort.Seed(t)), 2))
	for range effort.Pick(100, 5000) {
		c := newTestCluster(t)
		for i := range 6 {
			c.grow(fmt.Sprint(i), 1+r.IntN(30))
		}
		members := []candidate{{}}
		for range 12 {
			m := candidate{}
			for _, i := range r.Perm(7)[:1+r.IntN(4)] { // topic 6 does not exist
				m.named = append(m.named, fmt.Sprint(i))
			}
			members = append(members, m)
			a, _ := assignWith(c, (*assignment).uniformly, members)
			for _, topic := range a.topics {
				for _, owner := range topic.owners {
					if !slices.Contains(members[owner].named, topic.Name) || slices.ContainsFunc(topic.subscribers, func(m int32) bool { return a.load[m]+2 <= a.load[owner] }) {
						t.Fatalf("member %d should not have a partition of %s: %s", owner, topic.Name, targetsText(c, members))
					}
				}
			}
			if _, moved := assignWith(c, (*assignment).uniformly, members); moved != 0 {
				t.Fatalf("a second run has moved %d partitions", moved)
			}
		}
	}
}

// A member gets and keeps the partitions with a replica in its rack, and a part of each topic.
func TestUniformAssignorPrefersRacks(t *testing.T) {
	c := newTestCluster(t)
	c.grow("t", 3)
	c.grow("u", 3)
	in := func(rack string) candidate { return candidate{named: []string{"t", "u"}, rack: wire.Str(rack)} }
	members := []candidate{in("c")}
	assignWith(c, (*assignment).uniformly, members)
	members = append(members, in("b"), in("a"))
	assignWith(c, (*assignment).uniformly, members)
	if got, want := targetsText(c, members), "[t:2 u:2][t:1 u:1][t:0 u:0]"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func BenchmarkUniformAssignor(b *testing.B) {
	for _, size := range []struct{ members, topics, partitions, each int }{{100, 1, maxInlineWork, 1}, {1000, 100, 1000, 100}, {1000, 100, 1000, 10}} {
		b.Run(fmt.Sprintf("%+v", size), func(b *testing.B) {
			c, members := newTestCluster(b), make([]candidate, size.members)
			for i := range size.topics {
				c.grow(fmt.Sprint(i), size.partitions)
			}
			for i := range members {
				for j := range size.each {
					members[i].named = append(members[i].named, fmt.Sprint((i+j)%size.topics))
				}
			}
			for b.Loop() {
				members[0].target = nil
				assignWith(c, (*assignment).uniformly, members)
			}
		})
	}
}
