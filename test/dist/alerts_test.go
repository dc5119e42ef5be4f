//go:build dist

package dist

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/internal/testing/wait"
)

// The cases have the real durations of the rules, and restarts that take minutes.
func TestDeployAlertsWithPromtool(t *testing.T) {
	t.Parallel()
	l := newLAN(t)
	run(t, l.tool("promtool", "check", "rules", filepath.Join(deployFolder, "alerts.yaml")))
	run(t, l.tool("promtool", "test", "rules", "testdata/alerts.yaml"))
}

// startLoad writes to the topic orders, and reads it in the group billing.
func startLoad(t *testing.T, c *composition) *traffic {
	run(t, c.exec("millrace-1", "topic", "create", "orders", "-p", "6"))
	consumer := c.access().client(kgo.ConsumeTopics("orders"), kgo.ConsumerGroup("billing"), kgo.AutoCommitInterval(500*time.Millisecond))
	go func() {
		for !consumer.PollFetches(context.Background()).IsClientClosed() {
		}
	}()
	return startTraffic(t, c.access(), "orders")
}

func TestDeployDashboardAndRollingRestart(t *testing.T) {
	t.Parallel()
	c := composeUp(t)
	p, orders := startPrometheus(c), startLoad(t, c)

	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr, LegendFormat string }
		}
		Templating struct {
			List []struct{ Type, Query string }
		}
	}
	must(t, json.Unmarshal([]byte(readText(t, deployFolder, "dashboard.json")), &dashboard))
	variables := strings.NewReplacer("$job", "millrace", "$instance", ".*", "$topic", ".*", "$__rate_interval", "1m")
	for _, v := range dashboard.Templating.List {
		if v.Type == "query" {
			part := regexp.MustCompile(`^label_values\((.*), (\w+)\)$`).FindStringSubmatch(variables.Replace(v.Query))
			if series := p.await(part[1])[0]; series.Metric[part[2]] == "" {
				t.Errorf("%s: the series is %v", v.Query, series.Metric)
			}
		}
	}
	queries := 0
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			queries++
			series := p.await(variables.Replace(target.Expr))[0]
			for _, label := range regexp.MustCompile(`{{(\w+)}}`).FindAllStringSubmatch(target.LegendFormat, -1) {
				if series.Metric[label[1]] == "" {
					t.Errorf("%s: the legend has %s, and the series is %v", panel.Title, label[0], series.Metric)
				}
			}
		}
	}
	t.Logf("%d queries have data", queries)

	for _, name := range composeNodes {
		c.services[name].process.stop()
		p.await(`up{instance="` + name + `:9644"} == 0`)
		p.await(`ALERTS{alertname="MillraceBrokerDown", alertstate="pending", id="` + name[len(name)-1:] + `"}`)
		c.start(name)
		c.awaitHealth()
		p.await("count(millrace_build_info) == 3")
	}
	p.await(`absent(ALERTS{alertname=~"Millrace.*", ` + ownDisks + `})`)
	p.expectNone(`last_over_time(ALERTS{alertname=~"Millrace.*", alertstate="firing", ` + ownDisks + `}[1h])`)
	// These conditions must not even hold for a moment.
	p.expectNone(`last_over_time(ALERTS{alertname=~"Millrace(PartitionsOffline|UnderMinISR)"}[1h])`)
	orders.verify(t, c.access())
}

// ownDisks leaves out the alert about the disk of the machine that runs the test, which may be nearly
// full. The test of that alert gives a node a disk of its own.
const ownDisks = `directory!="/var/lib/millrace"`

