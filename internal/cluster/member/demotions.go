package member

import (
	"sync"
	"time"

	"github.com/millrace/millrace/internal/cluster/demotion"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/quorum"
	"github.com/millrace/millrace/wire"
)

// A suspicion goes to all voters, because the controller may be the sick node, and a node with a stalled
// disk does not learn of elections. It is repeated every suspectEvery until a controller has decided.
const (
	suspectEvery = 20 * time.Millisecond
	suspectFor   = 2 * time.Second
)

// suspicions has the reports of this node that no controller has decided yet, by suspected node.
type suspicions struct {
	mu   sync.Mutex
	open map[int32]*suspicion
}

// suspicion is one report. Its fields are guarded by suspicions.mu.
type suspicion struct {
	demotion.Suspicion
	until   time.Time
	decided bool
	asked   map[int32]bool // voters whose response is outstanding
}

// demotes reports whether the cluster demotes nodes by itself.
func (n *local) demotes() bool {
	return !n.alone && n.quorumOpen.Load() && n.image().Level() >= meta.DemotionLevel && n.o.Config.Bool(demotion.Setting)
}

// newWatch returns the watch for the partitions that this broker leads. Broker.tick enables it.
func (br *Broker) newWatch() *demotion.Watch {
	var timer *time.Timer // guarded by the lock of the watch
	return demotion.NewWatch(demotion.WatchOptions{
		Self:   br.id,
		Now:    br.o.Now,
		Report: br.suspectIfReachable,
		Later: func(ms int64) {
			after := time.Duration(ms+1) * time.Millisecond // the clock of the watch has whole ms
			if timer == nil {
				timer = time.AfterFunc(after, br.replicaWatch.Look)
			} else {
				timer.Reset(after)
			}
		},
	})
}

// Suspect reports a node that is slower than the others, which may be this one. An Epoch of 0 stands for
// the registration in the image of this node. The call does not block and needs no disk.
//
// The caller repeats the report a few times a second while the evidence lasts. That keeps the node
// demoted, and the controller may have refused the first report.
func (c *Client) Suspect(s demotion.Suspicion) {
	if !c.demotes() {
		return
	}
	if s.Epoch == 0 {
		s.Epoch = demotion.EpochOf(c.image(), s.Node)
	}
	if c.image().Level() < meta.HandoverLevel {
		s.RoundTrip = 0
	}
	all := &c.suspicions
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.open == nil {
		all.open = map[int32]*suspicion{}
	}
	old := all.open[s.Node]
	if old != nil && !old.decided && old.Step >= s.Step && (old.Blocked || !s.Blocked) {
		return
	}
	report := &suspicion{Suspicion: s, until: time.Now().Add(suspectFor), asked: map[int32]bool{}}
	all.open[s.Node] = report
	go c.sendSuspicion(report)
}

// sendSuspicion sends a report to each voter that has responded to the previous attempt.
func (c *Client) sendSuspicion(report *suspicion) {
	all := &c.suspicions
	all.mu.Lock()
	if current := all.open[report.Node] == report; !current || report.decided || !c.Repeats(report.until) {
		if current {
			delete(all.open, report.Node)
		}
		all.mu.Unlock()
		return
	}
	var voters []int32
	c.image().EachNode(func(n *meta.Node) bool {
		if n.Votes && !report.asked[n.ID] {
			report.asked[n.ID] = true
			voters = append(voters, n.ID)
		}
		return true
	})
	all.mu.Unlock()
	request := &controllerRequest{Suspect: &report.Suspicion}
	for _, id := range voters {
		done := func(b *controllerResponse) {
			all.mu.Lock()
			defer all.mu.Unlock()
			report.asked[id] = false
			report.decided = report.decided || b.Code == wire.None
		}
		if id == c.id {
			c.controller.decideRequest(request, done)
		} else if l := c.links.to(id); l != nil {
			askOver(l.ask, request.encode(), done)
		}
	}
	time.AfterFunc(suspectEvery, func() { c.sendSuspicion(report) })
}

