package member

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"slices"
	"sync"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/quorum"
	"github.com/millrace/millrace/wire"
)

// Rules returns the settings of this node on which the decisions of the controller depend.
func (c *Controller) Rules() *meta.Rules {
	return &meta.Rules{
		Partitions:        int32(c.o.Config.Int("num.partitions")),
		ReplicationFactor: int16(c.o.Config.Int("default.replication.factor")),
		CheckConfig: func(overrides map[string]string) error {
			_, err := c.o.Config.TopicConfig(overrides)
			return err
		},
		Topics:      c.topicsUnder,
		Full:        c.sessions.FullDisks(),
		Paths:       c.paths.load(),
		IgnoresCase: slices.ContainsFunc(c.o.All, (*engine.Dir).IgnoresCase),
		CheckBroker: c.o.Config.CheckDynamic,
		ListConfig: func(kind meta.ResourceType, name string) (def string, list, known bool) {
			switch kind {
			case meta.GroupResource:
				return config.ListGroupSetting(name)
			case meta.SubscriptionResource:
				return config.ListSubscriptionSetting(name)
			}
			return config.ListSetting(kind == meta.TopicResource, name)
		},
		CheckGroup: func(set map[string]string) error { return config.GroupOf(c.o.Config, set).Check() },
		CheckSubscription: func(set map[string]string) error {
			_, err := config.ParseSubscription(set)
			return err
		},
	}
}

// topicsUnder returns a func for the topic settings in an image on which the decisions about
// partitions depend.
func (c *Controller) topicsUnder(im *meta.Image) func(*meta.Topic) meta.TopicRules {
	settings := c.o.Config.TopicsUnder(im.BrokerConfig(c.id))
	isFsyncedEverywhere := c.fsyncedByAllBrokers(im)
	return func(t *meta.Topic) meta.TopicRules {
		s := settings(t.Config)
		return meta.TopicRules{
			MinISR:  int(s.MinInsyncReplicas),
			Unclean: s.UncleanElection,
			Fsync:   s.Durability == config.Fsync || meta.Internal(t.Name) || isFsyncedEverywhere(t),
		}
	}
}

// fsyncedByAllBrokers returns a func that reports whether every broker fsyncs a topic. Brokers may
// differ in log.flush.*, so the settings of this node are not enough. For a broker that returns
// from a power cut, the image still has the static settings of its previous start, and those apply.
func (c *Controller) fsyncedByAllBrokers(im *meta.Image) func(*meta.Topic) bool {
	brokers := sync.OnceValue(func() (list []func(map[string]string) config.TopicConfig) {
		im.EachBroker(func(b *meta.Broker) bool {
			own, shared := im.BrokerConfig(b.ID)
			list = append(list, c.o.Config.TopicsOfBroker(b.Defaults, own, shared))
			return true
		})
		return list
	})
	return func(t *meta.Topic) bool {
		lacksFsync := func(settings func(map[string]string) config.TopicConfig) bool { return !settings(t.Config).IsFsynced() }
		return im.ReachableLevel() >= meta.FlushSettingsLevel && !slices.ContainsFunc(brokers(), lacksFsync)
	}
}

// Random64 returns random bits for the IDs of new topics. They cannot be guessed, because only its
// ID distinguishes a topic from a deleted one with the same name.
func Random64() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails (crypto/rand)
	return binary.BigEndian.Uint64(b[:])
}

// Code returns the error code for a client whose proposal to the quorum has failed.
func Code(err error) wire.Code {
	var code wire.Code
	switch {
	case errors.As(err, &code):
		return code
	case errors.Is(err, quorum.ErrTooLarge):
		return wire.PolicyViolation
	case errors.Is(err, engine.ErrDiskFull):
		return wire.KafkaStorageError
	}
	// The node is shutting down, or its log has failed; the client looks for another controller.
	return wire.NotController
}

// Refusal returns the error code and the message for a request that has failed as a whole.
func Refusal(err error) (wire.Code, string) {
	if refusal := (*meta.Refusal)(nil); errors.As(err, &refusal) {
		return refusal.Code, refusal.Message
	}
	return Code(err), err.Error()
}
