package member

import (
	"cmp"
	"crypto/rand"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/cluster/demotion"
	"github.com/millrace/millrace/internal/cluster/forward"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/quorum"
	"github.com/millrace/millrace/wire"
)

// Controller makes the decisions of the cluster while this node leads the quorum. On other nodes it
// only records the heartbeats, and its proposals fail with NOT_CONTROLLER. Its exported methods may
// be called on any goroutine.
type Controller struct {
	*local
	links   *Links
	search  *search
	repeats func(over time.Time) bool // Client.Repeats

	sessions struct {
		sync.Mutex
		*meta.Sessions
		watches map[int32]*brokerWatch
	}
	elections        elections
	uncleanElections atomic.Int64

	paths     brokenPaths
	judge     demotion.Judge
	reviewing atomic.Bool // a proposal of reviewDemotions is open

	// warnOfNameAt is the earliest time in ms for the next warning about a refused topic name. The
	// quorum's goroutine owns it.
	warnOfNameAt int64

	expiry   forward.Expiry // owned by the quorum's goroutine
	logEnds  *meta.LogEnds  // owned by the quorum's goroutine; nil before the first report
	expiring atomic.Bool    // a proposal of forgetRequests is open
}

func (c *Controller) newSessions() *meta.Sessions {
	return meta.NewSessions(c.o.Config.Int64("broker.session.timeout.ms"), c.o.Now())
}

// decideRequest decides a request on this node. Only the leader of the quorum can do that; others
// respond with NOT_CONTROLLER.
func (c *Controller) decideRequest(a *controllerRequest, done func(*controllerResponse)) {
	b := new(controllerResponse)
	decided := func(im *meta.Image, err error) {
		if err != nil {
			b = refusedResponse(err)
		}
		b.Index = im.Index()
		done(b)
	}
	once := c.proposeOnce(a, b)
	switch {
	case a.Register != nil:
		c.decideRegistration(a.Register, a.Epoch, decided)
	case a.Controller != nil:
		c.decideController(a, decided)
	case a.Heartbeat != nil && a.Cluster != "" && a.Cluster != c.image().ClusterID():
		// A controller that has lost its disk may have created a new cluster, which lacks this broker.
		decided(c.image(), wire.InconsistentClusterID)
	case a.Heartbeat != nil:
		c.decideHeartbeat(a.Heartbeat, b, decided)
	case a.Grant != nil:
		c.quorum.Propose(func(im *meta.Image, _ int64) (rs []meta.Record, err error) {
			rs, b.First, err = meta.GrantProducerIDsAt(im, a.Grant.Broker, a.Grant.Epoch, c.o.Wall())
			return rs, err
		}, decided)
	case a.Create != nil:
		c.decideTopics(once, a.Create, b, decided)
	case a.Streams != nil:
		c.decideStreamsTopics(once, a.Streams, b, decided)
	case a.Offsets:
		c.decideOffsetsTopic(decided)
	case a.Transactions:
		c.decideTransactionsTopic(decided)
	case a.ShareStates:
		c.decideShareStateTopic(decided)
	case a.DeadLetters != "":
		c.decideDeadLetterTopic(once, a.DeadLetters, decided)
	case a.Schemas != "":
		c.decideSchemasTopic(once, a.Schemas, decided)
	case a.Alter != nil:
		c.quorum.Propose(func(im *meta.Image, _ int64) (rs []meta.Record, err error) {
			rs, results, err := meta.AlterPartition(im, a.Alter.Broker, a.Alter.Epoch, a.Alter.Changes, c.Rules())
			b.Altered = b.Altered[:0]
			for i := range results {
				b.Altered = append(b.Altered, results[i].Code)
			}
			return rs, err
		}, decided)
	case a.LogEnds != nil:
		c.decideLogEnds(a.LogEnds, b, decided)
	case a.Remote != nil:
		c.quorum.Propose(func(im *meta.Image, _ int64) ([]meta.Record, error) { return meta.ChangeRemote(im, a.Remote) }, decided)
	case a.Link != nil:
		once(func(im *meta.Image, _ int64) (rs []meta.Record, err error) {
			rs, b.Reasons, err = meta.ChangeLink(im, a.Link, c.Rules(), Random64)
			return rs, err
		}, decided)
	case a.Found != nil:
		once(func(im *meta.Image, _ int64) ([]meta.Record, error) {
			return meta.MoveReplicas(im, a.From, a.Found, c.Rules())
		}, decided)
	case a.Cordons != nil:
		once(func(im *meta.Image, _ int64) ([]meta.Record, error) { return meta.ChangeCordons(im, a.Cordons), nil }, decided)
	case a.Endpoints != nil:
		once(func(im *meta.Image, _ int64) ([]meta.Record, error) { return meta.ChangeEndpoints(im, a.Endpoints) }, decided)
	case a.Suspect != nil:
		c.decideSuspicion(a.Suspect, decided)
	case a.Demote != nil:
		once(func(im *meta.Image, _ int64) ([]meta.Record, error) { return a.Demote.Decide(im, c.Rules()) }, decided)
	case a.Release != nil:
		// The release must not pass a queued repetition of its request, which would then be decided again.
		c.quorum.ProposeAdministration(func(im *meta.Image, _ int64) ([]meta.Record, error) { return forward.Release(im, a.Release), nil }, decided)
	case a.Admit != nil:
		c.decideAdmission(a, decided)
	case a.FirstUsers != nil:
		c.decideFirstUsers(a.FirstUsers, decided)
	case a.Join != nil && c.image().Cordoned(a.Join.ID): // the node is leaving the cluster
		decided(c.image(), wire.InvalidRequest)
	case a.Join != nil && a.IfNamed && !c.alone && !c.search.names(a.Join.ID):
		c.search.ask() // the node may not have run at the last search
		decided(c.image(), wire.InvalidRequest)
	case a.Join != nil:
		c.AddVoter(c.quorum.Propose, a.Join.ID, a.Join.Directory, time.Now(), func(err error) { decided(c.image(), err) })
	default:
		// An empty request asks for the index of an image with all decisions so far. The present
		// image may lack some, because a new leader applies older entries at its first commit.
		c.quorum.Propose(func(*meta.Image, int64) ([]meta.Record, error) { return nil, nil }, decided)
	}
}

