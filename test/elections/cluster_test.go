// Package elections drives the real controller through histories of one partition, and checks the
// guarantees that depend on its elections. The replicas are a model: a log is a list of record numbers.
//
// The tests use only those names of package meta that release 0.10.0 has, so that they also run
// against the controller of that release (release_test.go).
package elections

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// patience is the unit of time, in ms. It stands for the 5 s after which a lone witness leads.
const patience = 1000

// mostNodes leaves one node for reassignments beside five replicas.
const mostNodes = 6

var topicID = wire.UUID{1}

const durability = "millrace.durability"

var defaults, _ = config.Load("", nil) // the defaults are valid

// isFsynced applies the broker's own rule. The controller of the release looks only at the
// durability.
func isFsynced(t *meta.Topic) bool {
	settings, _ := defaults.TopicConfig(t.Config) // the histories have only valid settings
	if s, ok := any(&settings).(interface{ IsFsynced() bool }); ok {
		return s.IsFsynced()
	}
	return settings.Durability == config.Fsync
}

// node is a broker with its replica.
type node struct {
	runs       bool
	recovering bool // it has registered, but its log is not open yet
	crashed    bool // it has not registered since a crash
	// The next registration shows a new directory or a power cut.
	wiped, lostPageCache bool
	unsynced             bool // it has run outside fsync mode since its start
	harmed               bool // it has had the fault, and has not been in the ISR since

	log      []int
	flushed  int
	snapshot []int // the flushed log at the time at which the high watermark was last stored
	// damagedTo is one more than the offset of a corrupt record, or 0.
	damagedTo int

	highWatermark, stored, loweredFrom int
	lostEnd                            bool
	committedTo                        int
	// knownEpoch is the last leader epoch that cannot have replaced records which this replica has
	// lost.
	knownEpoch int32

	// The leader's view of this follower in the present leader epoch. It is -1 before the first response.
	ackedLog, ackedFlush int
}

// cluster has the controller and the nodes, which are numbered from 1.
type cluster struct {
	setup
	im       *meta.Image
	sessions *meta.Sessions
	ends     *meta.LogEnds
	rules    meta.Rules
	now      int64
	lives    int

	nodes       [mostNodes + 1]node
	leaderEpoch int32
	epochStart  int
	epochOf     []int32 // by record
	isCommitted []bool  // by record
	outcome
	story *[]string // nil unless a failure is being printed
}

func newCluster(s setup, story *[]string) *cluster {
	c := &cluster{setup: s, im: meta.Empty(), sessions: meta.NewSessions(1<<40, 0), ends: meta.NewLogEnds(patience), leaderEpoch: -1}
	c.rules.Topics = func(*meta.Image) func(*meta.Topic) meta.TopicRules {
		return func(t *meta.Topic) meta.TopicRules {
			return meta.TopicRules{MinISR: s.minISR, Fsync: isFsynced(t)}
		}
	}
	c.decided(append(meta.Bootstrap("c"), meta.FeatureLevelRecord{Name: meta.LevelFeature, Level: min(s.level, meta.NewestLevel)}), nil)
	for _, id := range c.ids() {
		c.start(id)
	}
	all := c.ids()[:s.replicas]
	c.story = story
	c.decided([]meta.Record{
		meta.TopicRecord{Name: "t", ID: topicID},
		meta.PartitionRecord{TopicID: topicID, Partition: meta.Partition{Replicas: all, ISR: all, Leader: 1}},
	}, nil)
	if s.mode == cached {
		c.set("t", durability, "os")
	}
	c.tick()
	return c
}

func (c *cluster) set(topic, name, value string) {
	change := meta.ResourceChange{Resource: meta.Resource{Type: meta.TopicResource, Name: topic}, Changes: []meta.ConfigChange{{Name: name, Value: value}}}
	rs, _ := meta.AlterConfigs(c.im, []meta.ResourceChange{change}, 1, &c.rules)
	c.decided(rs, nil)
}

// switchOtherTopic creates a topic, takes it to os and back to fsync, and deletes it.
func (c *cluster) switchOtherTopic() {
	id := wire.UUID{2}
	c.decided([]meta.Record{meta.TopicRecord{Name: "other", ID: id}}, nil)
	c.set("other", durability, "os")
	c.set("other", durability, "fsync")
	c.decided([]meta.Record{meta.RemoveTopicRecord{ID: id}}, nil)
}

