package recordcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/groupinfo"
	"github.com/millrace/millrace/internal/client/membership"
	"github.com/millrace/millrace/internal/client/readrange"
)

// longestGroupWait limits the waits for leaving the group and for a share acknowledgement.
const longestGroupWait = 10 * time.Second

// protocols are the values of --protocol.
var protocols = []string{groupinfo.Classic, groupinfo.Consumer, groupinfo.Share}

// prepareGroup chooses the protocol before the client joins the group.
func (r *reading) prepareGroup(ctx context.Context) error {
	f, cl := r.flags, r.cluster
	kind := groupinfo.TypeOf(ctx, cl, f.group)
	if f.protocol == "" {
		f.protocol = groupinfo.Classic
		if slices.Contains(protocols, kind) {
			f.protocol = kind
		}
	}
	// A classic member may take an empty streams group over. No other change of the type is possible.
	if (kind != "" && (kind == groupinfo.Share) != (f.protocol == groupinfo.Share)) || (kind == groupinfo.Streams && f.protocol == groupinfo.Consumer) {
		return cli.NewFailure(cli.ExitFailed, "wrong_group_type", fmt.Sprintf("%q is a %s group, which cannot be joined with --protocol %s",
			f.group, kind, f.protocol), "use another name for the group")
	}
	if f.protocol == groupinfo.Share && f.isolation != "" {
		return cli.NewFailure(cli.ExitUsage, "usage", "--isolation-level cannot be used with a share group, because the group has one level for all members",
			"use millrace config set group/GROUP share.isolation.level="+strings.ToLower(f.isolation))
	}
	if err := checkProtocol(ctx, cl, f.protocol); err != nil || f.protocol != groupinfo.Share {
		return err
	}
	return r.setFirstOffsets(ctx, cl, kind == groupinfo.Share)
}

// checkProtocol returns an error if the cluster does not offer a protocol. The client would fall
// back to the classic protocol in silence.
func checkProtocol(ctx context.Context, cl *client.Cluster, protocol string) error {
	feature := map[string]string{groupinfo.Consumer: "group.version", groupinfo.Share: "share.version"}[protocol]
	if feature == "" {
		return nil
	}
	request := kmsg.NewPtrApiVersionsRequest()
	request.ClientSoftwareName, request.ClientSoftwareVersion = "millrace", "1"
	response, err := cl.AskAnyBroker(ctx, request)
	if err != nil {
		return err
	}
	for _, f := range response.(*kmsg.ApiVersionsResponse).FinalizedFeatures {
		if f.Name == feature && f.MaxVersionLevel > 0 {
			return nil
		}
	}
	return cli.NewFailure(cli.ExitFailed, "unsupported_version", fmt.Sprintf("the cluster has no %s groups, because its feature %s is off", protocol, feature),
		"upgrade all brokers, or turn the feature on with kafka-features; --protocol classic always works")
}

// memberOptions returns the client options of a group member. The balancers are those of other
// clients. A group uses the first one that all members support, so the cooperative one comes last.
// The options name no topics, because the client would join at once, and the callbacks need r.client.
func (r *reading) memberOptions() []kgo.Opt {
	protocol := []kgo.Opt{kgo.Balancers(kgo.RangeBalancer(), kgo.RoundRobinBalancer(), kgo.CooperativeStickyBalancer())}
	if r.flags.protocol == groupinfo.Consumer {
		protocol = []kgo.Opt{kgo.ServerSideBalancer(), kgo.Balancers(kgo.StickyBalancer())} // the assignor uniform
	}
	return append(protocol,
		kgo.ConsumerGroup(r.flags.group),
		kgo.DisableAutoCommit(),
		kgo.WithHooks(&r.joins),
		kgo.BlockRebalanceOnPoll(),             // prevents a rebalance between printing and committing
		kgo.MetadataMaxAge(topicCheckInterval), // the leader of a classic group assigns new partitions
		kgo.OnPartitionsAssigned(func(_ context.Context, kc *kgo.Client, added map[string][]int32) {
			r.joined.Store(true)
			// With new partitions continueAt needs the coordinator, too. With the consumer protocol the
			// client also calls this function when it starts again after failed heartbeats.
			if len(added) == 0 && r.flags.protocol == groupinfo.Classic {
				r.lostAt.Store(nil)
			}
			kc.ResumeFetchPartitions(added)
			r.ranges.Assign(added)
			r.wakeIfDone()
		}),
		kgo.AdjustFetchOffsetsFn(r.continueAt),
		kgo.OnPartitionsRevoked(func(_ context.Context, _ *kgo.Client, gone map[string][]int32) { r.ranges.Revoke(gone) }),
		kgo.OnPartitionsLost(func(_ context.Context, _ *kgo.Client, gone map[string][]int32) { r.ranges.Revoke(gone) }),
	)
}

