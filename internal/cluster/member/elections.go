package member

import (
	"time"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// elections holds the elections that the controller starts by itself. The goroutine of
// Member.run owns it. It is reset when another node becomes controller.
type elections struct {
	uncleanAt time.Time          // time of the next search for partitions without a leader
	looked    *meta.Image        // image in which the last search found nothing to elect
	relieveAt time.Time          // time of the next search for leaders on full disks
	balanceAt time.Time          // time of the next balancing of the leaders; zero: not planned yet
	handovers *handoverDeadlines // nil before the first review
}

// uncleanEvery is the time between two searches for partitions without a leader whose topic allows
// an unclean election. Kafka searches every five minutes.
const uncleanEvery = time.Second

// relieveEvery is the time between two searches for leaders on full disks, while a disk is full.
const relieveEvery = time.Second

// hold proposes the elections that are due. It first decides on the newest image, so that nothing
// is proposed when there is nothing to elect.
func (e *elections) hold(c *Controller, im *meta.Image, now time.Time) {
	if e.looked != im && !now.Before(e.uncleanAt) {
		rs, more := meta.ElectUncleanLeaders(im, c.Rules())
		if len(rs) > 0 {
			// noteUncleanElections logs each of them.
			c.elect(meta.ElectUncleanLeaders, func(int) {})
		}
		if !more { // otherwise the next heartbeat continues
			e.uncleanAt = now.Add(uncleanEvery)
		}
		if len(rs) == 0 { // otherwise the decision may fail, and the search is repeated
			e.looked = im
		}
	}
	if len(c.sessions.FullDisks()) > 0 && !now.Before(e.relieveAt) {
		rs, more := meta.RelieveFullDisks(im, c.Rules())
		if len(rs) > 0 {
			c.elect(meta.RelieveFullDisks, func(moved int) {
				c.o.Log.Warn("leadership moves from full disks to replicas with room", "partitions", moved)
			})
		}
		if !more { // otherwise the next heartbeat continues
			e.relieveAt = now.Add(relieveEvery)
		}
	}
	if !c.o.Config.Bool("auto.leader.rebalance.enable") {
		return
	}
	every := c.o.Config.Duration("leader.imbalance.check.interval.seconds")
	if e.balanceAt.IsZero() {
		e.balanceAt = now.Add(every)
	}
	if now.Before(e.balanceAt) {
		return
	}
	rs, more := meta.BalanceLeaders(im, c.Rules())
	if len(rs) > 0 {
		c.elect(meta.BalanceLeaders, func(moved int) {
			c.o.Log.Info("leadership returns to the preferred replicas", "partitions", moved)
		})
	}
	if !more { // otherwise the next heartbeat continues
		e.balanceAt = now.Add(every)
	}
}

// elect proposes the elections that decide finds. done gets the number of partitions with a new
// leader or a new handover.
func (c *Controller) elect(decide func(*meta.Image, *meta.Rules) ([]meta.Record, bool), done func(moved int)) {
	moved := 0
	c.quorum.Propose(func(im *meta.Image, _ int64) ([]meta.Record, error) {
		rs, _ := decide(im, c.Rules())
		moved = 0
		for _, r := range rs {
			// Some records change only other fields of a partition.
			if change, ok := r.(meta.PartitionChangeRecord); ok && (change.Leader >= 0 || change.Handover != nil) {
				moved++
			}
		}
		return rs, nil
	}, func(_ *meta.Image, err error) {
		if err == nil && moved > 0 {
			done(moved)
		}
	})
}

const (
	// electionPoll is the time between two looks at the unclean elections for which a request waits.
	electionPoll = 10 * time.Millisecond
	// The timeout of such a request is brought into this range. Kafka elects at once, so a client may
	// send no timeout at all. The wait must end before a forwarding broker gives up its connection.
	shortestElectionWait, longestElectionWait = time.Second, respondWithin - 3*time.Second
)

// AwaitUncleanElections calls done when the unclean elections that a request has begun have ended, or
// after the limit. Before that it sets an error in the results of partitions without a leader. It
// does not block.
func (c *Controller) AwaitUncleanElections(results []meta.PartitionResult, limit time.Duration, done func()) {
	c.pollElections(results, time.Now().Add(min(max(limit, shortestElectionWait), longestElectionWait)), done)
}

func (c *Controller) pollElections(results []meta.PartitionResult, deadline time.Time, done func()) {
	im := c.quorum.Image()
	for i := range results {
		r := &results[i]
		t := im.TopicByName(r.Topic)
		if r.Code != wire.None || t == nil {
			continue
		}
		switch p := t.Partition(r.Partition); {
		case p == nil || p.Leader != meta.NoLeader:
		case !p.AwaitsUncleanElection():
			r.Code, r.Message = wire.EligibleLeadersNotAvailable, wire.EligibleLeadersNotAvailable.Message()
		case time.Now().Before(deadline):
			time.AfterFunc(electionPoll, func() { c.pollElections(results[i:], deadline, done) })
			return
		default:
			r.Code, r.Message = wire.RequestTimedOut, "The election goes on. It waits for the replicas to report their logs."
		}
	}
	done()
}

// maxUncleanLogged limits the log lines about the unclean elections of one image.
const maxUncleanLogged = 100

// noteUncleanElections logs and counts the unclean elections between two images. Only the
// controller does that, so the counters of all nodes add up to the total.
func (c *Controller) noteUncleanElections(old, new *meta.Image) {
	if old.Index() < 0 || c.alone || c.quorum.Leader() != c.id {
		return // a start reads old elections, too
	}
	count := 0
	meta.EachTopicChange(old, new, func(was, is *meta.Topic) {
		if was == nil || is == nil {
			return
		}
		for i := range was.Partitions {
			before, after := &was.Partitions[i], &is.Partitions[i]
			if before.LastUncleanEpoch == after.LastUncleanEpoch {
				continue
			}
			if count++; count > maxUncleanLogged {
				continue
			}
			led := before.Leader
			if led == meta.NoLeader && len(before.LastKnownELR) > 0 {
				led = before.LastKnownELR[0]
			}
			c.o.Log.Warn("unclean leader election: acknowledged records may be lost", "topic", is.Name, "partition", i,
				"previousLeader", led, "leader", after.Leader, "leaderEpoch", after.LeaderEpoch)
		}
	})
	if count > maxUncleanLogged {
		c.o.Log.Warn("unclean leader elections: acknowledged records may be lost", "partitions", count, "notLogged", count-maxUncleanLogged)
	}
	c.uncleanElections.Add(int64(count))
}

// UncleanElections returns how many partitions have got an unclean leader while this node was the
// controller. Each election is counted by one node, so the sum over all nodes is the total.
func (c *Controller) UncleanElections() int64 { return c.uncleanElections.Load() }
