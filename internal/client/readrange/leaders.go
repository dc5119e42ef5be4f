package readrange

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/stall"
)

// Leaders follows the brokers that lead the partitions for whose records a consumer waits. The
// client retries silently if it cannot reach one.
type Leaders struct {
	Monitor *stall.Monitor // watches the client that fetches
	Ranges  *Table         // nil if the consumer waits for all partitions

	byID map[int32]leader
}

type leader struct {
	since    time.Time // the first update that has found a partition of this broker
	reported bool      // an update has returned its present failure
}

// Update takes the current metadata. It returns one error for each time that a leader cannot be
// reached, and has not been replaced in the time of an election.
func (l *Leaders) Update(topics kadm.TopicDetails) (failures []error) {
	if len(topics) == 0 { // no broker has responded
		return nil
	}
	before := l.byID
	l.byID = map[int32]leader{}
	for _, t := range topics.Sorted() {
		for _, d := range t.Partitions.Sorted() {
			p := Partition{t.Topic, d.Partition}
			if _, seen := l.byID[d.Leader]; seen || d.Leader < 0 || !l.waitsFor(p) {
				continue
			}
			state, known := before[d.Leader]
			if !known {
				state.since = time.Now()
			}
			l.byID[d.Leader] = state
			activity := l.Activity(d.Leader)
			failing := activity.FailingFor >= client.ElectionTime
			if failing && !state.reported {
				failures = append(failures, fmt.Errorf("%s cannot be read now: %w", p, activity.Err))
			}
			state.reported = failing || (state.reported && activity.Err != nil)
			l.byID[d.Leader] = state
		}
	}
	return failures
}

func (l *Leaders) waitsFor(p Partition) bool {
	if l.Ranges == nil {
		return true
	}
	_, open := l.Ranges.Rest(p)
	return open
}

// Activity returns the state of a leader. Its failure counts only while the consumer needs it,
// because the client does not notice the recovery of a broker from which it fetches nothing.
func (l *Leaders) Activity(id int32) stall.Activity {
	activity := l.Monitor.Activity(id)
	var needed time.Duration
	if state, ok := l.byID[id]; ok {
		needed = time.Since(state.since)
	}
	activity.FailingFor = min(activity.FailingFor, needed)
	return activity
}
