package doctorcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/clusterinfo"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/groupinfo"
)

// examineCluster checks the cluster.
func examineCluster(ctx context.Context, cl *client.Cluster, flags *connect.Flags, d *doctor, roundTrip bool) {
	m, err := cl.MetadataWithInternal(ctx)
	begin := time.Now()
	err = errors.Join(err, cl.Raw.Ping(ctx)) // the client may have cached the metadata
	took := since(begin)
	if err != nil {
		d.add(check{"broker", broken, cli.Explain(err).Message, "see the log of the broker"})
		return
	}
	d.add(check{"broker", healthy,
		fmt.Sprintf("%s responds in %s: cluster %s, %s", strings.Join(flags.Brokers, ","), took, m.Cluster, cli.Counted(len(m.Brokers), "broker")), ""})
	d.addUnless(controllerCheck(ctx, cl, m))
	s, stateErr := clusterinfo.Read(ctx, cl)
	if stateErr != nil {
		d.add(check{Name: "fenced brokers", Status: healthy}.unless(stateErr))
		d.add(check{Name: "voters", Status: healthy}.unless(stateErr))
	} else {
		for _, c := range memberChecks(ctx, cl, s) {
			d.add(c)
		}
	}
	watched, unread, idleErr := idleGroups(ctx, cl) // the groups are checked again after the other checks
	first := time.Now()
	d.add(listenerCheck(ctx, cl, flags.Brokers, m.Brokers))
	for _, c := range failedListenerChecks(ctx, cl) {
		d.add(c)
	}
	d.add(apiCheck(ctx, cl))
	d.add(brokerSettings(ctx, cl, m.Brokers, "auto.create.topics.enable", "true", "automatic topics",
		"a typing error in a name creates a topic", "set auto.create.topics.enable=false in server.properties, and use millrace topic create"))
	d.add(brokerSettings(ctx, cl, m.Brokers, "unclean.leader.election.enable", "true", "unclean elections",
		"a replica without the latest records can become leader, and these records are lost", "set unclean.leader.election.enable=false"))
	var hiddenTopics error
	if stateErr != nil {
		d.addUnless(check{Name: "partitions", Status: healthy}, client.Gap("the partitions", stateErr))
	} else {
		hiddenTopics = s.Gaps.Topics
		examinePartitions(d, s)
		examineBuckets(d, s)
	}
	transactions, gap := transactionCheck(ctx, cl)
	d.addUnless(transactions, hiddenTopics, gap)
	for _, c := range slowConsumers(ctx, cl) {
		d.add(c)
	}
	if roundTrip {
		for _, c := range roundTripCheck(ctx, cl, flags) {
			d.add(c)
		}
	} else {
		d.add(quorumClock(ctx, cl))
	}
	d.add(growing(ctx, cl, watched, idleErr, first).unless(hiddenTopics, unread))
}

func controllerCheck(ctx context.Context, cl *client.Cluster, m kadm.Metadata) (c check, gap error) {
	const name = "controller"
	id, err := cl.Controller(ctx, m)
	switch {
	case err != nil && cli.Explain(err).Exit == cli.ExitDenied:
		return check{name, unknown, cli.Explain(err).Message, ""}, client.Gap("the metadata quorum", err)
	case err != nil || id < 0:
		return check{name, broken, "no controller responds, so topics cannot be created or changed",
			"a majority of the controllers must run and reach each other; see the logs of the controllers"}, nil
	}
	if !slices.Contains(m.Brokers.NodeIDs(), id) {
		return check{name, healthy, fmt.Sprintf("node %d, a separate controller", id), ""}, nil
	}
	return check{name, healthy, fmt.Sprintf("broker %d", id), ""}, nil
}

func since(begin time.Time) string { return time.Since(begin).Round(100 * time.Microsecond).String() }

