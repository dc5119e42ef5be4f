package member

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/quorum"
	"github.com/millrace/millrace/wire"
)

// search finds the nodes at the configured addresses of the metadata quorum. A node needs it until
// the metadata log tells it the other nodes, and whenever they do not answer at the recorded
// addresses.
type search struct {
	member *Member
	named  []string     // configured addresses
	links  []*peer.Link // connections to named, in the same order

	// These fields belong to found. keeps is the cluster whose partitions the node still has, or "".
	// Such a node has lost the directory with its metadata log.
	keeps   string
	applied bool // the node has found a quorum and has asked for its admission

	mu struct {
		sync.Mutex
		me      quorum.Introduction
		answers []*quorum.Introduction
		seen    string // host of this node as another node sees it
	}
}

// askServersEvery is the pause between two searches.
const askServersEvery = 20 * time.Millisecond

func newSearch(m *Member) *search {
	s := &search{member: m}
	s.mu.me = quorum.Introduction{Node: m.id, Directory: m.o.Metadata.ID(), Incarnation: m.o.Incarnation, Replicates: m.wantsReplicas()}
	for _, v := range m.o.Config.Voters() {
		s.named = append(s.named, v.Address())
		s.links = append(s.links, peer.Open(peer.LinkOptions{Address: v.Address(), Dialer: m.o.Dialer}))
	}
	s.mu.answers = make([]*quorum.Introduction, len(s.links))
	return s
}

func (s *search) close() {
	for _, l := range s.links {
		l.Close()
	}
}

// ask asks the nodes at all addresses for their introduction.
func (s *search) ask() {
	for i, l := range s.links {
		l.Ask(keyed(askKey, []byte(`{"Who":true}`)), func(reply []byte, err error) {
			a := new(controllerResponse)
			if err != nil || json.Unmarshal(reply, a) != nil || a.Who == nil {
				return
			}
			s.store(i, a.Who, a.Seen)
			if s.member.quorumOpen.Load() {
				s.member.noteIntroduction(a.Who, s.named[i])
			}
		})
	}
}

// store keeps the answer from the configured address with that index. seen may be empty.
func (s *search) store(i int, who *quorum.Introduction, seen string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.answers[i] = who
	// This node may see itself at a loopback address, so the view of another node is preferred.
	if seen != "" && (s.mu.seen == "" || who.Node != s.member.id) {
		s.mu.seen = seen
	}
}

// ownAddress returns the configured address at which this process has answered.
func (s *search) ownAddress() (at config.Voter, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, a := range s.mu.answers {
		if a != nil && a.Incarnation == s.member.o.Incarnation {
			at = s.member.o.Config.Voters()[i]
			at.ID = s.member.id
			return at, true
		}
	}
	return at, false
}

// names reports whether the configuration names a node, by its id or by an address at which it has
// answered.
func (s *search) names(id int32) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, v := range s.member.o.Config.Voters() {
		if a := s.mu.answers[i]; v.ID == id || v.ID == config.AnyNode && a != nil && a.Node == id {
			return true
		}
	}
	return false
}

// allWantReplicas reports whether no answer is against three replicas by default.
func (s *search) allWantReplicas() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !slices.ContainsFunc(s.mu.answers, func(a *quorum.Introduction) bool { return a != nil && !a.Replicates })
}

// introduction returns the introduction of this node while it looks for its quorum.
func (s *search) introduction() *quorum.Introduction {
	s.mu.Lock()
	defer s.mu.Unlock()
	me := s.mu.me
	return &me
}

// addAddresses adds the addresses of the nodes that have answered.
func (s *search) addAddresses(all map[int32]config.Voter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, a := range s.mu.answers {
		if a != nil {
			v := s.member.o.Config.Voters()[i]
			v.ID = a.Node
			all[a.Node] = v
		}
	}
}

// silent returns the addresses without an answer.
func (s *search) silent() (list []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, a := range s.mu.answers {
		if a == nil {
			list = append(list, s.named[i])
		}
	}
	return list
}

// found looks for the quorum. It returns the founders when this node is a member of an existing
// quorum, or when all nodes can create a new one. It is quorum.Options.Found.
func (s *search) found() ([]meta.Node, error) {
	m := s.member
	over := time.After(m.o.Config.Duration("initial.broker.registration.timeout.ms"))
	again := time.NewTicker(askServersEvery)
	defer again.Stop()
	quiet := time.After(2 * time.Second)
	m.o.Log.Info("the log directory belongs to no cluster yet; looking for the metadata quorum", "asked", strings.Join(s.named, ","))
	if m.holdsPartitions() {
		s.keeps = m.o.Metadata.ClusterID()
	}
	for {
		s.ask()
		if _, err := await(m, again.C, over); err == errTimeout {
			return nil, s.timeoutError()
		} else if err != nil {
			return nil, err
		}
		select {
		case <-quiet:
			if silent := s.silent(); len(silent) > 0 {
				m.o.Log.Info("waiting for nodes that have not answered; a new cluster begins when all named nodes run", "nodes", strings.Join(silent, ","))
			}
		default:
		}
		found, via, err := s.look()
		if err != nil {
			return nil, err
		}
		if found == nil {
			continue
		}
		ok, err := s.enter(found, via)
		if err != nil {
			return nil, err
		}
		if ok {
			m.o.Log.Info("found the metadata quorum", "founders", ids(found.Founders), "cluster", found.ClusterID)
			return found.Founders, nil
		}
	}
}

