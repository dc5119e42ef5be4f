package sim

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

const sessionTimeout = 2000 // ms

// controller makes the decisions of package meta without Raft. They are final at once, and
// brokers learn of them late. With separate controllers, type quorum says when it decides.
type controller struct {
	w         *world
	images    []*meta.Image
	rules     meta.Rules
	sessions  *meta.Sessions // sessions of the last leader; only with separate controllers
	logEnds   *meta.LogEnds
	handovers meta.Handovers
	responses []*request // responses on their way to the brokers
}

// request is a leader's change of the ISR, on its way to the controller or back.
type request struct {
	n      *node
	table  *replica.Table // table of the broker's life that has sent the request
	epoch  int64          // epoch of the broker
	change *replica.ISRChange
	at     int64 // time in ms at which the request was sent
	code   wire.Code
	known  bool
}

func (c *controller) init(w *world) {
	c.w = w
	c.images = []*meta.Image{meta.Empty()}
	c.sessions = meta.NewSessions(sessionTimeout, w.now)
	c.rules.Topics = func(*meta.Image) func(*meta.Topic) meta.TopicRules {
		return func(t *meta.Topic) meta.TopicRules {
			least, _ := strconv.Atoi(t.Config["min.insync.replicas"])
			return meta.TopicRules{MinISR: max(least, 1), Fsync: isFsync(t), Unclean: w.policy.unclean}
		}
	}
	c.commit("bootstrap", meta.Bootstrap("sim")...)
}

const modeSetting = "millrace.durability"

func isFsync(t *meta.Topic) bool { return config.IsFsynced(t.Config) }

// changeMode gives the topic another durability. Each broker learns of it at its own time.
func (c *controller) changeMode() {
	mode := "fsync"
	if isFsync(c.newest().TopicByName(topicName)) {
		mode = []string{"replicated", "os"}[c.w.r.IntN(2)]
	}
	change := meta.ResourceChange{
		Resource: meta.Resource{Type: meta.TopicResource, Name: topicName}, Changes: []meta.ConfigChange{{Name: modeSetting, Value: mode}},
	}
	rs, results := meta.AlterConfigs(c.newest(), []meta.ResourceChange{change}, 1, &c.rules)
	if results[0].Code != wire.None {
		c.w.fail("controller: change of the mode: %+v", results[0])
	}
	c.w.sum.ModeChanges++
	c.commit("the mode is "+mode, rs...)
}

// found creates the topic when all brokers are registered.
func (c *controller) found() {
	p := &c.w.policy
	replicas := c.anyReplicas()
	setting := func(name, value string) meta.Record {
		return meta.ConfigRecord{Resource: meta.Resource{Type: meta.TopicResource, Name: topicName}, Name: name, Value: value}
	}
	rs := []meta.Record{meta.TopicRecord{Name: topicName, ID: topicID}, setting("min.insync.replicas", strconv.Itoa(p.minISR)),
		setting(modeSetting, p.durability), setting("unclean.leader.election.enable", strconv.FormatBool(p.unclean)),
		meta.PartitionRecord{TopicID: topicID, Partition: meta.Partition{Replicas: replicas, ISR: replicas, Leader: replicas[0]}}}
	if c.w.linkSource != nil {
		rs = c.w.linkSource.link(rs)
	}
	rs = append(rs, c.w.late.settings(topicName)...)
	c.commit("a topic", rs...)
	if c.w.transactions != nil {
		for _, t := range transactionTopics {
			c.foundTopic(t.name, t.id, t.partitions)
		}
	}
	if p.throttled {
		rate := "20000"
		if p.idleMove {
			rate = "2000000"
		}
		for _, side := range []string{"leader", "follower"} {
			c.commit("a throttle", setting(side+".replication.throttled.replicas", "*"),
				meta.ConfigRecord{Resource: meta.Resource{Type: meta.BrokerResource}, Name: side + ".replication.throttled.rate", Value: rate})
		}
	}
}

