package iosched

import (
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/storage/writepath"
)

// volume models a disk that serves its queue in order.
type volume struct {
	latency, perRequest time.Duration

	mu     sync.Mutex
	freeAt time.Time
}

func (v *volume) move(bytes int64) {
	v.mu.Lock()
	wait := max(time.Until(v.freeAt), 0)
	v.freeAt = time.Now().Add(wait + time.Duration(requests(bytes))*v.perRequest)
	end := v.freeAt.Add(v.latency - v.perRequest)
	v.mu.Unlock()
	time.Sleep(time.Until(end))
}

func newDisk() *Disk {
	began := time.Now()
	return New(func() int64 { return int64(time.Since(began)) })
}

// run makes small commits for six seconds, beside four busy workers of each class.
func run(v *volume, classes ...Class) (longestCommit time.Duration, load Load) {
	d, end := newDisk(), time.Now().Add(6*time.Second)
	commit := func() {
		began := time.Now()
		v.move(4096)
		d.Committed(4096, int64(time.Since(began)), true)
		longestCommit = max(longestCommit, time.Since(began))
	}
	commit()
	var workers sync.WaitGroup
	for i := range 4 * len(classes) {
		workers.Go(func() {
			for time.Now().Before(end) {
				permit := d.Begin(classes[i/4], 8<<20)
				v.move(permit.Bytes)
				permit.End(permit.Bytes)
			}
		})
	}
	for time.Now().Before(end) {
		time.Sleep(5 * time.Millisecond)
		commit()
	}
	workers.Wait()
	_, load = d.Stats()
	return longestCommit, load
}

func TestCommitsStayFastWhileOtherWorkFillsTheDisk(t *testing.T) {
	for name, v := range map[string]*volume{
		"cloud volume": {latency: 2 * time.Millisecond, perRequest: 2 * time.Millisecond},
		"deep queue":   {latency: time.Millisecond, perRequest: 100 * time.Microsecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			longest, load := run(v, WriteBack, Read, Maintenance)
			var iops int64
			for _, work := range load.PerSecond {
				iops += work.Requests
			}
			if longest > 7*v.latency || iops < int64(time.Second/v.perRequest)*9/10 || !load.Saturated {
				t.Errorf("%s: the longest commit takes %v, with %d IOPS: %+v", name, longest, iops, load)
			}
			if w := load.PerSecond; w[Maintenance].Bytes < w[WriteBack].Bytes/5 || w[Read].Bytes > w[WriteBack].Bytes {
				t.Errorf("%s: the classes get %+v", name, w)
			}
			if _, load := run(v); load.Saturated {
				t.Errorf("%s: commits without a queue saturate the disk", name)
			}
		})
	}
}

func TestReadsPauseWhileTheDiskIsCongested(t *testing.T) {
	const ms = time.Millisecond
	for _, x := range []struct {
		class             Class
		commit, perPermit time.Duration
	}{{Read, 5 * ms, 0}, {Read, 40 * ms, 20 * ms}, {Maintenance, 900 * ms, 50 * ms}, {WriteBack, 40 * ms, 0}} {
		synctest.Test(t, func(t *testing.T) {
			d, began := newDisk(), time.Now()
			d.Committed(4096, int64(ms), true)
			for range 500 {
				d.Committed(Request, int64(x.commit), false)
			}
			for range 11 {
				d.Begin(x.class, Request).End(Request)
			}
			if got := (time.Since(began) / 10).Round(ms); got != x.perPermit {
				t.Errorf("%+v: a permit every %v", x, got)
			}
		})
	}
}

func TestDirectoriesOnOneDeviceShareItsScheduler(t *testing.T) {
	var disks Disks
	if first := disks.Of(1); first != disks.Of(1) || first == disks.Of(2) {
		t.Error("the schedulers do not follow the devices")
	}
}

