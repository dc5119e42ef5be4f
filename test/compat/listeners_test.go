//go:build compat

package compat

import (
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/certtest"
	"github.com/millrace/millrace/internal/testing/testfile"
)

// kafka-configs.sh adds a listener with TLS and SASL. The Java client and librdkafka use it.
func TestKafkasToolAddsAListener(t *testing.T) {
	t.Parallel()
	const limit, module = 3 * time.Minute, "org.apache.kafka.common.security.plain.PlainLoginModule required "
	b := launchMillrace(t, "--data-dir", t.TempDir(), "--port", "0")
	a, address := certtest.NewAuthority(t), brokertest.Addresses(t, 1).Clients[0]
	host, _, _ := net.SplitHostPort(address)
	configs := func(args ...string) {
		t.Helper()
		run(t, limit, nil, nil, java(kafkaJars, "org.apache.kafka.tools.ConfigCommand", append([]string{"--bootstrap-server", b.Kafka, "--broker", "1", "--alter"}, args...)...)...)
	}
	file := func(lines ...string) string {
		path := filepath.Join(t.TempDir(), "settings.properties")
		testfile.Write(t, path, strings.Join(lines, "\n"))
		return path
	}
	configs("--add-config-file", file(
		"listeners=PLAINTEXT://127.0.0.1:0,CLIENTS://"+address,
		"advertised.listeners=CLIENTS://"+address,
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CLIENTS:SASL_SSL",
		"listener.name.clients.ssl.keystore.location="+a.Keystore("node.pem", "node", host),
		"listener.name.clients.sasl.enabled.mechanisms=PLAIN",
		"listener.name.clients.plain.sasl.jaas.config="+module+`user_alice="secret";`))

	run(t, limit, strings.NewReader("from Java\n"), nil, java(kafkaJars, "org.apache.kafka.tools.ConsoleProducer", "--bootstrap-server", address, "--topic", "t",
		"--command-config", file("security.protocol=SASL_SSL", "sasl.mechanism=PLAIN", "ssl.truststore.type=PEM", "ssl.truststore.location="+a.File,
			"sasl.jaas.config="+module+`username="alice" password="secret";`))...)
	var read strings.Builder
	run(t, limit, nil, &read, "kcat", "-C", "-e", "-b", address, "-t", "t", "-X", "security.protocol=SASL_SSL", "-X", "ssl.ca.location="+a.File,
		"-X", "sasl.mechanism=PLAIN", "-X", "sasl.username=alice", "-X", "sasl.password=secret")
	if read.String() != "from Java\n" {
		t.Errorf("kcat has read %q", read.String())
	}

	configs("--delete-config", "listeners,advertised.listeners,listener.security.protocol.map")
	if conn, err := net.Dial("tcp", address); err == nil {
		_ = conn.Close()
		t.Error("the removed listener accepts connections")
	}
}
