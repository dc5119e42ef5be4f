//go:build compat

package compat

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/wait"
)

// This is the typical use of Kafka on a single node. A topic with three partitions contains the
// orders of many customers. Four groups read all of them while consumers are killed, stopped and
// idle.

const partitions = 3

// replays reads a topic from its start with three client libraries. It returns the hash of all
// records with their positions and times, by library.
func replays(t *testing.T, addr, topic string, n int) map[string]string {
	t.Helper()
	sum := func(lines []string) string {
		slices.Sort(lines)
		return fmt.Sprintf("%d records, sha256 %x", len(lines), sha256.Sum256([]byte(strings.Join(lines, "\n"))))
	}
	var javas, kcats bytes.Buffer
	run(t, limit, nil, &javas, java(kafkaJars, "org.apache.kafka.tools.consumer.ConsoleConsumer", "--bootstrap-server", addr, "--topic", topic, "--from-beginning",
		"--max-messages", itoa(n), "--timeout-ms", "30000", "--formatter-property", "print.partition=true", "--formatter-property", "print.offset=true",
		"--formatter-property", "print.timestamp=true", "--formatter-property", "print.key=true")...)
	run(t, limit, nil, &kcats, "kcat", "-C", "-b", addr, "-t", topic, "-o", "beginning", "-e", "-q", "-f", `CreateTime:%T\tPartition:%p\tOffset:%o\t%k\t%s\n`)
	var kgos []string
	c := connect(t, addr, kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	for len(kgos) < n && ctx.Err() == nil {
		c.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			kgos = append(kgos, fmt.Sprintf("CreateTime:%d\tPartition:%d\tOffset:%d\t%s\t%s", r.Timestamp.UnixMilli(), r.Partition, r.Offset, r.Key, r.Value))
		})
	}
	split := func(b *bytes.Buffer) []string { return strings.Split(strings.TrimSuffix(b.String(), "\n"), "\n") }
	return map[string]string{"java": sum(split(&javas)), "kcat": sum(split(&kcats)), "franz-go": sum(kgos)}
}

// picture is a topic with orders, the shops that send them, and the groups that read them.
type picture struct {
	addr, topic string
	admin       *kadm.Client
	start       time.Time
	shops       []*shop
	sold        int
	groups      []*readers
}

func newPicture(t *testing.T, addr string, shops ...string) *picture {
	t.Helper()
	p := &picture{addr: addr, topic: fresh(t, addr, "orders", partitions), admin: kadm.NewClient(connect(t, addr)), start: time.Now()}
	for _, name := range shops {
		p.shops = append(p.shops, &shop{name: name})
	}
	return p
}

func (p *picture) group(name string, members ...way) *readers {
	g := &readers{name: name + strings.TrimPrefix(p.topic, "orders"), topic: p.topic, addr: p.addr, ways: members, records: map[int32]map[int64]string{}}
	p.groups = append(p.groups, g)
	return g
}

// sell sends the given number of orders from each shop.
func (p *picture) sell(t *testing.T, each int) {
	t.Helper()
	send(t, p.addr, p.topic, p.shops, each)
	p.sold += each * len(p.shops)
}

// all waits until every group has read all orders.
func (p *picture) all(t *testing.T, part string) {
	t.Helper()
	for _, g := range p.groups {
		wait.For(t, g.name+" has read all", func() bool { return g.count() == p.sold })
	}
	t.Logf("%s: done at %.1f s", part, time.Since(p.start).Seconds())
}

// check checks the records of each group after all members have stopped.
func (p *picture) check(t *testing.T, lost map[*readers][]reread) {
	t.Helper()
	ends, err := p.admin.ListEndOffsets(t.Context(), p.topic)
	if err != nil {
		t.Fatal(err)
	}
	end := map[int32]int64{}
	ends.Each(func(o kadm.ListedOffset) { end[o.Partition] = o.Offset })
	for _, g := range p.groups {
		g.check(t, end, lost[g])
		g.mu.Lock()
		checkOrders(t, g.records, p.shops)
		if !maps.EqualFunc(g.records, p.groups[0].records, maps.Equal) {
			t.Errorf("%s and %s have read different bytes", g.name, p.groups[0].name)
		}
		g.mu.Unlock()
	}
}