// continueAt returns the offsets to fetch in partitions that the group has just assigned.
func (r *reading) continueAt(ctx context.Context, fetched map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
	defer r.wakeIfDone()
	committed := map[readrange.Partition]kgo.EpochOffset{}
	for topic, ofTopic := range fetched {
		for number, at := range ofTopic {
			committed[partitionOf(topic, number)] = at.EpochOffset()
		}
	}
	offsets, err := r.ranges.Continue(ctx, readrange.Member{Commit: r.commit, Warn: warn}, committed)
	if err == nil {
		r.lostAt.Store(nil)
	} else if membership.GroupChanged(err) {
		return nil, kerr.RebalanceInProgress // the client joins again
	}
	return offsets, err
}

// wakeIfDone ends the current poll if there are no more records to wait for.
func (r *reading) wakeIfDone() {
	if wake := r.wake.Load(); wake != nil && r.ranges.Done() {
		(*wake)()
	}
}

// hasWholeAssignment reports whether a member has got all partitions of its target. With the
// consumer protocol they arrive in steps, as their former owners release them.
func (r *reading) hasWholeAssignment(ctx context.Context) bool {
	if r.flags.protocol != groupinfo.Consumer {
		return true
	}
	// Without a response the partitions so far must do.
	groups, _ := r.cluster.DescribeConsumerGroups(ctx, r.flags.group)
	g := groups[r.flags.group]
	id, _ := r.client.GroupMetadata()
	whole := g.AssignmentEpoch >= g.Epoch
	for _, m := range g.Members {
		if m.MemberID == id {
			m.TargetAssignment.Each(func(topic string, n int32) { whole = whole && r.ranges.Owns(partitionOf(topic, n)) })
		}
	}
	return whole && r.ranges.Done() // partitions may have arrived in the meantime
}

// mustRejoin reports whether this member was the last one to leave the group, although records are
// unread. A rebalance can give partitions to a member that has already decided to leave. Each member
// checks after it has left, so the last one always finds the group empty.
func (r *reading) mustRejoin(ctx context.Context) (bool, error) {
	if r.flags.group == "" || r.counted() || r.ranges.Unfinished(nil) == 0 {
		return false, nil
	}
	groups, _, err := groupinfo.Describe(ctx, r.cluster, r.flags.group)
	if err != nil {
		return false, err
	}
	committed, err := groupinfo.Committed(ctx, r.cluster, r.flags.group)
	if err != nil {
		return false, fmt.Errorf("group %q: %w", r.flags.group, err)
	}
	unfinished := r.ranges.Unfinished(committed)
	if unfinished > 0 && len(groups) > 0 && len(groups[0].Members) > 0 {
		cli.Tell("note: the other members of the group have yet to finish %s", cli.Counted(unfinished, "partition"))
		return false, nil
	}
	return unfinished > 0, nil
}

// commitPrinted commits the offsets behind printed records. If a rebalance prevents that, the
// records are printed twice at worst.
func (r *reading) commitPrinted(offsets client.Partitions[kgo.EpochOffset]) error {
	err := r.commit(offsets)
	if membership.GroupChanged(err) {
		cli.Tell("note: the group changed before the last offsets were committed, so these records may be read again (%s)",
			client.KafkaError(errors.Unwrap(err), ""))
		return nil
	}
	return err
}

