package meta

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/wire"
)

func numberedACLs(from, to int) (acls []ACL) {
	for i := from; i < to; i++ {
		acls = append(acls, ACL{Resource: ACLTopic, Pattern: LiteralPattern, Name: fmt.Sprint("topic-", i%20_000), Principal: fmt.Sprint("User:", i),
			Host: "*", Operation: OpWrite, Permission: Allow})
	}
	return acls
}

func numberedTopics(prefix string, n int) (topics []NewTopic) {
	for i := range n {
		topics = append(topics, NewTopic{Name: fmt.Sprint(prefix, i), Partitions: 1, ReplicationFactor: 3})
	}
	return topics
}

// largeImage has three brokers, and so many topics of one partition and ACLs.
func largeImage(t testing.TB, topics, acls int) *Image {
	rs := append(Bootstrap("large"), FeatureLevelRecord{LevelFeature, accessLevel})
	for id := range int32(3) {
		rs = append(rs, BrokerRegistrationRecord{Broker{ID: id}})
	}
	r, all := rand.New(rand.NewPCG(1, 2)), []int32{0, 1, 2}
	for i := range topics {
		id := wire.NewUUID(r.Uint64)
		rs = append(rs, TopicRecord{fmt.Sprint("topic-", i), id}, PartitionRecord{id, 0, Partition{Replicas: all, ISR: all, Leader: int32(i % 3)}})
	}
	for _, a := range numberedACLs(0, acls) {
		rs = append(rs, ACLRecord{ACL: a})
	}
	return mustApply(t, Empty(), rs)
}

// A copy of the list of chunks for each record would take over 10 kB here.
func TestALargeDecisionCopiesEachChunkOnce(t *testing.T) {
	im := largeImage(t, 10_000, 10_000)
	fenced, _ := FenceBroker(im, 0, im.Broker(0).Epoch, &Rules{})
	created, _, _ := CreateACLs(im, numberedACLs(10_000, 20_000))
	var deleted []Record
	for topic := range im.EachTopic {
		deleted = append(deleted, RemoveTopicRecord{topic.ID})
	}
	hash := im.Hash()
	for name, rs := range map[string][]Record{"fence": fenced, "ACLs": created, "deletion": deleted} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		mustApply(t, im, rs)
		runtime.ReadMemStats(&after)
		if each := int(after.TotalAlloc-before.TotalAlloc) / len(rs); each > 2000 {
			t.Errorf("%s: %d bytes for each record", name, each)
		}
	}
	if im.Hash() != hash {
		t.Error("the old image has changed")
	}
}

func TestAnEditInPlaceLeavesEarlierMapsAlone(t *testing.T) {
	r := rand.New(rand.NewPCG(uint64(effort.Seed(t)), 0))
	var s, model sorted[int32, int]
	var versions [][2]sorted[int32, int]
	for round := range 60 {
		o := owned{}
		for i := range r.IntN(1000) {
			k := r.Int32N(500)
			if r.IntN(5) < round%6 {
				deleteKey(o, &s, k)
				model = withoutKey(model, k)
			} else {
				putKey(o, &s, k, i)
				model = withKey(model, k, i)
			}
		}
		versions = append(versions, [2]sorted[int32, int]{s, model})
	}
	for i, v := range versions {
		if v[0].count != v[1].count || !slices.Equal(slices.Concat(v[0].chunks...), slices.Concat(v[1].chunks...)) {
			t.Fatalf("version %d differs from its model", i)
		}
	}
}

func TestASettingOfOneTopicReadsTheRulesOfNoOther(t *testing.T) {
	rules := &Rules{Topics: func(*Image) func(*Topic) TopicRules {
		return func(topic *Topic) TopicRules {
			if topic.Name != "topic-7" {
				t.Errorf("the rules of %s are read", topic.Name)
			}
			return TopicRules{MinISR: 1}
		}
	}}
	followSettings(largeImage(t, 10, 0), []Record{ConfigRecord{Resource: Resource{TopicResource, "topic-7"}, Name: minISRSetting, Value: "2"}}, rules)
}

func TestTheAllowingACLsOfAPrincipalFollowTheChanges(t *testing.T) {
	im := largeImage(t, 0, 1000)
	allowing := func() (all []ACL) {
		im.EachAllowingACL(ACLTopic, "User:50", OpWrite, func(a *ACL) bool {
			all = append(all, *a)
			return true
		})
		return all
	}
	want := numberedACLs(50, 51)
	denial, read := want[0], want[0]
	denial.Permission = Deny
	read.Operation = OpRead
	im = mustApply(t, im, []Record{ACLRecord{ACL: denial}, ACLRecord{ACL: read}})
	if got := allowing(); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	im = mustApply(t, im, []Record{ACLRecord{want[0], true}})
	if got := allowing(); len(got) > 0 {
		t.Errorf("after the removal: %v", got)
	}
}

// BenchmarkLargeImage measures how long decisions and their application occupy the quorum's goroutine.
func BenchmarkLargeImage(b *testing.B) {
	im, rules := largeImage(b, 20_000, 50_000), &Rules{}
	random := rand.New(rand.NewPCG(3, 4)).Uint64
	for _, n := range []int{1, 10_000} {
		topics, acls := numberedTopics("new-", n), numberedACLs(50_000, 50_000+n)
		var refs []TopicRef
		var filters []ACLFilter
		for _, a := range numberedACLs(0, n) {
			refs = append(refs, TopicRef{Name: a.Name, Named: true})
			filters = append(filters, ACLFilter{Resource: a.Resource, Pattern: a.Pattern, Name: wire.Str(a.Name), Principal: wire.Str(a.Principal),
				Operation: ACLAny, Permission: ACLAny})
		}
		run := func(name string, decide func() []Record) {
			b.Run(fmt.Sprint(name, "/", n), func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					mustApply(b, im, decide())
				}
			})
		}
		run("CreateTopics", func() []Record { rs, _ := CreateTopics(im, topics, rules, random); return rs })
		run("DeleteTopics", func() []Record { rs, _ := DeleteTopics(im, refs); return rs })
		run("CreateACLs", func() []Record { rs, _, _ := CreateACLs(im, acls); return rs })
		run("DeleteACLs", func() []Record { rs, _, _ := DeleteACLs(im, filters); return rs })
		run("MinISR", func() (rs []Record) {
			for _, ref := range refs {
				rs = append(rs, ConfigRecord{Resource: Resource{TopicResource, ref.Name}, Name: minISRSetting, Value: "2"})
			}
			return append(rs, followSettings(im, rs, rules)...)
		})
	}
	b.Run("FenceBroker", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			rs, _ := FenceBroker(im, 0, im.Broker(0).Epoch, rules)
			mustApply(b, im, rs)
		}
	})
	b.Run("Hash", func(b *testing.B) {
		for b.Loop() {
			im.Hash()
		}
	})
}
