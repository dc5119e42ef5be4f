//go:build dist

package dist

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
)

// The image serves other containers and its host without any setting. Its data is in a volume.
func TestImageServesAndKeepsItsData(t *testing.T) {
	t.Parallel()
	host, guest := newMachine(t), newMachine(t)
	network(t, host, guest)
	i := load(t, "millrace-image-"+runtime.GOARCH+".tar")
	if _, ok := i.Config.Volumes["/var/lib/millrace"]; !ok || strings.HasPrefix(i.Config.User, "0") || i.Config.User == "" {
		t.Errorf("volumes %v, user %q", i.Config.Volumes, i.Config.User)
	}
	command := append(i.Config.Entrypoint, i.Config.Cmd...)
	env := []string{"KAFKA_NUM_PARTITIONS=1", "KAFKA_HEAP_OPTS=-Xmx1g"}
	broker := start(t, i.command(guest, env, command...))
	broker.await("next +echo")
	if !strings.Contains(broker.text(), "set KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092") {
		t.Errorf("nothing explains how clients reach a published port:\n%s", broker.text())
	}
	host.sendsAndReceives(t, "10.77.0.2:9092", "orders")
	run(t, host.command("curl", "-sf", "http://10.77.0.2:9644/readyz"))
	broker.signal(syscall.SIGKILL)
	<-broker.ended
	broker = start(t, i.command(guest, env, command...))
	broker.await("next +echo")
	host.receives(t, "10.77.0.2:9092", "orders")
	broker.stop()
	if code := broker.cmd.ProcessState.ExitCode(); code != 0 {
		t.Errorf("exit code %d after SIGTERM:\n%s", code, broker.text())
	}
}

// published makes a port of a container reachable at a port of its host, as `docker run -p` does.
func published(t testing.TB, host *machine, port, address string) {
	t.Helper()
	shell, err := filepath.Abs(filepath.Join(folder, "image", runtime.GOARCH, "shell", "bin", "busybox"))
	if err != nil {
		t.Fatal(err)
	}
	to, toPort, _ := strings.Cut(address, ":")
	start(t, host.command(shell, "nc", "-ll", "-p", port, "-e", shell, "nc", to, toPort))
}

// Clients of a published port need the address that they use. The health check does not.
func TestImageBehindPublishedPort(t *testing.T) {
	t.Parallel()
	host, guest := newMachine(t), newMachine(t)
	network(t, host, guest)
	published(t, host, "29092", "10.77.0.2:9092")
	i := load(t, "millrace-image-"+runtime.GOARCH+".tar")
	env := []string{"KAFKA_LISTENERS=PLAINTEXT://:9092", "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:29092"}
	broker := start(t, i.command(guest, env, append(i.Config.Entrypoint, i.Config.Cmd...)...))
	broker.await("next +echo")
	host.sendsAndReceives(t, "localhost:29092", "orders")
	check := i.Config.Healthcheck.Test
	if len(check) == 0 || check[0] != "CMD" {
		t.Fatalf("the health check is %q", check)
	}
	if got := run(t, i.command(guest, env, check[1:]...)); !strings.HasPrefix(got, "healthy") {
		t.Errorf("health check: %s", got)
	}
	broker.stop()
	if out, err := i.command(guest, env, check[1:]...).CombinedOutput(); err == nil {
		t.Errorf("a stopped broker is %s", out)
	}
}

// The variables are those of Apache Kafka's example for a cluster of three containers.
func TestThreeContainersAreACluster(t *testing.T) {
	t.Parallel()
	host := newMachine(t)
	guests := []*machine{newMachine(t), newMachine(t), newMachine(t)}
	network(t, host, guests...)
	const hosts = "127.0.0.1 localhost\n10.77.0.2 kafka-1\n10.77.0.3 kafka-2\n10.77.0.4 kafka-3\n"
	var brokers []*process
	for n, guest := range guests {
		i := load(t, "millrace-image-"+runtime.GOARCH+".tar")
		id := string(rune('1' + n))
		port := string(rune('2'+n)) + "9092"
		i.write(t, "etc/hosts", hosts)
		published(t, host, port, "10.77.0."+string(rune('2'+n))+":9092")
		brokers = append(brokers, start(t, i.command(guest, []string{
			"KAFKA_NODE_ID=" + id,
			"KAFKA_PROCESS_ROLES=broker,controller",
			"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
			"KAFKA_CONTROLLER_QUORUM_VOTERS=1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093",
			"KAFKA_LISTENERS=PLAINTEXT://:19092,CONTROLLER://:9093,PLAINTEXT_HOST://:9092",
			"KAFKA_INTER_BROKER_LISTENER_NAME=PLAINTEXT",
			"KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka-" + id + ":19092,PLAINTEXT_HOST://localhost:" + port,
			"KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER",
			"CLUSTER_ID=4L6g3nShT-eMCtK--X86sw",
			"KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1",
			"KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS=0",
			"KAFKA_TRANSACTION_STATE_LOG_MIN_ISR=1",
			"KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR=1",
			"KAFKA_LOG_DIRS=/tmp/kraft-combined-logs",
		}, append(i.Config.Entrypoint, i.Config.Cmd...)...)))
	}
	for _, b := range brokers {
		b.await("next +echo")
	}
	run(t, host.command(tool, "topic", "create", "orders", "-p", "1", "-r", "3", "-b", "localhost:29092"))
	host.sendsAndReceives(t, "localhost:39092", "orders")
	run(t, host.command(tool, "cluster", "health", "-b", "localhost:49092"))
}

// Files of the volume belong to the user of the image, and the message says what to do if they do
// not.
func TestImageExplainsForeignVolumes(t *testing.T) {
	t.Parallel()
	i := load(t, "millrace-image-"+runtime.GOARCH+".tar")
	if err := os.Chown(filepath.Join(i.root, "var/lib/millrace"), 0, 0); err != nil {
		t.Fatal(err)
	}
	out, err := i.command(newMachine(t), nil, append(i.Config.Entrypoint, i.Config.Cmd...)...).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "/var/lib/millrace") || !strings.Contains(string(out), "65532") {
		t.Errorf("%v:\n%s", err, out)
	}
}
