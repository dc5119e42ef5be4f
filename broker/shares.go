package broker

import (
	"strings"

	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/internal/cluster/deadletter"
	"github.com/millrace/millrace/internal/cluster/shareleader"
	"github.com/millrace/millrace/internal/cluster/sharelink"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/share"
	"github.com/millrace/millrace/wire/record"
)

// shares connects the parts of a node that serve share groups, except for the group coordinator.
// None of them starts a goroutine before its first use.
type shares struct {
	coordinator *coord.Shares
	link        *sharelink.Link
	leader      *shareleader.Leader
	letters     *deadletter.Writer
	memory      share.Memory // memory budget of the coordinator
}

// shareLogOptions returns the settings for the partitions of __share_group_state.
func (h *brokerHalf) shareLogOptions() coord.Options {
	return coord.Options{
		Table:     h.table,
		Now:       h.now,
		Wall:      h.wall,
		Log:       h.log.With("topic", meta.ShareStateTopic),
		CommitMs:  h.config.Int64("share.coordinator.write.timeout.ms"),
		LoadBytes: h.config.Int("share.coordinator.load.buffer.size"),
		Codec:     record.Codec(h.config.Int("share.coordinator.state.topic.compression.codec")),
	}
}

func (s *shares) open(h *brokerHalf) {
	c := h.config
	s.memory.Max = h.memoryBudgets().shares
	s.coordinator = coord.NewShares(coord.ShareOptions{
		Options: h.shareLogOptions(),
		Share: share.Options{UpdatesPerSnapshot: c.Int("share.coordinator.snapshot.update.records.per.snapshot"), Memory: &s.memory,
			// The table of partitions may get a topic later than the leadership of a shard.
			Exists: func(p share.TopicPartition) bool {
				t := h.image().TopicByID(p.Topic)
				return t != nil && t.Partition(p.Index) != nil
			}},
		Go: h.workers.Cold.Go,
	})
	s.link = sharelink.New(sharelink.Options{
		NodeID:      h.id,
		Image:       h.image,
		Shares:      s.coordinator,
		Groups:      h.groups,
		Log:         h.log,
		Stopping:    h.stopping.Load,
		Call:        h.member.Links.Call,
		CreateTopic: h.member.Client.CreateShareStateTopic,
	})
	s.letters = deadletter.NewWriter(deadletter.Options{
		NodeID:      h.id,
		Config:      c,
		Image:       h.image,
		Table:       h.table,
		Now:         h.now,
		Wall:        h.wall,
		Log:         h.log,
		Call:        h.member.Links.Call,
		CreateTopic: h.member.Client.CreateDeadLetterTopic,
	})
	s.leader = shareleader.New(shareleader.Options{
		NodeID:      h.id,
		Image:       h.image,
		Table:       h.table,
		Now:         h.now,
		Wall:        h.wall,
		Log:         h.log,
		Cold:        h.workers.Cold.Go,
		Ask:         s.link.Ask,
		SendLetters: s.letters.Send,
		MaxSessions: c.Int("group.share.max.share.sessions"),
		MaxBytes:    h.memoryBudgets().shares,
	})
}

// drain responds to the waiting fetches, and the requests that wait for the coordinator on this
// node.
func (s *shares) drain() {
	s.leader.Drain()
	s.coordinator.Stop()
}

func (s *shares) stop() {
	s.leader.Stop()
	s.letters.Stop()
	s.coordinator.Stop()
}

// shareClient is the state of a connection with share sessions. Its event loop owns it.
type shareClient struct {
	// settings are those of the group in the image with this index.
	group    string
	index    int64
	settings *shareleader.Settings
}

// shareSettings returns the settings of a group, whose id may be a view of the frame. It must be
// called on the event loop.
func (c *call) shareSettings(group string) *shareleader.Settings {
	im, known := c.broker.appliedImage(), &c.client.share
	if known.settings != nil && known.index == im.Index() && known.group == group {
		return known.settings
	}
	g := groupConfig(c.node.config, im, group)
	s := &shareleader.Settings{
		Settings: share.Settings{
			LockMs:        g.Int64("share.record.lock.duration.ms"),
			DeliveryLimit: int16(g.Int64("share.delivery.count.limit")),
			MaxLocks:      g.Int64("share.partition.max.record.locks"),
			Renewable:     g.Bool("share.renew.acknowledge.enable"),
		},
		Committed:   g.String("share.isolation.level") == "read_committed",
		Reset:       replica.LatestTimestamp,
		CopyRecords: g.Bool("errors.deadletterqueue.copy.record.enable"),
	}
	reset := g.String("share.auto.offset.reset")
	if reset == "earliest" {
		s.Reset = replica.EarliestTimestamp
	} else if age, err := config.ResetDuration(reset); err == nil {
		s.Reset = age
	}
	if im.Feature(meta.ShareVersionFeature) >= 2 {
		s.DeadLetterTopic = g.String("errors.deadletterqueue.topic.name")
		s.DeadLetters = s.DeadLetterTopic != ""
	}
	*known = shareClient{strings.Clone(group), im.Index(), s}
	return s
}
