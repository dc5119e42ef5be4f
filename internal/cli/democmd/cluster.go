//go:build linux && !386 && !arm

package democmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/launch"
	"github.com/millrace/millrace/internal/client"
)

// demoPatience is the longest wait for any step of the demo.
const demoPatience = 30 * time.Second

// demoGroups are the consumer groups that read the orders, with their number of members.
var demoGroups = []struct {
	name    string
	members int
}{{"payment", 3}, {"inventory", 2}, {"email", 2}, {"analytics", 2}}

// clusterDemo is the order system on three brokers.
type clusterDemo struct {
	flags  *demoFlags
	nodes  *launch.Cluster
	admin  *client.Cluster
	stream *orderStream
	groups []*orderGroup
	story  *story
	d      *demoClusterDocument
}

// runCluster kills a broker and a consumer while orders are sent, and verifies that every group has
// processed every order.
func (f *demoFlags) runCluster(ctx context.Context) (err error) {
	// If the reader of the output ends, this process must still stop the brokers.
	signal.Ignore(syscall.SIGPIPE)
	demo := &clusterDemo{flags: f, d: &demoClusterDocument{Schema: "millrace.demo.cluster/v1", Version: cli.Version, Durability: f.durability}}
	demo.story = newStory(f.output == "json" || f.progress == "off", demo.status)
	defer demo.story.end()
	settings := []string{
		"millrace.durability=" + f.durability,
		"auto.create.topics.enable=false",
		"group.min.session.timeout.ms=1000", // allows the short session timeout of the demo
		"millrace.demotion.enable=false",    // the nodes share a host, and the story names their leaders
	}
	settings = append(settings, f.bucketSettings()...)
	run := demo.run
	if f.console {
		// The orders have no end, so the logs need a limit.
		settings = append(settings, "millrace.admin.listener=127.0.0.1:0", "log.segment.bytes=16777216", "log.retention.bytes=67108864")
		run = demo.serveConsole
	}
	demo.nodes, err = launch.StartCluster(ctx, launch.Options{Name: "demo", Args: settings}, f.keep)
	if demo.nodes != nil {
		cli.AtSecondSignal = f.atSecondSignal(demo.nodes.KillAndRemove)
		defer func() { err = errors.Join(err, demo.nodes.StopAndRemove()) }()
	}
	if err == nil {
		err = run(ctx)
	}
	if err != nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return demo.nodes.Explain(err)
	}
	if f.console {
		return nil
	}
	demo.story.end()
	demo.d.Story = demo.story.lines
	if f.output == "json" {
		err = cli.PrintJSON(os.Stdout, demo.d)
	} else {
		err = demo.d.print(os.Stdout)
	}
	return errors.Join(err, demo.d.failure())
}

func (m *clusterDemo) run(ctx context.Context) error {
	if err := m.begin(ctx); err != nil {
		return err
	}
	defer m.close()
	stop, sent := make(chan struct{}), make(chan error, 1)
	go func() { sent <- m.stream.run(ctx, stop) }()
	began := time.Now()
	err := m.groupsStart(ctx)
	for _, act := range []struct {
		at float64 // moment of the step, as a share of the duration
		do func(context.Context) error
	}{{0.15, m.brokerDies}, {0.4, m.consumerDies}, {0.65, m.brokerReturns}, {1, nil}} {
		if err == nil {
			err = clock.Sleep(ctx, time.Until(began.Add(time.Duration(act.at*float64(m.flags.length)))))
		}
		if err == nil && act.do != nil {
			err = act.do(ctx)
		}
	}
	close(stop)
	if err = errors.Join(err, <-sent); err != nil {
		return err
	}
	if m.flags.tiered {
		counts, err := m.flags.countTiers(ctx, m.admin, ordersTopic)
		if err != nil {
			return err
		}
		m.story.tell("at the end %s", counts)
	}
	return m.prove(ctx)
}

// close ends the clients.
func (m *clusterDemo) close() {
	var closing sync.WaitGroup
	for _, g := range m.groups {
		for _, member := range g.members {
			closing.Go(member.close)
		}
	}
	closing.Wait()
	m.stream.client.Close()
	m.admin.Close()
}

