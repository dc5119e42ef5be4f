//go:build compat

package compat

import (
	"cmp"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/internal/testing/wait"
)

// readers holds the members of one group and the records that they have read together.
type readers struct {
	name, topic, addr string
	ways              []way // ways of the members
	mu                sync.Mutex
	all               []*reader
	// keys and values of the records, by partition and offset
	records map[int32]map[int64]string
	lines   int // number of records read, with repetitions
	// offsets with another record at the second reading
	differs []string
}

// begin starts all members.
func (g *readers) begin(t *testing.T, when string) {
	for i, w := range g.ways {
		g.start(t, fmt.Sprintf("%s %d", when, i), w)
	}
}

// start starts a member. It is killed at the end of the test if it is still running.
func (g *readers) start(t *testing.T, name string, by way) *reader {
	t.Helper()
	argv := by(t, g.addr, g.name, g.topic)
	r := &reader{name: g.name + "/" + name, cmd: exec.Command(argv[0], argv[1:]...), gone: make(chan struct{}), group: g, read: map[int32][]row{}, anew: map[int32]bool{}}
	r.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	stdout, err := r.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	stderr, err := r.cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := r.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	g.mu.Lock()
	g.all = append(g.all, r)
	g.mu.Unlock()
	var pipes sync.WaitGroup
	pipes.Go(func() { scan(stdout, r.line) })
	pipes.Go(func() { scan(stderr, r.complaint) })
	go func() {
		pipes.Wait()
		_ = r.cmd.Wait()
		close(r.gone)
	}()
	t.Cleanup(func() {
		_ = r.cmd.Process.Kill()
		<-r.gone
		if t.Failed() {
			t.Logf("%s: assigned %v, stderr:\n%s", r.name, r.assigned, strings.Join(r.stderr[max(0, len(r.stderr)-8):], "\n"))
		}
	})
	return r
}

// count returns the number of different records that the group has read.
func (g *readers) count() (n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, of := range g.records {
		n += len(of)
	}
	return n
}

func (r *reader) living() bool {
	select {
	case <-r.gone:
		return false
	default:
		return true
	}
}

// settled waits until the running members have all partitions, and the given number of them has
// none.
func (g *readers) settled(t *testing.T, idle int) {
	t.Helper()
	wait.For(t, g.name+" is settled", func() bool {
		g.mu.Lock()
		defer g.mu.Unlock()
		var owned []int32
		without := 0
		for _, r := range g.all {
			if !r.living() {
				continue
			}
			if !r.told {
				return false
			}
			if len(r.assigned) == 0 {
				without++
			}
			owned = append(owned, r.assigned...)
		}
		slices.Sort(owned)
		return slices.Equal(owned, []int32{0, 1, 2}) && without == idle
	})
}

// reread is the range that a killed member had read but not committed.
type reread struct {
	partition int32
	from, to  int64 // to is exclusive
}

// busy waits until one of the members has read the given number of further records.
func (g *readers) busy(t *testing.T, more int64) (first *reader) {
	t.Helper()
	had := map[*reader]int64{}
	wait.For(t, g.name+" is at work", func() bool {
		g.mu.Lock()
		defer g.mu.Unlock()
		for _, r := range g.all {
			var n int64
			for p := range r.read {
				n += r.count(p)
			}
			if before, ok := had[r]; !ok {
				had[r] = n
			} else if n > before+more && r.living() {
				first = r
			}
		}
		return first != nil
	})
	return first
}

// kill kills an active member with kill -9 and checks the new owners of its partitions.
func (g *readers) kill(t *testing.T, admin *kadm.Client) (lost []reread) {
	t.Helper()
	victim := g.busy(t, 100)
	_ = victim.cmd.Process.Kill()
	at := time.Now()
	<-victim.gone

	committed, err := admin.FetchOffsets(t.Context(), g.name)
	if err != nil {
		t.Fatalf("%s: %v", g.name, err)
	}
	g.mu.Lock()
	seen := map[*reader]map[int32]int64{} // the other members' positions in the victim's partitions
	for _, p := range victim.assigned {
		from := int64(0)
		if o, ok := committed.Lookup(g.topic, p); ok {
			from = o.At
		}
		to := from
		if n := len(victim.read[p]); n > 0 {
			to = victim.read[p][n-1].to
		}
		if from > to {
			t.Errorf("%s: partition %d is committed to %d, and only read to %d", victim.name, p, from, to)
		}
		lost = append(lost, reread{p, from, to})
		for _, r := range g.all {
			if seen[r] == nil {
				seen[r] = map[int32]int64{}
			}
			seen[r][p] = r.count(p)
		}
	}
	g.mu.Unlock()

	for _, l := range lost {
		wait.For(t, fmt.Sprintf("another member of %s reads partition %d", g.name, l.partition), func() bool {
			g.mu.Lock()
			defer g.mu.Unlock()
			return slices.ContainsFunc(g.all, func(r *reader) bool { return r != victim && r.count(l.partition) > seen[r][l.partition] })
		})
		t.Logf("%s is killed; its partition %d moves after %.1f s, %d records are read again from the commit at %d", victim.name, l.partition,
			time.Since(at).Seconds(), l.to-l.from, l.from)
	}
	return lost
}

// stop ends all members with SIGTERM.
func (g *readers) stop(t *testing.T) {
	t.Helper()
	for _, r := range g.all {
		_ = r.cmd.Process.Signal(syscall.SIGTERM)
	}
	for _, r := range g.all {
		select {
		case <-r.gone:
		case <-time.After(wait.Limit):
			t.Fatalf("%s does not stop", r.name)
		}
	}
}

// check verifies that the members together have read each partition completely and in order.
// Records may be repeated only if they were read but not committed before a kill.
func (g *readers) check(t *testing.T, ends map[int32]int64, lost []reread) {
	t.Helper()
	g.mu.Lock()
	defer g.mu.Unlock()
	for p, end := range ends {
		var rows []row
		for _, r := range g.all {
			rows = append(rows, r.read[p]...)
		}
		slices.SortFunc(rows, func(a, b row) int { return cmp.Or(cmp.Compare(a.from, b.from), cmp.Compare(a.to, b.to)) })
		next, again := int64(0), slices.Clone(lost)
		for _, r := range rows {
			i := slices.IndexFunc(again, func(l reread) bool { return l.partition == p && l.from == r.from && l.to == next })
			switch {
			case r.from == next:
			case i >= 0:
				again = slices.Delete(again, i, i+1)
			default:
				t.Errorf("%s reads partition %d from %d where %d is due; lost by kills: %v", g.name, p, r.from, next, lost)
			}
			next = r.to
		}
		if next != end {
			t.Errorf("%s read partition %d to %d of %d", g.name, p, next, end)
		}
	}
	for _, d := range g.differs {
		t.Error(d)
	}
}
