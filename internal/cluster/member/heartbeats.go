package member

import (
	"time"

	"github.com/millrace/millrace/internal/cluster/reach"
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
// result. Once the controller has taken the request, the broker also waits for its handovers.
const leaveFor = time.Second

// tick sends the heartbeats of this broker and checks the in-sync replicas of its partitions.
func (br *Broker) tick(count int, leader int32) {
	if br.start.epoch.Load() < 0 {
		return
	}
	br.watchDuring(func() { br.tickRegistered(count, leader) })
}

func (br *Broker) tickRegistered(count int, leader int32) {
	reachChanged := br.checkReach()
	br.sendHeartbeats(func(voter int32) bool { return getsHeartbeat(voter, leader, count, br.session) })
	br.repeatCordons()
	br.noteDemotion()
	br.table.Refill(br.o.Now())
	br.replicaWatch.Enable(br.demotes())
	br.replicaWatch.Look()
	if br.controller.isRecent(leader) || count%ticksEvery == 0 || reachChanged {
		br.table.Tick(br.o.Now())
		br.measureLag()
	}
	if count%contactEvery == 0 {
		br.reportDefaults()
	}
}

// getsHeartbeat reports whether a voter gets the heartbeat with this number. Each voter may lead next
// and must know which brokers live. Until then it needs only a few heartbeats in a session.
func getsHeartbeat(voter, leader int32, count int, session time.Duration) bool {
	return voter == leader || leader == quorum.NoLeader || count%standbyEvery == 0 || session < 3*standbyEvery*heartbeatEvery
}

// sendHeartbeats sends a heartbeat to the voters for which to is true. Only the response of the
// controller matters.
func (br *Broker) sendHeartbeats(to func(voter int32) bool) {
	if br.paused.Load() || br.watch.noHeartbeats.Load() {
		br.prober.with((*reach.Monitor).SkippedHeartbeat)
		return // without heartbeats, the broker loses its leaderships
	}
	request := &controllerRequest{details: details{Cluster: br.o.Metadata.ClusterID()}, Heartbeat: &meta.Heartbeat{
		Broker: br.id, Epoch: br.start.epoch.Load(), Offset: br.image().Index(), WantShutdown: br.leaving.Load(),
		Failed: br.o.Dirs.Failed(), Damaged: br.table.Damaged(), Full: br.o.Dirs.NearlyFull(), Level: meta.NewestLevel,
		WantFence: br.Stale() || br.table.Reach().WantsFence,
	}}
	if br.image().Level() >= meta.HandoverLevel {
		request.Heartbeat.SentAt = br.o.Now()
	}
	if br.image().Level() >= meta.PathLevel {
		request.Heartbeat.Unreachable = br.table.Reach().Unreachable
	}
	message := request.encode()
	br.client.controller.decideRequest(request, func(b *controllerResponse) { br.onHeartbeatResponse(br.id, b) })
	br.image().EachNode(func(other *meta.Node) bool {
		if l := br.client.links.to(other.ID); l != nil && other.Votes && to(other.ID) {
			askOver(l.ask, message, func(b *controllerResponse) { br.onHeartbeatResponse(other.ID, b) })
		}
		return true
	})
}

// onHeartbeatResponse handles the response to a heartbeat.
func (br *Broker) onHeartbeatResponse(from int32, b *controllerResponse) {
	if b.Code == wire.BrokerIDNotRegistered {
		br.onRemoved()
	}
	if b.Code == wire.None {
		br.heardLeader.Store(true)
		br.prober.with(func(m *reach.Monitor) { m.ControllerAnswered(from) })
		br.noteNewest(b.Index, b.Exempt)
	}
	if b.Code == wire.None && b.Heartbeat != nil && b.Heartbeat.ShutDown && br.leaving.Load() {
		br.leaveOne.Do(func() { close(br.mayLeave) })
	}
}

// onRemoved is called when the controller reports that this running broker has been unregistered.
// The node gets no more metadata, so it must not serve clients any longer.
func (br *Broker) onRemoved() {
	if br.removed.Swap(true) {
		return
	}
	br.o.Log.Warn("this node has been removed from the cluster; a new start joins it as a new broker")
	br.leaveOne.Do(func() { close(br.mayLeave) })
	if br.o.Removed != nil {
		br.o.Removed()
	}
}

// PauseHeartbeats stops the heartbeats while paused is set. The controller then fences this broker,
// and other brokers take over its leaderships.
func (br *Broker) PauseHeartbeats(paused bool) { br.paused.Store(paused) }

// Leave asks the controller to move the leaderships of this broker, and waits for that. It reports
// whether the controller has moved them to other brokers.
func (br *Broker) Leave(timeout time.Duration) (moved bool) {
	if br.alone || br.controllerOnly {
		return false
	}
	br.leaving.Store(true)
	moved = br.awaitLeave(min(timeout, leaveFor))
	if !moved && handsOver(br.image(), br.id) {
		moved = br.awaitLeave(min(timeout-leaveFor, handoverWait))
	}
	if !moved {
		br.o.Log.Warn("shutting down before the controller has moved all leaderships")
	}
	return moved
}

func (br *Broker) awaitLeave(timeout time.Duration) bool {
	select {
	case <-br.mayLeave:
		return true
	case <-time.After(timeout):
		return false
	}
}
