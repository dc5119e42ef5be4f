package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	inprocess "github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/tools/brokerproc"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/internal/web/console"
)

// faultyDisk is the real file system with a volume of 1,000 MiB, whose free space and syncs a test
// controls.
type faultyDisk struct {
	vfs.FS
	freeMiB atomic.Int64
	hanging sync.RWMutex // a sync waits while the test holds it
}

func (d *faultyDisk) TotalBytes(string) (int64, error) { return 1000 << 20, nil }

func (d *faultyDisk) FreeBytes(string) (int64, error) { return d.freeMiB.Load() << 20, nil }

func (d *faultyDisk) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	f, err := d.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return &faultyFile{f, d, flag&vfs.Dsync != 0}, nil
}

type faultyFile struct {
	vfs.File
	disk        *faultyDisk
	syncsWrites bool
}

func (f *faultyFile) WriteAt(p []byte, position int64) (int, error) {
	if f.syncsWrites {
		f.disk.hanging.RLock()
		defer f.disk.hanging.RUnlock()
	}
	return f.File.WriteAt(p, position)
}

func (f *faultyFile) Sync() error {
	f.disk.hanging.RLock()
	defer f.disk.hanging.RUnlock()
	return f.File.Sync()
}

// judged is a cluster inside the test, so that its disks can be faulty. The commands are those of
// the real binary.
type judged struct {
	brokertest.Tool
	at       brokerproc.Cluster
	nodes    []*inprocess.Node
	disks    []*faultyDisk
	consoles []*console.Console
}

func startJudged(t *testing.T, count int, settings ...string) *judged {
	c := &judged{at: brokertest.Addresses(t, count), nodes: make([]*inprocess.Node, count), consoles: make([]*console.Console, count)}
	c.Tool = commands(t, "-b", c.at.Clients[0])
	errs := make([]error, count)
	var starting sync.WaitGroup
	for i := range count {
		disk := &faultyDisk{FS: vfs.OS}
		disk.freeMiB.Store(500)
		c.disks = append(c.disks, disk)
		cfg, err := config.Load("", append([]string{fmt.Sprint("node.id=", i+1), "process.roles=broker,controller", "controller.listener.names=CONTROLLER",
			brokertest.NoDemotion, // each verdict must have only the cause that the test sets
			"listeners=PLAINTEXT://" + c.at.Clients[i] + ",CONTROLLER://" + c.at.Controllers[i], "controller.quorum.voters=" + c.at.Voters()}, settings...))
		if err != nil {
			t.Fatal(err)
		}
		dir := t.TempDir()
		starting.Go(func() {
			c.nodes[i], errs[i] = inprocess.Start(inprocess.Options{Config: cfg, DataDir: dir, FS: disk, Shared: true})
			if errs[i] == nil {
				c.consoles[i] = console.New(c.nodes[i].View(), cfg, "test", func(*client.Error) string { return "" })
			}
		})
	}
	starting.Wait()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		for i, n := range c.nodes {
			if n != nil {
				c.kill(i)
			}
		}
	})
	return c
}

func (c *judged) kill(index int) {
	c.consoles[index].Close()
	c.nodes[index].Kill()
	c.nodes[index] = nil
}

type findings []struct{ Check, Severity string }

// of returns the severity of a check.
func (f findings) of(check string) string {
	for _, one := range f {
		if one.Check == check {
			return one.Severity
		}
	}
	return "good"
}

// overview returns the level and the findings in the console of a node.
func (c *judged) overview(index int) (level string, found findings) {
	r := httptest.NewRequest(http.MethodGet, "http://127.0.0.1:9644/console/api/overview", nil)
	r.RemoteAddr = "127.0.0.1:50000"
	w := httptest.NewRecorder()
	c.consoles[index].ServeHTTP(w, r)
	var page struct {
		Health   struct{ Level string }
		Findings findings
	}
	if err := json.Unmarshal(w.Body.Bytes(), &page); err != nil {
		c.T.Fatalf("%v: %s", err, w.Body)
	}
	return page.Health.Level, page.Findings
}

