package iosched

// ClassStats counts the work of one class.
type ClassStats struct {
	Requests int64 // each Request bytes of an operation count as one
	Bytes    int64
	QueuedNs int64 // the sum of the waits for a permit
}

// Stats counts the work of a disk since the start.
type Stats [Classes]ClassStats

// loadEvery is the length in ns of the interval that Load describes.
const loadEvery = 5e9

// Load describes the work of a disk in the last interval of about five seconds.
type Load struct {
	// Saturated means that the disk has had a queue for most of the time.
	Saturated bool
	// PerSecond has the work of each class in one second.
	PerSecond Stats
}

// load measures the current interval.
type load struct {
	began  int64
	before Stats // Disk.stats at the start of the interval
	slowNs int64 // the time in which a permit ran, or a commit that was slower than on an idle disk
	slowTo int64 // the end of the last such operation
	last   Load
}

func (d *Disk) countLocked(class Class, bytes, began, now int64) {
	d.rollLoadLocked(now)
	d.stats[class].Requests += requests(bytes)
	d.stats[class].Bytes += bytes
	d.observed.noteBytes(bytes, now)
	if class >= Read {
		d.observed.bypass.sample.Read += bytes
	}
	d.observed.publish(now)
	d.busyNs += max(now-max(began, d.busyTo), 0)
	d.busyTo = max(d.busyTo, now)
	if l := &d.load; now > l.slowTo && (class != Commit || now-began > 2*d.observed.latency) {
		l.slowNs += now - max(began, l.slowTo)
		l.slowTo = now
	}
}

func (d *Disk) rollLoadLocked(now int64) {
	l := &d.load
	elapsed := now - l.began
	if elapsed < loadEvery {
		return
	}
	perSecond := func(count int64) int64 { return int64(float64(count) * 1e9 / float64(elapsed)) }
	l.last.Saturated = 5*l.slowNs >= 4*elapsed
	for class, is := range d.stats {
		was := l.before[class]
		l.last.PerSecond[class] = ClassStats{perSecond(is.Requests - was.Requests), perSecond(is.Bytes - was.Bytes), perSecond(is.QueuedNs - was.QueuedNs)}
	}
	l.began = now
	l.before = d.stats
	l.slowNs = 0
}

// BusyNs returns the time since the start in which at least one operation was in flight. An operation
// counts when it ends.
func (d *Disk) BusyNs() int64 {
	if d == nil {
		return 0
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.busyNs
}

// Stats returns the counters and the recent load.
func (d *Disk) Stats() (Stats, Load) {
	if d == nil {
		return Stats{}, Load{}
	}
	now := d.clock()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.rollLoadLocked(now)
	d.observed.publish(now)
	return d.stats, d.load.last
}
