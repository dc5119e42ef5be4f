package upkeep

import (
	"errors"
	"io"
	"math/rand/v2"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// A Scrubber reads all records on the disks once a week and checks their checksums. So a flipped
// bit in a record that no client reads is found while another replica still has the correct data.
// Each pass begins at a random partition, so that all are checked even if the node restarts often.
type Scrubber struct {
	table *replica.Table
	stop  chan struct{}
	done  chan struct{}
}

const (
	scrubEvery = 7 * 24 * time.Hour
	scrubBytes = 256 << 10 // size of one read
	scrubRate  = 20 << 20  // upper limit in bytes per second
)

// StartScrubber starts the goroutine of a scrubber. Its first pass begins after an hour.
func StartScrubber(table *replica.Table) *Scrubber {
	s := &Scrubber{table: table, stop: make(chan struct{}), done: make(chan struct{})}
	go s.run()
	return s
}

// Stop stops the scrubber and waits for its goroutine.
func (s *Scrubber) Stop() {
	close(s.stop)
	<-s.done
}

func (s *Scrubber) run() {
	defer close(s.done)
	for s.sleep(time.Hour) && s.Pass(scrubEvery) {
	}
}

// Pass checks all partitions once, in about the given time. With 0 it makes no pauses. It returns
// false after Stop.
func (s *Scrubber) Pass(within time.Duration) bool {
	var all []*replica.Partition
	reads := int64(1)
	s.table.Each(func(p *replica.Partition) bool {
		if size := p.Log().Size(); size > 0 {
			all = append(all, p)
			reads += size/scrubBytes + 1
		}
		return true
	})
	pause := time.Duration(0)
	if within > 0 {
		pause = max(within/time.Duration(reads), time.Second*scrubBytes/scrubRate)
	}
	first := rand.IntN(len(all) + 1)
	for i := range all {
		if !s.scrub(all[(first+i)%len(all)], pause) {
			return false
		}
	}
	return true
}

// scrub checks the records of a partition up to the first damage. `millrace log verify` lists all
// damage. It returns false when the node stops.
func (s *Scrubber) scrub(p *replica.Partition, pause time.Duration) bool {
	l := p.Log()
	for at := int64(0); ; {
		if !s.sleep(pause) {
			return false
		}
		next, err := s.check(l, max(at, l.LogStart()))
		switch {
		case errors.Is(err, engine.ErrWait):
			if !l.Await(s.stop) {
				return false
			}
			continue
		case errors.Is(err, wire.OffsetOutOfRange) && at < l.LogStart():
			continue // the records have been deleted meanwhile
		case err != nil || next <= at:
			return true // the end of the log, or damage that engine has logged
		}
		at = next
	}
}

// check checks some batches from offset at on. It returns the offset that follows them, which is at
// itself at the end of the log.
func (s *Scrubber) check(l *engine.Log, at int64) (next int64, err error) {
	slice, err := l.Read(at, l.FlushedTo(), scrubBytes, true, true)
	if err != nil {
		return at, err
	}
	defer slice.Release()
	b := make([]byte, slice.Length)
	if len(b) == 0 {
		return at, nil
	}
	if _, err := slice.ReadAt(b, 0); err != nil {
		return at, err
	}
	for {
		next, rest, err := checkFirst(b)
		switch {
		// The last batch may be incomplete.
		case err == io.EOF || errors.Is(err, io.ErrUnexpectedEOF):
			return at, nil
		case err != nil:
			l.Changed(at, err)
			return at, err
		}
		at, b = next, rest
	}
}

// checkFirst verifies the checksum of the first batch, or of the first entry in format 0 or 1. It
// returns the offset that follows, and the rest of the bytes.
func checkFirst(b []byte) (next int64, rest []byte, err error) {
	batch, rest, err := record.Next(b)
	if err == nil {
		return batch.NextOffset(), rest, batch.CheckSum()
	}
	if !errors.Is(err, record.ErrBatch) {
		return 0, nil, err
	}
	entry, rest, err := record.NextLegacy(b)
	if err != nil {
		return 0, nil, err
	}
	return entry.NextOffset(), rest, entry.CheckSum()
}

// sleep returns false when the node stops.
func (s *Scrubber) sleep(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-s.stop:
		return false
	case <-t.C:
		return true
	}
}