// listenerCheck connects to every broker at its advertised address, because clients do the same
// after the first connection.
func listenerCheck(ctx context.Context, cl *client.Cluster, seeds []string, brokers kadm.BrokerDetails) check {
	const name = "advertised listeners"
	var wrong, there []string
	for _, b := range brokers {
		address := net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
		one, cancel := context.WithTimeout(ctx, cl.Timeout)
		_, err := kmsg.NewPtrApiVersionsRequest().RequestWith(one, cl.Raw.Broker(int(b.NodeID)))
		cancel()
		if err != nil {
			wrong = append(wrong, fmt.Sprintf("broker %d advertises %s: %s", b.NodeID, address, shortReason(err)))
		} else {
			there = append(there, address)
		}
	}
	switch {
	case len(wrong) > 0:
		return check{name, broken, strings.Join(wrong, "; "), "set advertised.listeners of that broker to an address that clients can reach"}
	case slices.ContainsFunc(seeds, func(s string) bool { return !client.IsLoopback(s) }) && slices.ContainsFunc(there, client.IsLoopback):
		return check{name, doubtful, strings.Join(there, ", ") + ": clients on other machines cannot use a loopback address",
			"set advertised.listeners to an address that clients can reach"}
	}
	return check{name, healthy, strings.Join(there, ", "), ""}
}

// shortReason returns a short reason why a broker has not responded.
func shortReason(err error) string {
	var dial *net.OpError
	switch {
	case errors.As(err, &dial) && dial.Op == "dial":
		return client.DialReason(dial)
	case errors.Is(err, context.DeadlineExceeded):
		return "no response"
	}
	return err.Error()
}

// apiCheck compares the API versions of the brokers with each other, and with the APIs that this
// program needs.
func apiCheck(ctx context.Context, cl *client.Cluster) check {
	const name = "api versions"
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	responses, err := cl.ApiVersions(ctx)
	if err != nil {
		return check{name, unknown, cli.Explain(err).Message, ""}
	}
	speaks := map[string][]string{}
	var lacks []string
	found := ""
	for _, one := range responses.Sorted() {
		if one.Err != nil {
			continue // the check of the listeners reports this error
		}
		var all strings.Builder
		one.EachKeySorted(func(key, low, high int16) { fmt.Fprintf(&all, "%d:%d-%d ", key, low, high) })
		found = fmt.Sprint(len(one.Raw().ApiKeys))
		if kafka := client.KafkaRelease(one.Raw()); kafka != nil {
			found += ", as Kafka " + *kafka
		}
		speaks[all.String()] = append(speaks[all.String()], fmt.Sprintf("%d (%s)", one.NodeID, found))
		for _, key := range neededAPIs {
			if _, _, ok := one.KeyVersions(key); !ok && !slices.Contains(lacks, kmsg.NameForKey(key)) {
				lacks = append(lacks, kmsg.NameForKey(key))
			}
		}
	}
	switch {
	case len(speaks) > 1:
		var groups []string
		for _, ids := range speaks {
			groups = append(groups, strings.Join(ids, ", "))
		}
		slices.Sort(groups)
		return check{name, doubtful, "brokers differ: " + strings.Join(groups, " / "), "finish the upgrade"}
	case len(lacks) > 0:
		return check{name, doubtful, "the brokers do not support " + strings.Join(lacks, ", "), "some commands fail; upgrade the brokers"}
	}
	if found == "" {
		return check{name, unknown, "no broker responded", ""}
	}
	return check{name, healthy, found, ""}
}

// neededAPIs are the APIs that the commands of this program use.
var neededAPIs = []int16{0, 1, 2, 3, 8, 9, 10, 11, 12, 13, 14, 15, 16, 18, 19, 20, 21, 22, 32, 35, 37, 42, 44, 47, 60}