// waitUntil calls come every 5 ms until it returns true.
func waitUntil(ctx context.Context, what string, come func() (bool, error)) error {
	for limit := time.Now().Add(demoPatience); ; {
		ok, err := come()
		if ok {
			return nil
		}
		if time.Now().After(limit) {
			return errors.Join(fmt.Errorf("timed out after %[2]s: %[1]s", what, demoPatience), err)
		}
		if err := clock.Sleep(ctx, 5*time.Millisecond); err != nil {
			return err
		}
	}
}

// begin connects, creates the topic and waits for its replicas.
func (m *clusterDemo) begin(ctx context.Context) (err error) {
	var slowest time.Duration
	for _, c := range m.nodes.Nodes {
		slowest = max(slowest, c.ReadyAfter)
	}
	m.story.tell("brokers 1, 2 and 3 have formed a cluster after %s: %s", ms(slowest), strings.Join(m.nodes.Addresses(0), ", "))
	if m.admin, err = dialDemo(ctx, m.nodes.Addresses(0)); err != nil {
		return err
	}
	if m.stream, err = newOrderStream(m.nodes.Addresses(0), m.flags.rate); err != nil {
		return err
	}
	created, err := m.admin.CreateTopic(ctx, ordersPartitions, 3, m.flags.topicSettings(), ordersTopic)
	if err = errors.Join(err, created.Err); err != nil {
		return fmt.Errorf("topic %s: %w", ordersTopic, err)
	}
	if err := waitUntil(ctx, "wait for the leaders and replicas of the topic",
		func() (bool, error) { _, ok, err := m.leaders(ctx); return ok, err }); err != nil {
		return err
	}
	leaders, _, err := m.leaders(ctx)
	if err != nil {
		return err
	}
	m.story.tell("topic %s: %d partitions with 3 replicas each, leaders %s; acks=all with min.insync.replicas=2, %s",
		ordersTopic, ordersPartitions, cli.JoinNumbers(leaders), m.flags.durability)
	if m.flags.tiered {
		m.story.tell("the topic is tiered: its segments go to file://%s, and the disks keep ten seconds", m.flags.bucket)
	}
	m.story.tell("an idempotent producer sends %s orders a second of %d customers; the key is the customer", cli.ShortNumber(m.flags.rate), ordersCustomers)
	return nil
}

// dialDemo returns a client for requests to the cluster.
func dialDemo(ctx context.Context, addresses []string) (*client.Cluster, error) {
	kc, err := kgo.NewClient(append(demoClient("admin", addresses), kgo.RetryTimeout(demoPatience), kgo.RequestTimeoutOverhead(2*time.Second))...)
	if err != nil {
		return nil, err
	}
	return &client.Cluster{Client: kadm.NewClient(kc), Raw: kc, Timeout: demoPatience}, nil
}

// leaders returns the leaders of the partitions in order. whole is true if every partition has all
// replicas in sync. Each request may reach another broker, and not all know a new topic at once.
func (m *clusterDemo) leaders(ctx context.Context) (leaders []int32, whole bool, err error) {
	var states []client.PartitionState
	if err := waitUntil(ctx, "wait until a broker knows the partitions of the topic", func() (bool, error) {
		states, err = m.admin.Partitions(ctx, ordersTopic)
		return err == nil && len(states) == ordersPartitions, err
	}); err != nil {
		return nil, false, err
	}
	whole = true
	for i := range states {
		leaders = append(leaders, states[i].Leader)
		whole = whole && states[i].Leader >= 0 && len(states[i].ISR) == 3
	}
	return leaders, whole, nil
}

func (m *clusterDemo) groupsStart(ctx context.Context) error {
	begin := time.Now()
	for _, g := range demoGroups {
		group, err := newOrderGroup(ctx, g.name, g.members, m.nodes.Addresses(0))
		m.groups = append(m.groups, group)
		if err != nil {
			return err
		}
	}
	if err := waitUntil(ctx, "wait until all groups have assigned their partitions", func() (bool, error) {
		return !slices.ContainsFunc(m.groups, func(g *orderGroup) bool { return !g.shared() }), nil
	}); err != nil {
		return err
	}
	var all []string
	for _, g := range m.groups {
		all = append(all, g.sharing())
	}
	m.story.tell("all groups have assigned their partitions after %s: %s", ms(time.Since(begin)), strings.Join(all, "; "))
	return nil
}

