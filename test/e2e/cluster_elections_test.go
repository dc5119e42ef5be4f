package e2e

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/quorum"
)

// Node 3 lacks the last record, and node 1 has lost it with its directory.
func TestAnOutdatedReplicaDoesNotLeadForAShortOne(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		name, setting string
		returns       bool
	}{{"all", "all", true}, {"all-but-one", "all-but-one", true}, {"gone for good", "all", false}} {
		t.Run(row.name, func(t *testing.T) {
			if row.setting != "all" {
				effort.OnlyFull(t, "each case waits for five seconds")
			}
			t.Parallel()
			c := newBestCopy(t, 1, 2, 3)
			c.tool.Must(0, "config set topic/t millrace.fsync.replicas="+row.setting)
			c.add(1, 300<<10) // this bypasses the journal, from which a start could otherwise rebuild the whole log
			c.Nodes[2].Stop()
			c.add(1, 0) // with more, a stored high watermark would prove the loss
			c.Nodes[0].Kill()
			c.Nodes[1].Kill()
			c.remove(0, "t-0")
			c.Start(0, 2)
			c.tool.Until(3, "cluster health", "waiting for a complete log (t/0) from broker 2", "cluster elect-unclean")
			if row.returns {
				c.Start(1)
				c.tool.Until(0, "cluster health")
				c.expect("t", c.values...)
				return
			}
			c.tool.Expect(2, "cluster elect-unclean t:x --yes", "argument t:x")
			c.tool.Expect(2, "cluster elect-unclean", "t/0 is offline", "broker 2 had all its records; broker 1 has lost its records", "--yes")
			c.tool.Must(0, "cluster elect-unclean t --yes", "elected a leader for 1 partition")
			c.write("t", "new")
			c.expect("t", append(c.values[:6:6], "new")...)
			c.tool.Expect(0, "cluster elect-unclean --yes", "no partition is offline")
			if settings := c.tool.Must(0, "config get topic/t"); strings.Contains(settings, "unclean") {
				t.Errorf("the election has left a setting: %s", settings)
			}
			c.Start(1)
			c.expectKept(1, c.values[6])
		})
	}
}

// separateLate is three brokers and a controller, which has the index 3. Broker 1 leads the topic t, which
// has five records and allows a late replica. programs replaces the binary of some nodes.
func separateLate(t *testing.T, programs map[int]string) *bestCopy {
	c := &bestCopy{three: &three{Cluster: brokertest.NewSeparateCluster(t, binary.Path(t), 3, 1, brokertest.NoDemotion)}}
	for i, n := range c.Brokers() {
		c.dirs[i] = n.Dir
	}
	for i, program := range programs {
		c.Nodes[i].Command[0] = program
	}
	c.tool = commands(t, "-b", strings.Join(c.At.Clients, ","))
	brokertest.StartAll(c.Nodes...)
	c.topic(c.Client(), "t", 1, 2, 3)
	c.tool.Until(0, "config set topic/t "+lateSetting)
	awaitLateReplicas(t, c.Nodes[3].Dir)
	c.add(5, 0)
	return c
}

func (c *bestCopy) killAll() {
	for _, n := range slices.Backward(c.Nodes) {
		n.Kill()
	}
}

// startControllerFirst lets the controller fence the brokers in turn, so that one leaves the ISR without
// staying eligible. It returns the indexes of that one and of the two witnesses.
func (c *bestCopy) startControllerFirst() (outsider int, witnesses [2]int) {
	controller := c.Nodes[3].StartAndAwait()
	var elr []string
	wait.For(c.T, "the fence of all brokers", func() bool {
		elr = regexp.MustCompile(`isr=\[] elr=\[(\d) (\d)]`).FindStringSubmatch(metadataLog(c.T, controller.Dir))
		return elr != nil
	})
	witnesses = [2]int{int(elr[1][0] - '1'), int(elr[2][0] - '1')}
	return 3 - witnesses[0] - witnesses[1], witnesses
}

