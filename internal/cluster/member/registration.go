package member

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// register registers this start of the broker. In a cluster it waits until the broker is unfenced.
func (br *Broker) register() error {
	if br.alone {
		return br.registerAlone()
	}
	wait := br.o.Config.Duration("initial.broker.registration.timeout.ms")
	over := time.After(wait)
	synced := make(chan error, 1)
	go func() { synced <- br.each((*engine.Dir).SyncTail) }()
	if err := br.start.awaitCluster(over); err != nil {
		return err
	}
	// The next start may have to prove that this directory has every record that was acknowledged
	// before (meta.Registration). Topics may become durable until then, so the data in memory is
	// synced first.
	if err := <-synced; err != nil {
		return err
	}
	if err := br.client.registerWith(br.start, "broker", time.After(wait), br.registration); err != nil {
		return err
	}
	if found := br.movedReplicas(br.image()); found != nil {
		b, err := br.client.askDuringStart(br.start, &controllerRequest{Found: found, details: details{From: br.id}}, nil)
		if err != nil {
			return err
		}
		if err := b.err(); err != nil {
			return fmt.Errorf("report the log directories of replicas to the controller: %w", err)
		}
	}
	// The next start must be able to prove that it follows this one. So the registration is made
	// durable before any record can be acknowledged.
	remembered := make(chan error, 1)
	br.quorum.Remember(func(err error) { remembered <- err })
	if failed, err := await(br.start, remembered, nil); err != nil || failed != nil {
		return cmp.Or(err, failed)
	}
	if err := br.each((*engine.Dir).MarkLossReported); err != nil {
		return err
	}
	epoch := br.image().Broker(br.id).Epoch
	for _, d := range br.o.Dirs {
		d.SetBrokerEpoch(epoch)
	}
	br.start.epoch.Store(epoch)
	br.compareDurability(br.image())
	if err := br.start.wait("the admission of this broker", br.unfencedIn, over); err != nil {
		return err
	}
	return br.awaitInitialVoters()
}

// registerWith sends a registration until the controller accepts it, and waits until this node has
// applied it. request gets a current image. role is for messages.
func (c *Client) registerWith(s *start, role string, over <-chan time.Time, request func(*meta.Image) (*controllerRequest, error)) error {
	for {
		// The empty request makes this node catch up. Only then does it know whether it was restored.
		b, err := c.askDuringStart(s, &controllerRequest{}, over)
		if err == nil && b.Code == wire.None {
			c.noteCaughtUp()
			var a *controllerRequest
			if a, err = request(c.image()); err == nil {
				b, err = c.askDuringStart(s, a, over)
			}
		}
		switch {
		case err != nil:
		case b.Code == wire.None:
			return nil
		case b.Code == wire.DuplicateBrokerRegistration:
			s.lastRefusal.Store(&b.Message)
			_, err = await(s, time.After(heartbeatEvery), over)
		case b.Code != wire.NotController:
			return fmt.Errorf("the controller refused to register this %s: %w", role, b.err())
		default:
			_, err = await(s, time.After(askAgain), over)
		}
		if err == errTimeout {
			return s.timeoutError("the registration of this " + role)
		}
		if err != nil {
			return err
		}
	}
}

// askDuringStart is askController for a start, which waits for the response.
func (c *Client) askDuringStart(s *start, a *controllerRequest, over <-chan time.Time) (*controllerResponse, error) {
	result := make(chan *controllerResponse, 1)
	c.askController(a, func(b *controllerResponse) { result <- b })
	return await(s, result, over)
}

// registration returns the registration of this broker for the controller.
func (br *Broker) registration(im *meta.Image) (_ *controllerRequest, err error) {
	if open := br.options.OpenListeners; open != nil {
		if err := open(); err != nil {
			return nil, err
		}
	}
	b := br.self()
	if b.InterBroker, err = br.interBroker(im); err != nil {
		return nil, err
	}
	b.Defaults = br.defaults()
	if err := br.completeEndpoints(b.Endpoints); err != nil {
		return nil, err
	}
	r := &meta.Registration{ClusterID: br.o.Metadata.ClusterID(), Broker: b, PreviousEpoch: br.start.previousEpoch, Level: meta.NewestLevel}
	r.Intact, r.KnowsDefaults = !br.tailLost(), true
	r.Copied = br.quorum.Restored() && slices.ContainsFunc(br.o.All, func(d *engine.Dir) bool { return !d.Clean() })
	r.Copied = r.Copied || slices.ContainsFunc(br.o.All, (*engine.Dir).JournalWasDamaged)
	if was := im.Broker(br.id); was != nil && br.refetchSource != nil {
		// The proof of the previous epoch was in the lost log. The replicas may lead where no other can.
		r.PreviousEpoch, r.Copied = was.Epoch, true
	}
	hasCrashed := func(d *engine.Dir) bool { return d.BrokerEpoch() < 0 || d.BrokerEpoch() != r.PreviousEpoch }
	r.StoppedCleanly = !slices.ContainsFunc(br.o.Dirs, hasCrashed)
	r.Broker.Directories, r.Broker.Cordoned = br.o.Dirs.Working(), br.cordons().Directories
	r.Missing = br.options.Missing || len(br.o.Dirs.Working()) < len(br.o.Dirs)
	return &controllerRequest{Register: r}, nil
}

