package member

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/base/deadline"
	"github.com/millrace/millrace/internal/cluster/demotion"
	"github.com/millrace/millrace/internal/cluster/reach"
	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/quorum"
)

// probePadding is the body of a probe and of its response. It is larger than a jumbo frame, so a probe
// fails on a path that drops full-sized packets in either direction.
var probePadding [10_000]byte

// prober sends the probes and questions for which a reach.Monitor asks.
type prober struct {
	ctx     context.Context
	stop    context.CancelFunc
	running sync.WaitGroup

	mu      sync.Mutex
	monitor *reach.Monitor
	asking  map[int32]bool // nodes whose response to a question is outstanding
}

func newProber(self int32, session time.Duration) *prober {
	p := &prober{monitor: reach.NewMonitor(self, session.Milliseconds()), asking: map[int32]bool{}}
	p.ctx, p.stop = context.WithCancel(context.Background())
	return p
}

// with calls f with the monitor locked.
func (p *prober) with(f func(*reach.Monitor)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f(p.monitor)
}

func (p *prober) close() {
	p.stop()
	p.running.Wait()
}

// probe sends a probe over a new connection, because an old one may be stuck behind a lost packet for
// long after the path has recovered. Without padded, for nodes that may not know the request, the
// connection alone counts as the response.
func (p *prober) probe(id int32, l *nodeLinks, padded bool, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(p.ctx, timeout)
	defer cancel()
	conn, err := l.dialer.Dial(ctx, l.address, timeout, nil)
	if err != nil {
		return
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	if padded {
		_, err = nodecall.Exchange(conn, nodecall.Probe, probePadding[:], uint32(len(probePadding)))
	}
	if err == nil {
		p.with(func(m *reach.Monitor) { m.ProbeAnswered(id) })
	}
}

// askIfReplaced asks another node whether this broker has been replaced.
func (br *Broker) askIfReplaced(id int32, l *nodeLinks) {
	p := br.prober
	p.mu.Lock()
	outstanding := p.asking[id]
	p.asking[id] = true
	p.mu.Unlock()
	if outstanding {
		return
	}
	askOver(l.ask, (&controllerRequest{Standing: &br.id}).encode(), func(b *controllerResponse) {
		p.mu.Lock()
		delete(p.asking, id)
		if b.Standing != nil {
			p.monitor.NodeAnswered(b.Index, false)
		}
		p.mu.Unlock()
		if b.Standing != nil && b.Standing.Fenced && b.Standing.Replaced {
			br.onReplaced(l, b.Index)
		}
	})
}

// AnswerProbe responds to the frame of another node if it is a probe. Otherwise it returns false and
// leaves the reply alone.
func AnswerProbe(r *netio.Reply) bool {
	if nodecall.KeyOf(r.Frame) != nodecall.KeyProbe {
		return false
	}
	r.Buf = append(r.Buf, probePadding[:]...)
	r.Send()
	return true
}

// checkReach looks which nodes this broker reaches, and reports whether that has changed.
func (br *Broker) checkReach() (changed bool) {
	p, im := br.prober, br.image()
	signs := reach.Signs{Stalled: br.table.StalledPeers(), MetadataBehind: br.ownMetadata.behind(im.Index())}
	p.mu.Lock()
	state, work := p.monitor.Look(im, signs, br.o.Now())
	timeout := deadline.Milliseconds(p.monitor.ProbeTimeout())
	p.mu.Unlock()
	for _, id := range work.Probe {
		if l := br.client.links.toBroker(id); l != nil {
			p.running.Go(func() { p.probe(id, l, im.Level() >= meta.PathLevel, timeout) })
		}
	}
	for _, id := range work.Ask {
		if l := br.client.links.to(id); l != nil {
			br.askIfReplaced(id, l)
		}
	}
	was := br.table.Reach()
	if was.Equal(state) {
		return false
	}
	br.table.SetReach(state)
	br.logReach(was, state)
	return true
}

func (br *Broker) logReach(was, is reach.State) {
	for _, id := range is.Unreachable {
		if !slices.Contains(was.Unreachable, id) {
			br.o.Log.Warn("another node does not respond to probes", "unreachable", id,
				"remedy", "check that the node runs, and the routes, the firewalls and the MTU between the two hosts")
		}
	}
	switch is.Isolation {
	case was.Isolation:
	case reach.Connected:
		br.o.Log.Info("this broker is in contact with the controller again")
	case reach.NoController:
		if was.Isolation != reach.Connected {
			return // another node has responded just before the controller
		}
		br.o.Log.Warn("this broker reaches no controller; partitions keep serving as long as their in-sync replicas respond")
	default:
		br.o.Log.Warn("this broker is isolated, so its replicated partitions refuse producers and fetches at the log end", "why", br.Isolation())
	}
}

// suspectIfReachable reports a late replica, unless the network explains the delay. The fault may be on
// this broker's side, and the report would then demote a healthy node.
func (br *Broker) suspectIfReachable(s demotion.Suspicion) {
	if state := br.table.Reach(); state.Isolation == reach.Connected && !slices.Contains(state.Unreachable, s.Node) {
		br.client.Suspect(s)
	}
}

// Replaced reports whether the cluster goes on without this broker, although its own image does not say so.
func (br *Broker) Replaced() bool { return br.table.Reach().Isolation == reach.Replaced }

// Isolation returns the reason why this node is cut off from its cluster, or "".
func (br *Broker) Isolation() string {
	switch state := br.table.Reach(); {
	case br.controllerOnly && br.quorum.Leader() == quorum.NoLeader:
		return "this controller knows no leader of the metadata quorum"
	case state.Isolation == reach.Replaced:
		return "this broker gets no metadata from the controller, and other brokers have taken over"
	case state.Isolation == reach.Alone:
		return "this broker reaches no other node"
	case br.table.IsolatedPartitions() > 0:
		return fmt.Sprintf("this broker reaches neither a controller nor the nodes %v", state.Unreachable)
	}
	return ""
}