func TestPicture(t *testing.T) {
	t.Parallel()
	p := newPicture(t, startBroker(t), "java", "kcat", "kgo")
	payment, inventory := p.group("payment", javaWay, javaWay, javaWay), p.group("inventory", kcatWay, kcatWay, kcatWay)
	email := p.group("email", kgoWay, kgoWay, kgoWay)
	// three libraries in one group, and one member more than partitions
	p.group("analytics", kgoWay, kcatWay, javaWay, kgoWay)

	// Members join while orders arrive.
	for _, g := range p.groups {
		g.begin(t, "first")
	}
	p.sell(t, 2_200)
	for _, g := range p.groups {
		g.settled(t, len(g.ways)-partitions)
	}
	p.all(t, "joining")

	// One member of each group is killed while orders arrive. In three groups its partition goes to
	// the other two members, and in the fourth to the idle member.
	lost := map[*readers][]reread{}
	var mu sync.Mutex
	var kills sync.WaitGroup
	for _, g := range p.groups {
		kills.Go(func() {
			l := g.kill(t, p.admin)
			mu.Lock()
			lost[g] = l
			mu.Unlock()
		})
	}
	p.sell(t, 1_200)
	kills.Wait()
	for _, g := range p.groups {
		g.settled(t, 0)
	}
	p.sell(t, 1_200)
	p.all(t, "a kill")

	// All members of three groups are stopped, in two of them while orders arrive. Other members
	// continue at the same position. kcat must be idle for this, because it commits records that it
	// has not printed when it is stopped.
	var stops sync.WaitGroup
	for _, g := range []*readers{payment, email} {
		stops.Go(func() {
			g.busy(t, 100)
			g.stop(t)
		})
	}
	p.sell(t, 1_000)
	stops.Wait()
	wait.For(t, inventory.name+" has read all", func() bool { return inventory.count() == p.sold })
	inventory.stop(t)
	for _, g := range []*readers{payment, inventory, email} {
		g.begin(t, "later")
	}
	p.sell(t, 1_000)
	p.all(t, "a stop")
	p.check(t, lost)

	// Each library reads identical data again.
	first := replays(t, p.addr, p.topic, p.sold)
	for name, again := range replays(t, p.addr, p.topic, p.sold) {
		if again != first["java"] || first[name] != first["java"] {
			t.Errorf("replay by %s: %s, then %s; by java: %s", name, first[name], again, first["java"])
		}
	}
}

// TestPictureBrokerIsKilled kills and restarts the broker three times while orders arrive.
// Producers and members continue without a rebalance or an operator, and no record is lost or
// duplicated. kcat is not used, because it ends with its only broker.
func TestPictureBrokerIsKilled(t *testing.T) {
	if bootstrap != "" {
		t.Skip("the broker is not ours")
	}
	t.Parallel()
	broker := startMillrace(t, t.TempDir())
	p := newPicture(t, broker.Kafka, "java", "kgo")
	p.group("payment", javaWay, javaWay, javaWay)
	p.group("email", kgoWay, kgoWay, kgoWay)
	for _, g := range p.groups {
		g.begin(t, "first")
	}
	p.sell(t, 1_000)
	for _, g := range p.groups {
		g.settled(t, 0)
	}
	p.all(t, "joining")
	for range 3 {
		var kill sync.WaitGroup
		kill.Go(func() {
			p.groups[0].busy(t, 100)
			broker.Command = append(broker.Command, "--port", itoa(broker.Port()))
			broker.KillAndRestart()
		})
		p.sell(t, 3_000)
		kill.Wait()
		p.all(t, "a kill of the broker")
	}
	p.check(t, nil)
}