// tick does the periodic work of the controller. It creates the cluster, fences brokers
// without heartbeats, and holds the elections that are due.
func (c *Controller) tick() {
	im := c.image()
	if im.ClusterID() == "" || im.NodeCount() == 0 {
		if initialVoters, ok := c.initialVoters(); ok {
			id, defaults := c.o.Metadata.ClusterID(), c.initialDefaults(initialVoters)
			c.quorum.Propose(func(im *meta.Image, _ int64) (rs []meta.Record, err error) {
				if im.ClusterID() == "" {
					// A new cluster has its level at once. Nodes of earlier releases cannot join it.
					rs = append(meta.Bootstrap(id), c.firstLevel(im, len(initialVoters))...)
					rs = append(rs, defaults...)
				}
				return append(rs, meta.WriteFounders(im, initialVoters)...), nil
			}, func(*meta.Image, error) {}) // the next heartbeat checks the result
		}
		return
	}
	c.sessions.Lock()
	expired := c.sessions.AllExpired(im, c.o.Now())
	raises := meta.RaiseLevel(im, c.sessions.Sessions) != nil
	c.sessions.Unlock()
	if raises {
		c.raiseLevel()
	}
	if len(expired) > 0 {
		c.fence("no heartbeat came in time", expired...)
	}
	c.reviewPaths(im)
	c.reviewDemotions(im)
	c.reviewHandovers(im)
	c.elections.hold(c, im, time.Now())
}

// firstLevel returns the records for the level of a new cluster with this number of voters.
func (c *Controller) firstLevel(im *meta.Image, voters int) []meta.Record {
	if voters > 1 || c.neededLevel() == 0 {
		return meta.FirstLevel(im, voters)
	}
	rs, _ := meta.NeedLevel(im, c.neededLevel()) // a new cluster has no other node
	return rs
}

