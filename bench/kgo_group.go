package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/client/leave"
)

// joinTimeout limits the time until every member has its partitions.
const joinTimeout = 60 * time.Second

// groupCleanupTimeout limits the time for leaving the groups after a run, and that for deleting them.
const groupCleanupTimeout = 10 * time.Second

// groupName returns the name of a consumer's group. Each topic has groups of its own.
func (r *run) groupName(c consumer) string {
	return fmt.Sprintf("millrace-bench-%016x-%d", r.id, c.group*r.spec.topics()+c.topic)
}

func (r *run) groupNames() (names []string) {
	for c := range r.consumers() {
		if c.member == 0 {
			names = append(names, r.groupName(c))
		}
	}
	return names
}

// prepareGroups checks that the brokers serve the type of group. It lets share groups begin at the
// first record, because a member may get a partition after the producers have begun.
func (d *kgoDriver) prepareGroups(ctx context.Context) error {
	key, ok := map[string]kmsg.Key{"consumer": kmsg.ConsumerGroupHeartbeat, "share": kmsg.ShareFetch}[d.spec.GroupType]
	if !ok {
		return nil
	}
	versions, err := d.topic.admin.ApiVersions(ctx)
	if err != nil {
		return fmt.Errorf("versions: %w", err)
	}
	for _, v := range versions {
		if newest, served := v.KeyMaxVersion(key.Int16()); v.Err == nil && (!served || newest < 1) {
			return fmt.Errorf("broker %d does not serve groups of the type %s: use the type classic", v.NodeID, d.spec.GroupType)
		}
	}
	if d.spec.GroupType != "share" {
		return nil
	}
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	for _, name := range d.groupNames() {
		request.Resources = append(request.Resources, kmsg.IncrementalAlterConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: name,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: shareReset, Value: kmsg.StringPtr("earliest")}},
		})
	}
	response, err := request.RequestWith(ctx, d.topic.client)
	for i := 0; err == nil && i < len(response.Resources); i++ {
		err = kerr.ErrorForCode(response.Resources[i].ErrorCode)
	}
	return wrap("set "+shareReset+" of the group", err)
}

const shareReset = "share.auto.offset.reset"

// join returns the options of a group member. When a partition moves to another member, that member
// continues at the verified position and ignores the committed offset. Repeated records are then a
// fault of the broker and not an effect of the group protocol.
func (c *kgoConsumer) join(id consumer) []kgo.Opt {
	if c.spec.GroupType == "share" {
		c.meter.api = kmsg.ShareFetch.Int16()
		return []kgo.Opt{kgo.ShareGroup(c.groupName(id)), kgo.ConsumeTopics(c.topicName)} // the next poll accepts the records
	}
	change := func(sign int64) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, moved map[string][]int32) {
			c.assigned.Add(sign * int64(len(moved[c.topicName])))
		}
	}
	opts := []kgo.Opt{
		kgo.ConsumerGroup(c.groupName(id)),
		kgo.BlockRebalanceOnPoll(), // a partition stays here while its records are verified
		kgo.ConsumeTopics(c.topicName),
		kgo.OnPartitionsAssigned(change(1)),
		kgo.OnPartitionsRevoked(change(-1)),
		kgo.OnPartitionsLost(change(-1)),
		kgo.AdjustFetchOffsetsFn(func(_ context.Context, offsets map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
			for partition := range offsets[c.topicName] {
				offsets[c.topicName][partition] = kgo.NewOffset().At(c.trackers[partition].position.Load())
			}
			return offsets, nil
		}),
	}
	if c.spec.GroupType == "consumer" {
		opts = append(opts, kgo.ServerSideBalancer())
	}
	return opts
}

// awaitGroups waits until every member has partitions and every partition has a member.
func (d *kgoDriver) awaitGroups(ctx context.Context) error {
	if !d.spec.GroupProtocol {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, joinTimeout, fmt.Errorf("not every member of every group had partitions within %v", joinTimeout))
	defer cancel()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for !d.joined() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	// franz-go uses the classic protocol without an error if the broker refuses the new one.
	if d.spec.GroupType == "consumer" && slices.ContainsFunc(d.consumers, func(c *kgoConsumer) bool { return c.meter.classic.Load() }) {
		return errors.New("the brokers refuse groups of the type consumer: enable that protocol, or use the type classic")
	}
	return d.pauseShares(ctx)
}

// pauseShares keeps share consumers from acquiring records before they read them. It waits until
// their last fetches have ended.
func (d *kgoDriver) pauseShares(ctx context.Context) error {
	if d.spec.GroupType != "share" || (d.spec.Consume == "live" && d.spec.Backlog == 0) {
		return nil
	}
	for _, c := range d.consumers {
		c.client.PauseFetchTopics(c.topicName)
	}
	if clock.Sleep(ctx, d.spec.FetchMaxWait+100*time.Millisecond) != nil {
		return context.Cause(ctx)
	}
	return nil
}

func (d *kgoDriver) joined() bool {
	if d.spec.GroupType == "share" { // a fetch is the only sign that a member has partitions
		return !slices.ContainsFunc(d.consumers, func(c *kgoConsumer) bool { return c.meter.requests.Load() == 0 })
	}
	var partitions int64
	for _, c := range d.consumers {
		n := c.assigned.Load()
		if n == 0 {
			return false
		}
		partitions += n
	}
	return partitions == int64(d.spec.Groups*len(d.topic.leaders))
}

// forgetGroups deletes the groups. Errors are ignored, because brokers remove empty groups after
// some time.
func (d *kgoDriver) forgetGroups() {
	if !d.spec.GroupProtocol {
		return
	}
	ctx, cancel := leave.WhileClusterRuns(d.topic.client, groupCleanupTimeout)
	defer cancel()
	_, _ = d.topic.admin.DeleteGroups(ctx, d.groupNames()...)
}
