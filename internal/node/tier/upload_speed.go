package tier

import (
	"math"
	"sync"

	"github.com/millrace/millrace/replica"
)

const (
	copyRateSetting = "remote.log.manager.copy.max.bytes.per.second"
	// readStep is the number of bytes that an upload reads between two pauses.
	readStep = 64 << 10
	// Rates in bytes per second.
	leastReadRate = 32 << 20
	oneReaderRate = 200 << 20 // highest rate at which uploads read one after the other
)

// speed spreads the reads of uploads over time. A closed segment is seldom in memory. If it were read
// at the speed of the disk, the flushes of producers would wait behind it.
//
// Uploads read twice as fast as producers have lately written, so a backlog shrinks as fast as it has
// grown. Without producers they have no limit. The setting for the rate replaces both rules.
type speed struct {
	s *Service
	// turn makes parts ready at different times, so that their requests do not run at once.
	turn sync.Mutex

	mu        sync.Mutex
	rate      int64 // bytes per second; 0: no limit
	pace      pace
	bytes, at int64   // the bytes of all producers at a time in ms
	peak      float64 // highest recent rate of the producers
}

// tick measures the producers of this broker.
func (sp *speed) tick() {
	var bytes int64
	sp.s.table.Each(func(p *replica.Partition) bool {
		bytes += p.Counts().BytesIn
		return true
	})
	sp.update(bytes, sp.s.o.Now(), sp.s.o.Config.Int64(copyRateSetting))
}

func (sp *speed) update(bytes, now, setting int64) {
	const halfLife = 60_000 // half-life of the peak in ms
	sp.mu.Lock()
	defer sp.mu.Unlock()
	passed := float64(max(now-sp.at, 1000))
	sp.peak = max(float64(bytes-sp.bytes)*1000/passed, sp.peak*math.Exp2(-passed/halfLife))
	switch {
	case setting < math.MaxInt64:
		sp.rate = max(setting, leastReadRate) // the requests keep a lower limit, and hold no file while they wait
	case bytes == sp.bytes:
		sp.rate = 0
	default:
		sp.rate = max(2*int64(sp.peak), leastReadRate)
	}
	sp.bytes, sp.at = bytes, now
}

// read runs the reading of one part, which calls pause after each readStep. It blocks.
func (sp *speed) read(part func(pause func(bytes int))) {
	sp.mu.Lock()
	alone := sp.rate > 0 && sp.rate <= oneReaderRate
	sp.mu.Unlock()
	if alone {
		sp.turn.Lock()
		defer sp.turn.Unlock()
	}
	part(sp.pause)
}

func (sp *speed) pause(bytes int) {
	const slack = 2 // ms that a sleep may last too long without lowering the rate
	for sp.s.o.Sleep != nil && !sp.s.stopped() {
		var wait int64
		sp.mu.Lock()
		if sp.rate > 0 {
			wait = sp.pace.admit(sp.s.o.Now(), bytes, sp.rate, slack)
		}
		sp.mu.Unlock()
		if wait == 0 {
			return
		}
		sp.s.o.Sleep(wait)
	}
}
