package group

import (
	"testing"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// testCluster has the topics of a test, and the work that a shard has given to its workers. The
// brokers 0, 1 and 2 are in the racks a, b and c. Partition p has its only replica on broker p%3.
type testCluster struct {
	t      testing.TB
	image  *meta.Image
	topics byte // the id of the nth topic is UUID{n}
	jobs   []func(now int64)
}

func newTestCluster(t testing.TB) *testCluster {
	c := &testCluster{t: t, image: meta.Empty()}
	for id, rack := range []string{"a", "b", "c"} {
		c.apply(meta.BrokerRegistrationRecord{Broker: meta.Broker{ID: int32(id), Rack: rack}})
	}
	return c
}

func (c *testCluster) current() *meta.Image { return c.image }

func (c *testCluster) apply(rs ...meta.Record) {
	im, err := c.image.Apply(rs, c.image.Index()+1)
	if err != nil {
		c.t.Fatal(err)
	}
	c.image = im
}

// grow creates a topic, or gives it more partitions.
func (c *testCluster) grow(name string, partitions int) wire.UUID {
	if c.image.TopicByName(name) == nil {
		c.topics++
		c.apply(meta.TopicRecord{Name: name, ID: wire.UUID{c.topics}})
	}
	t := c.image.TopicByName(name)
	var rs []meta.Record
	for p := int32(len(t.Partitions)); int(p) < partitions; p++ {
		rs = append(rs, meta.PartitionRecord{TopicID: t.ID, Number: p, Partition: meta.Partition{Replicas: []int32{p % 3}, ISR: []int32{p % 3}, Leader: p % 3}})
	}
	c.apply(rs...)
	return t.ID
}

// background is Options.Background. The work runs when runJobs is called.
func (c *testCluster) background(work func(), done func(now int64)) {
	c.jobs = append(c.jobs, func(now int64) {
		work()
		done(now)
	})
}

func (c *testCluster) runJobs(now int64) {
	jobs := c.jobs
	c.jobs = nil
	for _, job := range jobs {
		job(now)
	}
}

// compacted returns the last record of each key, without tombstones.
func compacted(log []Record) (rest []Record) {
	last := map[string]int{}
	for i, r := range log {
		last[string(r.Key)] = i
	}
	for i, r := range log {
		if last[string(r.Key)] == i && r.Value != nil {
			rest = append(rest, r)
		}
	}
	return rest
}
