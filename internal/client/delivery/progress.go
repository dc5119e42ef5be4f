package delivery

import (
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/client/stall"
)

// Progress has the time for which each partition has waited for an acknowledgement. It must be a
// hook of the Sender's client, because the client chooses the partition of a record.
type Progress struct {
	monitor *stall.Monitor

	mu         sync.Mutex
	partitions map[int32]*partition
}

// partition is the state of a partition since its last acknowledgement.
type partition struct {
	records int       // the records that wait
	since   time.Time // the last progress, which a throttle may put in the future
	// leader and requests are the leader at the first check, and its Activity.Requests at that
	// time. They are valid if checked is set.
	checked  bool
	leader   int32
	requests int
}

// NewProgress returns the hook for a client whose connections the monitor watches.
func NewProgress(monitor *stall.Monitor) *Progress {
	return &Progress{monitor: monitor, partitions: map[int32]*partition{}}
}

var _ kgo.HookProduceRecordPartitioned = (*Progress)(nil)

// OnProduceRecordPartitioned implements kgo.HookProduceRecordPartitioned.
func (p *Progress) OnProduceRecordPartitioned(r *kgo.Record, _ int32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.partitions[r.Partition] == nil {
		p.partitions[r.Partition] = &partition{since: time.Now()}
	}
	p.partitions[r.Partition].records++
}

func (p *Progress) noteAcknowledged(number int32, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if waiting := p.partitions[number]; waiting.records > 1 {
		*waiting = partition{records: waiting.records - 1, since: now}
	} else {
		delete(p.partitions, number)
	}
}

// check returns an error if a partition has made no progress for the timeout. waits is false if no
// partition has records.
func (p *Progress) check(client *kgo.Client, topic string, timeout time.Duration) (waits bool, _ error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for number, waiting := range p.partitions {
		leader, _, refusal := client.PartitionLeader(topic, number)
		activity := p.monitor.Activity(leader)
		if !waiting.checked || waiting.leader != leader {
			*waiting = partition{records: waiting.records, since: waiting.since, checked: true, leader: leader, requests: activity.Requests}
		}
		// Each request has a batch of each partition. So after the requests that were in flight,
		// and one more, the partition has had its turn, and the leader is busy with others or with
		// retries.
		if refusal == nil && activity.Requests-waiting.requests <= stall.MostInFlight && activity.BusyUntil.After(waiting.since) {
			waiting.since = activity.BusyUntil
		}
		switch {
		case time.Since(waiting.since) < timeout:
		case activity.Err != nil:
			return true, fmt.Errorf("%w: partition %d: %v", kgo.ErrRecordTimeout, number, activity.Err)
		case refusal != nil:
			return true, refusal
		default:
			return true, fmt.Errorf("%w: partition %d has made no progress on broker %d for %s", kgo.ErrRecordTimeout, number, leader, timeout)
		}
	}
	return len(p.partitions) > 0, nil
}
