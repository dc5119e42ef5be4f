package writepath

import "testing"

func TestWhenALogBypassesTheJournal(t *testing.T) {
	for _, c := range []struct {
		disk  Disk
		alone bool
		limit int64
	}{
		{Disk{}, false, 128 << 10},
		{Disk{}, true, 48 << 10},
		{Disk{Limited: true}, true, 128 << 10},
		{Disk{Latency: 10e6, AlwaysSlow: true}, false, 128 << 10},
		{Disk{Latency: 2e6, Congested: true}, false, 128 << 10},
		{Disk{Latency: 10e6, Congested: true, AlwaysSlow: true}, false, 256 << 10},
	} {
		if c.disk.Bypasses(c.limit, c.alone) || !c.disk.Bypasses(c.limit+1, c.alone) {
			t.Errorf("%+v has another limit", c)
		}
	}
}

// batch is an append on a disk.
type batch struct {
	Append
	Disk
}

// driven is a Stream whose segment takes each path at once.
type driven struct {
	Stream
	limits Limits
	path   Path
}

func (d *driven) append(batches int, a batch) Path {
	for range batches {
		next := d.Next(d.limits, a.Disk, a.Append, d.path)
		if d.path != Cached && next == Cached {
			d.End(d.path)
		}
		d.path = next
	}
	return d.path
}

func TestThePathFollowsTheAppendsAndTheDisk(t *testing.T) {
	d := driven{limits: Limits{Batch: 100, Credit: 1600, First: 300}}
	large, small := batch{Append: Append{Bytes: 100, MayWait: true}}, batch{Append: Append{Bytes: 99, MayWait: true}}
	limited := func(a batch, crowded, congested bool, recent int64) batch {
		return batch{Append{a.Bytes, a.MayWait, recent, crowded}, Disk{Limited: true, Congested: congested}}
	}
	for _, step := range []struct {
		what           string
		ticks, batches int
		a              batch
		want           Path
	}{
		{"almost a stream", 0, 2, large, Cached},
		{"the first stream begins early", 0, 1, large, Direct},
		{"it goes on", 0, 20, large, Direct},
		{"some small batches", 0, SmallBatches - 1, small, Direct},
		{"one more", 0, 1, small, Cached},
		{"almost a second stream", 0, 15, large, Cached},
		{"a second stream", 0, 1, large, Direct},
		{"a batch that may not wait", 0, 1, batch{Append: Append{Bytes: 100}}, Cached},
		{"a third stream", 0, 16, large, Direct},
		{"the disk turns out to be limited", 2, 40, limited(large, false, false, 0), Cached},
		{"it becomes congested", 2, 1, limited(large, false, true, 9*mostLight), Held},
		{"it catches up for a moment", 1, 1, limited(large, false, false, 9*mostLight), Held},
		{"and for longer", 1, 1, limited(large, false, false, 9*mostLight), Cached},
		{"a crowd, right after that", 1, 1, limited(small, true, false, 0), Cached},
		{"a heavy log in a crowd", 1, 1, limited(small, true, false, mostLight+1), Cached},
		{"a light one", 0, 1, limited(small, true, false, mostLight), Held},
		{"it gets a little heavier", 0, 1, limited(small, true, false, 2*mostLight), Held},
		{"the disk turns out to be fast", 0, 1, small, Cached},
		{"the crowd again", 2, 1, limited(small, true, false, 0), Held},
		{"a batch that may not wait", 0, 1, limited(batch{Append: Append{Bytes: 1}}, true, false, 0), Cached},
	} {
		for range step.ticks {
			d.Tick()
		}
		if got := d.append(step.batches, step.a); got != step.want {
			t.Fatalf("%s: path %d, want %d", step.what, got, step.want)
		}
	}
}

// A disk may count as limited until its first journal write.
func TestHeldBatchesDoNotDelayTheFirstDirectWrites(t *testing.T) {
	d := driven{limits: Limits{Batch: 100, Credit: 1600, First: 300}}
	d.append(1, batch{Append{100, true, 0, true}, Disk{Limited: true}})
	if d.path != Held || d.append(4, batch{Append: Append{Bytes: 100, MayWait: true}}) != Direct {
		t.Errorf("the path is %d", d.path)
	}
}

// A large credit carries many small batches, such as the markers between medium ones.
func TestASmallBatchCostsAtMostItsBlocks(t *testing.T) {
	d := driven{limits: Limits{Batch: 100, Credit: 100 * smallBatchCost}}
	d.append(1, batch{Append: Append{Bytes: int(d.limits.Credit), MayWait: true}})
	batches := 0
	for ; d.path == Direct && batches < 1000; batches++ {
		d.append(1, batch{Append: Append{Bytes: 99, MayWait: true}})
	}
	if batches != 100 {
		t.Errorf("%d small batches end the direct writes, want 100", batches)
	}
}
