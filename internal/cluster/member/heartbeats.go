package member

import (
	"encoding/json"
	"time"

	"github.com/millrace/millrace/internal/base/deadline"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/quorum"
	"github.com/millrace/millrace/wire"
)

// heartbeatEvery is the time between two heartbeats of a broker. The controller looks for missing
// brokers as often.
const heartbeatEvery = 100 * time.Millisecond

// ticksEvery is the number of heartbeats between two checks of the in-sync replicas.
const ticksEvery = 5

// standbyEvery is the number of heartbeats between two that go to voters which do not lead.
const standbyEvery = 3

// joinEvery is the number of heartbeats between two attempts to become a voter.
const joinEvery = 3

// contactEvery is the number of heartbeats between two checks of the contact with the controller.
const contactEvery = 10

// leaveFor is how long a broker that shuts down waits for the controller to move its leaderships.
// Each heartbeat moves a batch of them. If too few other brokers run, the time passes without a
// result.
const leaveFor = time.Second

// heartbeatLoop sends the heartbeats of this broker and checks the in-sync replicas of its
// partitions. On the leader it also does the periodic work of the controller.
func (m *Member) heartbeatLoop() {
	defer close(m.heartbeats.done)
	// The loop runs faster until the broker is unfenced, because Start waits for that.
	tick := time.NewTicker(heartbeatEvery / 10)
	defer tick.Stop()
	entered := false
	leader := quorum.NoLeader
	session := deadline.Milliseconds(m.o.Config.Int64("broker.session.timeout.ms"))
	for count := 1; ; count++ {
		select {
		case <-m.heartbeats.stop:
			return
		case <-tick.C:
		}
		if b := m.image().Broker(m.id); !entered && m.epoch.Load() >= 0 && b != nil && !b.Fenced {
			tick.Reset(heartbeatEvery)
			entered = true
		}
		m.connectNodes()
		if now := m.quorum.Leader(); now != leader {
			if l := m.link(leader); l != nil {
				l.ask.Reset() // requests to the previous leader are repeated to the new one
			}
			leader = now
			m.elections = elections{}
		}
		if count%joinEvery == 0 && m.epoch.Load() >= 0 {
			m.requestVote()
		}
		if count%contactEvery == 0 {
			m.keepInTouch(!m.heardLeader.Swap(false))
		} else if count < contactEvery {
			m.search.ask() // finds out at which configured address this node answers
		}
		if leader == m.id {
			m.controllerTick()
		}
		if m.epoch.Load() >= 0 {
			m.sendHeartbeats(func(voter int32) bool { return getsHeartbeat(voter, leader, count, session) })
			m.table.Refill(m.o.Now())
			if count%ticksEvery == 0 {
				m.table.Tick(m.o.Now())
			}
		}
	}
}

// controllerTick does the periodic work of the controller. It founds the cluster, fences brokers
// without heartbeats, and holds the elections that are due.
func (m *Member) controllerTick() {
	im := m.image()
	if im.ClusterID() == "" || im.NodeCount() == 0 {
		if founders, ok := m.founders(); ok {
			id, defaults := m.o.Metadata.ClusterID(), m.foundingDefaults(founders)
			m.quorum.Propose(func(im *meta.Image, _ int64) (rs []meta.Record, err error) {
				if im.ClusterID() == "" {
					// A new cluster has the newest level at once. Nodes of earlier releases cannot join it.
					rs = append(meta.Bootstrap(id), meta.RaiseLevelAlone(im)...)
					rs = append(rs, defaults...)
				}
				return append(rs, meta.WriteFounders(im, founders)...), nil
			}, func(*meta.Image, error) {}) // the next heartbeat checks the result
		}
		return
	}
	m.sessions.Lock()
	id, ok := m.sessions.Expired(im, m.o.Now())
	raises := meta.RaiseLevel(im, m.sessions.Sessions) != nil
	m.sessions.Unlock()
	if raises {
		m.raiseLevel()
	}
	if ok {
		m.fence(id, "no heartbeat came in time")
	}
	m.elections.hold(m, im, time.Now())
}

// raiseLevel raises the level of the cluster when all nodes know the newest one.
func (m *Member) raiseLevel() {
	m.quorum.Propose(func(im *meta.Image, _ int64) ([]meta.Record, error) {
		m.sessions.Lock()
		defer m.sessions.Unlock()
		return meta.RaiseLevel(im, m.sessions.Sessions), nil
	}, func(*meta.Image, error) {}) // the next heartbeat checks the result
}

// founders returns the first members of the quorum with their addresses. ok is false while an
// address is unknown.
func (m *Member) founders() (list []meta.Node, ok bool) {
	at := map[int32]config.Voter{}
	for _, v := range m.o.Config.Voters() {
		at[v.ID] = v
	}
	m.search.addAddresses(at)
	for _, n := range m.quorum.Founders() {
		v, known := at[n.ID]
		if !known {
			return nil, false
		}
		n.Host, n.Port = v.Host, v.Port
		list = append(list, n)
	}
	return list, true
}

