package e2e

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/certtest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/tools/brokerproc"
)

// fleet is a secure cluster of up to five nodes, which the test operates with commands alone. Its
// maps are by node id. Nodes 3 and 5 have two disks.
type fleet struct {
	brokertest.Tool
	at     brokerproc.Cluster
	root   string
	nodes  map[int]*broker
	voters string // the setting that names the voters
	keeper int    // the node with the key of the authority
	login  []kgo.Opt
	common []string // further settings of all nodes
}

func (f *fleet) disks(id int) []string {
	dirs := []string{filepath.Join(f.root, fmt.Sprint("node", id))}
	if id == 3 || id == 5 {
		dirs = append(dirs, dirs[0]+"b")
	}
	return dirs
}

// prepare returns a node with the options that a later start does not remember.
func (f *fleet) prepare(id int, flags ...string) *broker {
	b := newBroker(f.T, flags...)
	b.Set("log.dirs="+strings.Join(f.disks(id), ","), "millrace.admin.listener=off", fmt.Sprint("offsets.topic.num.partitions=", effort.Pick(4, 50)))
	b.Set(f.common...)
	f.nodes[id] = b
	return b
}

// launchNew starts a node on an empty directory. All nodes but the first one need a token.
func (f *fleet) launchNew(id int) {
	flags := []string{"--secure"}
	if id != f.keeper {
		wait.ForNoError(f.T, "a token", func() error {
			token, said, code := commands(f.T).Run("", "cluster", "join-token", "--data-dir", f.disks(f.keeper)[0], "-o", "token")
			flags = []string{"--join", strings.TrimSpace(token)}
			return errorUnless(code == 0 && said == "", "exit code %d, %s", code, said)
		})
	}
	b := f.prepare(id, flags...)
	b.Set(fmt.Sprint("node.id=", id), f.voters, "listeners=SASL_SSL://"+f.at.Clients[id-1]+",CONTROLLER://"+f.at.Controllers[id-1])
	b.Start()
}

// restart starts a node that has run before. It remembers its id, its listeners and the voters.
func (f *fleet) restart(id int, settings ...string) {
	f.prepare(id).Set(settings...).StartAndAwait()
}

func newFleet(t *testing.T, settings ...string) *fleet {
	at := brokertest.Addresses(t, 5)
	f := &fleet{Tool: commands(t), at: at, root: t.TempDir(), nodes: map[int]*broker{}, keeper: 1, common: settings}
	f.voters = fmt.Sprintf("controller.quorum.voters=1@%s,2@%s,3@%s", at.Controllers[0], at.Controllers[1], at.Controllers[2])
	f.grow(1, 2, 3)
	_, password, _ := strings.Cut(strings.TrimSpace(testfile.Read(t, f.disks(1)[0], "millrace-secure-users")), ":")
	roots := certtest.Roots(t, f.disks(1)[0], "millrace-secure-ca.pem")
	f.login = []kgo.Opt{kgo.DialTLSConfig(&tls.Config{RootCAs: roots}), kgo.SASL(scram.Auth{User: "admin", Pass: password}.AsSha512Mechanism())}
	config := testfile.Temp(t, "client.properties", testfile.Read(t, f.disks(1)[0], "client.properties"))
	f.Tool = f.With("-b", strings.Join(at.Clients, ","), "--command-config", config)
	return f
}

func (f *fleet) grow(ids ...int) {
	for _, id := range ids {
		f.launchNew(id)
	}
	for _, id := range ids {
		f.nodes[id].AwaitReady()
	}
}

// stuck starts a command whose throttle is far below the load, and returns when partitions move.
// signal sends a signal to the command and returns its exit code.
func (f *fleet) stuck(line string) (signal func(syscall.Signal) int) {
	f.T.Helper()
	process, end := f.Begin(line + " --yes --throttle 1kB/s")
	f.Until(0, "cluster move --list", "orders")
	f.Until(0, "config get brokers", "follower.replication.throttled.rate")
	return func(s syscall.Signal) int {
		if err := process.Signal(s); err != nil {
			f.T.Fatal(err)
		}
		_, _, code := end()
		return code
	}
}

// interrupt sends a signal to a stuck command, and returns its exit code.
func (f *fleet) interrupt(line string, s syscall.Signal) int { return f.stuck(line)(s) }

