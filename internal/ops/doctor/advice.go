package doctor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/ops/problem"
	"github.com/millrace/millrace/internal/ops/throttle"
	"github.com/millrace/millrace/meta"
)

// controllerInMetadata is the check of the controller for brokers without a metadata quorum.
func controllerInMetadata(m kadm.Metadata) Check {
	if m.Controller < 0 {
		return Check{ops.OfController, Fail, "no controller responds, so topics cannot be created or changed", "see the logs of the brokers"}
	}
	return Check{ops.OfController, OK, fmt.Sprintf("broker %d", m.Controller), ""}
}

// unlessLoopback warns of a loopback address in a cluster that the user has reached at another one.
func (c Check) unlessLoopback(s *ops.Snapshot, seeds []string) Check {
	remote := slices.ContainsFunc(seeds, func(seed string) bool { return !client.IsLoopback(seed) })
	if c.Status == OK && remote && slices.ContainsFunc(s.Nodes, func(n ops.Node) bool { return n.Up && client.IsLoopback(n.Address()) }) {
		return Check{c.Name, Warn, c.Found + ": clients on other machines cannot use a loopback address",
			"set advertised.listeners to an address that clients can reach"}
	}
	return c
}

// spreadCheck finds brokers with far fewer replicas than another one.
func spreadCheck(s *ops.Snapshot) Check {
	const name = ops.OfCordons
	replicas := map[int32]int{}
	for i := range s.Partitions {
		for _, id := range s.Partitions[i].Replicas {
			replicas[id]++
		}
	}
	// Racks of different sizes cause different counts, so only brokers of one rack are compared.
	for _, few := range s.Nodes {
		for _, many := range s.Nodes {
			if !few.Fenced && few.Rack == many.Rack && replicas[many.ID] > 2*replicas[few.ID]+4 {
				return Check{name, Warn,
					fmt.Sprintf("broker %d has %s, and broker %d has %d", few.ID, text.Counted(replicas[few.ID], "replica"), many.ID, replicas[many.ID]),
					"millrace cluster rebalance spreads them"}
			}
		}
	}
	return Check{name, OK, "no broker is cordoned, or has far fewer replicas than another", ""}
}

func replicationCheck(s *ops.Snapshot) Check {
	const name = "replication"
	if len(s.Nodes) == 1 {
		return Check{name, OK, "one broker, so one replica of each partition", ""}
	}
	var single []string
	for i := range s.Partitions {
		if p := &s.Partitions[i]; p.ReplicationFactor() == 1 {
			single = append(single, p.Topic)
		}
	}
	if single = slices.Compact(single); len(single) > 0 {
		return Check{name, Warn, fmt.Sprintf("only one replica of %s: %s", text.Counted(len(single), "topic"), client.FirstFew(single)),
			"create topics with -r 3, and set default.replication.factor=3"}
	}
	return Check{name, OK, "every topic has more than one replica", ""}
}

// allButOneCheck finds the topics on which millrace.fsync.replicas=all-but-one has no effect. found is
// false if no topic has that setting.
func allButOneCheck(ctx context.Context, cl *client.Cluster, s *ops.Snapshot) (c Check, found bool) {
	const name = "late replicas"
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	var a ops.AllButOne
	err := a.AddPartitions(ctx, cl, s.Partitions)
	isOld := func(n observe.Node) bool { return n.Level < meta.LateReplicaLevel }
	switch {
	case a.Topics == 0:
		return c, false
	case err != nil:
		return Check{name, Skip, problem.Explain(err).Message, ""}, true
	case len(a.Unused()) > 0:
		return Check{name, Warn, strings.Join(a.Unused(), "; "), "change these settings, or set " + meta.FsyncReplicasSetting + "=all"}, true
	case slices.ContainsFunc(s.Reported, isOld):
		return Check{name, Warn, fmt.Sprintf("%s has no effect until the cluster has level %d", meta.FsyncReplicasSetting, meta.LateReplicaLevel),
			"upgrade and start all nodes"}, true
	}
	return Check{name, OK, "one disk may be late in " + text.Counted(a.Topics, "topic"), ""}.unless(s.Gaps.Topics, s.Gaps.Reports), true
}

