package main

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/node/verdict"
	releases "github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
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
	} {
		commands.Expect(cli.ExitUsage, "telemetry on "+flags, message)
	}
	commands.Must(cli.ExitOK, "telemetry on --match client_id=x --interval 1m", "restart running Java and franz-go clients")
	commands.Expect(cli.ExitOK, "telemetry status", "client_id=x", "the ready-made list", "no client has pushed yet")
	commands.Must(cli.ExitOK, "telemetry on", "every 10 s")

	cl := server.Client(kgo.ClientID("app\x1b[2J"))
	pushtest.Push(t, cl, pushtest.Gauge(verdict.QueueMetric, 200), pushtest.Gauge(verdict.RetriesMetric, 0))
	for _, line := range []string{"telemetry status", "top"} {
		out := commands.Must(cli.ExitOK, line)
		if !strings.Contains(strings.Join(strings.Fields(out), " "), "200 ms - - - - 0 - client") || strings.Contains(out, "\x1b") {
			t.Errorf("%s prints:\n%s", line, out)
		}
	}
	commands.Expect(cli.ExitOK, "telemetry status -o json", `"queue_ns": 200000000`, `"latency_ns": null`, `"verdict": "client"`)

	pushtest.Subscribe(t, cl, "theirs", "metrics=*")
	commands.Must(cli.ExitOK, "telemetry off", "clients still push for theirs")
	pushtest.Subscribe(t, cl, "theirs")
	commands.Expect(cli.ExitOK, "telemetry status -o json", `"subscriptions": []`, `"clients": []`)
}

func TestTelemetryWithAnEarlierRelease(t *testing.T) {
	t.Parallel()
	server := brokertest.NewNode(t, releases.Release(t, "0.3.0"), "--port", "0", "--data-dir", t.TempDir()).StartAndAwait()
	commands := tool(t, "-b", server.Kafka)
	commands.Expect(cli.ExitFailed, "telemetry on", "upgrade all nodes")
	commands.Expect(cli.ExitOK, "telemetry status", "telemetry is off")
}
