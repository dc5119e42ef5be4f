package e2e

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/concurrent"
	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/certtest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
)

// proxiedCluster has the topic t. Its listener PATH is reached through one proxy for each node.
type proxiedCluster struct {
	*brokertest.Cluster
	paths           []*pathProxy
	direct, proxied brokertest.Tool
	flags           []string // those of proxied
}

func startProxiedCluster(t *testing.T, nodes, partitions int, protocol string, settings ...string) *proxiedCluster {
	t.Helper()
	c := &proxiedCluster{Cluster: brokertest.NewCluster(t, binary.Path(t), make([]string, nodes), brokertest.NoDemotion, "group.initial.rebalance.delay.ms=0")}
	c.Set(settings...)
	if protocol == "SSL" {
		authority := certtest.NewAuthority(t)
		c.Set("ssl.keystore.type=PEM", "ssl.keystore.location="+authority.Keystore("node.pem", "node", "127.0.0.1"))
		c.flags = []string{"--tls-ca", authority.File}
	}
	for i, n := range c.Nodes {
		host, _, _ := strings.Cut(c.At.Controllers[i], ":")
		behind := brokertest.FreeAddresses(t, host, host, host)
		behind = slices.DeleteFunc(behind, func(a string) bool { return a == c.At.Clients[i] || a == c.At.Controllers[i] })
		c.paths = append(c.paths, startPathProxy(t, behind[0]))
		n.Set(c.At.Settings(i)[1]+",PATH://"+behind[0], "advertised.listeners=PLAINTEXT://"+c.At.Clients[i]+",PATH://"+c.paths[i].address(),
			"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,PATH:"+protocol)
		c.flags = append(c.flags, "-b", c.paths[i].address())
	}
	brokertest.StartAll(c.Nodes...)
	tool := brokertest.Tool{T: t, Program: binary.Path(t)}
	c.direct, c.proxied = tool.With("-b", strings.Join(c.At.Clients, ",")), tool.With(c.flags...)
	c.direct.Until(0, fmt.Sprintf("topic create t -p %d -r %d", partitions, nodes))
	c.AwaitInSync(kadm.NewClient(c.Client()), "t")
	return c
}

// kilobyteLines returns lines of 1,000 bytes with the numbers from first to before end as their
// keys.
func kilobyteLines(first, end int) string {
	var lines strings.Builder
	for i := first; i < end; i++ {
		fmt.Fprintf(&lines, "%07d:%0991d\n", i, 0)
	}
	return lines.String()
}

// countKeys returns how many of the numbers below end the printed keys lack, and how many they
// repeat.
func countKeys(printed string, end int) (missing, repeated int) {
	seen := map[string]bool{}
	keys := strings.Fields(printed)
	for _, key := range keys {
		seen[key[:min(len(key), 7)]] = true
	}
	return end - len(seen), len(keys) - len(seen)
}

func (c *proxiedCluster) wantStored(end int) {
	c.T.Helper()
	keys, _ := c.direct.Succeed("", "consume", "t", "-e", "-f", `%k\n`)
	if missing, repeated := countKeys(keys, end); missing != 0 || repeated != 0 {
		c.T.Errorf("of %d lines %d are missing, and %d are repeated", end, missing, repeated)
	}
}

// pipedCommand is a command whose input and output the test controls.
type pipedCommand struct {
	*exec.Cmd
	input  io.WriteCloser
	output *bufio.Scanner
	stderr *os.File
}

func (c *proxiedCluster) startPiped(line string) *pipedCommand {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), 2*wait.Limit)
	c.T.Cleanup(cancel)
	p := &pipedCommand{Cmd: exec.CommandContext(ctx, c.proxied.Program, slices.Concat(strings.Fields(line), c.flags)...)}
	var err error
	if p.stderr, err = os.Create(filepath.Join(c.T.TempDir(), "stderr")); err != nil {
		c.T.Fatal(err)
	}
	defer p.stderr.Close()
	p.Stderr = p.stderr
	p.input, _ = p.StdinPipe() // Start fails, too
	output, _ := p.StdoutPipe()
	p.output = bufio.NewScanner(output)
	if err := p.Start(); err != nil {
		c.T.Fatal(err)
	}
	return p
}

