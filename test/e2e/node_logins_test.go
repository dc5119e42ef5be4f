package e2e

import (
	"crypto/tls"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/certtest"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
)

// jaas is the line of a node that logs in at the others with a password. All nodes have the same
// user.
func jaas(password string) string {
	return `org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="` + password + `" user_admin="admin-secret" user_client1="client1-secret";`
}

// playbook has the form of the files that Ansible playbooks write: all settings of a listener carry
// its prefix. Words in capitals are replaced.
const playbook = `advertised.listeners=INTERNAL://CLIENTS
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
confluent.license.topic=_confluent-command
controller.listener.names=CONTROLLER
controller.quorum.voters=VOTERS
default.replication.factor=3
inter.broker.listener.name=INTERNAL
listener.name.controller.plain.sasl.jaas.config=JAAS
listener.name.controller.sasl.enabled.mechanisms=PLAIN
listener.name.controller.ssl.client.auth=none
listener.name.controller.ssl.keystore.location=KEYSTORE
listener.name.controller.ssl.principal.mapping.rules=DEFAULT
listener.name.controller.ssl.truststore.location=TRUSTSTORE
listener.name.internal.plain.sasl.jaas.config=JAAS
listener.name.internal.sasl.enabled.mechanisms=PLAIN
listener.name.internal.ssl.client.auth=none
listener.name.internal.ssl.keystore.location=KEYSTORE
listener.name.internal.ssl.principal.mapping.rules=DEFAULT
listener.name.internal.ssl.truststore.location=TRUSTSTORE
listener.security.protocol.map=CONTROLLER:SASL_SSL,INTERNAL:SASL_SSL
listeners=INTERNAL://CLIENTS,CONTROLLER://NODES
log.dirs=DIRECTORY
millrace.admin.listener=off
min.insync.replicas=2
node.id=NUMBER
process.roles=broker,controller
sasl.enabled.mechanisms=PLAIN
sasl.mechanism.controller.protocol=PLAIN
sasl.mechanism.inter.broker.protocol=PLAIN
super.users=User:admin
`

// Three nodes with the files of a playbook log in at each other over TLS. They replicate, and survive
// the death of one. With a wrong password it does not come back, and the logs of both sides say why.
func TestNodesOfAPlaybookLogInAtEachOther(t *testing.T) {
	t.Parallel()
	a := certtest.NewAuthority(t)
	c := prepareThree(t)
	files, texts := [3]string{}, [3]string{}
	write := func(i int, password string) {
		t.Helper()
		testfile.Write(t, files[i], strings.ReplaceAll(texts[i], "JAAS", jaas(password)))
	}
	for i := range c.Nodes {
		key, trusted := c.keystore(a, i), a.File
		texts[i] = strings.NewReplacer("CLIENTS", c.At.Clients[i], "NODES", c.At.Controllers[i], "VOTERS", c.At.Voters(), "NUMBER", fmt.Sprint(i+1),
			"KEYSTORE", key, "TRUSTSTORE", trusted, "DIRECTORY", t.TempDir()).Replace(playbook)
		files[i] = filepath.Join(t.TempDir(), "server.properties")
		write(i, "admin-secret")
		c.Nodes[i] = newBroker(t, "--config", files[i])
	}
	c.Start(0, 1, 2)

	client := c.Client(kgo.DialTLSConfig(&tls.Config{RootCAs: a.Roots}), kgo.SASL(plain.Auth{User: "admin", Pass: "admin-secret"}.AsMechanism()),
		kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("t"), kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	sent := 0
	produce := func() {
		t.Helper()
		for range 50 {
			brokertest.Produce(t, client, kgo.StringRecord(fmt.Sprint(sent)))
			sent++
		}
	}
	produce()
	c.Nodes[0].Kill()
	produce()

	write(0, "wrong")
	c.Nodes[0].Start()
	for i, want := range []string{"Authentication failed: Invalid username or password", "unknown user or wrong password"} {
		wait.ForNoError(t, "the failed authentication", func() error {
			return errorUnless(strings.Contains(c.Nodes[i].Log(), want), "node %d does not log %q", i+1, want)
		})
	}
	c.Nodes[0].Kill()
	write(0, "admin-secret")
	c.Start(0)
	produce()
	for next := 0; next < sent; {
		fetches := client.PollFetches(bounded(t))
		if err := fetches.Err(); err != nil {
			t.Fatal(err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if string(r.Value) != fmt.Sprint(next) {
				t.Fatalf("record %s where %d was due", r.Value, next)
			}
			next++
		})
	}
	for _, b := range c.Nodes {
		if strings.Contains(b.Log(), "admin-secret") {
			t.Error("a log has the password")
		}
		b.Stop()
	}
}

// Nodes with certificates talk to nobody without one. Their running cluster changes to logins instead,
// and in the end a node without a login gets no answer.
func TestAClusterChangesToLoginsNodeByNode(t *testing.T) {
	t.Parallel()
	a := certtest.NewAuthority(t)
	c := prepareThree(t)
	logins := [3][]string{}
	for i, b := range c.Nodes {
		encrypted := c.tlsBetweenNodes(a, i)
		b.Set(encrypted...)
		logins[i] = append(encrypted, "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_SSL", "listener.name.controller.ssl.client.auth=none",
			"sasl.mechanism.controller.protocol=PLAIN", "listener.name.controller.plain.sasl.jaas.config="+jaas("admin-secret"))
	}
	c.Start(0, 1, 2)
	c.checkNodeCertificates()
	c.changeNodeByNode(logins)
	for _, address := range c.At.Controllers {
		conn, err := tls.Dial("tcp", address, &tls.Config{RootCAs: a.Roots})
		if err != nil {
			t.Fatal(err)
		}
		_ = conn.SetDeadline(time.Now().Add(wait.Limit))
		who := `{"Who":true}` // a question that every node answers
		_, _ = fmt.Fprintf(conn, "\x00\x00\x00%c\x72\x62%s", len(who)+2, who)
		if answer, _ := io.ReadAll(conn); len(answer) > 0 {
			t.Errorf("%s answers without a login: %q", address, answer)
		}
		_ = conn.Close()
	}
	brokertest.StopAll(c.Nodes...)
}
