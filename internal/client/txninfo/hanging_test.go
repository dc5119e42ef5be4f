package txninfo

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
)

// The transactions of a coordinator that is down do not hang. It may have committed them.
func TestNoTransactionHangsWithoutItsCoordinator(t *testing.T) {
	topic := kadm.TopicDetail{Partitions: kadm.PartitionDetails{
		0: {Partition: 0, Leader: 1, Replicas: []int32{1}},
		1: {Partition: 1, Leader: -1, Replicas: []int32{2}},
	}}
	if err := missingCoordinator(topic); err == nil || !strings.Contains(err.Error(), "__transaction_state:1: it has no leader, because broker 2") {
		t.Errorf("%v", err)
	}
	delete(topic.Partitions, 1)
	if err := missingCoordinator(topic); err != nil {
		t.Error(err)
	}
}
