//go:build linux && !386 && !arm

package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/kafkatest"
)

// startProducer starts produce on the topic t, and returns its input after one record is stored.
func startProducer(t *testing.T, address string, flags ...string) (*launched, io.WriteCloser) {
	t.Helper()
	in, out, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	t.Cleanup(func() { _ = out.Close() })
	command := startCommand(t, nil, append([]string{"produce", "t", "-o", "json", "-b", address}, flags...)...)
	command.Stdin = in
	command.run(t)
	if _, err := out.WriteString("first\n"); err != nil {
		t.Fatal(err)
	}
	waitForRecord(t, address, "t", "first")
	return command, out
}

func producedCounts(t *testing.T, stdout string) (records, failed int) {
	t.Helper()
	var document struct{ Records, Failed int }
	if err := json.Unmarshal([]byte(stdout), &document); err != nil {
		t.Fatalf("%q: %v", stdout, err)
	}
	return document.Records, document.Failed
}

// The records reach a broker that never responds, or that dies with them.
func TestProduceEndsWhenItsBrokerFails(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name  string
		lines int
		kill  bool
		flags string
	}{
		{"dead, few lines", 10, true, "--timeout 2s"}, {"dead, many lines", 200_000, true, "--timeout 2s"},
		{"dead, acks 1", 200_000, true, "--timeout 2s --acks 1"}, {"frozen", 200_000, false, "--timeout 2s"}, {"signal", 200_000, false, "--timeout 1h"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			server := startServer(t, t.TempDir())
			command, input := startProducer(t, server.Kafka, strings.Fields(c.flags)...)
			suspend(t, server.Cmd.Process)
			go func() {
				_, _ = io.WriteString(input, strings.Repeat("a line\n", c.lines)) // fails when the command ends
				_ = input.Close()
			}()
			wait.For(t, "the note that no broker responds, or the error", func() bool { return len(command.stderr.text) > 0 })
			exit := cli.ExitTimeout
			if c.kill {
				server.Kill()
			} else if c.name == "signal" {
				command.signal(t, syscall.SIGTERM)
				exit = 128 + 15
			}
			command.ends(t, exit)
			// The broker may have stopped before it acknowledged the first record.
			records, failed := producedCounts(t, command.stdout.all.String())
			if records > 1 || records+failed <= min(c.lines, 10_000) {
				t.Errorf("%d records, %d failed", records, failed)
			}
			want := fmt.Sprintf("the first unacknowledged record is line %d, and later ones may be stored", records+1)
			if said := command.stderr.all.String(); !strings.Contains(said, want) {
				t.Errorf("want %q:\n%s", want, said)
			}
		})
	}
}

// Without idempotence the client itself gives up, with the error of its last connection attempt.
func TestProduceTimesOutAfterRefusedConnections(t *testing.T) {
	t.Parallel()
	for _, acks := range []string{"1", "0"} {
		t.Run(acks, func(t *testing.T) {
			t.Parallel()
			server := startServer(t, t.TempDir())
			command, input := startProducer(t, server.Kafka, "--timeout", "2s", "--acks", acks)
			server.Kill()
			_, _ = io.WriteString(input, strings.Repeat("a line\n", 200_000)) // fails when the command ends
			command.ends(t, cli.ExitTimeout)
		})
	}
}

// The client gives its first request up after half of the timeout. The second one gets all of it.
func TestProduceWaitsForABrokerThatIsSlow(t *testing.T) {
	t.Parallel()
	k := kafkatest.Start(t)
	k.CreateTopic("t", 1)
	k.Fail(kafkatest.Produce, "").Delay(5 * time.Second)
	tool(t, "-b", k.Addr()).Succeed("a line\n", "produce", "t", "--timeout", "8s")
	if stored := len(k.Records("t")); stored != 1 {
		t.Errorf("%d records are stored", stored)
	}
}

// The broker responds to each retry, but that is no progress for the partition.
func TestProduceEndsWhenItsPartitionRefusesRecords(t *testing.T) {
	t.Parallel()
	k := kafkatest.Start(t)
	k.CreateTopic("t", 1)
	k.Fail(kafkatest.Produce, "NOT_ENOUGH_REPLICAS")
	_, said, exit := tool(t, "-b", k.Addr()).Run("a line\n", "produce", "t", "--timeout", "3s")
	if exit != cli.ExitTimeout || !strings.Contains(said, "partition 0") {
		t.Errorf("exit code %d\n%s", exit, said)
	}
}

func TestProduceSendsNothingAfterARecordThatIsTooLarge(t *testing.T) {
	t.Parallel()
	k := kafkatest.Start(t)
	for i, c := range []struct {
		limit, size int
		flags       string
	}{{1 << 20, 2 << 20, ""}, {1 << 20, 2 << 20, "--acks 1 -z zstd"}, {2000, 1950, ""}, {2000, 1900, "-H name=" + strings.Repeat("v", 40)}, {400, 380, ""}} {
		topic := fmt.Sprint("t", i)
		k.CreateTopic(topic, 3, fmt.Sprint("max.message.bytes=", c.limit))
		input := strings.Repeat("a\n", 5) + strings.Repeat("x", c.size) + "\n" + strings.Repeat("b\n", 4994)
		out, said, exit := tool(t, "-b", k.Addr()).Run(input, strings.Fields("produce -o json "+topic+" "+c.flags)...)
		records, failed := producedCounts(t, out)
		if stored := len(k.Records(topic)); exit != cli.ExitFailed || records != 5 || failed != 1 || stored != 5 ||
			!strings.Contains(said, "is line 6, and nothing was sent after it") {
			t.Errorf("%+v: exit code %d, %d stored\n%s%s", c, exit, stored, out, said)
		}
	}
}

func TestProduceSaysThatItsTopicWasCreatedAgain(t *testing.T) {
	t.Parallel()
	for _, acks := range []string{"all", "0"} {
		t.Run(acks, func(t *testing.T) {
			t.Parallel()
			k := kafkatest.Start(t)
			k.CreateTopic("t", 1)
			command, input := startProducer(t, k.Addr(), "--acks", acks)
			tool(t, "-b", k.Addr()).Must(0, "topic delete t --yes")
			k.CreateTopic("t", 1)
			_, _ = io.WriteString(input, "second\n") // the exit code tells the result
			_ = input.Close()
			command.ends(t, cli.ExitFailed)
			if said := command.stderr.all.String(); !strings.Contains(said, `topic \"t\" was deleted and created again`) {
				t.Error(said)
			}
		})
	}
}

// The command has read more lines than the client buffers when the signal arrives.
func TestASignalLetsProduceSendAllLinesThatItHasRead(t *testing.T) {
	t.Parallel()
	k := kafkatest.Start(t)
	k.CreateTopic("t", 1)
	command, input := startProducer(t, k.Addr())
	held := k.Fail(kafkatest.Produce, "NOT_ENOUGH_REPLICAS")
	const lines = 60_000
	if _, err := io.WriteString(input, strings.Repeat("\n", lines)); err != nil { // one read takes all of them
		t.Fatal(err)
	}
	wait.For(t, "a refused request", func() bool { return held.Hits() > 0 })
	command.signal(t, syscall.SIGTERM)
	held.Stop()
	command.ends(t, 128+15)
	if records, failed := producedCounts(t, command.stdout.all.String()); records != lines+1 || failed != 0 {
		t.Errorf("%d records, %d failed", records, failed)
	}
}
