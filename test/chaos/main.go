// Chaos tests a cluster of three brokers under faults. An order system produces and consumes while
// the nemesis kills and pauses nodes, cuts networks, restarts all nodes and moves partitions. It also
// slows down links and, with root, disks, so that the cluster demotes nodes.
// Afterwards the checker verifies everything that the clients have observed. check.go lists the
// anomalies that it can find.
//
// `make chaos` runs 15 kills with other faults between them. Use KILLS=200 before a release. The
// seed determines all faults and is printed. The reaction of the cluster may still differ between
// runs with the same seed. After a failure, one directory contains the history as JSON lines, the
// logs and the data of the nodes.
//
// With -separate, which is SEPARATE=1 for make, three further nodes are the controllers. The faults hit
// both kinds of nodes.
//
// `chaos transactions` does the same with transactions of three client libraries, see ledger.go. With
// -count it runs very many small transactions, see bulk.go.
//
// `chaos stuck` stops the disk of each node in turn, and limits the waits of the clients, see stuck.go.
//
// `chaos waits` kills leaders, and limits the waits of producers with default settings, see waits.go.
//
// `chaos failover` measures how long a partition has no leader, see failover.go.
package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	topic      = "orders"
	partitions = 6
	period     = 5 * time.Millisecond // time between two orders of a producer
)

// groups have two members each, with different client libraries if they are installed.
var groups = []string{"payment", "inventory", "email", "analytics"}

func main() {
	commands := map[string]func(args []string) error{
		"failover": failover, "transactions": transactions, "stuck": stuck, "waits": waits, "bulk-writers": bulkWriters, "bulk-copier": bulkCopier,
	}
	if len(os.Args) > 1 && commands[os.Args[1]] != nil {
		exit(commands[os.Args[1]](os.Args[2:]))
	}
	f := flag.NewFlagSet("chaos", flag.ExitOnError)
	kills := f.Int("kills", 15, "number of kills; other faults happen between them")
	seed := f.Uint64("seed", uint64(time.Now().UnixNano()), "seed of the faults")
	dir := f.String("dir", filepath.Join("dist", "chaos"), "directory for the files of a failed run")
	s := subjectFlags(f)
	_ = f.Parse(os.Args[1:])
	exit(run(fmt.Sprint("-kills ", *kills), *seed, *dir, s, func(h *history, dir string, say func(string, ...any)) ([]string, error) {
		return runFaults(h, randomFaults(*kills, *seed), dir, s, say)
	}))
}

