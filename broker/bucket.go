package broker

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node/tier"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

// ErrNoBucket is in the chain of the error of Start, if the cluster has segments in a bucket and
// this node has no millrace.bucket.
var ErrNoBucket = errors.New("millrace.bucket is not set")

// newTier returns the tiered storage, or nil for a node without a bucket. It starts nothing.
func (h *brokerHalf) newTier() *tier.Service {
	if h.config.String(config.Bucket) == "" || config.ControllerOnly(h.config) {
		return nil
	}
	return tier.NewOnNode(tier.Options{
		Config:        h.config,
		NodeID:        h.id,
		FS:            h.options.FS,
		Dirs:          h.disks.Data,
		Commit:        h.member.Client.ChangeRemote,
		Controls:      h.actsForController,
		Expired:       h.noteRetention,
		Now:           h.now,
		Wall:          h.wall,
		MayExpire:     h.wallClock.MayExpire,
		RetentionTime: h.wallClock.RetentionTime,
		Log:           h.log,
		PartBytes:     h.options.partBytes,
	})
}

// actsForController reports whether this broker does the controller's work in the bucket.
func (h *brokerHalf) actsForController() bool {
	return h.image().ActingBroker(h.quorum.Leader()) == h.id
}

// checkBucket returns an error if this node could not read the records of an image.
func (h *brokerHalf) checkBucket(im *meta.Image) error {
	if h.tier != nil || im.RemoteSegments() == 0 || config.ControllerOnly(h.config) {
		return nil
	}
	topic := ""
	im.EachRemoteList(func(l *meta.RemoteList) bool {
		topic = l.Topic
		return l.Len() == 0
	})
	return fmt.Errorf("%w, but the cluster has segments of the topic %s in a bucket", ErrNoBucket, topic)
}

// applyBucket passes a new image to the tiered storage, after the partitions have got it.
func (h *brokerHalf) applyBucket(old, new *meta.Image) {
	if h.tier != nil {
		h.tier.Apply(old, new)
	} else if err := h.checkBucket(new); err != nil && old.RemoteSegments() == 0 && h.serving.Load() {
		h.log.Error("this node can neither read nor upload the records of tiered topics", "err", err, "remedy", "restart it with the bucket of the other nodes")
	}
}

// moveRemoteStart raises the start of a tiered partition through the controller. It blocks.
func (h *brokerHalf) moveRemoteStart(p *replica.Partition, leaderEpoch int32, start int64) error {
	if h.tier == nil {
		return wire.KafkaStorageError
	}
	result := make(chan error, 1)
	h.tier.MoveStart(p, leaderEpoch, start, func(err error) { result <- err })
	switch err := <-result; {
	case errors.Is(err, wire.FencedLeaderEpoch), errors.Is(err, wire.InvalidUpdateVersion):
		return wire.NotLeaderOrFollower // the client asks again
	case errors.Is(err, wire.NotController):
		return wire.RequestTimedOut
	default:
		return err
	}
}

// checkEndOfTiering refuses a whole request that turns tiering off, if this release would refuse
// that change. During an upgrade the controller may run a release that accepts it and loses records.
func (h *controllerHalf) checkEndOfTiering(c *call) error {
	im := h.image()
	altersSettings := c.header.Key == wire.KeyAlterConfigs || c.header.Key == wire.KeyIncrementalAlterConfigs
	if !altersSettings || im.Level() >= meta.LocalStartLevel || im.RemoteSegments() == 0 {
		return nil
	}
	changes := slices.DeleteFunc(requestedChanges(c), func(one meta.ResourceChange) bool { return !endsTiering(im, &one) })
	changes, _ = c.configurable(changes) // the controller denies the others
	_, results := meta.AlterConfigs(im, changes, h.id, h.member.Controller.Rules())
	for _, r := range results {
		if r.Code == wire.InvalidConfig {
			return &meta.Refusal{Code: r.Code, Message: fmt.Sprintf("The request is refused because of the topic %s. %s", r.Resource.Name, r.Message)}
		}
	}
	return nil
}

// endsTiering reports whether a change turns the tiering of a topic off.
func endsTiering(im *meta.Image, change *meta.ResourceChange) bool {
	t := im.TopicByName(change.Resource.Name)
	if change.Resource.Type != meta.TopicResource || t == nil || !t.Tiered() {
		return false
	}
	for _, one := range change.Changes {
		if one.Name == "remote.storage.enable" {
			return one.Op == meta.DeleteConfig || !strings.EqualFold(strings.TrimSpace(one.Value), "true")
		}
	}
	return change.Replace
}