// Demote asks the controller to demote a broker for an operator, or to end its demotions. done is called
// when the leaderships have moved. It must not be called on an event loop.
func (c *Client) Demote(order demotion.Order, done func(error)) {
	if im := c.image(); im.Level() < meta.DemotionLevel { // an older controller would ignore the request
		_, err := order.Decide(im, c.controller.Rules())
		done(err)
		return
	}
	c.askController(&controllerRequest{Demote: &order}, func(b *controllerResponse) {
		c.AfterHandovers(c.image(), func(*meta.Image) { done(b.err()) })
	})
}

func (c *Controller) moment() demotion.Time { return demotion.Time{Now: c.o.Now(), Wall: c.o.Wall()} }

// decideSuspicion notes a suspicion. All voters do that, and the controller also decides on it.
func (c *Controller) decideSuspicion(s *demotion.Suspicion, done func(*meta.Image, error)) {
	counts := c.demotes() && c.judge.Note(c.image(), s, c.o.Now())
	if leader := c.quorum.Leader(); leader != c.id {
		done(c.image(), &quorum.NotLeaderError{Leader: leader})
		return
	}
	if !counts {
		done(c.image(), nil)
		return
	}
	var records []meta.Record
	c.quorum.Propose(func(im *meta.Image, _ int64) (_ []meta.Record, err error) {
		records, err = c.judge.Decide(im, s, c.moment(), c.Rules())
		return records, err
	}, func(im *meta.Image, err error) {
		if err == nil {
			c.logFailedHandovers(records, s.Evidence)
		}
		done(im, err)
	})
}

// notePauses looks for a broker whose heartbeats pause, if this node is the controller.
func (c *Controller) notePauses(h *meta.Heartbeat) {
	if c.quorum.Leader() != c.id || !c.demotes() {
		return
	}
	if s, found := c.judge.Heartbeat(c.image(), h, c.o.Now()); found {
		c.decideSuspicion(&s, func(*meta.Image, error) {}) // the next pause repeats it
	}
}

// reviewDemotions ends the demotions that are over, and applies the others to changed partitions.
func (c *Controller) reviewDemotions(im *meta.Image) {
	if len(im.Demotions()) == 0 || c.reviewing.Load() {
		return
	}
	review := func(im *meta.Image, _ int64) ([]meta.Record, error) {
		return c.judge.Review(im, c.demotes(), c.moment(), c.Rules())
	}
	if rs, _ := review(im, 0); len(rs) > 0 {
		c.reviewing.Store(true)
		c.quorum.Propose(review, func(*meta.Image, error) { c.reviewing.Store(false) }) // the next tick checks the result
	}
}

// logDemotions logs the demotions that begin or end between two images. Only the controller does that,
// so the cluster has one line for each.
func (c *Controller) logDemotions(old, new *meta.Image) {
	if old.Index() < 0 || c.quorum.Leader() != c.id {
		return
	}
	for _, d := range new.Demotions() {
		was := old.Demotion(d.Node)
		if d.Step > was.Step {
			c.o.Log.Warn("a node is demoted because it is slower than the others", "demoted", d.Node, "cause", d.Cause, "evidence", d.Evidence,
				"leadershipsMove", d.LeadsNothing(), "returnsWhenWellFor", demotion.Period*time.Millisecond)
		}
		if d.ByOperator && !was.ByOperator {
			c.o.Log.Info("an operator has demoted a node, so its leaderships move", "demoted", d.Node)
		}
	}
	for _, was := range old.Demotions() {
		if !was.Active() || new.Demotion(was.Node).Active() {
			continue
		}
		if b := new.Broker(was.Node); b != nil && (b.Fenced || (c.demotes() && c.judge.IsSilent(b.ID, c.o.Now()))) {
			c.o.Log.Info("a demotion has ended, but its node is fenced or sends no heartbeats", "absent", was.Node)
		} else {
			c.o.Log.Info("a node is no longer demoted", "returned", was.Node)
		}
	}
}