// foundTopic creates a topic for transactions.
func (c *controller) foundTopic(name string, id wire.UUID, partitions int) {
	rs := []meta.Record{meta.TopicRecord{Name: name, ID: id}}
	for _, s := range [][2]string{{"min.insync.replicas", strconv.Itoa(c.w.policy.minISR)}, {modeSetting, c.w.policy.durability}} {
		rs = append(rs, meta.ConfigRecord{Resource: meta.Resource{Type: meta.TopicResource, Name: name}, Name: s[0], Value: s[1]})
	}
	for i := range partitions {
		replicas := c.anyReplicas()
		rs = append(rs, meta.PartitionRecord{TopicID: id, Number: int32(i), Partition: meta.Partition{Replicas: replicas, ISR: replicas, Leader: replicas[0]}})
	}
	c.commit("topic "+name, rs...)
}

// anyReplicas returns as many random brokers as the topic has replicas.
func (c *controller) anyReplicas() (ids []int32) {
	for _, i := range c.w.r.Perm(len(c.w.nodes))[:c.w.policy.replicas] {
		ids = append(ids, int32(i+1))
	}
	return ids
}

func (c *controller) image() int { return len(c.images) - 1 }

func (c *controller) newest() *meta.Image { return c.images[len(c.images)-1] }

func (c *controller) partition() *meta.Partition {
	return c.newest().TopicByName(topicName).Partition(0)
}

// partitions returns the partitions of all topics.
func (c *controller) partitions() (all []*meta.Partition) {
	all = append(all, c.partition())
	if c.w.transactions == nil {
		return all
	}
	for _, t := range transactionTopics {
		topic := c.newest().TopicByName(t.name)
		for i := range topic.Partitions {
			all = append(all, topic.Partition(int32(i)))
		}
	}
	return all
}

func (c *controller) commit(what string, rs ...meta.Record) {
	if len(rs) == 0 {
		return
	}
	old := c.newest()
	im, err := old.Apply(rs, old.Index()+1)
	if err != nil {
		c.w.fail("controller: %s: %v", what, err)
		return
	}
	c.images = append(c.images, im)
	if c.w.quorum != nil {
		c.w.quorum.check(im)
	}
	if c.w.tiering != nil {
		c.w.tiering.noteDrops(old, im)
	}
	if t := im.TopicByName(topicName); t != nil {
		p := t.Partition(0)
		c.w.tell("controller: %s: image %d, leader %d, epoch %d/%d, replicas %v, ISR %v, eligible %v",
			what, c.image(), p.Leader, p.LeaderEpoch, p.PartitionEpoch, p.Replicas, p.ISR, p.ELR)
		if c.w.transactions != nil {
			c.tellChanges(old, im)
		}
		was := old.TopicByName(topicName)
		if was != nil {
			c.w.late.noteChange(was.Partition(0), p)
		}
		if was != nil && was.Partition(0).LastUncleanEpoch != p.LastUncleanEpoch {
			c.w.tell("that was an unclean election: acknowledged records may be lost")
			c.w.check.checkUncleanElection(was.Partition(0), p)
			c.w.check.unclean = true
			c.w.sum.Unclean++
		}
	}
}

// tellChanges logs what has changed in the partitions that transactions use.
func (c *controller) tellChanges(old, im *meta.Image) {
	meta.EachTopicChange(old, im, func(was, is *meta.Topic) {
		if was == nil || is == nil || is.Name == topicName {
			return
		}
		for i := range is.Partitions {
			if a, p := was.Partition(int32(i)), is.Partition(int32(i)); a.PartitionEpoch != p.PartitionEpoch || a.LeaderEpoch != p.LeaderEpoch {
				c.w.tell("%s-%d has leader %d, epoch %d/%d, replicas %v, ISR %v, eligible %v",
					is.Name, i, p.Leader, p.LeaderEpoch, p.PartitionEpoch, p.Replicas, p.ISR, p.ELR)
			}
		}
	})
}