func TestDeployEachAlertFiresOnItsFault(t *testing.T) {
	t.Parallel()
	c := composeUp(t)
	p := startPrometheus(c)
	millrace := func(args string) { t.Helper(); run(t, c.exec("millrace-1", strings.Fields(args)...)) }
	fired := map[string]bool{}
	// expect causes a fault, which must fire alerts that have not fired just before.
	expect := func(fault func(), alerts ...string) {
		t.Helper()
		const firing = `ALERTS{alertname="Fast%s", alertstate="firing", ` + ownDisks + `}`
		for _, name := range alerts {
			p.await("absent(" + fmt.Sprintf(firing, name) + ")")
		}
		fault()
		for _, name := range alerts {
			t.Log(p.await(fmt.Sprintf(firing, name))[0].Metric)
			fired[name] = true
		}
	}
	// create creates a topic with one partition on these brokers, and writes a record.
	create := func(topic, brokers, options string) {
		t.Helper()
		millrace(fmt.Sprintf("topic create %s -p 1 -r %d %s", topic, strings.Count(brokers, ",")+1, options))
		millrace("cluster move " + topic + " --to " + brokers)
		wait.ForNoError(t, "the end of the move", func() error {
			moves, err := kadm.NewClient(c.access().client()).ListPartitionReassignments(t.Context(), kadm.TopicsSet{topic: {0: {}}})
			if len(moves[topic]) > 0 {
				return fmt.Errorf("%v", moves)
			}
			return err
		})
	}
	producer := c.access().client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	produce := func(topic string) {
		t.Helper()
		must(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: []byte("v")}).FirstErr())
	}
	create("orders", "1,2,3", "")
	create("single", "3", "")
	create("pair", "2,3", "") // needs both replicas
	produce("orders")

	expect(func() {
		var offsets kadm.Offsets
		offsets.AddOffset("orders", 0, 0, -1)
		wait.ForNoError(t, "the commit", func() error { return kadm.NewClient(producer).CommitAllOffsets(t.Context(), "billing", offsets) })
	}, "ConsumerGroupStalled")

	expect(func() {
		// The age of a transaction is that of its last record, so an old record saves a wait of 20
		// minutes.
		cl := c.access().client(kgo.TransactionalID("payments"), kgo.TransactionTimeout(10*time.Minute))
		must(t, cl.BeginTransaction())
		must(t, cl.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Timestamp: time.Now().Add(-time.Hour)}).FirstErr())
	}, "TransactionHanging")

	expect(func() {
		for i := range 5 { // the last consumer stays
			cl := c.access().client(kgo.ConsumeTopics("orders"), kgo.ConsumerGroup("restarting"), kgo.DisableAutoCommit())
			must(t, cl.PollRecords(t.Context(), 1).Err())
			if i < 4 {
				cl.Close()
			}
		}
	}, "GroupKeepsRebalancing")

	expect(func() {
		var offsets kadm.Offsets
		offsets.AddOffset("orders", 0, 2, -1)
		for i := range 7000 { // each of the three coordinators has room for 2,000
			must(t, kadm.NewClient(producer).CommitAllOffsets(t.Context(), fmt.Sprint("abandoned-", i), offsets))
		}
	}, "SeriesMissing")
	millrace("group delete --match abandoned-.* --yes")

	expect(func() { c.kill("millrace-3") }, "BrokerDown", "ScrapeFailing", "PartitionsOffline", "UnderMinISR", "UnderReplicated")

	expect(func() {
		// Only broker 2 gets the record.
		c.start("millrace-3")
		create("lossy", "2,3", "-c min.insync.replicas=1 -c unclean.leader.election.enable=true")
		c.kill("millrace-3")
		produce("lossy")
		c.kill("millrace-2")
	}, "NoController")
	expect(func() { c.start("millrace-3") }, "UncleanElection")
	c.start("millrace-2")

	expect(func() {
		for range 3 {
			c.kill("millrace-3")
			c.start("millrace-3")
			p.await(fmt.Sprintf(`timestamp(up{instance="millrace-3:9644"}) > %d and up == 1`, time.Now().Unix()+1))
		}
	}, "NodeRestarting")

	third := c.services["millrace-3"]
	c.kill("millrace-3")
	must(t, os.Mkdir(third.container.root+"/disk", 0o755))
	withoutDisk := third.container.mounts
	third.container.mounts += fmt.Sprintf("mount -t tmpfs -o size=128m,uid=65532 disk '%s/disk' && ", third.container.root)
	third.Environment["KAFKA_LOG_DIRS"] = "/var/lib/millrace,/disk/data"
	c.start("millrace-3")
	expect(func() {
		run(t, exec.Command("fallocate", "--length", "110M", fmt.Sprintf("/proc/%d/root/disk/other", third.process.cmd.Process.Pid)))
	}, "DiskFilling")
	expect(func() {
		// The machine comes back without its second disk.
		c.kill("millrace-3")
		third.container.mounts = withoutDisk
		c.start("millrace-3")
	}, "LogDirectoryOffline")

	expect(func() {
		// The nodes trust a second authority, which ends in five days, and restart with its key.
		authority, err := certs.NewAuthority("old", time.Now().AddDate(-30, 0, 5))
		must(t, err)
		key, err := authority.Key()
		must(t, err)
		must(t, os.WriteFile(filepath.Join(c.volumes, "secrets", "ca.crt"), append(authority.Public(), c.secret("ca.crt")...), 0))
		must(t, os.WriteFile(filepath.Join(c.volumes, "secrets", "ca.key"), key, 0))
		for _, name := range composeNodes {
			c.kill(name)
		}
		c.start("millrace-1", "millrace-2")
	}, "CertificateExpiring")

	for _, name := range regexp.MustCompile(`alert: Millrace(\w+)`).FindAllStringSubmatch(readText(t, deployFolder, "alerts.yaml"), -1) {
		// This cluster has no bucket, link, separate controllers, slow node or slow disk, its limits
		// are far away, and a compaction is stuck only after an hour. testdata/alerts.yaml has the cases
		// of these alerts.
		if !fired[name[1]] && !strings.HasPrefix(name[1], "Bucket") && !strings.HasPrefix(name[1], "Link") &&
			!slices.Contains([]string{"ControllerDown", "NodeDemoted", "DiskOverloaded", "CompactionStuck", "LimitNearlyReached"}, name[1]) {
			t.Errorf("no fault has fired %s", name[1])
		}
	}
}