var allIDs = []int32{1, 2, 3, 4, 5, 6}

func (s setup) ids() []int32 {
	if s.moves {
		return allIDs[:s.replicas+1]
	}
	return allIDs[:s.replicas]
}

func (c *cluster) partition() *meta.Partition { return c.im.TopicByID(topicID).Partition(0) }

func (c *cluster) comparison() meta.Comparison {
	if x := c.partition().Comparison; x != nil {
		return *x
	}
	return meta.Comparison{}
}

func (c *cluster) tell(format string, args ...any) {
	*c.story = append(*c.story, fmt.Sprintf(format, args...))
}

// serves reports whether a node runs, and has opened its log.
func (c *cluster) serves(id int32) bool { return id > 0 && c.nodes[id].runs && !c.nodes[id].recovering }

// leader returns the leader if it serves, and otherwise nil.
func (c *cluster) leader() *node {
	if id := c.partition().Leader; c.serves(id) {
		return &c.nodes[id]
	}
	return nil
}

// decided applies a decision of the controller, which each running node learns at once.
func (c *cluster) decided(rs []meta.Record, err error) {
	var wasAtRisk []int32
	if err == nil && len(rs) > 0 {
		if c.im.TopicCount() > 0 {
			wasAtRisk = c.comparison().AtRisk
		}
		c.im, err = c.im.Apply(rs, c.im.Index()+1)
	}
	if err != nil {
		panic(err)
	}
	if len(rs) == 0 || c.im.TopicCount() == 0 {
		return
	}
	p := c.partition()
	if c.story != nil {
		c.tell("    leader=%d/%d replicas=%v isr=%v elr=%v allowsLate=%t %+v", p.Leader, p.LeaderEpoch, p.Replicas, p.ISR, p.ELR, p.AllowsLate, c.comparison())
	}
	isNewEpoch := p.LeaderEpoch != c.leaderEpoch
	c.leaderEpoch = p.LeaderEpoch
	for _, id := range c.ids() {
		n := &c.nodes[id]
		if isNewEpoch {
			n.ackedLog, n.ackedFlush = -1, -1
		}
		if isNewEpoch && id == p.Leader {
			c.epochStart = len(n.log)
		}
		if !slices.Contains(p.Replicas, id) {
			c.Finding = c.Finding || slices.Contains(wasAtRisk, id) // its directory is kept
			*n = node{runs: n.runs, crashed: n.crashed, wiped: n.wiped, ackedLog: -1, ackedFlush: -1}
		}
		if n.runs && slices.Contains(p.ISR, id) {
			c.noteInSync(n)
		}
	}
	c.noteLoneCandidate()
	if p.Leader > 0 && c.nodes[p.Leader].runs && c.lackedBy(c.nodes[p.Leader].log) > 0 {
		c.ShortLeader = true
	}
}

// noteLoneCandidate notes that the controller relies on the harmed replica alone.
func (c *cluster) noteLoneCandidate() {
	p := c.partition()
	if candidates := slices.Concat(p.ISR, p.ELR); len(candidates) == 1 && c.nodes[candidates[0]].harmed && c.minISR == 1 {
		c.LoneCandidate = true
	}
}

// noteInSync raises the alarm for a lost end, as package engine does.
func (c *cluster) noteInSync(n *node) {
	committedTo, end := n.committedTo, len(n.log)
	if c.mode != cached {
		committedTo = max(committedTo, n.loweredFrom)
	}
	for committedTo > 0 && end > 0 && c.epochOf[n.log[end-1]] > n.knownEpoch {
		end--
	}
	c.Alarm = c.Alarm || committedTo > end
	c.Finding = c.Finding || c.Alarm
	n.lostEnd = false
	n.committedTo, n.loweredFrom = 0, 0
	n.harmed = n.harmed && (n.damagedTo > 0 || c.lackedBy(n.log) > 0)
}

// lackedBy counts the committed records that a log lacks.
func (c *cluster) lackedBy(log []int) (lacked int) {
	for record, isCommitted := range c.isCommitted {
		if isCommitted && !slices.Contains(log, record) {
			lacked++
		}
	}
	return lacked
}