// register begins a broker's next life.
func (c *controller) register(n *node) {
	c.sessions.Forget(n.id)
	r := meta.Registration{ClusterID: "sim", PreviousEpoch: n.epoch, Intact: !n.dir.TailLost(), Broker: meta.Broker{
		ID: n.id, Incarnation: n.incarnation(), Rack: c.w.late.rack(n.id), Directories: []wire.UUID{n.dir.ID()}}}
	if c.w.quorum != nil {
		r.Level = meta.NewestLevel
		c.w.quorum.admit(n)
	} else if c.w.tiering != nil || c.w.hasNewestLevel() || c.w.demotions != nil {
		r.Level = meta.NewestLevel
	}
	r.Copied = n.dir.JournalWasDamaged()
	rs, err := meta.BrokerRegistration(c.newest(), c.sessions, &r, c.w.now, &c.rules)
	if err != nil {
		c.w.fail("controller: registration of broker %d: %v", n.id, err)
		return
	}
	c.commit(fmt.Sprintf("broker %d registers", n.id), rs...)
	n.epoch = c.newest().Broker(n.id).Epoch
	c.w.late.countSuspect(n)
	n.lossy = n.lossy && n.given // a disk that has failed in this life is reported by the next one
	if err := n.dir.MarkLossReported(); err != nil && !n.tolerant {
		c.w.fail("broker %d: %v", n.id, err)
	}
}

// heartbeat delivers a heartbeat of a broker.
func (c *controller) heartbeat(n *node) {
	if !n.runs() || n.known == nil {
		return
	}
	h := meta.Heartbeat{Broker: n.id, Epoch: n.epoch, Offset: n.known.Index(), Unreachable: n.table.Reach().Unreachable}
	if c.w.hasOutages() {
		h.Damaged = n.table.Damaged()
	}
	if c.w.quorum == nil {
		c.sessions.Touch(c.newest(), &h, c.w.now)
	} else {
		c.w.quorum.touch(&h)
		if !c.w.quorum.hears(n) {
			return
		}
		h.WantFence = c.w.quorum.isStale(n)
		defer c.w.quorum.checkFencedOnce(n)
	}
	rs, _, err := meta.BrokerHeartbeat(c.newest(), c.sessions, &h, &c.rules)
	if err != nil {
		c.w.fail("controller: heartbeat of broker %d: %v", n.id, err)
		return
	}
	what := "broker %d is let in"
	if h.WantFence {
		what = "broker %d is fenced for its old metadata"
	}
	c.commit(fmt.Sprintf(what, n.id), rs...)
}

// notice ends late handovers, and fences a broker that is known to be gone or has sent no heartbeat.
func (c *controller) notice() {
	if !c.w.quorum.decides() {
		return
	}
	c.commit("review of handovers", c.handovers.Review(c.newest(), c.w.now, &c.rules)...)
	if id, ok := c.gone(); ok {
		c.fenceAll(c.newest().Broker(id))
	} else {
		c.fenceAll(c.sessions.AllExpired(c.newest(), c.w.now)...)
	}
}

func (c *controller) fenceAll(brokers ...*meta.Broker) {
	var what []string
	for _, b := range brokers {
		what = append(what, fmt.Sprintf("broker %d is fenced", b.ID))
	}
	c.commit(strings.Join(what, ", "), c.sessions.Fence(c.newest(), brokers, &c.rules)...)
}

func (c *controller) gone() (id int32, ok bool) {
	n := c.w.anyNode()
	b := c.newest().Broker(n.id)
	return n.id, (!n.up || n.known == nil) && b != nil && !b.Fenced
}

// anyPartition returns a random partition.
func (c *controller) anyPartition() (topic *meta.Topic, partition int32) {
	if c.w.transactions == nil {
		return c.newest().TopicByName(topicName), 0
	}
	t := transactionTopics[c.w.r.IntN(len(transactionTopics))]
	return c.newest().TopicByName(t.name), int32(c.w.r.IntN(t.partitions))
}

