// Package copywatch measures the progress of copies, and notices those that lack room or stand still.
package copywatch

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/ops/problem"
	"github.com/millrace/millrace/internal/ops/retry"
)

// ReplicaName identifies the replica of a partition on a node.
type ReplicaName struct {
	client.PartitionName
	Node int32
}

// Transfer is a replica that is copied to a node, or to another disk of its node.
type Transfer struct {
	ReplicaName
	Sources []int32 // nil between disks
	Dir     string  // the planned directory, or ""
	Size    int64   // size at the time of the plan
}

// Measurement is the state of some transfers at one moment.
type Measurement struct {
	copied map[ReplicaName]int64 // bytes; the replicas of nodes that have not responded are missing
	Full   []*TargetDisk         // the disks that cannot take their transfers
}

// TargetDisk is a disk with the transfers to it.
type TargetDisk struct {
	node       int32
	dir        string
	room, need int64 // bytes
	Partitions []client.PartitionName
}

// Sentence says why the disk cannot take its transfers.
func (d *TargetDisk) Sentence() string {
	if d.room == 0 {
		return fmt.Sprintf("%s of node %d is nearly full", d.dir, d.node)
	}
	return fmt.Sprintf("%s of node %d would be nearly full: it has room for %s, and the copies need %s more",
		d.dir, d.node, text.Size(d.room), text.Size(d.need))
}

// Failure returns nil if each transfer has room.
func (m *Measurement) Failure() error {
	if len(m.Full) == 0 {
		return nil
	}
	d := m.Full[0]
	return problem.New(problem.Failed, "no_room", fmt.Sprintf("cannot move %s: %s", client.FormatPartitions(d.Partitions), d.Sentence()),
		"free some space, or add a node")
}

// sourcePatience limits the wait for the present size at a source. The planned size replaces it.
const sourcePatience = time.Second

// Measure asks the targets of transfers for their progress and room, and the sources for the sizes.
func Measure(ctx context.Context, cl *client.Cluster, transfers []Transfer) *Measurement {
	asked, isTarget := map[int32][]client.PartitionName{}, map[int32]bool{}
	for _, t := range transfers {
		isTarget[t.Node] = true
		for _, id := range append([]int32{t.Node}, t.Sources...) {
			asked[id] = append(asked[id], t.PartitionName)
		}
	}
	responses := map[int32]ops.LogDirs{}
	var mu sync.Mutex // protects responses
	var asking sync.WaitGroup
	for id, names := range asked {
		asking.Go(func() {
			limit := cl.Timeout
			if !isTarget[id] {
				limit = sourcePatience
			}
			ctx, cancel := context.WithTimeout(ctx, limit)
			defer cancel()
			if dirs, err := ops.DescribeDirs(ctx, cl, id, names); err == nil { // the next call may succeed
				mu.Lock()
				defer mu.Unlock()
				responses[id] = dirs
			}
		})
	}
	asking.Wait()
	return measurementOf(transfers, responses)
}

// mostAllocatedAhead limits the space that a broker allocates behind the end of a log. Up to this
// limit that space may be twice the size of the log. It is no longer free, although the copy has
// yet to use it.
const mostAllocatedAhead = 96 << 20

func measurementOf(transfers []Transfer, responses map[int32]ops.LogDirs) *Measurement {
	m := &Measurement{copied: map[ReplicaName]int64{}}
	type place struct {
		node int32
		dir  string
	}
	disks := map[place]*TargetDisk{}
	for _, t := range transfers {
		target, responded := responses[t.Node]
		if !responded {
			continue
		}
		begun, sources := target.Replicas[t.PartitionName], t.Sources
		if sources == nil {
			begun, sources = target.Futures[t.PartitionName], []int32{t.Node}
		}
		m.copied[t.ReplicaName] = begun.Size
		size := int64(-1)
		for _, id := range sources {
			if source, listed := responses[id].Replicas[t.PartitionName]; listed {
				size = max(size, source.Size)
			}
		}
		if size < 0 {
			size = t.Size
		}
		at := place{t.Node, cmp.Or(begun.Dir, t.Dir)}
		if at.dir == "" && len(target.Usable) == 1 {
			at.dir = target.Usable[0]
		}
		room, known := target.Rooms[at.dir]
		if !known {
			continue
		}
		if disks[at] == nil {
			disks[at] = &TargetDisk{node: at.node, dir: at.dir, room: room}
		}
		disks[at].need += max(0, size-begun.Size-min(2*begun.Size, mostAllocatedAhead))
		disks[at].Partitions = append(disks[at].Partitions, t.PartitionName)
	}
	m.Full = slices.DeleteFunc(slices.Collect(maps.Values(disks)), func(d *TargetDisk) bool { return d.need < d.room })
	slices.SortFunc(m.Full, func(a, b *TargetDisk) int { return cmp.Or(cmp.Compare(a.node, b.node), cmp.Compare(a.dir, b.dir)) })
	return m
}

// Watch ends the wait for transfers that lack room or stand still.
type Watch struct {
	cl       *client.Cluster
	limit    time.Duration // longest time without any progress
	copied   map[ReplicaName]int64
	count    int // number of transfers at the last check; 0 before the first
	advanced time.Time
}

// leastPatience is the shortest time for which copies may stand still.
const leastPatience = 5 * time.Second

// largestBurst is the number of bytes after which a throttle pauses a copy, at most.
const largestBurst = 16 << 20

// New returns a watch for transfers at a rate in bytes a second. The rate 0 means no
// limit.
func New(cl *client.Cluster, rate int64) *Watch {
	w := &Watch{cl: cl, limit: max(retry.Patience(cl), leastPatience), copied: map[ReplicaName]int64{}}
	if rate > 0 {
		w.limit += largestBurst * time.Second / time.Duration(rate)
	}
	return w
}

// Check returns the bytes that the transfers have copied, or the reason to cancel them. waiting
// says that the caller knows why they stand still, and has its own limit for that.
func (w *Watch) Check(ctx context.Context, transfers []Transfer, waiting bool) (copied int64, err error) {
	m := Measure(ctx, w.cl, transfers)
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	return w.judge(m, transfers, waiting, time.Now())
}

func (w *Watch) judge(m *Measurement, transfers []Transfer, waiting bool, now time.Time) (copied int64, err error) {
	advanced := waiting || len(transfers) != w.count || len(transfers) == 0
	for _, t := range transfers {
		if size, responded := m.copied[t.ReplicaName]; responded && size != w.copied[t.ReplicaName] {
			w.copied[t.ReplicaName], advanced = size, true
		}
		copied += min(w.copied[t.ReplicaName], t.Size)
	}
	w.count = len(transfers)
	if advanced {
		w.advanced = now
	}
	if err := m.Failure(); err != nil || now.Sub(w.advanced) <= w.limit {
		return copied, err
	}
	t := transfers[0]
	return copied, problem.New(problem.Timeout,
		"timeout", fmt.Sprintf("the copy of %s on node %d has not advanced for %s", t.PartitionName, t.Node, w.limit.Round(time.Second)),
		"millrace cluster health and the log of that node may have the reason, and a longer --timeout waits longer")
}
