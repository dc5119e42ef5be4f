package member

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/quorum"
	"github.com/millrace/millrace/wire"
)

const (
	probeWithin = time.Second            // time in which a node must answer the question who it is
	probeEvery  = 200 * time.Millisecond // shortest time between two probes of a candidate
	maxProbes   = 64                     // probes that run at the same time
)

// locator finds members at other addresses than the metadata log has. The log cannot get new
// addresses before the voters have found each other. Introductions and announcements of other nodes
// supply candidates, which may be outdated or belong to a copy of a node. So a candidate is used only
// if the member answers there, and no longer at its present address.
type locator struct {
	ctx     context.Context
	stop    context.CancelFunc
	probes  sync.WaitGroup
	changed atomic.Bool // the links do not have all locations yet

	mu struct {
		sync.Mutex
		probing map[config.Voter]bool
		found   map[int32]location
		foreign map[int32]bool // configured nodes of other clusters that have been logged
	}
}

// location is an address at which a member has answered.
type location struct {
	at config.Voter
	// recorded is the address in the metadata log at that time. The location ends when it changes.
	recorded config.Voter
}

func newLocator() *locator {
	l := new(locator)
	l.ctx, l.stop = context.WithCancel(context.Background())
	l.mu.probing, l.mu.found, l.mu.foreign = map[config.Voter]bool{}, map[int32]location{}, map[int32]bool{}
	return l
}

func (l *locator) close() {
	l.mu.Lock()
	l.stop()
	l.mu.Unlock()
	l.probes.Wait()
}

// addressOf returns the address of a member. It is zero for nil.
func addressOf(n *meta.Node) config.Voter {
	if n == nil {
		return config.Voter{}
	}
	return config.Voter{ID: n.ID, Host: n.Host, Port: n.Port}
}

// addLocations replaces addresses by those at which the members were found.
func (l *locator) addLocations(im *meta.Image, all map[int32]config.Voter) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, one := range l.mu.found {
		if one.recorded == addressOf(im.Node(id)) {
			all[id] = one.at
		} else {
			delete(l.mu.found, id)
		}
	}
}

// probe returns the introduction of the node at an address, or nil.
func (m *Member) probe(address string) *quorum.Introduction {
	who, _ := Introduce(m.locator.ctx, &m.o.Dialer, address, probeWithin) // no node is there after an error
	return who
}

// sameCluster reports whether a node may belong to the cluster of this one.
func (m *Member) sameCluster(who *quorum.Introduction) bool {
	if m.quorum == nil {
		return true
	}
	own := m.image().ClusterID()
	return own == "" || who.ClusterID == "" || who.ClusterID == own
}

// noteIntroduction takes the addresses in the answer of a configured node as candidates.
func (m *Member) noteIntroduction(who *quorum.Introduction, address string) {
	if m.sameCluster(who) {
		for i := range who.Nodes {
			m.consider(addressOf(&who.Nodes[i]))
		}
		return
	}
	l := m.locator
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.mu.foreign[who.Node] {
		l.mu.foreign[who.Node] = true
		m.o.Log.Error("a configured node belongs to another cluster; only a node with an empty directory can join this one",
			"address", address, "cluster", who.ClusterID, "own", m.image().ClusterID())
	}
}

// consider checks a candidate for the address of a member in the background. A candidate for this
// node ends its start if another process of it runs there.
func (m *Member) consider(candidate config.Voter) {
	present := m.link(candidate.ID)
	if present != nil && present.address == candidate.Address() || candidate.ID == m.id && m.epoch.Load() >= 0 {
		return
	}
	l := m.locator
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.probing[candidate] || len(l.mu.probing) >= maxProbes || l.ctx.Err() != nil {
		return
	}
	l.mu.probing[candidate] = true
	l.probes.Go(func() {
		pause := time.After(probeEvery)
		if candidate.ID != m.id {
			m.locate(candidate, present)
		} else if err := m.checkNotRunningAt(candidate.Address()); err != nil {
			m.abortStart(err)
		}
		select {
		case <-pause:
		case <-l.ctx.Done():
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.mu.probing, candidate)
	})
}

// locate uses a candidate if the member has moved there.
func (m *Member) locate(candidate config.Voter, present *links) {
	answers := func(address string) bool {
		who := m.probe(address)
		return who != nil && who.Node == candidate.ID && who.Founders != nil && m.sameCluster(who)
	}
	if !answers(candidate.Address()) || present != nil && answers(present.address) {
		return
	}
	l := m.locator
	l.mu.Lock()
	l.mu.found[candidate.ID] = location{candidate, addressOf(m.image().Node(candidate.ID))}
	l.mu.Unlock()
	l.changed.Store(true)
}

// checkNotRunningAt returns an error if another process runs as this node at the address.
func (m *Member) checkNotRunningAt(address string) error {
	who := m.probe(address)
	if who == nil || who.Node != m.id || who.Incarnation == m.o.Incarnation || who.Founders == nil || !m.sameCluster(who) {
		return nil
	}
	if who.Directory == m.o.Metadata.ID() {
		return fmt.Errorf("node %d already runs at %s, and %s is a copy of its directory: stop that node first, or start with an empty directory and another node.id",
			m.id, address, m.o.Metadata.Path())
	}
	return fmt.Errorf("node %d already runs at %s: each node needs its own node.id", m.id, address)
}