// start starts a node if need be, and sends its heartbeat.
func (c *cluster) start(id int32) {
	if n := &c.nodes[id]; !n.runs {
		n.runs = true
		n.unsynced = c.mode == cached
		if n.stored > len(n.log) {
			n.loweredFrom, n.stored = max(n.loweredFrom, n.stored), len(n.log)
		}
		n.highWatermark = n.stored
		if c.im.TopicCount() > 0 {
			n.knownEpoch = c.partition().EpochBeforeLoss(id)
		}
		c.register(id)
	}
	h := &meta.Heartbeat{Broker: id, Epoch: c.im.Broker(id).Epoch, Offset: c.im.Index()}
	c.sessions.Touch(c.im, h, c.now)
	if c.im.Broker(id).Fenced {
		rs, _, err := meta.BrokerHeartbeat(c.im, c.sessions, h, &c.rules)
		c.decided(rs, err)
	}
}

func (c *cluster) register(id int32) {
	n := &c.nodes[id]
	c.lives++
	r := &meta.Registration{ClusterID: "c", PreviousEpoch: -1, Intact: !n.lostPageCache, StoppedCleanly: !n.crashed, Level: meta.NewestLevel,
		Broker: meta.Broker{ID: id, Incarnation: wire.UUID{byte(c.lives), byte(c.lives >> 8), 1}, Directories: []wire.UUID{{byte(id)}}}}
	if was := c.im.Broker(id); was != nil && !n.wiped {
		r.PreviousEpoch = was.Epoch
	}
	n.crashed = false
	n.wiped, n.lostPageCache = false, false
	c.decided(meta.BrokerRegistration(c.im, c.sessions, r, c.now, &c.rules))
}

// end ends a node without a decision of the controller.
// A power cut takes the last record of a node that has run outside fsync mode.
func (c *cluster) end(id int32, cleanly bool) {
	n := &c.nodes[id]
	if !n.runs {
		return
	}
	if cleanly {
		n.stored = n.highWatermark
	}
	if cleanly || c.mode == cached {
		n.flushed = len(n.log)
	}
	n.lostPageCache = c.powerFails && !cleanly
	if n.lostPageCache && n.unsynced {
		n.flushed = max(0, n.flushed-1)
		c.LostUnsynced = true
	}
	n.unsynced = n.unsynced && !cleanly
	n.runs, n.recovering = false, false
	n.crashed = !cleanly
	n.log = n.log[:n.flushed]
	c.sessions.Forget(id)
}

func (c *cluster) fence(id int32) {
	c.decided(c.sessions.Fence(c.im, []*meta.Broker{c.im.Broker(id)}, &c.rules), nil)
}

// report sends the description of a log, as package replica does.
func (c *cluster) report(id int32) {
	p, n := c.partition(), &c.nodes[id]
	if !c.serves(id) || !c.im.AwaitsLogEnd(p, id) {
		return
	}
	end := meta.LogEnd{Replica: meta.Replica{TopicID: topicID, LeaderEpoch: p.LeaderEpoch}, HighWatermark: int64(n.highWatermark),
		StoredTo: int64(n.flushed), LostEnd: n.lostEnd, CommittedTo: int64(max(n.committedTo, n.loweredFrom)), DamagedTo: int64(n.damagedTo)}
	if n.damagedTo > 0 {
		end.StoredTo = -1
	}
	for offset, record := range slices.Backward(n.log) {
		if epoch := c.epochOf[record]; len(end.Epochs) == 0 || end.Epochs[len(end.Epochs)-1].Epoch != epoch {
			end.Epochs = append(end.Epochs, meta.EpochEnd{Epoch: epoch, End: int64(offset + 1)})
		}
	}
	c.decided(c.ends.Decide(c.im, id, c.im.Broker(id).Epoch, []meta.LogEnd{end}, c.now, &c.rules))
}

// reportAll lets the nodes report until the controller changes nothing more.
func (c *cluster) reportAll() {
	for index, rounds := int64(-1), 0; index != c.im.Index(); rounds++ {
		if rounds == 20 {
			panic("the elections do not end")
		}
		index = c.im.Index()
		for _, id := range c.ids() {
			c.report(id)
		}
	}
}