// read returns the next lines of the output. A negative count means all.
func (p *pipedCommand) read(count int) string {
	var lines strings.Builder
	for ; count != 0 && p.output.Scan(); count-- {
		lines.WriteString(p.output.Text() + "\n")
	}
	return lines.String()
}

// said returns what the command has written to stderr so far.
func (p *pipedCommand) said() string {
	text, _ := os.ReadFile(p.stderr.Name()) // the caller misses its text
	return string(text)
}

func (p *pipedCommand) wantEnd(t *testing.T, exit int, text string) {
	t.Helper()
	_ = p.Wait() // the exit code says the same
	if p.ProcessState.ExitCode() != exit || !strings.Contains(p.said(), text) {
		t.Errorf("%v: %v, want exit code %d and %q\n%s", p.Args[1:], p.ProcessState, exit, text, p.said())
	}
}

// Each transfer takes longer than the timeout. The full sizes run with the default timeouts.
func TestSlowPathsAreNoTimeouts(t *testing.T) {
	t.Parallel()
	rate := effort.Pick[int64](300_000, 1_000_000)
	timeout := effort.Pick([]string{"--timeout", "4s"}, nil)
	produced, stored := effort.Pick(2400, 60_000), effort.Pick(2000, 24_000)
	run := func(name, protocol string, test func(*proxiedCluster)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startProxiedCluster(t, 1, 24, protocol)
			c.proxied = c.proxied.With(timeout...)
			test(c)
		})
	}
	for protocol, acks := range effort.Pick(map[string]string{"SSL": "all"}, map[string]string{"SSL": "all", "PLAINTEXT": "1"}) {
		run("produce over "+protocol, protocol, func(c *proxiedCluster) {
			c.paths[0].rate.Store(rate)
			c.proxied.Succeed(kilobyteLines(0, produced), "produce", "t", "-K", ":", "--acks", acks)
			c.wantStored(produced)
		})
		run("consume over "+protocol, protocol, func(c *proxiedCluster) {
			c.direct.Succeed(kilobyteLines(0, stored), "produce", "t", "-K", ":")
			c.paths[0].rate.Store(rate)
			keys, said := c.proxied.Succeed("", "consume", "t", "-e", "-f", `%k\n`)
			if missing, repeated := countKeys(keys, stored); missing != 0 || repeated != 0 || said != "" {
				c.T.Errorf("%d records are missing, and %d are repeated\n%s", missing, repeated, said)
			}
		})
	}
	// The queue delays each response by more than a quarter of the timeout.
	run("a member behind a long queue", "PLAINTEXT", func(c *proxiedCluster) {
		c.direct.Succeed(kilobyteLines(0, 150), "produce", "t", "-K", ":")
		c.paths[0].rate.Store(10_000)
		keys, said := c.proxied.Succeed("", "consume", "t", "-g", "g", "--protocol", "consumer", "-e", "-f", `%k\n`, "--timeout", "4s")
		if missing, repeated := countKeys(keys, 150); missing != 0 || repeated != 0 || said != "" {
			c.T.Errorf("%d records are missing, and %d are repeated\n%s", missing, repeated, said)
		}
	})
	// Two round trips take more than half of the timeout.
	run("an idle member far away", "PLAINTEXT", func(c *proxiedCluster) {
		c.direct.Succeed("first\n", "produce", "t")
		c.paths[0].delay.Store(int64(300 * time.Millisecond)) // after a quick handshake, 1 s of silence would end a connection
		member := c.startPiped("consume t -g g --protocol consumer -n 2 --timeout 4s")
		member.read(1)
		c.paths[0].delay.Store(int64(550 * time.Millisecond))
		time.AfterFunc(14*time.Second, func() { _ = member.Process.Signal(os.Interrupt) }) // fails if the member has ended
		member.read(-1)
		member.wantEnd(c.T, 130, "")
	})
	t.Run("the ages of many groups beside a stopped broker", func(t *testing.T) {
		t.Parallel()
		c := startProxiedCluster(t, 3, 1, "PLAINTEXT", "offsets.topic.num.partitions=2")
		c.direct.Succeed("unread\n", "produce", "t", "-p", "0")
		var offsets kadm.Offsets
		offsets.AddOffset("t", 0, 0, -1)
		admin := kadm.NewClient(c.Client())
		commit := func(i int) error { return admin.CommitAllOffsets(c.T.Context(), fmt.Sprint(i), offsets) }
		wait.ForNoError(c.T, "the first commit", func() error { return commit(0) })
		if err := concurrent.Each(9000, 64, commit); err != nil {
			c.T.Fatal(err)
		}
		c.Nodes[2].Stop() // its proxy stays among the seeds, and closes each connection
		c.direct.Until(0, "group lag 8998 8999 --max-lag 1")
		for _, path := range c.paths {
			path.rate.Store(300_000) // each report arrives within the timeout, but not all of them
		}
		if out := c.proxied.Must(0, "group lag -o json --timeout 4s"); strings.Contains(out, `"age_ms": null`) {
			c.T.Errorf("%d ages are missing", strings.Count(out, `"age_ms": null`))
		}
	})
	run("one large record", "PLAINTEXT", func(c *proxiedCluster) {
		c.direct.Must(0, "topic create large -p 1 -c max.message.bytes=4000000")
		file := filepath.Join(c.T.TempDir(), "record")
		if err := os.WriteFile(file, make([]byte, 2_500_000), 0o600); err != nil {
			c.T.Fatal(err)
		}
		c.paths[0].rate.Store(rate)
		c.proxied.Must(0, "produce large "+file)
	})
	for _, command := range []string{"backup", "log mirror --exit --data-dir"} {
		run(command, "PLAINTEXT", func(c *proxiedCluster) {
			c.direct.Succeed(kilobyteLines(0, stored), "produce", "t", "-K", ":")
			c.paths[0].rate.Store(rate)
			c.proxied.Must(0, command+" "+c.T.TempDir(), "copied")
		})
	}
	// A quota allows a burst of 10 s, so the quick sizes cause a throttle of about 10 s.
	run("quotas", "PLAINTEXT", func(c *proxiedCluster) {
		quota, lines := effort.Pick(100_000, 1_000_000), effort.Pick(2000, 60_000)
		c.direct.Must(0, fmt.Sprintf("quota set --client-id millrace-cli producer_byte_rate=%d consumer_byte_rate=%d", quota, quota))
		producer := c.startPiped("produce t -K : " + strings.Join(timeout, " "))
		_, _ = io.WriteString(producer.input, kilobyteLines(0, lines)) // the exit code tells the result
		admin := kadm.NewClient(c.Client())
		wait.For(c.T, "the first lines", func() bool {
			ends, _ := admin.ListEndOffsets(c.T.Context(), "t")
			sum := 0
			ends.Each(func(o kadm.ListedOffset) { sum += int(o.Offset) })
			return sum >= 2000
		})
		_, _ = io.WriteString(producer.input, kilobyteLines(lines, lines+10))
		producer.input.Close()
		producer.wantEnd(c.T, 0, "")
		c.direct = c.proxied
		c.wantStored(lines + 10)
	})
}