// fence fences a broker, if this node is the controller.
func (m *Member) fence(id int32, why string) {
	b := m.image().Broker(id)
	if b == nil || b.Fenced {
		return
	}
	m.quorum.Propose(func(im *meta.Image, _ int64) ([]meta.Record, error) {
		return meta.FenceBroker(im, id, b.Epoch, m.Rules())
	}, func(_ *meta.Image, err error) {
		if err == nil {
			m.o.Log.Warn("a broker is fenced", "broker", id, "why", why)
		}
	})
}

// onNodeDied is called when the process of another node has ended, because its address refuses
// connections. It runs on the goroutine of the link.
func (m *Member) onNodeDied(id int32) {
	m.quorum.Died(id)
	m.sessions.Lock()
	m.sessions.Forget(id)
	m.sessions.Unlock()
	if m.quorum.Leader() == m.id {
		m.fence(id, "its process has ended")
	}
}

// getsHeartbeat reports whether a voter gets the heartbeat with this number. Each voter may lead next
// and must know which brokers live. Until then it needs only a few heartbeats in a session.
func getsHeartbeat(voter, leader int32, count int, session time.Duration) bool {
	return voter == leader || leader == quorum.NoLeader || count%standbyEvery == 0 || session < 3*standbyEvery*heartbeatEvery
}

// sendHeartbeats sends a heartbeat to the voters for which to is true. Only the response of the
// controller matters.
func (m *Member) sendHeartbeats(to func(voter int32) bool) {
	if m.paused.Load() {
		return // without heartbeats, the broker loses its leaderships
	}
	h := &meta.Heartbeat{Broker: m.id, Epoch: m.epoch.Load(), Offset: m.image().Index(), WantShutdown: m.leaving.Load(), Failed: m.o.Dirs.Failed(), Damaged: m.table.Damaged(),
		Full: m.o.Dirs.NearlyFull(), Level: meta.NewestLevel}
	m.decideRequest(&controllerRequest{Heartbeat: h}, m.onHeartbeatReply)
	message, err := json.Marshal(&controllerRequest{Heartbeat: h})
	if err != nil {
		return // this type can always be encoded
	}
	m.image().EachNode(func(other *meta.Node) bool {
		if l := m.link(other.ID); l != nil && other.Votes && to(other.ID) {
			l.ask.Ask(keyed(askKey, message), func(reply []byte, err error) {
				b := new(controllerResponse)
				if err == nil && json.Unmarshal(reply, b) == nil {
					m.onHeartbeatReply(b)
				}
			})
		}
		return true
	})
}

// onHeartbeatReply handles the response to a heartbeat.
func (m *Member) onHeartbeatReply(b *controllerResponse) {
	if b.Code == wire.BrokerIDNotRegistered {
		m.onRemoved()
	}
	if b.Code == wire.None {
		m.heardLeader.Store(true)
	}
	if b.Code == wire.None && b.Heartbeat != nil && b.Heartbeat.ShutDown && m.leaving.Load() {
		m.leaveOne.Do(func() { close(m.mayLeave) })
	}
}

// onRemoved is called when the controller reports that this running broker has been unregistered.
// The node gets no more metadata, so it must not serve clients any longer.
func (m *Member) onRemoved() {
	if m.removed.Swap(true) {
		return
	}
	m.o.Log.Warn("this node has been removed from the cluster; a new start joins it as a new broker")
	m.leaveOne.Do(func() { close(m.mayLeave) })
	if m.o.Removed != nil {
		m.o.Removed()
	}
}

// decideHeartbeat records a heartbeat. All nodes do that, so that a new controller knows which
// brokers live. Only the controller can also decide on the heartbeat.
func (m *Member) decideHeartbeat(h *meta.Heartbeat, b *controllerResponse, done func(*meta.Image, error)) {
	m.sessions.Lock()
	m.sessions.Touch(m.image(), h, m.o.Now())
	m.sessions.Unlock()
	if leader := m.quorum.Leader(); leader != m.id && !m.alone {
		done(m.image(), &quorum.NotLeaderError{Leader: leader}) // without a wake-up of the quorum
		return
	}
	m.quorum.Propose(func(im *meta.Image, now int64) ([]meta.Record, error) {
		m.sessions.Lock()
		defer m.sessions.Unlock()
		if err := meta.CheckNotRemoved(im, h.Broker, h.Epoch); err != nil {
			return nil, err
		}
		rs, answer, err := meta.BrokerHeartbeat(im, m.sessions.Sessions, h, m.Rules())
		b.Heartbeat = &answer
		return rs, err
	}, done)
}

// PauseHeartbeats stops the heartbeats while paused is set. The controller then fences this broker,
// and other brokers take over its leaderships.
func (m *Member) PauseHeartbeats(paused bool) { m.paused.Store(paused) }

// Leave asks the controller to move the leaderships of this broker, and waits for that. It then
// resigns from the quorum. It reports whether the controller has moved them to other brokers.
func (m *Member) Leave(timeout time.Duration) (moved bool) {
	if m.alone {
		return false
	}
	m.leaving.Store(true)
	select {
	case <-m.mayLeave:
		moved = true
	case <-time.After(min(timeout, leaveFor)):
		m.o.Log.Warn("shutting down before the controller has moved all leaderships")
	}
	resigned := make(chan struct{})
	m.quorum.Resign(func() { close(resigned) })
	select {
	case <-resigned:
	case <-time.After(leaveFor): // the quorum may be waiting for the disk
	}
	return moved
}
