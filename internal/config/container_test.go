package config

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The variables and their properties are those of Apache Kafka's image (KafkaDockerWrapper).
func TestVariablesOfContainersSetProperties(t *testing.T) {
	environ := []string{"PATH=/", "KAFKA_NUM_PARTITIONS=7", "KAFKA_AB_C=1", "KAFKA_AB__C=2", "KAFKA_AB___C=3", "KAFKA_HEAP_OPTS=-Xmx1g", "KAFKA_=x", "MY_KAFKA_X=1",
		"KAFKA_log_dirs=/a=b", "KAFKA_PORT=tcp://10.0.0.1:9092", "KAFKA_SERVICE_HOST=10.0.0.1", "KAFKA_PORT_9092_TCP_ADDR=10.0.0.1"}
	var got []string
	for _, v := range newEnvironment("", environ).properties() {
		got = append(got, v.key+"="+v.text)
	}
	if want := []string{"ab.c=1", "ab_c=2", "ab-c=3", "num.partitions=7", "log.dirs=/a=b"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestConfigurationOfContainers(t *testing.T) {
	file := filepath.Join(t.TempDir(), "server.properties")
	if err := os.WriteFile(file, []byte("node.id=4\nnum.partitions=2\nlog.retention.hours=1\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name, file, environ, overrides string
		settings, warning              string
	}{
		{"without anything it listens on all addresses", "", "", "",
			"listeners=PLAINTEXT://:9092 log.dirs=/var/lib/millrace node.id=1", "set KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092"},
		{"a variable is stronger than the file, and weaker than -o", file, "KAFKA_NUM_PARTITIONS=5 KAFKA_LOG_RETENTION_HOURS=3", "log.retention.hours=9",
			"num.partitions=5 log.retention.hours=9 node.id=4 log.dirs=/var/lib/millrace", ""},
		{"the listeners follow from the advertised ones", "", "KAFKA_ADVERTISED_LISTENERS=A://localhost:29092,B://[::1]:19092 KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=A:PLAINTEXT,B:PLAINTEXT", "",
			"listeners=A://:29092,B://:19092", ""},
		{"a voter of a cluster also opens its controller listener", "", "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://n1:9092 KAFKA_CONTROLLER_QUORUM_VOTERS=1@n1:9093,2@n2:9093", "",
			"listeners=PLAINTEXT://:9092,CONTROLLER://n1:9093", ""},
		{"an unknown variable is no reason to stop", "", "KAFKA_NUM_PARTITION=5 KAFKA_REST_URL=x", "",
			"num.partitions=1", "KAFKA_NUM_PARTITION: num.partition: unknown setting; did you mean num.partitions?"},
	} {
		c2, err := LoadContainer(nil, c.file, strings.Fields(c.environ), strings.Fields(c.overrides))
		if err != nil {
			t.Errorf("%s: %v", c.name, err)
			continue
		}
		for want := range strings.FieldsSeq(c.settings) {
			name, _, _ := strings.Cut(want, "=")
			if got := name + "=" + c2.String(name); got != want {
				t.Errorf("%s: got %s, want %s", c.name, got, want)
			}
		}
		if all := strings.Join(c2.Warnings(), "\n"); !strings.Contains(all, c.warning) {
			t.Errorf("%s: no warning %q in\n%s", c.name, c.warning, all)
		}
	}
	_, err := LoadContainer(nil, "", []string{"KAFKA_NUM_PARTITIONS=many"}, nil)
	if err == nil || !strings.Contains(err.Error(), "KAFKA_NUM_PARTITIONS: num.partitions: not a whole number") {
		t.Errorf("got %v", err)
	}
}