// The host leads a third of the partitions, and coordinates the group.
func TestCommandsGoOnWhenAHostVanishes(t *testing.T) {
	t.Parallel()
	for _, protocol := range effort.Pick([]string{"classic"}, []string{"classic", "consumer", "share"}) {
		t.Run(protocol, func(t *testing.T) {
			t.Parallel()
			c := startProxiedCluster(t, 3, 6, "PLAINTEXT")
			const half = 300
			producer := c.startPiped("produce t -K :")
			member := c.startPiped(`consume t -g g -f %k\n --protocol ` + protocol)
			_, _ = io.WriteString(producer.input, kilobyteLines(0, half)) // the exit code tells the result
			printed := member.read(half)
			coordinator := kadm.NewClient(c.Client()).FindGroupCoordinators(t.Context(), "g")["g"]
			if coordinator.Err != nil {
				t.Fatal(coordinator.Err)
			}
			c.paths[coordinator.NodeID-1].vanish()
			c.Nodes[coordinator.NodeID-1].Kill()
			_, _ = io.WriteString(producer.input, kilobyteLines(half, 2*half))
			producer.input.Close()
			producer.wantEnd(t, 0, "")
			for missing := half; missing > 0 && !t.Failed(); missing, _ = countKeys(printed, 2*half) {
				line := member.read(1)
				if line == "" {
					break
				}
				printed += line
			}
			_ = member.Process.Signal(os.Interrupt) // fails if the member has ended, which wantEnd reports
			member.read(-1)
			member.wantEnd(t, 130, "")
			c.wantStored(2 * half)
		})
	}
}

