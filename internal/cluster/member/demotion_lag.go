package member

import (
	"sync/atomic"

	"github.com/millrace/millrace/replica"
)

// demotionLag follows the lag of this broker from its demotion until it is back in all ISRs. The
// demotion itself may end earlier, for example because the producers pause.
type demotionLag struct {
	meter replica.LagMeter // belongs to the goroutine of the heartbeats
	// caughtUpAt is the time in ms up to which the broker has the committed records, or nil while
	// nothing is measured. With a time, the lag also grows while a measurement waits for a partition.
	caughtUpAt atomic.Pointer[int64]
}

// noteDemotion begins the measurement if this broker is demoted. It is called with each heartbeat.
func (br *Broker) noteDemotion() {
	if br.lag.caughtUpAt.Load() == nil && br.image().Demotion(br.id).Step > 0 {
		br.lag.caughtUpAt.Store(new(br.o.Now()))
	}
}

func (br *Broker) measureLag() {
	if br.lag.caughtUpAt.Load() == nil {
		return
	}
	now := br.o.Now()
	lag, outOfSync := br.lag.meter.Measure(br.table, now)
	if outOfSync || br.image().Demotion(br.id).Step > 0 {
		br.lag.caughtUpAt.Store(new(now - lag))
	} else {
		br.lag.caughtUpAt.Store(nil)
	}
}

// DemotionLag returns how many ms this broker is behind its leaders after a demotion, or else 0.
func (br *Broker) DemotionLag() int64 {
	if at := br.lag.caughtUpAt.Load(); at != nil {
		return br.o.Now() - *at
	}
	return 0
}
