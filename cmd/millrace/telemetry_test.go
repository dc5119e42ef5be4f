package main

import (
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/node/diagnosis"
	releases "github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/pushtest"
)

func TestTelemetryOnAndOff(t *testing.T) {
	t.Parallel()
	server := brokertest.NewNode(t, binary, "--port", "0", "--data-dir", t.TempDir()).StartAndAwait()
	commands := tool(t, "-b", server.Kafka)
	commands.Expect(cli.ExitOK, "telemetry status", "telemetry is off")
	for flags, message := range map[string]string{
		"--interval 2h": "from 100ms to 1h", "--match user=a": "NAME=EXPRESSION", "--match client_id=a{1,2}": "comma",
		"--match client_id=a --match client_id=b": "client_id=A|B", "--match client_id=(?!a)": "look-around",
		"--match billing": "the = is missing", "--match client.id=a": "not a property", "--match client_id=": "is empty",
		"--match client_id=*a": "repetition operator", "--match client_id=a=b": `\x3d`,
	} {
		commands.Expect(cli.ExitUsage, "telemetry on "+flags, message)
	}
	commands.Must(cli.ExitOK, "telemetry on --match client_id=x --interval 1m", "restart running Java and franz-go clients", "clients with client_id=x push")
	commands.Expect(cli.ExitOK, "telemetry status", "client_id=x", "the ready-made list", "no client has pushed yet", "the whole value")
	commands.Must(cli.ExitOK, "telemetry on", "every 10 s")

	cl := server.Client(kgo.ClientID("app\x1b[2J"))
	pushtest.Push(t, cl, pushtest.Gauge(diagnosis.QueueMetric, 200), pushtest.Gauge(diagnosis.RetriesMetric, 0))
	for _, line := range []string{"telemetry status", "top"} {
		out := commands.Must(cli.ExitOK, line)
		if !strings.Contains(strings.Join(strings.Fields(out), " "), "200 ms - - - - 0 - client") || strings.Contains(out, "\x1b") {
			t.Errorf("%s prints:\n%s", line, out)
		}
	}
	commands.Expect(cli.ExitOK, "telemetry status -o json", `"queue_ns": 200000000`, `"latency_ns": null`, `"verdict": "client"`)

	for setting, note := range map[string]string{
		"interval.ms=1000": "asks for no metric", "metrics=org.apache.kafka.*": "a prefix without *", "metrics=producer.request": "no standard metric",
	} {
		pushtest.Subscribe(t, cl, "theirs", setting)
		commands.Expect(cli.ExitOK, "telemetry status", note)
	}
	pushtest.Subscribe(t, cl, "theirs", "metrics=*")
	commands.Must(cli.ExitOK, "telemetry off", "clients still push for theirs")
	pushtest.Subscribe(t, cl, "theirs")
	commands.Expect(cli.ExitOK, "telemetry status -o json", `"subscriptions": []`, `"clients": []`)
}

// The other brokers list a frozen one until its session ends, and a client takes them in turn.
func TestTelemetryStatusWithAFrozenBroker(t *testing.T) {
	effort.OnlyFull(t, "each report waits three seconds for the frozen broker")
	t.Parallel()
	c := brokertest.NewCluster(t, binary, []string{t.TempDir(), t.TempDir(), t.TempDir()}, brokertest.NoDemotion, "broker.session.timeout.ms=120000")
	c.Start(0, 1, 2)
	controller, _ := c.Controller(c.Client())
	commands := tool(t, "-b", c.At.Clients[controller])
	commands.Until(cli.ExitOK, "telemetry on")
	commands.Until(cli.ExitOK, "cluster health", "3 brokers")
	frozen := c.Nodes[(controller+1)%3].Cmd.Process
	if err := frozen.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = frozen.Signal(syscall.SIGCONT) }() // the end of the cluster shows a failure
	var runs sync.WaitGroup
	for range 8 { // each one chooses its brokers at random
		runs.Go(func() { commands.Expect(cli.ExitOK, "telemetry status", "the ready-made list", "does not respond") })
	}
	runs.Wait()
}

func TestTelemetryWithAnEarlierRelease(t *testing.T) {
	t.Parallel()
	server := brokertest.NewNode(t, releases.Release(t, "0.3.0"), "--port", "0", "--data-dir", t.TempDir()).StartAndAwait()
	commands := tool(t, "-b", server.Kafka)
	commands.Expect(cli.ExitFailed, "telemetry on", "upgrade all nodes")
	commands.Expect(cli.ExitOK, "telemetry status", "telemetry is off")
}
