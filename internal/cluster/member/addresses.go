package member

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/quorum"
)

const (
	probeWithin = time.Second            // time in which a node must respond to the question who it is
	probeEvery  = 200 * time.Millisecond // shortest time between two probes of a candidate
	maxProbes   = 64                     // probes that run at the same time
)

// locator finds members at other addresses than the metadata log has. The log cannot get new
// addresses before the voters have found each other. Introductions and announcements of other nodes
// supply candidates, which may be outdated or belong to a copy of a node. So a candidate is used only
// if the member responds there, and no longer at its present address.
//
// The locator also knows the address of this node, and keeps the links at the newest addresses.
type locator struct {
	*local
	start       *start
	search      search
	links       *Links
	linkedImage *meta.Image // image from which the links were made
	listenPort  func() int  // returns the port of the controller listener
	// overridden has the recorded addresses of observers whose links go to other, configured ones. It
	// belongs to connectNodes.
	overridden []config.Voter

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

// location is an address at which a member has responded.
type location struct {
	at config.Voter
	// recorded is the address in the metadata log at that time. The location ends when it changes
	// to a third one.
	recorded config.Voter
}

func newLocator(s *start, links *Links) *locator {
	l := &locator{local: s.local, start: s, links: links}
	l.search.local, l.search.heard = s.local, l.noteIntroduction
	l.ctx, l.stop = context.WithCancel(context.Background())
	l.mu.probing = map[config.Voter]bool{}
	l.mu.found = map[int32]location{}
	l.mu.foreign = map[int32]bool{}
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
		if recorded := addressOf(im.Node(id)); recorded == one.recorded || recorded == one.at {
			all[id], l.mu.found[id] = one.at, location{one.at, recorded}
		} else {
			delete(l.mu.found, id)
		}
	}
}

// probe returns the introduction of the node at an address, or nil.
func (l *locator) probe(address string) *quorum.Introduction {
	who, _ := introduceTo(l.ctx, l.ownCluster(), &l.o.Dialer, address, probeWithin) // no node is there after an error
	return who
}

// sameCluster reports whether a node may belong to the cluster of this one.
func (l *locator) sameCluster(who *quorum.Introduction) bool {
	return mayBeSameCluster(l.ownCluster(), who.ClusterID)
}

