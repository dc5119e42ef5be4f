package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/certtest"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
)

// The first start with --secure makes everything that a client needs. Without it a client gets no
// answer, also after a later start that does not name the flag.
func TestASecureServerIsReadyToUse(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := newBroker(t, "--secure", "--port", "0", "--data-dir", dir).StartAndAwait()
	// local returns the address for clients on this machine, because the server listens everywhere.
	local := func(b *broker) string {
		return fmt.Sprint("127.0.0.1:", b.Port())
	}
	address := local(b)
	file := func(name string) string { return testfile.Read(t, dir, name) }
	set := map[string]string{}
	for line := range strings.Lines(file("client.librdkafka")) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		set[key] = value
	}
	password := set["sasl.password"]
	if set["bootstrap.servers"] != address || len(password) < 20 || !strings.Contains(file("client.properties"), password) || !strings.Contains(file("client.env"), password) {
		t.Fatalf("the files for clients do not fit: %v, %s", set, address)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if info, err := e.Info(); err != nil || ((strings.HasPrefix(e.Name(), "client.") || strings.HasPrefix(e.Name(), "millrace-secure-")) && e.Name() != "millrace-secure-ca.pem" && info.Mode().Perm() != 0o600) {
			t.Errorf("%s: others can read it (%v)", e.Name(), err)
		}
	}
	roots := certtest.Roots(t, dir, filepath.Base(set["ssl.ca.location"]))
	produce := func(password string) error {
		return secureProduce(t, roots, set["sasl.username"], password, &kgo.Record{Topic: "t", Value: []byte("x")}, address)
	}
	closed := func() {
		t.Helper()
		if produce("wrong") == nil {
			t.Error("a wrong password is accepted")
		}
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(wait.Limit))
		_, _ = conn.Write([]byte{0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 255, 255}) // ApiVersions, version 0
		if n, _ := conn.Read(make([]byte, 100)); n > 0 {
			t.Error("a client without TLS gets an answer")
		}
	}
	if err := produce(password); err != nil {
		t.Fatalf("with the files for clients: %v", err)
	}
	closed()
	if strings.Contains(b.Log(), password) {
		t.Error("the log has the password")
	}
	b.Stop()

	again := newBroker(t, "--port", "0", "--data-dir", dir).StartAndAwait()
	address = local(again)
	closed()
	if err := produce(password); err != nil {
		t.Errorf("after another start: %v", err)
	}
	again.Stop()
}

// secureProduce logs in and produces one record, without compression.
func secureProduce(t *testing.T, roots *x509.CertPool, user, password string, r *kgo.Record, seeds ...string) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(seeds...), kgo.DialTLSConfig(&tls.Config{RootCAs: roots}), kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha512Mechanism()),
		kgo.AllowAutoTopicCreation(), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RetryTimeout(5*time.Second), kgo.RecordDeliveryTimeout(wait.Limit))
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
	defer cancel()
	if err := client.Ping(ctx); err != nil {
		return err
	}
	return client.ProduceSync(ctx, r).FirstErr()
}

// Nodes that have the authority and the first user of another one form a secure cluster.
func TestSecureServersFormACluster(t *testing.T) {
	t.Parallel()
	authority := certtest.NewAuthority(t)
	secret, err := authority.Secret()
	if err != nil {
		t.Fatal(err)
	}
	c := prepareThree(t)
	for i, b := range c.Nodes {
		for name, text := range map[string]string{"authority.pem": string(secret), "users": "admin:the password of the test\n"} {
			testfile.Write(t, filepath.Join(c.dirs[i], "millrace-secure-"+name), text)
		}
		b.Command = append(b.Command, "--secure")
		b.Set("listener.security.protocol.map=PLAINTEXT:SASL_SSL,CONTROLLER:SSL", "default.replication.factor=3", "min.insync.replicas=3")
	}
	c.Start(0, 1, 2)
	wait.ForNoError(t, "a record on all three nodes", func() error {
		return secureProduce(t, authority.Roots, "admin", "the password of the test", &kgo.Record{Topic: "t", Value: []byte("x")}, c.At.Clients...)
	})
	brokertest.StopAll(c.Nodes...)
}