func TestWhichDisksAreLimited(t *testing.T) {
	const (
		fast   = 200 * time.Microsecond
		slow   = time.Millisecond
		queued = 20 * time.Millisecond
	)
	type commits struct {
		after   time.Duration // pause before the first one
		count   int
		bytes   int64
		took    time.Duration
		byFsync bool
	}
	local := commits{0, 200, 4096, fast, false}
	volume := commits{0, 200, 4096, slow, false}
	saturated := commits{0, 100, 2 << 20, queued, false}
	for name, c := range map[string]struct {
		history []commits
		want    bool
	}{
		"an unknown disk":                        {nil, false},
		"a local disk":                           {[]commits{local}, false},
		"a cloud volume":                         {[]commits{volume}, true},
		"fsyncs of a local disk":                 {[]commits{{0, 1, 4096, 3 * fast, true}}, false},
		"fsyncs of a cloud volume":               {[]commits{{0, 1, 4096, 3 * slow, true}}, true},
		"an fsync that found nothing to write":   {[]commits{{0, 1, 4096, time.Microsecond, true}, volume}, true},
		"a low latency with a limit":             {[]commits{local, saturated}, true},
		"the same with a lighter load":           {[]commits{local, saturated, {time.Minute, 200, 4096, fast, false}}, true},
		"the same much later":                    {[]commits{local, saturated, {0, 200, 4096, fast, false}, {6 * time.Minute, 1, 4096, fast, false}}, false},
		"one stall":                              {[]commits{local, {0, 1, 4096, 3 * time.Second, false}, local}, false},
		"a local disk at its peak":               {[]commits{local, {0, 200, 16 << 20, queued, false}}, false},
		"a local disk with 200 MiB/s":            {[]commits{local, {0, 200, 4 << 20, queued, false}}, false},
		"a volume with 200 MiB/s":                {[]commits{volume, {0, 200, 4 << 20, queued, false}}, true},
		"a slow flush with a high bandwidth":     {[]commits{volume, {0, 400, 1 << 20, slow, false}}, false},
		"a volume whose burst credit is used up": {[]commits{volume, {0, 400, 1 << 20, slow, false}, saturated}, true},
	} {
		now := time.Hour
		d := New(func() int64 { return int64(now) })
		for _, h := range c.history {
			now += h.after
			for range h.count {
				now += h.took
				d.Committed(h.bytes, int64(h.took), !h.byFsync)
			}
		}
		if StateOf(d).Limited != c.want {
			t.Errorf("%s: limited is %t", name, StateOf(d).Limited)
		}
	}
}

func TestAPinnedKindOutweighsTheMeasurements(t *testing.T) {
	for kind, latency := range map[Kind]int64{Fast: 2e6, Limited: 100e3} {
		d := (&Disks{Clock: func() int64 { return 1 }, Kind: kind}).Of(1)
		before := StateOf(d).Limited
		d.Committed(4096, latency, true)
		if want := kind == Limited; before != want || StateOf(d).Limited != want {
			t.Errorf("%s: limited is %v before the first commit, and then %v", kind, before, StateOf(d).Limited)
		}
	}
}

// A disk that has become slower is no longer congested after a while. An overloaded one stays so.
func TestAnOldLatencyIsForgotten(t *testing.T) {
	const old, present = int64(200e3), int64(20e6)
	for name, c := range map[string]struct {
		bytes, overlap int64
		other          bool
		want           int64
	}{
		"small commits":            {0, 0, false, present},
		"large commits":            {2 * Request, 0, false, old},
		"commits that overlap":     {4096, 1, false, old},
		"commits beside a backlog": {4096, 0, true, old},
	} {
		now := int64(time.Hour)
		d := New(func() int64 { return now })
		for range 300 {
			now += old
			d.Committed(0, old, true)
		}
		if c.other {
			d.Begin(Read, Request)
		}
		for end := now + int64(3*time.Minute); now < end; {
			now += present - c.overlap
			d.Committed(c.bytes, present, true)
		}
		if state := StateOf(d); state.Latency != c.want || state.Congested != (c.want == old) {
			t.Errorf("%s: %+v", name, state)
		}
	}
}