// move gives a partition another leader or a new epoch, although its leader is healthy. The old
// leader learns of it late.
func (c *controller) move() {
	topic, number := c.anyPartition()
	p := topic.Partition(number)
	if len(p.ISR) == 0 || p.Leader == meta.NoLeader {
		return
	}
	id := p.ISR[c.w.r.IntN(len(p.ISR))]
	if b := c.newest().Broker(id); b != nil && !b.Fenced {
		c.commit("move", meta.PartitionChangeRecord{TopicID: topic.ID, Number: number, Leader: id})
	}
}

// elect makes the preferred replica the leader, or any replica if the topic allows it.
func (c *controller) elect() {
	rs, _, err := meta.ElectLeaders(c.newest(), meta.PreferredElection, nil, &c.rules)
	if err != nil {
		c.w.fail("controller: election: %v", err)
		return
	}
	c.commit("preferred leader", rs...)
	if c.w.policy.unclean {
		rs, _ = meta.ElectUncleanLeaders(c.newest(), &c.rules)
		c.commit("unclean election", rs...)
	}
}

// reassign changes the replicas of the partition, or cancels a reassignment.
func (c *controller) reassign() {
	topic, number := c.anyPartition()
	ask := meta.PartitionReassignment{Topic: topic.Name, Partition: number, Replicas: c.anyReplicas()}
	if topic.Partition(number).Reassignment != nil && c.w.r.IntN(3) == 0 {
		ask.Cancel, ask.Replicas = true, nil
	}
	rs, _ := meta.AlterPartitionReassignments(c.newest(), []meta.PartitionReassignment{ask}, true, &c.rules)
	if len(rs) > 0 {
		c.w.sum.Moves++
	}
	c.commit("reassignment", rs...)
}

// serve decides a request that has arrived. A request may arrive twice, and its response may be
// lost.
func (c *controller) serve() {
	n := c.w.anyNode()
	if len(n.requests) == 0 || !c.w.quorum.serves(n) {
		return
	}
	i := c.w.r.IntN(len(n.requests))
	ask := n.requests[i]
	if c.w.healing || c.w.r.IntN(10) > 0 {
		n.requests = append(n.requests[:i:i], n.requests[i+1:]...)
	}
	late := c.w.now-ask.at > lagMax // the connection has given up
	response := *ask
	response.known = !late && (c.w.healing || c.w.r.IntN(10) > 0)
	if response.known || (!late && c.w.r.IntN(2) == 0) {
		response.code = c.decide(ask)
	}
	c.responses = append(c.responses, &response)
}

func (c *controller) decide(ask *request) wire.Code {
	rs, results, err := meta.AlterPartition(c.newest(), ask.n.id, ask.epoch, []meta.ISRChange{ask.change.ISRChange}, &c.rules)
	if err != nil {
		var code wire.Code
		if !errors.As(err, &code) {
			c.w.fail("controller: change of the ISR by %d: %v", ask.n.id, err)
		}
		return code
	}
	c.commit(fmt.Sprintf("leader %d asks for the ISR %v", ask.n.id, ask.change.ISR), rs...)
	return results[0].Code
}

// deliverResponse delivers a response of the controller.
func (w *world) deliverResponse() {
	c := &w.controller
	if len(c.responses) == 0 {
		return
	}
	i := w.r.IntN(len(c.responses))
	a := c.responses[i]
	if a.n.paused > w.now {
		return
	}
	c.responses = append(c.responses[:i:i], c.responses[i+1:]...)
	if a.n.runs() && a.n.table == a.table {
		w.tell("leader %d has the response %s, known %v", a.n.id, a.code, a.known)
		a.change.Of.ISRAnswered(a.change, a.code, a.known)
	}
}
