package broker

import (
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/node/churn"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// Limits of requests that name many groups, and of their responses in bytes.
const (
	maxGroupsNamed   = 64 << 10
	maxGroupResponse = 64 << 20
)

var (
	errTooManyGroups    = fmt.Errorf("the request names more than %d groups", maxGroupsNamed)
	errResponseTooLarge = fmt.Errorf("the response would be larger than %d MiB: request fewer groups at a time", maxGroupResponse>>20)
)

// newGroups creates the group coordinator. It starts no goroutine before its first use.
func (h *brokerHalf) newGroups() *coord.Groups {
	h.churn = churn.New(h.now)
	o := h.groupOptions()
	h.protocols.configure(h.config, &o.Group)
	return coord.NewGroups(o)
}

func (h *brokerHalf) onGroupEvent(e group.Event) {
	h.churn.Observe(e)
	if e.Kind != events.GroupDeleted && e.Kind != events.OffsetsDeleted {
		h.events.Add(e)
		return
	}
	// One request can delete thousands of groups or offsets, and heartbeats wait for this goroutine.
	deletion := e
	deletion.At = time.Now()
	h.events.Later(func() { h.events.Add(deletion) })
}

func (h *brokerHalf) onLagSample(groups []observe.Group) {
	h.churn.Sample(groups, h.image(), h.reporter.SetAges)
}

func (h *brokerHalf) groupOptions() coord.GroupOptions {
	c := h.config
	return coord.GroupOptions{
		Options: coord.Options{
			Table:     h.table,
			Now:       h.now,
			Wall:      h.wall,
			MayExpire: h.wallClock.MayExpire,
			OnEvent:   h.onGroupEvent,
			Log:       h.log.With("topic", meta.OffsetsTopic),
			CommitMs:  c.Int64("offsets.commit.timeout.ms"),
			LoadBytes: c.Int("offsets.load.buffer.size"),
			Codec:     record.Codec(c.Int("offsets.topic.compression.codec")),
		},
		Exists: func(topic string, id wire.UUID) bool {
			t := h.image().TopicByName(topic) // the table may get a topic later than the leadership of a shard
			return t != nil && (id.IsZero() || t.ID == id)
		},
		ExpireMs: c.Int64("offsets.retention.check.interval.ms"),
		Go:       h.workers.Large.Go,
		Group: group.Options{
			InitialRebalanceDelayMs: orNone(c.Int64("group.initial.rebalance.delay.ms")),
			MinSessionMs:            orNone(c.Int64("group.min.session.timeout.ms")),
			MaxSessionMs:            orNone(c.Int64("group.max.session.timeout.ms")),
			MaxSize:                 c.Int("group.max.size"),
			MaxMetadataBytes:        int(orNone(c.Int64("offset.metadata.max.bytes"))),
			OffsetsRetentionMs:      c.Int64("offsets.retention.minutes") * 60_000,
			Members:                 &group.Memory{Max: h.memoryBudgets().members},
			Offsets:                 &group.Memory{Max: h.memoryBudgets().offsets},
			Image:                   h.appliedImage,
			Settings:                func(kind group.Kind, id string) group.Settings { return groupSettings(c, h.appliedImage(), kind, id) },
			NewID:                   newMemberID,
		},
	}
}

// orNone converts a setting for package group, where 0 means the default and a negative number
// means none.
func orNone(n int64) int64 {
	if n <= 0 {
		return -1
	}
	return n
}

// newMemberID returns a random UUID, version 4 of RFC 9562, as text.
func newMemberID() string {
	id := wire.NewUUID(rand.Uint64)
	var text [36]byte
	hex.Encode(text[:], id[:4])
	hex.Encode(text[9:], id[4:6])
	hex.Encode(text[14:], id[6:8])
	hex.Encode(text[19:], id[8:10])
	hex.Encode(text[24:], id[10:])
	text[8] = '-'
	text[13] = '-'
	text[18] = '-'
	text[23] = '-'
	return string(text[:])
}

// onImage applies a new cluster image, first to the partitions and then to the groups, which depend
// on them. It runs on the quorum's goroutine.
func (h *brokerHalf) onImage(old, new *meta.Image) {
	h.shares.leader.LeadersChanging(old, new)
	h.apply(old, new)
	h.applied.Store(new)
	h.shares.leader.LeadersChanged(old, new)
	h.mover.Apply(new)
	h.applyBucket(old, new)
	h.schemas.coordinator.Changed()
	h.clusterLinks.Changed()
	var removed []*meta.Topic
	meta.EachTopicChange(old, new, func(was, is *meta.Topic) {
		if was != nil && is != nil {
			h.metrics.countChanges(was, is, h.id)
		}
		switch {
		case was != nil && was.Name == meta.OffsetsTopic, is != nil && is.Name == meta.OffsetsTopic:
			h.groups.Changed()
		case was != nil && was.Name == meta.TransactionsTopic, is != nil && is.Name == meta.TransactionsTopic:
			h.transactions.Changed()
		case was != nil && was.Name == meta.ShareStateTopic, is != nil && is.Name == meta.ShareStateTopic:
			h.shares.coordinator.Changed()
		case is == nil:
			removed = append(removed, was)
		}
	})
	if len(removed) > 0 {
		h.shares.coordinator.TopicsRemoved(removed)
		h.groups.TopicsRemoved(removed)
	}
	if h.registered(new) && !h.registered(old) {
		h.groups.Changed() // this broker follows partitions only since its registration
		h.transactions.Changed()
		h.shares.coordinator.Changed()
	}
}

// appliedImage returns the newest image whose partitions and settings are in force on this node.
// It may be older than that of the method image.
func (h *brokerHalf) appliedImage() *meta.Image {
	if im := h.applied.Load(); im != nil {
		return im
	}
	return meta.Empty()
}

// registered reports whether an image has the registration of this start.
func (h *brokerHalf) registered(im *meta.Image) bool {
	b := im.Broker(h.id)
	return b != nil && b.Incarnation == h.incarnation
}

// distinct returns the names in order, without repetitions.
func distinct(names []string) []string {
	seen := make(map[string]bool, len(names))
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		twice := seen[name]
		seen[name] = true
		return twice
	})
}