func TestADiskWithoutCommitsStopsCommitting(t *testing.T) {
	now := int64(time.Hour)
	d := New(func() int64 { return now })
	d.Committed(4096, 1e6, true)
	before := StateOf(d).Committing
	now += idleAfter
	d.Yield(Maintenance)
	if !before || StateOf(d).Committing {
		t.Errorf("committing is %v, and then %v", before, StateOf(d).Committing)
	}
}

func TestOnlyASlowDiskRationsReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisk()
		for _, perRequest := range []time.Duration{2 * time.Millisecond, 200 * time.Microsecond, 2 * time.Millisecond} {
			v := &volume{latency: perRequest, perRequest: perRequest}
			for range readMemory {
				d.Committed(4096, 100e3, true)
				permit := d.Begin(Read, 1<<20)
				v.move(permit.Bytes)
				permit.End(permit.Bytes)
			}
			if got := StateOf(d).RationsReads(); got != (perRequest > time.Millisecond) {
				t.Errorf("with %v for a request, RationsReads is %v", perRequest, got)
			}
		}
	})
}

func TestWorkWithoutPermitsRestsOnlyBesideCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisk()
		rest := func(took time.Duration) time.Duration {
			began := time.Now()
			d.Rest(int64(took))
			return time.Since(began)
		}
		alone := rest(time.Second)
		d.Committed(4096, 1e6, true)
		if short, long := rest(time.Millisecond), rest(time.Minute); alone != 0 || short != time.Millisecond || long != longestPause {
			t.Errorf("it rests for %v alone, and for %v and %v beside commits", alone, short, long)
		}
	})
}

// Several brokers that write to one local disk at the same time raise its typical latency.
func TestABusyLocalDiskKeepsItsDirectWrites(t *testing.T) {
	for name, c := range map[string]struct {
		kind                    Kind
		fastest, typical, later int64
		want                    writepath.Path
	}{
		"a busy local disk":          {"", 200e3, 800e3, 800e3, writepath.Direct},
		"a volume":                   {"", 700e3, 800e3, 800e3, writepath.Cached},
		"a volume with few IOPS":     {"", 450e3, 2e6, 2e6, writepath.Cached},
		"a volume with a long queue": {"", 200e3, 800e3, 20e6, writepath.Held},
		"a disk that is set limited": {Limited, 200e3, 800e3, 800e3, writepath.Cached},
	} {
		now := int64(time.Hour)
		d := New(func() int64 { return now })
		d.observed.pin(c.kind)
		for _, took := range slices.Concat([]int64{c.fastest}, slices.Repeat([]int64{c.typical}, 300), slices.Repeat([]int64{c.later}, 100)) {
			now += took
			d.Committed(4096, took, true)
		}
		var s writepath.Stream
		limits, batch := writepath.Limits{Batch: 1, Credit: 1, First: 1}, writepath.Append{Bytes: 16 << 10, MayWait: true}
		if got := s.Next(limits, StateOf(d), batch, writepath.Cached); got != c.want {
			t.Errorf("%s: a stream takes the path %d, want %d; the state is %+v", name, got, c.want, StateOf(d))
		}
	}
}

func TestAVolumeWhoseLatencyVariesIsLimitedAndOverlapsWrites(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	now, without := int64(time.Hour), 0
	d := New(func() int64 { return now })
	for i := range 20_000 {
		took := int64(800e3 * math.Exp(0.47*r.NormFloat64()))
		now += took
		NoteDirectWrite(d, took, i%2 == 1, now)
		d.Committed(4096, took, true)
		if state := StateOf(d); i >= 100 && !(state.Limited && state.Overlaps) {
			without++
		}
	}
	if without > 0 {
		t.Errorf("the disk is fast or has no second write after %d of the writes", without)
	}
}