// expectQuiet checks that no move and no throttle is left.
func (f *fleet) expectQuiet() {
	f.T.Helper()
	f.Until(0, "cluster move --list", "no partition is being moved")
	wait.ForNoError(f.T, "the end of the throttle", func() error {
		rates, _ := f.Try(0, "config get brokers")
		lists, err := f.Try(0, "config get topic/orders")
		return errorUnless(err == nil && !strings.Contains(rates+lists, "throttled"), "%s%s", rates, lists)
	})
}

// expectEven checks the replicas of the nodes, and that the voters are these.
func (f *fleet) expectEven(nodes int, voters ...int) {
	f.T.Helper()
	wait.ForNoError(f.T, "an even cluster", func() error {
		output, err := f.Try(0, "cluster info -o json")
		var info struct {
			Quorum  struct{ Voters, Observers []struct{ ID int } }
			Brokers []struct{ Replicas int }
		}
		if err != nil || json.Unmarshal([]byte(output), &info) != nil {
			return fmt.Errorf("%s", output)
		}
		var ids, replicas []int
		for _, v := range info.Quorum.Voters {
			ids = append(ids, v.ID)
		}
		for _, b := range info.Brokers {
			replicas = append(replicas, b.Replicas)
		}
		return errorUnless(slices.Equal(ids, voters) && len(replicas) == nodes && len(ids)+len(info.Quorum.Observers) == nodes && slices.Max(replicas)-slices.Min(replicas) <= 1, "%s", output)
	})
}

// A secure cluster under load grows from three nodes to five, loses two of its founders, gets a new
// disk, and is restarted. In the second case commands and nodes are killed in the middle of the steps.
func TestAClusterOutlivesItsFounders(t *testing.T) {
	t.Parallel()
	effort.OnlyFull(t, "it tells in one long story what shorter tests check step by step")
	t.Run("undisturbed", func(t *testing.T) { outliveFounders(t, false) })
	t.Run("with kills", func(t *testing.T) { outliveFounders(t, true) })
}

// Both commands plan to hand their vote to node 4.
func TestTwoVotersLeaveAtOnce(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "broker.session.timeout.ms=30000") // an observer that a busy machine has fenced gets no vote
	f.grow(4, 5)
	f.expectEven(5, 1, 2, 3)
	var commands sync.WaitGroup
	for _, id := range []string{"1", "2"} {
		commands.Go(func() {
			if _, err := f.Try(0, "cluster decommission --yes "+id); err != nil {
				t.Error(err)
			}
		})
	}
	commands.Wait()
	f.expectEven(3, 3, 4, 5)
}