// brokerDies kills the leader of partition 0.
func (m *clusterDemo) brokerDies(ctx context.Context) error {
	before, _, err := m.leaders(ctx)
	if err != nil {
		return err
	}
	victim := before[0]
	m.d.Broker = victim
	roles := m.roles(ctx, victim, before)
	if m.admin, err = redial(ctx, m.admin, m.nodes.Addresses(victim)); err != nil {
		return err
	}
	at := time.Now()
	m.nodes.Nodes[victim-1].Kill()
	m.stream.watch(at)
	m.story.tell("KILL -9 broker %d: %s", victim, roles)
	moved := map[int32]bool{}
	if err := waitUntil(ctx, "wait for new leaders of the partitions of broker "+fmt.Sprint(victim), func() (bool, error) {
		now, _, err := m.leaders(ctx)
		if err != nil {
			return false, err
		}
		left := 0
		for p, leader := range now {
			switch p := int32(p); {
			case before[p] != victim || moved[p]:
			case leader >= 0 && leader != victim:
				moved[p] = true
				m.d.Failovers = append(m.d.Failovers, leaderMove{Partition: p, From: victim, To: leader, After: time.Since(at)})
			default:
				left++
			}
		}
		return left == 0, nil
	}); err != nil {
		return err
	}
	for i := range m.d.Failovers {
		move := &m.d.Failovers[i]
		if err := waitUntil(ctx, fmt.Sprintf("wait for an acknowledgement in partition %d", move.Partition), func() (ok bool, _ error) {
			move.Acknowledged, ok = m.stream.firstAfter(move.Partition)
			return ok, nil
		}); err != nil {
			return err
		}
		m.story.tell("leader of partition %d: %d -> %d after %s; next order acknowledged after %s",
			move.Partition, move.From, move.To, ms(move.After), ms(move.Acknowledged))
	}
	return nil
}

// redial replaces a client, so that it does not wait for a broker that was killed.
func redial(ctx context.Context, before *client.Cluster, addresses []string) (*client.Cluster, error) {
	after, err := dialDemo(ctx, addresses)
	if err != nil {
		return before, err
	}
	before.Close()
	return after, nil
}

// roles describes the roles of a broker in the cluster.
func (m *clusterDemo) roles(ctx context.Context, id int32, leaders []int32) string {
	var led []int32
	for p, leader := range leaders {
		if leader == id {
			led = append(led, int32(p))
		}
	}
	roles := []string{"leader of partitions " + cli.Ranges(led)}
	if q, err := m.admin.Quorum(ctx); err == nil && q != nil && q.Leader == id {
		roles = append(roles, "controller")
	}
	var names, coordinated []string
	for _, g := range m.groups {
		names = append(names, g.name)
	}
	for name, c := range m.admin.FindGroupCoordinators(ctx, names...) {
		if c.NodeID == id && c.Err == nil {
			coordinated = append(coordinated, name)
		}
	}
	slices.Sort(coordinated)
	if len(coordinated) > 0 {
		roles = append(roles, "coordinator of "+strings.Join(coordinated, ", "))
	}
	return strings.Join(roles, ", ")
}