// handleGroupError returns the failure for an error of a poll that belongs to no partition. It
// returns nil if the client joins the group again.
func (r *reading) handleGroupError(err error) error {
	if membership.GroupChanged(err) {
		return nil
	}
	return r.awaitCoordinator(err, time.Now())
}

// checkCoordinator lets an idle member notice the failures that franz-go retries without an error:
// refused joins with the classic protocol, and an unreachable coordinator with the other protocols.
// The ping runs in the background, so that it can have the whole timeout without delaying records.
func (r *reading) checkCoordinator(ctx context.Context) error {
	if r.joins.KeepFailing() {
		return r.keepWaiting(errors.New("each attempt to join has failed"), time.Now().Add(-r.timeout))
	}
	if r.flags.group == "" || r.flags.protocol == groupinfo.Classic {
		return nil
	}
	if r.ping == nil && time.Since(r.pinged) >= r.checkInterval() {
		member, result := r.client, make(chan groupinfo.Ping, 1)
		r.ping, r.pinged = result, time.Now()
		go func() {
			ctx, cancel := context.WithTimeout(ctx, r.timeout)
			defer cancel()
			result <- groupinfo.PingCoordinator(ctx, r.cluster, member, r.flags.group)
		}()
	}
	if len(r.ping) == 0 {
		return nil
	}
	ping := <-r.ping
	r.ping = nil
	if ping.Err == nil {
		r.joined.Store(true)
		r.lostAt.Store(nil)
	} else if ping.IsDown {
		return r.keepWaiting(ping.Err, time.Now())
	}
	return nil
}

// awaitCoordinator returns nil if err means that the coordinator is unreachable and the command
// should keep waiting for it. began is the start of the failed request. A command without -e or -n
// waits while any broker responds. With either flag it waits for the timeout, and only for a
// coordinator that it has reached before.
func (r *reading) awaitCoordinator(err error, began time.Time) error {
	if !membership.CoordinatorLost(err) || (r.hasEnd() && !r.joined.Load()) {
		return err
	}
	return r.keepWaiting(err, began)
}

// hasEnd reports whether the command has -e or -n, or was interrupted.
func (r *reading) hasEnd() bool { return r.flags.exit || r.flags.count > 0 || r.running.Err() != nil }

// keepWaiting notes that the coordinator is unreachable, and returns an error when the wait is over.
func (r *reading) keepWaiting(err error, began time.Time) error {
	if r.lostAt.CompareAndSwap(nil, &began) {
		cli.Tell("note: the coordinator of the group cannot be reached; waiting for it (%s)", cli.Printable(cli.Explain(err).Message))
	}
	if lostAt := r.lostAt.Load(); !r.hasEnd() || lostAt == nil || time.Since(*lostAt) < r.timeout {
		return r.checkPulse()
	}
	return cli.NewFailure(cli.ExitTimeout, "timeout", fmt.Sprintf("group %q has had no coordinator for %s: %v", r.flags.group, r.timeout, err),
		"millrace cluster health shows the brokers that are down")
}

// commit commits offsets, and waits for a lost coordinator. It also works after the user has
// interrupted the command.
func (r *reading) commit(offsets client.Partitions[kgo.EpochOffset]) error {
	for began := time.Now(); len(offsets) > 0; {
		// The attempts share a timeout. If the command keeps waiting after it, a new timeout begins.
		ctx, cancel := context.WithTimeout(r.flushing, r.timeout-time.Since(began)%r.timeout)
		err := membership.Commit(ctx, r.client, offsets)
		if membership.CoordinatorLost(err) {
			_ = clock.Sleep(ctx, 250*time.Millisecond) // the timeout only shortens the pause
		}
		cancel()
		if err == nil {
			r.lostAt.Store(nil)
			break
		}
		err = cmp.Or(r.awaitCoordinator(err, began), r.flushing.Err())
		if f, ok := errors.AsType[*cli.Failure](err); ok { // it is printed without the errors around it
			return cli.NewFailure(f.Exit, f.Code, "the commit has failed: "+f.Message, f.Hint)
		} else if err != nil {
			return fmt.Errorf("commit of group %q: %w", r.flags.group, err)
		}
	}
	return nil
}