// brokerSettings warns if a setting has the value bad on any broker.
func brokerSettings(ctx context.Context, cl *client.Cluster, brokers kadm.BrokerDetails, key, bad, name, why, fix string) check {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	ids := brokers.NodeIDs()
	all, err := cl.DescribeBrokerConfigs(ctx, ids...)
	if err != nil && !client.IsPartial(err) {
		return check{name, unknown, cli.Explain(err).Message, ""}
	}
	var on []string
	seen := 0
	for _, r := range all {
		for _, c := range r.Configs {
			if c.Key == key {
				seen++
				if strings.EqualFold(c.MaybeValue(), bad) {
					on = append(on, r.Name)
				}
			}
		}
	}
	switch {
	case seen == 0:
		return check{name, unknown, "no broker returned " + key, ""}
	case len(on) > 0:
		slices.Sort(on)
		return check{name, doubtful, fmt.Sprintf("%s is %s (broker %s): %s", key, bad, strings.Join(on, ", "), why), fix}
	case seen < len(ids):
		return check{name, unknown, fmt.Sprintf("only %d of %d brokers returned %s", seen, len(ids), key), ""}
	}
	return check{name, healthy, "off", ""}
}

// examinePartitions checks leaders, in-sync replicas, disks and the number of replicas.
func examinePartitions(d *doctor, s *clusterinfo.State) {
	h := client.AssessPartitions(s.Partitions, nil)
	offline := check{"offline partitions", healthy, "none of " + cli.Thousands(int64(len(s.Partitions))), ""}
	if n := len(h.Offline); n > 0 {
		offline = check{offline.Name, broken, fmt.Sprintf("%s: %s", cli.Counted(n, "partition"), client.FormatPartitions(h.Offline)),
			"start the brokers of these partitions; millrace cluster partitions --offline lists them; if all run and one logs a corrupt log without another " +
				"replica, stop it and see millrace log repair; otherwise no replica is known to be complete, and only an unclean election helps"}
	}
	d.addUnless(offline, s.Gaps.Topics)
	inSync := check{"replicas in sync", healthy, "all", ""}
	if n := len(h.UnderReplicated); n > 0 {
		inSync = check{inSync.Name, doubtful, fmt.Sprintf("not all replicas of %s: %s",
			cli.Counted(n, "partition"), client.FormatPartitions(h.UnderReplicated)), "check whether a broker is down, or has a slow disk or network"}
	} else if len(h.Moving) > 0 {
		inSync.Found = "all except the new ones of " + client.FormatMoves(h.Moving)
	}
	d.add(inSync.unless(s.Gaps.Topics))
	d.addUnless(minInSync(s.Partitions, s.MinISR), s.Gaps.Topics, s.Gaps.MinISR)
	d.addUnless(logDirCheck(s), s.Gaps.Disks)
	d.add(replicationCheck(s).unless(s.Gaps.Topics))
}

func replicationCheck(s *clusterinfo.State) check {
	const name = "replication"
	if len(s.Brokers) == 1 {
		return check{name, healthy, "one broker, so one replica of each partition", ""}
	}
	var single []string
	for i := range s.Partitions {
		if p := &s.Partitions[i]; p.ReplicationFactor() == 1 {
			single = append(single, p.Topic)
		}
	}
	if single = slices.Compact(single); len(single) > 0 {
		return check{name, doubtful, fmt.Sprintf("only one replica of %s: %s", cli.Counted(len(single), "topic"), client.FirstFew(single)),
			"create topics with -r 3, and set default.replication.factor=3"}
	}
	return check{name, healthy, "every topic has more than one replica", ""}
}

// logDirCheck reports the log directories that `cluster health` reports.
func logDirCheck(s *clusterinfo.State) check {
	const name = "log directories"
	var silent []int32
	for _, b := range s.Brokers {
		if b.Size == nil {
			silent = append(silent, b.ID)
		}
	}
	troubles := s.Disks
	switch {
	case len(troubles) > 0:
	case len(silent) == len(s.Brokers) && s.Gaps.Disks == nil:
		return check{name, unknown, "no broker has described its log directories", ""}
	case len(silent) > 0:
		return check{name, unknown, fmt.Sprintf("broker %s has not described its log directories; no other is full or has failed", cli.JoinNumbers(silent)), ""}
	default:
		return check{name, healthy, "none is full or has failed", ""}
	}
	found := make([]string, len(troubles))
	for i, d := range troubles {
		found[i] = fmt.Sprintf("%s of broker %d %s", d.Path, d.Broker, d.What)
	}
	return check{name, broken, client.FirstFew(found),
		"free some space on a full disk, or reduce the retention; the log of the broker tells about other problems"}
}

