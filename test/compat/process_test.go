//go:build compat

package compat

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/tools/brokerproc"
)

// server is a broker: Millrace or Kafka.
type server = brokertest.Node

// startMillrace starts the binary under test on dir. The settings have the form key=value.
func startMillrace(t testing.TB, dir string, settings ...string) *server {
	t.Helper()
	return brokertest.NewNode(t, millrace, "--port", "0", "--data-dir", dir).Set(settings...).StartAndAwait()
}

func launchMillrace(t testing.TB, flags ...string) *server {
	t.Helper()
	return brokertest.NewNode(t, millrace, flags...).StartAndAwait()
}

// newKafka prepares Apache Kafka with a configuration file. address is that of its clients.
func newKafka(t testing.TB, config, address string, jvm ...string) *server {
	command := slices.Concat([]string{"java"}, jvm, java(kafkaJars, "kafka.Kafka", config)[1:])
	return brokertest.Adopt(t, brokerproc.Listening(t.TempDir(), address, command...))
}

// startKafka starts Apache Kafka 4.4.0 on dir. It formats a new directory and applies the settings
// to it. The partitions are in dir/data.
func startKafka(t testing.TB, dir string, settings ...string) *server {
	t.Helper()
	config := filepath.Join(dir, "server.properties")
	if _, err := os.Stat(config); errors.Is(err, os.ErrNotExist) {
		formatKafka(t, kafkaProperties(t, dir, settings...))
	}
	return newKafka(t, config, addressIn(testfile.Read(t, config))).StartAndAwait()
}

// addressIn returns the address for clients from a file of kafkaProperties.
func addressIn(properties string) string {
	_, after, _ := strings.Cut(properties, "listeners=PLAINTEXT://")
	addr, _, _ := strings.Cut(after, ",")
	return addr
}

// kafkaProperties writes the configuration of a broker on dir, for Kafka or for Millrace.
func kafkaProperties(t testing.TB, dir string, settings ...string) (path string) {
	t.Helper()
	at := brokertest.FreeAddresses(t, "127.0.0.1", "127.0.0.1")
	text := fmt.Sprintf(`process.roles=broker,controller
node.id=1
controller.quorum.voters=1@%[2]s
listeners=PLAINTEXT://%[1]s,CONTROLLER://%[2]s
advertised.listeners=PLAINTEXT://%[1]s
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
log.dirs=%[3]s
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
%[4]s
`, at[0], at[1], filepath.Join(dir, "data"), strings.Join(settings, "\n"))
	path = filepath.Join(dir, "server.properties")
	testfile.Write(t, path, text)
	return path
}

// formatKafka formats Kafka's directory.
func formatKafka(t testing.TB, config string, more ...string) {
	t.Helper()
	run(t, time.Minute, nil, io.Discard, java(kafkaJars, "kafka.tools.StorageTool", append([]string{"format", "-t", "bWlsbHJhY2UtY29tcGF0IQ", "-c", config}, more...)...)...)
}

func tail(s string, lines int) string {
	all := strings.Split(strings.TrimRight(s, "\n"), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

// java returns the command line of a short Java program. It has a small heap and no optimising
// compiler.
func java(jars, class string, args ...string) []string {
	return append([]string{
		"java", "-Xmx400m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Djava.awt.headless=true", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
		"-cp", jars, class,
	}, args...)
}

// run runs a program and fails the test unless it succeeds.
func run(t testing.TB, limit time.Duration, stdin io.Reader, stdout io.Writer, argv ...string) {
	t.Helper()
	if err := try(t, limit, stdin, stdout, nil, argv...); err != nil {
		t.Fatal(err)
	}
}

// try runs a program. If stderr is nil, the error contains the end of the program's stderr.
func try(t testing.TB, limit time.Duration, stdin io.Reader, stdout, stderr io.Writer, argv ...string) error {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	var said bytes.Buffer
	if stderr == nil {
		stderr = &said
	}
	cmd.Stdin = stdin
	cmd.Stdout = stdout
	cmd.Stderr = stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.WaitDelay = 5 * time.Second
	err := cmd.Run()
	if ctx.Err() != nil {
		err = fmt.Errorf("ended after %v: %w", limit, ctx.Err())
	}
	if err != nil {
		return fmt.Errorf("%.300s: %w\n%s", strings.Join(argv, " "), err, tail(said.String(), 20))
	}
	return nil
}

func itoa(n int) string { return strconv.Itoa(n) }