// raiseLevel raises the level of the cluster when all nodes know the newest one.
func (c *Controller) raiseLevel() {
	c.quorum.Propose(func(im *meta.Image, _ int64) ([]meta.Record, error) {
		c.sessions.Lock()
		defer c.sessions.Unlock()
		return c.sessions.RaiseLevel(im, c.Rules()), nil
	}, func(*meta.Image, error) {}) // the next heartbeat checks the result
}

// initialVoters returns the first members of the quorum with their addresses. ok is false while an
// address is unknown.
func (c *Controller) initialVoters() (list []meta.Node, ok bool) {
	at := map[int32]config.Voter{}
	for _, v := range c.o.Config.Voters() {
		at[v.ID] = v
	}
	c.search.addAddresses(at)
	for _, n := range c.quorum.Founders() {
		v, known := at[n.ID]
		if !known {
			return nil, false
		}
		n.Host, n.Port = v.Host, v.Port
		list = append(list, n)
	}
	return list, true
}

// initialDefaults returns the records for the defaults of a new cluster with these initial voters.
// All initial voters must want them, which those of older releases never do.
func (c *Controller) initialDefaults(initialVoters []meta.Node) (rs []meta.Record) {
	if len(initialVoters) >= config.DefaultReplicas && c.wantsReplicas() && c.search.all(func(a *quorum.Introduction) bool { return a.Replicates }) {
		rs = meta.ReplicateByDefault()
	}
	if c.controllerOnly && c.search.all(func(a *quorum.Introduction) bool { return a.ControllerOnly }) {
		rs = append(rs, meta.CreateSeparate()...)
	}
	return rs
}

// fence fences brokers in one decision, if this node is the controller.
func (c *Controller) fence(why string, brokers ...*meta.Broker) {
	var records []meta.Record // There are none if an earlier proposal has fenced the brokers.
	c.quorum.Propose(func(im *meta.Image, _ int64) ([]meta.Record, error) {
		c.sessions.Lock()
		records = c.sessions.Fence(im, brokers, c.Rules())
		c.sessions.Unlock()
		c.explainFences(records, why)
		return records, nil
	}, func(_ *meta.Image, err error) {
		for _, r := range records {
			if fenced, ok := r.(meta.BrokerFenceRecord); ok && err == nil {
				c.o.Log.Warn("a broker is fenced", "broker", fenced.ID, "why", why)
			}
		}
	})
}

// onNodeDied is called when the process of another node has ended, because its address refuses
// connections. It runs on the goroutine of the link.
func (c *Controller) onNodeDied(id int32) {
	c.fenceAfterElection(id)
	c.quorum.Died(id)
	im := c.image()
	b := im.Broker(id)
	isDue := b != nil && !b.Fenced && c.quorum.Leader() == c.id
	c.sessions.Lock()
	c.sessions.Forget(id)
	isDue = isDue && !c.sessions.AwaitsFirstHeartbeat(im, c.o.Now()) // the next refused connection calls this again
	c.sessions.Unlock()
	if isDue {
		c.fence("its process has ended", b)
	}
}

// decideHeartbeat records a heartbeat. All nodes do that, so that a new controller knows which
// brokers live. Only the controller can also decide on the heartbeat.
func (c *Controller) decideHeartbeat(h *meta.Heartbeat, b *controllerResponse, done func(*meta.Image, error)) {
	c.sessions.Lock()
	c.sessions.Touch(c.image(), h, c.o.Now())
	c.sessions.Unlock()
	c.notePauses(h)
	if leader := c.quorum.Leader(); leader != c.id && !c.alone {
		done(c.image(), &quorum.NotLeaderError{Leader: leader}) // without a wake-up of the quorum
		return
	}
	c.quorum.Propose(func(im *meta.Image, now int64) ([]meta.Record, error) {
		c.sessions.Lock()
		defer c.sessions.Unlock()
		if err := meta.CheckNotRemoved(im, h.Broker, h.Epoch); err != nil {
			return nil, err
		}
		checked, exempt := c.withFenceLocked(im, h)
		rs, resp, err := meta.BrokerHeartbeat(im, c.sessions.Sessions, checked, c.Rules())
		b.Heartbeat, b.Exempt = &resp, exempt
		return rs, err
	}, done)
}