func TestTwoIntactBrokersGoOnAfterACrashWithALateReplica(t *testing.T) {
	t.Parallel()
	for _, second := range []string{"outside the ELR", "a witness"} {
		t.Run("the second is "+second, func(t *testing.T) {
			if second == "a witness" {
				effort.OnlyFull(t, "each case waits for ten seconds or more")
			}
			t.Parallel()
			c := separateLate(t, nil)
			c.killAll()
			next, witnesses := c.startControllerFirst()
			if second == "a witness" {
				next = witnesses[1]
			}
			c.Start(witnesses[0])
			c.tool.Until(3, "cluster health", "waiting for a second witness (t/0) from broker")
			c.Start(next)
			c.add(1, 0)
			c.expect("t", c.values...)
		})
	}
}

// hasOnDisk reports whether a segment or the journal of a node has a value.
func (c *bestCopy) hasOnDisk(node int, value string) bool {
	segments, _ := filepath.Glob(filepath.Join(c.dirs[node], "t-0", "*.log")) // the patterns are valid
	journals, _ := filepath.Glob(filepath.Join(c.dirs[node], journalFiles))
	return slices.ContainsFunc(append(segments, journals...), func(path string) bool {
		b, err := os.ReadFile(path)
		return err == nil && bytes.Contains(b, []byte(value))
	})
}

func TestAnUnacknowledgedRecordOfTheThirdBrokerIsNoFinding(t *testing.T) {
	t.Parallel()
	c := newBestCopy(t, 1, 2, 3)
	c.tool.Must(0, "config set topic/t "+lateSetting)
	awaitLateReplicas(t, c.dirs[0])
	client := c.Client()
	produceValues(t, client, "t", "the last one")
	c.values = append(c.values, "the last one")
	c.Nodes[2].Kill()
	c.Nodes[1].Kill()
	client.Produce(t.Context(), &kgo.Record{Topic: "t", Value: []byte("never acknowledged")}, nil)
	wait.For(t, "the record on the disk of the leader", func() bool { return c.hasOnDisk(0, "never acknowledged") })
	c.Nodes[0].Kill()
	client.Close()
	c.Start(1, 2)
	c.add(1, 0)
	c.Start(0)
	c.AwaitInSync(kadm.NewClient(c.Client()), "t")
	c.tool.Until(0, "cluster health", "as a precaution")
	c.expectOnDisk(0, "t-0.*-stray", "never acknowledged")
	c.expect("t", c.values...)
}

// Broker 3 gets the files of a late disk, and broker 1 a corrupt record among those that broker 3 lacks.
func TestALateReplicaDoesNotReplaceADamagedWitness(t *testing.T) {
	t.Parallel()
	c := separateLate(t, nil)
	wait.For(t, "a journal on broker 3", func() bool { // a node begins it after some flushes
		c.add(10, 0)
		paths, _ := filepath.Glob(filepath.Join(c.dirs[2], "millrace-needed-*")) // the pattern is valid
		return len(paths) > 0
	})
	late := &lostEnd{three: &three{Cluster: c.Cluster, dirs: [3]string{c.dirs[2]}}}
	wait.For(t, "a copy of a running node", func() bool { // a file may vanish during a copy
		late.older = filepath.Join(t.TempDir(), "copy")
		return os.CopyFS(late.older, os.DirFS(c.dirs[2])) == nil
	})
	c.add(4, 0)
	c.Nodes[3].Kill()
	c.Nodes[2].Kill()
	c.Nodes[1].Kill()
	c.Nodes[0].Stop()
	late.takeBack("t-0", "millrace-logs", journalFiles, "millrace-needed-*")
	value := c.values[len(c.values)-3]
	segment := c.expectOnDisk(0, "t-0", value)
	b, err := os.ReadFile(segment)
	noError(t, err)
	b[bytes.Index(b, []byte(value))] ^= 1
	noError(t, os.WriteFile(segment, b, 0o644))
	c.Start(3, 0, 2)
	c.tool.Until(3, "cluster health", "damaged")
	c.Start(1)
	c.AwaitInSync(kadm.NewClient(c.Client()), "t")
	c.expect("t", c.values...)
}

