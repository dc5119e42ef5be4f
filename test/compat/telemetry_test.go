//go:build compat

package compat

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/node/diagnosis"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/pushtest"
	"github.com/millrace/millrace/internal/testing/wait"
)

// keepRunning runs a program until the end of the test.
func keepRunning(t *testing.T, argv ...string) {
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Stderr, cmd.SysProcAttr = t.Output(), &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // Wait reports a program that has ended before
		_ = cmd.Wait()
		if cmd.ProcessState.Exited() || cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
			t.Errorf("%s has ended by itself: %v", argv[0], cmd.ProcessState)
		}
	})
}

// delayingProxy forwards connections on loopback, and delays their bytes in both directions.
type delayingProxy struct {
	net.Listener
	delay atomic.Int64 // ns
}

// behindProxy starts a broker that advertises the address of a proxy.
func behindProxy(t *testing.T) (*server, *delayingProxy) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p, running := &delayingProxy{Listener: listener}, new(sync.WaitGroup)
	t.Cleanup(running.Wait) // the connections end with the broker
	t.Cleanup(func() { p.Close() })
	direct := brokertest.FreeAddresses(t, "127.0.0.1")[0]
	s := launchMillrace(t, "--data-dir", t.TempDir(), "-o", "millrace.durability=os", "-o", "millrace.admin.listener=127.0.0.1:0",
		"-o", "group.initial.rebalance.delay.ms=0", "-o", "listeners=PLAINTEXT://"+direct, "-o", "advertised.listeners=PLAINTEXT://"+p.Addr().String())
	running.Go(func() {
		for client, err := p.Accept(); err == nil; client, err = p.Accept() {
			broker, err := net.Dial("tcp", direct)
			if err != nil {
				client.Close()
				continue
			}
			running.Go(func() { p.forward(client, broker, running) })
			running.Go(func() { p.forward(broker, client, running) })
		}
	})
	return s, p
}

// forward reads on while earlier bytes wait, as a long cable does.
func (p *delayingProxy) forward(from, to net.Conn, running *sync.WaitGroup) {
	type piece struct {
		bytes []byte
		due   time.Time
	}
	pieces := make(chan piece, 1024)
	defer close(pieces)
	running.Go(func() {
		defer to.Close()
		for next := range pieces {
			time.Sleep(time.Until(next.due))
			_, _ = to.Write(next.bytes) // the other direction notices a closed connection
		}
	})
	for buffer := make([]byte, 64<<10); ; {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		pieces <- piece{slices.Clone(buffer[:n]), time.Now().Add(time.Duration(p.delay.Load()))}
	}
}

