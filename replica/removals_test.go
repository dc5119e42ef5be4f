package replica

import (
	"errors"
	"fmt"
	"io/fs"
	"testing"

	"github.com/millrace/millrace/meta"
)

func TestADeletedTopicLeavesWorkersForOtherTopics(t *testing.T) {
	x := newSubmitting(t)
	var dirs []string
	for i := int32(1); i < 5*removalsAtOnce; i++ {
		x.apply(meta.PartitionRecord{TopicID: pairTopic, Number: i, Partition: meta.Partition{Replicas: []int32{1}, ISR: []int32{1}, Leader: 1}})
		x.appendTo(x.tables[1].Lookup("t", i), 10)
		dirs = append(dirs, fmt.Sprint("/d/t-", i))
	}
	x.work()
	var workers []func()
	x.tables[1].o.Go = func(job func()) { workers = append(workers, job) }
	x.apply(meta.RemoveTopicRecord{ID: pairTopic})
	if _, err := x.disks[1].Stat(dirs[0]); err != nil || len(workers) != removalsAtOnce {
		t.Fatalf("%d workers, want %d: %v", len(workers), removalsAtOnce, err)
	}
	x.jobs = append(x.jobs, workers...)
	x.work()
	for _, dir := range dirs {
		if _, err := x.disks[1].Stat(dir); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: %v", dir, err)
		}
	}
}