// One broker loses its directory in the crash. The old leader, or the old controller, keeps the cluster at level 10.
func TestACrashOfAMixedClusterLosesNothing(t *testing.T) {
	t.Parallel()
	old := releaseBinary(t, "0.8.0")
	for name, programs := range map[string]map[int]string{"old controller": {3: old}, "old leader": {0: old}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := separateLate(t, programs)
			c.killAll()
			c.remove(1, "t-0")
			c.startControllerFirst()
			c.Start(1, 2)
			c.tool.Until(3, "cluster health", "offline (t/0)", "start broker 1")
			c.Start(0)
			c.add(1, 0)
			c.AwaitInSync(kadm.NewClient(c.Client()), "t")
			c.expect("t", c.values...)
			if log := metadataLog(t, c.Nodes[3].Dir); regexp.MustCompile(`intact=\[\d`).MatchString(log) {
				t.Errorf("release 0.8.0 cannot read this metadata:\n%s", log)
			}
		})
	}
}

// Node 1 leads as a lone witness. Node 3 may follow it only when the wait for node 2 has ended.
func TestHealthAdvisesToWaitForASecondWitness(t *testing.T) {
	t.Parallel()
	c := newBestCopy(t, 1, 2, 3)
	c.Nodes[2].Stop()
	c.Nodes[1].Kill()
	c.Nodes[0].Kill()
	c.Start(0, 2)
	c.tool.Until(3, "cluster health", "under min ISR (t/0)", "wait: ", "start broker 2 if you can")
}

// loggedTerm returns the highest term of the metadata quorum in the log of a node.
func loggedTerm(n *brokertest.Node) (highest int) {
	for _, match := range regexp.MustCompile(` term=(\d+)`).FindAllStringSubmatch(n.Log(), -1) {
		term, _ := strconv.Atoi(match[1]) // it has only digits
		highest = max(highest, term)
	}
	return highest
}

// Two nodes acknowledge records while the third one is down. One of the two returns from an older
// snapshot of its disk, together with the third one. The other one has the only copy of the
// records.
func TestTheLastNodeRefusesAClusterThatWasRestoredWithoutIt(t *testing.T) {
	t.Parallel()
	for name, step := range map[string]int{"the controller was down": 0, "a follower was down": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newBestCopy(t, 1, 2, 3)
			controller, _ := c.Controller(c.Client())
			down := (controller + step) % 3
			restored, last := (down+1)%3, (down+2)%3
			var snapshot string
			wait.For(t, "a copy of a running node", func() bool { // a file may vanish during a copy
				snapshot = filepath.Join(t.TempDir(), "copy")
				return os.CopyFS(snapshot, os.DirFS(c.dirs[restored])) == nil
			})
			c.Nodes[down].Kill()
			c.add(5, 0)
			shared := max(quorum.ReadCopy(nil, snapshot).End, quorum.ReadCopy(nil, c.dirs[down]).End)
			wait.For(t, "a later applied entry in the ballot", func() bool {
				dump, _, _ := commands(t).Run("", "log", "dump", "--hex", filepath.Join(c.dirs[last], "millrace-quorum"))
				return slices.ContainsFunc(regexp.MustCompile(`appliedIndex\D+(\d+)`).FindAllStringSubmatch(dump, -1), func(match []string) bool {
					index, err := strconv.ParseInt(match[1], 10, 64)
					return err == nil && index > shared
				})
			})
			c.Nodes[last].Kill()
			c.Nodes[restored].Kill()
			restoreDir(t, snapshot, c.dirs[restored])
			c.Nodes[restored].Set("millrace.quorum.trust.copy=true") // unlike a copy of files, a snapshot is not recognised
			c.Start(down, restored)
			// With a later term the last node could win an election, and the other two would refuse it instead.
			for restarts, lastTerm := 0, loggedTerm(c.Nodes[last]); ; restarts++ {
				_, term := c.Controller(c.Nodes[down].Client())
				if int(term) >= lastTerm {
					break
				}
				if restarts > lastTerm {
					t.Fatalf("after %d restarts the term is %d, and the last node has %d", restarts, term, lastTerm)
				}
				c.Nodes[down].Kill()
				c.Nodes[restored].Kill()
				c.Start(down, restored)
			}
			c.Nodes[last].Start()
			wait.For(t, "the refusal", func() bool {
				return strings.Contains(c.Nodes[last].Log(), "the voters were restored from older copies")
			})
			<-c.Nodes[last].Exited
			if !c.hasOnDisk(last, c.values[len(c.values)-1]) {
				t.Error("the node has lost the last record")
			}
			commands(t).Must(0, "cluster recover --discard --yes "+c.dirs[last])
			c.Start(last)
		})
	}
}
