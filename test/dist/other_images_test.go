//go:build dist

package dist

import (
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/wait"
)

const (
	plainImage = "millrace-image-" + runtime.GOARCH + ".tar"
	shellImage = "millrace-testcontainers-" + runtime.GOARCH + ".tar"
)

// Docker gives a new volume the owner and the mode of its folder in the image, so the folder itself
// is mounted here. Podman would give the volume to the user of the container.
func TestImagesStartAsOtherUsers(t *testing.T) {
	for _, name := range []string{plainImage, shellImage} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for _, c := range []struct{ user, volume, data string }{
				{"1000:1000", "/var/lib/kafka/data", "/var/lib/kafka/data"},
				{"1000:0", "/var/lib/kafka", "/var/lib/kafka/data"},
				{"1001:0", "/bitnami", "/bitnami/kafka/data"},
				{"1001:1001", "/bitnami/kafka", "/bitnami/kafka/data"},
				{"1000:1000", "/tmp/kraft-combined-logs", "/tmp/kraft-combined-logs"},
				{"65532:65532", "/tmp/kafka-logs", "/tmp/kafka-logs"},
				{"1000680000:0", "/var/lib/millrace", "/var/lib/millrace"},
			} {
				i := load(t, name)
				i.Config.User = c.user
				i.mount(t, filepath.Join(i.root, c.volume), c.volume, false)
				broker := start(t, i.command(newMachine(t), nil, slices.Concat(i.Config.Entrypoint, i.Config.Cmd)...))
				broker.await(`(?s)data +` + c.data + ` .*next +echo`)
				broker.stop()
			}
		})
	}
}

func TestHealthChecksOfOtherImages(t *testing.T) {
	t.Parallel()
	guest := newMachine(t)
	i := load(t, shellImage)
	plain := load(t, plainImage)
	i.write(t, "etc/hosts", "127.0.0.1 localhost kafka\n")
	i.write(t, "tmp/short", "default.api.timeout.ms=300\n")
	env := []string{"KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://127.0.0.1:9092"}
	const server = " --bootstrap-server localhost:9092"
	checks := []string{
		"/opt/kafka/bin/kafka-topics.sh --list" + server,
		"/opt/bitnami/kafka/bin/kafka-topics.sh --list" + server,
		"/bin/kafka-topics --list" + server,
		"kafka-broker-api-versions" + server + " | grep -q 'id: 1'",
		"cd /opt/kafka/bin && ./kafka-broker-api-versions.sh" + server,
		"kafka-cluster.sh cluster-id --bootstrap-server :9092",
		"nc -z localhost 9092",
		"timeout 5 nc -vz -w 2 kafka 9092",
		"timeout 5 bash -c '</dev/tcp/kafka/9092'",
		"netstat -ltn | grep -q 9092",
		"cub kafka-ready -b kafka:9092 1 1",
	}
	for _, check := range checks {
		check = strings.NewReplacer("--list", "--list --command-config /tmp/short", "cluster-id", "cluster-id -c /tmp/short").Replace(check)
		if try(i.command(guest, env, "/bin/sh", "-c", check)) == nil {
			t.Errorf("%s passes without a broker", check)
		}
	}
	start(t, i.command(guest, env, i.Config.Cmd...)).await("Kafka Server started")
	for _, check := range checks {
		run(t, i.command(guest, env, "/bin/sh", "-c", check))
	}
	if try(i.command(guest, env, "cub", "kafka-ready", "-b", "kafka:9092", "2", "1")) == nil {
		t.Error("cub finds two brokers")
	}
	i.write(t, "tmp/init.sh", "#!/usr/bin/env bash\nset -euo pipefail\ndeclare -A topics=([a]=3)\ngetent hosts kafka\n"+
		`for t in "${!topics[@]}"; do kafka-topics.sh`+server+` --create --topic "$t" --partitions "${topics[$t]}" &>/dev/null; done`+"\n")
	run(t, i.command(guest, env, "/tmp/init.sh"))
	if got := run(t, plain.command(guest, nil, "kafka-topics.sh", "--list", "--bootstrap-server", "127.0.0.1:9092")); got != "a\n" {
		t.Errorf("the topics are %q", got)
	}
	if _, err := os.Lstat(filepath.Join(plain.root, "usr/bin/sh")); err == nil {
		t.Error("the image for production has a shell")
	}
}

// Without ZooKeeper each of the brokers would become a cluster of its own.
func TestImageWithAShellRefusesAClusterOfZooKeeper(t *testing.T) {
	t.Parallel()
	i := load(t, shellImage)
	broker := start(t, i.command(newMachine(t), []string{"KAFKA_BROKER_ID=2", "KAFKA_ZOOKEEPER_CONNECT=zookeeper:2181"}, i.Config.Cmd...))
	wait.For(t, "the refusal or the start", func() bool {
		return strings.Contains(broker.text(), "not valid") || strings.Contains(broker.text(), "started")
	})
	if !strings.Contains(broker.text(), "KAFKA_ZOOKEEPER_CONNECT") || strings.Contains(broker.text(), "started") {
		t.Error(broker.text())
	}
}