// minInSync finds partitions that refuse records with acks=all.
func minInSync(all []client.PartitionState, least map[string]int) check {
	const name = "min.insync.replicas"
	if len(all) == 0 {
		return check{name, healthy, "there are no topics", ""}
	}
	var below, never []client.PartitionName
	for i := range all {
		switch p := &all[i]; {
		case least[p.Topic] > p.ReplicationFactor():
			never = append(never, p.PartitionName)
		case p.UnderMinISR(least[p.Topic]):
			below = append(below, p.PartitionName)
		}
	}
	switch {
	case len(below) > 0:
		return check{name, broken, fmt.Sprintf("too few in-sync replicas for acks=all: %s (%s)",
			cli.Counted(len(below), "partition"), client.FormatPartitions(below)), "start the brokers that are down"}
	case len(never) > 0:
		return check{name, broken,
			fmt.Sprintf("larger than the number of replicas, so acks=all gets fewer copies than it asks for, or fails on an old Kafka: %s (%s)",
				cli.Counted(len(never), "partition"), client.FormatPartitions(never)),
			"add replicas with millrace cluster move, or reduce it: millrace config set topic/NAME min.insync.replicas=1"}
	}
	return check{name, healthy, "every partition has enough in-sync replicas", ""}
}

// quorumClock compares the clock of the controller, which is part of the state of the metadata
// quorum.
func quorumClock(ctx context.Context, cl *client.Cluster) check {
	const name = "broker clock"
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	begin := time.Now()
	_, p, err := cl.DescribeQuorum(ctx)
	took := time.Since(begin)
	if err == nil {
		for _, v := range p.CurrentVoters {
			// The time of the leader itself is its current time.
			if v.ReplicaID == p.LeaderID && v.LastCaughtUpTimestamp > 0 {
				return skew(name, time.UnixMilli(v.LastCaughtUpTimestamp), begin, took)
			}
		}
	}
	return check{name, unknown, "these brokers have no API for it", "measure it with --round-trip"}
}

// skew compares the time of a broker, taken at some moment of a request, with the time of this
// machine.
func skew(name string, told, begin time.Time, took time.Duration) check {
	ahead := told.Sub(begin.Add(took / 2))
	// The duration of the request explains this part.
	off := max(ahead.Abs()-took/2-time.Millisecond, 0)
	if off == 0 {
		return check{name, healthy, "same as this machine, within " + (took/2 + time.Millisecond).Round(time.Millisecond).String(), ""}
	}
	found := off.Round(time.Millisecond).String() + " behind this machine"
	if ahead > 0 {
		found = off.Round(time.Millisecond).String() + " ahead of this machine"
	}
	const fix = "run chrony, ntpd or systemd-timesyncd on both machines"
	switch {
	case off > 10*time.Second:
		return check{name, broken, found + ": timestamps, retention and @TIME positions are wrong by this difference", fix}
	case off > 500*time.Millisecond:
		return check{name, doubtful, found, fix}
	}
	return check{name, healthy, found, ""}
}