// checkNotRunning returns an error if another process runs as this node. It is called before this
// node sends its first Raft message. A node that has neither moved nor been copied asks nobody.
func (m *Member) checkNotRunning() error {
	self := m.image().Node(m.id)
	if self == nil || !m.quorum.Restored() && !m.mayHaveMoved(self) {
		return nil
	}
	errs := make([]error, len(m.search.named)+1)
	var all sync.WaitGroup
	for i, address := range m.search.named {
		all.Go(func() {
			who := m.probe(address)
			if who == nil {
				return
			}
			m.search.store(i, who, "")
			// The copy may be older than the last move of the original.
			if known := who.Member(m.id); known != nil && known.Port != 0 && addressOf(known) != addressOf(self) {
				errs[i] = m.checkNotRunningAt(addressOf(known).Address())
			}
		})
	}
	errs[len(errs)-1] = m.checkNotRunningAt(addressOf(self).Address())
	all.Wait()
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// othersVote asks the configured nodes whether the cluster has other voters than this node. It is
// quorum.Options.OthersVote. A configuration with a single address names no other voter.
func (m *Member) othersVote(cluster string) bool {
	if len(m.search.named) < 2 {
		return false
	}
	var found atomic.Bool
	var all sync.WaitGroup
	for _, address := range m.search.named {
		all.Go(func() {
			who := m.probe(address)
			if who != nil && who.ClusterID == cluster && slices.ContainsFunc(who.Nodes, func(n meta.Node) bool { return n.Votes && n.ID != m.id }) {
				found.Store(true)
			}
		})
	}
	all.Wait()
	return found.Load()
}

// mayHaveMoved reports whether the settings contradict the recorded address of this node.
func (m *Member) mayHaveMoved(self *meta.Node) bool {
	if slices.Contains(m.search.named, addressOf(self).Address()) {
		return false
	}
	host, port, known := m.address()
	return port != self.Port || known && host != self.Host || !known && m.image().VoterCount() == 1 && self.Votes
}

// selfAsMember returns this node as a member of the quorum. ok is false while its address is not known.
func (m *Member) selfAsMember(raftID uint64) (self meta.Node, ok bool) {
	self = meta.Node{ID: m.id, Raft: raftID, Directory: m.o.Metadata.ID()}
	self.Host, self.Port, ok = m.address()
	if m.o.Config.AdvertisedController().Name != "" {
		return self, ok
	}
	// The founders are recorded with their configured addresses, which may be names.
	var recorded config.Voter
	if m.quorumOpen.Load() {
		recorded = addressOf(m.image().Node(m.id))
	}
	if named, found := m.search.ownAddress(); found && (named == recorded || m.o.Config.ControllerListener().Everywhere()) {
		self.Host, self.Port, ok = named.Host, named.Port, true
	}
	return self, ok
}

// keepInTouch looks for the other nodes if this one has lost contact with the controller, and reports
// the address of this node if the metadata log may lack it. The node may have moved, or may have been
// removed from the quorum while it was away.
func (m *Member) keepInTouch(lost bool) {
	self, ok := m.selfAsMember(m.quorum.RaftID())
	im := m.image()
	moved := ok && im.Node(m.id) != nil && addressOf(im.Node(m.id)) != addressOf(&self)
	if named, ok := m.search.ownAddress(); ok && named == addressOf(im.Node(m.id)) {
		moved = false // the recorded address is a configured one, and leads to this node
	}
	if lost || moved {
		m.search.ask()
	}
	if !ok || !moved && m.quorum.Leader() != quorum.NoLeader {
		return
	}
	request := &controllerRequest{Admit: &self, Incarnation: m.o.Incarnation, Cluster: im.ClusterID(), Epoch: max(m.epoch.Load(), 0)}
	message, err := json.Marshal(request)
	if err != nil {
		return // this type can always be encoded
	}
	m.askControllerOnce(request, m.onAnnounced)
	for _, l := range m.search.links {
		l.Ask(keyed(askKey, message), func(reply []byte, err error) {
			if b := new(controllerResponse); err == nil && json.Unmarshal(reply, b) == nil {
				m.onAnnounced(b)
			}
		})
	}
}

// onAnnounced handles the response to the report of this node's address.
func (m *Member) onAnnounced(b *controllerResponse) {
	switch b.Code {
	case wire.InvalidVoterKey:
		m.abortStart(b.err())
	case wire.BrokerIDNotRegistered:
		m.onRemoved()
	case wire.DuplicateBrokerRegistration:
		m.lastRefusal.Store(&b.Message) // the session of the previous process may still end
	}
}

// decideAdmission admits a node to the quorum or records its address, if this node is the controller.
func (m *Member) decideAdmission(a *controllerRequest, done func(*meta.Image, error)) {
	m.quorum.Propose(func(im *meta.Image, now int64) ([]meta.Record, error) {
		if a.Cluster != "" && a.Cluster != im.ClusterID() {
			return nil, wire.InconsistentClusterID
		}
		if err := meta.CheckNotRemoved(im, a.Admit.ID, a.Epoch); err != nil {
			return nil, err
		}
		rs, err := meta.AdmitNode(im, *a.Admit, a.Replaces)
		if len(rs) == 0 {
			return nil, err
		}
		m.sessions.Lock()
		defer m.sessions.Unlock()
		return rs, meta.CheckNoOtherProcess(im, m.sessions.Sessions, a.Admit.ID, a.Incarnation, now)
	}, func(im *meta.Image, err error) {
		if is := im.Node(a.Admit.ID); err == nil && (is == nil || is.Directory != a.Admit.Directory) {
			// The old directory is removed now. The node asks again, and is admitted then.
			err = wire.NotController
		}
		done(im, err)
	})
}