func exit(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "chaos:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

// client is a client of the order system.
type client interface {
	stopProducing() error
	stopConsuming() error
}

// run calls faults, which returns the anomalies, or an error if it could not continue. It reports
// them, and keeps the files of a failed run. flags are those that repeat the run with the seed.
func run(flags string, seed uint64, dir string, s *subject, faults func(h *history, dir string, say func(string, ...any)) ([]string, error)) error {
	if s.separate {
		flags += " -separate"
	}
	began := time.Now()
	say := func(format string, args ...any) {
		fmt.Printf("%7.2f s  %s\n", time.Since(began).Seconds(), fmt.Sprintf(format, args...))
	}
	say("%s -seed %d", flags, seed)
	dir = filepath.Join(dir, fmt.Sprint(seed))
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	h, err := newHistory(filepath.Join(dir, "history.jsonl"))
	if err != nil {
		return err
	}
	anomalies, err := faults(h, dir, say)
	if err := cmp.Or(err, h.close()); err != nil {
		anomalies = append(anomalies, err.Error())
	}
	if len(anomalies) > 0 {
		return fmt.Errorf("%s\nThe history, the logs and the data are in %s. To repeat the faults, use %s -seed %d",
			strings.Join(anomalies, "\n"), dir, flags, seed)
	}
	return os.RemoveAll(dir)
}

func runFaults(h *history, inject injector, dir string, s *subject, say func(string, ...any)) (anomalies []string, err error) {
	c, err := newCluster(dir, s, true)
	if c != nil {
		defer c.close()
	}
	if err == nil {
		err = c.create(topic, partitions)
	}
	if err != nil {
		return nil, err
	}
	clients, err := startClients(h, c, dir, say)
	if err != nil {
		return nil, err
	}
	watching, stop := context.WithCancel(context.Background())
	defer stop()
	if err := watch(watching, h, c); err != nil {
		return nil, err
	}
	if err := awaitProgress(h); err != nil {
		return nil, err
	}

	members := len(groups) + len(groups)/2*(len(clients)-1)
	if anomalies, err = inject(&nemesis{c: c, h: h, say: say}, len(clients)+members); err != nil {
		return nil, err
	}
	say("stop the producers")
	if err := c.awaitInSync(topic, time.Minute); err != nil {
		return nil, err
	}
	for _, cl := range clients {
		if err := cl.stopProducing(); err != nil {
			return nil, err
		}
	}
	if err := waitFor(2*time.Minute, func() bool { return h.count(sent) == len(clients) }); err != nil {
		return nil, fmt.Errorf("%d of %d producers have ended: %w", h.count(sent), len(clients), err)
	}
	at, high, err := final(c)
	if err != nil {
		return nil, err
	}
	total := 0
	for _, of := range at {
		total += len(of)
	}
	_ = waitFor(2*time.Minute, func() bool { // check reports groups that do not reach the end
		return !slices.ContainsFunc(groups, func(g string) bool { return h.readBy(g) < total })
	})
	for _, cl := range clients {
		if err := cl.stopConsuming(); err != nil {
			anomalies = append(anomalies, err.Error())
		}
	}
	stop()
	for i := range c.nodes {
		if err := c.stop(i); err != nil {
			anomalies = append(anomalies, err.Error())
		}
	}
	anomalies = append(anomalies, check(h.all(), at, groups)...)
	for p, end := range high {
		if err := sameBelow(c.replicaDirs(topic, p), end); err != nil {
			anomalies = append(anomalies, "diverged: "+err.Error())
		}
	}
	say("%d orders sent by %d producers, %d acknowledged, %d stored, %d read by %d groups; %d commits; "+
		"three logs for each of %d partitions compared; %d anomalies",
		ordersMade(h), len(clients), h.count(acked), total, h.count(read), len(groups), h.count(committed), len(high), len(anomalies))
	return anomalies, nil
}

// injector runs the faults of a run, and returns the anomalies that it has seen. actors is the number of
// producers, group members and writers.
type injector func(n *nemesis, actors int) (anomalies []string, err error)

// randomFaults runs all faults that the seed determines. After each, every partition must make progress.
func randomFaults(kills int, seed uint64) injector {
	return func(n *nemesis, _ int) ([]string, error) {
		n.rand = rand.New(rand.NewPCG(seed, seed))
		for _, f := range plan(n.rand, kills) {
			calm := n.between(50*time.Millisecond, 2*time.Second)
			if err := n.inject(f); err != nil {
				return nil, err
			}
			if err := awaitProgress(n.h); err != nil {
				return nil, fmt.Errorf("after %q: %w", f, err)
			}
			time.Sleep(calm)
		}
		n.say("the controllers have logged %d demotions", n.c.demotions())
		return nil, nil
	}
}

func ordersMade(h *history) (n int64) {
	for _, e := range h.all() {
		if e.Kind == sent {
			n += e.Order.Seq
		}
	}
	return n
}

// awaitProgress waits until every partition has acknowledged a new order.
func awaitProgress(h *history) error {
	now := time.Now()
	if err := waitFor(time.Minute, func() bool { return h.ackedSince(now, partitions) }); err != nil {
		return fmt.Errorf("some partition acknowledges nothing: %w", err)
	}
	return nil
}

// waitFor polls until ok returns true.
func waitFor(limit time.Duration, ok func() bool) error {
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(limit); time.Now().Before(deadline); <-tick.C {
		if ok() {
			return nil
		}
	}
	return fmt.Errorf("not within %s", limit)
}

func cache() string {
	if dir, err := os.UserCacheDir(); err == nil {
		return filepath.Join(dir, "millrace-compat")
	}
	return ""
}

// kafkaJars returns the class path of Kafka and its Java clients, which test/compat/setup.sh
// installs.
func kafkaJars() string { return filepath.Join(cache(), "kafka-4.4.0", "lib", "*") }

// startClients starts the order system. It has up to three producers and two members in each group,
// depending on the installed client libraries.
func startClients(h *history, c *cluster, dir string, say func(string, ...any)) (clients []client, err error) {
	f, err := startFranz(h, c, period, groups...)
	if err != nil {
		return nil, err
	}
	programs, err := startPrograms(h, c, dir, groups[:2], groups[2:], say)
	return append([]client{f}, programs...), err
}

// startPrograms starts the clients of librdkafka and Java, if they are installed, as members of these
// groups. A program without groups is only a producer, with the default settings of its library.
func startPrograms(h *history, c *cluster, dir string, ofPython, ofJava []string, say func(string, ...any)) (clients []client, err error) {
	arguments := append([]string{strings.Join(c.at.Clients, ","), topic, fmt.Sprint(period.Milliseconds())}, ofPython...)
	if python := filepath.Join(cache(), "clients-python", "bin", "python3"); exists(python) {
		p, err := startProgram(h, "librdkafka", append([]string{python, filepath.Join("test", "chaos", "clients", "shop.py")}, arguments...)...)
		if err != nil {
			return nil, err
		}
		clients = append(clients, p)
	} else {
		say("SKIPPED: librdkafka, because %s is missing; install it with test/compat/setup.sh", python)
	}
	if complete := filepath.Join(cache(), "kafka-4.4.0", ".complete"); exists(complete) {
		classes := filepath.Join(dir, "classes")
		build := exec.CommandContext(context.Background(), "javac", "-nowarn", "-d", classes,
			"-cp", kafkaJars(), filepath.Join("test", "chaos", "clients", "Shop.java"))
		if out, err := build.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("javac: %w\n%s", err, out)
		}
		arguments = append(arguments[:3:3], ofJava...)
		argv := []string{"java", "-Xmx200m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
			"-Dorg.slf4j.simpleLogger.defaultLogLevel=off", "-cp", classes + ":" + kafkaJars(), "Shop"}
		p, err := startProgram(h, "java", append(argv, arguments...)...)
		if err != nil {
			return nil, err
		}
		clients = append(clients, p)
	} else {
		say("SKIPPED: the Java client, because %s is missing; install it with test/compat/setup.sh", complete)
	}
	return clients, nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