// roundTripCheck writes and reads a record in a temporary topic. The broker sets the timestamp,
// which also shows its clock.
func roundTripCheck(ctx context.Context, cl *client.Cluster, flags *connect.Flags) []check {
	const name, clock = "round trip", "broker clock"
	topic := fmt.Sprintf("millrace-doctor-%d", time.Now().UnixNano())
	stamp := "LogAppendTime"
	fail := func(what string, err error) []check {
		return []check{{name, broken, what + ": " + cli.Explain(err).Message, "see the broker's log"}}
	}
	created, err := cl.CreateTopic(ctx, 1, -1, map[string]*string{"message.timestamp.type": &stamp}, topic)
	if err = errors.Join(err, created.Err); err != nil {
		return fail("cannot create the topic "+topic, err)
	}
	defer func() {
		after, cancel := context.WithTimeout(context.WithoutCancel(ctx), cl.Timeout)
		defer cancel()
		_, _ = cl.DeleteTopic(after, topic) // a remaining topic does not disturb the next run
	}()
	kc, err := flags.Connect(ctx, kgo.DefaultProduceTopic(topic), kgo.ConsumeTopics(topic),
		kgo.RecordDeliveryTimeout(flags.Timeout), kgo.UnknownTopicRetries(10))
	if err != nil {
		return fail("cannot connect", err)
	}
	defer kc.Close()
	ctx, cancel := context.WithTimeout(ctx, 2*cl.Timeout)
	defer cancel()
	// The first record waits for connections.
	if err := kc.ProduceSync(ctx, kgo.StringRecord("warm")).FirstErr(); err != nil {
		return fail("cannot write", err)
	}
	begin := time.Now()
	written, err := kc.ProduceSync(ctx, kgo.StringRecord("doctor")).First()
	if err != nil {
		return fail("cannot write", err)
	}
	acked := time.Since(begin)
	for {
		fetches := kc.PollFetches(ctx)
		if err := cmp.Or(fetches.Err(), ctx.Err()); err != nil {
			return fail("cannot read the record", err)
		}
		for _, r := range fetches.Records() {
			if r.Offset == written.Offset {
				return []check{{name, healthy, fmt.Sprintf("written and acknowledged in %s, read after %s", acked.Round(100*time.Microsecond), since(begin)),
					""}, skew(clock, r.Timestamp, begin, acked)}
			}
		}
	}
}

// idleGroups returns the lag of each group that has a lag and no members. unread is the gap if a
// group is missing or incomplete.
func idleGroups(ctx context.Context, cl *client.Cluster) (idle map[string]int64, unread, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*cl.Timeout)
	defer cancel()
	groups, unread, err := groupinfo.Lags(ctx, cl)
	if err != nil {
		return nil, nil, err
	}
	timer := groupinfo.NewTimer(cl)
	defer timer.Close()
	_ = timer.Add(ctx, groups) // without ages, markers and aborted records count as unread
	idle = map[string]int64{}
	for _, g := range groups {
		if unread == nil && g.Err != nil {
			unread = client.Gap("the group "+cli.Printable(g.Name), g.Err)
		}
		if lag, _ := groupinfo.SumUnread(g.Partitions); len(g.Members) == 0 && lag != nil && *lag > 0 {
			idle[g.Name] = *lag
		}
	}
	return idle, unread, nil
}

// growing checks the same groups again, one second later.
func growing(ctx context.Context, cl *client.Cluster, before map[string]int64, err error, first time.Time) check {
	const name = "groups"
	if err != nil {
		return check{name, unknown, cli.Explain(err).Message, ""}
	}
	if len(before) == 0 {
		return check{name, healthy, "every group with a lag has members", ""}
	}
	if clock.Sleep(ctx, time.Until(first.Add(time.Second))) != nil {
		return check{name, unknown, "interrupted", ""}
	}
	after, unread, err := idleGroups(ctx, cl)
	if err != nil {
		return check{name, unknown, cli.Explain(err).Message, ""}
	}
	return grown(before, after, time.Since(first).Round(100*time.Millisecond)).unless(unread)
}

// grown compares two measurements of groups without members.
func grown(before, after map[string]int64, took time.Duration) check {
	const name = "groups"
	var grew, stopped []string
	for group, lag := range before {
		switch now, ok := after[group]; {
		case ok && now > lag:
			grew = append(grew, fmt.Sprintf("%s by %s to %s", group, cli.Thousands(now-lag), cli.Thousands(now)))
		case ok:
			stopped = append(stopped, group)
		}
	}
	slices.Sort(grew)
	slices.Sort(stopped)
	switch {
	case len(grew) > 0:
		return check{name, doubtful, fmt.Sprintf("no members, and the lag grew within %s: %s", took, client.FirstFew(grew)),
			"start the consumers, or delete the groups with millrace group delete"}
	case len(stopped) > 0:
		return check{name, healthy, fmt.Sprintf("groups with a constant lag and no members: %s", client.FirstFew(stopped)), ""}
	}
	return check{name, healthy, "every group with a lag has members", ""}
}