// agree waits until `cluster health`, `doctor` and the console give a check this severity, and no
// other check a worse one.
func (c *judged) agree(check, severity string) {
	c.T.Helper()
	want := map[string]string{
		"good":     "health 0 good, doctor 0 ok, console good good",
		"weak":     "health 0 weak, doctor 0 warn, console warn weak",
		"degraded": "health 3 degraded, doctor 0 warn, console warn degraded",
		"failing":  "health 3 failing, doctor 3 fail, console bad failing",
	}[severity]
	wait.ForNoError(c.T, check+" to be "+severity, func() error {
		var health struct{ Findings findings }
		var doctor struct {
			Checks []struct{ Name, Status string }
		}
		healthText, _, healthCode := c.Run("", "cluster", "health", "-o", "json")
		doctorText, _, doctorCode := c.Run("", "doctor", "--only", "cluster", "-o", "json")
		if err := errors.Join(json.Unmarshal([]byte(healthText), &health), json.Unmarshal([]byte(doctorText), &doctor)); err != nil {
			return err
		}
		status := "missing"
		for _, one := range doctor.Checks {
			if one.Name == check {
				status = one.Status
			}
		}
		level, found := c.overview(0)
		got := fmt.Sprintf("health %d %s, doctor %d %s, console %s %s", healthCode, health.Findings.of(check), doctorCode, status, level, found.of(check))
		return errorUnless(got == want, "%s, want %s\n%s%s%v", got, want, healthText, doctorText, found)
	})
}

func TestHealthDoctorAndConsoleAgree(t *testing.T) {
	t.Parallel()
	for _, broken := range []struct {
		check, severity string
		freeMiB         int64
		line            string
	}{
		{"log directories", "good", 500, "topic create t"},
		{"log directories", "weak", 60, ""},
		{"log directories", "failing", 4, ""},
		{"placement", "weak", 500, "config set broker/1 cordoned.log.dirs=*"},
		{"min.insync.replicas", "failing", 500, "topic create t --config min.insync.replicas=2"},
	} {
		t.Run(broken.check+" "+broken.severity, func(t *testing.T) {
			t.Parallel()
			c := startJudged(t, 1)
			if broken.line != "" {
				c.Must(0, broken.line)
			}
			c.disks[0].freeMiB.Store(broken.freeMiB)
			c.agree(broken.check, broken.severity)
		})
	}
	t.Run("a dead broker", func(t *testing.T) {
		t.Parallel()
		c := startJudged(t, 3)
		c.Until(0, "topic create replicated -r 3")
		c.Must(0, "topic create single -r 1")
		c.Until(0, "cluster move single --to 3")
		c.kill(2)
		c.agree("offline partitions", "failing")
		c.Must(0, "topic delete single --yes")
		c.agree("fenced brokers", "degraded")
		c.agree("replicas in sync", "degraded")
	})
}

// The disk of a node hangs. The node has left the ISR and is not fenced, so it still responds with
// metadata in which all is well.
func TestVerdictsRestOnCurrentMetadata(t *testing.T) {
	t.Parallel()
	c := startJudged(t, 3, "replica.lag.time.max.ms=1000", "broker.session.timeout.ms=600000")
	// The request for a producer id could go to the node that hangs.
	producer := brokertest.Connect(t, kgo.SeedBrokers(c.at.Clients...), kgo.DisableIdempotentWrite())
	c.Until(0, "cluster health")
	leader, _, err := brokertest.QuorumLeader(producer, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	other, hung := (leader+1)%3, (leader+2)%3
	c.Until(0, "topic create t -r 3 --config min.insync.replicas=2 --config millrace.durability=fsync")
	c.Until(0, fmt.Sprintf("cluster move t --to %d,%d,%d", leader+1, other+1, hung+1))
	c.Until(0, "cluster move --leaders")
	c.Until(0, "cluster health")

	c.disks[hung].hanging.Lock()
	defer c.disks[hung].hanging.Unlock()
	brokertest.Produce(t, producer, &kgo.Record{Topic: "t"}) // it ends when the node has left the ISR

	m := commands(t, "-b", c.at.Clients[hung])
	var asking sync.WaitGroup
	expect := func(code int, line string, texts ...string) {
		for range 3 { // a request to any broker goes to a random one
			asking.Go(func() { m.Expect(code, line, texts...) })
		}
	}
	outdated := fmt.Sprintf("broker %d responds with outdated metadata", hung+1)
	expect(3, "cluster health", "1 partition under-replicated (t/0)")
	expect(3, fmt.Sprint("cluster restart-check ", other+1), "would refuse records with acks=all (t/0)", "would lose its majority")
	expect(0, "cluster partitions --under-replicated", "under-replicated")
	asking.Go(func() { m.Expect(3, "cluster info", "under-replicated (t/0)") })
	asking.Go(func() { m.Expect(1, "doctor --only cluster", "not all replicas of 1 partition", outdated) })
	asking.Go(func() { m.Expect(1, "group lag --max-lag 0", outdated) })
	asking.Go(func() { m.Expect(1, "txn list --state hanging", outdated) })
	asking.Go(func() { m.Expect(1, "txn abort --hanging --yes", outdated) })
	asking.Wait()
	wait.ForNoError(t, "the console of that node to name the replica", func() error {
		level, found := c.overview(hung)
		if level == "good" {
			t.Fatal("the console says that all is well")
		}
		return errorUnless(found.of("replicas in sync") == "degraded", "%s: %v", level, found)
	})
}