// One node keeps responding, but cannot become the coordinator without a quorum.
func TestOnlyAMemberWithAnEndGivesUpItsCoordinator(t *testing.T) {
	t.Parallel()
	for _, protocol := range effort.Pick([]string{"classic"}, []string{"classic", "consumer"}) {
		t.Run(protocol, func(t *testing.T) {
			t.Parallel()
			c := startProxiedCluster(t, 3, 1, "PLAINTEXT", "offsets.topic.num.partitions=1")
			c.flags = []string{"-b", strings.Join(c.At.Clients, ","), "--timeout", "4s", "--protocol", protocol}
			c.direct.Succeed("first\n", "produce", "t")
			idle, counting := c.startPiped("consume t -g idle"), c.startPiped("consume t -g counting -n 2")
			idle.read(1)
			counting.read(1)
			c.direct.Until(0, "group lag idle", "lag 0")
			// This member blocks on its output, so it has offsets to commit during the outage.
			c.direct.Must(0, "topic create large -p 1")
			// All lines are one record, because the lines of a second fetch would wait for the commit.
			brokertest.Produce(t, c.Client(), &kgo.Record{Topic: "large", Value: []byte(strings.TrimSpace(kilobyteLines(0, 300)))})
			committing := c.startPiped("consume large -g committing")
			interrupted := c.startPiped("consume large -g interrupted")
			committing.read(1)
			interrupted.read(1)
			coordinator := int(kadm.NewClient(c.Client()).FindGroupCoordinators(t.Context(), "idle")["idle"].NodeID) - 1
			away := []int{coordinator, (coordinator + 1) % 3}
			for _, i := range away {
				c.Nodes[i].Kill()
			}
			committing.read(299)
			interrupted.read(299)
			wait.For(t, "a failed commit", func() bool { return strings.Contains(interrupted.said(), "waiting for it") })
			_ = interrupted.Process.Signal(os.Interrupt) // fails if the member has ended, which wantEnd reports
			interrupted.wantEnd(t, 130, `the commit has failed: group "interrupted" has had no coordinator for 4s`)
			counting.wantEnd(t, 5, "has had no coordinator for 4s")
			c.direct.Run("", "consume", "t", "-g", "late", "-e", "--timeout", "4s") // the outage lasts for another timeout
			c.Start(away...)
			for topic, member := range map[string]*pipedCommand{"t": idle, "large": committing} {
				c.direct.Succeed("later\n", "produce", topic, "--timeout", "1m")
				for line := member.read(1); line != "later\n" && line != ""; {
					line = member.read(1)
				}
				_ = member.Process.Signal(os.Interrupt) // fails if the member has ended, which wantEnd reports
				member.read(-1)
				member.wantEnd(t, 130, "waiting for it")
			}
		})
	}
}

