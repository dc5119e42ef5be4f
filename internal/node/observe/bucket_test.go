package observe

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestAssessBuckets(t *testing.T) {
	for want, change := range map[string]func(first, second *Bucket){
		"": func(_, _ *Bucket) {},
		"true the bucket has failed for 3 min on brokers 1,2 (the key is wrong; change it)": func(a, b *Bucket) {
			a.Failure = "later"
			b.Failure = "the key is wrong; change it"
			b.Failing = 3 * time.Minute
		},
		"true no bucket is set on broker 2": func(_, b *Bucket) { b.URL = "" },
		"false no bucket is set on broker 2": func(a, b *Bucket) {
			a.TieredTopics = 0
			b.TieredTopics = 0
			b.URL = ""
		},
		"false the brokers name different buckets: s3://b/p, s3://c": func(a, b *Bucket) {
			a.Segments = 0
			b.Segments = 0
			b.URL = "s3://c"
		},
		"true the uploads of 2 partitions stall on broker 2 with a backlog of 1.0 GiB (t/7 for 6 min: a transaction is open)": func(_, b *Bucket) {
			b.Stalled = 2
			b.BacklogBytes = 1 << 30
			b.Backlogs = []Backlog{{"t", 7, 1, 6 * time.Minute, "a transaction is open"}}
		},
		"true broker 1 has found 4 objects of the bucket missing or damaged (t/0 from offset 10 to 19): name": func(a, _ *Bucket) {
			a.LostObjects, a.Losses = 4, []Loss{{"t", 0, 10, 20, "name", ""}}
		},
		"true broker 1 cannot read 1 object of the bucket (t/0 from offset 10 to 19): name (archived)": func(a, _ *Bucket) {
			a.LostObjects, a.Losses = 1, []Loss{{"t", 0, 10, 20, "name", "archived"}}
		},
		"false the bucket has 91 segments, and uploads stop at 100":                               func(_, b *Bucket) { b.Segments = 91 },
		"true the bucket has 100 segments, and uploads stop at 100":                               func(_, b *Bucket) { b.Segments = 100 },
		"false the bucket has no backup of this cluster, so its segments alone cannot restore it": func(a, _ *Bucket) { a.Backup.Exists = false },
		"false the last backup in the bucket is 25 h old, and may lack segments after 24 h (millrace.bucket.delete.delay.ms)": func(a, _ *Bucket) {
			a.Backup.Age = 25 * time.Hour
		},
		"false the bucket cannot be listed, so its last backup is unknown and deletions will fail (denied)": func(a, _ *Bucket) { a.Backup.Problem = "denied" },
	} {
		well := Bucket{Node: 1, URL: "s3://b/p", TieredTopics: 1, Segments: 90, SegmentLimit: 100, DeleteDelay: 24 * time.Hour}
		nodes := []Bucket{well, well}
		nodes[0].Backup = &Backup{Exists: true, Age: time.Hour}
		nodes[1].Node = 2
		nodes[1].URL = "s3://b/p/"
		change(&nodes[0], &nodes[1])
		var got []string
		for _, f := range AssessBuckets(nodes) {
			got = append(got, fmt.Sprint(f.Problem, " ", f.Text))
		}
		if strings.Join(got, "\n") != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestBucketsHideWhatAUserMayNotDescribe(t *testing.T) {
	user := AllRights()
	user.Topic = func(name string) bool { return name != "secret" }
	r := Report{Buckets: []Bucket{{Backlogs: []Backlog{{Topic: "secret"}, {Topic: "open"}}, Losses: []Loss{{Topic: "secret", Object: "topics/secret-1"}}}}}
	r.restrict(user)
	if strings.Contains(fmt.Sprint(r.Buckets), "secret") || r.Buckets[0].Backlogs[1].Topic != "open" {
		t.Errorf("%+v", r.Buckets)
	}
	user.Cluster = false
	r.restrict(user)
	if r.Buckets != nil {
		t.Errorf("without the right for the cluster: %+v", r.Buckets)
	}
}