func outliveFounders(t *testing.T, kills bool) {
	const partitions = 6
	f := newFleet(t, brokertest.NoDemotion)
	f.Must(0, fmt.Sprint("topic create orders -c retention.ms=7d -p ", partitions))
	// Each retry of the producer may cost a TLS handshake and a login.
	const pause = 200 * time.Millisecond
	options := append(slices.Clone(f.login), kgo.RetryBackoffFn(func(int) time.Duration { return pause }), kgo.MetadataMinAge(pause), kgo.ProducerLinger(effort.Pick(pause, 0)))
	s := newStream(t, kgo.SeedBrokers(f.at.Clients...), "orders", partitions, effort.Pick(50, 300), options...)
	flowing := func() {
		now := time.Now()
		for p := range int32(partitions) {
			s.since(p, now)
		}
	}
	flowing()
	f.Must(0, "consume orders -g readers -o start -n 3")
	f.Must(1, "cluster decommission 1 --yes", "no other node can take")

	f.grow(4, 5)
	f.Must(2, "cluster rebalance", "0 -> ", "nothing was moved")
	if kills {
		f.Until(0, "doctor --only cluster", "millrace cluster rebalance")
		if code := f.interrupt("cluster rebalance", syscall.SIGINT); code != 130 {
			t.Errorf("exit code %d after Ctrl-C", code)
		}
		f.expectQuiet()
		f.interrupt("cluster rebalance", syscall.SIGKILL)
		f.Must(0, "cluster rebalance --cancel", "cancelled", "removed the throttle")
		f.expectQuiet()
		// The command outlives a source and a target of its copies, and is then killed itself.
		signal := f.stuck("cluster rebalance")
		for _, id := range []int{1, 4} {
			f.nodes[id].Kill()
			flowing()
			f.restart(id)
		}
		if code := signal(syscall.SIGKILL); code != -1 {
			t.Errorf("the command has ended with %d while nodes restarted", code)
		}
		f.Must(0, "cluster rebalance --dry-run", "in progress", "the throttle of an earlier command")
	}
	f.Must(0, "cluster rebalance --yes --throttle 10MB/s", "the cluster is balanced: copied")
	f.expectEven(5, 1, 2, 3)
	f.expectQuiet()
	f.Must(0, "cluster rebalance --dry-run -o json", `"moves": []`, `"disk_moves": []`)

	// Node 1 leaves while it runs. Its key of the authority goes to node 3.
	if kills {
		f.interrupt("cluster decommission 1", syscall.SIGKILL)
		f.Must(0, "cluster decommission 1 --cancel", "removed the cordon")
		f.expectQuiet()
		f.interrupt("cluster decommission 1", syscall.SIGKILL)
		f.nodes[1].Kill()
		f.restart(1)
		f.Must(0, "topic create meanwhile -p 5")
		f.Until(0, "cluster partitions -t meanwhile", "meanwhile")
		if rows := f.Must(0, "cluster partitions -t meanwhile --leader 1"); strings.Contains(rows, "meanwhile") {
			t.Errorf("a leaving node gets new partitions:\n%s", rows)
		}
	}
	f.Must(0, "cluster decommission 1 --yes --throttle off", "node 1 has left the cluster, and may be switched off")
	wait.For(t, "the end of node 1", func() bool { return strings.Contains(f.nodes[1].Log(), "switch it off") })
	const key = "millrace-secure-authority.pem"
	testfile.Write(t, filepath.Join(f.disks(3)[0], key), testfile.Read(t, f.disks(1)[0], key))
	f.keeper = 3
	f.nodes[1].Stop()
	// A decommission moves only the replicas of its node. Another node stays short of replicas if it
	// has most of these partitions already.
	f.Must(0, "cluster rebalance --yes")
	f.expectEven(4, 2, 3, 4)
	flowing()

	// Node 2 dies, and leaves then.
	f.nodes[2].Kill()
	f.Until(3, "cluster restart-check 3", "would lose its majority", "would refuse records")
	f.Must(1, "cluster voter remove 3", "no majority")
	f.Must(1, "cluster rebalance --yes", "node 2 is down")
	f.Until(0, "doctor --only cluster", "no heartbeats from broker 2", "millrace cluster decommission 2")
	if kills {
		f.interrupt("cluster decommission 2", syscall.SIGKILL)
	}
	f.Must(0, "cluster decommission 2 --yes --throttle 10MB/s", "node 2 has left the cluster")
	f.expectEven(3, 3, 4, 5)
	f.expectQuiet()
	flowing()

	// All nodes restart with the present voters in their settings.
	f.voters = fmt.Sprintf("controller.quorum.voters=3@%s,4@%s,5@%s", f.at.Controllers[2], f.at.Controllers[3], f.at.Controllers[4])
	f.Must(0, "cluster health", "names 1,2,3")
	for id := 3; id <= 5; id++ {
		f.Must(0, fmt.Sprintf("cluster restart-check %d --wait 80s", id))
		f.nodes[id].Stop()
		f.restart(id, f.voters)
	}
	flowing()

	// Node 4 loses its only disk.
	f.Until(0, "cluster health")
	f.nodes[4].Kill()
	if err := os.RemoveAll(f.disks(4)[0]); err != nil {
		t.Fatal(err)
	}
	f.Must(0, "cluster voter remove 4", "the voters are 3,5")
	f.grow(4)
	f.Must(0, "cluster voter add 4", "the voters are 3,4,5")
	f.Until(0, "cluster health")

	// Node 5 loses its second disk, and all nodes stop at once. A clean stop without a quorum takes
	// many seconds, so the quick level kills them.
	for id := 3; id <= 5; id++ {
		if effort.Pick(true, kills) {
			f.nodes[id].Kill()
		} else {
			f.nodes[id].Stop()
		}
	}
	if err := os.RemoveAll(f.disks(5)[1]); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(f.disks(5)[1], 0o700); err != nil {
		t.Fatal(err)
	}
	for id := 3; id <= 5; id++ {
		f.prepare(id).Start()
	}
	for id := 3; id <= 5; id++ {
		f.nodes[id].AwaitReady()
	}
	flowing()
	f.Until(0, "cluster health")
	f.Must(0, "cluster rebalance --yes")
	f.expectEven(3, 3, 4, 5)
	s.end()
	verify(t, f.nodes[4], "orders", s.sent, true, f.login...)
	f.Must(0, "group describe readers", "orders")
}
