package member

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/quorum"
	"github.com/millrace/millrace/wire"
)

// controllerRole is the role of a node that is only a controller. It registers the node with the level
// of its release. It sends no heartbeats, because Raft watches the voters.
type controllerRole struct {
	*start
	client  *Client
	removed sync.Once
}

func (r *controllerRole) register() error {
	over := time.After(r.o.Config.Duration("initial.broker.registration.timeout.ms"))
	if err := r.awaitCluster(over); err != nil {
		return err
	}
	err := r.client.registerWith(r.start, "controller", over, func(im *meta.Image) (_ *controllerRequest, err error) {
		if im.ReachableLevel() < meta.ControllerLevel { // an older release would ignore the request
			return nil, meta.LevelTooLow(im.Level(), "process.roles=controller")
		}
		im.EachBroker(func(b *meta.Broker) bool {
			if b.ID != r.id {
				err = r.checkAuthorizer(b)
			}
			return err == nil
		})
		return r.request(0), err
	})
	if err != nil {
		return err
	}
	self := r.image().Controller(r.id)
	if self == nil {
		return errors.New("this controller was removed from the cluster during its start")
	}
	// A copied directory keeps its mark until this call. With the mark, each start needs all voters.
	remembered := make(chan error, 1)
	r.quorum.Remember(func(err error) { remembered <- err })
	if failed, err := await(r.start, remembered, nil); err != nil || failed != nil {
		return cmp.Or(err, failed)
	}
	r.epoch.Store(self.Epoch)
	return nil
}

func (r *controllerRole) request(epoch int64) *controllerRequest {
	self := &meta.Controller{ID: r.id, Epoch: epoch, Incarnation: r.o.Incarnation, Level: meta.NewestLevel}
	return &controllerRequest{Controller: self, details: details{Cluster: r.o.Metadata.ClusterID()}}
}

// tick asks whether an observer is still registered. A removed node gets no more metadata, so its
// image cannot tell. A voter is never removed.
func (r *controllerRole) tick(count int, _ int32) {
	epoch := r.epoch.Load()
	if self := r.image().Node(r.id); count%contactEvery != 0 || epoch < 0 || (self != nil && self.Votes) {
		return
	}
	r.client.askControllerOnce(r.request(epoch), func(b *controllerResponse) {
		if b.Code == wire.BrokerIDNotRegistered {
			r.onRemoved()
		}
	})
}

func (r *controllerRole) onRemoved() {
	r.removed.Do(func() {
		r.o.Log.Warn("this controller has been removed from the cluster, or another process has replaced it; a new start joins it again")
		if r.o.Removed != nil {
			r.o.Removed()
		}
	})
}

func (r *controllerRole) started() bool     { return r.epoch.Load() >= 0 }
func (r *controllerRole) lostContact() bool { return r.quorum.Leader() == quorum.NoLeader }
func (*controllerRole) closeStreams()       {}

func (*controllerRole) acceptStream(c *netio.Conn) {
	c.Close(errors.New("this node has no partitions"))
}

// decideController registers a node with only the controller role, if this node is the controller.
func (c *Controller) decideController(a *controllerRequest, done func(*meta.Image, error)) {
	c.quorum.Propose(func(im *meta.Image, now int64) ([]meta.Record, error) {
		c.sessions.Lock()
		defer c.sessions.Unlock()
		return meta.RegisterController(im, c.sessions.Sessions, a.Cluster, *a.Controller, now, c.Rules())
	}, done)
}

// checkNotReplaced returns an error if a later process has registered as the controller that had this
// epoch. Controllers send no heartbeats, so a copy can replace one that is paused or cut off. Both
// would then take the address and the vote of the node in turn.
func checkNotReplaced(im *meta.Image, id int32, epoch int64) error {
	if c := im.Controller(id); c != nil && epoch > 0 && epoch < c.Epoch {
		return &meta.Refusal{Code: wire.BrokerIDNotRegistered, Message: fmt.Sprintf("Another process has replaced controller %d", id)}
	}
	return nil
}

// authorizerSetting is in meta.Broker.Defaults if the broker checks the permissions of clients.
const authorizerSetting = "authorizer.class.name"

// checkAuthorizer returns an error if a broker checks permissions and this node, with only the
// controller role, does not. Every client could change the cluster through the requests that the broker
// forwards.
func (n *local) checkAuthorizer(b *meta.Broker) error {
	if !n.controllerOnly || b.Defaults[authorizerSetting] == "" || n.o.Config.Authorizer().Enabled {
		return nil
	}
	return &meta.Refusal{Code: wire.InvalidRegistration, Message: fmt.Sprintf("Broker %d checks the permissions of clients, but controller %d does not. "+
		"Give the controllers the same %s, super.users and allow.everyone.if.no.acl.found", b.ID, n.id, authorizerSetting)}
}

// MayDecideForClients reports whether this node may decide the requests that brokers forward. A
// controller without an authorizer can become the leader after brokers with one have registered.
func (m *Member) MayDecideForClients() bool {
	if !m.controllerOnly || m.o.Config.Authorizer().Enabled {
		return true
	}
	var err error
	m.image().EachBroker(func(b *meta.Broker) bool {
		err = m.checkAuthorizer(b)
		return err == nil
	})
	if logged := m.refusesClients.Swap(err != nil); err != nil && !logged {
		m.o.Log.Error("this controller decides no requests of clients", "err", err)
	}
	return err == nil
}

// adoptDefaults lets a node with only the controller role decide with the settings of the brokers. Those
// of the broker that has started last count.
func (n *local) adoptDefaults(old, new *meta.Image) {
	var brokers []*meta.Broker
	changed := old.BrokerCount() != new.BrokerCount()
	new.EachBroker(func(b *meta.Broker) bool {
		changed = changed || old.Broker(b.ID) != b
		if b.Defaults != nil {
			brokers = append(brokers, b)
		}
		return true
	})
	if !changed {
		return
	}
	slices.SortFunc(brokers, func(a, b *meta.Broker) int { return cmp.Compare(a.Epoch, b.Epoch) })
	all := make([]map[string]string, len(brokers))
	for i, b := range brokers {
		all[i] = b.Defaults
	}
	if names := config.AdoptDefaults(n.o.Config, all); names != nil {
		n.o.Log.Warn("settings of this controller have no effect, because the brokers have other values", "settings", names,
			"remedy", "set them in the files of the brokers")
	}
}