// internalTopicsCheck finds internal topics that their first use cannot create. It only warns,
// because a cluster need not use each kind of coordinator.
func internalTopicsCheck(ctx context.Context, cl *client.Cluster, s *ops.Snapshot) Check {
	const name = ops.OfInternalTopics
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	blocked, err := s.FindBlockedTopics(ctx, cl, s.Running(), len(s.Nodes), len(s.Nodes)-len(s.Cordoned()))
	switch err = cmp.Or(s.Gaps.Topics, err); {
	case err != nil:
		return Check{name, Skip, problem.Explain(err).Message, ""}
	case len(s.Running()) == 0:
		return Check{name, Skip, "no broker responded", ""}
	case blocked != nil:
		return Check{name, Warn, blocked.Sentence(), blocked.Remedy()}
	}
	return Check{name, OK, "each exists, or has enough brokers for its first use", ""}
}

// throttleCheck finds the throttle of a command that was killed. It would slow down the recovery of a
// replica.
func throttleCheck(ctx context.Context, cl *client.Cluster, s *ops.Snapshot) Check {
	const name = "throttle of moves"
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	t, err := throttle.Read(ctx, cl, nil, s.Partitions)
	if err != nil {
		return Check{name, Skip, problem.Explain(err).Message, ""}
	}
	if !t.IsSet() {
		return Check{name, OK, "none", ""}.unless(t.Unread)
	}
	if moving, _ := client.Moves(ctx, cl.Newest(ctx).MetadataSource()); len(moving)+len(s.DiskMoves()) > 0 { // after an error the list is empty
		return Check{name, OK, "set, and partitions are moving", ""}
	}
	return Check{name, Warn, "set, but no partition is moving", "unless the command still runs, run it again, or millrace cluster rebalance --cancel"}
}

// apiCheck compares the API versions of the brokers with each other, and with the APIs that this
// program needs.
func apiCheck(ctx context.Context, cl *client.Cluster) Check {
	const name = "api versions"
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	responses, err := cl.ApiVersions(ctx)
	if err != nil {
		return Check{name, Skip, problem.Explain(err).Message, ""}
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
		found = text.Counted(len(one.Raw().ApiKeys), "API")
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
		return Check{name, Warn, "brokers differ: " + strings.Join(groups, " / "), "finish the upgrade"}
	case len(lacks) > 0:
		return Check{name, Warn, "the brokers do not support " + strings.Join(lacks, ", "), "some commands fail; upgrade the brokers"}
	}
	if found == "" {
		return Check{name, Skip, "no broker responded", ""}
	}
	return Check{name, OK, found, ""}
}

// neededAPIs are the APIs that the commands of this program use.
var neededAPIs = []int16{0, 1, 2, 3, 8, 9, 10, 11, 12, 13, 14, 15, 16, 18, 19, 20, 21, 22, 32, 35, 37, 42, 44, 47, 60}

// brokerSettings has the settings of those brokers that have responded.
type brokerSettings struct {
	asked     int
	described kadm.ResourceConfigs
	err       error
}

func readBrokerSettings(ctx context.Context, cl *client.Cluster, brokers kadm.BrokerDetails) brokerSettings {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	described, err := cl.DescribeBrokerConfigs(ctx, brokers.NodeIDs()...)
	return brokerSettings{len(brokers), described, err}
}

// check warns if a setting has the value bad on any broker.
func (s brokerSettings) check(key, bad, name, why, fix string) Check {
	if s.err != nil && !client.IsPartial(s.err) {
		return Check{name, Skip, problem.Explain(s.err).Message, ""}
	}
	var on []string
	seen := 0
	for _, r := range s.described {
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
		return Check{name, Skip, "no broker returned " + key, ""}
	case len(on) > 0:
		slices.Sort(on)
		return Check{name, Warn, fmt.Sprintf("%s is %s (broker %s): %s", key, bad, strings.Join(on, ", "), why), fix}
	case seen < s.asked:
		return Check{name, Skip, fmt.Sprintf("only %d of %d brokers returned %s", seen, s.asked, key), ""}
	}
	return Check{name, OK, "off", ""}
}
