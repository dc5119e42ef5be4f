//go:build compat

package compat

import (
	"bytes"
	"crypto/tls"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/certtest"
	"github.com/millrace/millrace/internal/tools/brokerproc"
)

// TestClientsUseTheFilesOfASecureCluster starts three secure nodes, the second and the third with the
// commands that the first one prints. Four clients then connect with nothing but the files that the
// servers have written: Java, librdkafka, franz-go and the command line.
func TestClientsUseTheFilesOfASecureCluster(t *testing.T) {
	begin := time.Now()
	at, err := brokerproc.NewCluster(3)
	if err != nil {
		t.Fatal(err)
	}
	var dirs [3]string
	node := func(i int, env string, flags ...string) *server {
		t.Helper()
		dirs[i] = filepath.Join(t.TempDir(), "data")
		p := brokertest.NewNode(t, millrace, append([]string{"--data-dir", dirs[i]}, flags...)...)
		p.Set("listeners=SASL_SSL://"+at.Clients[i]+",CONTROLLER://"+at.Controllers[i], "millrace.admin.listener=off", "default.replication.factor=3")
		p.Env = append(os.Environ(), env)
		p.Start()
		return p
	}
	first := node(0, "", "--secure", "-o", "node.id=1", "-o", "controller.quorum.voters="+at.Voters())
	var printed bytes.Buffer
	first.Await(time.Minute, func() bool {
		printed.Reset()
		return try(t, limit, nil, &printed, nil, millrace, "cluster", "join-token", "--data-dir", dirs[0]) == nil
	})
	nodes := []*server{first}
	for line := range strings.Lines(printed.String()) {
		if words := strings.Fields(line); words[0] != "#" {
			nodes = append(nodes, node(len(nodes), words[0], words[3:]...))
		}
	}
	for _, p := range nodes {
		p.AwaitReady()
	}
	if len(nodes) != 3 {
		t.Fatalf("%d nodes run after the commands:\n%s", len(nodes), printed.String())
	}

	// shell runs a command after `. client.env` of a node, as a user does.
	shell := func(i int, command, stdin string) string {
		t.Helper()
		var out bytes.Buffer
		run(t, limit, strings.NewReader(stdin), &out, "sh", "-ec", `. "$0/client.env"; PATH="$1:$PATH"; `+command, dirs[i], filepath.Dir(millrace))
		return out.String()
	}
	properties := filepath.Join(dirs[1], "client.properties")
	shell(0, "millrace topic create orders --partitions 1", "")
	shell(0, "millrace produce orders", "from the command line\n")
	run(t, limit, strings.NewReader("from Java\n"), nil, java(kafkaJars, "org.apache.kafka.tools.ConsoleProducer", "--bootstrap-server", at.Clients[1], "--topic", "orders", "--command-config", properties)...)
	if _, err := exec.LookPath("kcat"); err != nil {
		t.Fatal(err)
	}
	run(t, limit, strings.NewReader("from librdkafka\n"), nil, "kcat", "-F", filepath.Join(dirs[2], "client.librdkafka"), "-P", "-t", "orders")

	set := map[string]string{}
	for line := range strings.Lines(shell(2, "env", "")) {
		name, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "=")
		set[name] = value
	}
	roots := certtest.Roots(t, set["KAFKA_SSL_CA_LOCATION"])
	client := connect(t, set["KAFKA_BOOTSTRAP_SERVERS"], kgo.DialTLSConfig(&tls.Config{RootCAs: roots}), kgo.SASL(scram.Auth{User: set["KAFKA_SASL_USERNAME"], Pass: set["KAFKA_SASL_PASSWORD"]}.AsSha512Mechanism()))
	brokertest.Produce(t, client, &kgo.Record{Topic: "orders", Value: []byte("from franz-go")})
	t.Logf("four clients have written %v after the first start", time.Since(begin).Round(time.Millisecond))

	const want = "from the command line\nfrom Java\nfrom librdkafka\nfrom franz-go\n"
	var byJava, byKcat bytes.Buffer
	run(t, limit, nil, &byJava, java(kafkaJars, "org.apache.kafka.tools.consumer.ConsoleConsumer", "--bootstrap-server", at.Clients[0], "--topic", "orders", "--from-beginning", "--max-messages", "4", "--command-config", properties)...)
	run(t, limit, nil, &byKcat, "kcat", "-F", filepath.Join(dirs[0], "client.librdkafka"), "-C", "-t", "orders", "-o", "beginning", "-e", "-q")
	for reader, got := range map[string]string{"Java": byJava.String(), "librdkafka": byKcat.String(), "the command line": shell(1, "millrace consume orders -n 4", "")} {
		if got != want {
			t.Errorf("%s reads %q", reader, got)
		}
	}
}