// defaults returns meta.Broker.Defaults.
func (br *Broker) defaults() map[string]string {
	values := config.BrokerDefaults(br.o.Config)
	if br.o.Config.Authorizer().Enabled {
		values[authorizerSetting] = br.o.Config.String(authorizerSetting)
	}
	return values
}

// compareDurability warns if the file of another broker has another durability.
func (br *Broker) compareDurability(im *meta.Image) {
	const name = "millrace.durability"
	if _, shared := im.BrokerConfig(br.id); shared[name] != "" {
		return
	}
	own := config.BrokerDefaults(br.o.Config)[name]
	im.EachBroker(func(b *meta.Broker) bool {
		other := cmp.Or(b.Defaults[name], own)
		if other != own {
			br.o.Log.Warn("brokers have different values of "+name+", so the durability of a partition depends on its leader",
				"here", own, "broker", b.ID, "there", other, "remedy", "set it for all brokers at once: millrace config set brokers "+name+"="+own)
		}
		return other == own
	})
}

// reportDefaults completes a registration that was made below meta.ControllerLevel.
func (br *Broker) reportDefaults() {
	im := br.image()
	self := im.Broker(br.id)
	if self == nil || self.Incarnation != br.o.Incarnation || self.Defaults != nil || im.Level() < meta.ControllerLevel {
		return
	}
	r := &meta.Registration{ClusterID: im.ClusterID(), Broker: *self, Level: meta.NewestLevel, KnowsDefaults: true}
	r.Broker.Defaults = br.defaults()
	// The next call checks the result.
	br.client.askControllerOnce(&controllerRequest{Register: r, details: details{Epoch: self.Epoch}}, func(*controllerResponse) {})
}

// hostForOthers returns the host of a listener without an advertised address. That is the host on
// which it listens. If it listens on all addresses, it is the host of the controller listener.
func (br *Broker) hostForOthers(listener string) string {
	for _, l := range br.o.Config.Listeners() {
		if l.Name == listener && l.Host != "" && l.Host != "0.0.0.0" && l.Host != "::" {
			return l.Host
		}
	}
	host, _, _ := br.address() // empty when that is not known
	return host
}

// registerAlone registers the broker of a node that runs alone. On a new directory it creates the
// cluster. The records are applied when it returns.
func (br *Broker) registerAlone() error {
	b := br.self()
	if len(br.o.Dirs) > 1 || br.options.Missing {
		b.Directories = br.o.Dirs.Working()
	}
	result := make(chan error, 1)
	br.quorum.Propose(func(im *meta.Image, now int64) ([]meta.Record, error) {
		var rs []meta.Record
		switch im.ClusterID() {
		case "":
			rs = meta.Bootstrap(br.o.Metadata.ClusterID())
		case br.o.Metadata.ClusterID():
		default:
			return nil, fmt.Errorf("%s belongs to cluster %s, its metadata log to cluster %s", br.o.Metadata.Path(), br.o.Metadata.ClusterID(), im.ClusterID())
		}
		if im.Level() > meta.NewestLevel { // this release would skip the records that it does not know
			return nil, fmt.Errorf("a newer release has raised %s to level %d, and this release reads up to level %d: start the newer release",
				br.o.Metadata.Path(), im.Level(), meta.NewestLevel)
		}
		mine, err := meta.RegisterBroker(im, b)
		if err == nil && len(b.Directories) > 0 {
			mine, err = meta.RegisterDirectories(im, mine, br.id, br.movedReplicas(im), br.client.controller.Rules())
		}
		mine = append(mine, meta.RaiseLevelAlone(im)...)
		mine = append(mine, meta.SkipProducerIDsOfSource(im)...)
		if br.tailLost() {
			mine = append(mine, meta.LoseTail(im, br.id)...)
		}
		return append(rs, mine...), err
	}, func(_ *meta.Image, err error) { result <- err })
	if err := <-result; err != nil {
		return err
	}
	if err := br.registerCordonsAlone(); err != nil {
		return err
	}
	if len(b.Directories) > 0 {
		br.logAbsentReplicas(br.image())
	}
	return br.each((*engine.Dir).MarkLossReported)
}

