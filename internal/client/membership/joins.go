package membership

import (
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Joins is a hook that detects the failing joins of a classic member. A coordinator that cannot
// write refuses a join and forgets the member. franz-go then starts again with a new timeout, so it
// may never report an error.
//
// A hook cannot see error codes, so Joins looks for a series of quick JoinGroup responses without a
// SyncGroup. A healthy coordinator holds a join during a rebalance, and a stopped one causes a long
// pause. Both end the series.
type Joins struct {
	Timeout time.Duration

	mu          sync.Mutex
	first, last time.Time // the responses of the current series
}

var _ kgo.HookBrokerE2E = (*Joins)(nil)

// OnBrokerE2E implements kgo.HookBrokerE2E.
func (j *Joins) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, e2e kgo.BrokerE2E) {
	j.note(kmsg.Key(key), time.Now(), e2e.DurationE2E())
}

func (j *Joins) note(key kmsg.Key, ended time.Time, took time.Duration) {
	if key != kmsg.JoinGroup && key != kmsg.SyncGroup {
		return
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if key == kmsg.SyncGroup || took > j.Timeout/10 || ended.Sub(j.last) > j.longestPause() {
		j.first = ended
	}
	j.last = ended
}

func (j *Joins) longestPause() time.Duration { return j.Timeout / 2 }

// KeepFailing reports whether the joins have failed for the whole timeout. It allows for one more
// pause, because the coordinator may have recovered during the last one.
func (j *Joins) KeepFailing() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.last.Sub(j.first)-j.longestPause() >= j.Timeout // a sum could overflow
}