// look decides on the answers so far. via is the connection to the node whose introduction was
// chosen.
func (s *search) look() (found *quorum.Introduction, via *peer.Link, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	found, err = quorum.FindQuorum(&s.mu.me, s.named, s.mu.answers)
	if s.mustRejoin() && err == nil {
		s.mu.me.Sees = nil // so no other node founds a cluster with this one
		if found == nil || found.ClusterID == "" {
			return nil, nil, nil
		}
		if found.ClusterID != s.keeps {
			return nil, nil, fmt.Errorf("the log directories hold partitions of the cluster %s, but the configured nodes belong to the cluster %s", s.keeps, found.ClusterID)
		}
	}
	for i, a := range s.mu.answers {
		if a == found && found != nil {
			via = s.links[i]
		}
	}
	return found, via, err
}

// mustRejoin reports whether one of several disks is new, and the others belong to a cluster. The node
// then joins only that cluster, because a new one would not know its partitions.
func (s *search) mustRejoin() bool { return s.keeps != "" && len(s.member.o.All) > 1 }

// keepsDiskOf reports whether the node still has a log directory of that cluster. It is then the member
// whose metadata log is lost, and not another node with the same id.
func (s *search) keepsDiskOf(cluster string) bool {
	all := s.member.o.All
	return (s.keeps != "" || len(all) > 1) && slices.ContainsFunc(all, func(d *engine.Dir) bool { return d.ClusterID() == cluster })
}

// timeoutError returns an error that says why no quorum was found in time.
func (s *search) timeoutError() error {
	switch refusal := s.member.lastRefusal.Load(); {
	case refusal != nil:
		return errors.New("the controller did not admit this node within initial.broker.registration.timeout.ms: " + *refusal)
	case s.applied:
		return errors.New("no controller admitted this node within initial.broker.registration.timeout.ms: a majority of the voters must run, without the vote of a lost directory")
	case s.mustRejoin():
		return fmt.Errorf("the log directories hold partitions of the cluster %s but no metadata log, and no node at %s had one within initial.broker.registration.timeout.ms: is a disk not mounted?",
			s.keeps, strings.Join(s.named, ", "))
	}
	if silent := s.silent(); len(silent) > 0 {
		return fmt.Errorf("no answer from %s within initial.broker.registration.timeout.ms: a new cluster is founded when all nodes that are named (%s) answer", strings.Join(silent, ", "),
			strings.Join(s.named, ", "))
	}
	return fmt.Errorf("the nodes at %s answer, but they have founded no cluster within initial.broker.registration.timeout.ms: they must all name the same nodes", strings.Join(s.named, ", "))
}

// enter makes this node a member of the quorum, unless it is one. If ok is false, the caller has to
// try again.
func (s *search) enter(found *quorum.Introduction, via *peer.Link) (ok bool, err error) {
	m := s.member
	was := found.Member(m.id)
	if was != nil && was.Directory == m.o.Metadata.ID() {
		return true, nil
	}
	if was != nil && was.Port != 0 && !s.applied {
		if err := m.checkNotRunningAt(addressOf(was).Address()); err != nil {
			return false, err
		}
	}
	replaces := m.autoJoins() || s.keepsDiskOf(found.ClusterID)
	if was != nil && was.Votes {
		if !replaces {
			return false, errors.New(meta.LostVoter(was, m.o.Metadata.ID()))
		}
		m.replacesVoter = true
	}
	self, ok := m.selfAsMember(quorum.RaftID(m.id, m.o.Metadata.ID()))
	if !ok {
		return false, nil
	}
	s.applied = true
	message, err := json.Marshal(&controllerRequest{Admit: &self, Replaces: replaces, Incarnation: m.o.Incarnation})
	if err != nil {
		return false, err
	}
	result := make(chan *controllerResponse, 1)
	via.Ask(keyed(askKey, message), func(reply []byte, err error) {
		a := new(controllerResponse)
		if err != nil || json.Unmarshal(reply, a) != nil {
			a.Code = wire.NotController // the caller tries again
		}
		result <- a
	})
	a, err := await(m, result, time.After(AskFor))
	switch {
	case err == errTimeout:
		return false, nil
	case err != nil:
		return false, err
	case a.Code == wire.NotController:
		return false, nil
	case a.Code == wire.DuplicateBrokerRegistration:
		m.lastRefusal.Store(&a.Message) // the session of the previous process may still end
		return false, nil
	}
	return a.Code == wire.None, a.err()
}

// address returns the address at which the other nodes reach this one. ok is false while it is not
// known.
func (m *Member) address() (host string, port int, ok bool) {
	if l := m.o.Config.AdvertisedController(); l.Name != "" {
		return l.Host, l.Port, true
	}
	for _, v := range m.o.Config.Voters() {
		if v.ID == m.id {
			return v.Host, v.Port, true
		}
	}
	l := m.o.Config.ControllerListener()
	port = int(m.server.Addr(l.Name).Port())
	if !l.Everywhere() {
		return l.Host, port, true
	}
	m.search.mu.Lock()
	host = m.search.mu.seen
	m.search.mu.Unlock()
	var recorded config.Voter
	if m.quorumOpen.Load() {
		recorded = addressOf(m.image().Node(m.id))
	}
	// After a restart, a configured name that still leads to this node is better than an IP address.
	if named, ok := m.search.ownAddress(); ok && (host == "" || named == recorded && m.previousEpoch >= 0) {
		host = named.Host
	}
	host = cmp.Or(host, recorded.Host)
	return host, port, host != ""
}

func ids(nodes []meta.Node) (list []int32) {
	for _, n := range nodes {
		list = append(list, n.ID)
	}
	return list
}