// With these protocols the client library reports no failed heartbeat.
func TestIdleMembersOfTheNewerProtocolsNoticeALostCoordinator(t *testing.T) {
	t.Parallel()
	c := startProxiedCluster(t, 3, 1, "PLAINTEXT", "offsets.topic.num.partitions=1")
	c.flags = []string{"-b", strings.Join(c.At.Clients, ","), "--timeout", "6s"}
	c.direct.Succeed("first\n", "produce", "t")
	var endless, counting []*pipedCommand
	for _, protocol := range []string{"consumer", "share"} {
		endless = append(endless, c.startPiped("consume t --protocol "+protocol+" -g endless-"+protocol))
		counting = append(counting, c.startPiped("consume t -n 2 --protocol "+protocol+" -g counting-"+protocol))
	}
	for _, member := range slices.Concat(endless, counting) {
		member.read(1)
	}
	coordinator := int(kadm.NewClient(c.Client()).FindGroupCoordinators(t.Context(), "any")["any"].NodeID) - 1
	onSurvivor := kmsg.CreateTopicsRequestTopic{Topic: "available", NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{int32((coordinator+2)%3 + 1)}}}}
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = append(request.Topics, onSurvivor)
	if _, err := request.RequestWith(t.Context(), c.Client()); err != nil {
		t.Fatal(err)
	}
	c.direct.Until(0, "topic describe available")
	c.Nodes[coordinator].Kill()
	c.Nodes[(coordinator+1)%3].Kill()
	// This member never reaches its coordinator. Its only seed is the survivor, because franz-go tries
	// seeds and brokers in turn with a growing backoff, and five dead ones in a row outlast the timeout.
	c.flags[1] = c.At.Clients[(coordinator+2)%3]
	counting = append(counting, c.startPiped("consume available -n 2 --protocol consumer -g late"))
	for _, member := range counting {
		member.wantEnd(t, 5, "has had no coordinator for 6s")
	}
	for _, member := range endless {
		wait.For(t, "the note of a member", func() bool { return strings.Contains(member.said(), "waiting for it") })
		_ = member.Process.Signal(os.Interrupt) // fails if the member has ended, which wantEnd reports
		member.wantEnd(t, 130, "waiting for it")
	}
}

func TestProduceReplacesAConnectionThatHasStalled(t *testing.T) {
	t.Parallel()
	c := startProxiedCluster(t, 1, 1, "PLAINTEXT")
	producer := c.startPiped("produce t -K : --timeout 10s")
	_, _ = io.WriteString(producer.input, kilobyteLines(0, 1)) // the exit code tells the result
	c.direct.Must(0, "consume t -n 1")
	c.paths[0].forgetConnections()
	_, _ = io.WriteString(producer.input, kilobyteLines(1, 2))
	producer.input.Close()
	producer.wantEnd(t, 0, "")
	c.wantStored(2)
}

// The broker needs a moment to be fenced, during which the others still name it as a leader.
func TestConsumeToTheEndWaitsForTheSuccessorOfALeader(t *testing.T) {
	t.Parallel()
	c := startProxiedCluster(t, 3, 3, "PLAINTEXT", "broker.session.timeout.ms=3000")
	c.direct.Succeed(kilobyteLines(0, 30), "produce", "t", "-K", ":")
	controller, _ := c.Controller(c.Client())
	lost := (controller + 1) % 3
	c.paths[lost].vanish()
	if err := c.Nodes[lost].Cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	keys, _ := c.proxied.Succeed("", "consume", "t", "-e", "-f", `%k\n`)
	if missing, repeated := countKeys(keys, 30); missing != 0 || repeated != 0 {
		t.Errorf("%d records are missing, and %d are repeated", missing, repeated)
	}
}