// decideRegistration registers a broker, if this node is the controller. With an epoch, the request only
// changes the registration that has it.
func (c *Controller) decideRegistration(r *meta.Registration, epoch int64, done func(*meta.Image, error)) {
	c.quorum.Propose(func(im *meta.Image, now int64) ([]meta.Record, error) {
		was := im.Broker(r.Broker.ID)
		if epoch > 0 && (was == nil || was.Epoch != epoch) {
			return nil, wire.StaleBrokerEpoch
		}
		if err := c.checkAuthorizer(&r.Broker); err != nil {
			return nil, err
		}
		c.sessions.Lock()
		defer c.sessions.Unlock()
		if was != nil && was.Incarnation != r.Broker.Incarnation && slices.Equal(was.Directories, r.Broker.Directories) {
			// The sender has locked the directory, so the previous process has ended.
			c.sessions.Forget(r.Broker.ID)
		}
		if epoch == 0 {
			if err := checkPaths(im, &r.Broker, c.sessions.Has); err != nil {
				return nil, err
			}
		}
		return meta.BrokerRegistration(im, c.sessions.Sessions, r, now, c.Rules())
	}, done)
}

// decideAdmission admits a node to the quorum or records its address, if this node is the controller.
func (c *Controller) decideAdmission(a *controllerRequest, done func(*meta.Image, error)) {
	c.quorum.Propose(func(im *meta.Image, now int64) ([]meta.Record, error) {
		if a.Cluster != "" && a.Cluster != im.ClusterID() {
			return nil, wire.InconsistentClusterID
		}
		if err := cmp.Or(meta.CheckNotRemoved(im, a.Admit.ID, a.Epoch), checkNotReplaced(im, a.Admit.ID, a.Epoch)); err != nil {
			return nil, err
		}
		rs, err := meta.AdmitNode(im, *a.Admit, a.Replaces)
		if len(rs) == 0 {
			return nil, err
		}
		raise, ok := meta.NeedLevel(im, a.Level) // with a second node the level could not rise
		if !ok {
			return nil, meta.LevelTooLow(im.Level(), "This node")
		}
		rs = append(raise, rs...)
		c.sessions.Lock()
		defer c.sessions.Unlock()
		return rs, meta.CheckNoOtherProcess(im, c.sessions.Sessions, a.Admit.ID, a.Incarnation, now)
	}, func(im *meta.Image, err error) {
		if is := im.Node(a.Admit.ID); err == nil && (is == nil || is.Directory != a.Admit.Directory) {
			// The old directory is removed now. The node asks again, and is admitted then.
			err = wire.NotController
		}
		done(im, err)
	})
}

func (c *Controller) decideFirstUsers(users []meta.ScramUpsertion, done func(*meta.Image, error)) {
	secret := make([]byte, 32)
	_, _ = rand.Read(secret) // never fails (crypto/rand)
	propose := c.watched(c.quorum.Propose, fromConfiguration)
	propose(func(im *meta.Image, _ int64) ([]meta.Record, error) { return meta.FirstScramUsers(im, users, secret) }, done)
}

// UnheardBrokers returns the serving brokers whose heartbeats have not reached this process. Each
// broker sends them to each voter, so such a broker may still have the previous address of this
// node. An observer gets no heartbeats, and returns none.
func (c *Controller) UnheardBrokers() (ids []int32) {
	im := c.image()
	if self := im.Node(c.id); self == nil || !self.Votes {
		return nil
	}
	c.sessions.Lock()
	defer c.sessions.Unlock()
	im.EachBroker(func(b *meta.Broker) bool {
		if b.ID != c.id && !b.Fenced && !c.sessions.Has(b.ID) {
			ids = append(ids, b.ID)
		}
		return true
	})
	return ids
}
