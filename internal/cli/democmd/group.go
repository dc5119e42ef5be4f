//go:build linux && !386 && !arm

package democmd

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/cli"
)

// orderGroup is a consumer group that reads all orders.
type orderGroup struct {
	name    string
	ledger  *orderLedger
	members []*orderMember

	mu     sync.Mutex
	owners [ordersPartitions]string    // name of the member that owns each partition, or ""
	since  [ordersPartitions]time.Time // time of the assignment
}

// orderMember is a consumer of a group.
type orderMember struct {
	name   string
	group  *orderGroup
	client *kgo.Client
	wires  wires
	cancel context.CancelFunc
	ended  chan struct{}
}

// demoSession is the session timeout of the members.
const demoSession = 2 * time.Second

// newOrderGroup starts the members a, b, c and so on.
func newOrderGroup(ctx context.Context, name string, members int, seeds []string) (*orderGroup, error) {
	g := &orderGroup{name: name, ledger: newOrderLedger()}
	for i := range members {
		m, err := g.startMember(ctx, string(rune('a'+i)), seeds)
		if err != nil {
			return g, err
		}
		g.members = append(g.members, m)
	}
	return g, nil
}

func (g *orderGroup) startMember(ctx context.Context, name string, seeds []string) (*orderMember, error) {
	m := &orderMember{name: name, group: g, ended: make(chan struct{})}
	kc, err := kgo.NewClient(append(demoClient(g.name+"-"+name, seeds),
		kgo.Dialer(m.wires.dial), kgo.ConsumerGroup(g.name), kgo.ConsumeTopics(ordersTopic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.SessionTimeout(demoSession), kgo.HeartbeatInterval(200*time.Millisecond), kgo.RebalanceTimeout(
			5*time.Second), kgo.FetchMaxWait(250*time.Millisecond),
		kgo.AutoCommitMarks(), kgo.AutoCommitInterval(500*time.Millisecond),
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, got map[string][]int32) { g.moved(got, "", m.name) }),
		kgo.OnPartitionsRevoked(func(ctx context.Context, c *kgo.Client, gone map[string][]int32) {
			// Without this commit the orders are delivered again, and the ledger recognises
			// them.
			_ = c.CommitMarkedOffsets(ctx)
			g.moved(gone, m.name, "")
		}),
		kgo.OnPartitionsLost(func(_ context.Context, _ *kgo.Client, gone map[string][]int32) { g.moved(gone, m.name, "") }),
	)...)
	if err != nil {
		return nil, err
	}
	m.client = kc
	ctx, m.cancel = context.WithCancel(ctx)
	go m.run(ctx)
	return m, nil
}

func (m *orderMember) clientID() string { return m.client.OptValue(kgo.ClientID).(string) }

// run processes the orders. Their offsets are committed later.
func (m *orderMember) run(ctx context.Context) {
	defer close(m.ended)
	for {
		fetches := m.client.PollRecords(ctx, 500)
		if ctx.Err() != nil {
			return
		}
		// The client retries after errors; missing orders appear in the final result.
		fetches.EachRecord(func(r *kgo.Record) {
			if ctx.Err() == nil {
				m.group.ledger.book(r.Partition, r.Offset, r.Key, r.Value)
				m.client.MarkCommitRecords(r)
			}
		})
	}
}

// moved records a new owner of partitions. The old owner may learn of the change after the new one,
// so it clears only its own entry.
func (g *orderGroup) moved(partitions map[string][]int32, from, to string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, p := range partitions[ordersTopic] {
		if to != "" || g.owners[p] == from {
			g.owners[p], g.since[p] = to, time.Now()
		}
	}
}

// owned returns the partitions of a member.
func (g *orderGroup) owned(member string) (list []int32) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for p, owner := range g.owners {
		if owner == member {
			list = append(list, int32(p))
		}
	}
	return list
}

// shared reports whether every partition has an owner, and every living member has a partition.
func (g *orderGroup) shared() bool {
	for _, m := range g.members {
		if !m.wires.isCut() && len(g.owned(m.name)) == 0 {
			return false
		}
	}
	return len(g.owned("")) == 0
}

// sharing describes the assignment of the partitions.
func (g *orderGroup) sharing() string {
	var all []string
	for _, m := range g.members {
		if list := g.owned(m.name); len(list) > 0 {
			all = append(all, m.name+": "+cli.Ranges(list))
		}
	}
	return g.name + " " + strings.Join(all, ", ")
}

// takeover is a partition with a new owner after a member was killed.
type takeover struct {
	Partition int32         `json:"partition"`
	From      string        `json:"from"`
	To        string        `json:"to"`
	After     time.Duration `json:"after_ns"`
}

// taken returns the new owners of a killed member's partitions. ok is true if all of them have one.
func (g *orderGroup) taken(dead string, partitions []int32, at time.Time) (list []takeover, ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, p := range partitions {
		if owner := g.owners[p]; owner != "" && owner != dead {
			list = append(list, takeover{p, dead, owner, g.since[p].Sub(at)})
		}
	}
	return list, len(list) == len(partitions)
}

// die simulates the kill of a member's process: it stops at once, its connections close, and it
// does not leave the group.
func (m *orderMember) die() {
	m.wires.cut()
	m.cancel()
	<-m.ended
}

// close stops the member. It leaves its group unless it was killed.
func (m *orderMember) close() {
	m.cancel()
	<-m.ended
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	_ = m.client.LeaveGroupContext(ctx) // the cluster may have stopped already
	cancel()
	m.client.Close()
}

// wires has the connections of a client, which can all be closed at once.
type wires struct {
	mu    sync.Mutex
	conns []net.Conn
	dead  bool
}

func (w *wires) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if w.isCut() {
		return nil, fmt.Errorf("this consumer was killed")
	}
	conn, err := (&net.Dialer{Timeout: time.Second}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.dead {
		_ = conn.Close()
		return nil, fmt.Errorf("this consumer was killed")
	}
	w.conns = append(w.conns, conn)
	return conn, nil
}

func (w *wires) isCut() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.dead
}

func (w *wires) cut() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.dead = true
	for _, conn := range w.conns {
		_ = conn.Close()
	}
}

// memberNames returns the names of the members.
func memberNames(members []*orderMember) (names []string) {
	for _, m := range members {
		names = append(names, m.name)
	}
	return names
}
