package iosched

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// commitFor lets a disk commit 40 MB/s in steps of 25 ms, while other work moves so many bytes in each step.
func commitFor(d *Disk, length time.Duration, other int64) {
	const step = 25 * time.Millisecond
	for range length / step {
		time.Sleep(step)
		for left := other; left > 0; left -= Request {
			d.Begin(WriteBack, Request).End(min(left, Request))
		}
		d.Committed(1e6, int64(step), true)
	}
}

// trickle lets a disk commit 2 MB/s for a second, in rounds that seem to take so long.
func trickle(d *Disk, round time.Duration) {
	for range 20 {
		time.Sleep(50 * time.Millisecond)
		NoteRound(d, int64(round))
		d.Committed(1e5, 3e6, false)
	}
}

func TestTheSchedulerMeasuresForTheBypassMode(t *testing.T) {
	for name, c := range map[string]struct {
		other      int64
		then       func(d *Disk)
		atFirst    bool
		afterwards bool
	}{
		"the second write does not fit": {0.6e6, func(d *Disk) { commitFor(d, 4*time.Second, 0) }, true, true},
		"other work fills the disk":     {2e6, func(*Disk) {}, false, false},
		"the load falls":                {0.6e6, func(d *Disk) { trickle(d, 0) }, true, false},
		"a slow round hides the load":   {0.6e6, func(d *Disk) { trickle(d, time.Second) }, true, true},
		"the load ends":                 {0.6e6, func(*Disk) { time.Sleep(idleAfter) }, true, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := newDisk()
			d.Committed(4096, 1e6, true)
			commitFor(d, 3*time.Second, c.other)
			atFirst := StateOf(d).BusyFrom > 0
			if got := BandwidthOf(d); (got > 60e6 && got < 68e6) != atFirst {
				t.Errorf("%s: the bandwidth is %v", name, got)
			}
			c.then(d)
			d.Stats()
			if afterwards := StateOf(d).BusyFrom > 0; atFirst != c.atFirst || afterwards != c.afterwards {
				t.Errorf("%s: the mode is on at first: %v, and afterwards: %v", name, atFirst, afterwards)
			}
		})
	}
}

func TestReadsOfThePageCacheAreNoBandwidth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisk()
		for range 400 {
			time.Sleep(time.Millisecond)
			d.Begin(Maintenance, Request).release(Request)
			d.Committed(4096, 1e6, true)
		}
		time.Sleep(time.Second)
		d.Committed(4096, 1e6, true)
		commitFor(d, 500*time.Millisecond, 0.6e6)
		if StateOf(d).BusyFrom == 0 {
			t.Error("a spike does not start the mode")
		}
	})
}

// A congested disk gets no second write of the journal, and no zeros for its new files.
func TestTheModeCongestsADiskOnlyWithItsRounds(t *testing.T) {
	for _, journaled := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			d := newDisk()
			d.Committed(4096, 1e6, true)
			commitFor(d, 3*time.Second, 0.6e6)
			for range 300 {
				time.Sleep(time.Millisecond)
				d.Committed(40e3, 1e6, journaled)
			}
			if got := StateOf(d); got.BusyFrom == 0 || got.Congested == journaled {
				t.Errorf("with commits of the journal: %v, the disk is %+v", journaled, got)
			}
		})
	}
}

func TestWritesBeforeAnFsyncEndTogetherInTheBypassMode(t *testing.T) {
	for _, on := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			d, began := newDisk(), time.Now()
			ForceBypass(d, on)
			var writers sync.WaitGroup
			for _, took := range []time.Duration{1, 2, 5} {
				writers.Go(func() {
					own := errors.New("the result of this write")
					err := d.Gather(func() error {
						time.Sleep(took)
						return own
					})
					if want := map[bool]time.Duration{false: took, true: 5}[on]; time.Since(began) != want || err != own {
						t.Errorf("mode %v: a write of %v ends after %v with %v", on, took, time.Since(began), err)
					}
				})
			}
			writers.Wait()
		})
	}
}
