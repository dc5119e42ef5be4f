package model

import (
	"fmt"

	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/tools/simdisk"
)

// newTiming returns the timing of the disk for a new process. uptime returns ms.
func (h *history) newTiming(uptime func() int64, isCongested bool) *simdisk.Disk {
	latency := simdisk.Volume
	if h.has(otherDisk) != h.has(directWrites) {
		latency = simdisk.Local
	}
	timing := simdisk.New(latency, uptime)
	timing.SetCongested(isCongested)
	return timing
}

// overload lets the disk become congested if bit 0 of the argument is set, and otherwise recover.
func (w *world) overload(argument byte) {
	w.isCongested = argument&1 != 0
	w.timing.SetCongested(w.isCongested)
}

// bypassesJournal reports whether the flusher of a broker would sync the files of a durable log.
func (w *world) bypassesJournal(p *partition) bool {
	now, soon := p.log.KeepsBypassing()
	bypasses := now || !p.log.SharesFlush()
	if now {
		w.reach("a log keeps bypassing the journal")
	} else if soon && !bypasses {
		w.reach("a log returns to the journal while the disk is congested")
	}
	return bypasses
}

// noteOverload counts the situations in which a process ends while its disk is congested.
func (w *world) noteOverload(how ending) {
	if w.reached == nil || !w.timing.IsCongested() {
		return
	}
	w.reach(endingNames[how] + " while the disk is congested")
	for class := range iosched.Classes {
		if w.timing.Requests(class) > 0 {
			w.reach(fmt.Sprintf("a crash after a permit for %v while the disk is congested", class))
		}
	}
}
