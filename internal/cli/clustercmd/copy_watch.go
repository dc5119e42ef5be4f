package clustercmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/client"
)

// replicaName identifies the replica of a partition on a node.
type replicaName struct {
	client.PartitionName
	node int32
}

// transfer is a replica that is copied to a node, or to another disk of its node.
type transfer struct {
	replicaName
	sources []int32 // nil between disks
	dir     string  // the planned directory, or ""
	size    int64   // at the time of the plan
}

func transfersOf(moves []plannedMove, places map[replicaName]string) (list []transfer) {
	for _, m := range moves {
		for _, id := range m.added() {
			name := replicaName{m.PartitionName, id}
			list = append(list, transfer{name, m.From, places[name], m.Size})
		}
	}
	return list
}

// placesOf returns the planned directories of replicas that come from other nodes.
func placesOf(moves []diskMove) map[replicaName]string {
	places := map[replicaName]string{}
	for _, m := range moves {
		if m.From == "" {
			places[replicaName{m.PartitionName, m.Broker}] = m.To
		}
	}
	return places
}

// measurement is the state of some transfers at one moment.
type measurement struct {
	copied map[replicaName]int64 // bytes; the replicas of nodes that have not answered are missing
	full   []*targetDisk         // the disks that cannot take their transfers
}

// targetDisk is a disk with the transfers to it.
type targetDisk struct {
	node       int32
	dir        string
	room, need int64 // bytes
	partitions []client.PartitionName
}

func (d *targetDisk) sentence() string {
	if d.room == 0 {
		return fmt.Sprintf("%s of node %d is nearly full", d.dir, d.node)
	}
	return fmt.Sprintf("%s of node %d would be nearly full: it has room for %s, and the copies need %s more", d.dir, d.node, cli.SizeOf(d.room), cli.SizeOf(d.need))
}

// failure returns nil if each transfer has room.
func (m *measurement) failure() error {
	if len(m.full) == 0 {
		return nil
	}
	d := m.full[0]
	return cli.NewFailure(cli.ExitFailed, "no_room", fmt.Sprintf("cannot move %s: %s", client.FormatPartitions(d.partitions), d.sentence()), "free some space, or add a node")
}

// sourcePatience limits the wait for the present size at a source. The planned size replaces it.
const sourcePatience = time.Second

// measure asks the targets of transfers for their progress and room, and the sources for the sizes.
func measure(ctx context.Context, cl *client.Cluster, transfers []transfer) *measurement {
	asked, isTarget := map[int32][]client.PartitionName{}, map[int32]bool{}
	for _, t := range transfers {
		isTarget[t.node] = true
		for _, id := range append([]int32{t.node}, t.sources...) {
			asked[id] = append(asked[id], t.PartitionName)
		}
	}
	answers := map[int32]logDirs{}
	var mu sync.Mutex // protects answers
	var asking sync.WaitGroup
	for id, names := range asked {
		asking.Go(func() {
			limit := cl.Timeout
			if !isTarget[id] {
				limit = sourcePatience
			}
			ctx, cancel := context.WithTimeout(ctx, limit)
			defer cancel()
			if dirs, err := describeDirs(ctx, cl, id, names); err == nil { // the next call may succeed
				mu.Lock()
				defer mu.Unlock()
				answers[id] = dirs
			}
		})
	}
	asking.Wait()
	return measurementOf(transfers, answers)
}

// mostAllocatedAhead limits the space that a broker allocates behind the end of a log. Up to this
// limit that space may be twice the size of the log. It is no longer free, although the copy has
// yet to use it.
const mostAllocatedAhead = 96 << 20

func measurementOf(transfers []transfer, answers map[int32]logDirs) *measurement {
	m := &measurement{copied: map[replicaName]int64{}}
	type place struct {
		node int32
		dir  string
	}
	disks := map[place]*targetDisk{}
	for _, t := range transfers {
		target, answered := answers[t.node]
		if !answered {
			continue
		}
		begun, sources := target.replicas[t.PartitionName], t.sources
		if sources == nil {
			begun, sources = target.futures[t.PartitionName], []int32{t.node}
		}
		m.copied[t.replicaName] = begun.size
		size := int64(-1)
		for _, id := range sources {
			if source, listed := answers[id].replicas[t.PartitionName]; listed {
				size = max(size, source.size)
			}
		}
		if size < 0 {
			size = t.size
		}
		at := place{t.node, cmp.Or(begun.dir, t.dir)}
		if at.dir == "" && len(target.usable) == 1 {
			at.dir = target.usable[0]
		}
		room, known := target.rooms[at.dir]
		if !known {
			continue
		}
		if disks[at] == nil {
			disks[at] = &targetDisk{node: at.node, dir: at.dir, room: room}
		}
		disks[at].need += max(0, size-begun.size-min(2*begun.size, mostAllocatedAhead))
		disks[at].partitions = append(disks[at].partitions, t.PartitionName)
	}
	m.full = slices.DeleteFunc(slices.Collect(maps.Values(disks)), func(d *targetDisk) bool { return d.need < d.room })
	slices.SortFunc(m.full, func(a, b *targetDisk) int { return cmp.Or(cmp.Compare(a.node, b.node), cmp.Compare(a.dir, b.dir)) })
	return m
}

// copyWatch ends the wait for transfers that lack room or stand still.
type copyWatch struct {
	cl       *client.Cluster
	limit    time.Duration // longest time without any progress
	copied   map[replicaName]int64
	count    int // of the transfers at the last check; 0 before the first
	advanced time.Time
}

// largestBurst is the number of bytes after which a throttle pauses a copy, at most.
const largestBurst = 16 << 20

// newCopyWatch returns a watch for transfers at a rate in bytes a second. The rate 0 means no
// limit.
func newCopyWatch(cl *client.Cluster, rate int64) *copyWatch {
	w := &copyWatch{cl: cl, limit: max(patience(cl), changedAfter), copied: map[replicaName]int64{}}
	if rate > 0 {
		w.limit += largestBurst * time.Second / time.Duration(rate)
	}
	return w
}

// check returns the bytes that the transfers have copied, or the reason to cancel them. waiting
// says that the caller knows why they stand still, and has its own limit for that.
func (w *copyWatch) check(ctx context.Context, transfers []transfer, waiting bool) (copied int64, err error) {
	m := measure(ctx, w.cl, transfers)
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	return w.judge(m, transfers, waiting, time.Now())
}

func (w *copyWatch) judge(m *measurement, transfers []transfer, waiting bool, now time.Time) (copied int64, err error) {
	advanced := waiting || len(transfers) != w.count || len(transfers) == 0
	for _, t := range transfers {
		if size, answered := m.copied[t.replicaName]; answered && size != w.copied[t.replicaName] {
			w.copied[t.replicaName], advanced = size, true
		}
		copied += min(w.copied[t.replicaName], t.size)
	}
	if w.count = len(transfers); advanced {
		w.advanced = now
	}
	if err := m.failure(); err != nil || now.Sub(w.advanced) <= w.limit {
		return copied, err
	}
	t := transfers[0]
	return copied, cli.NewFailure(cli.ExitTimeout, "timeout", fmt.Sprintf("the copy of %s on node %d has not advanced for %s", t.PartitionName, t.node, w.limit.Round(time.Second)),
		"millrace cluster health and the log of that node may have the reason, and a longer --timeout waits longer")
}
