package member

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
)

// foundersWithin limits the time for which a founder waits for the other brokers of a new cluster.
const foundersWithin = 5 * time.Second

// wantsReplicas reports whether this node wants a new cluster to keep three replicas by default. With
// fewer replicas by an explicit setting, min.insync.replicas=2 would let no broker fail.
func (m *Member) wantsReplicas() bool {
	const factor = "default.replication.factor"
	c := m.o.Config
	if c.Int("offsets.topic.replication.factor") == 2 || c.Int("transaction.state.log.replication.factor") == 2 {
		return false
	}
	return m.o.ReplicateByDefault && (c.Source(factor) == config.Default || c.Int(factor) >= config.DefaultReplicas)
}

// foundingDefaults returns the records for the defaults of a new cluster with these founders. All
// founders must want them, which those of older releases never do.
func (m *Member) foundingDefaults(founders []meta.Node) []meta.Record {
	if len(founders) < config.DefaultReplicas || !m.wantsReplicas() || !m.search.allWantReplicas() {
		return nil
	}
	return meta.ReplicateByDefault()
}

// awaitFounders waits at the first start of a founder until three brokers serve. A topic that a client
// creates earlier would get fewer replicas than the default.
func (m *Member) awaitFounders() error {
	if !m.image().ReplicatesByDefault() || m.previousEpoch >= 0 || m.quorum.Restored() || !m.isFounder() {
		return nil
	}
	done := make(chan struct{})
	m.whenImage(func(im *meta.Image) bool {
		serving := 0
		im.EachBroker(func(b *meta.Broker) bool {
			if !b.Fenced {
				serving++
			}
			return true
		})
		return serving >= config.DefaultReplicas
	}, func() { close(done) })
	if _, err := await(m, done, time.After(foundersWithin)); err != errTimeout {
		return err
	}
	m.o.Log.Warn("fewer than three brokers have started; until then new topics get fewer replicas")
	return nil
}

func (m *Member) isFounder() bool {
	return slices.ContainsFunc(m.quorum.Founders(), func(n meta.Node) bool { return n.ID == m.id })
}