// consumerDies kills member b of the group payment.
func (m *clusterDemo) consumerDies(ctx context.Context) error {
	group := m.groups[0]
	if err := waitUntil(ctx, "wait until group "+group.name+" has assigned its partitions", func() (bool, error) { return group.shared(), nil }); err != nil {
		return err
	}
	victim := group.members[1]
	lost := group.owned(victim.name)
	at := time.Now()
	victim.die()
	m.story.tell("KILL member %s of group %s, which has partitions %s", victim.name, group.name, cli.Ranges(lost))
	if err := waitUntil(ctx, "wait for new owners of the partitions of "+victim.name, func() (ok bool, _ error) {
		m.d.Takeovers, ok = group.taken(victim.name, lost, at)
		return ok, nil
	}); err != nil {
		return err
	}
	var all []string
	for _, t := range m.d.Takeovers {
		all = append(all, fmt.Sprintf("%d to %s", t.Partition, t.To))
	}
	m.story.tell("group %s: the partitions of %s moved: %s, after %s (session timeout %s)", group.name, victim.name, strings.Join(all, ", "),
		ms(m.d.Takeovers[len(all)-1].After), demoSession)
	return nil
}

// brokerReturns starts the broker again, and elects the preferred leaders.
func (m *clusterDemo) brokerReturns(ctx context.Context) error {
	id := m.d.Broker
	begin := time.Now()
	if err := m.nodes.Restart(ctx, id); err != nil {
		return err
	}
	m.d.Return.Ready = time.Since(begin)
	if err := waitUntil(ctx, fmt.Sprintf("wait until the replicas of broker %d are in sync", id),
		func() (bool, error) { _, ok, err := m.leaders(ctx); return ok, err }); err != nil {
		return err
	}
	m.d.Return.InSync = time.Since(begin)
	m.story.tell("broker %d runs again: ready after %s, replicas in sync after %s", id, ms(m.d.Return.Ready), ms(m.d.Return.InSync))
	before, _, err := m.leaders(ctx)
	if err != nil {
		return err
	}
	begin = time.Now()
	if _, err := m.admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, nil); err != nil {
		return err
	}
	m.d.Return.Elected = time.Since(begin)
	after, _, err := m.leaders(ctx)
	if err != nil {
		return err
	}
	var moves []string
	for p := range after {
		if before[p] != after[p] {
			moves = append(moves, fmt.Sprintf("%d: %d -> %d", p, before[p], after[p]))
		}
	}
	if len(moves) > 0 {
		m.story.tell("the preferred leaders were elected, partition %s, after %s", strings.Join(moves, ", "), ms(m.d.Return.Elected))
	}
	return nil
}

// prove waits until the groups have processed all orders, and compares their ledgers with the
// acknowledged orders.
func (m *clusterDemo) prove(ctx context.Context) error {
	sent, acknowledged, longest := m.stream.counts()
	m.d.Orders = demoOrders{Sent: sent, Acknowledged: acknowledged, Longest: longest, Refused: m.stream.refused}
	m.story.tell("the producer has stopped: %s sent, %s acknowledged; waiting for the groups", cli.Thousands(sent), cli.Thousands(acknowledged))
	// The ledgers show the missing orders.
	_ = waitUntil(ctx, "wait until the groups have processed all orders", func() (bool, error) {
		for _, g := range m.groups {
			if processed := g.ledger.count(); processed < acknowledged {
				return false, nil
			}
		}
		return true, nil
	})
	if ctx.Err() != nil {
		return ctx.Err()
	}
	ends, err := m.admin.ListEndOffsets(ctx, ordersTopic)
	if err = errors.Join(err, ends.Error()); err != nil {
		return err
	}
	ends.Each(func(o kadm.ListedOffset) { m.d.Orders.InTopic += o.Offset })
	for _, g := range m.groups {
		p := g.ledger.proof(acknowledged)
		p.Group, p.Members = g.name, memberNames(g.members)
		m.d.Groups = append(m.d.Groups, p)
	}
	m.d.evaluate()
	return nil
}

// status returns the last line on a terminal.
func (m *clusterDemo) status() string {
	if m.stream == nil || len(m.groups) < len(demoGroups) {
		return "starting"
	}
	_, acknowledged, _ := m.stream.counts()
	all := []string{cli.Thousands(acknowledged) + " orders"}
	for _, g := range m.groups {
		processed := g.ledger.count()
		all = append(all, g.name+" "+cli.Thousands(processed))
	}
	return strings.Join(all, ", ")
}

// ms formats a duration in milliseconds.
func ms(d time.Duration) string { return fmt.Sprintf("%.0f ms", float64(d.Microseconds())/1000) }
