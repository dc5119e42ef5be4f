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
type Joins struct {
	mu      sync.Mutex
	ended   time.Time // the end of the last JoinGroup, or zero if a SyncGroup has followed it
	failing time.Duration
}

var _ kgo.HookBrokerE2E = (*Joins)(nil)

// OnBrokerE2E implements kgo.HookBrokerE2E.
func (j *Joins) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, e2e kgo.BrokerE2E) {
	j.note(kmsg.Key(key), time.Now(), e2e.DurationE2E())
}

func (j *Joins) note(key kmsg.Key, ended time.Time, took time.Duration) {
	j.mu.Lock()
	defer j.mu.Unlock()
	switch key {
	case kmsg.SyncGroup:
		j.ended, j.failing = time.Time{}, 0
	case kmsg.JoinGroup:
		if !j.ended.IsZero() {
			j.failing += ended.Sub(j.ended) - took
		}
		j.ended = ended
	}
}

// FailingFor returns the total time between the joins since the last successful one. The joins
// themselves do not count, because a healthy coordinator holds them during a rebalance.
func (j *Joins) FailingFor() time.Duration {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.failing
}