// logAbsentReplicas tells the operator of a single node which partitions were in a log directory
// that is missing or was replaced.
func (br *Broker) logAbsentReplicas(im *meta.Image) {
	count, example := 0, ""
	im.EachTopic(func(t *meta.Topic) bool {
		for i := range t.Partitions {
			if p := br.table.Lookup(t.Name, int32(i)); p != nil && p.Log().Absent() {
				if count++; count == 1 {
					example = fmt.Sprintf("%s-%d", t.Name, i)
				}
			}
		}
		return true
	})
	if count > 0 {
		br.o.Log.Error("partitions are offline, because their log directory is missing or was replaced", "partitions", count, "example", example,
			"remedy", "mount the disk and restart; if it is lost, delete the topics or accept the loss with an unclean election")
	}
}

// self returns the registration of this broker, with the ID of this start.
func (br *Broker) self() meta.Broker {
	b := meta.Broker{ID: br.id, Incarnation: br.o.Incarnation, Rack: br.o.Config.String("broker.rack")}
	advertised := br.o.Config.AdvertisedListeners()
	for _, l := range br.o.Config.Listeners() {
		e := meta.Endpoint{Name: l.Name, Port: l.Port, Protocol: protocolNumber(l.Protocol)}
		for _, a := range advertised {
			if a.Name == l.Name {
				e.Host, e.Port = a.Host, a.Port
			}
		}
		b.Endpoints = append(b.Endpoints, e)
	}
	return b
}

func protocolNumber(name string) int16 {
	switch name {
	case "SSL":
		return 1
	case "SASL_PLAINTEXT":
		return 2
	case "SASL_SSL":
		return 3
	}
	return 0
}

// tailLost reports whether any directory may have lost data that was not synced before this start.
func (br *Broker) tailLost() bool { return slices.ContainsFunc(br.o.All, (*engine.Dir).TailLost) }

// each calls do for every log directory and returns the first error.
func (br *Broker) each(do func(d *engine.Dir) error) (first error) {
	for _, d := range br.o.All {
		if err := do(d); err != nil && first == nil {
			first = err
		}
	}
	return first
}

// movedReplicas returns the replicas that lie in another directory than the image says.
func (br *Broker) movedReplicas(im *meta.Image) (found []meta.Found) {
	if len(br.o.Dirs) < 2 {
		return nil
	}
	im.EachTopic(func(t *meta.Topic) bool {
		for i := range t.Partitions {
			p := br.table.Lookup(t.Name, int32(i))
			if p == nil || p.Topic.ID != t.ID || p.Log().Absent() {
				continue
			}
			if at := p.Log().Directory(); at != t.Partitions[i].Directory(br.id) {
				found = append(found, meta.Found{TopicID: t.ID, Partition: int32(i), Directory: at})
			}
		}
		return true
	})
	return found
}

// initialVotersWithin limits the time for which an initial voter waits for the other brokers of a
// new cluster.
const initialVotersWithin = 5 * time.Second

// awaitInitialVoters waits at the first start of an initial voter until three brokers serve. So do
// all brokers of separate controllers. A topic that a client creates earlier would get fewer replicas than the default.
func (br *Broker) awaitInitialVoters() error {
	if !br.image().ReplicatesByDefault() || br.start.previousEpoch >= 0 || br.quorum.Restored() ||
		(!br.isInitialVoter() && !br.image().CreatedSeparate()) {
		return nil
	}
	done := make(chan struct{})
	br.start.images.when(func(im *meta.Image) bool {
		serving := 0
		im.EachBroker(func(b *meta.Broker) bool {
			if !b.Fenced {
				serving++
			}
			return true
		})
		return serving >= config.DefaultReplicas
	}, func() { close(done) })
	if _, err := await(br.start, done, time.After(initialVotersWithin)); err != errTimeout {
		return err
	}
	br.o.Log.Warn("fewer than three brokers have started; until then new topics get fewer replicas")
	return nil
}
