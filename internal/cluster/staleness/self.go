package staleness

// All times are in ms.
const (
	// A broker asks the others about themselves and about its own state from askAfter on.
	askAfter = 100
	// It reports itself after these times, if it alone stands still. A healthy disk under load stops
	// for up to 260 ms.
	reportLoopAfter     = 300
	reportMetadataAfter = 1000
	reportDiskAfter     = 2000
	// After these times it counts as blocked: it cannot hand its partitions over or respond to clients.
	refuseAfter         = 200
	refuseMetadataAfter = 500
	// Patience replaces them while a failover could lose or duplicate records. A disk that stalls may
	// block a write, too, and then waiting for it does less harm.
	Patience = 5000
	// CloseAfter is also the age from which a request counts as stuck.
	CloseAfter = 500
	// FenceAfter is the time after which the cluster fences a broker that stands still.
	FenceAfter = 10_000
)

// MaxLag is the lag in ms of a demoted broker above which no other broker should be stopped. Producers
// with acks=all would have to wait until the demoted one has caught up.
const MaxLag = 5000

// A Timer measures for how long some work has made no progress. The zero value is ready for use.
type Timer struct {
	ended   uint64
	waiting bool
	at      int64
	stuck   int64
}

// Look returns the time for which work has been running while none has ended. ended counts the finished
// work. At most step ms count between two looks, so that a pause of the process is no standstill.
func (t *Timer) Look(ended uint64, waiting bool, now, step int64) int64 {
	if waiting && t.waiting && ended == t.ended {
		t.stuck += min(now-t.at, step)
	} else {
		t.stuck = 0
	}
	t.ended = ended
	t.waiting = waiting
	t.at = now
	return t.stuck
}

// Signs has the times for which the parts of a broker have stood still.
type Signs struct {
	Loop     int64 // an event loop has been in one pass
	Image    int64 // the partitions have been taking their roles of one image
	Metadata int64 // the controller has had newer metadata, and none has been applied
	Disk     int64 // a sync has been running in a log directory, and none has ended there
	// MetadataWrite is the age of a write to the metadata log. A frozen file system blocks it before
	// any sync begins.
	MetadataWrite int64
}

// Stuck reports whether any part stands still.
func (s Signs) Stuck() bool {
	return max(s.Loop, s.Image, s.Metadata, s.Disk, s.MetadataWrite) >= askAfter
}

// Standing has what a broker knows about its place in the cluster. It is zero if the cluster demotes
// no nodes.
type Standing struct {
	Well, Stuck int  // numbers of the other brokers that have said so about themselves
	Replaced    bool // it is demoted or fenced, and another broker leads one of its partitions
	Leads       bool // it still leads a partition
	HandsOver   bool // it is to hand a partition over
	Unprotected bool // it has recently taken records without acks=all or without idempotence
	Silent      bool // it has stopped its heartbeats; this field is also set without demotions
}

// Steps has the reactions of a broker to its Signs.
type Steps struct {
	Report         bool // it asks the controller for its demotion
	Failover       bool // the report also asks for elections that do not wait for this broker
	CloseWaiting   bool // it closes the connections with a stuck request
	RefuseClients  bool // it closes all connections of clients, also new ones
	StopHeartbeats bool // it lets its session expire
}

// Decide returns the reactions of a broker. They are steps of one ladder: the demotion moves what
// other brokers can take, and only then are clients sent away. The fence comes last, so that the broker
// gets no new partitions and no check counts on it. It is left out if most other brokers are stalled,
// too, because none of them could take over.
func Decide(s Signs, c Standing) Steps {
	blocked := max(s.Loop, s.Image) >= refuseAfter || s.Metadata >= refuseMetadataAfter
	if c.Unprotected {
		blocked = max(s.Loop, s.Image, s.Metadata) >= Patience
	}
	slow := s.Loop >= reportLoopAfter || s.Metadata >= reportMetadataAfter || s.Disk >= reportDiskAfter
	report := c.Well > c.Stuck && (slow || (blocked && c.HandsOver))
	return Steps{
		Report:         report,
		Failover:       report && blocked,
		CloseWaiting:   c.Replaced && !c.Leads && s.Disk >= CloseAfter && (!c.Unprotected || s.Disk >= Patience),
		RefuseClients:  c.Replaced && blocked,
		StopHeartbeats: max(s.Disk, s.MetadataWrite) >= FenceAfter && (c.Silent || c.Stuck <= c.Well),
	}
}