// The producer keeps its linger.ms of 200 and Java's usual windows. The verdict changes when the
// delay has become the larger part of its means.
func TestConsoleNamesTheCauseOfLatency(t *testing.T) {
	s, proxy := behindProxy(t)
	create(t, s.Kafka, "orders", nil)
	p := openConsole(t, "http://"+s.Admin+"/")
	p.press("nav a", "Clients")
	p.expect(".empty", "Client telemetry is off")
	brokertest.Tool{T: t, Program: millrace}.Must(0, "telemetry on --interval 1s -b "+s.Kafka)

	const id = "<img src=x onerror=alert(1)>"
	keepRunning(t, compatJava(t, "Pushing", proxy.Addr().String(), "orders", "producer:200:"+id, "producer:5:checkout")...)
	verdictOf := func(client, verdict, sentence string) {
		t.Helper()
		card := "(" + element(".client", client) + ")"
		p.until(fmt.Sprintf("%s?.querySelector('.badge').textContent === %q && %[1]s.textContent.includes(%[3]q)", card, verdict, sentence))
	}
	verdictOf(id, "slow client", "linger.ms")
	p.until(element(".client", id) + ".querySelector('[aria-label=missing]') === null")

	proxy.delay.Store(int64(300 * time.Millisecond))
	verdictOf(id, "slow network", "between the client and broker 1")
	verdictOf("checkout", "slow network", "between the client and broker 1")

	brokertest.Produce(t, connect(t, s.Kafka, kgo.ClientID("silent"), kgo.DisableClientMetrics()), &kgo.Record{Topic: "orders"})
	p.expect(".client", "The client pushes no telemetry.")
	p.until(element(".client", "silent") + ".querySelectorAll('[aria-label=missing]').length === 6")
	p.audit("clients")
	if dir := os.Getenv("MILLRACE_SCREENSHOTS"); dir != "" {
		if err := os.WriteFile(filepath.Join(dir, "clients.png"), p.screenshot(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	p.press("nav a", "slow network")
	p.fill("[type=search]", "check")
	p.until("document.querySelectorAll('.client').length === 1")
}

// valuesOf names the values that a row has from its client.
func valuesOf(r diagnosis.Row) string {
	var names []string
	for name, has := range map[string]bool{
		"queue": r.Queue != nil, "latency": r.Latency != nil, "batch": r.BatchBytes != nil, "retries": r.Retries != nil, "polls": r.BetweenPolls != nil,
	} {
		if has {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

// Each kind of client pushes the values that the manual lists, and the delay of its network is
// found.
func TestTelemetryOfRealClients(t *testing.T) {
	s, proxy := behindProxy(t)
	create(t, s.Kafka, "orders", nil)
	commands, admin := brokertest.Tool{T: t, Program: millrace}.With("-b", s.Kafka), connect(t, s.Kafka, kgo.DisableClientMetrics())
	commands.Must(0, "telemetry on --match client_id=.*(producer|consumer|worker)")
	// librdkafka has none of these metrics, and pushes null (librdkafka 5106).
	pushtest.Subscribe(t, admin, "nothing", "metrics=no.such.metric", "interval.ms=1000", "match=client_id=rd-unmatched")
	pushtest.Subscribe(t, admin, "everything", "metrics=*", "interval.ms=1000", "match=client_id=java-.*")
	const delay = 60 * time.Millisecond
	proxy.delay.Store(int64(delay / 2))

	address := proxy.Addr().String()
	keepRunning(t, compatJava(t, "Pushing", address, "orders", "producer:5:java-producer", "consumer:0:java-consumer", "consumer:500:java-worker")...)
	keepRunning(t, installed(t, "clients-python/bin/python3"), "clients/python/pushing.py", address, "orders")
	producer := connect(t, address, kgo.ClientID("go-producer"))
	consumer := connect(t, address, kgo.ClientID("go-consumer"), kgo.ConsumeTopics("orders"))
	var working sync.WaitGroup
	t.Cleanup(working.Wait)
	working.Go(func() {
		for t.Context().Err() == nil {
			producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"})
			consumer.PollFetches(t.Context())
		}
	})

	for id, want := range map[string]struct {
		values string
		cause  diagnosis.Cause
	}{
		"java-producer": {"batch latency queue retries", diagnosis.InNetwork}, "java-consumer": {"latency polls", diagnosis.InNetwork},
		"java-worker": {"latency polls", diagnosis.InClient},
		// The ready-made subscription has a metric of each of these two (librdkafka 4833).
		"rd-producer": {"latency queue", diagnosis.InNetwork}, "rd-consumer": {"latency", diagnosis.InNetwork},
		"go-producer": {"latency", diagnosis.InNetwork}, "go-consumer": {"latency", diagnosis.InNetwork},
	} {
		wait.ForNoError(t, "the row of "+id, func() error {
			time.Sleep(200 * time.Millisecond) // each look starts a process
			var status struct{ Clients []diagnosis.Row }
			out, _ := commands.Succeed("", "telemetry", "status", "-o", "json")
			if err := json.Unmarshal([]byte(out), &status); err != nil {
				return err
			}
			if !slices.ContainsFunc(status.Clients, func(r diagnosis.Row) bool {
				return r.ID == id && valuesOf(r) == want.values && r.Cause == want.cause && (r.Cause != diagnosis.InNetwork || *r.Network > delay/2)
			}) {
				return fmt.Errorf("the status is\n%s", out)
			}
			return nil
		})
	}
	t.Log("\n" + commands.Must(0, "telemetry status"))
	page := s.Page("/metrics")
	for _, want := range []string{`metric="org.apache.kafka.producer.topic.record.send.total"`, `labels="topic=orders"`} {
		if !strings.Contains(page, want) {
			t.Errorf("the subscription to all metrics does not show %s", want)
		}
	}
	for name, n := range s.Scrape("/metrics") {
		refused := strings.HasPrefix(name, "millrace_telemetry_pushes_total") && !strings.Contains(name, `"NONE"`)
		if n > 0 && (refused || strings.HasPrefix(name, "millrace_telemetry_dropped_total")) {
			t.Errorf("%s is %v", name, n)
		}
	}
	wait.For(t, "a push without metrics", func() bool {
		var status struct{ Clients []diagnosis.Row }
		out, _ := commands.Succeed("", "telemetry", "status", "-o", "json")
		return json.Unmarshal([]byte(out), &status) == nil &&
			slices.ContainsFunc(status.Clients, func(r diagnosis.Row) bool { return r.ID == "rd-unmatched" && r.Push != nil && valuesOf(r) == "" })
	})
}