// The cluster keeps the leader, because only the path from the commands is broken.
func TestCommandsNameALeaderThatTheyCannotReach(t *testing.T) {
	t.Parallel()
	c := startProxiedCluster(t, 3, 3, "PLAINTEXT", "broker.session.timeout.ms=60000")
	c.direct.Succeed(kilobyteLines(0, 1500), "produce", "t", "-K", ":")
	const timeout = " --timeout 4s"
	named := "broker 3 at " + c.paths[2].address() + " does not respond"
	producer := c.startPiped("produce t -K :" + timeout)
	go func() { // the other partitions make progress until the command ends
		for range time.Tick(50 * time.Millisecond) {
			if _, err := io.WriteString(producer.input, "a:1\nb:1\nc:1\nd:1\ne:1\nf:1\ng:1\nh:1\n"); err != nil {
				return
			}
		}
	}()
	c.direct.Must(0, "consume t -o end -n 8")
	c.paths[2].dropAfter.Store(200_000)
	consumer := c.startPiped(`consume t -e -f %k\n` + timeout)
	if missing, _ := countKeys(consumer.read(-1), 1500); missing < 400 || missing > 600 {
		t.Errorf("%d records are missing, want those of one partition", missing)
	}
	consumer.wantEnd(t, 1, named)
	producer.wantEnd(t, 5, named)
}

// Bytes keep moving, but no request or response with records ever gets through.
func TestAPathThatBreaksEachTransferIsNoProgress(t *testing.T) {
	t.Parallel()
	c := startProxiedCluster(t, 1, 1, "PLAINTEXT")
	c.direct.Succeed(kilobyteLines(0, 500), "produce", "t")
	c.paths[0].resetAfter.Store(100_000)
	c.paths[0].rate.Store(600_000)
	consumer := c.startPiped("consume t -e --timeout 4s")
	mirror := c.startPiped("log mirror --exit --timeout 4s --data-dir " + t.TempDir())
	producer := c.startPiped("produce t --timeout 4s")
	_, _ = io.WriteString(producer.input, strings.Repeat("x", 500_000)+"\n") // the exit code tells the result
	producer.wantEnd(t, 5, "1 record not acknowledged")
	consumer.wantEnd(t, 1, "t partition 0 was not read from offset 0 on: broker 1 at ")
	mirror.wantEnd(t, 1, "broker 1, the leader of t-0, does not respond")
}

// A coordinator holds a join for as long as the rebalance takes.
func TestAJoinMayTakeLongerThanTheTimeout(t *testing.T) {
	t.Parallel()
	c := startProxiedCluster(t, 1, 1, "PLAINTEXT", "group.initial.rebalance.delay.ms=6000")
	c.direct.Succeed("a line\n", "produce", "t")
	if out, said := c.proxied.Succeed("", "consume", "t", "-g", "g", "-e", "--timeout", "4s"); out != "a line\n" || said != "" {
		t.Errorf("%q\n%s", out, said)
	}
}

// The first job fetches more records than it can print before a rebalance or a lock times out.
func TestAJobWithASlowReaderPrintsNoRecordTwice(t *testing.T) {
	t.Parallel()
	for protocol, size := range map[string]struct{ records, perSecond int }{"classic": {10_000, 50}, "share": {2000, 200}} {
		t.Run(protocol, func(t *testing.T) {
			t.Parallel()
			c := startProxiedCluster(t, 1, 2, "PLAINTEXT", "group.share.min.record.lock.duration.ms=1000", "group.share.record.lock.duration.ms=5000")
			var lines strings.Builder
			for i := range size.records {
				fmt.Fprintf(&lines, "%07d:%0200d\n", i, 0)
			}
			c.direct.Succeed(lines.String(), "produce", "t", "-K", ":")
			job := `consume t -g g -e -f %k%v\n --protocol ` + protocol
			first := c.startPiped(job)
			printed := first.read(1)
			second := c.startPiped(job)
			ofSecond := make(chan string, 1)
			go func() { ofSecond <- second.read(-1) }()
			for tick := time.Tick(100 * time.Millisecond); len(ofSecond) == 0; <-tick {
				printed += first.read(size.perSecond / 10)
			}
			printed += first.read(-1)
			first.wantEnd(t, 0, "")
			second.wantEnd(t, 0, "")
			shared := <-ofSecond
			if missing, repeated := countKeys(printed+shared, size.records); missing != 0 || repeated != 0 || (protocol == "classic" && shared == "") {
				t.Errorf("%d records are missing, %d are repeated, and the second job has printed %d", missing, repeated, strings.Count(shared, "\n"))
			}
		})
	}
}
