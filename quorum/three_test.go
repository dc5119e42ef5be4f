package quorum

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
)

// wire3 connects the quorums of one process.
type wire3 struct {
	mu    sync.Mutex
	nodes map[int32]*Quorum
}

func (w *wire3) Send(to int32, message []byte) {
	w.mu.Lock()
	q := w.nodes[to]
	w.mu.Unlock()
	if q != nil {
		_ = q.Receive(message) // the sender would not learn of an error on a network either
	}
}

func (w *wire3) set(id int32, q *Quorum) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.nodes[id] = q
}

// decideOn proposes on the nodes in turn, until a node decides. It returns that
// node.
func (w *wire3) decideOn(t *testing.T, ids []int32, name string) (id int32) {
	t.Helper()
	attempts := 0
	wait.ForNoError(t, "a decision", func() error {
		id = ids[attempts%len(ids)]
		attempts++
		w.mu.Lock()
		q := w.nodes[id]
		w.mu.Unlock()
		answer := make(chan error, 1)
		q.Propose(func(im *meta.Image, _ int64) ([]meta.Record, error) {
			return []meta.Record{meta.ConfigRecord{Resource: meta.Resource{Type: meta.BrokerResource}, Name: name, Value: "x"}}, nil
		}, func(_ *meta.Image, err error) { answer <- err })
		err := <-answer
		var elsewhere *NotLeaderError
		if err != nil && !errors.As(err, &elsewhere) && !errors.Is(err, ErrLeadershipLost) {
			t.Fatal(err)
		}
		return err
	})
	return id
}

// Three quorums with real goroutines and clocks agree, and continue after their leader has stopped.
func TestThreeQuorums(t *testing.T) {
	w := &wire3{nodes: map[int32]*Quorum{}}
	ids := []int32{4, 5, 6}
	news := make(chan struct{}, 1)
	var background jobs
	var dirs []*engine.Dir
	var founders []meta.Node
	var disks []vfs.FS
	for _, id := range ids {
		fs := vfs.NewMem()
		r := rand.New(rand.NewPCG(uint64(id), 1))
		dir, err := engine.OpenDir(engine.DirOptions{FS: fs, Path: dataDir, Go: background.run, NodeID: id, ClusterID: "three", BootID: "boot", Rand: r.Uint64})
		if err != nil {
			t.Fatal(err)
		}
		dirs, disks = append(dirs, dir), append(disks, fs)
		founders = append(founders, initialVoter(id, dir.ID()))
	}
	for i, id := range ids {
		q, err := Open(Options{Dir: dirs[i], FS: disks[i], Path: dataDir, NodeID: id, Transport: w, Found: func() ([]meta.Node, error) { return founders, nil }, Heartbeat: 25 * time.Millisecond,
			OnImage: func(_, _ *meta.Image) {
				select {
				case news <- struct{}{}:
				default:
				}
			}})
		if err != nil {
			t.Fatal(err)
		}
		w.set(id, q)
	}
	all := w.nodes
	agree := func(ids []int32, name string) {
		t.Helper()
		deadline := time.After(wait.Limit)
		for {
			agreed := true
			first := all[ids[0]].Image()
			for _, id := range ids {
				im := all[id].Image()
				agreed = agreed && im.Config(meta.Resource{Type: meta.BrokerResource})[name] != "" && im.Hash() == first.Hash()
			}
			if agreed {
				return
			}
			select {
			case <-news:
			case <-deadline:
				t.Fatalf("no agreement on %s", name)
			}
		}
	}
	var last string
	for i := range 50 {
		last = fmt.Sprint("first-", i)
		w.decideOn(t, ids, last)
	}
	agree(ids, last)
	leader := w.decideOn(t, ids, "leader")
	if s := all[leader].Status(); s.Leader != leader || s.LogEnd == 0 || s.Epoch == 0 {
		t.Errorf("the leader %d says %+v", leader, s)
	}
	gone := all[leader]
	all = map[int32]*Quorum{}
	var rest []int32
	for _, id := range ids {
		if id != leader {
			rest = append(rest, id)
			all[id] = w.nodes[id]
		}
	}
	w.set(leader, nil)
	if err := gone.Close(); err != nil {
		t.Error(err)
	}
	for _, id := range rest {
		all[id].Died(leader)
	}
	next := w.decideOn(t, rest, "second")
	if next == leader {
		t.Error("the leader that is gone decides")
	}
	agree(rest, "second")
	for _, id := range rest {
		if err := all[id].Close(); err != nil {
			t.Error(err)
		}
	}
	background.Wait()
	for _, dir := range dirs {
		_ = dir.Close(true)
	}
}
