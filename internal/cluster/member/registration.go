package member

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// ErrCancelled is returned by Open and Join when Options.Cancel has ended their wait for other
// nodes.
var ErrCancelled = errors.New("the start was cancelled")

// Join registers this start of the broker. If there is no cluster yet, it creates one. In a cluster
// it waits for a majority of the voters, and until the broker is unfenced, at most for
// initial.broker.registration.timeout.ms.
func (m *Member) Join() error {
	if m.alone {
		return m.registerAlone()
	}
	if b := m.image().Broker(m.id); b != nil && m.quorum.OwnsEpoch(b.Epoch) {
		m.previousEpoch = b.Epoch
	}
	if err := m.checkNotRunning(); err != nil {
		return err
	}
	m.connectNodes()
	m.quorumOpen.Store(true)
	m.heartbeats.stop, m.heartbeats.done = make(chan struct{}), make(chan struct{})
	go m.heartbeatLoop()
	return m.register()
}

// register registers this start of the broker with the other nodes.
func (m *Member) register() error {
	wait := m.o.Config.Duration("initial.broker.registration.timeout.ms")
	over := time.After(wait)
	synced := make(chan error, 1)
	go func() { synced <- m.each((*engine.Dir).SyncTail) }()
	m.o.Log.Info("waiting for a majority of the voters", "voters", m.voters())
	if err := m.wait("the creation of the cluster", func(im *meta.Image) bool { return im.ClusterID() != "" }, over); err != nil {
		return err
	}
	for _, d := range m.o.All {
		if id := m.image().ClusterID(); id != d.ClusterID() {
			if err := d.Join(id); err != nil {
				return err
			}
		}
	}
	// The next start may have to prove that this directory has every record that was acknowledged
	// before (meta.Registration). Topics may become durable until then, so the data in memory is
	// synced first.
	if err := <-synced; err != nil {
		return err
	}
	if err := m.sendRegistration(time.After(wait)); err != nil {
		return err
	}
	if found := m.movedReplicas(m.image()); found != nil {
		b, err := m.askDuringStart(&controllerRequest{Found: found, From: m.id}, nil)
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
	m.quorum.Remember(func(err error) { remembered <- err })
	if failed, err := await(m, remembered, nil); err != nil || failed != nil {
		return cmp.Or(err, failed)
	}
	if err := m.each((*engine.Dir).MarkLossReported); err != nil {
		return err
	}
	m.epoch.Store(m.image().Broker(m.id).Epoch)
	if err := m.wait("the admission of this broker", func(im *meta.Image) bool { b := im.Broker(m.id); return b != nil && !b.Fenced }, over); err != nil {
		return err
	}
	return m.awaitFounders()
}

// sendRegistration sends the registration until the controller accepts it, and waits until this node
// has applied it.
func (m *Member) sendRegistration(over <-chan time.Time) error {
	const what = "the registration of this broker"
	for {
		// The empty request makes this node catch up. Only then does it know whether it was restored.
		b, err := m.askDuringStart(&controllerRequest{}, over)
		if err == nil && b.Code == wire.None {
			var r *meta.Registration
			if r, err = m.registration(); err == nil {
				b, err = m.askDuringStart(&controllerRequest{Register: r}, over)
			}
		}
		switch {
		case err != nil:
		case b.Code == wire.None:
			return nil
		case b.Code == wire.DuplicateBrokerRegistration:
			m.lastRefusal.Store(&b.Message)
			_, err = await(m, time.After(heartbeatEvery), over)
		case b.Code != wire.NotController:
			return fmt.Errorf("the controller refused to register this broker: %w", b.err())
		default:
			_, err = await(m, time.After(askAgain), over)
		}
		if err == errTimeout {
			return m.timeoutError(what)
		}
		if err != nil {
			return err
		}
	}
}

// askDuringStart is askController for a start, which waits for the response.
func (m *Member) askDuringStart(a *controllerRequest, over <-chan time.Time) (*controllerResponse, error) {
	result := make(chan *controllerResponse, 1)
	m.askController(a, func(b *controllerResponse) { result <- b })
	return await(m, result, over)
}

// registration returns the registration of this broker for the controller.
func (m *Member) registration() (*meta.Registration, error) {
	b := m.self()
	for i, e := range b.Endpoints {
		if e.Host == "" { // the other brokers have to tell clients this address
			b.Endpoints[i].Host = m.hostForOthers(e.Name)
		}
		if e.Port == 0 {
			return nil, fmt.Errorf("listener %s: port 0 is not allowed in a cluster, because the other brokers tell clients the port", e.Name)
		}
	}
	r := &meta.Registration{ClusterID: m.o.Metadata.ClusterID(), Broker: b, PreviousEpoch: m.previousEpoch, Intact: !m.tailLost(), Level: meta.NewestLevel}
	r.KnowsDefaults = true
	r.Copied = m.quorum.Restored() && slices.ContainsFunc(m.o.All, func(d *engine.Dir) bool { return !d.Clean() })
	r.Broker.Directories = m.o.Dirs.Working()
	r.Missing = m.o.Missing || len(m.o.Dirs.Working()) < len(m.o.Dirs)
	return r, nil
}

// hostForOthers returns the host of a listener without an advertised address. That is the host on
// which it listens. If it listens on all addresses, it is the host of the controller listener.
func (m *Member) hostForOthers(listener string) string {
	for _, l := range m.o.Config.Listeners() {
		if l.Name == listener && l.Host != "" && l.Host != "0.0.0.0" && l.Host != "::" {
			return l.Host
		}
	}
	host, _, _ := m.address() // empty when that is not known
	return host
}

// decideRegistration registers a broker, if this node is the controller.
func (m *Member) decideRegistration(r *meta.Registration, done func(*meta.Image, error)) {
	m.quorum.Propose(func(im *meta.Image, now int64) ([]meta.Record, error) {
		m.sessions.Lock()
		defer m.sessions.Unlock()
		if was := im.Broker(r.Broker.ID); was != nil && slices.Equal(was.Directories, r.Broker.Directories) {
			// The sender has locked the directory, so the previous process has ended.
			m.sessions.Forget(r.Broker.ID)
		}
		return meta.BrokerRegistration(im, m.sessions.Sessions, r, now, m.Rules())
	}, done)
}

// registerAlone registers the broker of a node that runs alone. On a new directory it creates the
// cluster. The records are applied when it returns.
func (m *Member) registerAlone() error {
	b := m.self()
	if len(m.o.Dirs) > 1 || m.o.Missing {
		b.Directories = m.o.Dirs.Working()
	}
	result := make(chan error, 1)
	m.quorum.Propose(func(im *meta.Image, now int64) ([]meta.Record, error) {
		var rs []meta.Record
		switch im.ClusterID() {
		case "":
			rs = meta.Bootstrap(m.o.Metadata.ClusterID())
		case m.o.Metadata.ClusterID():
		default:
			return nil, fmt.Errorf("%s belongs to cluster %s, its metadata log to cluster %s", m.o.Metadata.Path(), m.o.Metadata.ClusterID(), im.ClusterID())
		}
		if im.Level() > meta.NewestLevel { // this release would skip the records that it does not know
			return nil, fmt.Errorf("a newer release has raised %s to level %d, and this release reads up to level %d: start the newer release",
				m.o.Metadata.Path(), im.Level(), meta.NewestLevel)
		}
		mine, err := meta.RegisterBroker(im, b)
		if err == nil && len(b.Directories) > 0 {
			mine, err = meta.RegisterDirectories(im, mine, m.id, m.movedReplicas(im), m.Rules())
		}
		mine = append(mine, meta.RaiseLevelAlone(im)...)
		mine = append(mine, meta.SkipProducerIDsOfSource(im)...)
		if m.tailLost() {
			mine = append(mine, meta.LoseTail(im, m.id)...)
		}
		return append(rs, mine...), err
	}, func(_ *meta.Image, err error) { result <- err })
	if err := <-result; err != nil {
		return err
	}
	if len(b.Directories) > 0 {
		m.logAbsentReplicas(m.image())
	}
	return m.each((*engine.Dir).MarkLossReported)
}

// logAbsentReplicas tells the operator of a single node which partitions were in a log directory
// that is missing or was replaced.
func (m *Member) logAbsentReplicas(im *meta.Image) {
	count, example := 0, ""
	im.EachTopic(func(t *meta.Topic) bool {
		for i := range t.Partitions {
			if p := m.table.Lookup(t.Name, int32(i)); p != nil && p.Log().Absent() {
				if count++; count == 1 {
					example = fmt.Sprintf("%s-%d", t.Name, i)
				}
			}
		}
		return true
	})
	if count > 0 {
		m.o.Log.Error("partitions are offline, because their log directory is missing or was replaced", "partitions", count, "example", example,
			"remedy", "mount the disk and restart; if it is lost, delete the topics or accept the loss with an unclean election")
	}
}

// self returns the registration of this broker, with the ID of this start.
func (m *Member) self() meta.Broker {
	b := meta.Broker{ID: m.id, Incarnation: m.o.Incarnation, Rack: m.o.Config.String("broker.rack")}
	advertised := m.o.Config.AdvertisedListeners()
	for _, l := range m.o.Config.Listeners() {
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
func (m *Member) tailLost() bool { return slices.ContainsFunc(m.o.All, (*engine.Dir).TailLost) }

// each calls do for every log directory and returns the first error.
func (m *Member) each(do func(d *engine.Dir) error) (first error) {
	for _, d := range m.o.All {
		if err := do(d); err != nil && first == nil {
			first = err
		}
	}
	return first
}

// movedReplicas returns the replicas that lie in another directory than the image says.
func (m *Member) movedReplicas(im *meta.Image) (found []meta.Found) {
	if len(m.o.Dirs) < 2 {
		return nil
	}
	im.EachTopic(func(t *meta.Topic) bool {
		for i := range t.Partitions {
			p := m.table.Lookup(t.Name, int32(i))
			if p == nil || p.Topic.ID != t.ID || p.Log().Absent() {
				continue
			}
			if at := p.Log().Directory(); at != t.Partitions[i].Directory(m.id) {
				found = append(found, meta.Found{TopicID: t.ID, Partition: int32(i), Directory: at})
			}
		}
		return true
	})
	return found
}