// noteIntroduction takes the addresses in the response of a configured node as candidates.
func (l *locator) noteIntroduction(who *quorum.Introduction, address string) {
	if l.sameCluster(who) {
		for i := range who.Nodes {
			l.consider(addressOf(&who.Nodes[i]))
		}
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.mu.foreign[who.Node] {
		l.mu.foreign[who.Node] = true
		l.o.Log.Error("a configured node belongs to another cluster", "address", address, "cluster", who.ClusterID, "own", l.image().ClusterID(),
			"remedy", "correct its address, or give that node its directory back; "+meta.RecoverMajority)
	}
}

// consider checks a candidate for the address of a member in the background. A candidate for this
// node ends its start if another process of it runs there.
func (l *locator) consider(candidate config.Voter) {
	present := l.links.to(candidate.ID)
	if (present != nil && present.address == candidate.Address()) || (candidate.ID == l.id && l.start.epoch.Load() >= 0) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.probing[candidate] || len(l.mu.probing) >= maxProbes || l.ctx.Err() != nil {
		return
	}
	l.mu.probing[candidate] = true
	l.probes.Go(func() {
		pause := time.After(probeEvery)
		if candidate.ID != l.id {
			l.locate(candidate, present)
		} else if err := l.checkNotRunningAt(candidate.Address()); err != nil {
			l.start.abort(err)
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
func (l *locator) locate(candidate config.Voter, present *nodeLinks) {
	responds := func(address string) bool {
		who := l.probe(address)
		return who != nil && who.Node == candidate.ID && who.Founders != nil && l.sameCluster(who)
	}
	if !responds(candidate.Address()) || (present != nil && responds(present.address)) {
		return
	}
	l.mu.Lock()
	l.mu.found[candidate.ID] = location{candidate, addressOf(l.image().Node(candidate.ID))}
	l.mu.Unlock()
	l.changed.Store(true)
}

// checkNotRunningAt returns an error if another process runs as this node at the address.
func (l *locator) checkNotRunningAt(address string) error {
	who := l.probe(address)
	if who == nil || who.Node != l.id || who.Incarnation == l.o.Incarnation || who.Founders == nil || !l.sameCluster(who) {
		return nil
	}
	if who.Directory == l.o.Metadata.ID() {
		return fmt.Errorf(
			"node %d already runs at %s, and %s is a copy of its directory: stop that node first, or start with an empty directory and another node.id",
			l.id, address, l.o.Metadata.Path())
	}
	return fmt.Errorf("node %d already runs at %s: each node needs its own node.id", l.id, address)
}

// checkNotRunning returns an error if another process runs as this node. It is called before this
// node sends its first Raft message. A node that has neither moved nor been copied asks nobody.
func (l *locator) checkNotRunning() error {
	self := l.image().Node(l.id)
	if self == nil || (!l.quorum.Restored() && !l.mayHaveMoved(self)) {
		return nil
	}
	errs := make([]error, len(l.search.named)+1)
	var all sync.WaitGroup
	for i, address := range l.search.named {
		all.Go(func() {
			who := l.probe(address)
			if who == nil {
				return
			}
			l.search.store(i, who, "")
			// The copy may be older than the last move of the original.
			if known := who.Member(l.id); known != nil && known.Port != 0 && addressOf(known) != addressOf(self) {
				errs[i] = l.checkNotRunningAt(addressOf(known).Address())
			}
		})
	}
	errs[len(errs)-1] = l.checkNotRunningAt(addressOf(self).Address())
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
func (l *locator) othersVote(cluster string) bool {
	if len(l.search.named) < 2 {
		return false
	}
	var found atomic.Bool
	var all sync.WaitGroup
	for _, address := range l.search.named {
		all.Go(func() {
			who := l.probe(address)
			if who != nil && who.ClusterID == cluster && slices.ContainsFunc(who.Nodes, func(n meta.Node) bool { return n.Votes && n.ID != l.id }) {
				found.Store(true)
			}
		})
	}
	all.Wait()
	return found.Load()
}

// mayHaveMoved reports whether the settings contradict the recorded address of this node.
func (l *locator) mayHaveMoved(self *meta.Node) bool {
	if slices.Contains(l.search.named, addressOf(self).Address()) {
		return false
	}
	host, port, known := l.address()
	return port != self.Port || (known && host != self.Host) || (!known && l.image().VoterCount() == 1 && self.Votes)
}

// selfAsMember returns this node as a member of the quorum. ok is false while its address is not known.
func (l *locator) selfAsMember(raftID uint64) (self meta.Node, ok bool) {
	self = meta.Node{ID: l.id, Raft: raftID, Directory: l.o.Metadata.ID()}
	self.Host, self.Port, ok = l.address()
	if l.o.Config.AdvertisedController().Name != "" {
		return self, ok
	}
	// The initial voters are recorded with their configured addresses, which may be names.
	var recorded config.Voter
	if l.quorumOpen.Load() {
		recorded = addressOf(l.image().Node(l.id))
	}
	if named, found := l.search.ownAddress(); found && (named == recorded || l.o.Config.ControllerListener().Everywhere()) {
		self.Host = named.Host
		self.Port = named.Port
		ok = true
	}
	return self, ok
}

// connectNodes keeps connections to all members of the quorum. Their addresses come from the
// configuration, then from the locator, then from the metadata log. While the log has none, they are
// those at which nodes have responded to the search.
//
// For an observer the locator comes first. A former voter may have moved while the configuration of this
// node still names it.
func (l *locator) connectNodes() {
	for _, recorded := range l.overridden {
		if present := l.links.to(recorded.ID); present != nil && !present.raft.Connected() {
			l.consider(recorded)
		}
	}
	im := l.image()
	changed := l.changed.Swap(false)
	if im.NodeCount() == 0 {
		l.search.ask()
	} else if !changed && l.linkedImage != nil && im.SameNodes(l.linkedImage) {
		return
	}
	at := map[int32]config.Voter{}
	if im.NodeCount() == 0 {
		l.search.addAddresses(at)
	}
	im.EachNode(func(n *meta.Node) bool {
		at[n.ID] = addressOf(n)
		return true
	})
	locations := map[int32]config.Voter{}
	l.addLocations(im, locations)
	maps.Copy(at, locations)
	l.overridden = nil
	for _, v := range l.o.Config.Voters() {
		n := im.Node(v.ID)
		_, there := at[v.ID]
		_, located := locations[v.ID]
		observes := n != nil && !n.Votes
		if !there || (observes && located) {
			continue
		}
		at[v.ID] = v
		if observes && addressOf(n) != v {
			l.overridden = append(l.overridden, addressOf(n))
		}
	}
	delete(at, l.id)
	l.linkedImage = im
	l.links.connect(at)
}

// address returns the address at which the other nodes reach this one. ok is false while it is not
// known.
func (l *locator) address() (host string, port int, ok bool) {
	if at := l.o.Config.AdvertisedController(); at.Name != "" {
		return at.Host, at.Port, true
	}
	for _, v := range l.o.Config.Voters() {
		if v.ID == l.id {
			return v.Host, v.Port, true
		}
	}
	port = l.listenPort()
	if at := l.o.Config.ControllerListener(); !at.Everywhere() {
		return at.Host, port, true
	}
	if host := config.PrincipalHostOf(l.o.Config); host != "" { // the others get their tickets for this name
		return host, port, true
	}
	l.search.mu.Lock()
	host = l.search.mu.seen
	l.search.mu.Unlock()
	var recorded config.Voter
	if l.quorumOpen.Load() {
		recorded = addressOf(l.image().Node(l.id))
	}
	// After a restart, a configured name that still leads to this node is better than an IP address.
	if named, ok := l.search.ownAddress(); ok && (host == "" || (named == recorded && l.start.previousEpoch >= 0)) {
		host = named.Host
	}
	host = cmp.Or(host, recorded.Host)
	return host, port, host != ""
}
